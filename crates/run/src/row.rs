//! Definition of an option, and its parsed values. Each value is parsed once, by its row in the
//! table, and then changes the options of a run.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use essaim_service::report::Error;

use crate::options::RunOptions;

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
    pub(crate) apply: Arc<dyn Fn(&mut RunOptions) + Send + Sync>,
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
