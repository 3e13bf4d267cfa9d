//! Property: for any CSV, FASTA or FASTQ file and any chunk size, the records of the chunks are
//! exactly those of the file. Other crates parse both.

use std::num::NonZeroU64;

use essaim_base::saved::format::Format;
use essaim_jobs::split::{Block, TextSplitter};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::{Config, TestRunner};
use seq_io::fastq::Record as _;

use essaim_test_support::saved::{Person, packed, packers};

/// File with its name, and the separator of its cells if it is a table.
#[derive(Clone, Debug)]
struct File {
    name: &'static str,
    separator: u8,
    text: Vec<u8>,
}

impl File {
    /// Parses the file, or a chunk of it.
    fn records(&self, text: &[u8]) -> Vec<Vec<Vec<u8>>> {
        match self.name {
            "a.csv" => {
                let mut reader = csv::ReaderBuilder::new();
                let reader = reader.delimiter(self.separator).has_headers(false).flexible(true);
                let cells = |row: csv::ByteRecord| row.iter().map(<[u8]>::to_vec).collect();
                reader.from_reader(text).byte_records().map(|row| cells(row.unwrap())).collect()
            }
            "a.fa" => {
                let records = seq_io::fasta::Reader::new(text).into_records().map(Result::unwrap);
                records.map(|record| vec![record.head, record.seq]).collect()
            }
            _ => {
                let records = seq_io::fastq::Reader::new(text).into_records().map(Result::unwrap);
                records.map(|it| [it.head(), it.seq(), it.qual()].map(Vec::from).into()).collect()
            }
        }
    }

    fn check(&self, chunks: &[impl AsRef<[u8]>]) {
        let records: Vec<_> = chunks.iter().flat_map(|it| self.records(it.as_ref())).collect();
        assert_eq!(records, self.records(&self.text));
        assert_eq!(chunks.iter().flat_map(AsRef::as_ref).copied().collect::<Vec<_>>(), self.text);
    }
}

fn table() -> impl Strategy<Value = File> {
    let rows = vec(vec("[ab é,;|\t\"\r\n]{0,6}", 1..4), 1..30);
    (rows, select(&b",;|\t"[..]), any::<[bool; 3]>()).prop_map(
        |(rows, separator, [all, crlf, mark])| {
            let mut writer = csv::WriterBuilder::new();
            writer.delimiter(separator).flexible(true);
            writer.quote_style(if all {
                csv::QuoteStyle::Always
            } else {
                csv::QuoteStyle::Necessary
            });
            writer.terminator(if crlf {
                csv::Terminator::CRLF
            } else {
                csv::Terminator::Any(b'\n')
            });
            let mut writer = writer.from_writer(Vec::from(if mark { "\u{feff}" } else { "" }));
            rows.iter().for_each(|row| writer.write_record(row).unwrap());
            File { name: "a.csv", separator, text: writer.into_inner().unwrap() }
        },
    )
}

fn sequences() -> impl Strategy<Value = File> {
    let fasta = vec(">[a>@+ ]{0,5}\n([ACGT]{1,8}\n){0,4}", 1..30).prop_map(|all| ("a.fa", all));
    let read = (1..8_usize, "[a>@+ ]{0,5}", "[@+>I]{8}").prop_map(|(len, name, quality)| {
        format!("@{name}\n{}\n+\n{}\n", "A".repeat(len), &quality[..len])
    });
    let fastq = vec(read, 1..30).prop_map(|all| ("a.fq", all));
    (prop_oneof![fasta, fastq], select(&["\n", "\r\n"][..])).prop_map(|((name, records), end)| {
        File { name, separator: 0, text: records.concat().replace('\n', end).into() }
    })
}

fn file() -> impl Strategy<Value = File> {
    prop_oneof![table(), sequences()]
}

proptest! {
    #![proptest_config(Config { cases: 3_000, failure_persistence: None, ..Config::default() })]

    #[test]
    fn the_splitter_cuts_only_between_records(file in file(), size in 1..80_u64, by_lines: bool, piece in 1..40_usize) {
        let (text, size) = (&file.text, NonZeroU64::new(size).unwrap());
        let records = Format::of(file.name.as_ref(), text).records(text);
        let block = if by_lines { Block::Items(size) } else { Block::Bytes(size) };
        let mut splitter = TextSplitter::of(&records, block, u64::MAX);
        let mut ends: Vec<u64> = text.chunks(piece).flat_map(|it| splitter.push(it).unwrap()).collect();
        ends.extend(splitter.finish());
        let chunk = |(start, end): (&u64, &u64)| &text[*start as usize..*end as usize];
        let chunks: Vec<&[u8]> = [0].iter().chain(&ends).zip(&ends).map(chunk).collect();
        file.check(&chunks);
        if block == Block::Bytes(NonZeroU64::MIN) {
            assert_eq!(chunks.len(), file.records(text).len());
        }
    }
}

#[test]
fn the_command_gives_the_program_whole_records_of_any_file() {
    let person = Person::new();
    let packers = packers();
    let config =
        Config { cases: 48, max_shrink_iters: 50, failure_persistence: None, ..Config::default() };
    let cases = (file(), 1..200_u64, proptest::option::weighted(0.8, any::<Index>()));
    let checked = TestRunner::new(config).run(&cases, |(file, block, packer)| {
        let pack = |packer: Index| packed(packer.get::<&str>(&packers), &file.text);
        person.save(file.name, packer.map_or_else(|| file.text.clone(), pack));
        file.check(&person.chunks(&format!("--block {block} --header 0 {}", file.name), ""));
        Ok(())
    });
    checked.unwrap();
}
