//! Conversion of a run's options into the description of a job, which becomes its manifest.

use std::time::UNIX_EPOCH;

use essaim_jobs::native::Native;
use essaim_jobs::{Description, JobOptions, Program, Seed, Wasm, bounds};
use essaim_node::NewJob;
use essaim_store::{Code, Draft};

use crate::options::RunOptions;

/// Environment variable by which a user lets the members of a private swarm pass a job on to their browsers. Its
/// value is `1`.
pub(crate) const ALLOW_BROWSERS: &str = "ESSAIM_ALLOW_BROWSERS";

impl RunOptions {
    /// Describes a job of the program `name`, as far as its options decide that. Every door begins with this, and
    /// adds what it has read from files. A `native` program gets the resources and the checkpoint of the options.
    #[must_use]
    pub fn describe(&self, name: String, native: Option<Native>) -> Description {
        let RunOptions { cores, speculates, gpus, .. } = *self;
        let program = match native {
            Some(native) => {
                let tags = self.tags.clone();
                let checkpoint = self.checkpoint.clone();
                Native { cores, tags, speculates, gpus, checkpoint, ..native }.into()
            }
            None => Program::Wasm(Wasm {
                invoke: self.invoke.clone(),
                argv0: None,
                seed: self.seed_of_job(),
            }),
        };
        let mut options = self.of_job();
        if self.detach && self.waits_endlessly {
            options.keep_seconds = None;
        }
        Description {
            name,
            program,
            argv: self.args.clone(),
            env: self.env.clone(),
            chunk_memory: self.chunk_memory.clone(),
            out_files: self.out_files.clone(),
            has_trees: self.has_trees,
            allows_browsers: self.env.iter().any(|(name, on)| name == ALLOW_BROWSERS && on == "1"),
            is_of_command: self.is_of_command,
            options,
            ..Description::default()
        }
    }

    /// Returns the user's seed, or else draws one.
    fn seed_of_job(&self) -> Seed {
        self.seed.unwrap_or_else(|| {
            let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
            Seed { marks_outputs: self.cache, ..Seed::drawn(rand::random(), now_ms) }
        })
    }

    /// True if the limit on a chunk's memory is only a first guess. Checked results must not depend on the machine.
    pub(crate) fn memory_grows(&self) -> bool {
        self.is_swarm_private && !self.limits_memory && !self.of_job().are_results_checked()
    }

    /// Completes a job with these options, whose chunks are in `draft`. In a private swarm, the job gets the highest
    /// limits on memory and output where its user has set none.
    #[must_use]
    pub fn job(&self, mut description: Description, program: Code, mut draft: Draft) -> NewJob {
        let is_native = description.is_native();
        let options = &mut description.options;
        let is_bounded = self.limits_output || options.reduces || options.are_results_checked();
        if self.is_swarm_private && !is_bounded {
            options.limits.output_bytes = bounds::FILE_BYTES;
        }
        if self.memory_grows() && draft.has_cutting() {
            // A chunk that can be divided needs no more memory.
            options.parts_may_grow = true;
        } else if self.memory_grows() {
            options.limits = options.limits.with_growth(is_native);
        }
        // All that a program writes among the user's files comes home.
        let may_write = match (&description.program, &program) {
            (Program::Native(native), _) => native.has_own_folder,
            (Program::Wasm(_), Code::Bytes(code)) => essaim_worker::opens_files(code),
            (Program::Wasm(_), Code::File(..)) => false,
        };
        description.keeps_rest = may_write && !self.discards;
        draft.set_wrong_below(self.wrong_below);
        NewJob { description, program, draft, reuse: self.cache, is_fresh: self.is_fresh() }
    }

    /// Returns the options that a manifest contains, for a job that does not fold its outputs.
    #[must_use]
    pub fn of_job(&self) -> JobOptions {
        let RunOptions { limits, strict, ok, trust, copies, retries, halt, .. } = *self;
        let keep_seconds = Some(self.keep.as_secs().try_into().unwrap_or(u32::MAX));
        JobOptions {
            limits,
            strict,
            ok,
            trust,
            copies,
            // A command that has run on the real files has done its work, whatever its status is.
            retries: retries.unwrap_or(u32::from(!self.is_native)),
            halt,
            reduces: false,
            parts_may_grow: false,
            keep_seconds,
        }
    }

    /// True if the run takes no results of earlier jobs, except to continue a stopped one.
    pub(super) fn is_fresh(&self) -> bool {
        self.is_native && !self.reuses
    }
}
