//! The user's settings file, `essaim.toml`, and the one place at which a job gets its options: from
//! its spec, else from the settings, else by default.

use std::collections::btree_map::Entry;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{env, io};

use essaim_base::saved::text::decode_string;
use essaim_base::saved::whole::{self, SHORT_BYTES};
use essaim_jobs::{Trust, printable_line, split};
use essaim_net::SwarmName;
use essaim_os::file::with_slashes;
use essaim_os::place::{self, Kind};
use essaim_service::report::Error;
use toml::{Table, Value};

use super::options::{DataOption, InputOptions, RunOptions};
use super::row::{Case, Change, Given, OptionKind, Row};
use super::spec::{JobSpec, Options};
use super::table::TABLE;
use super::{native, values};
use crate::describe::ALLOW_BROWSERS;

/// Settings whose values are paths, or end with one behind `=`.
const PATHS: [&str; 15] = [
    "allow-read",
    "allow-write",
    "scratch",
    "home",
    "swarm",
    "python",
    "data",
    "files-from",
    "out",
    "results",
    "joblog",
    "out-file",
    "collect",
    "shared-files",
    "sshloginfile",
];

/// Contents of the settings file.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Path of the file, which need not exist. `None` if the user has no folder for settings.
    pub path: Option<PathBuf>,
    pub table: Table,
}

impl Settings {
    /// Reads the settings file. The variable `ESSAIM_CONFIG` can contain its path. Otherwise the
    /// file is in the user's folder for settings, and may be missing.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, or is not TOML.
    pub fn read() -> Result<Settings, Error> {
        let named = variable("ESSAIM_CONFIG").map(PathBuf::from);
        let own = || place::of(Kind::Settings);
        let Some(path) = named.clone().or_else(|| Some(own()?.join("essaim.toml"))) else {
            return Ok(Settings::default());
        };
        let mut table = match whole::read(&path, SHORT_BYTES) {
            Ok(saved) => {
                parse(saved).map_err(|error| error.in_context(path.display()).wrong_use())?
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound && named.is_none() => {
                Table::new()
            }
            Err(error) => {
                let message = format!("cannot read {}: {error}", path.display());
                let hint = "essaim expects its settings there; ESSAIM_CONFIG can name another file";
                return Err(Error::new(message, hint).wrong_use());
            }
        };
        rename(&mut table).map_err(|error| error.in_context(path.display()).wrong_use())?;
        if let Some(home) = std::env::home_dir() {
            expand_home(&mut table, &home.to_string_lossy());
        }
        Ok(Settings { path: Some(path), table })
    }

    /// Returns the setting of an option of `essaim run`.
    #[must_use]
    pub fn of_run(&self, name: &str) -> Option<&Value> {
        self.table.get("run")?.get(name)
    }

    /// True if a job with the options `given` has a native program.
    #[must_use]
    pub fn is_native(&self, given: &Options) -> bool {
        let is_set = || self.of_run("native").and_then(Value::as_bool) == Some(true);
        if given.0.contains_key("native") { given.is_on("native") } else { is_set() }
    }

    /// Adds the settings that fit a job with the input `input` to the options that it has.
    fn add_fitting(&self, input: &InputOptions, given: &mut Given) -> Result<(), Error> {
        let is_range = input.range.is_some() || input.range_word().is_some();
        let has_files = input.values.is_none() && !is_range;
        let case = Case {
            is_native: match given.0.contains_key("native") {
                true => given.is_on("native"),
                false => self.is_native(&Options::default()),
            },
            is_range,
            has_files,
            is_text: has_files && !given.is_on("per-file"),
            has_values: input.values.is_some(),
            has_table: input.values.iter().flatten().any(|word| word == "::::"),
            has_list: input.files_from.is_some(),
        };
        let rival = |row: &Row, of: &Given| {
            TABLE.iter().find(|other| of.is_on(other.name) && row.excludes(other))
        };
        let mut set = Given::default();
        let path = self.path.as_deref();
        for row in TABLE.iter().filter(|row| !given.0.contains_key(row.name) && (row.fits)(&case)) {
            let Some(value) = self.of_run(row.name) else { continue };
            if rival(row, given).is_some() {
                continue;
            }
            set.0.insert(row.name, parse_value(row, value, path)?);
            if let Some(other) = rival(row, &set)
                && set.is_on(row.name)
            {
                let path = path.unwrap_or(Path::new("")).display();
                let message = format!("{path} sets both {} and {}", other.name, row.name);
                return Err(
                    Error::new(message, "delete one of the lines, or type the option").wrong_use()
                );
            }
        }
        given.0.extend(set.0);
        Ok(())
    }

    /// Returns all options of a job in a swarm. Those that are `given` come before those of its spec.
    ///
    /// # Errors
    /// Returns an error if an option does not exist or has a wrong value, or if the job has
    /// several kinds of input.
    pub fn choose(
        &self,
        spec: JobSpec,
        given: Given,
        swarm: &SwarmName,
    ) -> Result<RunOptions, Error> {
        let inputs = spec.inputs.iter().map(Into::into).collect();
        let range = spec.range.clone();
        let values = (!spec.values.is_empty()).then(|| value_words(&spec.values)).transpose()?;
        let input = InputOptions { files: inputs, values, range, ..InputOptions::default() };
        let mut run = self.choose_for(input, spec, given, swarm)?;
        // As an input, the range is split by the program's own function, unless a file is meant.
        let InputOptions { files, range, per_file, .. } = &mut run.input;
        if let Some(word) = range.as_ref().map(|range| format!("{}..{}", range.start, range.end))
            && files.is_empty()
            && !*per_file
        {
            values::range(&word).map_err(Error::wrong_use)?;
            if !Path::new(&word).exists() {
                *files = vec![word.into()];
                *range = None;
            }
        }
        Ok(run)
    }

    /// Works as [`Settings::choose`] does, for a job whose input is not that of its spec.
    pub fn choose_for(
        &self,
        input: InputOptions,
        spec: JobSpec,
        mut given: Given,
        swarm: &SwarmName,
    ) -> Result<RunOptions, Error> {
        let JobSpec { program, args, data, out, results, options, .. } = spec;
        options.0.iter().try_for_each(|(name, value)| given.parse(name, value))?;
        self.add_fitting(&input, &mut given)?;
        let mut run = RunOptions { args, input, ..RunOptions::new(program) };
        let changes = TABLE.iter().filter_map(|row| given.0.get(row.name)).flatten();
        changes.for_each(|change| (change.apply)(&mut run));
        let is_asked = run.wrong_below.is_some_and(|share| share < 1.0);
        if swarm.is_private() && !is_asked && !given.is_on("trust") {
            run.trust = Trust::Own;
        }
        // Without a private swarm, a native job gets one for the occasion.
        run.is_swarm_private = swarm.is_private() || run.is_native;
        run.waits_endlessly = swarm.is_private() && !given.is_on("keep");
        native::check(&run)?;
        if is_asked {
            check_bound(&run)?;
        }
        let python = || self.of_run("python")?.as_str().map(Into::into);
        run.python = variable("ESSAIM_PYTHON").or_else(python).map(Into::into);
        let named = |(name, file)| DataOption { name: Some(name), file };
        run.data = data.into_iter().map(named).collect();
        run.output.file = out;
        run.output.folder = results;
        Ok(run)
    }
}

impl Given {
    /// Parses the value of an option, unless the option has one already.
    ///
    /// # Errors
    /// Returns an error if there is no such option, or if the value is wrong.
    pub fn parse(&mut self, name: &str, value: &Value) -> Result<(), Error> {
        let Some(row) = TABLE.iter().find(|row| row.name == name) else {
            let names: Vec<&str> = TABLE.iter().map(|row| row.name).collect();
            let hint = format!("the options are {}", names.join(", "));
            let message = format!("a job has no option `{}`", printable_line(name));
            return Err(Error::new(message, hint).wrong_use());
        };
        if let Entry::Vacant(place) = self.0.entry(row.name) {
            place.insert(parse_value(row, value, None)?);
        }
        Ok(())
    }
}

/// Checks that a run can earn a bound on its wrong results.
fn check_bound(run: &RunOptions) -> Result<(), Error> {
    let (message, hint) = if run.is_native {
        ("the results of a native program cannot be compared", "leave out --wrong-below")
    } else if !run.of_job().are_results_checked() {
        ("--wrong-below needs checks, and --trust own turns them off", "add --trust audit")
    } else if run.env.iter().any(|(name, _)| name == ALLOW_BROWSERS) {
        (
            "--wrong-below cannot cover the volunteers of other machines",
            "leave out --allow-browsers",
        )
    } else {
        return Ok(());
    };
    Err(Error::new(message, hint).wrong_use())
}

/// Parses a settings file as any editor may have saved it.
fn parse(saved: Vec<u8>) -> Result<Table, Error> {
    let text = decode_string(saved)?;
    text.parse().map_err(|error: toml::de::Error| {
        let line = |at: std::ops::Range<usize>| text[..at.start].matches('\n').count();
        let line = error.span().and_then(|at| text.lines().nth(line(at))).unwrap_or_default();
        let hint = match line {
            _ if line.contains(['“', '”', '„', '‘', '’']) => {
                "write straight quotation marks: \""
            }
            _ if line.contains('\\') => "write a text with backslashes between single quotes: '",
            _ => "write one `name = value` per line, with texts between quotation marks",
        };
        Error::new(format!("it is not TOML: {}", error.to_string().trim_end()), hint)
    })
}

/// Replaces `~` and `$HOME` at the beginning of all paths in the settings, as a shell would.
fn expand_home(table: &mut Table, home: &str) {
    fn expand(value: &mut Value, home: &str) {
        let expanded = |path: &str| {
            let rest = ["~", "$HOME", "${HOME}"].iter().find_map(|word| path.strip_prefix(word));
            let rest =
                rest.filter(|rest| rest.is_empty() || with_slashes(rest).starts_with(['/', '=']));
            rest.map(|rest| format!("{home}{rest}"))
        };
        match value {
            Value::Array(all) => all.iter_mut().for_each(|value| expand(value, home)),
            Value::String(text) => {
                let at = match text.find(['=', '+']) {
                    Some(sign) if expanded(text).is_none() => sign + 1,
                    _ => 0,
                };
                let (name, path) = text.split_at(at);
                *text = expanded(path).map_or_else(|| text.clone(), |path| format!("{name}{path}"));
            }
            _ => {}
        }
    }
    for (name, value) in table {
        match value {
            Value::Table(table) => expand_home(table, home),
            _ if PATHS.contains(&name.as_str()) => expand(value, home),
            _ => {}
        }
    }
}

fn variable(name: &str) -> Option<OsString> {
    env::var_os(name).filter(|value| !value.is_empty())
}

/// Returns the error for a wrong value of an option. `file` is the settings file, if it is there.
fn invalid(name: &str, word: &str, file: Option<&Path>, error: &Error) -> Error {
    let (reason, hint) = error.parts();
    let message = format!("invalid value '{}' for '{name}': {reason}", printable_line(word));
    let hint = match file {
        Some(file) => format!("the value is in {}", file.display()),
        None if hint.is_empty() => "`essaim help run` explains the options".to_owned(),
        None => hint.to_owned(),
    };
    Error::new(message, hint).wrong_use()
}

/// Parses the value of an option. `file` is the settings file, if the value is there.
fn parse_value(row: &Row, value: &Value, file: Option<&Path>) -> Result<Vec<Change>, Error> {
    let wrong = |word: &str, error| invalid(row.name, word, file, &error);
    let no_value = || Error::new("write a text, a number, true or false", "");
    let words = words(value.clone()).ok_or_else(|| wrong("…", no_value()))?;
    let skipped = if row.kind == OptionKind::Texts { 0 } else { words.len().saturating_sub(1) };
    words[skipped..]
        .iter()
        .map(|word| (row.parse)(word).map_err(|error| wrong(word, error)))
        .collect()
}

/// Converts a value from the settings file into command-line arguments.
#[must_use]
pub fn words(value: Value) -> Option<Vec<String>> {
    match value {
        Value::String(text) => Some(vec![text]),
        Value::Integer(number) => Some(vec![number.to_string()]),
        Value::Float(number) => Some(vec![number.to_string()]),
        Value::Boolean(is) => Some(vec![is.to_string()]),
        Value::Array(all) => {
            let all: Option<Vec<Vec<String>>> = all.into_iter().map(words).collect();
            Some(all?.into_iter().flatten().collect())
        }
        Value::Datetime(_) | Value::Table(_) => None,
    }
}

/// Writes lists of values as on the command line.
fn value_words(lists: &[Vec<String>]) -> Result<Vec<OsString>, Error> {
    // Behind `::::`, the next value would be the path of a file.
    if let Some(value) = lists.iter().flatten().find(|value| split::begins_list(value.as_bytes())) {
        let hint = "each list in `values` stands for one `:::`";
        return Err(Error::new(format!("`{value}` cannot be a value"), hint).wrong_use());
    }
    let words =
        lists.iter().flat_map(|list| [":::"].into_iter().chain(list.iter().map(String::as_str)));
    Ok(words.map(Into::into).collect())
}

/// Gives the settings that have been renamed their present names.
fn rename(table: &mut Table) -> Result<(), Error> {
    for (section, old, new) in essaim_store::RENAMED_SETTINGS {
        let Some(Value::Table(values)) = table.get_mut(section) else { continue };
        let Some(value) = values.remove(old) else { continue };
        if *values.entry(new).or_insert_with(|| value.clone()) != value {
            let hint = format!("{old} is the earlier name of {new}: delete its line");
            return Err(Error::new(format!("[{section}] {old} and {new} differ"), hint));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn complete(settings: &str, spec: JobSpec) -> Result<RunOptions, Error> {
        let settings = Settings { path: Some("s.toml".into()), table: settings.parse().unwrap() };
        settings.choose(spec, Given::default(), &SwarmName::default())
    }

    #[test]
    fn the_spec_comes_before_the_settings_and_replaces_their_lists() {
        let settings = "[run]\ncopies = 3\nretries = 4\nmax-output = '1KiB'\nenv = ['A=1', 'B=2']";
        let spec = JobSpec::new("p").option("copies", 5).option("copies", 2).option("env", "C=3");
        let run = complete(settings, spec).unwrap();
        assert_eq!((run.copies, run.retries, run.limits.output_bytes), (2, Some(4), 1_024));
        assert_eq!(run.env, [("C".to_owned(), "3".to_owned())]);
    }

    #[test]
    fn the_defaults_in_the_help_are_those_of_a_job() {
        let defaults = TABLE.iter().filter(|row| !row.default.is_empty());
        let spec = defaults.fold(JobSpec::new("p"), |spec, row| spec.option(row.name, row.default));
        let [shown, real] = [spec, JobSpec::new("p")].map(|spec| complete("", spec).unwrap());
        // A limit that the user has named is no longer a first guess.
        let retries = Some(real.of_job().retries);
        let real = RunOptions { limits_output: true, limits_memory: true, retries, ..real };
        assert_eq!(format!("{shown:?}"), format!("{real:?}"));
    }

    #[test]
    fn a_wrong_value_names_its_origin() {
        let error = complete("[run]\ncopies = 9", JobSpec::new("p")).unwrap_err();
        assert_eq!(error.parts().1, "the value is in s.toml");
        let error = complete("", JobSpec::new("p").option("trsut", "own")).unwrap_err();
        assert_eq!(error.parts().0, "a job has no option `trsut`");
    }
}
