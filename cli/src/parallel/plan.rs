//! Work of a command line: its templates, and the jobs that are still to run.

use essaim_jobs::printable_line;
use essaim_service::report::Reporter;
use rand::seq::SliceRandom;

use super::amounts::Slots;
use super::blocks;
use super::hosts::{Host, Places};
use super::jobs::{self, Job};
use super::options::{Options, Word};
use super::records::{self, Stream};
use super::results::Results;
use super::shell::Shell;
use super::tally;
use super::template::{Facts, Quoting, Spellings, Template};
use super::visit::Visits;
use crate::fail::Fail;

/// All that the jobs of a command line have in common.
#[derive(Debug)]
pub struct Plan {
    pub options: Options,
    pub shell: Shell,
    pub places: Places,
    command: Template,
    tag: Option<Template>,
    folder: Option<Template>,
    pub results: Option<Results>,
    /// Number of all jobs, if something needs it.
    pub total: Option<u64>,
}

/// Returns some bytes as a line of a message.
pub fn shown(text: &[u8]) -> String {
    printable_line(&String::from_utf8_lossy(text))
}

impl Plan {
    /// Reads as much of the input as the plan needs, and returns the plan with its jobs.
    ///
    /// # Errors
    /// Returns an error if a placeholder is refused, or if a list cannot be read.
    pub fn new(
        options: Options,
        shell: Shell,
        hosts: &[Host],
        places: Places,
        reporter: &Reporter,
    ) -> Result<(Plan, Stream<Job>), Fail> {
        let has_values = !options.has_blocks() && !options.has_no_values;
        let quoting =
            if options.quotes_command { Quoting::Words } else { Quoting::Values }(shell.dialect);
        let repeats = options.repeats_words || options.max_lines.is_some();
        // A refusal must not wait for the first line of the input.
        Template::new(&options.command, &options.spellings, quoting, repeats)?;
        let (names, records) = match has_values {
            true => records::read(&options, reporter)?,
            false => (Vec::new(), Box::new(std::iter::once(Ok(Vec::new()))) as Stream<_>),
        };
        let checks_names = !names.is_empty() && !options.is_verbatim;
        let spellings =
            Spellings { names: names.clone(), checks_names, ..options.spellings.clone() };
        let command = Template::new(&options.command, &spellings, quoting, repeats)?
            .into_command(!has_values);
        let text = |word: &Word| match word.is_empty() {
            // Without a text of its own, a tag has all values.
            true => {
                Ok(Template::new(&[], &spellings, Quoting::Nothing, false)?.into_command(false))
            }
            false => {
                Template::new(std::slice::from_ref(word), &spellings, Quoting::Nothing, repeats)
            }
        };
        let mut plan = Plan {
            tag: options.tag.as_ref().map(text).transpose()?,
            folder: options
                .folder
                .as_ref()
                .filter(|folder| *folder != b".")
                .map(text)
                .transpose()?,
            results: options
                .results
                .as_ref()
                .map(text)
                .transpose()?
                .map(|template| Results { template, names }),
            total: None,
            options,
            shell,
            places,
            command,
        };
        let jobs = plan.jobs(records, hosts)?;
        let jobs = Box::new((1..).zip(jobs).map(|(number, job)| Ok(Job { number, ..job? })));
        let jobs = match &plan.results {
            Some(results) => results.replacing_all(jobs, &plan.options)?,
            None => jobs,
        };
        Ok((plan, jobs))
    }

    /// Returns the jobs without their numbers. Counts them if that is needed.
    fn jobs(&mut self, records: Stream<Vec<Word>>, hosts: &[Host]) -> Result<Stream<Job>, Fail> {
        let Plan { options, command, .. } = &*self;
        let of_block = |input: Result<_, Fail>| {
            Ok(Job { input: input?, values: vec![Word::new()], ..Job::default() })
        };
        let jobs: Stream<Job> = if options.is_pipe_part {
            Box::new(blocks::of_files(options, self.places.expected)?.map(of_block))
        } else if options.is_pipe {
            Box::new(blocks::of_pipe(options)?.map(of_block))
        } else {
            // People write `-j1 -X` to get one command, and expect the same with hosts.
            let is_one = options.is_on_all || options.slots == Some(Slots::Exactly(1));
            jobs::of_records(
                records,
                options,
                command,
                if is_one { 1 } else { self.places.expected },
            )
        };
        let results = self.results.as_ref().map(|results| &results.template);
        let templates = [Some(command), self.tag.as_ref(), self.folder.as_ref(), results];
        let needs_all = options.shuffles
            || options.halt.is_some_and(tally::needs_total)
            || templates.into_iter().flatten().any(Template::needs_total);
        if options.is_pipe && needs_all {
            let message =
                "essaim parallel has no --pipe with --shuf, a share in --halt, {##} or {0#}";
            return Err(Fail::new(message, "these need all of the input at once: use --pipepart"));
        } else if !(needs_all || options.is_on_all || options.needs_total && !options.is_pipe) {
            return Ok(jobs);
        }
        let mut all: Vec<Job> = jobs.collect::<Result<_, _>>()?;
        if options.shuffles {
            all.shuffle(&mut rand::rng());
        }
        if options.is_on_all {
            let mut hosts = hosts.to_vec();
            if options.keeps_order {
                hosts.sort_by(|one, other| one.name.cmp(&other.name));
            }
            let visits =
                Visits { options, shell: &self.shell, command, folder: self.folder.as_ref() };
            all = visits.to(&hosts, &all)?;
        }
        self.total = Some(all.len() as u64);
        Ok(Box::new(all.into_iter().map(Ok)))
    }

    /// Returns what the placeholders stand for in a job that runs in a slot.
    pub fn facts<'a>(&self, job: &'a Job, slot: usize) -> Facts<'a> {
        let total = self.total.unwrap_or_default();
        Facts { values: &job.values, number: job.number, slot, total, slots: self.places.expected }
    }

    /// Returns the command of a job, as the user sees it, and as the shell gets it.
    pub fn commands(&self, job: &Job, slot: usize) -> (Word, Word) {
        if let Some(visit) = &job.visit {
            return (visit.command.clone(), visit.line.clone());
        }
        let facts = self.facts(job, slot);
        let command = self.command.fill(facts);
        let Some(folder) = &self.folder else { return (command.clone(), command) };
        let mut quoted = Vec::new();
        let folder = folder.fill(facts);
        let start: &[u8] = if folder.starts_with(b"/") { b"" } else { b"./" };
        self.shell.dialect.quote(&[start, &folder].concat(), &mut quoted);
        let script =
            [b"mkdir -p ", &quoted[..], b" && cd ", &quoted, b" || exit 255; ", &command].concat();
        (command, script)
    }

    /// Returns the beginning of each line that a job prints, if there is one.
    pub fn tag(&self, job: &Job, slot: usize) -> Option<Word> {
        let tag = self.tag.as_ref()?;
        Some(
            job.visit
                .as_ref()
                .map_or_else(|| tag.fill(self.facts(job, slot)), |visit| visit.host.clone().into()),
        )
    }
}
