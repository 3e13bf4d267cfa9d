//! Recognition of compressed files, and their unpacking in bounded memory.

use std::cell::Cell;
use std::io::{self, BufRead, BufReader, Read};
use std::rc::Rc;

use bzip2::bufread::BzDecoder;
use flate2::bufread::GzDecoder;
use lzma_rust2::{LzipReader, LzmaReader, XzReader};

/// Number of bytes to which any file may unpack.
pub const FREE_BYTES: u64 = 256 << 20;
/// Number of further bytes to which each packed byte may unpack.
pub const MAX_RATIO: u64 = 500;
/// Binary logarithm of the maximum memory for unpacking, in bytes. It suffices for `zstd --long=31`
/// and for the largest dictionary of `xz`.
const WINDOW_LOG: u32 = 31;
/// Number of packed bytes to read at a time.
const PIECE_BYTES: usize = 64 << 10;

/// Method by which a file is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packing {
    /// Gzip with any number of members, which includes bgzip.
    Gzip,
    Zstd,
    Bzip2,
    /// All that `xz` reads, which includes `.lzma` and `.lz`.
    Xz,
}

/// First bytes of compressed files. `?` stands for any byte, and `_` for one from 0x50 to 0x5f.
const STARTS: [(&[u8], Packing); 8] = [
    (b"\x1f\x8b\x08", Packing::Gzip),
    (b"\x28\xb5\x2f\xfd", Packing::Zstd),
    // `pzstd` begins with a frame that is skipped.
    (b"_\x2a\x4d\x18", Packing::Zstd),
    (b"BZh?1AY&SY", Packing::Bzip2),
    (b"BZh?\x17\x72\x45\x38\x50\x90", Packing::Bzip2),
    (b"\xfd7zXZ\0", Packing::Xz),
    (b"]\0\0", Packing::Xz),
    (b"LZIP\x01", Packing::Xz),
];

fn agree(start: &[u8], magic: &[u8]) -> bool {
    start.iter().zip(magic).all(|(byte, magic)| match magic {
        b'?' => true,
        b'_' => byte >> 4 == 5,
        _ => byte == magic,
    })
}

impl Packing {
    /// Recognises a compressed file by its first bytes.
    #[must_use]
    pub fn of(start: &[u8]) -> Option<Packing> {
        let found =
            STARTS.iter().find(|(magic, _)| start.len() >= magic.len() && agree(start, magic));
        found.map(|(_, packing)| *packing)
    }

    /// True if only further bytes can show whether a file is compressed.
    #[must_use]
    pub fn is_open(start: &[u8]) -> bool {
        STARTS.iter().any(|(magic, _)| start.len() < magic.len() && agree(start, magic))
    }

    /// Returns the name of the method, which is also that of its usual command.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Packing::Gzip => "gzip",
            Packing::Zstd => "zstd",
            Packing::Bzip2 => "bzip2",
            Packing::Xz => "xz",
        }
    }

    /// Returns a reader of the unpacked bytes. It fails with [`io::ErrorKind::FileTooLarge`] beyond
    /// [`FREE_BYTES`] and [`MAX_RATIO`], and with another error if the file is damaged.
    ///
    /// # Errors
    /// Returns an error if there is no memory for unpacking.
    pub fn unpack<'a>(self, packed: impl Read + 'a) -> io::Result<impl Read + 'a> {
        let room = Rc::new(Cell::new(FREE_BYTES));
        let mut packed = BufReader::with_capacity(
            PIECE_BYTES,
            Packed { reader: packed, room: Rc::clone(&room) },
        );
        let kibibytes = 1 << (WINDOW_LOG - 10);
        let unpacked: Box<dyn Read + 'a> = match (self, packed.fill_buf()?.first().copied()) {
            (Packing::Gzip, _) => Members::boxed(packed, GzDecoder::new, GzDecoder::into_inner),
            (Packing::Bzip2, _) => Members::boxed(packed, BzDecoder::new, BzDecoder::into_inner),
            (Packing::Zstd, _) => {
                let mut decoder = zstd::Decoder::with_buffer(packed)?;
                decoder.window_log_max(WINDOW_LOG.min(usize::BITS - 2))?;
                Box::new(decoder)
            }
            (Packing::Xz, Some(b']')) => {
                Box::new(LzmaReader::new_mem_limit(packed, kibibytes, None)?)
            }
            (Packing::Xz, Some(b'L')) => Box::new(LzipReader::new(packed)),
            (Packing::Xz, _) => Box::new(XzReader::new_mem_limit(packed, true, kibibytes)),
        };
        Ok(Unpacked { reader: unpacked, room })
    }
}

/// Reader of compressed members, one after another. Zeros may follow a member, because tapes and
/// `tar` fill their last block.
struct Members<R, D> {
    /// Decoder of the current member. It is `None` at the end.
    decoder: Option<D>,
    open: fn(R) -> D,
    close: fn(D) -> R,
}

impl<'a, R: BufRead + 'a, D: Read + 'a> Members<R, D> {
    fn boxed(packed: R, open: fn(R) -> D, close: fn(D) -> R) -> Box<dyn Read + 'a> {
        Box::new(Members { decoder: Some(open(packed)), open, close })
    }
}

impl<R: BufRead, D: Read> Read for Members<R, D> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while let Some(mut decoder) = self.decoder.take() {
            let read = decoder.read(into);
            if !matches!(read, Ok(0)) || into.is_empty() {
                self.decoder = Some(decoder);
                return read;
            }
            let mut packed = (self.close)(decoder);
            while let next @ [0, ..] = packed.fill_buf()? {
                let zeros = next.iter().take_while(|byte| **byte == 0).count();
                packed.consume(zeros);
            }
            self.decoder = (!packed.fill_buf()?.is_empty()).then(|| (self.open)(packed));
        }
        Ok(0)
    }
}

/// Reader of packed bytes, each of which adds to the room for unpacked ones.
struct Packed<R> {
    reader: R,
    room: Rc<Cell<u64>>,
}

impl<R: Read> Read for Packed<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.reader.read(into)?;
        self.room.update(|room| room.saturating_add(read as u64 * MAX_RATIO));
        Ok(read)
    }
}

/// Reader of unpacked bytes, with the room that is left for them.
struct Unpacked<R> {
    reader: R,
    room: Rc<Cell<u64>>,
}

impl<R: Read> Read for Unpacked<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.reader.read(into)?;
        self.room.set(self.room.get().checked_sub(read as u64).ok_or(io::ErrorKind::FileTooLarge)?);
        Ok(read)
    }
}
