//! Placeholders with the name of a column, such as `{city}`. Workers know only numbers, so the names
//! are replaced before a job is submitted.

use essaim_jobs::manifest::Arg;
use essaim_jobs::placeholder::{Braces, Named, has_placeholder};
use essaim_jobs::{OutFile, printable_line};
use essaim_service::report::Error;

use super::braces::{self, Script};
use crate::options::{Header, RunOptions};

/// Returns the index of the argument that is the script of a shell.
fn shell_script(options: &RunOptions) -> Option<usize> {
    braces::script(options).and_then(|Script { at, is_shell }| is_shell.then_some(at))
}

/// Returns the braces in a text, except for the shell's own if it `is_shell`. The flag is true if a
/// backslash stands before them.
fn braces_in(text: &str, is_shell: bool) -> impl Iterator<Item = (Braces<'_>, bool)> {
    Braces::all_in(text)
        .filter(move |braces| !is_shell || !text[..braces.at].ends_with('$'))
        .map(|braces| (braces, text[..braces.at].ends_with('\\')))
}

/// Names of the columns of a run's lists, and the placeholders that the run has.
#[derive(Debug, Default)]
pub struct Names {
    /// Name of each column so far. It is empty if the column has none.
    columns: Vec<String>,
    /// Texts in braces that could be names.
    pub used: Vec<String>,
    /// Highest number in a placeholder.
    highest: usize,
    /// True if values become arguments or paths, which must be UTF-8.
    pub are_texts: bool,
}

impl Names {
    /// Finds the placeholders in the arguments, the variables and the paths of a run.
    pub fn used_in(options: &RunOptions) -> Names {
        let paths = options.out_files.iter().flat_map(OutFile::paths).map(Arg::as_str);
        let variables = options.env.iter().map(|(_, value)| value.as_str());
        let mut names = Names { are_texts: options.output.csv, ..Names::default() };
        let shell = shell_script(options);
        for (at, text) in
            options.args.iter().map(String::as_str).chain(paths).chain(variables).enumerate()
        {
            names.find_in(text, shell == Some(at));
        }
        names.are_texts |= options.input.header.is_some() && !names.used.is_empty();
        names
    }

    /// Finds the placeholders in a line for a shell.
    pub fn used_in_line(line: &str) -> Names {
        let mut names = Names { are_texts: true, ..Names::default() };
        names.find_in(line, true);
        names
    }

    fn find_in(&mut self, text: &str, is_shell: bool) {
        self.are_texts |= has_placeholder(text);
        for (braces, _) in braces_in(text, is_shell).filter(|(_, is_escaped)| !is_escaped) {
            match braces.name.parse() {
                Ok(number) => self.highest = self.highest.max(number),
                Err(_) if has_placeholder(braces.text) => {}
                Err(_) => self.used.push(braces.name.to_owned()),
            }
        }
    }

    /// Returns the number of columns of the next list on which placeholders with numbers depend.
    pub fn needed(&self) -> usize {
        self.highest.saturating_sub(self.columns.len())
    }

    /// Adds the columns of a list. `names` is empty if it has no heading.
    pub fn add(&mut self, mut names: Vec<String>, columns: usize) {
        names.resize(columns, String::new());
        self.columns.extend(names);
    }

    /// Returns a name for each column.
    pub fn into_columns(self) -> Vec<String> {
        let is_single = self.columns.len() == 1;
        let name = |(number, name): (usize, String)| match name.is_empty() {
            true if is_single => "value".to_owned(),
            true => format!("value{number}"),
            false => name,
        };
        (1..).zip(self.columns).map(name).collect()
    }

    /// Replaces names by numbers in the placeholders of a run whose lists have headings.
    ///
    /// # Errors
    /// Returns an error if a name belongs to no column, or to several, or is in a word of all chunks.
    pub fn replace_in(&self, options: &mut RunOptions) -> Result<(), Error> {
        if options.input.header.and_then(Header::lines).is_none() {
            return Ok(());
        }
        let has_several = options.input.values_per_chunk.is_some_and(|rows| rows.get() > 1);
        let is_column = |(braces, is_escaped): (Braces<'_>, bool)| {
            !is_escaped
                && matches!(braces.among(&self.columns), Named::Column(..) | Named::Several(..))
        };
        let has_name = |(_, word): &(&str, &str)| {
            braces_in(word, true).any(is_column) || self.replace(word, true, false).is_err()
        };
        if let Some((option, word)) = braces::fixed_words(options).find(has_name) {
            return Err(braces::not_replaced(option, word));
        }
        let shell = shell_script(options);
        for (at, arg) in options.args.iter_mut().enumerate() {
            *arg = self.replace(arg, shell == Some(at), has_several)?;
        }
        for (_, value) in &mut options.env {
            *value = self.replace(value, true, has_several)?;
        }
        for OutFile { path, destination } in &mut options.out_files {
            for path in destination.iter_mut().chain([path]) {
                let replaced = self.replace(path.as_str(), false, has_several)?.try_into();
                *path = replaced.map_err(|error| Error::new(error, "shorten the path"))?;
            }
        }
        Ok(())
    }

    fn replace(&self, text: &str, is_shell: bool, has_several_rows: bool) -> Result<String, Error> {
        let mut replaced = String::new();
        let mut end = 0;
        for (found, is_escaped) in braces_in(text, is_shell) {
            let braces = found.text;
            let is_number =
                found.name.parse().is_ok_and(|number: usize| number <= self.columns.len());
            let new = match found.among(&self.columns) {
                Named::Nothing => continue,
                _ if is_number || (is_escaped && has_placeholder(braces)) => continue,
                _ if is_escaped => braces.to_owned(),
                Named::Unknown => return Err(self.unknown(braces)),
                _ if has_several_rows => {
                    let message = format!(
                        "`{braces}` names one value, but with --max-args a chunk has several rows"
                    );
                    let hint = "write {} for all values, or leave out --max-args";
                    return Err(Error::new(message, hint).wrong_use());
                }
                Named::Several(first, second) => {
                    let hint = format!("write {{{first}}} or {{{second}}}");
                    return Err(
                        Error::new(format!("`{braces}` names several columns"), hint).wrong_use()
                    );
                }
                Named::Column(number, ending) => format!("{{{number}{ending}}}"),
            };
            replaced.extend([&text[end..found.at - usize::from(is_escaped)], &new]);
            end = found.at + braces.len();
        }
        Ok(replaced + &text[end..])
    }

    fn unknown(&self, braces: &str) -> Error {
        let names = self.columns.iter().filter(|name| !name.is_empty());
        let names: Vec<String> = names.map(|name| format!("{{{name}}}")).collect();
        let names = printable_line(&names.join(" "));
        let hint = format!("the names are {names}; for the text itself, write `\\{braces}`");
        Error::new(format!("no column has the name in `{braces}`"), hint).wrong_use()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_are_replaced() {
        let columns = ["file", "dose (mg)", "No.", "2020", "a", "a"].map(String::from).into();
        let names = Names { columns, ..Names::default() };
        let replaced = |text| names.replace(text, false, false).map_err(|error| error.to_string());
        let text = r#"{file/.}-{dose (mg)} {No.} {2020} {2} {} {/} {#} \{file} \{1} {"a": 1}"#;
        let expected = r#"{1/.}-{2} {3} {4} {2} {} {/} {#} {file} \{1} {"a": 1}"#;
        assert_eq!(replaced(text).unwrap(), expected);
        assert!(replaced("{File}").unwrap_err().contains("the names are {file} {dose (mg)}"));
        assert!(replaced("{a}").unwrap_err().contains("write {5} or {6}"));
    }
}
