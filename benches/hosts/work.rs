//! Jobs of the lab: their programs, their inputs, and the test of their outputs.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use essaim_test_support::root;

use crate::item;

/// Number of different words in the text whose words are counted.
const VOCABULARY: u32 = 100_000;
/// Number of items of a job that are computed again to test its output.
const SAMPLE: usize = 20;

/// Work that a job does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Items of a millisecond each, with bytes of input and of output per item. Without bytes of
    /// input, the input is a range.
    Items { count: u64, input: usize, output: usize },
    /// Word count of a text of the given length.
    Words { bytes: usize },
}

/// Work whose files exist.
#[derive(Debug)]
pub struct Job {
    pub work: Work,
    /// Program, input and arguments for `essaim run`.
    pub words: Vec<OsString>,
    /// Number of words in the input of a word count.
    total: u64,
}

/// Returns the folder of the compiled programs.
fn programs() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("hosts")
}

/// Compiles the programs of all jobs.
pub fn compile() {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--quiet", "--release", "--package", "wordcount", "--target-dir"]);
    cargo.arg(programs());
    let mut rustc = Command::new("rustc");
    rustc.args(["--edition", "2024", "-O", "-Cstrip=symbols", "benches/hosts/guest.rs", "-o"]);
    rustc.arg(programs().join("guest.wasm"));
    for mut command in [cargo, rustc] {
        let status = command.args(["--target", "wasm32-wasip1"]).current_dir(root()).status();
        assert!(status.unwrap().success(), "hint: rustup target add wasm32-wasip1");
    }
}

impl Job {
    /// Writes the input of the work into `folder`.
    pub fn new(work: Work, folder: &Path) -> Job {
        let file = folder.join("input");
        match work {
            Work::Items { count, input, output } => {
                let items = if input == 0 {
                    format!("0..{count}").into()
                } else {
                    let lines = (0..count).flat_map(|number| item::line(number, number + 1, input));
                    fs::write(&file, lines.collect::<Vec<u8>>()).unwrap();
                    file.into()
                };
                let program = programs().join("guest.wasm").into();
                let words = vec![program, items, "--".into(), output.to_string().into()];
                Job { work, words, total: 0 }
            }
            Work::Words { bytes } => {
                let text = essaim_bench::zipf_text(bytes, VOCABULARY);
                fs::write(&file, &text).unwrap();
                let total = text.iter().filter(|byte| byte.is_ascii_whitespace()).count() as u64;
                let program = programs().join("wasm32-wasip1/release/wordcount.wasm");
                Job { work, words: vec![program.into(), file.into()], total }
            }
        }
    }

    /// True if `lines` are the job's output. Each item must be there in order, and a sample of them
    /// must have the right results. The counts of words must add up.
    pub fn is_right(&self, lines: &[&str]) -> bool {
        match self.work {
            Work::Items { count, output, .. } => {
                let items = lines.iter().map(|line| line.split(' ').next()?.parse().ok());
                let mut sample = (0..).zip(lines).step_by(lines.len() / SAMPLE + 1);
                items.eq((0..count).map(Some))
                    && sample.all(|(number, line)| {
                        item::compute(number, output).strip_suffix(b"\n") == Some(line.as_bytes())
                    })
            }
            Work::Words { .. } => {
                let counts = lines.iter().map(|line| line.split_once('\t')?.1.parse::<u64>().ok());
                counts.sum::<Option<u64>>() == Some(self.total)
            }
        }
    }
}
