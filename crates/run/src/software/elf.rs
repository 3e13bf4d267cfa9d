//! Reader of the dynamic section of machine code (ELF), which tells the loader where to find libraries. See `ld.so(8)`.

use std::fs::File;
use std::path::Path;

use essaim_os::file::AtOffset;

/// Beginning of a little-endian file for 64 bits. essaim runs native programs on no other processors.
const MAGIC: &[u8] = b"\x7fELF\x02\x01";
/// Types of segments.
const LOAD: u64 = 1;
const DYNAMIC: u64 = 2;
/// Tags of the entries of the dynamic section.
const NEEDED: u64 = 1;
const STRTAB: u64 = 5;
const RUNPATH: u64 = 29;
pub const RPATH: u8 = 15;
/// Lengths of the file's header, of that of a segment, and of an entry, in bytes.
const HEADER_BYTES: u64 = 64;
const SEGMENT_BYTES: usize = 56;
const ENTRY_BYTES: usize = 16;
/// Maximum length of a table or a text that is read, in bytes.
const PART_BYTES: u64 = 32 << 10;

/// Paths by which a file finds libraries from its own folder (`$ORIGIN`) on. All are relative to that folder.
#[derive(Debug, Default)]
pub struct OriginPaths {
    /// Folders in its RUNPATH, or else in its RPATH.
    pub folders: Vec<String>,
    /// Libraries that it needs by their paths.
    pub libraries: Vec<String>,
    /// Offset of the tag of its RUNPATH, if it has one.
    pub runpath_at: Option<u64>,
}

fn number(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

fn behind_origin(path: &str) -> Option<String> {
    let rest = path.strip_prefix("$ORIGIN").or_else(|| path.strip_prefix("${ORIGIN}"))?;
    Some(rest.trim_start_matches('/').to_owned())
}

impl OriginPaths {
    /// Reads the paths of a file. Returns `None` if it has no dynamic section, or a damaged one.
    pub fn of(path: &Path) -> Option<OriginPaths> {
        let file = File::open(path).ok()?;
        let end = file.metadata().ok()?.len();
        let read = |at: u64, len: u64| {
            let mut bytes = vec![0; len.min(PART_BYTES).min(end.checked_sub(at)?) as usize];
            file.read_exact_at(&mut bytes, at).ok().map(|()| bytes)
        };
        let header = read(0, HEADER_BYTES).filter(|header| header.starts_with(MAGIC))?;
        let count = number(header.get(56..58)?);
        let table = read(number(&header[32..40]), count * SEGMENT_BYTES as u64)?;
        let segments = |kind| {
            table.chunks_exact(SEGMENT_BYTES).filter(move |segment| number(&segment[..4]) == kind)
        };
        let dynamic = segments(DYNAMIC).next()?;
        let start = number(&dynamic[8..16]);
        let entries: Vec<(u64, u64)> = read(start, number(&dynamic[32..40]))?
            .chunks_exact(ENTRY_BYTES)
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
        let text = |at: u64| {
            let bytes = read(strings.checked_add(at)?, PART_BYTES)?;
            String::from_utf8(bytes[..memchr::memchr(0, &bytes)?].to_vec()).ok()
        };
        let runpath = position(RUNPATH);
        let searched = runpath.or(position(RPATH.into())).and_then(|nth| text(entries[nth].1));
        let needed = entries.iter().filter(|(tag, _)| *tag == NEEDED);
        Some(OriginPaths {
            folders: searched.unwrap_or_default().split(':').filter_map(behind_origin).collect(),
            libraries: needed.filter_map(|(_, at)| behind_origin(&text(*at)?)).collect(),
            runpath_at: runpath.map(|nth| start + (nth * ENTRY_BYTES) as u64),
        })
    }
}
