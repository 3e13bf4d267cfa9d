//! Splits standard input, another pipe or a device into chunks while it is being read. A thread
//! reads into the drafts that it is given, so that work begins before the input ends. Without a
//! draft the thread reads nothing, and the process that writes has to wait (back-pressure).
//!
//! In this module, *standard input* also stands for the other pipe or device.

use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, mpsc as threads};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use essaim_base::blob::Blob;
use essaim_base::saved::format;
use essaim_jobs::split::Block;
use essaim_os::file::AtOffset;
use essaim_service::report::Error;
use essaim_store::{self as store, Draft, FileNumber};
use tokio::sync::mpsc;

use super::chunker::{Chunker, Quotes};
use super::form::{MAX_TELLING_BYTES, telling_start};
use crate::cutting::Layout;
use crate::files::{OpenInput, not_stored};

/// Number of bytes to read at a time: the capacity of a pipe.
const PIECE_BYTES: usize = 64 << 10;
/// Maximum input length of the first job, in bytes, if standard input has not ended.
const MAX_FIRST_BYTES: u64 = 64 << 20;
/// Maximum time spent reading standard input before the first job is submitted. The time starts
/// with the first byte. An input that ends by then becomes an ordinary job.
const FIRST_TIME: Duration = Duration::from_millis(500);
/// Maximum time spent collecting input for the next job while the swarm is idle. The time starts
/// with the first byte.
const BATCH_TIME: Duration = Duration::from_millis(250);
/// Interval between checks for idle workers while no input arrives.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Number of chunks at which a segment of standard input is complete.
const MAX_CHUNKS: u64 = 1 << 16;
/// Length of an unfinished line, in bytes, at which searches for its end become less frequent.
const SEARCHED_BYTES: usize = 1 << 20;

/// Size of one segment of standard input, and of the chunks in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentSize {
    /// Length of one segment of the input, in bytes.
    pub segment: u64,
    /// Length of each chunk, in bytes.
    pub chunk: NonZeroU64,
}

/// Beginning of standard input, stored in a file.
pub enum Beginning {
    /// All of standard input, which has already ended, and its length in bytes.
    Complete(FileNumber, u64),
    /// First part of standard input, which has not ended yet.
    Partial(FirstPart),
}

/// First part of standard input, stored in a file; more input may follow.
pub struct FirstPart {
    input: OpenInput,
    number: FileNumber,
    file: Arc<File>,
    len: u64,
    /// Time at which the first byte of standard input arrived.
    began: Option<Instant>,
    /// Error that occurred while reading the input.
    trouble: Option<Error>,
}

/// Reads the beginning of standard input into a file of the job in preparation. If it `is_examined`,
/// the beginning is long enough to show the format and the heading. Blocks.
///
/// # Errors
/// Returns an error if standard input cannot be read, or if the disk is full.
pub fn read_beginning(
    input: OpenInput,
    is_examined: bool,
    home: &Path,
    draft: &mut Draft,
) -> Result<Beginning, Error> {
    let (number, file) = draft.scratch().map_err(|error| not_stored(home, &error))?;
    let mut part = FirstPart { input, number, file, len: 0, began: None, trouble: None };
    let mut piece = vec![0; PIECE_BYTES];
    let mut patience = FIRST_TIME;
    let mut examined = 0;
    while part.len < MAX_FIRST_BYTES {
        let timeout = part.began.map(|began| patience.saturating_sub(began.elapsed()));
        if timeout == Some(Duration::ZERO) {
            let needs_more =
                || telling_start(&part.content()).is_ok_and(|start| format::needs_more(&start));
            if !is_examined || part.len >= MAX_TELLING_BYTES || part.len > examined && !needs_more()
            {
                break;
            }
            patience += FIRST_TIME;
            examined = part.len;
            continue;
        }
        match part.input.read_within(&mut piece, timeout) {
            Ok(Some(0)) => return Ok(Beginning::Complete(number, part.len)),
            Ok(None) => {}
            Ok(Some(n)) => {
                part.began.get_or_insert_with(Instant::now);
                part.file
                    .write_all_at(&piece[..n], part.len)
                    .map_err(|error| not_stored(home, &error))?;
                part.len += n as u64;
            }
            Err(fail) if part.len == 0 => return Err(fail),
            Err(fail) => {
                part.trouble = Some(fail);
                break;
            }
        }
    }
    Ok(Beginning::Partial(part))
}

impl FirstPart {
    /// Returns the part of standard input read so far.
    pub fn content(&self) -> Blob {
        Blob::File { file: Arc::clone(&self.file), offset: 0, len: self.len }
    }

    /// Splits the first part of standard input into chunks of the size `block`. Returns the reader
    /// for the rest, or `None` if the input ends. Later chunks have the size `requested`, if there
    /// is one. Blocks until there is a chunk.
    ///
    /// # Errors
    /// Returns an error if standard input cannot be read or split, or if the disk is full.
    pub fn cut(
        self,
        layout: &Layout,
        block: Block,
        requested: Option<Block>,
        quotes: Quotes,
        home: &Path,
        draft: &mut Draft,
    ) -> Result<Option<Reader>, Error> {
        let FirstPart { input, number, file, len, began, trouble } = self;
        let mut chunker = Chunker::new(input.name(), number, layout, block, quotes);
        let mut piece = vec![0; PIECE_BYTES];
        let mut at = 0;
        while at < len {
            let n = file.read_at(&mut piece, at).map_err(|error| not_stored(home, &error))?;
            chunker.push(&piece[..n], home, draft)?;
            at += n as u64;
        }
        let shared = Arc::new(Shared { read: AtomicU64::new(len), ..Shared::default() });
        let layout = layout.clone();
        let home = home.to_owned();
        let mut reader = Reader {
            input,
            layout,
            requested,
            rest: Default::default(),
            home,
            shared,
            trouble: None,
        };
        let mut segment = Segment { draft, file, chunker, len, began };
        match trouble {
            None if reader.fill(&mut segment, |_| true)? => {
                return segment.chunker.end(&reader.home, segment.draft).map(|()| None);
            }
            None => {}
            Some(trouble) if !segment.close(&reader.home)? => return Err(trouble),
            Some(trouble) => reader.trouble = Some(trouble),
        }
        reader.rest = segment.chunker.into_rest();
        Ok(Some(reader))
    }
}

/// State shared between the thread that reads standard input and the task that controls the run.
#[derive(Debug, Default)]
struct Shared {
    /// Number of bytes read from standard input.
    read: AtomicU64,
    /// True if the swarm has no work.
    is_idle: AtomicBool,
    /// Number of unfinished jobs, whose disk space will be freed later.
    open: AtomicUsize,
}

/// Request to read the next segment of standard input into a new job.
struct Order {
    draft: Draft,
    size: SegmentSize,
}

/// New job that contains the next segment of standard input. The last such job may have no chunk.
pub struct FilledDraft {
    /// New job with its chunks, ready to be submitted.
    pub draft: Draft,
    /// True if standard input has ended, so that no other segment follows.
    pub is_last: bool,
    /// Error that occurred while reading the input.
    pub trouble: Option<Error>,
}

/// Reader for the rest of standard input, after its first part.
pub struct Reader {
    input: OpenInput,
    layout: Layout,
    /// Chunk size that does not follow the throughput of the swarm.
    requested: Option<Block>,
    /// Bytes of an unfinished chunk, to be added to the next segment of the input, and its watch.
    rest: (Vec<u8>, Quotes),
    home: PathBuf,
    shared: Arc<Shared>,
    /// Read error to report at the next request for input.
    trouble: Option<Error>,
}

/// Segment of standard input currently being read.
struct Segment<'a> {
    draft: &'a mut Draft,
    file: Arc<File>,
    chunker: Chunker,
    len: u64,
    /// Time at which the first byte of the segment arrived.
    began: Option<Instant>,
}

impl Segment<'_> {
    /// Ends a segment of standard input after the last complete line. Returns false if the segment
    /// has no whole line.
    fn close(&mut self, home: &Path) -> Result<bool, Error> {
        self.chunker.close(home, self.draft)?;
        Ok(self.draft.chunks() > 0)
    }
}

impl Reader {
    /// Starts a thread that reads standard input, one segment per request.
    ///
    /// # Errors
    /// Returns an error if the thread cannot be started.
    pub fn start(self) -> io::Result<ReaderHandle> {
        let (orders, ordered) = threads::sync_channel(1);
        let (sender, filled) = mpsc::channel(1);
        let shared = Arc::clone(&self.shared);
        std::thread::Builder::new()
            .name("stdin".into())
            .spawn(move || self.run(&ordered, &sender))?;
        Ok(ReaderHandle { orders, filled, is_ordered: false, shared })
    }

    fn run(mut self, orders: &threads::Receiver<Order>, filled: &mpsc::Sender<FilledDraft>) {
        for Order { mut draft, size } in orders {
            let (is_last, trouble) = match self.read_segment(&mut draft, size) {
                Ok(is_last) => (is_last, None),
                Err(fail) => (true, Some(fail)),
            };
            let draft = FilledDraft { draft, is_last, trouble };
            if filled.blocking_send(draft).is_err() || is_last {
                return;
            }
        }
    }

    /// Reads the next segment of standard input, and splits it into chunks for a new job. Returns
    /// true at the end of the input.
    fn read_segment(&mut self, draft: &mut Draft, size: SegmentSize) -> Result<bool, Error> {
        if let Some(trouble) = self.trouble.take() {
            return Err(trouble);
        }
        let (number, file) = draft.scratch().map_err(|error| not_stored(&self.home, &error))?;
        let block = self.requested.unwrap_or(Block::Bytes(size.chunk));
        let (rest, quotes) = std::mem::take(&mut self.rest);
        let chunker = Chunker::new(self.input.name(), number, &self.layout, block, quotes);
        let mut segment = Segment { draft, file, chunker, len: 0, began: None };
        self.push(&mut segment, &rest)?;
        let shared = Arc::clone(&self.shared);
        let is_full = |segment: &Segment<'_>| {
            segment.len >= size.segment || segment.draft.chunks() >= MAX_CHUNKS
        };
        let is_due = |segment: &Segment<'_>| {
            segment.began.is_some_and(|began| began.elapsed() >= BATCH_TIME)
                && shared.is_idle.load(Relaxed)
        };
        let ended = self.fill(&mut segment, |segment| is_full(segment) || is_due(segment));
        let Segment { draft, file, chunker, .. } = segment;
        let ended = match ended {
            Ok(true) => chunker.end(&self.home, draft).map(|()| true),
            Ok(false) => {
                self.rest = chunker.into_rest();
                Ok(false)
            }
            Err(fail) => Err(fail),
        };
        // The follower of the jobs then need not wait for the disk.
        file.sync_data().map_err(|error| not_stored(&self.home, &error))?;
        ended
    }

    /// Reads standard input until `enough` returns true and a line is complete. Returns true at the
    /// end of the input.
    fn fill(
        &mut self,
        segment: &mut Segment<'_>,
        enough: impl Fn(&Segment<'_>) -> bool,
    ) -> Result<bool, Error> {
        let mut piece = vec![0; PIECE_BYTES];
        let mut searched = 0;
        loop {
            // A long unfinished line is searched again only when its length has doubled.
            let rest = segment.chunker.rest();
            if enough(segment) && (rest <= SEARCHED_BYTES || rest >= 2 * searched) {
                searched = rest;
                if segment.close(&self.home)? {
                    return Ok(false);
                }
            }
            match self.input.read_within(&mut piece, segment.began.map(|_| POLL_INTERVAL)) {
                Ok(Some(0)) => return Ok(true),
                Ok(Some(n)) => {
                    self.shared.read.fetch_add(n as u64, Relaxed);
                    self.push(segment, &piece[..n])?;
                    segment.began.get_or_insert_with(Instant::now);
                }
                Ok(None) => {}
                Err(fail) => {
                    segment.close(&self.home)?;
                    return Err(fail);
                }
            }
        }
    }

    /// Adds a piece of standard input to a segment. While the disk is full, waits for open jobs to
    /// free their space.
    fn push(&self, segment: &mut Segment<'_>, piece: &[u8]) -> Result<(), Error> {
        while let Err(error) = segment.file.write_all_at(piece, segment.len) {
            if !store::is_full(&error) || self.shared.open.load(Relaxed) == 0 {
                segment.close(&self.home)?;
                return Err(not_stored(&self.home, &error));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        segment.len += piece.len() as u64;
        segment.chunker.push(piece, &self.home, segment.draft)
    }
}

/// Handle to the thread that reads standard input.
pub struct ReaderHandle {
    orders: threads::SyncSender<Order>,
    filled: mpsc::Receiver<FilledDraft>,
    is_ordered: bool,
    shared: Arc<Shared>,
}

impl ReaderHandle {
    /// True if the thread that reads standard input is waiting for a request.
    pub fn wants_a_draft(&self) -> bool {
        !self.is_ordered
    }

    /// Requests the next segment of standard input. The thread writes it to `draft`.
    pub fn order(&mut self, draft: Draft, size: SegmentSize) {
        // A thread that has finished needs no draft.
        self.is_ordered = self.orders.try_send(Order { draft, size }).is_ok();
    }

    /// Polls for the next segment of standard input. Returns `None` if the thread has finished.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<FilledDraft>> {
        let filled = self.filled.poll_recv(context);
        self.is_ordered &= filled.is_pending();
        filled
    }

    /// Informs the thread that reads standard input about idle workers and unfinished jobs.
    pub fn inform(&self, is_idle: bool, open: usize) {
        self.shared.is_idle.store(is_idle, Relaxed);
        self.shared.open.store(open, Relaxed);
    }

    /// Returns the number of bytes read from standard input so far.
    pub fn bytes(&self) -> u64 {
        self.shared.read.load(Relaxed)
    }
}
