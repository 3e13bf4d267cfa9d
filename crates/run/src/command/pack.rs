//! Files of a detached native job. They are copied into the job, so the user can go on working on them.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use essaim_jobs::native::Native;
use essaim_jobs::{BlobId, Description, Diagnostic, Mount, MountKind};
use essaim_os::file::persist;
use essaim_service::report::format::{count, size};
use essaim_service::report::{Error, Reporter};
use essaim_store::{Draft, SoftwareCache};
use essaim_view::journal::JournaledRun;
use essaim_view::pack::{Contents, Part};
use essaim_view::source::note_files;
use essaim_view::spelling::{listed, shell_word, spelled};
use essaim_view::survey::Survey;
use essaim_view::uses::recall_uses;
use serde_json::json;
use tempfile::NamedTempFile;

/// Run whose files are to be packed.
pub struct Packing<'a> {
    /// Home folder of the job.
    pub home: &'a Path,
    pub run: &'a JournaledRun,
    pub survey: &'a Survey,
    /// Words of the single commands, beside those of the survey.
    pub lines: &'a [&'a str],

    pub reporter: &'a Reporter,
}

fn unpacked(error: io::Error) -> Error {
    let hint = "with --detach, all of the project and its software is copied first; start in a folder with less, or add --no-software";
    Error::new(format!("cannot pack your files: {error}"), hint)
}

impl Packing<'_> {
    /// Adds the pack to the description of a job, and its parts to the job's draft. Blocks.
    pub fn add_to(&self, job: &mut Description, draft: &mut Draft) -> Result<(), Error> {
        let contents = self.contents(job).map_err(unpacked)?;
        self.report(&contents);
        for part in contents.parts() {
            job.data.push(self.add_part(&part, draft).map_err(unpacked)?);
        }
        SoftwareCache::of_user().trim();
        self.run.journal.keep().map_err(unpacked)
    }

    fn contents(&self, job: &Description) -> io::Result<Contents> {
        let mut contents = Contents::of(self.run)?;
        let snapshot = job.program.native().filter(|native| native.has_snapshot());
        let Some(Native { program, run: Some(id), .. }) = snapshot else { return Ok(contents) };
        // The lessons widen the scope of a copy, so they do not enter the journal.
        let mut run = JournaledRun::open(self.home, *id).ok_or(io::ErrorKind::NotFound)?;
        let used = recall_uses(self.home, &mut run);
        let lines = [&[program.as_str()], self.lines].concat();
        contents.add_software(&run, self.survey, &lines, &used)?;
        note_files(self.home, *id, contents.scripts.iter().cloned())?;
        Ok(contents)
    }

    /// Says what is sent, and what is not.
    fn report(&self, contents: &Contents) {
        if let Some(first) = contents.withheld.first() {
            let folder = &self.run.setting.folder;
            let paths = listed(contents.withheld.iter().map(|path| spelled(path, folder)));
            let hint = format!(
                "if the command needs them, and you trust the machines, add `--serve {}`",
                shell_word(first)
            );
            let warning = Diagnostic::new(format!("the job does not get {paths}"), hint);
            self.reporter.warn(&warning, "not-served");
        }
        let (files, bytes) = contents.size();
        let software_bytes = contents.software_bytes();
        let mut sent = format!("{} ({})", count(files, "file"), size(bytes));
        if software_bytes > 0 {
            sent += &format!(" and {} of software", size(software_bytes));
        }
        let fields = json!({ "files": files, "bytes": bytes, "software_bytes": software_bytes });
        self.reporter.report(format!("essaim: sending {sent} with the job"), "packed", fields);
    }

    /// Adds a part to a draft. The jobs of a user share a part with software.
    fn add_part(&self, part: &Part<'_>, draft: &mut Draft) -> io::Result<Mount> {
        let (number, file) = match part.key() {
            Some(key) => {
                let (path, file) = cached(part, key, self.home)?;
                let file = Arc::new(file);
                (draft.file(&path, Arc::clone(&file))?, file)
            }
            None => {
                let (number, file) = draft.scratch()?;
                part.write(&file)?;
                (number, file)
            }
        };
        let blob = draft.name_of(&file, part.bytes())?;
        draft.data(blob, number);
        Ok(Mount { kind: MountKind::Pack, blob })
    }
}

/// Opens the file of a part in the user's cache, for a job in a `home`. Writes it first, unless an earlier job has.
fn cached(part: &Part<'_>, key: BlobId, home: &Path) -> io::Result<(PathBuf, File)> {
    let cache = SoftwareCache::of_user();
    cache.serve(home)?;
    let path = cache.dir().join(format!("part-{key}"));
    let _turn = SoftwareCache::turn(&path)?;
    SoftwareCache::note_use(&path)?;
    if !path.metadata().is_ok_and(|about| about.len() == part.bytes()) {
        let draft = NamedTempFile::new_in(cache.dir())?;
        part.write(draft.as_file())?;
        draft.as_file().sync_data()?;
        persist(draft, &path)?;
    }
    SoftwareCache::hold(&path).map(|file| (path, file))
}
