//! Passes the calls of a sandbox process with a tracer to the view in its node. Each message follows its length in four
//! bytes (little-endian).

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use bytes::Bytes;
use essaim_jobs::bounds::PATH_BYTES;
use essaim_jobs::{decode, encode};
use essaim_os::file::{Attributes, Form};
use essaim_os::native::Viewed;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::locked;
use crate::wire::{ANSWER_BYTES, RawPath};

/// Maximum number of bytes that one call reads.
pub const PIECE_BYTES: u32 = 1 << 20;

#[derive(Serialize, Deserialize)]
enum Call {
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
pub fn serve(connection: &File, files: &dyn Viewed) -> io::Result<()> {
    loop {
        let named = |(name, form): (OsString, Form)| (RawPath::from(&name), form);
        let answer = match receive(connection, 2 * PATH_BYTES)? {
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
pub struct Relayed(Mutex<File>);

impl Relayed {
    pub fn new(connection: File) -> Relayed {
        Relayed(Mutex::new(connection))
    }

    fn call<T: DeserializeOwned>(&self, call: &Call) -> io::Result<T> {
        let connection = locked(&self.0);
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
        self.call(&Call::Look(path.into()))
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
        self.call(&Call::Digest(file.into()))
    }
}
