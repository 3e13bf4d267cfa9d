//! Tests of a home with damaged files, and of `essaim doctor --repair`.

use std::fs;
use std::path::PathBuf;
use std::process::Stdio;

use essaim_test_support::{Ran, World, guest, run, spawn, submitted, until};

const CHUNKS: u64 = 30;

/// Home with an ended job, and with a job whose command was killed half-way.
struct Killed {
    job: String,
    sealed: u64,
    home: PathBuf,
    world: World,
}

impl Killed {
    fn new() -> Killed {
        let world = World::new("damaged");
        let home = world.dir.path().join("author");
        run(world.author("run").arg(guest("echo")).args([":::", "a"]), b"").well();
        let mut command = world.author("run");
        command.args(["--cpus", "1"]).arg(guest("slow")).arg(":::").stdout(Stdio::null());
        let (process, events) = spawn(command.args((0..CHUNKS).map(|n| n.to_string())));
        let job = submitted(&events);
        let sealed = || world.jobs(&home)[0]["sealed"].as_u64().unwrap();
        until("some chunks are sealed", || sealed() >= 3);
        drop(process);
        Killed { job, sealed: sealed(), home, world }
    }

    fn run(&self, verb: &str, words: &[&str]) -> Ran {
        run(self.world.author(verb).args(words), b"")
    }

    /// Checks that a command names the damage, then repairs the home.
    fn repair(&self, refused: &Ran) {
        let error = refused.event("error").to_string();
        assert!(error.contains("is damaged") && error.contains("doctor --repair"), "{error}");
        let repair = &self.run("doctor", &["--repair"]).values()[0];
        assert!(repair["words"].as_str().unwrap().contains("was damaged"), "{repair}");
    }

    /// Ends the job, checks its output, and returns the number of chunks that it had before.
    fn attach(&self) -> u64 {
        let ran = self.run("attach", &[&self.job]).well();
        let whole: String = (0..CHUNKS).map(|n| format!("{n}\n")).collect();
        assert_eq!(String::from_utf8_lossy(&ran.stdout), whole);
        ran.event("attached")["sealed"].as_u64().unwrap()
    }
}

#[test]
fn a_damaged_database_is_named_and_its_repair_keeps_keys_jobs_and_outputs() {
    let damages: [fn(&mut Vec<u8>); 4] = [
        |bytes| bytes.truncate(bytes.len() / 2),
        |bytes| bytes.truncate(100),
        Vec::clear,
        |bytes| bytes[..512].fill(7),
    ];
    for damage in damages {
        let killed = Killed::new();
        let keys =
            || ["node.key", "author.key"].map(|key| fs::read(killed.home.join(key)).unwrap());
        let before = keys();
        let path = killed.home.join("store.redb");
        let mut bytes = fs::read(&path).unwrap();
        damage(&mut bytes);
        fs::write(&path, &bytes).unwrap();
        killed.repair(&killed.run("jobs", &[]));
        assert_eq!(keys(), before);
        assert_eq!(fs::read(killed.home.join("lost/store.redb")).unwrap(), bytes);
        assert_eq!(fs::read_dir(killed.home.join("lost/past")).unwrap().count(), 1);
        // The command may have been killed between its last transaction and the backup.
        assert!((2..=killed.sealed).contains(&killed.attach()));
    }
}

#[test]
fn a_home_without_its_database_keeps_its_jobs() {
    let killed = Killed::new();
    fs::remove_file(killed.home.join("store.redb")).unwrap();
    assert!((2..=killed.sealed).contains(&killed.attach()));
}

#[test]
fn outputs_beyond_the_end_of_their_file_run_again() {
    let killed = Killed::new();
    let outputs = killed.home.join("jobs").join(&killed.job).join("outputs");
    fs::File::options().write(true).open(outputs).unwrap().set_len(3).unwrap();
    killed.repair(&killed.run("attach", &[&killed.job]));
    assert!(killed.attach() <= 1);
}

#[test]
fn a_repair_changes_nothing_in_an_intact_home() {
    let killed = Killed::new();
    let repair = &killed.run("doctor", &["--repair"]).values()[0];
    assert_eq!((&repair["check"], &repair["state"]), (&"repair".into(), &"ok".into()));
    assert_eq!(killed.run("jobs", &[]).well().values().len(), 2);
    assert_eq!(killed.attach(), killed.sealed);
}
