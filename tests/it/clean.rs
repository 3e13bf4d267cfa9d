//! Tests of `essaim clean`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use essaim_test_support::{Ran, Worker, World, guest, run, spawn, submitted, until};

/// User with default homes.
struct User(World);

impl User {
    fn command(&self, verb: &str, words: &[&str]) -> Command {
        let mut command = self.0.bare(verb);
        command.args(["--json", "--no-mdns"]).args(words);
        command
    }

    fn runs(&self, verb: &str, words: &[&str]) -> Ran {
        run(&mut self.command(verb, words), b"")
    }

    /// Runs a job to its end, and returns its identifier.
    fn ended_job(&self, value: &str) -> String {
        let ran = run(self.command("run", &[]).arg(guest("echo")).args([":::", value]), b"").well();
        ran.event("submitted")["job"].as_str().unwrap().to_owned()
    }

    fn has_output(&self, job: &str) -> bool {
        self.runs("results", &[job]).status == 0
    }

    fn path(&self, path: &str) -> PathBuf {
        self.0.dir.path().join(path)
    }

    /// Writes a file of 1,000 bytes.
    fn plant(&self, path: &str) -> PathBuf {
        fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        self.0.file(path, [7; 1_000])
    }
}

/// Returns the freed and the kept bytes of a kind of files.
#[track_caller]
fn space(ran: &Ran, kind: &str) -> (u64, u64) {
    let line = ran.values().into_iter().find(|line| line["kind"] == kind).unwrap();
    (line["freed_bytes"].as_u64().unwrap(), line["kept_bytes"].as_u64().unwrap())
}

/// Returns all files below a folder, with their contents.
fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let of_entry = |path: PathBuf| match path.is_dir() {
        true => files(&path),
        false => fs::read(&path).ok().map(|bytes| (path, bytes)).into_iter().collect(),
    };
    entries.flat_map(of_entry).collect()
}

#[test]
fn ended_jobs_and_caches_of_all_homes_go_and_everything_else_stays() {
    let user = User(World::new("clean"));
    let first = user.ended_job("first");
    // Without a core, this job stays unfinished. It has the first home meanwhile.
    let mut waiting = user.command("run", &["--cpus", "0"]);
    let (author, events) = spawn(waiting.arg(guest("echo")).args([":::", "late"]));
    let unfinished = submitted(&events);
    let second = user.ended_job("second");
    drop(author);
    run(user.command("install", &[]).arg(guest("echo")), b"").well();
    let outside = user.plant("outside/mine");
    let caches = ["1/blobs-2/blob", "2/http/uploads/upload", "2/compiled/old/program.cwasm"]
        .map(|path| user.plant(&format!("data/essaim/{path}")));
    essaim_os::testing::symlink(user.path("outside"), user.path("data/essaim/1/blobs-2/link"))
        .unwrap();
    for path in ["1/kept/job/job", "1/lost/outputs", "1/notes.txt", "python.wasm"] {
        user.plant(&format!("data/essaim/{path}"));
    }
    assert!(user.has_output(&first) && user.has_output(&second));
    assert!(user.path("data/essaim/2/past").join(&second).is_dir());
    let before = files(user.0.dir.path());

    let dry = user.runs("clean", &["--dry-run"]).well();
    assert!(files(user.0.dir.path()) == before, "a dry run has changed a file");
    let cleaned = user.runs("clean", &[]).well();
    for kind in ["outputs", "blobs", "uploads", "compiled", "unfinished"] {
        assert_eq!(space(&dry, kind), space(&cleaned, kind), "{kind}");
    }
    assert_eq!([space(&cleaned, "blobs"), space(&cleaned, "uploads")], [(1_000, 0); 2]);
    assert!(matches!(space(&cleaned, "outputs"), (1.., 0)));
    assert!(matches!(space(&cleaned, "compiled"), (1_001.., 0)));
    assert!(matches!(space(&cleaned, "unfinished"), (0, 1_001..)));

    let after = files(user.0.dir.path());
    for (path, bytes) in before.iter().filter(|(path, _)| !path.ends_with("store.redb")) {
        let is_in = |folder: &str| path.iter().any(|part| part == folder);
        let goes = is_in("past") || is_in("compiled") || caches.contains(path);
        assert!(after.get(path) == (!goes).then_some(bytes), "{}", path.display());
    }
    assert!(outside.exists() && !user.has_output(&first) && !user.has_output(&second));
    assert_eq!(user.runs("attach", &[&unfinished]).well().stdout, b"late\n");
    assert_eq!(user.runs("run", &["echo", ":::", "first"]).well().stdout, b"first\n");
}

#[test]
fn a_running_node_deletes_outputs_and_keeps_its_other_files() {
    let user = User(World::new("clean-running"));
    let jobs = [user.ended_job("a"), user.ended_job("b")];
    let blob = user.plant("data/essaim/1/blobs-2/blob");
    let mut join = user.0.bare("join");
    join.arg("--no-mdns");
    let worker = Worker::start(join);
    let mut author = user.0.author("run");
    author.args(["--cpus", "0", "--timeout", "1h", "--peer", &worker.address]);
    let _author = spawn(author.arg(guest("stuck")).args([":::", "x"]).stdout(Stdio::null()));
    let programs = || files(&user.path("cache/essaim/compiled")).into_keys();
    until("the worker runs the program", || {
        user.runs("status", &[]).well().values()[0]["jobs"][0]["running"] == 1
    });
    let is_used = |path: &PathBuf| essaim_os::file::try_lock(&File::open(path).unwrap()).is_err();
    let mut used = Vec::new();
    until("the worker uses the compiled program", || {
        used = programs().filter(|path| path.extension().unwrap() == "cwasm").collect();
        used.retain(is_used);
        !used.is_empty()
    });
    user.runs("clean", &[&jobs[0]]).well();
    assert!(!user.has_output(&jobs[0]));
    for options in [&["--dry-run"][..], &[]] {
        assert!(user.has_output(&jobs[1]));
        let ran = user.runs("clean", options).well();
        assert!(ran.event("not-cleaned")["hint"].as_str().unwrap().contains("essaim stop"));
        assert!(matches!(space(&ran, "outputs"), (1.., 0)));
        assert!(matches!(space(&ran, "compiled"), (1.., 1..)));
    }
    assert_eq!(programs().collect::<Vec<_>>(), used);
    assert!(blob.exists() && !user.has_output(&jobs[1]));
}

#[test]
fn a_named_job_alone_loses_its_outputs() {
    let user = User(World::new("clean-one"));
    let jobs = ["a", "b"].map(|value| user.ended_job(value));
    let caches = files(&user.path("cache"));
    let dry = user.runs("clean", &["-n", &jobs[0][..8]]).well();
    assert!(user.has_output(&jobs[0]));
    let cleaned = user.runs("clean", &[&jobs[0][..8]]).well();
    assert!(matches!(space(&cleaned, "outputs"), (1.., 0)));
    assert_eq!(space(&dry, "outputs"), space(&cleaned, "outputs"));
    assert_eq!(jobs.map(|job| user.has_output(&job)), [false, true]);
    assert!(files(&user.path("cache")) == caches);
}

#[test]
fn a_folder_that_is_no_home_is_left_alone() {
    let user = User(World::new("clean-foreign"));
    for path in ["work/past/essay", "work/blobs-2/photo", "work/compiled/program"] {
        user.plant(path);
    }
    let before = files(&user.path("work"));
    user.runs("clean", &["--home", user.path("work").to_str().unwrap()]).well();
    assert_eq!(files(&user.path("work")), before);
}

#[test]
fn a_damaged_home_is_reported_and_the_rest_is_cleaned() {
    let user = User(World::new("clean-damaged"));
    let job = user.ended_job("a");
    fs::rename(user.path("data/essaim/1"), user.path("data/essaim/2")).unwrap();
    user.plant("data/essaim/1/store.redb");
    let ran = user.runs("clean", &[]);
    assert_eq!(ran.status, 1);
    assert!(ran.event("error")["hint"].as_str().unwrap().contains("--repair"), "{}", ran.stderr);
    assert!(!user.path("data/essaim/2/past").join(job).exists());
}
