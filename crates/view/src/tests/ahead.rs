//! Chunks on hosts that count their round trips, and the bytes that they get.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use essaim_jobs::{BlobId, BlobRef, ChunkIndex, NodeId, encode};
use essaim_os::file::{AtOffset, symlink};

use super::Author;
use crate::changes::{Arrival, Changes, Extents, Manner, New, Time};
use crate::locked;
use crate::places::Trail;
use crate::sight::{Fault, Link, Pass, View};
use crate::source::{Asker, Source};
use crate::window::{RENEWAL, Window};
use crate::wire::{Answer, PIECE_BYTES, Piece, Question, Refusal};

const PIECE: usize = PIECE_BYTES as usize;

#[derive(Default)]
struct Host {
    number: u8,
    view: Arc<View>,
    /// True if the host has the author's software.
    is_installed: bool,
    /// Host beside this one, with true if it lies.
    fellow: Option<(Arc<Host>, bool)>,
    cache: Mutex<HashMap<BlobId, Bytes>>,
    /// Questions for which a chunk has waited, and the length of all answers.
    traffic: Mutex<(Vec<String>, usize)>,
}

struct Line(Arc<Host>, Arc<Source>);

impl Link for Line {
    fn ask(&self, question: Question, room: u32) -> Answer {
        // The worker takes this for a far author.
        std::thread::sleep(Duration::from_millis(8));
        let asker = Asker { host: NodeId([self.0.number; 32]), chunk: ChunkIndex(0), room };
        let answer = self.1.answer(asker, &question);
        let (asked, bytes) = &mut *locked(&self.0.traffic);
        *bytes += encode(&answer).len();
        if matches!(question, Question::Look(_) | Question::List(_) | Question::Read(_)) {
            asked.push(question.to_string());
        }
        answer
    }

    fn tell(&self, question: Question) -> bool {
        self.ask(question, 0).is_ok()
    }

    fn post(&self, question: Question) {
        self.tell(question);
    }

    fn kept(&self, name: BlobRef) -> Option<Arc<File>> {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(locked(&self.0.cache).get(&name.id)?, 0).unwrap();
        Some(file.into())
    }

    fn keep(&self, name: BlobRef, bytes: &Bytes, _: bool) {
        locked(&self.0.cache).insert(name.id, bytes.clone());
    }

    fn alike(&self, piece: &Piece, is_software: bool) -> Vec<Arc<File>> {
        Vec::from_iter(
            (is_software && self.0.is_installed).then(|| File::open(&*piece.path).unwrap().into()),
        )
    }

    fn is_near(&self, _: NodeId, _: Duration) -> bool {
        self.0.fellow.is_some()
    }

    fn borrow(&self, _: NodeId, name: BlobRef) -> Option<Bytes> {
        let (fellow, lies) = self.0.fellow.as_ref()?;
        let bytes = fellow.view.stock.get(name.id, Duration::ZERO)?;
        Some(if *lies { vec![0; bytes.len()].into() } else { bytes })
    }
}

/// Begins a step on a host.
fn step(author: &Author, host: &Arc<Host>, words: &[&str]) -> Window {
    *locked(&host.traffic) = Default::default();
    let link = Arc::new(Line(Arc::clone(host), author.begin(words).1.into()));
    Window::open(&Pass { view: Arc::clone(&host.view), link }, words.iter().copied()).unwrap()
}

/// Reads a file as a program does, if there is one.
fn cat(window: &Window, path: &Path) -> Option<Vec<u8>> {
    let mut entry = None;
    for above in Vec::from_iter(path.ancestors()).into_iter().rev() {
        entry = Some(window.entry(above).unwrap()?);
    }
    let attributes = entry?.attributes;
    window.open_file(path, attributes).unwrap();
    let read = |at| window.read(path, attributes, at, 100_000).unwrap();
    Some((0..attributes.len).step_by(100_000).flat_map(read).collect())
}

fn noise(seed: u8, len: usize) -> Vec<u8> {
    (0..len.div_ceil(32))
        .flat_map(|index| BlobId::of(&encode(&(seed, index))).0)
        .take(len)
        .collect()
}

fn asked(host: &Host) -> Vec<String> {
    locked(&host.traffic).0.clone()
}

fn bytes(host: &Host) -> usize {
    locked(&host.traffic).1
}

#[test]
fn the_files_of_a_folder_take_few_round_trips_and_none_on_the_next_host() {
    let author = Author::new();
    let files =
        Vec::from_iter((0..300).map(|number| author.path(&format!("work/src/{number}.in"))));
    files.iter().for_each(|file| fs::write(file, file.to_str().unwrap()).unwrap());
    for (number, most) in [(1, 2), (2, 0)] {
        let host = Arc::new(Host { number, ..Host::default() });
        let window = step(&author, &host, &["tool"]);
        files.iter().for_each(|file| assert_eq!(cat(&window, file), fs::read(file).ok()));
        window.close();
        assert!(asked(&host).len() <= most, "{:?}", asked(&host));
    }
}

#[test]
fn the_inputs_of_other_chunks_stay_here() {
    let author = Author::new();
    let file = |number: u8| author.path(&format!("work/src/{number}.in"));
    (0..8).for_each(|number| fs::write(file(number), noise(number, 100_000)).unwrap());
    for number in 0..8 {
        let host = Arc::new(Host { number, ..Host::default() });
        let window = step(&author, &host, &["tool"]);
        assert_eq!(cat(&window, &file(number)), Some(noise(number, 100_000)));
        window.close();
        // The second chunk may repeat the first.
        assert!(bytes(&host) < 120_000 || number == 1, "{number}: {}", bytes(&host));
    }
}

#[test]
fn a_name_that_a_folder_lacks_takes_no_round_trip_after_the_first() {
    let author = Author::new();
    let host = Arc::default();
    for most in [2, 0] {
        let window = step(&author, &host, &["tool"]);
        for folder in [author.path("work/src"), "/tmp".into()] {
            let names = (0..50).map(|number| format!("essaim-absent-{most}-{number}"));
            names.for_each(|name| assert_eq!(cat(&window, &folder.join(name)), None));
        }
        window.close();
        // A name may have the short hash of another one in `/tmp`.
        assert!(asked(&host).len() <= most + 10, "{:?}", asked(&host));
    }
    fs::write(author.path("work/src/essaim-absent-0-0"), "now").unwrap();
    assert_eq!(
        cat(&step(&author, &host, &["tool"]), &author.path("work/src/essaim-absent-0-0")).unwrap(),
        b"now"
    );
}

#[test]
fn a_program_comes_with_its_libraries_unless_the_host_has_them() {
    let author = Author::new();
    let maps = fs::read_to_string("/proc/self/maps").unwrap_or_default();
    let Some(libc) = maps
        .lines()
        .filter_map(|line| line.split(' ').next_back())
        .find(|path| path.contains("/libc.so"))
    else {
        return super::skip::cannot_run("this system has no glibc");
    };
    let program = Trail::of("/bin/sh".as_ref()).unwrap().end;
    for (number, is_installed) in [(1, false), (2, true)] {
        let host = Arc::new(Host { number, is_installed, ..Host::default() });
        let window = step(&author, &host, &["/bin/sh"]);
        for file in [&program, Path::new(libc)] {
            assert!(cat(&window, file) == fs::read(file).ok());
        }
        // The further pieces of a long library may still be on their way.
        assert!(asked(&host).iter().all(|one| one.starts_with("read") && !one.contains("piece 0")));
        assert_eq!(bytes(&host) < 100_000, is_installed, "{}", bytes(&host));
    }
}

#[test]
fn of_a_long_file_only_the_pieces_travel_that_are_read() {
    let author = Author::new();
    let path = author.path("work/src/long");
    let content = noise(0, 9 * PIECE + 5);
    fs::write(&path, &content).unwrap();
    let host = Arc::default();
    let window = step(&author, &host, &["tool"]);
    let attributes = window.entry(&path).unwrap().unwrap().attributes;
    for at in [0, 5 * PIECE + 7] {
        assert_eq!(
            window.read(&path, attributes, at as u64, 1_024).unwrap(),
            content[at..][..1_024]
        );
    }
    assert!(bytes(&host) < 3 * PIECE);
    // A program keeps the version that it has opened.
    fs::write(path.with_extension("new"), "new").unwrap();
    fs::rename(path.with_extension("new"), &path).unwrap();
    assert!(cat(&window, &path) == Some(content));
    assert!(bytes(&host) < 10 * PIECE);
}

#[test]
fn no_chunk_reads_parts_of_two_versions_unless_the_file_has_only_grown() {
    let author = Author::new();
    let path = author.path("work/src/long");
    fs::write(&path, noise(0, 5 * PIECE)).unwrap();
    let window = step(&author, &Arc::default(), &["tool"]);
    let attributes = window.entry(&path).unwrap().unwrap().attributes;
    window.read(&path, attributes, 0, 1).unwrap();
    File::options().append(true).open(&path).unwrap().write_all(b"a further line").unwrap();
    assert_eq!(
        window.read(&path, attributes, 2 * u64::from(PIECE_BYTES), 9).unwrap(),
        noise(0, 3 * PIECE)[2 * PIECE..][..9]
    );
    fs::write(&path, noise(1, 6 * PIECE)).unwrap();
    let later = window.read(&path, attributes, 4 * u64::from(PIECE_BYTES), 1);
    assert_eq!(later, Err(Fault::Refused(path, Refusal::Changed)));
}

#[test]
fn a_host_gets_long_pieces_from_one_beside_it_unless_that_lies() {
    let author = Author::new();
    let path = author.path("work/src/long");
    fs::write(&path, noise(0, 3 * PIECE)).unwrap();
    let first = Arc::default();
    cat(&step(&author, &first, &["tool"]), &path);
    for (number, lies) in [(1, false), (2, true)] {
        let host =
            Arc::new(Host { number, fellow: Some((Arc::clone(&first), lies)), ..Host::default() });
        assert!(cat(&step(&author, &host, &["tool"]), &path) == Some(noise(0, 3 * PIECE)));
        assert_eq!(bytes(&host) > PIECE, lies);
    }
}

#[test]
fn a_host_gets_the_output_of_a_step_from_the_one_that_has_written_it_unless_that_is_outdated() {
    for (seed_here, is_lent) in [(0, true), (1, false)] {
        let author = Author::new();
        let path = author.path("work/src/long");
        let writer: Arc<Host> = Arc::default();
        step(&author, &writer, &["tool"]).close();
        for piece in noise(0, 3 * PIECE).chunks(PIECE) {
            writer.view.stock.add(BlobId::of(piece), Bytes::copy_from_slice(piece));
        }
        let content = Extents::whole(3 * PIECE as u64);
        let entry = New::File { content, mode: 0o644, time: Time::Ago(0) };
        let arrival = Arrival { path: (&path).into(), entry, manner: Manner::Replaces };
        let changes = Changes { arrivals: vec![arrival], ..Changes::default() };
        author.begin(&["tool"]).1.on_step(NodeId([writer.number; 32]), &changes);
        fs::write(&path, noise(seed_here, 3 * PIECE)).unwrap();

        let host = Arc::new(Host { number: 1, fellow: Some((writer, false)), ..Host::default() });
        assert!(cat(&step(&author, &host, &["tool"]), &path) == Some(noise(seed_here, 3 * PIECE)));
        assert_eq!(bytes(&host) < PIECE, is_lent);
    }
}

#[test]
fn a_chunk_that_has_waited_gets_no_file_as_it_was_sent_ahead() {
    let author = Author::new();
    let path = author.path("work/src/a.txt");
    let window = step(&author, &Arc::default(), &["tool", "a.txt"]);
    fs::write(&path, "complete").unwrap();
    std::thread::sleep(RENEWAL);
    assert_eq!(cat(&window, &path).unwrap(), b"complete");
}

#[test]
fn a_host_keeps_the_facts_about_software_until_one_of_them_changes() {
    fn rewrite(table: &Path) {
        let then = table.metadata().unwrap();
        fs::write(table, vec![b'x'; then.len() as usize]).unwrap();
        File::open(table).unwrap().set_modified(then.modified().unwrap()).unwrap();
    }
    let changes: [fn(&Path); 5] = [
        rewrite,
        |table| fs::remove_file(table).unwrap(),
        |table| fs::write(table.with_file_name("absent"), "").unwrap(),
        |table| fs::write(table.with_file_name("../bin/listed"), "").unwrap(),
        |table| symlink("table", table.with_file_name("absent")).unwrap(),
    ];
    let authors = changes.map(|change| (Author::new(), change));
    // Files that have just been written are not kept.
    std::thread::sleep(Duration::from_secs(2));
    for (author, change) in authors {
        let host = Arc::default();
        let table = author.path("tools/share/table");
        let run = || {
            let window = step(&author, &host, &["tool"]);
            assert_eq!(cat(&window, &table), fs::read(&table).ok());
            let absent = table.with_file_name("absent");
            assert_eq!(window.entry(&absent).unwrap().is_some(), absent.exists());
            let listed = author.path("tools/bin");
            assert_eq!(window.listing(&listed).unwrap().len(), listed.read_dir().unwrap().count());
            window.close();
            Arc::clone(&window.sight)
        };
        let first = run();
        let is_reliable = essaim_os::file::has_reliable_times(&File::open(&table).unwrap());
        assert_eq!(Arc::ptr_eq(&first, &run()), is_reliable);
        change(&table);
        assert!(!Arc::ptr_eq(&first, &run()));
    }
}

#[test]
fn a_host_keeps_the_facts_about_software_that_is_in_a_private_folder_or_has_one() {
    // The folder of a script has the software, or is in it.
    let authors = [("app", false), ("app/tools/share", true)].map(|(folder, is_private)| {
        let mut author = Author::new();
        fs::create_dir(author.path("app")).unwrap();
        fs::rename(author.path("tools"), author.path("app/tools")).unwrap();
        symlink("app/tools", author.path("tools")).unwrap();
        author.private.push(author.path(folder));
        (author, is_private)
    });
    // Files that have just been written are not kept.
    std::thread::sleep(Duration::from_secs(2));
    for (author, is_private) in authors {
        let host = Arc::default();
        let table = author.path("app/tools/share/table");
        assert_eq!(author.begin(&["tool"]).0.scope.is_private(&table), is_private);
        let run = || {
            let window = step(&author, &host, &["tool"]);
            assert_eq!(cat(&window, &table), fs::read(&table).ok());
            window.close();
            Arc::clone(&window.sight)
        };
        let first = run();
        let is_reliable = essaim_os::file::has_reliable_times(&File::open(&table).unwrap());
        assert_eq!(Arc::ptr_eq(&first, &run()), is_reliable, "private: {is_private}");
    }
}
