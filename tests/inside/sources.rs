//! Tests of downloads of a job's data from peers that are killed, are slow, or send wrong bytes.
//! The job receives the right bytes from other sources.
//!
//! In most tests a *holder*, which lends no core, has all of the data. A *taker*, which joins
//! later, can fetch the data from the holder and from the author. Only the taker runs the program,
//! which prints the data.

use essaim_os::file::AtOffset;
use std::fs;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;

use bytes::Bytes;
use essaim_base::blob::{Blob, PieceError, Pieces};
use essaim_jobs::{BlobRef, IntervalSet};
use essaim_net::Config;
use essaim_store::CompleteBlob;

use crate::bare_net::{BareNode, bare_net};
use essaim_test_support::{Ran, Worker, World, guest, noise, run, spawn, submitted, tell, until};

/// Size of the job's data, in bytes. It has 16 pieces, the last one shorter than the others.
const BYTES: usize = (4 << 20) - 12_345;
const PIECE: usize = 256 << 10;
/// Upload limit of the author per second, low enough that tests can act during the transfer.
const RATE: &str = "1MB";

struct Scene {
    world: World,
    data: Bytes,
}

impl Scene {
    fn new(name: &str) -> Scene {
        Scene { world: World::new(name), data: noise(BYTES).into() }
    }

    /// Starts a node that prints log lines, with the home folder `home`.
    fn node(&self, home: &str, known: Option<&Worker>, options: &[&str]) -> Worker {
        let mut join = self.world.bare("join");
        join.args(["-v", "--no-mdns"]).args(options).arg("--home").arg(self.home(home));
        if let Some(known) = known {
            join.args(["--peer", &known.address]);
        }
        Worker::start(join)
    }

    fn home(&self, name: &str) -> PathBuf {
        self.world.dir.path().join(name)
    }

    /// Starts the job on a thread of its own, which returns the outcome.
    fn job(&self, known: &Worker, program: PathBuf) -> JoinHandle<Ran> {
        let data = format!("data={}", self.world.file("data", &self.data).display());
        let mut command = self.world.alone("run");
        command.args([
            "--json",
            "--cpus",
            "0",
            "--upload",
            RATE,
            "--peer",
            &known.address,
            "--data",
            &data,
        ]);
        command.arg(program).args([":::", "data"]);
        std::thread::spawn(move || run(&mut command, b""))
    }

    /// Returns the files in which a node keeps large blobs.
    fn files(&self, home: &str) -> Vec<PathBuf> {
        let files = fs::read_dir(self.home(home).join("blobs-2")).into_iter().flatten().flatten();
        files
            .map(|entry| entry.path())
            .filter(|path| path.extension().is_some_and(|kind| kind == "part"))
            .collect()
    }

    fn has_all(&self, home: &str) -> bool {
        self.files(home).iter().any(|file| fs::read(file).is_ok_and(|bytes| bytes == self.data))
    }

    /// Starts the job, and a peer that has all of its data and the upload limit `upload`.
    fn held(&self, upload: &str, program: PathBuf) -> (Worker, JoinHandle<Ran>) {
        let holder = self.node("holder", None, &["--upload", upload]);
        run(self.world.bare("pause").arg("--home").arg(self.home("holder")), b"").well();
        let job = self.job(&holder, program);
        until("the holder has all data", || self.has_all("holder"));
        (holder, job)
    }

    /// Checks that the job succeeds with the right output, computed by the node `taker`.
    #[track_caller]
    fn ends_well(&self, job: JoinHandle<Ran>, taker: &Worker) {
        let ran = job.join().unwrap().well();
        assert!(ran.stdout == self.data, "other bytes, {} of {BYTES}", ran.stdout.len());
        assert_eq!(ran.event("done")["by"][&taker.peer], 1);
    }
}

#[test]
fn a_source_that_is_killed_is_replaced_by_the_others() {
    let scene = Scene::new("source-killed");
    let (mut holder, job) = scene.held(RATE, guest("cat"));
    let mut taker = scene.node("taker", Some(&holder), &[]);
    taker.logs(&["first piece of a blob", &holder.peer]);
    holder.kill();
    assert!(!scene.has_all("taker"), "the source was killed too late");
    taker.logs(&["session about a blob has ended", &holder.peer]);
    scene.ends_well(job, &taker);
}

#[test]
fn a_source_of_one_kilobyte_per_second_does_not_delay_the_job() {
    let scene = Scene::new("source-slow");
    let (holder, job) = scene.held("1kB", guest("cat"));
    let mut taker = scene.node("taker", Some(&holder), &[]);
    taker.logs(&["silent or slow", &holder.peer]);
    assert!(!scene.has_all("taker"), "the slow source was noticed too late");
    // From the slow source one piece would take four minutes, and all pieces more than an hour.
    scene.ends_well(job, &taker);
}

#[test]
fn data_altered_on_a_sources_disk_is_not_sent() {
    let scene = Scene::new("source-altered");
    let (mut holder, job) = scene.held(RATE, guest("cat"));
    let file = fs::File::options().write(true).open(&scene.files("holder")[0]).unwrap();
    for middle in (PIECE / 2..BYTES).step_by(PIECE) {
        file.write_all_at(&[!scene.data[middle]], middle as u64).unwrap();
    }
    let mut taker = scene.node("taker", Some(&holder), &[]);
    scene.ends_well(job, &taker);
    holder.logs(&["a piece is not sent"]);
    taker.logs(&["a blob is complete"]);
    assert!(!taker.has_logged(&["InvalidPiece"]), "wrong bytes were sent");
}

/// Complete data of a job, of which each piece is sent with one bit changed.
#[derive(Debug)]
struct Lies {
    whole: CompleteBlob,
    sent: AtomicUsize,
}

impl Pieces for Lies {
    fn name(&self) -> BlobRef {
        self.whole.name()
    }
    fn have(&self) -> IntervalSet {
        self.whole.have()
    }
    fn has(&self, piece: u32) -> bool {
        self.whole.has(piece)
    }
    fn encode(&self, piece: u32) -> std::io::Result<Bytes> {
        self.sent.fetch_add(1, Ordering::Relaxed);
        let mut encoded = self.whole.encode(piece)?.to_vec();
        let middle = encoded.len() / 2;
        encoded[middle] ^= 1;
        Ok(encoded.into())
    }
    fn write(&self, piece: u32, encoded: &[u8]) -> Result<(), PieceError> {
        self.whole.write(piece, encoded)
    }
}

/// Starts a node that runs no job, and only sends pieces of data to other nodes. Waits until it is
/// connected to `known`.
fn giver(scene: &Scene, known: &Worker, pieces: Arc<dyn Pieces>) -> BareNode {
    let mut giver = BareNode::with(Config {
        serve_pieces: Arc::new(move |asked| (asked == pieces.name()).then(|| Arc::clone(&pieces))),
        ..bare_net(scene.world.swarm(), 7, &[&known.address])
    });
    while giver.meets().to_string() != known.peer {}
    giver
}

#[test]
fn a_source_that_sends_wrong_bytes_is_never_asked_again() {
    let scene = Scene::new("source-lies");
    let mut taker = scene.node("taker", None, &[]);
    let name = BlobRef::of(&scene.data);
    let whole = CompleteBlob::new(name, Blob::Memory(scene.data.clone())).unwrap();
    let lies = Arc::new(Lies { whole, sent: AtomicUsize::new(0) });
    let giver = giver(&scene, &taker, Arc::clone(&lies) as Arc<dyn Pieces>);
    let liar = giver.net.node().to_string();
    let job = scene.job(&taker, guest("cat"));
    taker.logs(&["session about a blob is closed", "InvalidPiece", "pieces=0", &liar]);
    assert!(!scene.has_all("taker"), "the wrong source was noticed too late");
    scene.ends_well(job, &taker);
    // After the first wrong piece, only pieces that had already been requested were sent, although
    // the source stayed.
    let sent = lies.sent.load(Ordering::Relaxed);
    assert!((1..8).contains(&sent), "the wrong source sent {sent} pieces");
}

#[test]
fn a_peer_with_all_data_and_the_program_announces_them_on_the_dht() {
    let scene = Scene::new("source-says");
    let cat = fs::read_to_string(guest("cat")).unwrap();
    let (cat, end) = cat.rsplit_once(')').unwrap();
    let large = format!("{cat}(data \"{}\")){end}", "x".repeat(1 << 20));
    let (holder, job) = scene.held(RATE, scene.world.file("cat.wat", large));
    let nothing = CompleteBlob::new(BlobRef::of(b""), Blob::Memory(Bytes::new())).unwrap();
    let asker = giver(&scene, &holder, Arc::new(nothing));
    let files = scene.files("holder");
    assert_eq!(files.len(), 2);
    for file in files {
        until("the holder and the author are found", || {
            // The program is fetched last and may be incomplete.
            let name = BlobRef::of(&fs::read(&file).unwrap()).id;
            let found = asker.runtime.block_on(asker.net.providers(name));
            found.len() == 2 && found.iter().any(|node| node.to_string() == holder.peer)
        });
    }
    run(scene.world.bare("resume").arg("--home").arg(scene.home("holder")), b"").well();
    scene.ends_well(job, &holder);
}

#[test]
fn an_input_that_no_member_has_is_found_through_the_dht_while_the_author_is_dead() {
    let scene = Scene::new("source-found");
    let mut taker = scene.node("taker", None, &[]);
    let input = scene.world.file("input", &scene.data);
    let address = taker.address.clone();
    let verb = |verb: &str| {
        let mut command = scene.world.author(verb);
        command.args(["--peer", &address, "--cpus", "0"]);
        command
    };
    // At this rate the input of the only chunk would take more than an hour.
    let mut command = verb("run");
    command.args(["--upload", "1kB", "--per-file"]).arg(guest("echo")).arg(&input);
    let (mut author, told) = spawn(command.stdout(Stdio::null()));
    let job = submitted(&told);
    until("the taker begins to fetch the data", || !scene.files("taker").is_empty());
    author.kill().unwrap();
    author.wait().unwrap();

    // The node has the input but no part in the job, so peers find it only through the DHT.
    let name = BlobRef::of(&scene.data);
    let whole = Arc::new(CompleteBlob::new(name, Blob::Memory(scene.data.clone())).unwrap());
    let giver = giver(&scene, &taker, whole);
    giver.runtime.block_on(giver.net.provide([name.id]));
    taker.logs(&["first piece of a blob", &giver.net.node().to_string()]);
    until("the chunk is run", || {
        tell(&scene.world, "status", &scene.home("taker"))["chunks_run"] == 1
    });
    let ran = run(verb("attach").args(["--upload", "1kB"]).arg(&job), b"").well();
    // The guest prints its input without buffering.
    let (printed, newline) = ran.stdout.split_at(ran.stdout.len() - 1);
    assert!(
        printed.len() > 1_000 && scene.data.starts_with(printed) && newline == b"\n",
        "{}",
        ran.stderr
    );
    assert_eq!(ran.event("done")["by"][&taker.peer], 1);
}
