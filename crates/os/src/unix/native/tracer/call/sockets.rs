//! Addresses of local sockets, which are paths with at most 107 bytes.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

use rustix::io::{Errno, Result};

use super::super::calls::Follow;
use super::super::tracee::Tracee;
use super::{Call, Sequel, errno};
use crate::viewing::Need;

/// Beginning of the address of a local socket.
const LOCAL: [u8; 2] = (libc::AF_UNIX as libc::sa_family_t).to_ne_bytes();
const ADDRESS_BYTES: usize = size_of::<libc::sockaddr_un>();
/// Length of the header of a message, which begins with a pointer to an address and with its length; and of one in a list.
const HEADER_BYTES: usize = 56;
const LISTED_BYTES: u64 = 64;
/// Maximum number of the messages of one call, as in Linux.
const MESSAGES: u32 = 1_024;
/// Maximum number of the sockets of a program that keep their names.
const SOCKETS: usize = 65_536;

/// Paths that a program has given to its sockets.
#[derive(Debug, Default)]
pub(in super::super) struct Addresses {
    /// Each path, by the one that the kernel has got.
    given: HashMap<Vec<u8>, Vec<u8>>,
    /// Short links to the folders whose places are too long.
    links: HashMap<PathBuf, PathBuf>,
}

fn address_of(path: &[u8]) -> Vec<u8> {
    [&LOCAL, path, &[0]].concat()
}

/// Reads an address. Returns its path, if it has one.
fn path_at(tracee: Tracee, address: u64, len: u32) -> Result<Option<Vec<u8>>> {
    let len = len as usize;
    if address == 0 || !(LOCAL.len() + 1..=ADDRESS_BYTES).contains(&len) {
        return Ok(None);
    }
    let mut bytes = vec![0; len];
    tracee.read(address, &mut bytes)?;
    let path = bytes.strip_prefix(&LOCAL).and_then(|path| path.split(|byte| *byte == 0).next());
    Ok(path.filter(|path| !path.is_empty()).map(<[u8]>::to_vec))
}

/// Reads the header of a message. Also returns the path in its address, if it has one.
fn header_at(tracee: Tracee, address: u64) -> Result<([u8; HEADER_BYTES], Option<Vec<u8>>)> {
    let mut header = [0; HEADER_BYTES];
    tracee.read(address, &mut header)?;
    let (words, _) = header.as_chunks();
    let path = path_at(tracee, u64::from_ne_bytes(words[0]), u64::from_ne_bytes(words[1]) as u32)?;
    Ok((header, path))
}

impl Addresses {
    /// Corrects the address that a call with some arguments has returned in a buffer of `room` bytes.
    pub(in super::super) fn correct(
        &self,
        tracee: Tracee,
        [_, to, len_at, ..]: [u64; 6],
        room: u32,
    ) -> Result<()> {
        let mut len = [0; 4];
        tracee.read(len_at, &mut len)?;
        let real = path_at(tracee, to, u32::from_ne_bytes(len).min(room))?;
        let Some(given) = real.and_then(|real| self.given.get(&real)) else { return Ok(()) };
        let address = address_of(given);
        tracee.write(to, &address[..address.len().min(room as usize)])?;
        tracee.write(len_at, &(address.len() as u32).to_ne_bytes())
    }

    /// Returns a short path for a place, through a link in the folder `spare`.
    fn shortened(&mut self, place: &Path, spare: &Path) -> Result<Vec<u8>> {
        let (folder, name) = place.parent().zip(place.file_name()).ok_or(Errno::INVAL)?;
        if !self.links.contains_key(folder) {
            let link = spare.join(self.links.len().to_string());
            std::os::unix::fs::symlink(folder, &link).map_err(errno)?;
            self.links.insert(folder.to_owned(), link);
        }
        Ok(self.links[folder].join(name).into_os_string().into_vec())
    }
}

impl Call<'_> {
    /// Writes the address for a path into the buffer. Returns the pointer to it, and its length.
    fn put_address(&mut self, given: Vec<u8>, need: Need) -> Result<[u64; 2]> {
        let is_too_long = |path: &[u8]| address_of(path).len() > ADDRESS_BYTES;
        // A program answers a datagram at the address that the kernel has told it.
        let mut real = given.clone();
        if !self.addresses.given.contains_key(&given) {
            let follows = if need == Need::Create { Follow::Never } else { Follow::Always };
            let resolved = self.resolve(libc::AT_FDCWD, &given, follows)?;
            let in_use = |error| if error == Errno::EXIST { Errno::ADDRINUSE } else { error };
            real = self.provide(&resolved, need).map_err(in_use)?;
        }
        if is_too_long(&real) {
            real = self.addresses.shortened(OsStr::from_bytes(&real).as_ref(), &self.root.spare)?;
        }
        if is_too_long(&real) {
            return Err(Errno::NAMETOOLONG);
        }
        let address = address_of(&real);
        if need == Need::Create && real != given && self.addresses.given.len() < SOCKETS {
            self.addresses.given.insert(real, given);
        }
        Ok([self.put(&address)?, address.len() as u64])
    }

    /// Translates the address that is the argument with the index `at`.
    pub(super) fn translate_address(&mut self, at: usize, need: Need) -> Result<()> {
        if let Some(given) =
            path_at(self.tracee, self.arguments[at], self.arguments[at + 1] as u32)?
        {
            let real = self.put_address(given, need)?;
            self.arguments[at..at + 2].copy_from_slice(&real);
        }
        Ok(())
    }

    /// Translates the address of the message of `sendmsg`.
    pub(super) fn translate_message(&mut self) -> Result<()> {
        if let (mut header, Some(given)) = header_at(self.tracee, self.arguments[1])? {
            let real = self.put_address(given, Need::Read)?.map(u64::to_ne_bytes).concat();
            header[..real.len()].copy_from_slice(&real);
            self.arguments[1] = self.put(&header)?;
        }
        Ok(())
    }

    /// Lets `sendmmsg` seem to be missing if one of its messages names a path.
    pub(super) fn check_messages(&self) -> Result<()> {
        let [_, list, count, ..] = self.arguments;
        for index in 0..u64::from((count as u32).min(MESSAGES)) {
            if header_at(self.tracee, list.wrapping_add(index * LISTED_BYTES))?.1.is_some() {
                return Err(Errno::NOSYS);
            }
        }
        Ok(())
    }

    /// Returns the work at the end of a call that asks for the address of a socket.
    pub(super) fn own_address(&self) -> Result<Sequel> {
        if self.addresses.given.is_empty() {
            return Ok(Sequel::Nothing);
        }
        let mut room = [0; 4];
        self.tracee.read(self.arguments[2], &mut room)?;
        Ok(Sequel::Address(u32::from_ne_bytes(room)))
    }
}
