//! Results that an earlier run has left in the folder of `--results`. A run replaces all of them, or is refused.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use essaim_jobs::printable_line;
use essaim_service::report::Error;

use crate::used_files::UsedFiles;

/// Minimum number of digits of the chunk's number in the name of a result.
pub const DIGITS: usize = 6;
/// Extension of the folder with the files that a native chunk has written, and that no option names.
pub const REST: &str = "files";

/// Results that are in a folder before a run, by the numbers of their chunks.
pub struct Earlier(BTreeMap<u32, Vec<PathBuf>>);

/// Returns the number of the chunk whose result could have a name.
fn number_in(name: &str) -> Option<u32> {
    let (digits, rest) = name.split_at(name.bytes().take_while(u8::is_ascii_digit).count());
    let is_ours = matches!(rest, "" | ".stdout" | ".stderr" | ".err")
        || rest.starts_with('-')
        || rest.strip_prefix('.') == Some(REST)
        || is_part(rest);
    digits.parse().ok().filter(|_| is_ours && (DIGITS..=DIGITS + 1).contains(&digits.len()))
}

/// True if an extension, with its dot, is the number of a part.
fn is_part(extension: &str) -> bool {
    extension.strip_prefix('.').is_some_and(|digits| digits.parse::<u32>().is_ok())
}

/// Returns the error for a file that would seem to be a result of this run.
pub fn mixed(file: &Path) -> Error {
    let file = printable_line(&file.to_string_lossy());
    let hint = "move the earlier results away, or name a new folder with --results";
    Error::new(format!("{file} is no result of this run, and would remain among them"), hint)
}

impl Earlier {
    /// Lists the results in a folder. Files that the command uses in other ways are none.
    pub fn in_folder(dir: &Path, used: &UsedFiles) -> Earlier {
        let mut all = BTreeMap::<u32, Vec<PathBuf>>::new();
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            let number = entry.file_name().to_str().and_then(number_in);
            if let Some(number) = number.filter(|_| used.check(&entry.path()).is_ok()) {
                all.entry(number).or_default().push(entry.path());
            }
        }
        Earlier(all)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Forgets the results with the number of a chunk.
    ///
    /// # Errors
    /// Returns an error if one of them has none of the chunk's `names`, if these are known. Only a chunk
    /// that `may_have_parts` has those.
    pub fn replace(
        &mut self,
        number: u32,
        names: Option<&[String; 4]>,
        may_have_parts: bool,
    ) -> Result<(), Error> {
        let paths = self.0.remove(&number).unwrap_or_default();
        let Some(names) = names else { return Ok(()) };
        let is_own = |path: &&PathBuf| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let extension = name.strip_prefix(&names[0]).unwrap_or_default();
            names.iter().any(|own| *own == name)
                || extension.strip_prefix('.') == Some(REST)
                || may_have_parts && is_part(extension)
        };
        paths.iter().find(|path| !is_own(path)).map_or(Ok(()), |path| Err(mixed(path)))
    }

    /// Checks that no result remains with the number `first` or a higher one.
    ///
    /// # Errors
    /// Returns an error that names one.
    pub fn check_none_from(&self, first: u32) -> Result<(), Error> {
        let mut rest = self.0.range(first..).flat_map(|(_, paths)| paths);
        rest.next().map_or(Ok(()), |path| Err(mixed(path)))
    }
}
