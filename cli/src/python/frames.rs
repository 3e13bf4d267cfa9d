//! Messages between `essaim serve --stdio` and the program that has started it (the client).
//!
//! A frame is the length of a JSON object in four bytes (little-endian), the object, and the bytes
//! that the object announces. The client numbers its requests, and each event carries the number
//! (`tag`) of the request that caused it. docs/internals/python-package.md lists the events.

use std::collections::HashMap;
use std::io::{self, ErrorKind, Read, Write};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use essaim_jobs::bounds;
use essaim_jobs::native::{Native, Software};
use essaim_jobs::{BlobId, BlobRef, Version};
use essaim_run::Options;
use serde::Deserialize;
use serde_json::{Value, json};

use super::here::Surroundings;
use crate::console::event;
use crate::fail::Fail;
use crate::stdio::StdWriter;

/// Maximum length of the JSON object of a request, in bytes.
const OBJECT_BYTES: usize = 16 << 20;
/// Maximum total length of the inputs of one request, in bytes.
const INPUT_BYTES: u64 = 4 * bounds::BLOB_BYTES;

/// Request of the client.
#[derive(Debug, Deserialize)]
#[serde(tag = "request", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Request {
    /// States the client's version. It is the first request, and gets no event.
    Hello { release: String, protocol: u16 },
    /// Submits a job. The inputs of its chunks follow the object. Long outputs become files in `folder`.
    Submit { tag: u64, job: Box<JobRequest>, folder: Option<PathBuf> },
    /// Submits a batch for the client's own interpreter as a step, which goes to the holder of its files.
    Step { tag: u64, job: Box<JobRequest>, folder: PathBuf },
    /// Asks for the lines that the chunks of the request `tag` print while they run.
    Watch { tag: u64 },
    /// Continues the job with the identifier `job`, and sends all of its results again.
    Attach { tag: u64, job: String, folder: Option<PathBuf> },
    /// Cancels the job of the request `tag` unless it has ended, and deletes it.
    Release { tag: u64 },
    /// Asks why the job of the request `job` has not ended.
    Explain { tag: u64, job: u64 },
    /// Asks for a new estimate of the cores that peers lend. The event `cores` follows if it differs.
    Cores {
        #[serde(rename = "tag")]
        _tag: u64,
    },
    /// Asks for the peers that lend cores.
    Peers { tag: u64 },
    /// Asks for the address of the node's web page.
    Page { tag: u64 },
}

/// Description of a job. Its files must not change while the job exists, and its program never.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JobRequest {
    pub name: String,
    /// WebAssembly program, unless the job is `native`.
    #[serde(default)]
    pub program: PathBuf,
    pub native: Option<NativeRequest>,
    pub argv: Vec<String>,
    /// Data files: the name that the program sees, and the path on this machine.
    pub data: Vec<(String, PathBuf)>,
    /// Length of each chunk's input, in bytes.
    pub inputs: Vec<u64>,
    /// Further files of each chunk, in the form of `data`. The list is empty if no chunk has any.
    #[serde(default)]
    pub trees: Vec<Vec<(String, PathBuf)>>,
    /// Options by the names of `essaim run`. The client has applied the user's settings.
    pub options: Options,
    /// True if the option `memory` is only a first guess.
    #[serde(default)]
    pub grows: bool,
    /// True if peers continue the job after the end of the client. Otherwise it is cancelled then.
    pub keep: bool,
    /// Facts about those files of `trees` that are large values, by their names.
    #[serde(default)]
    pub values: HashMap<String, ValueFacts>,
}

/// Facts about a large value. Its file never changes.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ValueFacts {
    /// Position of the value in its file, in bytes.
    pub offset: u64,
    pub len: u64,
    /// Hash in hexadecimal, if this command has told it.
    blob: Option<String>,
    /// True if the file may not have arrived yet. Only a step can have such a value, and only one.
    pub is_awaited: bool,
}

impl ValueFacts {
    /// Returns the name of the value's content, if it is known.
    pub fn name(&self) -> Option<BlobRef> {
        Some(BlobRef { id: BlobId::parse(self.blob.as_deref()?)?, len: self.len })
    }
}

/// Batch for the client's own interpreter, of which one process serves many.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NativeRequest {
    /// Text that batches have in common if one process may serve them.
    pub kind: String,
    /// Variables that the user has named.
    pub variables: Vec<(String, String)>,
    pub surroundings: Surroundings,
    /// Arguments of the calls that may be paths.
    pub words: Vec<String>,
    /// True if the calls share memory with the client.
    pub stays_here: bool,
    /// True if the client wants what the calls print while they run.
    pub is_live: bool,
}

impl NativeRequest {
    /// Describes the program, without the options of its job.
    pub fn program(&self) -> Native {
        let program = self.surroundings.program.clone();
        Native { software: Software::Authors, serves: true, ..Native::new(program) }
    }
}

/// Request, with the inputs that have followed its object.
pub type Frame = (Request, Vec<Vec<u8>>);

/// Reads the first request, and compares the versions. A client that ends at once is no error.
///
/// # Errors
/// Returns an error if the bytes are no request, or if the client has another protocol number.
pub fn greet(from: &mut impl Read) -> Result<(), Fail> {
    let version = match read(from)? {
        None => return Ok(()),
        Some((Request::Hello { release, protocol }, _)) => Version::new(&release, Some(protocol)),
        Some(_) => Version::new("", None),
    };
    if version.matches() {
        return Ok(());
    }
    let hint =
        "install the package again, which brings its own command, and unset the variable ESSAIM";
    Err(Fail::new(version.refusal("the Python program").message, hint))
}

/// Reads the next request. Returns `None` if the client has closed the stream, or has died while it
/// was writing.
///
/// # Errors
/// Returns an error if the bytes are no request.
pub fn read(from: &mut impl Read) -> Result<Option<Frame>, Fail> {
    match read_frame(from) {
        Ok(frame) => Ok(Some(frame)),
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
        Err(error) => Err(Fail::new(
            format!("standard input contains no valid request: {error}"),
            "this command is for the Python package `essaim` of the same version; to run a job \
             from a terminal, use `essaim run`",
        )),
    }
}

fn read_frame(from: &mut impl Read) -> io::Result<Frame> {
    let mut len = [0; 4];
    from.read_exact(&mut len)?;
    let mut take = |len: u64, most: u64| {
        if len > most {
            return Err(io::Error::other(format!("{len} bytes, and at most {most} are allowed")));
        }
        let mut bytes = vec![0; len as usize];
        from.read_exact(&mut bytes).map(|()| bytes)
    };
    let object = take(u32::from_le_bytes(len).into(), OBJECT_BYTES as u64)?;
    let request = serde_json::from_slice(&object).map_err(io::Error::other)?;
    let mut inputs = Vec::new();
    let mut left = INPUT_BYTES;
    if let Request::Submit { job, .. } | Request::Step { job, .. } = &request {
        for len in &job.inputs {
            inputs.push(take(*len, left.min(bounds::BLOB_BYTES))?);
            left -= len;
        }
    }
    Ok((request, inputs))
}

/// Stream of events to the client. Threads can share it.
#[derive(Clone, Debug)]
pub struct Client(Arc<Mutex<StdWriter>>);

impl Client {
    pub fn new(to: StdWriter) -> Client {
        Client(Arc::new(Mutex::new(to)))
    }

    /// Sends the event `name` for the request `tag`, followed by `bytes`. Returns false if the
    /// client is gone. The end of standard input then ends the command.
    pub fn send(&self, name: &str, tag: u64, mut fields: Value, bytes: &[u8]) -> bool {
        (fields["tag"], fields["len"]) = (json!(tag), json!(bytes.len()));
        let object = event(name, fields).to_string();
        let head = [&(object.len() as u32).to_le_bytes(), object.as_bytes()].concat();
        let mut to = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        to.write_all(&head).and_then(|()| to.write_all(bytes)).is_ok()
    }

    /// Reports that the request `tag` has failed. No further event follows for it.
    pub fn refuse(&self, tag: u64, fail: &Fail) {
        let (message, hint) = fail.parts();
        self.send("error", tag, json!({ "message": message, "hint": hint }), &[]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(object: &Value, rest: &[u8]) -> Vec<u8> {
        let object = object.to_string();
        [&(object.len() as u32).to_le_bytes(), object.as_bytes(), rest].concat()
    }

    fn submit(inputs: &[u64], rest: &[u8]) -> Vec<u8> {
        let job = json!({
            "name": "", "program": "", "argv": [], "data": [], "inputs": inputs, "options": {},
            "keep": false,
        });
        frame(&json!({ "request": "submit", "tag": 1, "job": job }), rest)
    }

    #[test]
    fn the_inputs_follow_the_object() {
        let both =
            [submit(&[3, 0, 2], b"onetw"), frame(&json!({"request": "peers", "tag": 2}), b"")];
        let mut from = &both.concat()[..];
        assert_eq!(read(&mut from).unwrap().unwrap().1, [&b"one"[..], b"", b"tw"]);
        assert!(matches!(read(&mut from), Ok(Some((Request::Peers { tag: 2 }, _)))));
        assert!(read(&mut from).unwrap().is_none());
    }

    #[test]
    fn a_client_that_dies_in_a_request_has_only_closed_the_stream() {
        let whole = submit(&[3], b"one");
        assert!((0..whole.len()).all(|len| read(&mut &whole[..len]).unwrap().is_none()));
    }

    #[test]
    fn lengths_are_checked_before_memory_is_reserved() {
        for wrong in [b"hello\n".to_vec(), submit(&[u64::MAX], b""), frame(&json!([]), b"")] {
            assert!(read(&mut &wrong[..]).is_err());
        }
    }
}
