//! A hostile worker at the door of its author's node.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use essaim_base::blob::Blob;
use essaim_jobs::archive::{ArchiveEntry, Index};
use essaim_jobs::as_here::{CHANGED, TRANSACTION};
use essaim_jobs::output::to_tail;
use essaim_jobs::{BlobId, ChunkIndex, FailureNote, JobId, NodeId, decode, encode};
use essaim_os::file::Attributes;
use essaim_view::changes::{Base, Changes, Edit, Extents, Transaction};
use essaim_view::reason::Reason;
use essaim_view::survey::Survey;
use essaim_view::wire::{ANSWER_BYTES, Answer, Inquiry, Piece, Question, Raw, Refusal};
use tempfile::TempDir;

use super::{Recourse, Served, Settled, Settling, Views};

const JOB: JobId = JobId([1; 32]);
const CHUNK: ChunkIndex = ChunkIndex(0);
const HOLDER: NodeId = NodeId([2; 32]);
const FILES: [&str; 5] =
    ["work/log", ".ssh/id_ed25519", "Documents/tax.txt", "data/table", ".bashrc"];

struct Author {
    views: Arc<Views>,
    served: Served,
    home: PathBuf,
    _folder: TempDir,
}

impl Author {
    fn new() -> Author {
        let folder = TempDir::with_prefix("author").unwrap();
        let [home, of_node] =
            ["ada", "node"].map(|name| folder.path().canonicalize().unwrap().join(name));
        for path in FILES.map(|name| home.join(name)) {
            fs::create_dir_all(path.parent().unwrap())
                .and_then(|()| fs::write(path, "mine"))
                .unwrap();
        }
        let survey = Survey {
            folder: home.join("work"),
            variables: vec![("HOME".into(), (&home).into())],
            ..Survey::default()
        };
        let run = BlobId([7; 32]);
        survey.begin(&of_node, run).unwrap();
        let views = Views::new(of_node);
        let served =
            views.serve(run, JOB, None, Recourse { can_run_here: true, ..Recourse::default() });
        Author { views, served, home, _folder: folder }
    }

    fn ask(&self, peer: NodeId, question: Question) -> Answer {
        let inquiry = encode(&Inquiry { question, job: JOB, chunk: CHUNK, room: 0 });
        decode(&self.views.answer_peer(peer, &inquiry, |_, _| Some(peer == HOLDER)), ANSWER_BYTES)
            .unwrap()
    }

    fn readable(&self, peer: NodeId) -> Vec<&'static str> {
        let read = |path: PathBuf| {
            self.ask(peer, Question::Read(Piece::at(&path, Attributes::at(&path).unwrap(), 0)))
        };
        FILES.into_iter().filter(|name| read(self.home.join(name)).is_ok()).collect()
    }

    /// Settles a chunk that has appended `evil` to some files, and has perhaps a doubt. Returns its failure.
    fn settle(&self, names: &[&str], doubt: Option<Reason>) -> Option<FailureNote> {
        let append = |name| {
            let path = (&self.home.join(name)).into();
            Edit {
                path,
                is_folder: false,
                content: Some(Extents::whole(4)),
                base: Base::All,
                mode: None,
                time: None,
            }
        };
        let changes = Changes { edits: names.iter().map(append).collect(), ..Changes::default() };
        let transaction = encode(&Transaction { changes, doubt, ..Transaction::default() });
        let files = (0..names.len()).map(|index| (format!("{CHANGED}{index}"), 4));
        let entries = files.chain([(TRANSACTION.to_owned(), transaction.len() as u64)]);
        let index = Index(
            entries
                .map(|(path, len)| ArchiveEntry { path: path.try_into().unwrap(), len })
                .collect(),
        );
        let output =
            [b"evil".repeat(names.len()), transaction, index.to_end(), to_tail(0)].concat();
        match Settling::begin(&self.served.0, CHUNK, Some(NodeId([1; 32])), None)
            .settle(Blob::Memory(output.into()), &|| true)
            .unwrap()
        {
            Settled::Rejected(note) => Some(note),
            Settled::Done(_) | Settled::Unwanted => None,
        }
    }

    fn texts(&self) -> [String; 5] {
        FILES.map(|name| fs::read_to_string(self.home.join(name)).unwrap())
    }
}

#[test]
fn only_a_peer_that_holds_a_chunk_is_served() {
    let author = Author::new();
    let stranger = NodeId([3; 32]);
    assert_eq!([author.readable(HOLDER), author.readable(stranger)], [vec!["work/log"], vec![]]);
    assert!(author.ask(stranger, Question::Enter(None, Raw::default())).is_err());
}

#[test]
fn feigned_misses_drop_a_chunk_and_bring_its_worker_nothing() {
    let author = Author::new();
    let names = [".ssh", ".ssh/id_ed25519", "Documents", "Documents/tax.txt", "data", "data/table"];
    for path in names.map(|name| author.home.join(name)) {
        for doubt in [Reason::Missed((&path).into()), Reason::Wrote((&path).into())] {
            assert!(
                author.settle(&["work/log"], Some(doubt)).is_some_and(|note| !note.deterministic)
            );
        }
    }
    assert_eq!(
        (author.readable(HOLDER), author.texts()),
        (vec!["work/log"], ["mine"; 5].map(String::from))
    );
}

#[test]
fn a_change_of_the_shells_settings_drops_a_chunk_with_all_its_changes() {
    let author = Author::new();
    assert!(author.settle(&["work/log", ".bashrc"], None).unwrap().message.contains(".bashrc"));
    assert_eq!(author.texts(), ["mine"; 5]);
}

#[test]
fn a_chunk_is_committed_once_however_often_its_output_comes() {
    let author = Author::new();
    assert_eq!(
        [author.settle(&["work/log"], None), author.settle(&["work/log"], None)],
        [None, None]
    );
    assert_eq!(author.texts()[0], "mineevil");
    assert!(author.served.0.answer_own(CHUNK, &Question::Enter(None, Raw::default())).is_err());
}

#[test]
fn a_chunk_that_has_connected_does_not_begin_again_after_its_host_is_lost() {
    let author = Author::new();
    let enter = Question::Enter(None, Raw::default());
    author.ask(HOLDER, enter.clone()).and_then(|_| author.ask(HOLDER, Question::Connect)).unwrap();
    let repeated = Err(Refusal::Dropped(Reason::Repeated));
    assert_eq!(
        [author.served.0.answer_own(CHUNK, &enter), author.ask(HOLDER, enter)],
        [repeated.clone(), repeated]
    );
}

#[test]
fn a_question_waits_for_a_job_that_is_not_open_yet() {
    let author = Author::new();
    let question = Question::Connect;
    let inquiry = encode(&Inquiry { question, job: JobId([99; 32]), chunk: CHUNK, room: 0 });
    let answers = [None, Some(true)].map(|holds| {
        let answer = author.views.answer_peer(HOLDER, &inquiry, |_, _| holds);
        decode::<Answer>(&answer, ANSWER_BYTES).unwrap()
    });
    assert_eq!(answers, [Err(Refusal::Later), Err(Refusal::NoRun)]);
}
