//! Recognition of compressed files, and their unpacking in bounded memory.

use std::cell::Cell;
use std::io::{self, BufReader, Read};
use std::rc::Rc;

/// Number of bytes to which any file may unpack.
pub const FREE_BYTES: u64 = 256 << 20;
/// Number of further bytes to which each packed byte may unpack.
pub const MAX_RATIO: u64 = 500;
/// Maximum memory for unpacking xz, in KiB. The highest level of `xz` needs 65 MiB.
const XZ_KIB: u32 = 256 << 10;
/// Number of packed bytes to read at a time.
const PIECE_BYTES: usize = 64 << 10;

/// Method by which a file is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packing {
    /// Gzip with any number of members, which includes bgzip.
    Gzip,
    Zstd,
    Bzip2,
    Xz,
}

/// First bytes of compressed files. `?` stands for any byte.
const STARTS: [(&[u8], Packing); 6] = [
    (b"\x1f\x8b\x08", Packing::Gzip),
    (b"\x28\xb5\x2f\xfd", Packing::Zstd),
    // `pzstd` begins with a frame that is skipped.
    (b"\x50\x2a\x4d\x18", Packing::Zstd),
    (b"BZh?1AY&SY", Packing::Bzip2),
    (b"BZh?\x17\x72\x45\x38\x50\x90", Packing::Bzip2),
    (b"\xfd7zXZ\0", Packing::Xz),
];

fn agree(start: &[u8], magic: &[u8]) -> bool {
    start.iter().zip(magic).all(|(byte, magic)| byte == magic || *magic == b'?')
}

impl Packing {
    /// Recognises a compressed file by its first bytes.
    #[must_use]
    pub fn of(start: &[u8]) -> Option<Packing> {
        let found = STARTS.iter().find(|(it, _)| start.len() >= it.len() && agree(start, it));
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
        let packed = BufReader::with_capacity(PIECE_BYTES, Packed(packed, Rc::clone(&room)));
        let unpacked: Box<dyn Read + 'a> = match self {
            Packing::Gzip => Box::new(flate2::bufread::MultiGzDecoder::new(packed)),
            Packing::Zstd => Box::new(zstd::Decoder::with_buffer(packed)?),
            Packing::Bzip2 => Box::new(bzip2::bufread::MultiBzDecoder::new(packed)),
            Packing::Xz => Box::new(lzma_rust2::XzReader::new_mem_limit(packed, true, XZ_KIB)),
        };
        Ok(Unpacked(unpacked, room))
    }
}

/// Reader of packed bytes, each of which adds to the room for unpacked ones.
struct Packed<R>(R, Rc<Cell<u64>>);

impl<R: Read> Read for Packed<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.0.read(into)?;
        self.1.update(|room| room.saturating_add(read as u64 * MAX_RATIO));
        Ok(read)
    }
}

/// Reader of unpacked bytes, with the room that is left for them.
struct Unpacked<R>(R, Rc<Cell<u64>>);

impl<R: Read> Read for Unpacked<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.0.read(into)?;
        self.1.set(self.1.get().checked_sub(read as u64).ok_or(io::ErrorKind::FileTooLarge)?);
        Ok(read)
    }
}
