//! Files of `--results`, which take the place of a job's output.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use essaim_os::file::rename;
use walkdir::{DirEntry, WalkDir};

use super::jobs::Job;
use super::options::{Options, Origin, Source, Word, path};
use super::printer::Printer;
use super::records::Stream;
use super::template::{Facts, Template};
use crate::fail::{Fail, cannot};

/// Rule for the paths of the files.
#[derive(Clone, Debug)]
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

/// Returns the standard outputs of the jobs whose files are in a folder, or below it.
fn saved_in(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let paths = WalkDir::new(folder).into_iter().flatten().map(DirEntry::into_path);
    let is_output = |path: &PathBuf| path.ends_with("stdout") && path.is_file();
    paths.filter(is_output).filter(|output| output.with_file_name("seq").is_file())
}

/// Facts for a path that has no placeholders.
const NO_FACTS: Facts<'static> = Facts { values: &[], number: 0, slot: 0, total: 0, slots: 0 };

impl Results {
    /// Returns the standard outputs that earlier runs have saved in the folder.
    fn earlier(&self) -> BTreeSet<PathBuf> {
        let folder = path(&self.template.fill(NO_FACTS));
        let mut columns = BTreeSet::from([b"1".to_vec()]);
        columns.extend(self.names.iter().map(|name| as_name(name)).filter(|name| !name.is_empty()));
        columns.iter().flat_map(|column| saved_in(&folder.join(path(column)))).collect()
    }

    /// Returns the same jobs, which end with an error if the folder has results that none of them replaces.
    ///
    /// # Errors
    /// Returns that error at once if the input has a known end.
    pub fn replacing_all(
        &self,
        mut jobs: Stream<Job>,
        options: &Options,
    ) -> Result<Stream<Job>, Fail> {
        if options.resumes || options.is_dry_run || self.template.has_placeholder() {
            return Ok(jobs);
        }
        let mut earlier = self.earlier();
        if earlier.is_empty() {
            return Ok(jobs);
        }
        let results = self.clone();
        let checked = std::iter::from_fn(move || {
            let Some(job) = jobs.next() else {
                let other = std::mem::take(&mut earlier).pop_first()?;
                let message =
                    format!("among the results is one of an earlier run: {}", other.display());
                let hint = "delete those results, or name a new folder; --resume adds to them";
                return Some(Err(Fail::new(message, hint)));
            };
            Some(job.inspect(|job| _ = earlier.remove(&results.paths(job, NO_FACTS)[0])))
        });
        let is_finite = |source: &Source| match &source.origin {
            Origin::Words(_) => true,
            Origin::File(path) => path.is_file(),
        };
        if options.is_pipe || options.sources.is_empty() || !options.sources.iter().all(is_finite) {
            return Ok(Box::new(checked));
        }
        let all: Vec<Job> = checked.collect::<Result<_, _>>()?;
        Ok(Box::new(all.into_iter().map(Ok)))
    }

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
