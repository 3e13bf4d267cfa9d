//! Options of a run on their way from a door to the plan: each is parsed once, by its row in the
//! table, and then changes the run's choices.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use essaim_base::description::{Description, is_command_line};
use essaim_jobs::extras::Extras;
use essaim_jobs::lasting::Lasting;
use essaim_jobs::native::{Native, Origin};
use essaim_jobs::{Limits, bounds};
use essaim_node::NewJob;
use essaim_service::report::Error;
use essaim_store::{Code, Demands, Draft};

use crate::options::{NativeOptions, RunOptions};

/// All options of a run.
#[derive(Clone, Debug)]
pub struct Choices {
    /// Options that the releases have. Their type cannot grow.
    pub released: RunOptions,
    pub more: More,
}

/// Options of a run beside those of [`RunOptions`].
#[derive(Clone, Debug, Default)]
pub struct More {
    /// Share of the strangers' results that the wrong ones must be shown to stay below.
    pub wrong_below: Option<f64>,
    /// Paths of the files and folders that chunks find, with placeholders.
    pub inputs: Vec<String>,
    /// True if chunks find or return trees of files.
    pub has_trees: bool,
    /// True if the user wants none of the files that no option names.
    pub discards: bool,
    /// True if the user has set the limit on a chunk's output.
    pub limits_output: bool,
    /// True if the user has set the limit on a chunk's memory.
    pub limits_memory: bool,
    /// True if the user has set the limit on a chunk's time.
    pub limits_time: bool,
    /// Paths of the files and folders in which the program saves its progress, with placeholders.
    pub checkpoint: Vec<String>,
    /// Text with placeholders for the limit on memory.
    pub memory: Option<String>,
    /// Names of the variables of the user's shell that the program gets.
    pub passed: Vec<String>,
    /// Number of GPUs for each chunk, in hundredths.
    pub gpus: u16,
    /// Folders and commands that travel with the job.
    pub with: Vec<String>,
    /// Folders whose environments do not travel unless they are named.
    pub installed: Vec<PathBuf>,
    /// True if chunks get the files of this machine on demand.
    pub is_as_here: bool,
    /// Files and folders that they get beside the usual ones.
    pub served: Vec<PathBuf>,
    /// Paths of `--in` in such a run, with placeholders. They count as words of its command.
    pub(crate) named: Vec<String>,
    /// Indices of the log files among the output files.
    pub logs: Vec<usize>,
    /// True if the lines of running chunks are printed.
    pub is_live: bool,
    /// Index of the only chunk that runs. Its outputs are only printed.
    pub repeated: Option<u32>,
    /// True if the job, once it is detached, waits at its machines until it is fetched or cancelled.
    pub waits_endlessly: bool,
    /// True if a command line has started the run. The same one then continues an unfinished job.
    pub is_of_command: bool,
}

impl More {
    /// True if the environment at `prefix` travels because a command of the job lies in it.
    pub(crate) fn finds_software_in(&self, prefix: &Path) -> bool {
        let real = prefix.canonicalize().unwrap_or_default();
        self.is_of_command
            && !self
                .installed
                .iter()
                .any(|folder| prefix.starts_with(folder) || real.starts_with(folder))
    }

    pub(crate) fn add_input(&mut self, path: String) {
        self.inputs.push(path);
        self.has_trees = true;
    }
}

impl Choices {
    /// True if chunks are to get files that options, arguments or values name.
    #[must_use]
    pub fn names_own_files(&self) -> bool {
        !self.more.inputs.is_empty()
            || !self.more.with.is_empty()
            || self.input.per_file && self.input.values_per_chunk.is_some()
    }

    /// Describes a job of the program `name`, as far as its options decide that. Every door begins with this, and
    /// adds what it has read from files. Of a `native` program, only its origin and its command count.
    #[must_use]
    pub fn describe(&self, name: String, native: Option<Native>) -> Description {
        let NativeOptions { cores, tags, speculates, .. } = self.native.clone();
        let mut options = self.of_job();
        if self.detach && self.more.waits_endlessly {
            options.keep_seconds = bounds::KEEP_ENDLESS;
        }
        Description {
            name,
            native: native.map(|program| Native { cores, tags, speculates, ..program }),
            argv: self.args.clone(),
            invoke: self.invoke.clone(),
            env: self.env.clone(),
            out_files: self.out_files.clone(),
            has_trees: self.more.has_trees,
            extras: Extras { gpus: self.more.gpus, ..Extras::default() },
            lasting: Lasting { checkpoint: self.more.checkpoint.clone(), ..Lasting::default() },
            options,
            ..Description::default()
        }
    }

    /// True if the limit on a chunk's memory is only a first guess. Checked results must not depend on the machine.
    pub(crate) fn memory_grows(&self) -> bool {
        !self.more.limits_memory && !self.of_job().are_results_checked()
    }

    /// Completes a job with these options, whose chunks are in `draft`.
    #[must_use]
    pub fn job(&self, description: Description, program: Code, mut draft: Draft) -> NewJob {
        let options = &description.options;
        let is_bounded =
            self.more.limits_output || options.reduces || options.are_results_checked();
        draft.set_demands(Demands {
            is_fresh: self.is_fresh(),
            wrong_below: self.more.wrong_below,
            serves: None,
            is_unbounded: !is_bounded,
            grows: self.memory_grows(),
            is_endless: description.native.is_some()
                && !self.more.limits_time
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
        let description =
            Description { keeps_rest: may_write && !self.more.discards, ..description };
        NewJob { description, program, draft, reuse: self.cache }
    }
}

impl From<RunOptions> for Choices {
    fn from(released: RunOptions) -> Choices {
        let more = More {
            is_of_command: is_command_line(&released.command),
            limits_output: released.limits.output_bytes != Limits::default().output_bytes,
            limits_memory: released.limits.memory_bytes
                != Limits::default().memory_bytes * u64::from(released.native.cores),
            ..More::default()
        };
        Choices { released, more }
    }
}

impl Deref for Choices {
    type Target = RunOptions;

    fn deref(&self) -> &RunOptions {
        &self.released
    }
}

impl DerefMut for Choices {
    fn deref_mut(&mut self) -> &mut RunOptions {
        &mut self.released
    }
}

/// Form of an option's value in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OptionKind {
    Text,
    Texts,
    /// A number of bytes, or a text with a unit.
    Size,
    Number,
    Switch,
}

/// Definition of an option of a job. A text is empty if it does not apply.
#[derive(Debug)]
pub struct Row {
    pub name: &'static str,
    pub kind: OptionKind,
    /// Name of the value in the help.
    pub value: &'static str,
    /// Default value, as the help shows it.
    pub default: &'static str,
    /// Lines of the help. An empty line separates two paragraphs.
    pub help: &'static [&'static str],
    /// All possible values, each with its help, if there are only a few.
    pub choices: &'static [(&'static str, &'static str)],
    /// Letters that stand for the option on the command line. The help shows the first.
    pub short: &'static str,
    /// Other names on the command line.
    pub aliases: &'static [&'static str],
    /// Option of the command that this one follows in the help, unless it follows the row before.
    pub after: &'static str,
    /// Heading in the help that begins with this option.
    pub heading: &'static str,
    /// Options that cannot be typed together with this one.
    pub conflicts: &'static [&'static str],
    /// Options whose settings yield to this one, and to which its own setting yields.
    pub excludes: &'static [&'static str],
    /// Returns true if a setting of the option applies to a job.
    pub fits: fn(&Case) -> bool,
    /// Parses one value. The error says what to write.
    pub parse: fn(&str) -> Result<Change, Error>,
}

impl Row {
    /// Row with the fields that most options have.
    pub(crate) const PLAIN: Row = Row {
        name: "",
        kind: OptionKind::Text,
        value: "",
        default: "",
        help: &[],
        choices: &[],
        short: "",
        aliases: &[],
        after: "",
        heading: "",
        conflicts: &[],
        excludes: &[],
        fits: |_| true,
        parse: |_| unreachable!("each row has a parser"),
    };

    /// True if the settings of two options exclude each other.
    pub(crate) fn excludes(&self, other: &Row) -> bool {
        self.excludes.contains(&other.name) || other.excludes.contains(&self.name)
    }
}

/// Facts about a job that decide which settings apply to it.
#[derive(Debug)]
pub struct Case {
    pub is_native: bool,
    pub is_range: bool,
    /// True if the input consists of files, or is standard input.
    pub has_files: bool,
    /// True if these files are split.
    pub is_text: bool,
    pub has_values: bool,
    /// True if values are read from a file. A typed value must not become a name by a setting.
    pub has_table: bool,
    /// True if the names of the files are read from a list.
    pub has_list: bool,
}

/// Parsed value of an option.
#[derive(Clone)]
pub struct Change {
    /// False for a switch that is turned off.
    pub(crate) is_on: bool,
    pub(crate) apply: Arc<dyn Fn(&mut Choices) + Send + Sync>,
}

impl fmt::Debug for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Change")
    }
}

/// Parsed values of some options, by their names.
#[derive(Clone, Debug, Default)]
pub struct Given(pub BTreeMap<&'static str, Vec<Change>>);

impl Given {
    /// True if an option has a value, and is not turned off.
    #[must_use]
    pub fn is_on(&self, name: &str) -> bool {
        self.0.get(name).and_then(|all| all.last()).is_some_and(|change| change.is_on)
    }
}
