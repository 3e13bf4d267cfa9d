//! Reader of the dynamic section of machine code (ELF), which tells the loader where to find libraries. See `ld.so(8)`.

use std::fs::{self, File};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::LazyLock;

use essaim_os::file::AtOffset;

/// Beginning of a little-endian file for 64 bits. essaim runs native programs on no other processors.
const MAGIC: &[u8] = b"\x7fELF\x02\x01";
/// Types of segments.
const LOAD: u64 = 1;
const DYNAMIC: u64 = 2;
const INTERPRETER: u64 = 3;
/// Flags of segments.
const EXECUTABLE: u64 = 1;
const WRITABLE: u64 = 2;
/// Tags of the entries of the dynamic section.
const NEEDED: u64 = 1;
const STRTAB: u64 = 5;
const STRSZ: u64 = 10;
const RUNPATH: u64 = 29;
pub const RPATH: u8 = 15;
/// Lengths of the file's header, of that of a segment, and of an entry, in bytes.
const HEADER_BYTES: u64 = 64;
const SEGMENT_BYTES: usize = 56;
const ENTRY_BYTES: usize = 16;
/// Maximum lengths of a table and of a text that are read, in bytes.
const PART_BYTES: u64 = 32 << 10;
const TEXT_BYTES: u64 = 8 << 10;

/// Folders of the libraries in the loader's cache.
pub(crate) static SYSTEM_LIBRARIES: LazyLock<Vec<PathBuf>> = LazyLock::new(|| {
    let mut lists = Vec::from_iter(
        fs::read_dir("/etc/ld.so.conf.d").into_iter().flatten().flatten().map(|entry| entry.path()),
    );
    lists.sort_unstable();
    let texts = Vec::from_iter(lists.iter().flat_map(fs::read_to_string));
    let listed = texts.iter().flat_map(|text| text.lines()).filter(|line| line.starts_with('/'));
    listed.chain(["/lib64", "/usr/lib64", "/lib", "/usr/lib"]).map(PathBuf::from).collect()
});

/// Needs of a file with machine code.
#[derive(Debug, Default)]
pub struct Needs {
    /// Path of its loader, if it is a program.
    pub loader: Option<String>,
    /// Folders in its RUNPATH, or else in its RPATH.
    pub folders: Vec<String>,
    /// Names or paths of its libraries.
    pub libraries: Vec<String>,
    /// Offset of the tag of its RUNPATH, if it has one.
    pub runpath_at: Option<u64>,
    /// Parts of the file that the loader reads: its symbols, and the data that it relocates.
    pub loaded: Vec<Range<u64>>,
    /// Part of the file with the names of its libraries, and of the symbols that it needs or offers.
    pub names: Range<u64>,
}

fn number(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

/// Returns the rest of a path that begins with `$ORIGIN`, which stands for the folder of the file.
pub fn behind_origin(path: &str) -> Option<&str> {
    let rest = path.strip_prefix("$ORIGIN").or_else(|| path.strip_prefix("${ORIGIN}"))?;
    Some(rest.trim_start_matches('/'))
}

impl Needs {
    /// Reads the needs of a file. Returns `None` if it has no dynamic section, or a damaged one.
    pub fn of(file: &File) -> Option<Needs> {
        let end = file.metadata().ok()?.len();
        let read = |at: u64, len: u64| {
            let mut bytes = vec![0; len.min(PART_BYTES).min(end.checked_sub(at)?) as usize];
            file.read_exact_at(&mut bytes, at).ok().map(|()| bytes)
        };
        let header = read(0, HEADER_BYTES).filter(|header| header.starts_with(MAGIC))?;
        let count = number(header.get(56..58)?);
        let table = read(number(&header[32..40]), count * SEGMENT_BYTES as u64)?;
        let segments = |kind| {
            let (all, _) = table.as_chunks::<SEGMENT_BYTES>();
            all.iter().filter(move |segment| number(&segment[..4]) == kind)
        };
        let extent = |segment: &[u8; SEGMENT_BYTES]| {
            let start = number(&segment[8..16]);
            start..start.saturating_add(number(&segment[32..40]))
        };
        let dynamic = extent(segments(DYNAMIC).next()?);
        let entries: Vec<(u64, u64)> = read(dynamic.start, dynamic.end - dynamic.start)?
            .as_chunks::<ENTRY_BYTES>()
            .0
            .iter()
            .map(|entry| (number(&entry[..8]), number(&entry[8..])))
            .take_while(|(tag, _)| *tag != 0)
            .collect();
        let position = |wanted| entries.iter().position(|(tag, _)| *tag == wanted);
        let address = entries[position(STRTAB)?].1;
        let strings = segments(LOAD).find_map(|segment| {
            let inside = address.checked_sub(number(&segment[16..24]))?;
            let offset = inside.checked_add(number(&segment[8..16]))?;
            (inside < number(&segment[32..40])).then_some(offset)
        })?;
        let text_at = |at: u64| {
            let bytes = read(at, TEXT_BYTES)?;
            Some(std::ffi::CStr::from_bytes_until_nul(&bytes).ok()?.to_str().ok()?.to_owned())
        };
        let text = |at: u64| text_at(strings.checked_add(at)?);
        let runpath = position(RUNPATH);
        let searched = runpath.or(position(RPATH.into())).and_then(|nth| text(entries[nth].1));
        let needed = entries.iter().filter(|(tag, _)| *tag == NEEDED);
        let is_loaded = |segment: &&[u8; SEGMENT_BYTES]| {
            let flags = number(&segment[4..8]);
            flags & WRITABLE != 0 || flags & EXECUTABLE == 0 && extent(segment).start == 0
        };
        Some(Needs {
            loader: segments(INTERPRETER).next().and_then(|segment| text_at(extent(segment).start)),
            folders: searched.iter().flat_map(|all| all.split(':')).map(Into::into).collect(),
            libraries: needed.filter_map(|(_, at)| text(*at)).collect(),
            runpath_at: runpath.map(|nth| dynamic.start + (nth * ENTRY_BYTES) as u64),
            loaded: segments(LOAD).filter(is_loaded).map(extent).collect(),
            names: strings..strings.saturating_add(position(STRSZ).map_or(0, |nth| entries[nth].1)),
        })
    }
}
