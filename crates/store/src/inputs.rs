//! Lookup of a job's blobs, such as its program and inputs, by hash. No blob is held in memory: a
//! sorted file lists the locations of the blobs, and they are read in place.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

use essaim_base::blob::Blob;
use essaim_base::locking::Locking;
use essaim_base::private_files;
use essaim_base::saved::whole::{self, TABLE_BYTES};
use essaim_jobs::tree::{TablePage, Tree};
use essaim_jobs::{BlobId, BlobRef, ChunkInput, Manifest};
use essaim_os::file::AtOffset;

use super::Hashes;

pub(super) const PROGRAM: &str = "program";
pub(super) const PAGES: &str = "pages";
pub(super) const LOCATIONS: &str = "places";
/// Name of the file that lists where the input of each chunk begins. The file exists only if the
/// chunks are parts of texts.
pub(super) const POSITIONS: &str = "positions";
/// Name of the file that lists the names of a job's chunks. Each name is terminated by a zero byte.
/// The file exists only if the chunks are files.
pub(super) const NAMES: &str = "names";
/// Name of the file with the command line that submitted the job, if there was one.
pub(super) const COMMAND: &str = "command";
/// Name of the file with the notes of the program that submitted the job, if it has made any.
pub(super) const NOTES: &str = "notes";
/// Name of the file that says how the job's input was cut. It exists only if a chunk that exceeds
/// a limit is to be divided.
pub(super) const CUTTING: &str = "cutting";

/// Maximum length of the command line that is stored with a job, in bytes.
const COMMAND_BYTES: usize = 1_000;
/// Maximum number of input files open at the same time.
const OPEN: usize = 128;
/// Size of an encoded [`BlobLocation`] in bytes: hash, length, file number and offset.
const LOCATION_BYTES: usize = 32 + 8 + 4 + 8;
/// Size of an encoded position in bytes: file number and offset.
const POSITION_BYTES: usize = 4 + 8;

/// Returns a command line in the form in which a job stores it.
pub(super) fn shortened(command: &str) -> String {
    let short = essaim_jobs::bounds::cut(command.to_owned(), COMMAND_BYTES);
    if command.len() > COMMAND_BYTES { short + "…" } else { short }
}

/// Index of a file in the list of a job's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct FileNumber(pub(super) u32);

/// Location of a blob in one of the job's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(super) struct BlobLocation {
    pub blob: BlobRef,
    pub file: FileNumber,
    pub offset: u64,
}

impl BlobLocation {
    fn encode(&self) -> Vec<u8> {
        let BlobRef { id, len } = self.blob;
        [&id.0[..], &len.to_be_bytes(), &encode_position(self.file, self.offset)].concat()
    }

    fn decode(bytes: &[u8]) -> Option<BlobLocation> {
        let (id, rest) = bytes.split_first_chunk()?;
        let (len, position) = rest.split_first_chunk()?;
        let blob = BlobRef { id: BlobId(*id), len: u64::from_be_bytes(*len) };
        decode_position(position).map(|(file, offset)| BlobLocation { blob, file, offset })
    }
}

/// Encodes the position at which the input of a chunk begins.
pub(super) fn encode_position(file: FileNumber, offset: u64) -> Vec<u8> {
    [&file.0.to_be_bytes()[..], &offset.to_be_bytes()].concat()
}

/// Decodes the result of [`encode_position`].
fn decode_position(bytes: &[u8]) -> Option<(FileNumber, u64)> {
    let (file, offset) = bytes.split_first_chunk()?;
    Some((FileNumber(u32::from_be_bytes(*file)), u64::from_be_bytes(offset.try_into().ok()?)))
}

/// Beginning of a chunk's input in the text from which it was cut.
#[derive(Clone, Debug)]
pub struct TextPart {
    /// Number of the text in the list of the job's files.
    pub number: FileNumber,
    /// Path of the text; `None` for a copy of standard input or of another pipe.
    pub path: Option<PathBuf>,
    /// File that contains the text.
    pub file: Arc<File>,
    /// Offset of the input in the text, in bytes.
    pub offset: u64,
}

/// Writes the locations of a job's blobs, sorted by hash, to a new file.
pub(super) fn write_locations(path: &Path, locations: &[BlobLocation]) -> io::Result<()> {
    let mut out = BufWriter::new(private_files::options().create_new(true).open(path)?);
    locations.iter().try_for_each(|location| out.write_all(&location.encode()))?;
    out.flush()
}

/// The files that contain a job's inputs. Some of them are kept open.
#[derive(Debug)]
pub(super) struct Files {
    /// Base folder for the relative paths of input files.
    dir: PathBuf,
    paths: Vec<PathBuf>,
    open: HashMap<u32, Arc<File>>,
}

impl Files {
    pub fn of(dir: PathBuf, paths: Vec<PathBuf>) -> Files {
        Files { dir, paths, open: HashMap::new() }
    }

    pub fn paths(&self) -> Vec<PathBuf> {
        self.paths.clone()
    }

    pub fn moved(self, dir: PathBuf) -> Files {
        Files { dir, ..self }
    }

    pub fn add(&mut self, path: PathBuf, file: Arc<File>) -> FileNumber {
        let number = self.paths.len() as u32;
        self.paths.push(path);
        if self.open.len() < OPEN {
            self.open.insert(number, file);
        }
        FileNumber(number)
    }

    /// Returns the path of a file; `None` if the job has no file with this number.
    pub fn path(&self, number: FileNumber) -> Option<PathBuf> {
        self.paths.get(number.0 as usize).map(|path| self.dir.join(path))
    }

    pub fn get(&mut self, number: FileNumber) -> io::Result<Arc<File>> {
        if let Some(file) = self.open.get(&number.0) {
            return Ok(Arc::clone(file));
        }
        let path = self.path(number).ok_or(ErrorKind::NotFound)?;
        let file = Arc::new(File::open(path)?);
        if self.open.len() >= OPEN {
            // An arbitrary file is closed, since inputs are mostly read once.
            let some = self.open.keys().next().copied();
            some.and_then(|number| self.open.remove(&number));
        }
        self.open.insert(number.0, Arc::clone(&file));
        Ok(file)
    }
}

/// A job's list of chunks (chunk table), read page by page.
#[derive(Debug)]
pub(super) struct Table {
    pub file: Arc<File>,
    /// Names of the pages, which follow each other in the file.
    pub pages: Vec<BlobRef>,
}

impl Table {
    /// Opens the table of the job with the folder `dir`.
    pub fn open(dir: &Path, manifest: &Manifest) -> io::Result<Table> {
        Ok(Table { file: Arc::new(File::open(dir.join(PAGES))?), pages: manifest.pages.clone() })
    }

    /// Returns the bytes of a page.
    fn blob(&self, number: usize) -> Blob {
        let offset = self.pages[..number].iter().map(|page| page.len).sum();
        Blob::File { file: Arc::clone(&self.file), offset, len: self.pages[number].len }
    }

    /// Reads and verifies a page.
    pub fn page(&self, number: usize) -> io::Result<TablePage> {
        let bytes = self.blob(number).read(0, TablePage::MAX_BYTES)?;
        if !self.pages[number].names(&bytes) {
            return Err(io::Error::new(ErrorKind::InvalidData, "a cached chunk table is corrupt"));
        }
        TablePage::decode(&bytes).map_err(io::Error::other)
    }
}

/// The inputs of one job, served from their original files.
#[derive(Debug)]
pub struct Inputs {
    program_id: BlobId,
    program: Blob,
    table: Table,
    /// List of the positions in texts at which the chunks begin, if they are parts of texts.
    positions: Option<File>,
    locations: File,
    count: u64,
    files: Mutex<Files>,
    /// Folder of the job.
    dir: PathBuf,
    /// [Fault](Inputs::fault) of the first input of which a piece could not be sent, and a chunk that needs it.
    unsendable: OnceLock<(u32, String)>,
}

impl Inputs {
    pub(super) fn open(dir: &Path, manifest: &Manifest, files: Files) -> io::Result<Inputs> {
        let mut table = Table::open(dir, manifest)?;
        // The file is empty if the job was submitted from another home: its peers have the pages.
        if table.file.metadata()?.len() == 0 {
            table.pages.clear();
        }
        let file = File::open(dir.join(PROGRAM))?;
        let BlobRef { id, len } = manifest.code;
        Inputs::of(dir, id, Blob::File { file: Arc::new(file), offset: 0, len }, table, files)
    }

    pub(super) fn of(
        dir: &Path,
        program_id: BlobId,
        program: Blob,
        table: Table,
        files: Files,
    ) -> io::Result<Inputs> {
        let locations = File::open(dir.join(LOCATIONS))?;
        Ok(Inputs {
            program_id,
            program,
            table,
            positions: File::open(dir.join(POSITIONS)).ok(),
            count: locations.metadata()?.len() / LOCATION_BYTES as u64,
            locations,
            files: Mutex::new(files),
            dir: dir.to_owned(),
            unsendable: OnceLock::new(),
        })
    }

    /// Returns the blob with the hash `id`, if it belongs to the job and can still be read.
    #[must_use]
    pub fn find(&self, id: &BlobId) -> Option<Blob> {
        if self.program_id == *id {
            return Some(self.program.clone());
        }
        if let Some(number) = self.table.pages.iter().position(|page| page.id == *id) {
            return Some(self.table.blob(number));
        }
        let location = self.location(id)?;
        let file = self.files.locked().get(location.file).ok()?;
        Some(Blob::File { file, offset: location.offset, len: location.blob.len })
    }

    /// Returns the path of the input file that contains the blob with the hash `id`, and the blob's
    /// offset in it. Returns `None` if the job has no such file.
    #[must_use]
    pub fn place(&self, id: &BlobId) -> Option<(PathBuf, u64)> {
        let BlobLocation { file, offset, .. } = self.location(id)?;
        Some((self.files.locked().path(file)?, offset))
    }

    /// Describes why the blob with the hash `id` can no longer be read from its input file. Returns
    /// `None` if the job has no such file. Reads the blob once.
    #[must_use]
    pub fn fault(&self, id: &BlobId) -> Option<String> {
        self.examine(id).map(|(fault, _)| fault)
    }

    /// Returns the [fault](Inputs::fault) of a blob, and true if its bytes are gone from its file.
    fn examine(&self, id: &BlobId) -> Option<(String, bool)> {
        let BlobLocation { blob, file, offset } = self.location(id)?;
        let path = self.files.locked().path(file)?;
        let read = File::open(&path)
            .and_then(|file| Blob::File { file: Arc::new(file), offset, len: blob.len }.name());
        let is_gone = read.as_ref().map_or_else(
            |error| matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::NotFound),
            |name| *name != blob,
        );
        let shown = path.display();
        let fault = match read {
            Ok(_) => format!("the input file {shown} has changed since the job was submitted"),
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                format!("the input file {shown} is shorter than when the job was submitted")
            }
            Err(error) => format!("cannot read the input file {shown}: {error}"),
        };
        Some((fault, is_gone))
    }

    /// Notes that the blob with the hash `id` cannot be sent any more, if its bytes are gone from one of the job's files.
    /// Blocks.
    pub(super) fn note_change(&self, id: &BlobId) {
        if self.unsendable.get().is_none()
            && let Some((fault, true)) = self.examine(id)
        {
            // All chunks need a data file.
            let mut needy = None;
            let _ = self.for_each_chunk(
                |_| true,
                |chunk, blobs| {
                    needy = needy.or(blobs.iter().any(|blob| blob.id == *id).then_some(chunk));
                },
            );
            self.unsendable.get_or_init(|| (needy.unwrap_or(0), fault));
        }
    }

    /// Returns the beginning of a chunk's input in its text. Returns `None` if the chunks are not
    /// parts of texts, or if the text cannot be opened.
    #[must_use]
    pub fn text_part(&self, chunk: u32) -> Option<TextPart> {
        let mut bytes = [0; POSITION_BYTES];
        let at = u64::from(chunk) * POSITION_BYTES as u64;
        self.positions.as_ref()?.read_exact_at(&mut bytes, at).ok()?;
        let (number, offset) = decode_position(&bytes)?;
        let mut files = self.files.locked();
        // Only copies have relative paths.
        let path = files.paths.get(number.0 as usize).filter(|path| path.is_absolute()).cloned();
        Some(TextPart { number, path, file: files.get(number).ok()?, offset })
    }

    /// Returns the names of the job's chunks, in the order of the chunks. Returns nothing unless
    /// each chunk is a file.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        let names = whole::read(self.dir.join(NAMES), TABLE_BYTES).unwrap_or_default();
        names
            .split_inclusive(|byte| *byte == 0)
            .map(|name| String::from_utf8_lossy(&name[..name.len() - 1]).into())
            .collect()
    }

    /// Returns the command line that submitted the job, if it is known.
    #[must_use]
    pub fn command(&self) -> Option<String> {
        whole::text(self.dir.join(COMMAND)).filter(|command| !command.is_empty())
    }

    /// Finds the location of the blob with the hash `id`. Uses binary search in the file of
    /// locations. Returns `None` if that file cannot be read.
    fn location(&self, id: &BlobId) -> Option<BlobLocation> {
        let mut low = 0;
        let mut high = self.count;
        let mut bytes = [0; LOCATION_BYTES];
        while low < high {
            let middle = low + (high - low) / 2;
            self.locations.read_exact_at(&mut bytes, middle * LOCATION_BYTES as u64).ok()?;
            let location = BlobLocation::decode(&bytes)?;
            match location.blob.id.cmp(id) {
                std::cmp::Ordering::Equal => return Some(location),
                std::cmp::Ordering::Less => low = middle + 1,
                std::cmp::Ordering::Greater => high = middle,
            }
        }
        None
    }
}

impl Inputs {
    /// Calls `each` with the index of each chunk that `is_wanted`, and with all blobs of its own. Blocks.
    pub fn for_each_chunk(
        &self,
        is_wanted: impl Fn(u32) -> bool,
        mut each: impl FnMut(u32, Vec<BlobRef>),
    ) -> io::Result<()> {
        for number in 0..self.table.pages.len() {
            let TablePage { inputs, trees } = self.table.page(number)?;
            let first = (number * essaim_jobs::bounds::PAGE_CHUNKS) as u32;
            for (chunk, input) in (first..).zip(inputs).filter(|(chunk, _)| is_wanted(*chunk)) {
                let tree = trees.get((chunk - first) as usize);
                let own = input.blob().into_iter().chain(tree.and_then(|files| files.tree.blob()));
                let others = match tree.filter(|files| files.blobs > 0).map(|files| &files.tree) {
                    None => None,
                    Some(ChunkInput::Inline(bytes)) => Some(Blob::Memory(bytes.clone())),
                    Some(other) => other.blob().and_then(|name| self.find(&name.id)),
                };
                let read =
                    |blob: Blob| Tree::read(blob.len(), |at, len| blob.read(at, len as usize));
                let others = others.map(read).transpose()?.unwrap_or_default().blobs;
                each(chunk, own.chain(others).collect());
            }
        }
        Ok(())
    }

    /// Describes an input file that was found changed while it was being sent, behind a chunk that needs it.
    pub fn changed_file(&self) -> Option<(u32, &str)> {
        self.unsendable.get().map(|(chunk, fault)| (*chunk, fault.as_str()))
    }

    /// Returns the hashes of the home in which the job is.
    pub fn hashes(&self) -> Hashes {
        Hashes::of(self.dir.ancestors().nth(2).unwrap_or(&self.dir))
    }

    /// Returns what [`Draft::set_cutting`](super::Draft::set_cutting) has stored.
    pub fn cutting(&self) -> Option<Vec<u8>> {
        whole::read(self.dir.join(CUTTING), TABLE_BYTES).ok()
    }
}
