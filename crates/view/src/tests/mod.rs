//! An author with a project, a home folder full of secrets, and a worker that asks and returns what it likes.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

mod asking;
mod learning;
pub(crate) mod returning;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use essaim_jobs::{BlobId, BlobRef, JobId};
use essaim_os::file::{Attributes, symlink};
use tempfile::TempDir;

use crate::journal::JournaledRun;
use crate::source::{Lender, Source};
use crate::survey::Survey;
use crate::wire::{Content, Fact, Question, Refusal};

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

struct Nothing;

impl Lender for Nothing {
    fn name(&self, _: &Arc<File>, len: u64) -> io::Result<BlobRef> {
        Ok(BlobRef { id: RUN, len })
    }

    fn lend(&self, _: BlobRef, _: Arc<File>) {}
}

struct Author {
    _folder: TempDir,
    home: PathBuf,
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
        Author { _folder: folder, home }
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
            folder: self.home.join(folder).canonicalize().unwrap(),
            variables: variables.map(|(name, value)| (name.into(), value.into())).into(),
            words: words.iter().map(|word| (*word).to_owned()).collect(),
            served: served.iter().map(|name| self.path(name)).collect(),
            software: Vec::new(),
        };
        let home = self.path("work/node-home");
        crate::journal::Journal::of_run(&home, RUN).remove();
        let run = survey.begin(&home, RUN).unwrap();
        (
            run,
            Source::open(&home, RUN, JobId([1; 32]), true, Arc::default(), Arc::new(Nothing))
                .unwrap(),
        )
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

/// Asks for a file, with the attributes that a worker could have guessed.
fn read(source: &Source, path: &Path) -> Result<String, Refusal> {
    let attributes = Attributes::of(&fs::metadata(path).unwrap()).unwrap();
    let is_content = |fact: &Fact| matches!(fact, Fact::Content(..));
    match source.answer(&Question::Read(path.into(), attributes))?.0.into_iter().find(is_content) {
        Some(Fact::Content(.., Content::Inline(bytes))) => {
            Ok(String::from_utf8(bytes.into()).unwrap())
        }
        other => panic!("{other:?}"),
    }
}
