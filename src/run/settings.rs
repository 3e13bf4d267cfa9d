//! The user's settings file, `essaim.toml`, and the one place at which a job gets its options: from
//! its spec, else from the settings, else by default.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{env, io};

use easy_ext::ext;
use essaim_base::description::ALLOW_BROWSERS;
use essaim_base::saved::text::decode_string;
use essaim_base::saved::whole::{self, SHORT_BYTES};
use essaim_jobs::{Trust, printable_line, split};
use essaim_net::SwarmName;
use essaim_os::file::with_slashes;
use essaim_os::place::{self, Kind};
use essaim_service::report::Error;
use toml::{Table, Value};

use super::options::{DataOption, InputOptions, RunOptions};
use super::spec::{JobSpec, OptionKind, Options, OptionsExt, current};
use super::{native, values};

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
/// Options that cut a text, in groups whose members exclude each other.
const FOR_TEXT: [&[&str]; 3] = [
    &["block", "lines"],
    &["records", "delimiter", "format", "recstart"],
    &["records", "delimiter", "format", "recend"],
];
/// Options for lists of values.
const FOR_VALUES: [&str; 4] = ["colsep", "csv", "max-args", "no-run-if-empty"];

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
            Ok(saved) => parse(saved).map_err(|it| it.in_context(path.display()).wrong_use())?,
            Err(error) if error.kind() == io::ErrorKind::NotFound && named.is_none() => {
                Table::new()
            }
            Err(error) => {
                let message = format!("cannot read {}: {error}", path.display());
                let hint = "essaim expects its settings there; ESSAIM_CONFIG can name another file";
                return Err(Error::new(message, hint).wrong_use());
            }
        };
        if let Some(home) = std::env::home_dir() {
            expand_home(&mut table, &home.to_string_lossy());
        }
        Ok(Settings { path: Some(path), table })
    }

    /// Returns the setting of an option of `essaim run`.
    #[must_use]
    pub fn of_run(&self, name: &str) -> Option<&Value> {
        let run = self.table.get("run")?.as_table()?;
        run.iter().find(|(key, _)| current(key) == name).map(|(_, value)| value)
    }

    /// Returns all options of a job in a swarm.
    ///
    /// # Errors
    /// Returns an error if an option does not exist or has a wrong value, or if the job has
    /// several kinds of input.
    pub fn complete(&self, spec: JobSpec, swarm: &SwarmName) -> Result<RunOptions, Error> {
        let (inputs, range) = (spec.inputs.iter().map(Into::into).collect(), spec.range.clone());
        let values = (!spec.values.is_empty()).then(|| value_words(&spec.values)).transpose()?;
        let input = InputOptions { files: inputs, values, range, ..InputOptions::default() };
        let mut run = self.complete_for(input, spec, swarm)?;
        // As an input, the range is split by the program's own function, unless a file is meant.
        let InputOptions { files, range, per_file, .. } = &mut run.input;
        if let Some(word) = range.as_ref().map(|range| format!("{}..{}", range.start, range.end))
            && files.is_empty()
            && !*per_file
        {
            values::range(&word).map_err(Error::wrong_use)?;
            if !Path::new(&word).exists() {
                (*files, *range) = (vec![word.into()], None);
            }
        }
        Ok(run)
    }

    /// Returns all options of a job whose input is `input`, and not that of its spec.
    ///
    /// # Errors
    /// Returns the errors of [`Settings::complete`].
    pub fn complete_for(
        &self,
        input: InputOptions,
        spec: JobSpec,
        swarm: &SwarmName,
    ) -> Result<RunOptions, Error> {
        let JobSpec { program, args, data, out, results, options, .. } = spec;
        if let Some(key) = options.0.keys().find(|key| !Options::has(key)) {
            let names: Vec<&str> = Options::all().map(|(name, _)| name).collect();
            let hint = format!("the options are {}", names.join(", "));
            let message = format!("a job has no option `{}`", printable_line(key));
            return Err(Error::new(message, hint).wrong_use());
        }
        let mut defaults = self.fitting(&input, &options)?;
        let is_native = self.is_native(&options);
        defaults.retain(|name| native::fits(name, is_native));
        let mut run = RunOptions { args, input, ..RunOptions::new(program) };
        let is_asked = self.wrong_below(&options)?.is_some_and(|share| share < 1.0);
        if swarm.is_private() && !is_asked {
            run.trust = Trust::Own;
        }
        for (name, kind) in Options::all() {
            let given = options.0.iter().find(|(key, _)| current(key) == name);
            let (value, file) =
                match (given, self.of_run(name).filter(|_| defaults.contains(&name))) {
                    (Some((_, value)), _) => (value, None),
                    (None, Some(value)) => (value, self.path.as_deref()),
                    (None, None) => continue,
                };
            let wrong = |word: &str, error| invalid(name, word, file, &error);
            let no_value = || Error::new("write a text, a number, true or false", "");
            let words = words(value.clone()).ok_or_else(|| wrong("…", no_value()))?;
            let skipped = if kind == OptionKind::Texts { 0 } else { words.len().saturating_sub(1) };
            for word in &words[skipped..] {
                set(&mut run, name, word).map_err(|error| wrong(word, error))?;
            }
        }
        native::check(&run)?;
        if is_asked {
            check_bound(&run)?;
        }
        let python = || self.of_run("python")?.as_str().map(Into::into);
        run.python = variable("ESSAIM_PYTHON").or_else(python).map(Into::into);
        let named = |(name, file)| DataOption { name: Some(name), file };
        run.data = data.into_iter().map(named).collect();
        (run.output.file, run.output.folder) = (out, results);
        Ok(run)
    }

    /// True if a job with the options `given` has a native program.
    #[must_use]
    pub fn is_native(&self, given: &Options) -> bool {
        let is_set = || self.of_run("native").and_then(Value::as_bool) == Some(true);
        if given.0.contains_key("native") { given.is_on("native") } else { is_set() }
    }

    /// Returns the options whose settings fit the input of a job, and the options that it has.
    fn fitting(&self, input: &InputOptions, given: &Options) -> Result<Vec<&'static str>, Error> {
        let is_on = |value: &Value| words(value.clone()).is_none_or(|all| all != ["false"]);
        let is_given = |name: &str| given.0.get(name).is_some_and(is_on);
        let is_range = input.range.is_some() || input.range_word().is_some();
        let has_values = input.values.is_some();
        let has_files = !has_values && !is_range;
        let is_text = has_files && !is_given("per-file");
        let cuts_text = |name: &str| FOR_TEXT.iter().any(|group| group.contains(&name));
        let exclude = |one: &str, other: &str| match (one, other) {
            ("per-file", name) | (name, "per-file") => cuts_text(name) || name == "header",
            _ => one != other && FOR_TEXT.iter().any(|it| it.contains(&one) && it.contains(&other)),
        };
        let fits = |name: &&str| match *name {
            name if Options::all().any(|(other, _)| is_given(other) && exclude(name, other)) => {
                false
            }
            "block" => is_text || is_range,
            // A typed value must not become a name by a setting.
            "header" => is_text || input.values.iter().flatten().any(|word| word == "::::"),
            "per-file" => has_files,
            "encoding" | "trim" => has_values || input.files_from.is_some(),
            name if cuts_text(name) => is_text,
            name => has_values || !FOR_VALUES.contains(&name),
        };
        let fitting: Vec<_> = Options::all().map(|(name, _)| name).filter(fits).collect();
        let is_set = |name: &&&str| self.of_run(name).is_some_and(is_on) && !is_given(name);
        let set = || fitting.iter().filter(is_set);
        match set().find_map(|one| Some((one, set().find(|other| exclude(one, other))?))) {
            Some((one, other)) => {
                let path = self.path.as_deref().unwrap_or(Path::new("")).display();
                let message = format!("{path} sets both {one} and {other}");
                Err(Error::new(message, "delete one of the lines, or type the option").wrong_use())
            }
            None => Ok(fitting),
        }
    }
}

#[ext(SettingsExt)]
pub impl Settings {
    /// Returns the share that `wrong-below` sets for a job with the options `given`. It is no part of
    /// [`RunOptions`], and goes to [`InvocationExt::wrong_below`](super::InvocationExt::wrong_below).
    ///
    /// # Errors
    /// Returns an error if the value is no share.
    fn wrong_below(&self, given: &Options) -> Result<Option<f64>, Error> {
        let name = "wrong-below";
        let set = self.of_run(name).filter(|_| !self.is_native(given));
        let (value, file) =
            given.0.get(name).map_or((set, self.path.as_deref()), |value| (Some(value), None));
        let word =
            value.map(|it| words(it.clone()).and_then(|mut all| all.pop()).unwrap_or_default());
        word.map(|it| values::share(&it).map_err(|error| invalid(name, &it, file, &error)))
            .transpose()
    }
}

/// Checks that a run can earn a bound on its wrong results.
fn check_bound(run: &RunOptions) -> Result<(), Error> {
    let (message, hint) = if run.is_native {
        ("the results of a native program cannot be compared", "leave out --wrong-below")
    } else if !run.of_job().are_results_checked() {
        ("--wrong-below needs checks, and --trust own turns them off", "add --trust audit")
    } else if run.env.iter().any(|(name, _)| name == ALLOW_BROWSERS) {
        ("--wrong-below cannot cover the browsers of other machines", "leave out --allow-browsers")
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
                let at = text.find(['=', '+']).filter(|_| expanded(text).is_none());
                let (name, path) = text.split_at(at.map_or(0, |at| at + 1));
                *text = expanded(path).map_or_else(|| text.clone(), |it| format!("{name}{it}"));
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

/// Gives a value to one of [`OptionsExt::all`].
fn set(run: &mut RunOptions, name: &str, word: &str) -> Result<(), Error> {
    let switch = || word.parse::<bool>().map_err(|_| Error::new("write true or false", ""));
    match name {
        "native" if switch()? => native::set_defaults(run),
        "native" => {}
        "cores" => {
            run.native.cores = values::number(word, 1..=u8::MAX)?.into();
            run.limits.memory_bytes *= u64::from(run.native.cores);
        }
        "needs" => run.native.tags.extend(values::tags(word)?),
        "speculate" => run.native.speculates = switch()?,
        "cache" => run.native.reuses = switch()?,
        "per-file" => run.input.per_file = switch()?,
        "colsep" => run.input.column_separator = Some(values::column_separator(word)?),
        "max-args" => run.input.values_per_chunk = Some(values::positive(word)?),
        "block" => run.input.block = Some(values::block(word)?),
        "lines" => run.input.lines = Some(values::positive(word)?),
        "records" => run.input.record_bytes = Some(values::record(word)?),
        "delimiter" => run.input.delimiter = Some(values::delimiter(word)?.0),
        "recstart" => run.input.record_start = Some(values::delimiter(word)?.0),
        "recend" => run.input.record_end = Some(values::record_end(word)?.0),
        "format" => run.input.format = values::format(word)?,
        "csv" => run.input.csv = switch()?,
        "header" => run.input.header = Some(values::header(word)?),
        "encoding" => run.input.encoding = Some(values::encoding(word)?),
        "trim" => run.input.trim = Some(values::trim(word)?),
        "no-run-if-empty" => run.input.skips_empty = switch()?,
        "arg0" => run.arg0 = Some(values::program_name(word)?),
        "env" => run.env.push(values::variable(word)?),
        "allow-browsers" => run.env.extend(switch()?.then(|| (ALLOW_BROWSERS.into(), "1".into()))),
        "invoke" => run.invoke = Some(word.to_owned()),
        "strict" => run.strict = switch()?,
        "timeout" => run.limits.millis = values::chunk_time(word)?.as_millis() as u64,
        "memory" => run.limits.memory_bytes = values::chunk_memory(word)?,
        "max-output" => run.limits.output_bytes = values::chunk_output(word)?,
        "fuel" => run.limits.fuel = Some(values::positive(word)?.get()),
        "wall" => run.wall = Some(values::wall_time(word)?),
        "retries" => run.retries = values::number(word, 0..=100)?.into(),
        "ok" => run.ok = values::statuses(word)?,
        "halt" => run.halt = values::halt(word)?,
        "trust" => run.trust = values::trust(word)?,
        // See `Settings::wrong_below`.
        "wrong-below" => {}
        "copies" => run.copies = values::number(word, 1..=8)?,
        "out-file" => run.out_files.push(values::out_file(word)?),
        "collect" => run.out_files.push(values::out_folder(word)?),
        "no-reduce" => run.no_reduce = switch()?,
        "keep" => run.keep = values::keep(word)?,
        "no-cache" => run.cache = !switch()?,
        _ => unreachable!("{name} is not among the options"),
    }
    Ok(())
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
        lists.iter().flat_map(|it| [":::"].into_iter().chain(it.iter().map(String::as_str)));
    Ok(words.map(Into::into).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::OptionsExt;

    fn complete(settings: &str, spec: JobSpec) -> Result<RunOptions, Error> {
        let settings = Settings { path: Some("s.toml".into()), table: settings.parse().unwrap() };
        settings.complete(spec, &SwarmName::default())
    }

    #[test]
    fn the_spec_comes_before_the_settings_and_replaces_their_lists() {
        let settings = "[run]\ncopies = 3\nretries = 4\noutput = '1KiB'\nenv = ['A=1', 'B=2']";
        let spec = JobSpec::new("p").option("copies", 5).option("copies", 2).option("env", "C=3");
        let run = complete(settings, spec).unwrap();
        assert_eq!((run.copies, run.retries, run.limits.output_bytes), (2, 4, 1_024));
        assert_eq!(run.env, [("C".to_owned(), "3".to_owned())]);
    }

    #[test]
    fn every_option_is_known_and_a_wrong_value_names_its_origin() {
        for (name, _) in Options::all() {
            drop(complete("", JobSpec::new("p").option(name, "1")));
        }
        let error = complete("[run]\ncopies = 9", JobSpec::new("p")).unwrap_err();
        assert_eq!(error.parts().1, "the value is in s.toml");
        let error = complete("", JobSpec::new("p").option("trsut", "own")).unwrap_err();
        assert_eq!(error.parts().0, "a job has no option `trsut`");
    }
}
