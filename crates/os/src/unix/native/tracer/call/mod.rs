//! Call that the filter has stopped. Its paths are replaced by places, or the tracer [answers] it.

mod account;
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

use self::paths::{Entry, Resolved};
use super::super::deeds::{self, Attempt, Deeds};
use super::super::files::errno;
use super::buffer::Ranges;
use super::calls::{Follow, Form, Named, form_of, impossible, needs_of_rename};
use super::loading::{Image, Start};
use super::tracee::Tracee;
use crate::viewing::{Deed, Need, TracedRoot};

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
    pub(super) deeds: &'a Deeds,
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
        if self.deed(number).is_some_and(|deed| !self.root.tree.witness(deed)) {
            return Err(Errno::IO);
        } else if let Some(answer) = self.of_account(number) {
            return answer.map(Outcome::Answered);
        }
        let arguments = self.arguments;
        loop {
            match self.translate_call(number) {
                // The tree does not say so for ever.
                Err(Errno::STALE) => self.arguments = arguments,
                outcome => return outcome,
            }
        }
    }

    /// Returns the deed that the call with a number is, if it is one.
    fn deed(&self, number: i64) -> Option<Deed> {
        let refused = || Some(deeds::refusal(number, self.arguments)?.0);
        if let Some(name) = impossible(number).or_else(refused) {
            return Some(Deed::Refused(name.to_owned()));
        }
        let read = &|address, len| {
            let mut bytes = vec![0; len];
            self.tracee.read(address, &mut bytes).ok().map(|()| bytes)
        };
        let thread = self.tracee.0.cast_unsigned();
        Some(match self.deeds.of(&Attempt { thread, number, arguments: self.arguments, read })? {
            // A lock on a file of this machine means nothing to the author's.
            Deed::Lock(place, _) if self.root.is_allowed(place.as_ref()) => return None,
            Deed::Lock(place, lock) => Deed::Lock(self.root.seen_as(place.into()).into(), lock),
            deed => deed,
        })
    }

    fn translate_call(&mut self, number: i64) -> Result<Outcome> {
        let Some(form) = form_of(number) else {
            // A program that hides its memory from other processes could name no path any more.
            return if number == libc::SYS_prctl { Ok(Outcome::Answered(0)) } else { PASSED };
        };
        let [file, second, ..] = self.arguments;
        let file = file as i32;
        match form {
            Form::Path(named, need) => self.translate(named, need).and(PASSED),
            Form::Disk(named) => self.translate_to_disk(named).and(PASSED),
            Form::SetAttribute(named) => self.set_attribute(named).and(PASSED),
            Form::Link(old, new) => {
                self.translate(old, Need::Attributes)?;
                self.translate(new, Need::Create).and(PASSED)
            }
            Form::Rename(old, new, has_flags) => {
                let flags = if has_flags { self.arguments[new.at + 1] as u32 } else { 0 };
                let [of_old, of_new] = needs_of_rename(flags);
                self.translate(old, of_old)?;
                self.translate(new, of_new).and(PASSED)
            }
            Form::Open(named) => self.open(named).and(PASSED),
            Form::ChangeOpen(need) => self.provide(&self.resolve_open(file)?, need).and(PASSED),
            Form::Exec(named) => Ok(Outcome::Passed(Sequel::Start(self.exec(named)?.into()))),
            Form::Stat(named) => self.stat(named),
            Form::StatOpen => self.stat_open(file, second),
            Form::Statx(named) => self.statx(named),
            Form::Access(named) => self.access(named),
            Form::ReadLink(named) => self.read_link(named),
            Form::List => self.list(file),
            Form::WorkingFolder => self.working_folder(),
            Form::Address(at, need) => self.translate_address(at, need).and(PASSED),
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
    fn translate(&mut self, named: Named, need: Need) -> Result<()> {
        let given = self.given(named)?;
        let folder = self.folder_of(named);
        if given.is_empty() && need == Need::Attributes && named.has_folder {
            // The kernel decides if the call may go without a path.
            return self.provide(&self.resolve_open(folder)?, need).map(drop);
        }
        let resolved = self.resolve(folder, &given, named.follows)?;
        let place = self.provide(&resolved, need)?;
        self.arguments[named.at] = self.put_text(&place)?;
        Ok(())
    }

    /// Replaces a path among the arguments by some place on the disk of its entry.
    fn translate_to_disk(&mut self, named: Named) -> Result<()> {
        let resolved = self.resolve(self.folder_of(named), &self.given(named)?, named.follows)?;
        let place = match resolved.entry {
            Entry::Missing => return Err(Errno::NOENT),
            Entry::Original(_) => self.root.folder.clone(),
            Entry::Local(_) => self.root.place(&resolved.path),
        };
        self.arguments[named.at] = self.put_text(place.as_os_str().as_bytes())?;
        Ok(())
    }

    /// Prepares a call that sets an extended attribute. Those of users would not come home.
    fn set_attribute(&mut self, named: Option<Named>) -> Result<()> {
        if self.tracee.path(self.arguments[1])?.starts_with(b"user.") {
            self.root.tree.witness(Deed::Refused("setxattr".to_owned()));
            return Err(Errno::IO);
        }
        match named {
            Some(named) => self.translate(named, Need::Attributes),
            None => self
                .provide(&self.resolve_open(self.arguments[0] as i32)?, Need::Attributes)
                .map(drop),
        }
    }

    fn open(&mut self, named: Named) -> Result<()> {
        let need = Need::of_opening(self.arguments[named.at + 1] as i32);
        let follows = if need == Need::Create { Follow::Never } else { named.follows };
        let resolved = self.resolve(
            self.folder_of(named),
            &self.tracee.path(self.arguments[named.at])?,
            follows,
        )?;
        let creates = self.arguments[named.at + 1] as i32 & libc::O_CREAT != 0;
        let place = match resolved.entry {
            Entry::Missing if !creates => return Err(Errno::NOENT),
            _ if need == Need::Read && resolved.is_list_of_mappings() => {
                self.copy_mappings(&resolved)?
            }
            _ => self.provide(&resolved, need)?,
        };
        self.arguments[named.at] = self.put_text(&place)?;
        Ok(())
    }

    /// Makes an entry ready for a call, and returns the path for the kernel.
    fn provide(&mut self, resolved: &Resolved, need: Need) -> Result<Vec<u8>> {
        let Resolved { path, entry, ending } = resolved;
        let is_missing = matches!(entry, Entry::Missing);
        match need {
            Need::Create if !is_missing => return Err(Errno::EXIST),
            Need::Read | Need::Attributes | Need::Remove | Need::Move if is_missing => {
                return Err(Errno::NOENT);
            }
            _ => {}
        }
        let place = match self.root.shown_place(path) {
            Some(place) if need == Need::Read || self.root.is_writable(path) => place,
            Some(_) => return Err(Errno::ROFS),
            None => {
                self.root.tree.provide(path, need).map_err(errno)?;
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
        self.is_allowed(path) || path.starts_with("/dev") || path.starts_with("/proc")
    }

    /// True if the owner of this machine lets programs change a path.
    fn is_allowed(&self, path: &std::path::Path) -> bool {
        self.writable.iter().any(|allowed| path.starts_with(allowed))
    }
}
