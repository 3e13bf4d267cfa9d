//! Blocks that jobs get on their standard input, with `--pipe` and `--pipepart`. Each ends with a record.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use essaim_base::blob::Blob;
use regex::bytes::Regex;

use super::amounts::{pattern, unescaped};
use super::options::{Block, Options, Origin, Word};
use super::records::{Stream, open, unread};
use crate::fail::{Fail, cannot};

/// Length of a block without `--block`, in bytes.
const USUAL_BYTES: u64 = 1 << 20;
/// Number of the blocks per slot into which `--pipepart` cuts short files.
const PARTS_PER_SLOT: u64 = 10;
/// Number of the bytes that are first searched for the end of a part.
const SEARCHED_BYTES: usize = 4 << 10;

/// Finder of the places between two records.
#[derive(Clone)]
struct Separators {
    /// End of a record, in the first group, and the start of the next one. Without it, each byte is a record.
    both: Option<Regex>,
    start: Regex,
    end: Regex,
}

impl Separators {
    fn of(options: &Options) -> Result<Separators, Fail> {
        let expression = |text: &Option<Word>| {
            let text = text.as_deref().unwrap_or_default();
            if options.are_separators_patterns {
                return String::from_utf8_lossy(text).into_owned();
            }
            unescaped(text).iter().map(|byte| format!("\\x{byte:02x}")).collect()
        };
        let start = expression(&options.record_start);
        let is_line = options.record_start.is_none() && options.record_end.is_none();
        let end = if is_line { "\\n".to_owned() } else { expression(&options.record_end) };
        let compiled = |text: String| {
            let hint = "write a regular expression without lookarounds and back references";
            pattern(&text).ok_or_else(|| Fail::new("essaim parallel has no such --regexp", hint))
        };
        let is_bare = start.is_empty() && end.is_empty();
        Ok(Separators {
            both: (!is_bare).then(|| compiled(format!("(?s)({end})(?:{start})"))).transpose()?,
            start: compiled(format!("(?s)^(?:{start})"))?,
            end: compiled(format!("(?s)(?:{end})$"))?,
        })
    }

    /// Returns the positions in some bytes at which a further record begins.
    fn places<'a>(&'a self, bytes: &'a [u8]) -> Box<dyn Iterator<Item = usize> + 'a> {
        let Some(both) = &self.both else { return Box::new(1..=bytes.len()) };
        let place = |found: regex::bytes::Match<'_>| match found.len() {
            // Most separators are line ends, for which the groups need not be found.
            1 if self.end.is_match(found.as_bytes()) && !self.end.is_match(b"") => {
                Some(found.end())
            }
            _ => Some(both.captures_at(bytes, found.start())?.get(1)?.end()),
        };
        Box::new(both.find_iter(bytes).filter_map(place).filter(|place| *place > 0))
    }

    /// Returns a block without its separators.
    fn removed_from(&self, block: &[u8]) -> Vec<u8> {
        let inner = self.both.as_ref().map_or(block.into(), |both| both.replace_all(block, b""));
        self.end.replace(&self.start.replace(&inner, b""), b"").into_owned()
    }
}

/// Reads some lines.
fn header(from: &mut dyn BufRead, lines: usize) -> io::Result<Blob> {
    let mut bytes = Vec::new();
    for _ in 0..lines {
        from.read_until(b'\n', &mut bytes)?;
    }
    Ok(Blob::Memory(bytes.into()))
}

/// Stream that is cut into blocks.
struct Pipe {
    from: BufReader<Box<dyn Read + Send>>,
    has_ended: bool,
    /// Bytes that were read, and are in no block yet.
    unsent: Bytes,
    block_bytes: u64,
    separators: Separators,
    /// Number of the separators per record, and of the records per block if that is fixed.
    per_record: usize,
    per_block: Option<usize>,
    /// Number of the first bytes of a block in which no separator counts. GNU parallel begins none with an empty record.
    skipped: usize,
}

impl Pipe {
    /// Returns the length of the next block, if enough has been read for it.
    fn cut(&self) -> Option<usize> {
        let skipped = self.skipped.min(self.unsent.len());
        let ends = self.separators.places(&self.unsent[skipped..]).map(|place| skipped + place);
        let mut ends = ends.skip(self.per_record - 1).step_by(self.per_record);
        let rest = Some(self.unsent.len()).filter(|len| self.has_ended && *len > 0);
        match self.per_block {
            Some(count) => ends.nth(count - 1).or(rest),
            None if rest.is_some() && self.per_record > 1 => ends.last().or(rest),
            None if rest.is_some() || (self.unsent.len() as u64) < self.block_bytes => rest,
            None => ends.last(),
        }
    }

    fn next(&mut self) -> io::Result<Option<Bytes>> {
        loop {
            if let Some(len) = self.cut() {
                return Ok(Some(self.unsent.split_to(len)));
            } else if self.has_ended {
                return Ok(None);
            } else if self.unsent.len() as u64 >= self.block_bytes {
                // A record is longer than a block.
                self.block_bytes = (self.block_bytes as f64 * 1.3 + 1.0).ceil() as u64;
            }
            let mut bytes = self.unsent.to_vec();
            let wanted = self.block_bytes - bytes.len() as u64;
            self.has_ended =
                (self.from.by_ref().take(wanted).read_to_end(&mut bytes)? as u64) < wanted;
            self.unsent = bytes.into();
        }
    }
}

fn files(options: &Options) -> impl Iterator<Item = &PathBuf> {
    options.sources.iter().filter_map(|source| match &source.origin {
        Origin::File(path) => Some(path),
        Origin::Words(_) => None,
    })
}

/// Returns the blocks of `--pipe`, each in parts.
pub fn of_pipe(options: &Options) -> Result<Stream<Vec<Blob>>, Fail> {
    let separators = Separators::of(options)?;
    let mut paths: Vec<PathBuf> = files(options).cloned().collect();
    paths.extend(paths.is_empty().then(|| "-".into()));
    let mut all: Stream<Vec<Blob>> = Box::new(std::iter::empty());
    for path in paths {
        let mut from = BufReader::new(open(&path)?);
        let header =
            header(&mut from, options.header_lines()).map_err(|error| unread(&path, &error))?;
        let mut pipe = Pipe {
            from,
            has_ended: false,
            unsent: Bytes::new(),
            block_bytes: if let Some(Block::Bytes(bytes)) = options.block {
                bytes
            } else {
                USUAL_BYTES
            },
            separators: separators.clone(),
            per_record: options.max_lines.unwrap_or(1).max(1),
            per_block: options.max_records,
            skipped: usize::from(
                options.max_records.is_some()
                    && separators.both.is_some()
                    && !options.are_separators_patterns,
            ),
        };
        let remover = options.removes_separators.then(|| separators.clone());
        let blocks = std::iter::from_fn(move || pipe.next().transpose()).map(move |block| {
            let block = block.map_err(|error| unread(&path, &error))?;
            let block =
                remover.as_ref().map_or(block.clone(), |all| all.removed_from(&block).into());
            Ok(vec![header.clone(), Blob::Memory(block)])
        });
        all = Box::new(all.chain(blocks));
    }
    Ok(all)
}

/// Returns the end of the part of a file that has at least the range `least`.
fn end_of_part(whole: &Blob, least: Range<u64>, separators: &Separators) -> io::Result<u64> {
    let mut len = SEARCHED_BYTES;
    while least.end < whole.len() && separators.both.is_some() {
        let bytes = whole.read(least.end, len)?;
        let is_at_start = separators.end.is_match(b"") && separators.start.is_match(&bytes);
        if let Some(place) = is_at_start.then_some(0).or_else(|| separators.places(&bytes).next()) {
            return Ok(least.end + place as u64);
        } else if bytes.len() < len {
            return Ok(whole.len());
        }
        len *= 2;
    }
    Ok(least.end.min(whole.len()))
}

/// Opens a file of `--pipepart`, and returns its header and the rest.
fn header_and_body(path: &Path, lines: usize) -> Result<(Blob, Blob), Fail> {
    let mut file = File::open(path).map_err(|error| unread(path, &error))?;
    let hint = "--pipepart needs a file on a disk; --pipe reads any other";
    let len = file.seek(SeekFrom::End(0)).map_err(|error| cannot("cut", path, error, hint))?;
    let header = file.rewind().and_then(|()| header(&mut BufReader::new(&file), lines));
    let header = header.map_err(|error| unread(path, &error))?;
    let body = Blob::File { file: Arc::new(file), offset: 0, len }.part(header.len(), u64::MAX);
    Ok((header, body))
}

/// Returns the blocks of `--pipepart` for some slots, each in parts.
pub fn of_files(options: &Options, slots: usize) -> Result<Stream<Vec<Blob>>, Fail> {
    let separators = Separators::of(options)?;
    let opened = files(options)
        .map(|path| Ok((path.clone(), header_and_body(path, options.header_lines())?)));
    let opened: Vec<_> = opened.collect::<Result<_, Fail>>()?;
    let total: u64 = opened.iter().map(|(_, (header, body))| header.len() + body.len()).sum();
    let per_slot = |count: u64| total.div_ceil(count.saturating_mul(slots as u64)).max(1);
    let block_bytes = match options.block {
        Some(Block::Bytes(bytes)) => bytes,
        Some(Block::PerSlot(count)) => per_slot(count),
        None => per_slot(PARTS_PER_SLOT),
    };
    Ok(Box::new(opened.into_iter().flat_map(move |(path, (header, body))| {
        let separators = separators.clone();
        let mut start: u64 = 0;
        std::iter::from_fn(move || {
            let least = (start < body.len()).then(|| start..start.saturating_add(block_bytes))?;
            let end = end_of_part(&body, least.clone(), &separators);
            start = *end.as_ref().unwrap_or(&body.len());
            let block =
                end.map(|end| vec![header.clone(), body.part(least.start, end - least.start)]);
            Some(block.map_err(|error| unread(&path, &error)))
        })
    })))
}
