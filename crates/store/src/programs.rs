//! Programs that a user has installed under a name. The file of each program begins with the hash of
//! the program, so that a damaged program never runs.

use std::fmt;
use std::fs::{self, DirEntry};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use bytes::Bytes;
use essaim_base::private_files;
use essaim_base::saved::whole;

use super::checked_file::{checksum, verified};
use super::layout::PROGRAMS;
use super::{Home, HomeError, is_full};

/// End of the file name of an installed program.
const ENDING: &str = ".program";
/// First bytes in the file of an installed program. The hash of the program follows, and then the
/// program itself.
const MAGIC: &[u8] = b"essaim program 1";
/// Maximum length of a program's file, in bytes. That of an installed program also has its hash.
pub const PROGRAM_FILE_BYTES: u64 = essaim_jobs::bounds::PROGRAM_BYTES + MAGIC.len() as u64 + 32;
/// Maximum length of the name of an installed program, in bytes.
const NAME_BYTES: usize = 64;
/// File name extensions of programs. A name with such an extension could be mistaken for a file.
const EXTENSIONS: [&str; 4] = ["wasm", "wat", "py", "rs"];

/// Name of an installed program. It consists of up to 64 letters, digits and the characters `-`,
/// `_`, `.` and `+`, and begins with a letter or digit. It has no extension such as `.wasm`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProgramName(String);

impl ProgramName {
    /// Returns the name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for ProgramName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for ProgramName {
    type Err = ProgramsError;

    fn from_str(text: &str) -> Result<ProgramName, ProgramsError> {
        let fits = |c: u8| c.is_ascii_alphanumeric() || b"-_.+".contains(&c);
        let extension = Path::new(text).extension();
        let is_name = text.len() <= NAME_BYTES
            && text.starts_with(|c: char| c.is_ascii_alphanumeric())
            && text.bytes().all(fits)
            && !EXTENSIONS.iter().any(|other| extension.is_some_and(|own| own == *other));
        if is_name {
            Ok(ProgramName(text.to_owned()))
        } else {
            Err(ProgramsError::Name(text.to_owned()))
        }
    }
}

/// Reason why an installed program cannot be used, or a program cannot be installed.
#[derive(Debug, thiserror::Error)]
pub enum ProgramsError {
    /// The text is no valid name for a program.
    #[error("{0:?} cannot be the name of an installed program")]
    Name(String),
    /// No program with this name is installed.
    #[error("no program {0} is installed")]
    Missing(ProgramName),
    /// Another program with this name is installed.
    #[error("another program is installed as {0}")]
    Taken(ProgramName),
    /// The file of an installed program has changed since the installation.
    #[error("{0} is damaged: it has changed since the program was installed")]
    Damaged(PathBuf),
    /// The operating system reported an error about a file or folder.
    #[error("cannot use {path}")]
    Io {
        /// Path of the file or folder.
        path: PathBuf,
        /// Error from the operating system.
        source: io::Error,
    },
}

impl ProgramsError {
    /// Returns advice on how to resolve the error.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            ProgramsError::Name(_) => {
                "use up to 64 letters, digits and the characters - _ . +, begin with a letter or \
                 digit, and leave out an extension such as .wasm"
            }
            ProgramsError::Missing(_) => "`essaim programs` lists the installed programs",
            ProgramsError::Taken(_) => "--force replaces it, and --as NAME sets another name",
            ProgramsError::Damaged(_) => "install the program again, with --force",
            ProgramsError::Io { source, .. } if is_full(source) => {
                "the disk is full: make room, or choose a folder on another disk with --home DIR"
            }
            ProgramsError::Io { .. } => {
                "check that the folder is writable, or choose another with --home DIR"
            }
        }
    }
}

/// Folder with the programs that a user has installed.
#[derive(Debug)]
pub struct Programs {
    dir: PathBuf,
}

impl Programs {
    /// Returns the installed programs in the home folder `home`. With `None`, returns those in the
    /// user's data folder, which all default homes share. The folder may not exist yet.
    ///
    /// # Errors
    /// Returns [`HomeError::NoDefault`] if the user has no data folder.
    pub fn of(home: Option<&Path>) -> Result<Programs, HomeError> {
        let parent = home.map_or_else(Home::root, |home| Ok(home.to_owned()))?;
        Ok(Programs { dir: parent.join(PROGRAMS) })
    }

    /// Returns the names of the installed programs in alphabetical order.
    ///
    /// # Errors
    /// Returns an error if the folder cannot be read.
    pub fn names(&self) -> Result<Vec<ProgramName>, ProgramsError> {
        let files = match fs::read_dir(&self.dir) {
            Ok(files) => files,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            Err(source) => return Err(ProgramsError::Io { path: self.dir.clone(), source }),
        };
        let name = |file: io::Result<DirEntry>| {
            let file = file.ok()?.file_name();
            file.to_str()?.strip_suffix(ENDING)?.parse::<ProgramName>().ok()
        };
        let mut names: Vec<ProgramName> = files.filter_map(name).collect();
        names.sort_unstable();
        Ok(names)
    }

    /// Returns the path of the file of an installed program. [`verified_program`] returns the
    /// program in it.
    #[must_use]
    pub fn find(&self, name: &ProgramName) -> Option<PathBuf> {
        Some(self.path(name)).filter(|path| path.is_file())
    }

    /// Reads and verifies an installed program.
    ///
    /// # Errors
    /// Returns an error if there is no such program, or if its file is damaged or unreadable.
    pub fn read(&self, name: &ProgramName) -> Result<Bytes, ProgramsError> {
        let content = whole::read(self.path(name), PROGRAM_FILE_BYTES)
            .map_err(|error| self.failed(name, error))?;
        verified_program(&self.path(name), content.into())
    }

    /// Installs a program. If another program has the same name, it is replaced only with `force`.
    /// A crash leaves the old program or the new one.
    ///
    /// # Errors
    /// Returns an error if the name is taken, or if the file cannot be written.
    pub fn install(
        &self,
        name: &ProgramName,
        program: &[u8],
        force: bool,
    ) -> Result<(), ProgramsError> {
        let content = [MAGIC, &checksum::<32>(None, program), program].concat();
        let write = if force { private_files::replace } else { private_files::create };
        let written =
            private_files::new_folder(&self.dir).and_then(|()| write(&self.path(name), &content));
        written.map_err(|error| self.failed(name, error))?;
        // Without `force`, an existing file is still there.
        if self.read(name)? == program { Ok(()) } else { Err(ProgramsError::Taken(name.clone())) }
    }

    /// Removes an installed program. Jobs that run the program continue.
    ///
    /// # Errors
    /// Returns an error if there is no such program, or if its file cannot be removed.
    pub fn remove(&self, name: &ProgramName) -> Result<(), ProgramsError> {
        fs::remove_file(self.path(name)).map_err(|error| self.failed(name, error))
    }

    fn path(&self, name: &ProgramName) -> PathBuf {
        self.dir.join(format!("{name}{ENDING}"))
    }

    /// Returns the error for a program whose file could not be used.
    fn failed(&self, name: &ProgramName, source: io::Error) -> ProgramsError {
        match source.kind() {
            ErrorKind::NotFound => ProgramsError::Missing(name.clone()),
            _ => ProgramsError::Io { path: self.path(name), source },
        }
    }
}

/// Returns the program in the file `path`, whose content is `content`. If the file belongs to an
/// installed program, the program is verified. Any other file contains nothing but the program.
///
/// # Errors
/// Returns [`ProgramsError::Damaged`] if an installed program does not match its hash.
pub fn verified_program(path: &Path, content: Bytes) -> Result<Bytes, ProgramsError> {
    let Some(rest) = content.strip_prefix(MAGIC) else { return Ok(content) };
    let program = verified::<32>(None, rest).map(|program| content.slice_ref(program));
    program.ok_or_else(|| ProgramsError::Damaged(path.to_owned()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::*;

    #[test]
    fn a_name_is_neither_a_path_nor_the_name_of_a_file() {
        let is_name = |text: &str| text.parse::<ProgramName>().is_ok();
        for name in ["oxipng", "7z", "g++", "python3.12", "a_b-c"] {
            assert!(is_name(name), "{name:?}");
        }
        for text in ["", ".", "..", "../a", "a/b", "-j", "my tool", "a\n", "é", "a.wasm", "a.py"] {
            assert!(!is_name(text), "{text:?}");
        }
        assert!(is_name(&"a".repeat(NAME_BYTES)) && !is_name(&"a".repeat(NAME_BYTES + 1)));
    }

    #[test]
    fn a_program_is_replaced_only_by_force() {
        let dir = tempfile::tempdir().unwrap();
        let programs = Programs::of(Some(dir.path())).unwrap();
        let [one, two] = ["one", "two"].map(|name| name.parse::<ProgramName>().unwrap());
        assert_eq!(programs.names().unwrap(), []);
        assert!(matches!(programs.read(&one), Err(ProgramsError::Missing(_))));

        programs.install(&two, b"second", false).unwrap();
        programs.install(&one, b"first", false).unwrap();
        programs.install(&one, b"first", false).unwrap();
        let taken = programs.install(&one, b"other", false);
        assert!(matches!(taken, Err(ProgramsError::Taken(name)) if name == one));
        assert_eq!(programs.read(&one).unwrap(), "first");
        programs.install(&one, b"other", true).unwrap();
        assert_eq!(programs.read(&one).unwrap(), "other");

        assert_eq!(programs.names().unwrap(), [one.clone(), two.clone()]);
        programs.remove(&one).unwrap();
        assert!(matches!(programs.remove(&one), Err(ProgramsError::Missing(_))));
        assert_eq!((programs.find(&one), programs.names().unwrap()), (None, vec![two]));
    }

    #[test]
    fn a_program_that_has_changed_is_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let programs = Programs::of(Some(dir.path())).unwrap();
        let name: ProgramName = "name".parse().unwrap();
        programs.install(&name, b"program", false).unwrap();
        let path = programs.find(&name).unwrap();
        let content = fs::read(&path).unwrap();
        let mut changed = content.clone();
        *changed.last_mut().unwrap() ^= 1;
        for damaged in [&changed[..], &content[..content.len() - 1], &content[..MAGIC.len() + 3]] {
            fs::write(&path, damaged).unwrap();
            assert!(matches!(programs.read(&name), Err(ProgramsError::Damaged(_))));
            assert!(programs.install(&name, b"program", false).is_err());
        }
        programs.install(&name, b"program", true).unwrap();
        assert_eq!(programs.read(&name).unwrap(), "program");
    }

    #[test]
    fn a_file_that_was_not_installed_is_a_program_as_it_is() {
        let program = Bytes::from_static(b"\0asm");
        assert_eq!(verified_program(Path::new("a.wasm"), program.clone()).unwrap(), program);
    }
}
