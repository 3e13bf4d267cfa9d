//! An author with a project, a home folder full of secrets, and a worker that asks and returns what it likes.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

mod ahead;
mod asking;
mod learning;
pub(crate) mod returning;
#[path = "../../../../tests/support/src/skip.rs"]
mod skip;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use essaim_jobs::{BlobId, ChunkIndex, JobId, NodeId};
use essaim_os::file::{Attributes, symlink};
use tempfile::TempDir;

use crate::journal::JournaledRun;
use crate::source::{Asker, Memory, Source};
use crate::survey::Survey;
use crate::wire::{Answer, Content, Fact, Offer, Piece, Question, ROOM_BYTES, Refusal};

const RUN: BlobId = BlobId([7; 32]);
/// Files of the author, from the home folder on. Each has its path as its content, unless it has another.
const FILES: [(&str, &str); 22] = [
    ("work/.git/config", "[core]"),
    ("work/.git/hooks/pre-commit", ""),
    ("work/src/a.txt", ""),
    ("work/.env", ""),
    ("work/.env.example", ""),
    ("work/deploy/.ssh/config", ""),
    ("work/deploy/server.pem", "-----BEGIN EC PRIVATE KEY-----\nAAAA\n"),
    ("work/lab.txt", "essaim1-lab-aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa\n"),
    ("work/node-home/notes", ""),
    (".ssh/id_ed25519", ""),
    (".bashrc", ""),
    (".cache/huggingface/token", ""),
    (".cache/huggingface/hub/model", ""),
    ("diary.txt", ""),
    ("Documents/tax.txt", ""),
    ("linked/table", ""),
    ("data/ref.fa", ""),
    ("data/ref.fa.bwt", ""),
    ("data/other.fa", ""),
    ("tools/bin/tool", ""),
    ("tools/share/table", ""),
    ("tools/credentials.toml", ""),
];

struct Author {
    _folder: TempDir,
    home: PathBuf,
    memory: Arc<Memory>,
    /// Paths that each run may read, as Python's may the folder of its script.
    private: Vec<PathBuf>,
}

impl Author {
    fn new() -> Author {
        let folder = tempfile::Builder::new().prefix("author").tempdir().unwrap();
        let home = folder.path().canonicalize().unwrap().join("ada");
        for (name, content) in FILES {
            let path = home.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, if content.is_empty() { name } else { content }).unwrap();
        }
        symlink("../.ssh", home.join("work/keys")).unwrap();
        symlink("../linked", home.join("work/data")).unwrap();
        Author { _folder: folder, home, memory: Arc::default(), private: Vec::new() }
    }

    fn path(&self, name: &str) -> PathBuf {
        format!("{}/{name}", self.home.display()).into()
    }

    /// Begins a run in a folder.
    fn begin_in(&self, folder: &str, words: &[&str], served: &[&str]) -> (JournaledRun, Source) {
        let variables = [
            ("HOME", self.home.clone()),
            ("PATH", self.path("tools/bin")),
            ("API_TOKEN", "secret".into()),
        ];
        let survey = Survey {
            is_elsewhere: false,
            origin: None,
            private: self.private.clone(),
            is_narrowed: false,
            folder: self.home.join(folder).canonicalize().unwrap(),
            variables: variables.map(|(name, value)| (name.into(), value.into())).into(),
            words: words.iter().map(|word| (*word).to_owned()).collect(),
            served: served.iter().map(|name| self.path(name)).collect(),
            named: Vec::new(),
            software: Vec::new(),
        };
        let home = self.path("work/node-home");
        crate::journal::Journal::of_run(&home, RUN).remove();
        let run = survey.begin(&home, RUN).unwrap();
        (run, Source::open(&home, RUN, JobId([1; 32]), true, Arc::clone(&self.memory)).unwrap())
    }

    fn begin(&self, words: &[&str]) -> (JournaledRun, Source) {
        self.begin_in("work/src", words, &[])
    }

    /// Returns the names of [`FILES`] that a worker can read.
    fn readable(&self, source: &Source) -> Vec<&'static str> {
        FILES
            .map(|(name, _)| name)
            .into_iter()
            .filter(|name| read(source, &self.path(name)).is_ok())
            .collect()
    }
}

/// Returns all entries below a folder, with their contents, except the node's own.
pub(crate) fn state(folder: &Path) -> BTreeMap<PathBuf, String> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_symlink() {
            all.insert(path.clone(), format!("{:?}", fs::read_link(path)));
        } else if !path.is_dir() {
            all.insert(path.clone(), fs::read_to_string(path).unwrap());
        } else if !["views", "unsaved", "learned"].iter().any(|name| path.ends_with(name)) {
            all.extend(state(&path));
            all.insert(path, String::new());
        }
    }
    all
}

/// Asks as a chunk that takes all guesses.
fn ask(source: &Source, question: &Question) -> Answer {
    source.answer(Asker { host: NodeId([2; 32]), chunk: ChunkIndex(0), room: ROOM_BYTES }, question)
}

/// Asks for a file, with the attributes that a worker could have guessed.
fn read(source: &Source, path: &Path) -> Result<String, Refusal> {
    let piece = Piece::at(path, Attributes::of(&fs::metadata(path).unwrap()).unwrap(), 0);
    let named = ask(source, &Question::Name(vec![piece.clone()]))?;
    let pieces = vec![(piece.clone(), RUN)];
    let fetched = ask(source, &Question::Fetch { pieces, shunned: Vec::new() });
    let read = ask(source, &Question::Read(piece));
    assert_eq!([!named.0.is_empty(), fetched.is_ok()], [read.is_ok(); 2], "{path:?}");
    match read.and(fetched)?.0.remove(0) {
        Fact::Piece(Offer { content: Content::Bytes(bytes), .. }) => {
            Ok(String::from_utf8(bytes.into()).unwrap())
        }
        other => panic!("{other:?}"),
    }
}
