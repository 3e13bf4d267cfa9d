//! Folder of a chunk's own ([`essaim_jobs::native::Native::has_own_folder`]). It lies beside the author's files, and has
//! those that have come with the chunk. What the program leaves there becomes a part of its output.

mod losses;
mod outputs;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use essaim_jobs::logs::{FIRST_FILE, Piece};
use essaim_jobs::manifest::check_names;
use essaim_jobs::output::archive_path;
use essaim_jobs::tree::{Kind, Tree};
use essaim_os::file::{Attributes, symlink};
use essaim_os::native::remove_all;
use essaim_wasi::{Given, ProgramSpec};

use super::scratch::{is_executable, write_file};

/// Files that have come with a chunk, in a folder that is removed with this value. All paths begin at the folder.
#[derive(Debug)]
pub(super) struct OwnFolder {
    pub(super) folder: PathBuf,
    /// State in which each file or link was written.
    written: BTreeMap<PathBuf, Option<Attributes>>,
    /// Folders that were there when the program began.
    folders: BTreeSet<PathBuf>,
}

/// Files that a program has left in its own folder for its output.
#[derive(Default)]
pub(super) struct Left {
    /// Length of each file in bytes, by its path.
    pub(super) files: outputs::Files,
    pub(super) tree: Option<Tree>,
    /// Encoded [permissions](essaim_jobs::output::MODES), unless all are the usual ones.
    pub(super) modes: Option<Vec<u8>>,
    /// Sentences about the changes that the output cannot carry.
    pub(super) losses: Vec<String>,
}

impl OwnFolder {
    /// Creates a folder with some entries, of which the last one with a path counts. It also has the empty folders `expected`.
    pub(super) fn create(
        folder: PathBuf,
        given: &[Given],
        expected: &[&str],
    ) -> io::Result<OwnFolder> {
        let given: BTreeMap<&str, &Given> =
            given.iter().map(|entry| (&*entry.path, entry)).collect();
        let expected = expected.iter().copied().filter(|path| !path.is_empty());
        let outside =
            |path: &str| io::Error::other(format!("`{path}` is no path in the chunk's own folder"));
        check_names(given.keys().copied()).map_err(|path| outside(&path))?;
        fs::create_dir(&folder)?;
        let mut own =
            OwnFolder { folder, written: BTreeMap::new(), folders: [PathBuf::new()].into() };
        for path in expected {
            check_names([path].into_iter()).map_err(|_| outside(path))?;
            own.add_folder(Path::new(path))?;
        }
        given.into_values().try_for_each(|entry| own.add(entry))?;
        Ok(own)
    }

    fn add_folder(&mut self, path: &Path) -> io::Result<()> {
        if self.folders.contains(path) {
            return Ok(());
        }
        self.folders.extend(path.ancestors().map(Path::to_owned));
        fs::create_dir_all(self.folder.join(path))
    }

    fn add(&mut self, Given { path, age, kind }: &Given) -> io::Result<()> {
        let path = Path::new(path);
        let file = self.folder.join(path);
        self.add_folder(path.parent().unwrap_or(path))?;
        match kind {
            Kind::File(content, may_run) => {
                let may_run =
                    *may_run || age.is_none() && is_executable(&content.part(0, 4).bytes()?);
                write_file(&file, content, may_run, age.unwrap_or(0))?;
            }
            Kind::Link(target) => symlink(target.as_str(), &file)?,
            Kind::Folder => return self.add_folder(path),
        }
        self.written.insert(path.to_owned(), Attributes::at(&file));
        Ok(())
    }

    /// Finds the files for the output of a job. Unless they `are_required`, its output files may be missing.
    ///
    /// # Errors
    /// Returns a message for people if a file is missing or cannot be kept.
    pub(super) fn search(&self, job: &ProgramSpec, are_required: bool) -> Result<Left, String> {
        let mut job = job.clone();
        job.out_files.retain(|path| are_required || self.folder.join(archive_path(path)).exists());
        let (files, tree) = outputs::find(self, &job)?;
        let entries = tree.iter().flat_map(|tree| &tree.entries);
        let folders =
            entries.filter(|entry| entry.kind == Kind::Folder).map(|entry| entry.path.as_str());
        let modes = outputs::modes(self, files.keys().map(String::as_str).chain(folders));
        let of_links = tree.as_ref().and_then(|saved| losses::of_links(self, &job, saved));
        let losses = losses::of_removals(self, &job).into_iter().chain(of_links).collect();
        Ok(Left { files, tree, modes, losses })
    }

    /// Returns the ends of the log files of a job, each as a piece of its stream.
    pub(super) fn ends_of_logs(&self, job: &ProgramSpec) -> Vec<Piece> {
        let logs = (FIRST_FILE..).zip(job.program.logs());
        logs.filter_map(|(stream, path)| outputs::end_of(self, path, stream)).collect()
    }

    /// True if the file at a path has come with the chunk, and the program has not changed it.
    fn is_given(&self, path: &Path) -> bool {
        self.written
            .get(path)
            .is_some_and(|written| *written == Attributes::at(&self.folder.join(path)))
    }

    /// True if a link leads to a [given](OwnFolder::is_given) file, or to a folder with one. No output has these.
    fn leads_to_given(&self, link: &Path) -> bool {
        let target = || {
            let real = self.folder.join(link).canonicalize().ok()?;
            Some(real.strip_prefix(self.folder.canonicalize().ok()?).ok()?.to_owned())
        };
        target().is_some_and(|target| {
            let paths = self.written.range(target.clone()..).map(|(path, _)| path);
            paths.take_while(|path| path.starts_with(&target)).any(|path| self.is_given(path))
        })
    }

    /// True if a folder was there when the program began.
    fn has_had(&self, folder: &Path) -> bool {
        self.folders.contains(folder)
    }
}

impl Drop for OwnFolder {
    fn drop(&mut self) {
        // The next chunk meets the same error.
        let _ = remove_all(&self.folder);
    }
}
