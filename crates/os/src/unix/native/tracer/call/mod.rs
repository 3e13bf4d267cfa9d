//! Call that the filter has stopped. Its paths are replaced by places, or the tracer [answers] it.

mod answers;
mod paths;
mod programs;
mod sockets;

use std::collections::HashMap;
use std::fs;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::PathBuf;
use std::rc::Rc;

use rustix::io::{Errno, Result};

use self::paths::{Entry, Resolved, errno};
use super::buffer::Ranges;
use super::calls::{Follow, Form, Named, Use, form_of, uses_of_rename};
use super::loading::{Image, Start};
use super::tracee::Tracee;
use crate::viewing::{Need, TracedRoot};

pub(super) use self::sockets::Addresses;

/// Call that waits for the tracer.
pub(super) struct Call<'a> {
    pub(super) root: &'a TracedRoot,
    /// Images of all threads of the program.
    pub(super) images: &'a HashMap<Tracee, Rc<Image>>,
    pub(super) ranges: &'a mut Ranges,
    pub(super) addresses: &'a mut Addresses,
    pub(super) tracee: Tracee,
    /// Arguments with which the call is to go on.
    pub(super) arguments: [u64; 6],
    /// Starts of the ranges of the buffer that they need.
    pub(super) taken: Vec<u64>,
    /// True if the tree has a stand-in for this call, which no other call may meet.
    pub(super) has_stand_in: bool,
}

/// Fate of a call.
#[derive(Debug)]
pub(super) enum Outcome {
    /// The call ends with this result, and the kernel does nothing.
    Answered(u64),
    /// The kernel makes the call.
    Passed(Sequel),
}

/// Work at the end of a call that the kernel makes.
#[derive(Debug)]
pub(super) enum Sequel {
    Nothing,
    /// The kernel makes `lseek` instead, and the call then has this result.
    Seek(u64),
    /// The process has become another program, unless the call has failed.
    Start(Box<Start>),
    /// The call has returned the address of a socket, in a buffer of this length.
    Address(u32),
}

const PASSED: Result<Outcome> = Ok(Outcome::Passed(Sequel::Nothing));

impl Call<'_> {
    /// Decides on the call with a number.
    pub(super) fn serve(&mut self, number: i64) -> Result<Outcome> {
        let Some(form) = form_of(number) else {
            // A program that hides its memory from other processes could name no path any more.
            return if number == libc::SYS_prctl { Ok(Outcome::Answered(0)) } else { PASSED };
        };
        let [file, second, ..] = self.arguments;
        let file = file as i32;
        match form {
            Form::Path(named, how) => self.translate(named, how).and(PASSED),
            Form::Link(old, new) => {
                self.translate(old, Use::Change)?;
                self.translate(new, Use::Create).and(PASSED)
            }
            Form::Rename(old, new, has_flags) => {
                let flags = if has_flags { self.arguments[new.at + 1] as u32 } else { 0 };
                let [of_old, of_new] = uses_of_rename(flags);
                self.translate(old, of_old)?;
                self.translate(new, of_new).and(PASSED)
            }
            Form::Open(named) => self.open(named).and(PASSED),
            Form::ChangeOpen => self.provide(&self.resolve_open(file)?, Use::Change).and(PASSED),
            Form::Exec(named) => Ok(Outcome::Passed(Sequel::Start(self.exec(named)?.into()))),
            Form::Stat(named) => self.stat(named),
            Form::StatOpen => self.stat_open(file, second),
            Form::Statx(named) => self.statx(named),
            Form::Access(named) => self.access(named),
            Form::ReadLink(named) => self.read_link(named),
            Form::List => self.list(file),
            Form::WorkingFolder => self.working_folder(),
            Form::Address(at, how) => self.translate_address(at, how).and(PASSED),
            Form::Message => self.translate_message().and(PASSED),
            Form::Messages => self.check_messages().and(PASSED),
            Form::OwnAddress => self.own_address().map(Outcome::Passed),
        }
    }

    /// Writes bytes into the thread's buffer, and returns their address there.
    fn put(&mut self, bytes: &[u8]) -> Result<u64> {
        let start = self.ranges.take(bytes.len())?;
        self.taken.push(start);
        let address = self.images.get(&self.tracee).ok_or(Errno::SRCH)?.buffer + start;
        self.tracee.write(address, bytes).map(|()| address)
    }

    /// Works as [`Call::put`] does, and adds a zero byte.
    fn put_text(&mut self, text: &[u8]) -> Result<u64> {
        self.put(&[text, &[0]].concat())
    }

    /// Returns the open folder at which a path begins if it is relative.
    fn folder_of(&self, named: Named) -> i32 {
        if named.has_folder { self.arguments[named.at - 1] as i32 } else { libc::AT_FDCWD }
    }

    /// Returns a path among the arguments. It is empty if the call names none, and so means its open file.
    fn given(&self, named: Named) -> Result<Vec<u8>> {
        match self.arguments[named.at] {
            0 if named.has_folder => Ok(Vec::new()),
            address => self.tracee.path(address),
        }
    }

    /// Replaces a path among the arguments by its place, which is then ready for the call.
    fn translate(&mut self, named: Named, how: Use) -> Result<()> {
        let given = self.given(named)?;
        let folder = self.folder_of(named);
        if given.is_empty() && how == Use::Change && named.has_folder {
            // The kernel decides if the call may go without a path.
            return self.provide(&self.resolve_open(folder)?, how).map(drop);
        }
        let resolved = self.resolve(folder, &given, named.follows)?;
        let place = self.provide(&resolved, how)?;
        self.arguments[named.at] = self.put_text(&place)?;
        Ok(())
    }

    fn open(&mut self, named: Named) -> Result<()> {
        let flags = self.arguments[named.at + 1] as i32;
        let has = |wanted: i32| flags & wanted == wanted;
        let writes = flags & libc::O_ACCMODE != libc::O_RDONLY;
        let how = if has(libc::O_PATH) {
            Use::Read
        } else if has(libc::O_CREAT | libc::O_EXCL) {
            Use::Create
        } else if has(libc::O_TRUNC) {
            Use::Replace
        } else if writes && has(libc::O_APPEND) {
            Use::Append
        } else if writes || has(libc::O_CREAT) {
            Use::Write
        } else {
            Use::Read
        };
        let follows = if how == Use::Create { Follow::Never } else { named.follows };
        let resolved = self.resolve(
            self.folder_of(named),
            &self.tracee.path(self.arguments[named.at])?,
            follows,
        )?;
        let place = if how == Use::Read && resolved.is_list_of_mappings() {
            self.copy_mappings(&resolved)?
        } else {
            self.provide(&resolved, how)?
        };
        self.arguments[named.at] = self.put_text(&place)?;
        Ok(())
    }

    /// Makes an entry ready for a use, and returns the path for the kernel.
    fn provide(&mut self, resolved: &Resolved, how: Use) -> Result<Vec<u8>> {
        let Resolved { path, entry, ending } = resolved;
        let is_missing = matches!(entry, Entry::Missing);
        let need = match how {
            Use::Create if !is_missing => return Err(Errno::EXIST),
            Use::Disk | Use::Read | Use::Change | Use::Remove | Use::Move if is_missing => {
                return Err(Errno::NOENT);
            }
            Use::Disk if matches!(entry, Entry::Original(_)) => {
                return Ok(self.root.folder.as_os_str().as_bytes().to_vec());
            }
            Use::Disk | Use::Read => Need::Read,
            Use::Change | Use::Write => Need::Change,
            Use::Append => Need::Append,
            Use::Create | Use::Replace | Use::Remove => Need::Name,
            Use::Move => Need::Whole,
        };
        let place = match self.root.shown_place(path) {
            Some(place) if need == Need::Read || self.root.is_writable(path) => place,
            Some(_) => return Err(Errno::ROFS),
            None => {
                self.has_stand_in |= self.root.tree.provide(path, need).map_err(errno)?;
                self.root.place_in_tree(path)
            }
        };
        Ok([place.as_os_str().as_bytes(), ending.as_bytes()].concat())
    }

    /// Returns the place of a new file for the calling thread, which replaces its earlier one with the same `name`.
    fn spare_file(&self, name: &str) -> PathBuf {
        let place = self.root.spare.join(format!("{name}-{}", self.tracee.0));
        // The thread may still have the earlier one open. If it stays, the new one cannot be made.
        let _ = fs::remove_file(&place);
        place
    }

    /// Copies the list of a process's mappings with the paths that the program sees, and returns the place of the copy.
    fn copy_mappings(&self, list: &Resolved) -> Result<Vec<u8>> {
        if !list.process().is_some_and(|process| self.images.contains_key(&process)) {
            return Err(Errno::ACCESS);
        }
        let mut copy = Vec::new();
        for line in fs::read(&list.path).map_err(errno)?.split_inclusive(|byte| *byte == b'\n') {
            let (start, place) =
                line.split_at(line.iter().position(|byte| *byte == b'/').unwrap_or(0));
            let place = std::ffi::OsStr::from_bytes(place).into();
            copy.extend([start, self.root.seen_as(place).as_os_str().as_bytes()].concat());
        }
        let place = self.spare_file("mappings");
        let write = |mut file: fs::File| std::io::Write::write_all(&mut file, &copy);
        fs::File::create_new(&place).and_then(write).map_err(errno)?;
        Ok(place.into_os_string().into_vec())
    }
}

impl TracedRoot {
    /// True if a program may try to change a path that is not in the tree. Other files of this machine are only shown.
    fn is_writable(&self, path: &std::path::Path) -> bool {
        path.starts_with("/dev") || path.starts_with("/proc")
    }
}
