//! Files that a command reads or writes. Every file that an option names for writing is checked
//! against them, so that it replaces no input, no data file, no program and no other output.
//!
//! A file that exists is known by its identity, so that no link and no other spelling of its path
//! hides it. Devices and pipes are not replaced by writing, and do not count.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File, Metadata};
use std::io;
use std::path::{Component, Path, PathBuf, absolute};

use essaim_jobs::bounds;
use essaim_os::file::{FileId, caseless, identify, identify_open, is_pipe, refusal};
use essaim_service::report::Error;
use serde::{Deserialize, Serialize};
use walkdir::WalkDir;

/// Maximum number of symbolic links that are followed in one path, as in Linux.
const MAX_LINKS: u8 = 40;

/// Purpose for which a command uses a file. Jobs store the names, so a name never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    Input,
    List,
    Data,
    Program,
    Key,
    Stdin,
    Stdout,
    Output,
    Log,
    /// Folder of `--results`, in which other files may be written.
    Results,
    Report,
}

impl Purpose {
    fn text(self) -> &'static str {
        match self {
            Purpose::Input => "an input",
            Purpose::List => "a list of inputs",
            Purpose::Data => "a data file",
            Purpose::Program => "the program",
            Purpose::Key => "the author's key",
            Purpose::Stdin => "standard input",
            Purpose::Stdout => "standard output",
            Purpose::Output => "the output (-o)",
            Purpose::Log => "the log (--joblog)",
            Purpose::Results => "the folder of --results",
            Purpose::Report => "a report",
        }
    }
}

/// Files that a command reads or writes, each with its purpose.
#[derive(Clone, Debug, Default)]
pub struct UsedFiles {
    /// Files that exist.
    existing: HashMap<FileId, Purpose>,
    /// Files that are written or do not exist yet, by their [`full_path`] in [`caseless`] form.
    named: HashMap<PathBuf, Purpose>,
}

impl UsedFiles {
    /// Adds a file that the command reads, or all files in a folder. Links are followed.
    pub fn add_read(&mut self, path: &Path, purpose: Purpose) {
        let mut folders = HashSet::new();
        // A job with more data files is refused in any case.
        let most = self.existing.len() + bounds::DATA_FILES;
        let mut walk = WalkDir::new(path).follow_links(true).into_iter();
        while let Some(entry) = walk.next()
            && self.existing.len() <= most
        {
            let found = match &entry {
                Ok(entry) => entry.path(),
                Err(error) => error.path().unwrap_or(path),
            };
            match identify(found) {
                // Several links can lead to one folder.
                Ok((id, about)) if about.is_dir() && entry.is_ok() && !folders.insert(id) => {
                    walk.skip_current_dir();
                }
                Ok((id, about)) => self.add_existing(id, &about, purpose),
                Err(_) => drop(self.named.insert(caseless(full_path(found)), purpose)),
            }
        }
    }

    /// Adds the file to which standard input or standard output is redirected, if there is one.
    pub fn add_stream(&mut self, stream: io::Result<File>, purpose: Purpose) {
        if let Ok((id, about)) = stream.and_then(|stream| identify_open(&stream)) {
            self.add_existing(id, &about, purpose);
        }
    }

    fn add_existing(&mut self, id: FileId, about: &Metadata, purpose: Purpose) {
        if about.is_file() {
            self.existing.entry(id).or_insert(purpose);
        }
    }

    /// Returns the inodes of the data files. The numbers of devices change when the machine starts.
    pub fn data_inodes(&self) -> HashSet<u64> {
        let data = self.existing.iter().filter(|(_, purpose)| **purpose == Purpose::Data);
        data.map(|(id, _)| id.number).collect()
    }

    /// Removes the data files that are not among `inodes`.
    pub fn retain_data(&mut self, inodes: &HashSet<u64>) {
        self.existing
            .retain(|id, purpose| *purpose != Purpose::Data || inodes.contains(&id.number));
    }

    /// Adds a file or folder that the command writes.
    ///
    /// # Errors
    /// Returns the error of [`UsedFiles::check`].
    pub fn add_written(&mut self, path: &Path, purpose: Purpose) -> Result<(), Error> {
        self.check(path)?;
        match identify(path) {
            Ok((_, about)) if !about.is_file() => return Ok(()),
            Ok((id, about)) => self.add_existing(id, &about, purpose),
            Err(_) => {}
        }
        self.named.insert(caseless(full_path(path)), purpose);
        Ok(())
    }

    /// Checks that the command may write or remove a file.
    ///
    /// # Errors
    /// Returns an error if the command uses the file, or uses one of its folders as a file.
    pub fn check(&self, path: &Path) -> Result<(), Error> {
        let Some(purpose) = self.purpose_of(path) else { return Ok(()) };
        let path = path.display();
        let purpose = purpose.text();
        let message = format!("the command also uses {path}, as {purpose}, and would replace it");
        let hint = "write to another file or another folder, and move the result afterwards";
        Err(Error::new(message, hint).wrong_use())
    }

    fn purpose_of(&self, path: &Path) -> Option<Purpose> {
        let full = full_path(path);
        // The folders before a `..` may be created later.
        let file = identify(path).or_else(|_| identify(&full));
        let existing = file.ok().and_then(|(id, _)| self.existing.get(&id));
        let full = caseless(full);
        let above = || {
            let mut used = full.ancestors().skip(1).filter_map(|above| self.named.get(above));
            used.find(|purpose| **purpose != Purpose::Results)
        };
        existing.or_else(|| self.named.get(&full)).or_else(above).copied()
    }

    /// True if the command uses a file that is directly in `folder`, and whose name begins with a
    /// digit.
    pub fn has_numbered_in(&self, folder: &Path) -> bool {
        let folder = full_path(folder);
        let compared = caseless(folder.clone());
        let is_numbered = |path: &PathBuf| {
            let name = path.file_name().unwrap_or_default().as_encoded_bytes();
            name.first().is_some_and(u8::is_ascii_digit)
        };
        let entries =
            fs::read_dir(&folder).into_iter().flatten().flatten().map(|entry| entry.path());
        let is_used = |(id, _)| self.existing.contains_key(&id);
        self.named.keys().any(|path| path.parent() == Some(&compared) && is_numbered(path))
            || entries.filter(is_numbered).any(|path| identify(&path).is_ok_and(is_used))
    }
}

/// Checks that a file can be written in place or created, and changes no file.
///
/// # Errors
/// Returns the system's error otherwise.
pub fn check_writable(path: &Path) -> io::Result<()> {
    if is_pipe(path) {
        return Ok(());
    }
    match fs::metadata(path) {
        Ok(_) => File::options().append(true).open(path).map(drop),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            tempfile::tempfile_in(full_path(path).parent().unwrap_or(path)).map(drop)
        }
        Err(error) => Err(error),
    }
}

/// Checks that this system allows all names in a path for files and folders.
///
/// # Errors
/// Returns an error if a name would lead to a device, or to a file with another name.
pub fn check_names(path: &Path) -> Result<(), Error> {
    let names = path.components().filter(|part| matches!(part, Component::Normal(_)));
    names.into_iter().try_for_each(|name| check_name(&name.as_os_str().to_string_lossy()))
}

/// Checks that this system allows a name for one file or folder.
///
/// # Errors
/// Returns the error of [`check_names`].
pub fn check_name(name: &str) -> Result<(), Error> {
    let hint =
        "choose another name, or let the program do so; {/} leaves out the drive and folders";
    let refused = |why| Error::new(format!("no file can have the name `{name}`: {why}"), hint);
    refusal(name).map(refused).map_or(Ok(()), Err)
}

/// Returns the path by which a file is compared with others. It is absolute, and leads through no
/// links. The file and its folders need not exist, nor the targets of links.
pub fn full_path(path: &Path) -> PathBuf {
    // Without a current folder, all paths are compared as they are.
    resolved(&absolute(path).unwrap_or_else(|_| path.to_owned()), &mut 0)
}

fn resolved(path: &Path, links: &mut u8) -> PathBuf {
    let mut full = PathBuf::new();
    for part in path.components() {
        if part == Component::ParentDir {
            full.pop();
            continue;
        }
        full.push(part);
        if *links < MAX_LINKS
            && let Ok(target) = fs::read_link(&full)
        {
            *links += 1;
            full.pop();
            full = resolved(&full.join(target), links);
        }
    }
    full
}

#[cfg(test)]
mod tests {
    use essaim_os::testing::symlink;

    use super::*;

    #[test]
    fn links_that_lead_in_a_circle_end_the_search() {
        let dir = tempfile::tempdir().unwrap();
        let [data, circle] = ["data", "circle"].map(|name| dir.path().join(name));
        fs::create_dir(&data).unwrap();
        fs::write(data.join("file"), "").unwrap();
        symlink(&data, data.join("again")).unwrap();
        symlink(&circle, &circle).unwrap();
        let mut used = UsedFiles::default();
        used.add_read(&data, Purpose::Data);
        assert!(used.check(&data.join("again/again/file")).is_err());
        assert!(used.check(&data.join("new")).is_ok() && used.check(&circle).is_ok());
    }
}
