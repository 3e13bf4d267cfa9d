//! Passes the calls of a sandbox process with a tracer to the view in its node. Each message follows its length in four
//! bytes (little-endian). A call wakes two threads, so the process first gets all that the node knows already.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use bytes::Bytes;
use essaim_jobs::bounds::{self, PATH_BYTES};
use essaim_jobs::{decode, encode};
use essaim_os::file::{Attributes, Form};
use essaim_os::native::Viewed;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::locked;
use crate::sight::{AtHand, Window};
use crate::wire::{ANSWER_BYTES, RawPath, Use};

/// Maximum number of bytes that one call reads.
pub const PIECE_BYTES: u32 = 1 << 20;
/// Maximum number of the paths in one call.
const PATHS: usize = 128;

#[derive(Serialize, Deserialize)]
enum Call {
    AtHand,
    /// Names those entries at hand that have been used.
    Used(#[serde(deserialize_with = "bounds::seq::<_, _, PATHS>")] Vec<(RawPath, Use)>),
    Look(RawPath),
    Target(RawPath),
    List(RawPath),
    Read(RawPath, u64, u32),
    Digest(RawPath),
}

fn send(mut to: &File, message: &[u8]) -> io::Result<()> {
    // With one write, the other end wakes once.
    to.write_all(&[&(message.len() as u32).to_le_bytes(), message].concat())
}

fn receive<T: DeserializeOwned>(from: &File, most: usize) -> io::Result<T> {
    // No further message comes before this one is answered.
    let mut from = BufReader::new(from);
    let mut len = [0; 4];
    from.read_exact(&mut len)?;
    let mut message = vec![0; (u32::from_le_bytes(len) as usize).min(most)];
    from.read_exact(&mut message)?;
    decode(&message, most).map_err(io::Error::other)
}

/// Encodes the result of a call. An error is true if the run has no right.
fn result<T: Serialize>(result: io::Result<T>) -> Vec<u8> {
    encode(&result.map_err(|error| error.kind() == io::ErrorKind::PermissionDenied))
}

/// Answers the calls on a connection, until that ends or makes no sense.
pub fn serve(connection: &File, files: &Window) -> io::Result<()> {
    loop {
        let named = |(name, form): (OsString, Form)| (RawPath::from(&name), form);
        let answer = match receive(connection, 2 * PATHS * PATH_BYTES)? {
            Call::AtHand => result(Ok(files.sight.at_hand())),
            Call::Used(used) => {
                files.sight.note(&used);
                result(Ok(()))
            }
            Call::Look(path) => result(files.look(&path)),
            Call::Target(link) => result(files.target(&link).map(|target| RawPath::from(&target))),
            Call::List(folder) => {
                result(files.list(&folder).map(|all| Vec::from_iter(all.into_iter().map(named))))
            }
            Call::Read(file, at, len) => {
                result(files.read(&file, at, len.min(PIECE_BYTES)).map(Bytes::from))
            }
            Call::Digest(file) => result(files.digest(&file)),
        };
        send(connection, &answer)?;
    }
}

/// View at the other end of a connection.
#[derive(Debug)]
pub struct Relayed {
    connection: Mutex<File>,
    at_hand: HashMap<OsString, AtHand>,
    /// Uses of those entries of which the node has not heard.
    used: Mutex<Vec<(RawPath, Use)>>,
}

impl Relayed {
    /// Begins to use a connection that the node serves.
    pub fn open(connection: File) -> io::Result<Relayed> {
        let connection = Mutex::new(connection);
        let mut relayed = Relayed { connection, at_hand: HashMap::new(), used: Mutex::default() };
        let all: Vec<AtHand> = relayed.call(&Call::AtHand)?;
        relayed.at_hand = all.into_iter().map(|entry| (entry.path.0.clone(), entry)).collect();
        Ok(relayed)
    }

    /// Tells the node which entries were used without a call, so that the author goes on sending them ahead.
    pub fn report_use(&self) -> io::Result<()> {
        let used = std::mem::take(&mut *locked(&self.used));
        used.chunks(PATHS).try_for_each(|some| self.call(&Call::Used(some.to_vec())))
    }

    /// Returns something of an entry at hand, and notes that use.
    fn known<T>(&self, path: &Path, how: Use, get: impl Fn(&AtHand) -> Option<T>) -> Option<T> {
        let found = get(self.at_hand.get(path.as_os_str())?)?;
        locked(&self.used).push((path.into(), how));
        Some(found)
    }

    fn call<T: DeserializeOwned>(&self, call: &Call) -> io::Result<T> {
        let connection = locked(&self.connection);
        send(&connection, &encode(call))?;
        let kind = |is_refusal| {
            if is_refusal { io::ErrorKind::PermissionDenied } else { io::ErrorKind::Other }
        };
        receive::<Result<T, bool>>(&connection, ANSWER_BYTES)?
            .map_err(|is_refusal| kind(is_refusal).into())
    }
}

impl Viewed for Relayed {
    fn look(&self, path: &Path) -> io::Result<Option<Attributes>> {
        let known = self.known(path, Use::Look, |entry| Some(entry.attributes));
        known.map_or_else(|| self.call(&Call::Look(path.into())), Ok)
    }

    fn target(&self, link: &Path) -> io::Result<PathBuf> {
        self.call::<RawPath>(&Call::Target(link.into())).map(Into::into)
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<(OsString, Form)>> {
        let all: Vec<(RawPath, Form)> = self.call(&Call::List(folder.into()))?;
        Ok(all.into_iter().map(|(name, form)| (name.0, form)).collect())
    }

    fn read(&self, file: &Path, at: u64, len: u32) -> io::Result<Vec<u8>> {
        self.call::<Bytes>(&Call::Read(file.into(), at, len)).map(Into::into)
    }

    fn digest(&self, file: &Path) -> io::Result<Option<[u8; 32]>> {
        match self.known(file, Use::Read, |entry| entry.digest) {
            None => self.call(&Call::Digest(file.into())),
            known => Ok(known),
        }
    }
}
