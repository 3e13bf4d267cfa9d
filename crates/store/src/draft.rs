//! Draft of a job, with inputs written to a folder as they arrive. So a large input needs no
//! memory. A complete draft becomes the job's folder in one atomic step.

mod parcel;

use std::fs::{self, File};
use std::io::{self, BufWriter, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_base::private_files;
use essaim_jobs::tree::{TablePage, TreeRef};
use essaim_jobs::{BlobRef, ChunkInput, FileName, bounds, encode};
use essaim_os::file::{AtOffset, rename, sync, try_lock};
use tempfile::TempDir;

use super::http_files::HttpFiles;
use super::inputs::{BlobLocation, FileNumber, Files, Inputs};
use super::layout::{AUTHOR_KEY, JOBS};
use super::rows::JobRow;
use super::saved_job::{self, SavedJob};
use super::{CacheKey, Hashes, Home, StoreError, inputs};

pub use self::parcel::DraftParcel;

/// WebAssembly code of a job's program.
#[derive(Clone, Debug)]
pub enum Code {
    /// Code in memory.
    Bytes(Bytes),
    /// File that never changes, with its hash. Jobs share its disk space if the disk can do so, so
    /// that a large program does not delay each of them.
    File(PathBuf, BlobRef),
}

impl<T: Into<Bytes>> From<T> for Code {
    fn from(bytes: T) -> Code {
        Code::Bytes(bytes.into())
    }
}

impl Code {
    /// Returns the hash and the length of the code.
    #[must_use]
    pub fn blob(&self) -> BlobRef {
        match self {
            Code::Bytes(bytes) => BlobRef::of(bytes),
            Code::File(_, blob) => *blob,
        }
    }

    /// Creates the file `path` with the code.
    fn write(&self, path: &Path) -> io::Result<()> {
        match self {
            Code::Bytes(bytes) => private_files::write(path, bytes),
            Code::File(from, _) => private_files::link(from, path),
        }
    }
}

/// File in the folder of a draft for the long inputs of [`Draft::push_copy`].
#[derive(Debug)]
struct Copies {
    number: FileNumber,
    file: Arc<File>,
    /// Offset of the next input.
    end: u64,
}

/// Facts about a draft's job that are not in its folder yet. Clients send them to their node.
#[derive(Debug, Default, serde::Serialize, serde::Deserialize)]
struct Contents {
    page_refs: Vec<BlobRef>,
    locations: Vec<BlobLocation>,
    chunks: u64,
    bytes: u64,
    /// Encoded positions in texts at which the chunks begin.
    positions: Vec<u8>,
    /// Names of the chunks, each terminated by a zero byte.
    names: Vec<u8>,
    /// Command line that submits the job, if there is one.
    command: Option<String>,
    notes: Option<Vec<u8>>,
    cutting: Option<Vec<u8>>,
    /// Mean size of the blobs of a chunk in the first page, in bytes.
    input_bytes: u64,
    /// Share of the strangers' results that the wrong ones must be shown to stay below.
    wrong_below: Option<f64>,
}

/// A job that is still being prepared, and that no other node knows yet. Dropping the draft deletes
/// its folder.
#[derive(Debug)]
pub struct Draft {
    /// Files of the home's HTTP server, among which are the uploads.
    http: HttpFiles,
    hashes: Hashes,
    pages: BufWriter<File>,
    page: TablePage,
    files: Files,
    scratches: u32,
    copies: Option<Copies>,
    contents: Contents,
    /// Folder of the draft. It comes last, so that its files are closed when it is deleted.
    dir: TempDir,
}

impl Draft {
    /// Creates an empty draft of a job in the home folder.
    ///
    /// # Errors
    /// Returns the system's error if the folder cannot be created.
    pub fn new(home: &Home) -> io::Result<Draft> {
        Draft::in_home(home.dir())
    }

    /// Creates a draft that takes over the files in the folder `other`, if one is given.
    fn with_files(home: &Path, other: Option<&Path>) -> io::Result<Draft> {
        let dir = private_files::temporary_folder(&home.join(JOBS), saved_job::DRAFT)?;
        other.map_or(Ok(()), |other| move_files(other, dir.path()))?;
        let pages = dir.path().join(inputs::PAGES);
        let pages = private_files::options().create_new(other.is_none()).open(pages)?;
        // See `Draft::sweep`. A disk without locks cannot have a home.
        let _ = try_lock(&pages);
        Ok(Draft {
            pages: BufWriter::new(pages),
            files: Files::of(dir.path().to_owned(), Vec::new()),
            dir,
            http: HttpFiles::of(home),
            hashes: Hashes::of(home),
            page: TablePage::default(),
            scratches: 0,
            copies: None,
            contents: Contents::default(),
        })
    }

    /// Returns the current number of chunks in the draft.
    #[must_use]
    pub fn chunks(&self) -> u64 {
        self.contents.chunks
    }

    /// Returns the current total size of all chunk inputs, in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.contents.bytes
    }

    /// Creates a file in the job's folder, for input that can be read only once, such as a pipe.
    ///
    /// # Errors
    /// Returns the system's error if the file cannot be created.
    pub fn scratch(&mut self) -> io::Result<(FileNumber, Arc<File>)> {
        let name = self.unused_name();
        let path = self.dir.path().join(&name);
        let file = Arc::new(private_files::options().create_new(true).open(path)?);
        Ok((self.files.add(name, Arc::clone(&file)), file))
    }

    /// Adds a file from the folder of another draft. Both share its disk space, if the disk can do
    /// so. The file must not change any more.
    ///
    /// # Errors
    /// Returns the system's error if the file cannot be created.
    pub fn share(&mut self, other: &Draft, file: FileNumber) -> io::Result<FileNumber> {
        let from = other.files.path(file).ok_or(io::ErrorKind::NotFound)?;
        let name = self.unused_name();
        let to = self.dir.path().join(&name);
        private_files::link(&from, &to)?;
        Ok(self.files.add(name, Arc::new(File::open(to)?)))
    }

    /// Returns a new name for an input file in the job's folder.
    fn unused_name(&mut self) -> PathBuf {
        let name = format!("input-{}", self.scratches);
        self.scratches += 1;
        name.into()
    }

    /// Stores the seed of the author's key with the job. This is necessary if the job was submitted
    /// with another key than the home's own.
    ///
    /// # Errors
    /// Returns the system's error if the file cannot be written.
    pub fn set_author_key(&self, seed: &[u8; 32]) -> io::Result<()> {
        private_files::write(&self.dir.path().join(AUTHOR_KEY), seed)
    }

    /// Stores the command line that submits the job, so that the user can repeat it later. No other
    /// machine receives it. The end of a long command line is replaced by `…`.
    pub fn set_command(&mut self, command: &str) {
        self.contents.command = Some(inputs::shortened(command));
    }

    /// Stores notes with the job, such as the destination of its output. They mean nothing to the
    /// store, and no other machine receives them.
    pub fn set_notes(&mut self, notes: Vec<u8>) {
        self.contents.notes = Some(notes);
    }

    /// Returns the files of the draft, in the form of [`JobRow::files`].
    #[must_use]
    pub fn files(&self) -> Vec<PathBuf> {
        self.files.paths()
    }

    /// Adds one of the author's files to the draft of a job. The file is read in place, and must
    /// not change while the job exists. An uploaded file is deleted sooner, so the job's folder
    /// gets a second name for it.
    ///
    /// # Errors
    /// Returns an error if the current folder has been deleted, or if the disk is full.
    pub fn file(&mut self, path: &Path, file: Arc<File>) -> io::Result<FileNumber> {
        if self.http.contain(path) {
            let name = self.unused_name();
            private_files::link(path, &self.dir.path().join(&name))?;
            return Ok(self.files.add(name, file));
        }
        Ok(self.files.add(std::path::absolute(path)?, file))
    }

    /// Opens a file of the draft for reading. Only a few files stay open, so their number has no
    /// limit.
    ///
    /// # Errors
    /// Returns the system's error if the file cannot be opened.
    pub fn open(&mut self, file: FileNumber) -> io::Result<Arc<File>> {
        self.files.get(file)
    }

    /// Adds a blob that every chunk of the job can read. The blob is the whole content of `file`.
    pub fn data(&mut self, blob: BlobRef, file: FileNumber) {
        self.data_at(blob, file, 0);
    }

    /// Works as [`Draft::data`] does, for a blob that stands at `offset` of `file`.
    pub fn data_at(&mut self, blob: BlobRef, file: FileNumber, offset: u64) {
        self.contents.locations.push(BlobLocation { blob, file, offset });
    }

    /// Sets the name of the next chunk to be added. Either all chunks have names, or none.
    pub fn name(&mut self, name: &str) {
        self.contents.names.extend(name.bytes().filter(|byte| *byte != 0).chain([0]));
    }

    /// Adds a chunk with the input `content`. The input stands at `offset` of `file`. A short input
    /// is copied into the chunk table.
    ///
    /// # Errors
    /// Returns the system's error if the disk is full.
    pub fn push(&mut self, content: &[u8], file: FileNumber, offset: u64) -> io::Result<()> {
        if content.len() <= bounds::INLINE_INPUT {
            return self.push_inline(content);
        }
        self.push_blob(BlobRef::of(content), file, offset)
    }

    /// Adds a chunk whose input stands in no file. A short input is copied into the chunk table, a
    /// long one into a file in the job's folder.
    ///
    /// # Errors
    /// Returns the system's error if the disk is full.
    pub fn push_copy(&mut self, content: &[u8]) -> io::Result<()> {
        if content.len() <= bounds::INLINE_INPUT {
            return self.push_inline(content);
        }
        let copies = self.copies()?;
        let number = copies.number;
        let offset = copies.end;
        copies.file.write_all_at(content, offset)?;
        copies.end += content.len() as u64;
        self.push(content, number, offset)
    }

    fn copies(&mut self) -> io::Result<&mut Copies> {
        let copies = match self.copies.take() {
            Some(copies) => copies,
            None => self.scratch().map(|(number, file)| Copies { number, file, end: 0 })?,
        };
        Ok(self.copies.insert(copies))
    }

    /// Adds a chunk that is a part of a text, as [`Draft::push`] does. Messages about the chunk can
    /// then name its position. Either all chunks are parts of texts, or none.
    ///
    /// # Errors
    /// Returns the system's error if the disk is full.
    pub fn push_text(&mut self, content: &[u8], text: FileNumber, offset: u64) -> io::Result<()> {
        self.contents.positions.extend(inputs::encode_position(text, offset));
        self.push(content, text, offset)
    }

    /// Adds a chunk with a long input whose hash is already known. Otherwise works as
    /// [`Draft::push`] does.
    ///
    /// # Errors
    /// Returns the system's error if the disk is full.
    pub fn push_blob(&mut self, blob: BlobRef, file: FileNumber, offset: u64) -> io::Result<()> {
        self.contents.locations.push(BlobLocation { blob, file, offset });
        self.add(ChunkInput::Blob(blob))
    }

    /// Adds a chunk whose input is a whole file of the author, and whose program gets the name of
    /// the file as an argument.
    ///
    /// # Errors
    /// Returns the system's error if the disk is full.
    pub fn push_file(&mut self, name: FileName, blob: BlobRef, file: FileNumber) -> io::Result<()> {
        self.contents.locations.push(BlobLocation { blob, file, offset: 0 });
        self.add(ChunkInput::File { name, blob })
    }

    /// Adds a chunk with a short input, which is stored directly in the list of chunks. The input
    /// has at most [`bounds::INLINE_INPUT`] bytes.
    ///
    /// # Errors
    /// Returns the system's error if the disk is full.
    pub fn push_inline(&mut self, content: &[u8]) -> io::Result<()> {
        debug_assert!(content.len() <= bounds::INLINE_INPUT, "a longer input stands in a file");
        self.add(ChunkInput::Inline(content.to_vec().into()))
    }

    fn add(&mut self, input: ChunkInput) -> io::Result<()> {
        self.contents.chunks += 1;
        self.contents.bytes += input.bytes();
        self.page.inputs.push(input);
        if self.page.inputs.len() == bounds::PAGE_CHUNKS { self.end_page() } else { Ok(()) }
    }

    fn end_page(&mut self) -> io::Result<()> {
        if self.contents.page_refs.is_empty() {
            self.contents.input_bytes = self.page.mean_bytes();
        }
        let page = std::mem::take(&mut self.page).encode();
        self.contents.page_refs.push(BlobRef::of(&page));
        self.pages.write_all(&page)
    }

    /// Completes the draft's list of chunks (chunk table), and returns its pages. No chunk may be
    /// added afterwards.
    ///
    /// # Errors
    /// Returns the system's error if the disk is full.
    pub fn pages(&mut self) -> io::Result<Vec<BlobRef>> {
        if !self.page.inputs.is_empty() {
            self.end_page()?;
        }
        Ok(self.contents.page_refs.clone())
    }

    /// Turns the draft into a stored job that runs the given program. Once this returns, the job
    /// survives a crash.
    ///
    /// With a cache key, later jobs may reuse the outputs.
    ///
    /// # Errors
    /// Returns an error if the disk is full, or if the home's database cannot be used.
    pub fn save(
        self,
        home: &Home,
        row: JobRow,
        program: impl Into<Code>,
        key: Option<CacheKey>,
    ) -> Result<SavedJob, StoreError> {
        self.write(home, row, &program.into(), key).map_err(|error| error.at(home.dir()))
    }

    fn write(
        mut self,
        home: &Home,
        row: JobRow,
        program: &Code,
        key: Option<CacheKey>,
    ) -> Result<SavedJob, StoreError> {
        let job = row.manifest.body.id();
        let row = JobRow { files: self.files.paths(), ..row };
        let Contents {
            mut locations, positions, names, command, notes, cutting, wrong_below, ..
        } = self.contents;
        let path = |name| self.dir.path().join(name);
        let write = |name, content: Option<Vec<u8>>| {
            content.map_or(Ok(()), |content| private_files::write(&path(name), &content))
        };
        program.write(&path(inputs::PROGRAM))?;
        locations.sort_unstable_by_key(|location| location.blob.id);
        inputs::write_locations(&path(inputs::LOCATIONS), &locations)?;
        write(inputs::NAMES, Some(names).filter(|names| !names.is_empty()))?;
        write(inputs::NOTES, notes)?;
        write(inputs::CUTTING, cutting)?;
        write(super::runs::WRONG_BELOW, wrong_below.as_ref().map(encode))?;
        self.pages.flush()?;
        for entry in fs::read_dir(self.dir.path())? {
            sync(&entry?.path())?;
        }
        // Only people need the next two files, so their content need not survive a crash.
        write(inputs::POSITIONS, Some(positions).filter(|positions| !positions.is_empty()))?;
        write(inputs::COMMAND, command.map(String::into_bytes))?;
        let dir = home.job_dir(job);
        if dir.exists() {
            return Err(io::Error::from(io::ErrorKind::AlreadyExists).into());
        }
        // A folder without a row is deleted when the home is opened again.
        private_files::new_folder(&dir)?;
        move_files(self.dir.path(), &dir)?;
        sync(&dir)?;
        sync(&home.jobs_dir())?;
        home.store().put_job(job, &row, key)?;
        Ok(SavedJob::of(home, job, row, dir, self.files))
    }

    /// Returns [`Manifest::input_bytes`](essaim_jobs::Manifest::input_bytes), once [`Draft::pages`] has completed the table.
    #[must_use]
    pub fn input_bytes(&self) -> u64 {
        self.contents.input_bytes
    }

    /// Returns the file to which the blob of the next chunk's tree is to be written, at its position.
    pub fn begin_tree(&mut self) -> io::Result<Arc<File>> {
        let Copies { file, end, .. } = self.copies()?;
        (&**file).seek(SeekFrom::Start(*end)).map(|_| Arc::clone(file))
    }

    /// Gives the next chunk the tree that was written since [`Draft::begin_tree`]. `blobs` are the
    /// tree's others, which [`Draft::data`] has added. Either all chunks have trees, or none.
    pub fn end_tree(&mut self, blobs: &[BlobRef]) -> io::Result<()> {
        let Copies { number, file, end } = self.copies()?;
        let offset = *end;
        let len = (&**file).stream_position()? - *end;
        let blob = Blob::File { file: Arc::clone(file), offset, len };
        let tree = if len <= bounds::INLINE_INPUT as u64 {
            ChunkInput::Inline(blob.read(0, len as usize)?)
        } else {
            *end += len;
            let location = BlobLocation { blob: blob.name()?, file: *number, offset };
            self.contents.locations.push(location);
            ChunkInput::Blob(location.blob)
        };
        let bytes = blobs.iter().map(|blob| blob.len).sum();
        self.contents.bytes += len + bytes;
        self.page.trees.push(TreeRef { tree, blobs: blobs.len() as u16, bytes });
        Ok(())
    }

    /// Notes that an input of `len` bytes is also in the tree of its chunk, so that [`Draft::bytes`] has it once.
    pub fn count_once(&mut self, len: u64) {
        self.contents.bytes -= len;
    }

    /// Removes all chunks but one. Fails with [`io::ErrorKind::NotFound`] if there is no such chunk.
    pub fn keep_only(&mut self, chunk: usize) -> io::Result<()> {
        let pages = self.pages()?;
        let count = self.chunks() as usize;
        let number = chunk / bounds::PAGE_CHUNKS;
        let at = chunk % bounds::PAGE_CHUNKS;
        let mut page = match pages.get(number) {
            Some(page) if chunk < count => vec![0; page.len as usize],
            _ => return Err(io::ErrorKind::NotFound.into()),
        };
        self.pages.flush()?;
        let file = self.pages.get_mut();
        file.read_exact_at(&mut page, pages[..number].iter().map(|page| page.len).sum())?;
        file.set_len(0).and_then(|()| file.rewind())?;
        let TablePage { inputs, trees } = TablePage::decode(&page).map_err(io::Error::other)?;
        let Contents { page_refs, chunks, bytes, positions, names, .. } = &mut self.contents;
        let position = positions.len() / count;
        *positions = positions[chunk * position..][..position].to_vec();
        *names = names.split_inclusive(|byte| *byte == 0).nth(chunk).unwrap_or_default().to_vec();
        *page_refs = Vec::new();
        *chunks = 0;
        *bytes = 0;
        self.page.trees.extend(trees.into_iter().nth(at));
        self.add(inputs[at].clone())
    }

    /// Makes the inputs of a complete draft readable without saving it, for as long as it lives. Also returns its first page.
    pub fn inputs(&mut self) -> io::Result<(Inputs, TablePage)> {
        let pages = self.pages()?;
        let dir = self.dir.path();
        self.pages.flush()?;
        self.contents.locations.sort_unstable_by_key(|location| location.blob.id);
        inputs::write_locations(&dir.join(inputs::LOCATIONS), &self.contents.locations)?;
        let table = inputs::Table { file: Arc::new(File::open(dir.join(inputs::PAGES))?), pages };
        let page =
            table.pages.first().map_or_else(|| Ok(TablePage::default()), |_| table.page(0))?;
        let nothing = Blob::Memory(Bytes::new());
        let files = Files::of(dir.to_owned(), self.files.paths());
        Ok((Inputs::of(dir, BlobRef::of(&[]).id, nothing, table, files)?, page))
    }

    /// Calls `each` with the number and the input of every chunk whose input stands in the table. No chunk can follow.
    pub fn for_each_inline(&mut self, mut each: impl FnMut(u32, &[u8])) -> io::Result<()> {
        let pages = self.pages()?;
        self.pages.flush()?;
        let table = inputs::Table {
            file: Arc::new(File::open(self.dir.path().join(inputs::PAGES))?),
            pages,
        };
        let mut chunks = 0..;
        for number in 0..table.pages.len() {
            for (input, chunk) in table.page(number)?.inputs.iter().zip(&mut chunks) {
                if let ChunkInput::Inline(bytes) = input {
                    each(chunk, bytes);
                }
            }
        }
        Ok(())
    }

    /// Declares that the files are those of a step, which an earlier one may just have written.
    pub fn expect_transient_files(&mut self) {
        self.hashes.skips_transient = true;
    }

    /// Closes the files of a draft that waits beside many others. They are opened again when they are read.
    pub fn close_files(&mut self) {
        self.files = Files::of(self.dir.path().to_owned(), self.files.paths());
    }

    /// Returns the folder of the draft. All in it is deleted with the draft.
    pub fn folder(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the name of the first `len` bytes of one of the user's files. Blocks.
    pub fn name_of(&self, file: &Arc<File>, len: u64) -> io::Result<BlobRef> {
        self.hashes.name(&Blob::File { file: Arc::clone(file), offset: 0, len })
    }

    /// Does the work of [`Draft::name_of`] for many files at once, where it can be remembered.
    pub fn prepare_names<'a>(&self, paths: impl Iterator<Item = &'a Path>) {
        self.hashes.prepare(paths);
    }

    /// Stores how the input was cut. A chunk that exceeds a limit then does not end the job, since
    /// the reader of the outputs divides it.
    pub fn set_cutting(&mut self, cutting: Vec<u8>) {
        self.contents.cutting = Some(cutting);
    }

    /// True if [`Draft::set_cutting`] was called.
    #[must_use]
    pub fn has_cutting(&self) -> bool {
        self.contents.cutting.is_some()
    }

    /// Adds a chunk that consists of a heading and a part of a text, which begins at `offset`.
    pub fn push_headed(&mut self, content: &[u8], text: FileNumber, offset: u64) -> io::Result<()> {
        self.contents.positions.extend(inputs::encode_position(text, offset));
        self.push_copy(content)
    }

    /// Returns the share of [`Draft::set_wrong_below`].
    #[must_use]
    pub fn wrong_below(&self) -> Option<f64> {
        self.contents.wrong_below
    }

    /// Stores the share of the strangers' results that the wrong ones must be shown to stay below. Such a job takes no
    /// results of earlier jobs. No other machine learns the share, which tells how many results are checked.
    pub fn set_wrong_below(&mut self, share: Option<f64>) {
        self.contents.wrong_below = share;
    }

    /// Creates an empty draft in a home folder that another process may be using.
    pub fn in_home(home: &Path) -> io::Result<Draft> {
        Draft::with_files(home, None)
    }
}

/// Moves all files of a folder into another one. Windows renames open files, but not their folder.
fn move_files(from: &Path, to: &Path) -> io::Result<()> {
    let names = fs::read_dir(from)?.map(|entry| Ok(entry?.file_name()));
    let names: Vec<_> = names.collect::<io::Result<_>>()?;
    names.iter().try_for_each(|name| rename(&from.join(name), &to.join(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_file_outlives_the_other_draft() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::open(dir.path()).unwrap();
        let mut one = Draft::new(&home).unwrap();
        let mut other = Draft::new(&home).unwrap();
        let (number, file) = one.scratch().unwrap();
        (&*file).write_all(b"content").unwrap();
        other.scratch().unwrap();
        let shared = other.share(&one, number).unwrap();
        drop((one, file));
        let path = other.files.path(shared).unwrap();
        assert_eq!(fs::read(path).unwrap(), b"content");
    }
}
