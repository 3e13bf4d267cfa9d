//! Call that starts a program. The kernel would open the interpreter of a script, and the loader of an executable, among the
//! files of this machine. So the tracer finds both in the tree, and lets the kernel start the last one.

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use rustix::fs::{Access, access};
use rustix::io::{Errno, Result};

use super::super::calls::{Follow, Named};
use super::super::loading::{Executable, Loaded, Start};
use super::paths::{Entry, Resolved};
use super::{Call, errno};
use crate::attributes::Form;
use crate::viewing::{Deed, Need};

/// Number of the first bytes of a script that the kernel reads.
const HEAD_BYTES: u64 = 256;
/// Maximum number of the scripts that are each other's interpreters, as in Linux.
const SCRIPTS: usize = 5;

/// File that may be run.
struct Runnable {
    /// Path of the file as the program sees it, without links.
    path: PathBuf,
    place: PathBuf,
    file: File,
    head: Vec<u8>,
}

/// Returns the interpreter of a script with some first bytes, and its argument if it has one (execve(2)).
fn interpreter(head: &[u8]) -> Option<Vec<Vec<u8>>> {
    let is_blank = |byte: &u8| b" \t".contains(byte);
    let trimmed = |text: &[u8]| {
        let start = text.iter().position(|byte| !is_blank(byte))?;
        Some(text[start..=text.iter().rposition(|byte| !is_blank(byte))?].to_vec())
    };
    let line = trimmed(head.strip_prefix(b"#!")?.split(|byte| b"\n\0".contains(byte)).next()?)?;
    Some(line.splitn(2, is_blank).filter_map(trimmed).collect())
}

impl Call<'_> {
    fn runnable(&mut self, resolved: Resolved) -> Result<Runnable> {
        let is_closed =
            matches!(&resolved.entry, Entry::Original(found) if found.attributes.mode & 0o100 == 0);
        match resolved.entry.form() {
            _ if matches!(resolved.entry, Entry::Missing) => return Err(Errno::NOENT),
            Some(Form::File) if !is_closed => {}
            Some(Form::Link) => return Err(Errno::LOOP),
            _ => return Err(Errno::ACCESS),
        }
        self.provide(&resolved, Need::Read)?;
        let mut place = self.root.place(&resolved.path);
        access(&place, Access::EXEC_OK)?;
        if resolved.process().is_some() {
            // The file has no name, and is closed before the tracer can map it.
            let copy = self.spare_file("program");
            fs::copy(&place, &copy).map_err(errno)?;
            place = copy;
        }
        let file = File::open(&place).map_err(errno)?;
        let mut head = Vec::new();
        (&file).take(HEAD_BYTES).read_to_end(&mut head).map_err(errno)?;
        Ok(Runnable { path: resolved.path, place, file, head })
    }

    fn runnable_at(&mut self, path: &[u8]) -> Result<Runnable> {
        self.runnable(self.resolve(libc::AT_FDCWD, path, Follow::Always)?)
    }

    /// Prepares `execve` or `execveat`, and returns what the new program still needs.
    pub(super) fn exec(&mut self, named: Named) -> Result<Start> {
        let folder = self.folder_of(named);
        let given = self.given(named)?;
        let is_open = given.is_empty()
            && named.has_folder
            && self.arguments[4] as i32 & libc::AT_EMPTY_PATH != 0;
        let resolved = if is_open {
            self.resolve_open(folder)
        } else {
            self.resolve(folder, &given, named.follows)
        };
        let mut program = self.runnable(resolved?)?;
        let name = match &given[..] {
            [] => format!("/dev/fd/{folder}").into_bytes(),
            [b'/', ..] => given,
            _ if folder == libc::AT_FDCWD => given,
            _ => [format!("/dev/fd/{folder}/").as_bytes(), &given].concat(),
        };
        // Words that replace the first argument.
        let mut words = vec![name.clone()];
        let mut scripts = 0;
        while let Some(line) = interpreter(&program.head) {
            scripts += 1;
            if scripts > SCRIPTS {
                return Err(Errno::LOOP);
            }
            program = self.runnable_at(&line[0])?;
            words.splice(..0, line);
        }
        if scripts > 0 {
            self.replace_first_argument(named.at + 1, &words)?;
        }
        let executable = Executable::read(&program.file).inspect_err(|_| {
            if program.head.starts_with(b"\x7fELF") {
                self.root
                    .tree
                    .witness(Deed::Refused("execve with another kind of program".to_owned()));
            }
        })?;
        let mut started = program.place.clone();
        let mut loaded = None;
        if let Some(loader) = executable.loader(&program.file)? {
            let loader = self.runnable_at(&loader)?;
            let loader_entry = Executable::read(&loader.file).map_err(|_| Errno::LIBBAD)?.entry;
            loaded = Some(Loaded { place: program.place, executable, loader_entry });
            started = loader.place;
        }
        // The kernel copies this path to the new stack, where `name` is to replace it.
        let started = started.as_os_str().as_bytes();
        let slashes = vec![b'/'; name.len().saturating_sub(started.len())];
        self.arguments[named.at] = self.put_text(&[&slashes, started].concat())?;
        Ok(Start { program: program.path, name, loaded })
    }

    /// Replaces the first word in the list of arguments with the index `at`.
    fn replace_first_argument(&mut self, at: usize, words: &[Vec<u8>]) -> Result<()> {
        let given = match self.arguments[at] {
            0 => Vec::new(),
            address => self.tracee.pointers(address)?,
        };
        let first = words.iter().map(|word| self.put_text(word)).collect::<Result<Vec<_>>>()?;
        let all = first.into_iter().chain(given.into_iter().skip(1)).chain([0]);
        self.arguments[at] = self.put(&all.flat_map(u64::to_ne_bytes).collect::<Vec<_>>())?;
        Ok(())
    }
}
