//! Conversion of a run's options into the description of a job, which becomes its manifest.

use essaim_base::description::Description;
use essaim_jobs::extras::Extras;
use essaim_jobs::lasting::Lasting;
use essaim_jobs::native::{Native, Origin};
use essaim_jobs::{JobOptions, bounds};
use essaim_node::NewJob;
use essaim_store::{Code, Demands, Draft};

use crate::options::RunOptions;

impl RunOptions {
    /// Describes a job of the program `name`, as far as its options decide that. Every door begins with this, and
    /// adds what it has read from files. Of a `native` program, only its origin and its command count.
    #[must_use]
    pub fn describe(&self, name: String, native: Option<Native>) -> Description {
        let RunOptions { cores, speculates, .. } = *self;
        let tags = self.tags.clone();
        let mut options = self.of_job();
        if self.detach && self.waits_endlessly {
            options.keep_seconds = bounds::KEEP_ENDLESS;
        }
        Description {
            name,
            native: native.map(|program| Native { cores, tags, speculates, ..program }),
            argv: self.args.clone(),
            invoke: self.invoke.clone(),
            env: self.env.clone(),
            out_files: self.out_files.clone(),
            has_trees: self.has_trees,
            extras: Extras { gpus: self.gpus, ..Extras::default() },
            lasting: Lasting { checkpoint: self.checkpoint.clone(), ..Lasting::default() },
            options,
            ..Description::default()
        }
    }

    /// True if the limit on a chunk's memory is only a first guess. Checked results must not depend on the machine.
    pub(crate) fn memory_grows(&self) -> bool {
        !self.limits_memory && !self.of_job().are_results_checked()
    }

    /// Completes a job with these options, whose chunks are in `draft`.
    #[must_use]
    pub fn job(&self, description: Description, program: Code, mut draft: Draft) -> NewJob {
        let options = &description.options;
        let is_bounded = self.limits_output || options.reduces || options.are_results_checked();
        draft.set_demands(Demands {
            is_fresh: self.is_fresh(),
            wrong_below: self.wrong_below,
            serves: None,
            is_unbounded: !is_bounded,
            grows: self.memory_grows(),
            is_endless: description.native.is_some()
                && !self.limits_time
                && options.limits.millis == bounds::CHUNK_MILLIS,
        });
        // Python looks after the files of its calls itself, and a view after all.
        let may_write = match (&description.native, &program) {
            (Some(native), _) => {
                native.origin != Origin::Environment && description.as_here.is_none()
            }
            (None, Code::Bytes(code)) => essaim_worker::opens_files(code),
            (None, Code::File(..)) => false,
        };
        let description = Description { keeps_rest: may_write && !self.discards, ..description };
        NewJob { description, program, draft, reuse: self.cache }
    }

    /// Returns the options that a manifest contains, for a job that does not fold its outputs.
    #[must_use]
    pub fn of_job(&self) -> JobOptions {
        let RunOptions { limits, strict, ok, trust, copies, retries, halt, .. } = *self;
        let keep_seconds = self.keep.as_secs().try_into().unwrap_or(u32::MAX);
        JobOptions {
            limits,
            strict,
            ok,
            trust,
            copies,
            retries,
            halt,
            reduces: false,
            keep_seconds,
        }
    }

    /// True if the run takes no results of earlier jobs, except to continue a stopped one.
    pub(super) fn is_fresh(&self) -> bool {
        self.is_native && !self.reuses
    }
}
