//! Opens and reads the input files and data files of a job.

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata};
use std::hash::Hash;
use std::io::{self, ErrorKind, IsTerminal, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use bytes::{Buf, Bytes};
use essaim_base::saved::packing::{FREE_BYTES, MAX_RATIO, Packing};
use essaim_jobs::BlobRef;
use essaim_os::error::is_out_of_files;
use essaim_os::file::{AtOffset, is_device, is_regular, read_within, with_slashes};
use essaim_os::stdio::stdin_file;
use essaim_service::Storage;
use essaim_service::report::format::size;
use essaim_service::report::{Error, Reporter};
use essaim_store::{Draft, FileNumber};
use serde_json::json;

/// Number of bytes to read from a file at a time.
pub const PIECE_BYTES: usize = 1 << 20;
/// Length of a copied input at which the user is told about the copy, in bytes. Further messages
/// follow whenever the length has grown by the factor [`REPORT_FACTOR`].
const FIRST_REPORT_BYTES: u64 = 64 << 20;
const REPORT_FACTOR: u64 = 4;
/// Number of bytes that are unpacked at a time.
const UNPACKED_PIECE_BYTES: usize = 256 << 10;
/// Number of unpacked pieces that wait for the reader.
const UNPACKED_PIECES: usize = 4;

/// Checks that a file exists, and that it is no folder. `hint` helps if there is no such file.
///
/// # Errors
/// Returns an error if the file does not exist, is a folder, or cannot be reached.
pub fn check(name: &OsStr, hint: &str) -> Result<(), Error> {
    if metadata(name, hint)?.is_dir() {
        let shown = shown(name);
        let hint = format!("name the files in it: {shown}/*");
        return Err(Error::new(format!("{shown} is a folder"), hint));
    }
    Ok(())
}

/// Returns the system's description of a file or folder. `hint` helps if it does not exist.
///
/// # Errors
/// Returns an error if the file does not exist, or cannot be reached.
pub fn metadata(name: &OsStr, hint: &str) -> Result<Metadata, Error> {
    fs::metadata(name).map_err(|error| match error.kind() {
        // On Windows, a wildcard that matches nothing is no valid name.
        ErrorKind::NotFound | ErrorKind::InvalidFilename => {
            Error::new(format!("there is no file {}", shown(name)), hint)
        }
        _ => unreadable(name, &error),
    })
}

/// Open input of a job: a file, a pipe, a device, or standard input.
#[derive(Debug)]
pub struct OpenInput {
    /// Name of the input on the command line; `-` stands for standard input.
    name: OsString,
    file: File,
    /// Bytes that have been read or unpacked, and not passed on yet.
    ahead: Bytes,
    /// True if the input has ended while its first bytes were examined.
    has_ended: bool,
    /// Compression of the input, and the pieces from the thread that unpacks it. The last is empty.
    unpacked: Option<(Packing, Receiver<io::Result<Bytes>>)>,
}

/// Input that can be read several times.
#[derive(Debug)]
pub struct StoredInput {
    /// Number of the file in the draft of the job.
    pub number: FileNumber,
    /// File that contains the input.
    pub file: Arc<File>,
    /// Length of the input, in bytes.
    pub len: u64,
    /// True if the file is a copy in the folder of the job.
    pub is_copy: bool,
}

impl OpenInput {
    /// Opens an input for reading. The name `-` stands for standard input.
    ///
    /// # Errors
    /// Returns an error if the input cannot be opened.
    pub fn open(name: &OsStr) -> Result<OpenInput, Error> {
        let opened = if name == "-" { stdin_file() } else { File::open(name) };
        let file = opened.map_err(|error| unreadable(name, &error))?;
        let name = name.to_owned();
        Ok(OpenInput { name, file, ahead: Bytes::new(), has_ended: false, unpacked: None })
    }

    /// Returns the input in unpacked form, if it is compressed. Waits for its first bytes.
    ///
    /// # Errors
    /// Returns an error if the input cannot be read.
    pub fn unpacked(mut self) -> Result<OpenInput, Error> {
        let mut start = Vec::new();
        let mut piece = [0; 16];
        while Packing::is_open(&start) && !self.has_ended {
            let Some(read) = self.read_within(&mut piece, None)? else { continue };
            start.extend_from_slice(&piece[..read]);
            self.has_ended = read == 0;
        }
        let Some(packing) = Packing::of(&start) else {
            return Ok(OpenInput { ahead: start.into(), ..self });
        };
        let rest = self.file.try_clone().map_err(|error| unreadable(&self.name, &error))?;
        let (sender, pieces) = sync_channel(UNPACKED_PIECES);
        let unpack = move || {
            if let Err(error) = unpack(packing, Read::chain(&start[..], Waiting(rest)), &sender) {
                // The reader may have gone.
                let _ = sender.send(Err(error));
            }
        };
        std::thread::Builder::new()
            .name("unpack".into())
            .spawn(unpack)
            .map_err(Error::no_thread)?;
        Ok(OpenInput { unpacked: Some((packing, pieces)), ..self })
    }

    /// Returns the compression of an input that is being unpacked.
    pub fn packing(&self) -> Option<Packing> {
        self.unpacked.as_ref().map(|(packing, _)| *packing)
    }

    /// Returns the name of the input on the command line.
    pub fn name(&self) -> &OsStr {
        &self.name
    }

    /// True if the input is a file, which has an end. Pipes and devices may have none.
    pub fn is_file(&self) -> bool {
        is_regular(&self.file)
    }

    /// True if the input comes from a terminal.
    pub fn is_terminal(&self) -> bool {
        self.file.is_terminal()
    }

    /// Reads the available bytes of the input. Returns 0 at the end of the input, and `None` after
    /// the timeout.
    ///
    /// # Errors
    /// Returns an error if the input cannot be read.
    pub fn read_within(
        &mut self,
        into: &mut [u8],
        timeout: Option<Duration>,
    ) -> Result<Option<usize>, Error> {
        if let Some((packing, pieces)) = &self.unpacked
            && self.ahead.is_empty()
            && !self.has_ended
        {
            let piece = match pieces.recv_timeout(timeout.unwrap_or(Duration::MAX)) {
                Ok(piece) => piece,
                Err(RecvTimeoutError::Timeout) => return Ok(None),
                Err(RecvTimeoutError::Disconnected) => Err(ErrorKind::InvalidData.into()),
            };
            self.ahead = piece.map_err(|error| not_unpacked(&self.name, *packing, &error))?;
            self.has_ended = self.ahead.is_empty();
        }
        if self.has_ended || !self.ahead.is_empty() {
            let len = self.ahead.len().min(into.len());
            self.ahead.copy_to_slice(&mut into[..len]);
            return Ok(Some(len));
        }
        match read_within(&self.file, into, timeout) {
            Ok(n) => Ok(Some(n)),
            Err(error)
                if matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::WouldBlock) =>
            {
                Ok(None)
            }
            Err(error) => Err(unreadable(&self.name, &error)),
        }
    }

    /// Reads the next bytes of an input that is needed as a whole. Waits for them, and returns 0 at
    /// the end.
    ///
    /// # Errors
    /// Returns an error if the input cannot be read, or is a device without an end.
    pub fn read(&mut self, into: &mut [u8]) -> Result<usize, Error> {
        loop {
            match self.read_within(into, None)? {
                Some(n) if n > 0 && self.is_endless() => {
                    let hint = "`head -c SIZE` copies the part that you need into a file";
                    let message = format!("{} is a device without an end", shown(&self.name));
                    return Err(Error::new(message, hint));
                }
                Some(n) => return Ok(n),
                None => {}
            }
        }
    }

    /// Reads an input until its end, or until more than `max` bytes were read.
    ///
    /// # Errors
    /// Returns an error in the cases of [`OpenInput::read`].
    pub fn read_all(mut self, max: u64) -> Result<Vec<u8>, Error> {
        let mut content = Vec::new();
        let mut piece = vec![0; PIECE_BYTES];
        while content.len() as u64 <= max {
            match self.read(&mut piece)? {
                0 => break,
                n => content.extend_from_slice(&piece[..n]),
            }
        }
        Ok(content)
    }

    /// Adds the input to a job in preparation, so that it can be read several times. A file remains
    /// where it is. Anything else is copied into the home, and may have at most `max` bytes.
    ///
    /// # Errors
    /// Returns an error if the input cannot be read, is too long or endless, or if the disk of the
    /// home is full.
    pub fn store(
        mut self,
        max: u64,
        reporter: &Reporter,
        home: &Storage,
        draft: &mut Draft,
    ) -> Result<StoredInput, Error> {
        if let Some(len) = self.file_len().map_err(|error| unreadable(&self.name, &error))? {
            let file = Arc::new(self.file);
            let number = draft.file(Path::new(&self.name), Arc::clone(&file));
            let number = number.map_err(|error| unreadable(&self.name, &error))?;
            return Ok(StoredInput { number, file, len, is_copy: false });
        }
        let not_stored = |error| not_stored(home.dir(), &error);
        let (number, file) = draft.scratch().map_err(not_stored)?;
        let mut len = 0;
        let mut reported = FIRST_REPORT_BYTES;
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            let n = self.read(&mut piece)?;
            if n == 0 {
                (&*file).rewind().map_err(not_stored)?;
                return Ok(StoredInput { number, file, len, is_copy: true });
            }
            len += n as u64;
            if len > max {
                let message = format!("{} has more than {max} bytes", shown(&self.name));
                return Err(Error::new(message, "cut it into several files"));
            }
            (&*file).write_all(&piece[..n]).map_err(not_stored)?;
            if len >= reported {
                self.report(len, reporter);
                reported *= REPORT_FACTOR;
            }
        }
    }

    /// Returns the length of an input that can be read again at its path. Returns `None` for an
    /// input that must be copied. This includes files whose length the system does not know, as in
    /// `/proc` and `/sys`.
    fn file_len(&self) -> io::Result<Option<u64>> {
        if !self.is_file() || self.name == "-" || self.unpacked.is_some() {
            return Ok(None);
        }
        let len = self.file.metadata()?.len();
        let position = (&self.file).stream_position();
        let is_right = match len.checked_sub(1) {
            Some(last) => self.file.read_at(&mut [0], last)? == 1,
            None => self.file.read_at(&mut [0], 0)? == 0,
        };
        // On Windows, a read at an offset moves the position.
        position.into_iter().try_for_each(|at| (&self.file).seek(SeekFrom::Start(at)).map(drop))?;
        Ok(is_right.then_some(len))
    }

    /// True if the input is a device that may have no end, such as `/dev/zero`.
    fn is_endless(&self) -> bool {
        is_device(&self.file) && !self.is_terminal()
    }

    /// Tells the user that a long input is being copied.
    fn report(&self, len: u64, reporter: &Reporter) {
        let shown = shown(&self.name);
        let message = format!(
            "essaim: reading {shown}: {} so far; the job starts when all of it is here",
            size(len)
        );
        reporter.report(message, "reading", json!({ "from": shown, "bytes": len }));
    }
}

/// Reader of a file that waits for bytes, even if the file is a pipe that does not block.
struct Waiting(File);

impl Read for Waiting {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            match read_within(&self.0, into, None) {
                Err(it) if matches!(it.kind(), ErrorKind::Interrupted | ErrorKind::WouldBlock) => {}
                done => return done,
            }
        }
    }
}

/// Sends the unpacked bytes of an input in pieces, and then an empty piece.
fn unpack(
    packing: Packing,
    packed: impl Read,
    to: &SyncSender<io::Result<Bytes>>,
) -> io::Result<()> {
    let mut unpacked = packing.unpack(packed)?;
    let mut piece = vec![0; UNPACKED_PIECE_BYTES];
    loop {
        let read = unpacked.read(&mut piece)?;
        if to.send(Ok(Bytes::copy_from_slice(&piece[..read]))).is_err() || read == 0 {
            return Ok(());
        }
    }
}

fn not_unpacked(name: &OsStr, packing: Packing, error: &io::Error) -> Error {
    let shown = shown(name);
    let command = packing.name();
    if error.kind() == ErrorKind::FileTooLarge {
        let free = size(FREE_BYTES);
        let message = format!("{shown} unpacks to more than {free} and {MAX_RATIO} times its size");
        let hint = format!("if that is right, write `{command} -dc FILE | essaim run …`");
        return Error::new(message, hint);
    }
    let hint = format!("`{command} -t` tests whether the file is damaged or incomplete");
    Error::new(format!("cannot unpack {shown} ({command}): {error}"), hint)
}

/// Returns the name of the first `len` bytes of the input `name`. The part that another program appends
/// meanwhile does not count.
///
/// # Errors
/// Returns an error if the file cannot be read, or has become shorter.
pub fn hash(name: &OsStr, file: &Arc<File>, len: u64, draft: &Draft) -> Result<BlobRef, Error> {
    draft.name_of(file, len).map_err(|error| {
        let now = file.metadata().map_or(len, |about| about.len());
        check_length(name, now, len).err().unwrap_or_else(|| unreadable(name, &error))
    })
}

/// Checks that a file has not become shorter while it was read. `read` is the number of bytes read,
/// and `len` is the earlier length of the file.
///
/// # Errors
/// Returns an error if the file has become shorter.
pub fn check_length(name: &OsStr, read: u64, len: u64) -> Result<(), Error> {
    if read >= len {
        return Ok(());
    }
    let message =
        format!("{} has become shorter while it was read: {read} of {len} bytes", shown(name));
    Err(Error::new(message, "run the command again when no program changes the file"))
}

/// Returns the name of an input for use in messages.
pub fn shown(name: &OsStr) -> String {
    if name == "-" { "standard input".to_owned() } else { Path::new(name).display().to_string() }
}

/// Returns the name of an input file for its program, which finds its input in a file with this
/// name. No path leads out of the program's root folder, so the name begins after the last `..`.
pub fn name_for_program(name: &OsStr) -> String {
    let name = name.to_string_lossy();
    let name = with_slashes(&name);
    let inside = name.rfind("/../").map(|at| &name[at + "/../".len()..]);
    inside.or_else(|| name.strip_prefix("../")).unwrap_or(&name).to_owned()
}

/// Returns two different paths to which `name` gives the same name.
pub fn namesakes<'a, T: Eq + Hash>(
    paths: &'a [OsString],
    name: impl Fn(&'a OsStr) -> T,
) -> Option<[&'a OsString; 2]> {
    let mut seen = HashMap::new();
    paths.iter().find_map(|path| {
        let first = *seen.entry(name(path)).or_insert(path);
        (Path::new(first) != Path::new(path)).then_some([first, path])
    })
}

/// Returns the error for an input that cannot be read.
pub fn unreadable(name: &OsStr, error: &io::Error) -> Error {
    let hint = match error.kind() {
        ErrorKind::PermissionDenied => "check its permissions",
        _ if is_out_of_files(error) => "raise `ulimit -n`",
        _ => "check that it can be read to its end",
    };
    Error::new(format!("cannot read {}: {error}", shown(name)), hint)
}

/// Returns the error for a job that could not be stored on the disk.
pub fn not_stored(home: &Path, error: &io::Error) -> Error {
    let hint = "make room, or choose another disk with --home DIR";
    Error::new(format!("cannot keep the job in {}: {error}", home.display()), hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_an_input_does_not_lead_out_of_the_root_folder() {
        for (name, inside) in [
            ("photos/bee.jpg", "photos/bee.jpg"),
            ("/home/bee.jpg", "/home/bee.jpg"),
            ("../photos/bee.jpg", "photos/bee.jpg"),
            ("../../bee.jpg", "bee.jpg"),
            ("a/../../b/bee..jpg", "b/bee..jpg"),
            ("-", "-"),
        ] {
            assert_eq!(name_for_program(OsStr::new(name)), inside);
        }
    }
}
