//! Files in the forms in which people save them, and a person who runs jobs on them.

use std::path::PathBuf;
use std::process::Command;

use crate::{Ran, World, cannot_run, guest, run};

/// Person who runs jobs alone, in one folder and with one home.
#[derive(Debug)]
pub struct Person(pub World);

impl Person {
    #[allow(clippy::new_without_default, reason = "it creates a folder")]
    pub fn new() -> Person {
        Person(World::new("saved"))
    }

    pub fn save(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        self.0.file(name, content)
    }

    /// Returns `essaim run` with the words of `line`. A word such as `@echo` is a test program.
    pub fn command(&self, line: &str) -> Command {
        let mut command = self.0.at(&self.0.dir.path().join("home"), "run");
        command.current_dir(self.0.dir.path()).args(["--cpus", "1"]);
        for word in line.split(' ') {
            command.arg(word.strip_prefix('@').map_or(word.into(), guest));
        }
        command
    }

    pub fn run(&self, line: &str, input: impl AsRef<[u8]>) -> Ran {
        run(&mut self.command(line), input.as_ref())
    }

    /// Returns the output and the messages of a run that succeeds.
    #[track_caller]
    pub fn told(&self, line: &str) -> (String, String) {
        let Ran { stdout, stderr, .. } = self.run(line, "").well();
        (String::from_utf8(stdout).unwrap(), stderr)
    }

    /// Returns the output of a run that succeeds without a warning.
    #[track_caller]
    pub fn prints(&self, line: &str) -> String {
        let (output, messages) = self.told(line);
        assert!(!messages.contains("hint:"), "{line}: {messages}");
        output
    }

    /// Checks that a run succeeds with a warning that has all of `words`. Returns its output.
    #[track_caller]
    pub fn is_warned(&self, line: &str, words: &[&str]) -> String {
        let (output, messages) = self.told(line);
        for word in words.iter().chain(&["hint:"]) {
            assert!(messages.contains(word), "{word:?} is not in:\n{messages}");
        }
        output
    }

    #[track_caller]
    pub fn is_refused(&self, line: &str, words: &[&str]) {
        crate::refused(&mut self.command(line), 2, words);
    }

    /// Checks that a run is refused with all of `words`, and returns its output with `--verbatim`.
    #[track_caller]
    pub fn is_doubted(&self, line: &str, words: &[&str]) -> String {
        self.is_refused(line, &[words, &["--verbatim"]].concat());
        self.prints(&format!("--verbatim {line}"))
    }

    /// Returns the inputs of the chunks of a run, in order.
    #[track_caller]
    pub fn chunks(&self, line: &str, input: impl AsRef<[u8]>) -> Vec<Vec<u8>> {
        let results = tempfile::tempdir().unwrap();
        self.run(&format!("--results {} @through {line}", results.path().display()), input).well();
        let files = std::fs::read_dir(results.path()).unwrap();
        let mut files: Vec<_> = files.map(|file| file.unwrap().path()).collect();
        files.sort();
        files.iter().map(|file| std::fs::read(file).unwrap()).collect()
    }
}

/// Returns a text with each line end, mark and encoding with which editors save it.
pub fn forms(clean: &str) -> Vec<Vec<u8>> {
    let windows = clean.replace('\n', "\r\n");
    let wide =
        |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
    vec![
        clean.into(),
        clean.trim_end().into(),
        clean.replace('\n', "\r").into(),
        format!("\u{feff}{windows}").into(),
        wide(&format!("\u{feff}{windows}"), u16::to_le_bytes),
        wide(&format!("\u{feff}{clean}"), u16::to_be_bytes),
    ]
}

/// Returns the commands for compressing files that this machine has.
pub fn packers() -> Vec<&'static str> {
    let exists = |name: &&str| {
        let found = Command::new(name).arg("--help").output();
        found.inspect_err(|_| cannot_run(format!("there is no {name}"))).is_ok()
    };
    ["gzip", "bgzip", "zstd", "bzip2", "xz"].into_iter().filter(exists).collect()
}

pub fn packed(packer: &str, content: impl AsRef<[u8]>) -> Vec<u8> {
    run(Command::new(packer).arg("-c"), content.as_ref()).well().stdout
}
