//! Description of a job, as a user gives it through any door.

use std::fmt::Display;
use std::ops::Range;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use toml::{Table, Value};

use crate::table::TABLE;

/// Description of a job: a program, one kind of input, and options. What it does not say comes
/// from the table `[run]` of the user's settings, or is the default of `essaim run`.
///
/// Its JSON form has the same fields, such as `{"program": "/sum.wasm", "range": {"start": 0,
/// "end": 1000}, "options": {"copies": 2}}`. Relative paths begin at the current folder.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct JobSpec {
    /// WebAssembly file, Python script, or folder of a Rust program. With the option `native`, it is
    /// the name of a command, or the path of an executable.
    pub program: PathBuf,
    /// Arguments of the program. Placeholders such as `{}` stand for the values of a chunk.
    pub args: Vec<String>,
    /// Input files, which are split at line ends unless an option says otherwise. `-` stands for
    /// standard input, which is also the input of a job that names none.
    pub inputs: Vec<PathBuf>,
    /// Range of integers that is the input.
    pub range: Option<Range<u64>>,
    /// Lists of values that are the input. Each combination of values is one chunk.
    pub values: Vec<Vec<String>>,
    /// Files and folders that the program can read on every machine, each with its name there.
    pub data: Vec<(String, PathBuf)>,
    /// File for the output. It gets its name when it is complete.
    pub out: Option<PathBuf>,
    /// Folder in which each chunk gets a file with its output.
    pub results: Option<PathBuf>,
    /// Options of the job.
    pub options: Options,
}

impl JobSpec {
    /// Describes a job of `program`, without an input.
    pub fn new(program: impl Into<PathBuf>) -> JobSpec {
        JobSpec { program: program.into(), ..JobSpec::default() }
    }

    /// Appends arguments for the program.
    #[must_use]
    pub fn args(mut self, args: impl IntoIterator<Item = impl Into<String>>) -> JobSpec {
        self.args.extend(args.into_iter().map(Into::into));
        self
    }

    /// Appends input files.
    #[must_use]
    pub fn inputs(mut self, files: impl IntoIterator<Item = impl Into<PathBuf>>) -> JobSpec {
        self.inputs.extend(files.into_iter().map(Into::into));
        self
    }

    /// Makes a range of integers the input.
    #[must_use]
    pub fn range(self, range: Range<u64>) -> JobSpec {
        JobSpec { range: Some(range), ..self }
    }

    /// Appends a list of values.
    #[must_use]
    pub fn values(mut self, list: impl IntoIterator<Item = impl Display>) -> JobSpec {
        self.values.push(list.into_iter().map(|value| value.to_string()).collect());
        self
    }

    /// Adds a file or folder that the program can read as `name`.
    #[must_use]
    pub fn data(mut self, name: impl Into<String>, path: impl Into<PathBuf>) -> JobSpec {
        self.data.push((name.into(), path.into()));
        self
    }

    /// Writes the output to a file.
    #[must_use]
    pub fn out(self, file: impl Into<PathBuf>) -> JobSpec {
        JobSpec { out: Some(file.into()), ..self }
    }

    /// Gives an option, as [`Options::add`] does.
    #[must_use]
    pub fn option(mut self, name: &str, value: impl Display) -> JobSpec {
        self.options.add(name, value);
        self
    }
}

/// Options of a job by name. Names and values are those of `essaim run`, whose help explains them.
/// In JSON, as in the settings file, a value is a text, a number, a truth value, or a list.
/// A time is written as `90s`, a size as `65536` or `64KiB`, and a switch as `true` or `false`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Options(pub(super) Table);

impl Options {
    /// Gives a value to an option. An option that takes only one value has the last one. The name
    /// and the value are checked when the job starts.
    pub fn add(&mut self, name: &str, value: impl Display) {
        let before = self.0.remove(name).into_iter();
        let all = before.chain([Value::String(value.to_string())]).collect();
        self.0.insert(name.to_owned(), Value::Array(all));
    }

    /// True if a job has an option with this name.
    #[must_use]
    pub fn has(name: &str) -> bool {
        TABLE.iter().any(|row| row.name == name)
    }

    /// True if the last value of a switch is `true`.
    #[must_use]
    pub fn is_on(&self, name: &str) -> bool {
        fn is_true(value: &Value) -> bool {
            let last = value.as_array().and_then(|all| all.last());
            last.map_or(value.as_bool() == Some(true) || value.as_str() == Some("true"), is_true)
        }
        self.0.get(name).is_some_and(is_true)
    }

    /// Removes an option.
    pub fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }

    /// Adds the options of `other`, which replace those with the same names.
    pub fn extend(&mut self, other: Options) {
        self.0.extend(other.0);
    }
}
