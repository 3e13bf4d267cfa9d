//! Tests of homes that the releases have written (`tests/compatibility/make_sample.py`), and of a
//! home of a later version.

#[cfg(all(linux, target_arch = "x86_64"))]
mod machines;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use essaim_jobs::NodeId;
use essaim_store::Home;
use essaim_test_support::{Ran, Worker, World, root, run, spawn, tell, until, wait_for};
use serde_json::Value;

const RELEASES: [&str; 5] = ["ac0d169", "81c17053", "069a2dda", "69f0fbff", "d315d5d0"];

/// Files of a user of a release, and what that release has reported about them.
struct Sample {
    expected: Value,
    world: World,
}

impl Sample {
    fn of(release: &str) -> Sample {
        let world = World::new("").in_swarm("sample");
        let archive = root().join("tests/compatibility").join(release).join("home.tar.gz");
        let mut tar = Command::new("tar");
        tar.args(["--no-same-owner", "-xzf"]).arg(archive).current_dir(world.dir.path());
        run(&mut tar, b"").well();
        let expected = std::fs::read(world.dir.path().join("expected.json")).unwrap();
        Sample { expected: serde_json::from_slice(&expected).unwrap(), world }
    }

    fn home(&self) -> PathBuf {
        self.world.dir.path().join("data/essaim/1")
    }

    fn command(&self, verb: &str) -> Command {
        let mut command = self.world.bare(verb);
        command.arg("--no-mdns").current_dir(self.world.dir.path());
        command
    }

    fn run(&self, verb: &str, words: &[&str]) -> Ran {
        run(self.command(verb).arg("--json").args(words), b"")
    }

    /// Returns the jobs in one list of `expected`, each with its identifier and whole output.
    fn jobs(&self, list: &str) -> [(&Value, &str, Vec<u8>); 2] {
        [0, 1].map(|at| {
            let job = &self.expected[list][at];
            let output = serde_json::from_value(job["output"].clone()).unwrap();
            (job, job["job"].as_str().unwrap(), output)
        })
    }
}

/// Returns the number of chunks that still had to run when a release left a job.
fn left(job: &Value) -> u64 {
    job["chunks"].as_u64().unwrap() - job["sealed"].as_u64().unwrap()
}

#[test]
fn a_killed_job_ends_under_its_identifier_and_no_sealed_chunk_runs_again() {
    for sample in RELEASES.map(Sample::of) {
        let listed = sample.run("jobs", &[]).well().unfinished_jobs();
        let worker_home = sample.world.dir.path().join("worker");
        let worker = Worker::start(sample.world.at(&worker_home, "join"));
        let jobs = sample.jobs("unfinished");
        for (job, id, _) in &jobs {
            let found = listed.iter().find(|listed| listed["job"] == *id).unwrap();
            assert_eq!((&found["sealed"], &found["chunks"]), (&job["sealed"], &job["chunks"]));
        }
        // One job ends at a peer, the other one on this machine.
        let [(far, far_id, far_output), (_, near_id, near_output)] = &jobs;
        sample.run("peers", &["--mine", &worker.peer]).well();
        let at_peer = [&far_id[..8], "--cpus", "0", "--peer", &worker.address];
        assert_eq!(&sample.run("attach", &at_peer).well().stdout, far_output);
        let chunks_run = || tell(&sample.world, "status", &worker_home)["chunks_run"].as_u64();
        until("the worker has counted its chunks", || chunks_run() >= Some(left(far)));
        assert_eq!(chunks_run(), Some(left(far)));
        assert_eq!(&sample.run("attach", &[near_id]).well().stdout, near_output);

        let others = sample.expected["with abilities"].as_array().map_or(0, Vec::len);
        assert_eq!(sample.run("jobs", &[]).well().unfinished_jobs().len(), others);
        for (_, id, output) in &jobs {
            assert_eq!(&sample.run("results", &[id]).well().stdout, output);
        }
    }
}

#[test]
#[cfg(linux)]
fn killed_jobs_with_manifest_8_end_with_their_outputs() {
    for sample in ["069a2dda", "69f0fbff", "d315d5d0"].map(Sample::of) {
        essaim_test_support::native::open_folder(&sample.world, "");
        let listed = sample.run("jobs", &[]).well().unfinished_jobs();
        for (job, id, output) in sample.jobs("with abilities") {
            let found = listed.iter().find(|listed| listed["job"] == id).unwrap();
            assert_eq!((&found["sealed"], &found["chunks"]), (&job["sealed"], &job["chunks"]));
            assert_eq!(sample.run("attach", &[id]).well().stdout, output);
        }
    }
}

#[test]
fn an_ended_job_still_has_its_outputs() {
    for (release, sample) in RELEASES.map(|release| (release, Sample::of(release))) {
        let listed = sample.run("jobs", &[]).well().values();
        for (job, id, output) in sample.jobs("ended") {
            assert!(listed.iter().any(|job| job["job"] == id && job["state"] == "ended"));
            let ran = sample.run("results", &[id]);
            assert_eq!((&job["status"], &ran.stdout), (&ran.status.into(), &output), "{ran:?}");
            assert_eq!(ran.stderr.contains("not an x, please"), ran.status != 0, "{ran:?}");
            // The first release did not keep the program, so nothing can be reduced.
            assert_eq!(ran.stderr.contains("\"unreduced\""), release == "ac0d169", "{ran:?}");
        }
    }
}

#[test]
fn no_output_of_a_release_serves_a_new_job() {
    for sample in RELEASES.map(Sample::of) {
        sample.world.file("echo.wat", include_bytes!("../it/guests/echo.wat"));
        let again = || sample.run("run", &["echo.wat", ":::", "a", "b", "c"]).well().event("done");
        assert_eq!([&again()["reused"], &again()["reused"]], [0, 3]);
    }
}

#[test]
fn keys_settings_and_bans_are_kept() {
    for sample in RELEASES.map(Sample::of) {
        let (_process, events) = spawn(sample.command("join").arg("--json"));
        let joined = wait_for(&events, "joined");
        assert_eq!((&joined["peer"], &joined["cpus"]), (&sample.expected["node"], &1.into()));
    }
    for sample in RELEASES.map(Sample::of) {
        let liar = NodeId::parse(sample.expected["banned"].as_str().unwrap());
        let peers = Home::open(&sample.home()).unwrap().store().peers().unwrap();
        let banned = peers.iter().filter(|(_, seen)| seen.banned_ms.is_some());
        assert_eq!(banned.map(|(peer, _)| Some(*peer)).collect::<Vec<_>>(), [liar]);
        assert!(peers.iter().any(|(_, seen)| seen.agreed > 0));
    }
}

#[test]
fn the_swarm_file_installed_programs_and_the_account_are_kept() {
    for sample in ["81c17053", "069a2dda", "69f0fbff", "d315d5d0"].map(Sample::of) {
        assert_eq!(sample.run("run", &["echo", ":::", "a"]).well().stdout, b"a\n");
        let given = Home::open(&sample.home()).unwrap().account().total();
        assert!(given.values().any(|millis| *millis > 0), "{given:?}");
        let sample = Sample { world: sample.world.in_swarm(""), ..sample };
        let mut expected = sample.expected["swarm"].clone();
        // The key is in the home, which has moved.
        if let Some(key) = expected["manager_key"].as_str().and_then(|it| it.split_once("/data/")) {
            let key = sample.world.dir.path().join("data").join(key.1);
            expected["manager_key"] = key.to_str().into();
        }
        let shown = sample.run("swarm", &["show"]).well().values();
        let slashed = |value: &Value| value.to_string().replace(r"\\", "/");
        assert_eq!(shown.iter().map(slashed).collect::<Vec<_>>(), [slashed(&expected)]);
    }
}

#[test]
fn a_program_of_an_old_guest_kit_runs() {
    for sample in RELEASES.map(Sample::of) {
        sample.world.file("text", "the bee\nthe swarm\nthe bee\n");
        let ran = sample.run("run", &["--lines", "1", "wordcount.wasm", "text"]).well();
        let counts = String::from_utf8(ran.stdout).unwrap();
        let counts: Vec<&str> = counts.split_whitespace().collect();
        assert_eq!(counts, ["the", "3", "bee", "2", "swarm", "1"]);
    }
}

#[test]
fn a_repair_says_that_it_cannot_restore_jobs_without_a_backup() {
    let sample = Sample::of("81c17053");
    std::fs::write(sample.home().join("store.redb"), "").unwrap();
    let words = sample.run("doctor", &["--repair"]).values()[0]["words"].to_string();
    assert!(words.contains("0 of 2 unfinished jobs"), "{words}");
    for (_, id, _) in sample.jobs("unfinished") {
        assert!(sample.home().join("lost").join(id).join("outputs").exists());
    }
}

/// Returns the content and the metadata of all files and folders below `dir`.
fn snapshot(dir: &Path) -> BTreeMap<PathBuf, String> {
    let mut all = BTreeMap::new();
    for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        let about = path.metadata().unwrap();
        if about.is_dir() {
            all.append(&mut snapshot(&path));
        }
        let content = std::fs::read(&path).ok().map(|bytes| blake3::hash(&bytes));
        all.insert(path, format!("{content:?} {:?} {:?}", about.modified(), about.permissions()));
    }
    all
}

#[test]
fn a_home_of_a_later_version_is_refused_untouched() {
    let sample = Sample::of("ac0d169");
    std::fs::write(sample.home().join("format"), "3\n").unwrap();
    let before = snapshot(&sample.home());
    let commands: [&[&str]; 4] =
        [&["jobs"], &["join"], &["run", "wordcount.wasm", ":::", "a"], &["doctor", "--repair"]];
    for words in commands {
        let ran = sample.run(words[0], &words[1..]);
        let said = format!("{}{}", ran.stderr, String::from_utf8_lossy(&ran.stdout));
        assert!(ran.status == 1 && said.contains("has format version 3"), "{words:?}: {said}");
        assert_eq!(snapshot(&sample.home()), before, "{words:?}");
    }
}

#[test]
fn join_accepts_the_sandbox_process_and_says_why_not_none() {
    let world = World::new("join-sandbox");
    let mut join = world.alone("join");
    join.args(["--sandbox", "process"]);
    Worker::start(join).interrupt();
    let ran = run(world.alone("join").args(["--sandbox", "none"]), b"");
    assert!(ran.status == 2 && ran.stderr.contains("could read your files"), "{ran:?}");
}
