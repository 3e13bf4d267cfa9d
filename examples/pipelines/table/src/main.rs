//! The steps of `table.sh` as an ordinary Rust program, which the Makefile builds for WebAssembly.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::error::Error;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, BufWriter, Write};

type Done = Result<(), Box<dyn Error>>;

/// Number of all keys.
const KEYS: usize = 1_000_000;

fn main() -> Done {
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [verb, part, prefix, ranges] if verb == "split" => split(part, prefix, ranges.parse()?),
        [verb, range, pieces @ ..] if verb == "merge" => merge(range, pieces),
        [verb, range, groups] if verb == "group" => group(range, groups),
        _ => {
            Err("usage: table split PART PREFIX RANGES | merge RANGE PIECE... | group RANGE GROUPS"
                .into())
        }
    }
}

/// Sorts a part, and writes one piece for each range of keys.
fn split(part: &str, prefix: &str, ranges: usize) -> Done {
    let text = fs::read_to_string(part)?;
    let mut rows: Vec<&str> = text.lines().collect();
    rows.sort_unstable();
    let create = |range| File::create(format!("{prefix}.{range}")).map(BufWriter::new);
    let mut pieces: Vec<_> = (0..ranges).map(create).collect::<Result<_, _>>()?;
    for row in rows {
        let key: usize = row.split('\t').next().unwrap_or_default().parse()?;
        writeln!(pieces[key * ranges / KEYS], "{row}")?;
    }
    Ok(pieces.iter_mut().try_for_each(Write::flush)?)
}

/// Merges sorted pieces.
fn merge(range: &str, pieces: &[String]) -> Done {
    let open = |piece| File::open(piece).map(|file| BufReader::new(file).lines());
    let mut pieces: Vec<_> = pieces.iter().map(open).collect::<Result<_, _>>()?;
    let mut to = BufWriter::new(File::create(range)?);
    let mut heads = BinaryHeap::new();
    for (at, piece) in pieces.iter_mut().enumerate() {
        heads.extend(piece.next().transpose()?.map(|row| Reverse((row, at))));
    }
    while let Some(Reverse((row, at))) = heads.pop() {
        writeln!(to, "{row}")?;
        heads.extend(pieces[at].next().transpose()?.map(|row| Reverse((row, at))));
    }
    Ok(to.flush()?)
}

/// Writes the number and the sum of the rows of each key in a sorted range.
fn group(range: &str, groups: &str) -> Done {
    let mut to = BufWriter::new(File::create(groups)?);
    let mut open = None::<(String, u64, u64)>;
    for row in BufReader::new(File::open(range)?).lines() {
        let row = row?;
        let mut cells = row.split('\t');
        let key = cells.next().unwrap_or_default();
        let number = cells.next().unwrap_or_default();
        if let Some((key, rows, sum)) = open.take_if(|(other, ..)| other != key) {
            writeln!(to, "{key}\t{rows}\t{sum}")?;
        }
        let (_, rows, sum) = open.get_or_insert_with(|| (key.to_owned(), 0, 0));
        (*rows, *sum) = (*rows + 1, *sum + number.parse::<u64>()?);
    }
    if let Some((key, rows, sum)) = open {
        writeln!(to, "{key}\t{rows}\t{sum}")?;
    }
    Ok(to.flush()?)
}
