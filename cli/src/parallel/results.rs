//! Files of `--results`, which take the place of a job's output.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;

use essaim_os::file::rename;

use super::jobs::Job;
use super::options::{Word, path};
use super::printer::Printer;
use super::template::{Facts, Template};
use crate::fail::{Fail, cannot};

/// Rule for the paths of the files.
#[derive(Debug)]
pub struct Results {
    pub template: Template,
    /// Names of the values, from a header.
    pub names: Vec<Word>,
}

/// Returns a value as the name of one folder.
fn as_name(value: &[u8]) -> Word {
    let escaped = |byte: &u8| match byte {
        b'/' => b"\\_".to_vec(),
        b'\\' => b"\\\\".to_vec(),
        _ => vec![*byte],
    };
    if value == b".." { b"\\..".to_vec() } else { value.iter().flat_map(escaped).collect() }
}

impl Results {
    /// Returns the paths for a job's standard output, its standard error, and its number.
    fn paths(&self, job: &Job, facts: Facts<'_>) -> [PathBuf; 3] {
        let mut start = self.template.fill(facts);
        if !self.template.has_placeholder() {
            let name = |column: usize| {
                self.names.get(column).cloned().unwrap_or((column + 1).to_string().into())
            };
            let mut folders: Vec<(Word, Word)> = match job.input.is_empty() {
                true => (0..)
                    .zip(&job.values)
                    .map(|(at, value)| (name(at % job.columns.max(1)), value.clone()))
                    .collect(),
                // The outputs of all blocks would have the same path.
                false => vec![(name(0), job.number.to_string().into())],
            };
            if !self.names.is_empty() {
                folders.sort_by(|one, other| one.0.cmp(&other.0));
            }
            for folder in folders.iter().flat_map(|(name, value)| [name, value]) {
                start.push(b'/');
                start.extend(as_name(folder));
            }
            start.push(b'/');
        }
        let endings =
            if start.ends_with(b"/") { ["stdout", "stderr", "seq"] } else { ["", ".err", ".seq"] };
        endings.map(|ending| path(&[&start, ending.as_bytes()].concat()))
    }

    /// True if an earlier run has saved the output of a job.
    pub fn has(&self, job: &Job, facts: Facts<'_>) -> bool {
        self.paths(job, facts)[0].exists()
    }

    /// Saves the output that a printer holds at a position. Standard output gets its name last.
    pub fn save(
        &self,
        job: &Job,
        facts: Facts<'_>,
        printer: &mut Printer,
        position: u64,
    ) -> Result<(), Fail> {
        let [out, errors, number] = self.paths(job, facts);
        let mut save = || {
            out.parent().map_or(Ok(()), fs::create_dir_all)?;
            // The file for the number is free until then.
            printer.divert(position, [&mut File::create(&number)?, &mut File::create(&errors)?])?;
            rename(&number, &out)?;
            fs::write(&number, job.number.to_string())
        };
        save().map_err(|error: io::Error| {
            cannot("write", &out, error, "check the folder of --results, and its free space")
        })
    }
}
