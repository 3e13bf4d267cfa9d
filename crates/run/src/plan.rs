//! Plan of a run: the checked program, its options, and the input split into chunks.

use std::collections::HashSet;
use std::fmt;
use std::num::NonZeroU64;
use std::path::{PathBuf, absolute};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::time::Instant;

use essaim_jobs::{BlobId, Description, Diagnostic, Halt, Limits, Trust, bounds, encode};
use essaim_os::file::is_executable;
use essaim_os::stdio::stdin_path;
use essaim_service::Storage;
use essaim_service::report::format::{count, size};
use essaim_service::report::{Error, Reporter};
use essaim_store::Draft;
use essaim_worker::ProgramSpec;
use serde_json::json;

use super::combine::CombinePolicy;
use super::data::{Common, Data};
use super::files::not_stored;
use super::input::{self, Cut, OwnFiles};
use super::invocation::Invocation;
use super::output::folded_in_order;
use super::program::CheckedProgram;
use super::remembered::Remembered;
use super::template::JobTemplate;
use super::trees::Listing;
use super::trial::{Threads, Trial};
use super::writes;
use crate::command::{self, Packing};
use crate::named_paths::ServedRun;
use crate::options::{OutputOptions, ReducePlace, RunOptions, is_dash};
use crate::used_files::{Purpose, UsedFiles};

/// Plan of a run: the program, its options, and the chunks.
pub struct Plan {
    pub(super) template: JobTemplate,
    pub(super) program: CheckedProgram,
    /// Chunks of the first job.
    pub(super) draft: Draft,
    pub(super) cut: Cut,
    /// Policy for combining outputs in the swarm; `None` means never.
    pub(super) combine: Option<CombinePolicy>,
    /// Files that no file of a chunk may replace.
    pub(super) used: Arc<UsedFiles>,
    pub(super) notes: Remembered,
    pub(super) reporter: Reporter,
    pub(super) began: StartTimes,
}

/// Times from which the durations of a run count.
#[derive(Clone, Copy, Debug)]
pub struct StartTimes {
    /// Time at which the run was requested.
    pub requested: Instant,
    /// Time at which the program was built.
    pub built: Instant,
}

impl fmt::Debug for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text())
    }
}

impl Plan {
    /// Checks the program, and splits the input into chunks. Writes the files of the job to a
    /// draft. Runs pieces of the input if the size of the chunks has to be chosen. Blocks.
    ///
    /// # Errors
    /// Returns an error if the program or the input cannot be used, if the options do not fit the
    /// program, or if the disk is full.
    pub fn new(
        invocation: Invocation,
        home: &Storage,
        threads: &(dyn Fn() -> Threads + Sync),
    ) -> Result<Plan, Error> {
        let Invocation { script, files, method, sources, mut used, .. } = invocation;
        let options = &invocation.options;
        let reporter = &invocation.reporter;
        let native = invocation.command.as_ref().map(|command| &command.native);
        let has_own_folder = native.is_none_or(|native| native.has_own_folder);
        let mut program = match native {
            Some(native) => CheckedProgram::native(reporter, options.program.clone(), native)?,
            None => CheckedProgram::read(reporter, options)?,
        };
        program.name = options.arg0.clone().or(script).unwrap_or(program.name);
        let mut draft = home.draft().map_err(|error| not_stored(home.dir(), &error))?;
        let common = Listing::default().with(&invocation.in_paths.common, options.is_native)?;
        let has_warned = input::warn_of_moved(&common, reporter);

        let common =
            Common { options: &options.data, listing: common, is_native: options.is_native };
        let data = Data::open(common, reporter, home, &mut draft)?;
        let too_long =
            || Error::new("an argument is too long", "give the paths of --in without `..`");
        let args = options.args.iter().map(|arg| data.tree.relocate(arg).ok_or_else(too_long));
        let args = args.collect::<Result<Vec<_>, _>>()?;
        let out_files = [&options.out_files[..], &invocation.required].concat();
        let variables = invocation.chunk_env.iter().map(|(_, value)| value);
        let values = method.values_for(
            &Vec::from_iter(
                args.iter()
                    .chain(&options.chunk_memory)
                    .chain(&options.checkpoint)
                    .chain(variables)
                    .cloned(),
            ),
            &out_files,
        );
        // Only a tree carries the executable bit of a file, and its age among others.
        let has_other_files = !data.tree.entries.is_empty() || !invocation.in_paths.own.is_empty();
        let may_run = |file| std::fs::metadata(file).is_ok_and(|about| is_executable(&about));
        let has_input = options.is_native
            && has_own_folder
            && options.input.per_file
            && values > 0
            && (has_other_files || files.iter().any(may_run));
        let returns_tree = options.is_native && !options.out_files.is_empty();
        let has_trees = options.has_trees || has_other_files || has_input || returns_tree;
        let mut description = Description {
            argv: args,
            values,
            chunk_env: invocation.chunk_env,
            data: data.mounts.clone(),
            has_trees,
            out_files,
            ..options.describe(program.name.clone(), native.cloned())
        };
        let spec = ProgramSpec::of(&description, &data.mounted);
        // A trial runs pieces of chunks, which need not write their files.
        let spec = ProgramSpec { out_files: Vec::new(), ..spec };
        let work = encode(&(
            BlobId::of(&program.bytes),
            &spec.argv,
            spec.program.invoke(),
            spec.program.native().map(|native| native.preparation()),
            &spec.env,
            &data.mounts,
            // With a higher limit, the chunks must stay the same, or none of them is reused.
            Limits::default().memory_bytes,
            options.strict,
        ));
        // Only a job that runs has a line in the log for its failure.
        let ends_at_failure =
            !options.dry_run && options.halt == Halt::default() && options.output.job_log.is_none();
        let trial = Trial {
            program: &program,
            spec,
            threads,
            is_audited: options.trust == Trust::Audit && options.copies == 1,
            remembers: options.cache,
            home: Some(home),
            work,
            ends_at_failure,
            may_grow: options.memory_grows(),
        };
        let own_files = OwnFiles {
            paths: &invocation.in_paths.own,
            are_named: !invocation.in_paths.own.is_empty() || invocation.named.are_of_chunks,
            is_native: options.is_native,
            has_input,
            common: &data.times,
            known: Default::default(),
            added: Default::default(),
            has_warned,
            has_withheld: false,
        };
        let inputs = input::InputFiles { files: &files, own_files };
        let cut = input::cut(reporter, options, inputs, &method, &trial, home, &mut draft)?;
        if let Some((seed, (_, size))) = description.program.seed_mut().zip(cut.size.chosen) {
            seed.block = NonZeroU64::new(size.block);
        }
        let folds = folds(options, &program)?;
        let combine = combine(options, &program, folds)?;
        let has_chunk_files = options.output.folder.is_some() || !options.out_files.is_empty();
        if !method.has_values() && has_chunk_files {
            // The number of chunks is known now.
            used = writes::check_run(
                options,
                &sources,
                &method,
                &files,
                draft.chunks() as u32,
                options.has_trees,
            )?;
        }
        if let Some(chunk) = options.repeated {
            keep_only(&mut draft, chunk, &cut)?;
        }
        let notes = notes(&sources, &draft, &cut, &options.output);
        let mut view = None;
        if let Some(command) = &invocation.command
            && let words =
                [std::slice::from_ref(&command.native.program), &description.argv].concat()
            && let Some(survey) = command.survey(words, &invocation.named, options)?
            && !options.dry_run
        {
            let not_stored = |error| not_stored(home.dir(), &error);
            let id = command::new_id();
            if let Some(native) = description.program.native_mut() {
                native.run = Some(id);
            }
            invocation.named.make_folders()?;
            let mut served =
                ServedRun::new(command::begin(home.dir(), id, &survey)?, &survey, invocation.named);
            if options.detach {
                if options.reuses {
                    let message = "--cache has no effect with --detach, so all chunks run";
                    let hint = "leave out --detach to run only what has changed";
                    reporter.warn(&Diagnostic::new(message, hint), "uncached");
                }
                served.add_chunks(&mut draft, &description, 0).map_err(not_stored)?;
                let packing = Packing {
                    home: home.dir(),
                    run: &served.run,
                    survey: &survey,
                    lines: &[],
                    reporter,
                };
                packing.add_to(&mut description, &mut draft)?;
            } else {
                essaim_view::source::note_script(home.dir(), id, &survey.words)
                    .map_err(not_stored)?;
                view = Some(Mutex::new(served));
            }
        }
        let can_divide =
            !has_chunk_files && description.program.run().is_none() && options.output.can_divide();
        description.options.reduces = folds;
        let template = JobTemplate {
            description,
            program: program.bytes.clone(),
            // The cut of a stream depends on the time: its results are of no use to later jobs.
            reuse: options.cache && cut.rest.is_none(),
            is_streamed: cut.rest.is_some(),
            notes: (!options.output.is_kept).then(|| notes.encode()),
            cutting: if can_divide { cut.cutting.clone() } else { None },
            options: options.clone(),
            data,
            folds,
            view,
        };
        let used = Arc::new(used);
        let reporter = invocation.reporter;
        let (requested, built) = invocation.began;
        let began = StartTimes { requested, built };
        Ok(Plan { template, program, draft, cut, combine, used, notes, reporter, began })
    }

    /// Describes the job in one line.
    pub(super) fn text(&self) -> String {
        let chunks = count(self.draft.chunks(), "chunk");
        let bytes = size(self.draft.bytes());
        let more = if self.cut.rest.is_some() { ", and more is being read" } else { "" };
        let size = self.cut.size.text(self.template.options.limits.time().unwrap_or(Duration::MAX));
        format!("{}: {chunks} ({bytes}, {size}{more})", self.program.name)
    }

    /// Prints the plan of the job for `essaim run --dry-run`.
    pub fn report(&self) {
        let Plan { program, combine, draft, reporter, .. } = self;
        let JobTemplate { description: Description { argv: args, .. }, folds, data, .. } =
            &self.template;
        let text = self.text();
        let outputs = match (folds, combine) {
            (true, Some(CombinePolicy::Always)) => {
                "its outputs are combined in the swarm, and folded by the program itself"
            }
            (true, Some(CombinePolicy::IfLarge)) => {
                "its outputs are folded by the program itself, and combined in the swarm before if \
                 they are large"
            }
            (true, None) => "its outputs are folded by the program itself",
            (false, _) => "its outputs are printed in order",
        };
        let path = program.path.display();
        let mut message =
            format!("essaim: would run {text}; {outputs}\n  program {path}\n  arguments {args:?}");
        for (name, bytes) in &data.listed {
            message.push_str(&format!("\n  data {name} ({})", size(*bytes)));
        }
        let names: Vec<&String> = data.listed.iter().map(|(name, _)| name).collect();
        let fields = json!({
            "name": text,
            "chunks": draft.chunks(),
            "bytes": draft.bytes(),
            "reduce": folds,
            "combine": combine.is_some(),
            "args": args,
            "data": names,
            "cut": self.cut.size.fields(),
        });
        reporter.report(message, "dry-run", fields);
    }
}

/// Removes all chunks from a draft but the one that is to be repeated.
fn keep_only(draft: &mut Draft, chunk: u32, cut: &Cut) -> Result<(), Error> {
    if cut.size.chosen.is_some() || cut.rest.is_some() {
        let hint = "give the input as a file, and add --block with the size that the job has printed at its start";
        return Err(Error::new(
            "--repeat needs the same chunks as before, but their size may differ",
            hint,
        )
        .wrong_use());
    }
    let chunks = count(draft.chunks(), "chunk");
    draft.keep_only(chunk as usize).map_err(|error| {
        Error::new(
            format!("cannot repeat chunk {chunk}: {error}"),
            format!("the job has {chunks}, counted from 0"),
        )
        .wrong_use()
    })
}

/// Returns the notes for the jobs of a run that reads `sources`, and writes to `output`.
fn notes(
    sources: &[(Purpose, PathBuf)],
    draft: &Draft,
    cut: &Cut,
    output: &OutputOptions,
) -> Remembered {
    let listed: HashSet<PathBuf> = draft.files().into_iter().collect();
    let source = |(purpose, path): &(Purpose, PathBuf)| match absolute(path) {
        // Standard input may be a file, whose path only the system knows.
        _ if is_dash(path) => Some(*purpose).zip(stdin_path()).filter(|(_, path)| path.is_file()),
        Ok(path) if *purpose != Purpose::Input || !listed.contains(&path) => Some((*purpose, path)),
        _ => None,
    };
    // Each job of a stream has only a part of the output, which must not take the file's name.
    let file = if cut.rest.is_none() { output.file.clone() } else { None };
    let notes = Remembered::new(sources.iter().filter_map(source), cut.size.chosen);
    notes.with_output(&OutputOptions { file, ..output.clone() })
}

/// Decides whether the program folds its outputs into one result.
fn folds(options: &RunOptions, program: &CheckedProgram) -> Result<bool, Error> {
    let can = program.outline.roles.reduce;
    if options.reduce.is_some() && !can {
        let message = format!("the program {} cannot fold its outputs", program.name);
        let hint = "leave --reduce out to get the outputs as they are; in Rust, \
                    `essaim_guest::main!(map: .., reduce: ..)` \
                    makes a program that folds";
        return Err(Error::new(message, hint).wrong_use());
    }
    let folds = can && !options.no_reduce && options.output.can_fold();
    if folds && options.limits.output_bytes > bounds::BLOB_BYTES {
        let name = &program.name;
        let most = size(bounds::BLOB_BYTES);
        let message = format!("the program {name} combines outputs of at most {most}");
        return Err(Error::new(message, "lower --max-output, or add --no-reduce").wrong_use());
    }
    if folds && options.output.unordered {
        return Err(folded_in_order(&program.name, "--no-reduce prints the outputs as they are"));
    }
    Ok(folds)
}

/// Decides whether the swarm combines outputs before they are folded.
fn combine(
    options: &RunOptions,
    program: &CheckedProgram,
    folds: bool,
) -> Result<Option<CombinePolicy>, Error> {
    let can = program.outline.roles.combine;
    let place = options.reduce.unwrap_or_default();
    if place == ReducePlace::Swarm && !can {
        let message = format!("the program {} cannot combine its outputs", program.name);
        let hint = "--reduce=here folds them on this machine; in Rust, `essaim_guest::main!(map: \
                    .., combine: .., \
                    reduce: ..)` makes a program that combines";
        return Err(Error::new(message, hint).wrong_use());
    }
    Ok(match place {
        _ if !can || !folds || options.detach => None,
        ReducePlace::Here => None,
        ReducePlace::Auto => Some(CombinePolicy::IfLarge),
        ReducePlace::Swarm => Some(CombinePolicy::Always),
    })
}
