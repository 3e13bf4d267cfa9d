//! Generated tables, sequences and JSON, with comments, long cells and odd first records. A parser finds the same
//! records in the chunks as in the whole text, or essaim has said why not.

use std::fs;

use essaim_test_support::cases::seeds;
use essaim_test_support::saved::Person;
use fastrand::Rng;
use serde_json::{Value, json};

/// Length of a long cell, sequence or comment. It exceeds the first sample of a text.
const LONG: usize = 70_000;

#[derive(Clone, Copy, Debug)]
enum Kind {
    Table { separator: char, has_heading: bool },
    Fasta,
    Fastq,
    Json { is_indented: bool },
}

struct Case {
    kind: Kind,
    name: String,
    /// Byte order mark and comments above the first record.
    top: String,
    body: String,
}

fn pick<T: Copy>(rng: &mut Rng, all: &[T]) -> T {
    all[rng.usize(..all.len())]
}

/// Returns a short piece of text, repeated to a great length in one of `odds` calls.
fn piece(rng: &mut Rng, all: &[&str], odds: usize) -> String {
    let piece = pick(rng, all);
    piece.repeat(if rng.usize(..odds) == 0 { LONG / piece.len().max(1) } else { 1 })
}

fn table(rng: &mut Rng, separator: char, has_heading: bool) -> String {
    let cells = ["word", "", "a, b", "x; y, z\n", "a\tb|c\n", "5\" disk", "\n>a\n@b", "{\n"];
    let names = &["id", "text", "note", "more"][..rng.usize(1..=4)];
    let mut writer = csv::WriterBuilder::new().delimiter(separator as u8).from_writer(Vec::new());
    if has_heading {
        writer.write_record(names).unwrap();
    }
    for number in 0..rng.usize(2..12) {
        let mut row: Vec<String> = names.iter().map(|_| piece(rng, &cells, 12)).collect();
        if row.len() > 1 {
            row[0] = number.to_string();
        }
        writer.write_record(row).unwrap();
    }
    String::from_utf8(writer.into_inner().unwrap()).unwrap()
}

fn sequences(rng: &mut Rng, has_quality: bool) -> String {
    let width = pick(rng, &[4, 60, usize::MAX]);
    let wrapped = |text: &str| {
        let lines: Vec<_> = text.as_bytes().chunks(width).map(String::from_utf8_lossy).collect();
        lines.join("\n")
    };
    let mut text = String::new();
    for number in 0..rng.usize(2..12) {
        let name = piece(rng, &["read", "a, b", "sp|P1|X", "x\ty", "\"odd", "SQ\t"], 20);
        let letters = piece(rng, &["ACGTACGTAC", "acgtn-", "MKV*", "A", ""], 10);
        let letters = if number == 1 { letters + "AC" } else { letters };
        let quality = pick(rng, &["I", "@", "+", ">", "\"", "#", ";", ","]).repeat(letters.len());
        text += &match has_quality {
            true => format!("@{name}\n{}\n+\n{}\n", wrapped(&letters), wrapped(&quality)),
            false => format!(">{name}\n{}\n", wrapped(&letters)),
        };
    }
    text
}

fn values(rng: &mut Rng, is_indented: bool) -> String {
    let mut text = String::new();
    for number in 0..rng.usize(2..12) {
        let cell = piece(rng, &["word", "a,\"b", ",", "\n"], 10);
        let all =
            [json!({ "id": number, "text": cell }), json!([number, cell]), json!({}), json!(cell)];
        let value = &all[rng.usize(..all.len())];
        text += &if is_indented { format!("{value:#}\n") } else { format!("{value}\n") };
    }
    text
}

impl Case {
    fn new(rng: &mut Rng) -> Case {
        let separator = pick(rng, &[',', ';', '\t', '|']);
        let table_kind = Kind::Table { separator, has_heading: rng.bool() };
        let json_kind = Kind::Json { is_indented: rng.bool() };
        let kind = pick(rng, &[table_kind, table_kind, Kind::Fasta, Kind::Fastq, json_kind]);
        let (extension, own_comment, body) = match kind {
            Kind::Table { has_heading, .. } => ("csv", "#\n", table(rng, separator, has_heading)),
            Kind::Fasta => ("fasta", ";old\n", sequences(rng, false)),
            Kind::Fastq => ("fq", "#\n", sequences(rng, true)),
            Kind::Json { is_indented } => ("json", "// note\n", values(rng, is_indented)),
        };
        let mut top = pick(rng, &["", "", "", "\u{feff}"]).to_owned();
        if rng.bool() {
            let comments = ["# exported on 3 March\n", "# by a, b; c\n", "##made=1\n", own_comment];
            top += &piece(rng, &comments, 6);
            top += pick(rng, &["", "", "\n"]);
        } else if matches!(kind, Kind::Fasta | Kind::Fastq) && rng.bool() {
            top += "Exported on 3 March\n";
        }
        let line_end = pick(rng, &["\n", "\n", "\r\n"]);
        Case {
            kind,
            name: if rng.bool() { format!("input.{extension}") } else { "input".to_owned() },
            top: top.replace('\n', line_end),
            body: body.replace('\n', line_end),
        }
    }

    /// Returns the records of a text, or `None` if it is malformed.
    fn parse(&self, text: &str) -> Option<Vec<String>> {
        match self.kind {
            Kind::Table { separator, .. } => {
                let mut reader = csv::ReaderBuilder::new();
                reader.delimiter(separator as u8).has_headers(false);
                let rows = reader.from_reader(text.as_bytes()).into_records();
                rows.map(|row| Some(Vec::from_iter(&row.ok()?).join("\0"))).collect()
            }
            Kind::Fasta => {
                let mut reader = seq_io::fasta::Reader::new(text.as_bytes());
                reader.records().map(|record| Some(format!("{:?}", record.ok()?))).collect()
            }
            Kind::Fastq => reads(text),
            Kind::Json { .. } => {
                let values = serde_json::Deserializer::from_str(text).into_iter::<Value>();
                values.map(|value| Some(value.ok()?.to_string())).collect()
            }
        }
    }

    /// Cuts the text, and returns what is wrong with its chunks.
    fn fault(&self, size: &str) -> Option<String> {
        let person = Person::new();
        person.save(&self.name, [self.top.as_str(), &self.body].concat());
        let has_heading = matches!(self.kind, Kind::Table { has_heading: true, .. });
        let header = if has_heading { ":" } else { "0" };
        let line = format!("--results out --header {header} {size} @through {}", self.name);
        let ran = person.run(&line, "");
        let is_excused = match self.kind {
            Kind::Json { is_indented } => is_indented && ran.stderr.contains("JSON over several"),
            _ => self.top.contains('\n') && ran.stderr.contains("the whole heading"),
        };
        if is_excused {
            return None;
        } else if ran.status != 0 {
            return Some(ran.stderr);
        }
        let files = fs::read_dir(person.0.dir.path().join("out")).unwrap();
        let mut files: Vec<_> = files.map(|file| file.unwrap().path()).collect();
        files.sort();
        let mut expected = self.parse(&self.body).unwrap();
        let heading = has_heading.then(|| expected.remove(0));
        let mut found = Vec::new();
        let mut top_left = self.top.len();
        for file in files {
            let chunk = fs::read_to_string(file).unwrap();
            let skipped = top_left.min(chunk.len());
            if !has_heading {
                top_left -= skipped;
            }
            let Some(records) = self.parse(&chunk[skipped..]) else {
                return Some(format!("a chunk is malformed\n{}", ran.stderr));
            };
            if has_heading && records.first() != heading.as_ref() {
                return Some(format!("a chunk lacks the heading\n{}", ran.stderr));
            }
            found.extend(records.into_iter().skip(has_heading.into()));
        }
        (found != expected).then(|| format!("the chunks have other records\n{}", ran.stderr))
    }
}

/// Parses FASTQ whose sequences may have several lines.
fn reads(text: &str) -> Option<Vec<String>> {
    let mut lines = text.lines();
    let mut records = Vec::new();
    while let Some(name) = lines.next() {
        let letters: String = lines.by_ref().take_while(|line| *line != "+").collect();
        let mut quality = lines.next()?.to_owned();
        while quality.len() < letters.len() {
            quality += lines.next()?;
        }
        records.push([name.strip_prefix('@')?, &letters, &quality].join("\n"));
    }
    Some(records)
}

#[test]
fn the_chunks_of_generated_texts_have_the_records_that_a_parser_finds() {
    let mut faults = Vec::new();
    for seed in seeds(40) {
        let mut rng = Rng::with_seed(seed);
        let case = Case::new(&mut rng);
        let is_long = case.top.len() + case.body.len() > LONG / 2;
        let small = pick(&mut rng, &["--lines 1", "--lines 3", "--block 20"]);
        if let Some(fault) = case.fault(if is_long { "--block 9000" } else { small }) {
            let Case { kind, name, top, body } = case;
            let shown = format!("{top:.30}…{body:.80}");
            faults.push(format!("ESSAIM_SEED={seed}: {name}, {kind:?}, {shown:?}: {fault}"));
        }
    }
    assert!(faults.is_empty(), "{} faults:\n{}", faults.len(), faults.join("\n"));
}
