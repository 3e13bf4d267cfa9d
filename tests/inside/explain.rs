//! Tests of `essaim explain`, which must name the true reason why a job does not progress. Ten
//! reasons are provoked with real processes, and no other reason may be named.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use essaim_jobs::bounds::Text;
use essaim_jobs::encode;
use essaim_node::wire::Direct;
use serde_json::Value;

use crate::bare_net::BareNode;
use essaim_test_support::{
    Events, Process, Worker, World, guest, large_program, process, run, spawn, submitted, tell,
    until, wait_for,
};

/// Process of an author that waits for the results of a job. It is killed when dropped.
struct Author {
    child: Process,
    home: PathBuf,
    job: String,
    /// Events that the author's process prints; the process would stop if nobody read them.
    events: Events,
}

impl Author {
    /// Starts a job that runs a test program over the given values. The author knows the addresses
    /// `peers`.
    fn start(
        world: &World,
        peers: &[&str],
        options: &[&str],
        program: &str,
        values: &[&str],
    ) -> Author {
        Author::start_with(world, peers, options, &guest(program), values)
    }

    /// Starts a job that runs the program in a file. Otherwise like [`Author::start`].
    fn start_with(
        world: &World,
        peers: &[&str],
        options: &[&str],
        program: &Path,
        values: &[&str],
    ) -> Author {
        let home = world.dir.path().join("author");
        let mut command = world.author("run");
        command.args(["--cpus", "0"]).args(options);
        command.args(peers.iter().flat_map(|peer| ["--peer", *peer]));
        command.arg(program).arg(":::").args(values);
        let (child, events) = spawn(command.stdout(Stdio::null()));
        let job = submitted(&events);
        Author { child, home, job, events }
    }

    /// Waits until the job fails, and returns the author's home folder and the name of the job.
    fn fails(mut self) -> (PathBuf, String) {
        assert!(!self.child.wait().unwrap().success());
        (self.home, self.job)
    }
}

/// Returns the findings of `essaim explain`, one JSON object each.
fn explain(world: &World, home: &PathBuf, of: &[&str]) -> Vec<Value> {
    run(world.bare("explain").arg("--json").arg("--home").arg(home).args(of), b"").well().values()
}

/// Returns the cause that each finding of `essaim explain` names.
fn causes(found: &[Value]) -> Vec<&str> {
    found.iter().map(|found| found["cause"].as_str().unwrap()).collect()
}

/// Waits until `essaim explain` names exactly the causes `wanted`. A wrong cause on the way fails
/// the test, except for a cause of a job that has only begun, or of chunks that run long because
/// this machine is busy.
#[track_caller]
fn explained(world: &World, author: &Author, of: &[&str], wanted: &[&str]) -> Vec<Value> {
    let of: Vec<&str> = std::iter::once(author.job.as_str()).chain(of.iter().copied()).collect();
    let mut found = Vec::new();
    until(&format!("{wanted:?} of {of:?}"), || {
        found = explain(world, &author.home, &of);
        let named = causes(&found);
        let begins =
            ["no-peers", "preparing", "goes-on", "queued", "running", "collecting", "long-running"];
        let wrong = named.iter().find(|cause| !wanted.contains(cause) && !begins.contains(cause));
        assert!(wrong.is_none(), "{found:#?}");
        named == wanted
    });
    for found in &found {
        let has = |field: &str| found[field].as_str().is_some_and(|text| !text.is_empty());
        assert!(has("line") && has("hint") && has("job"), "{found}");
    }
    found
}

fn worker(world: &World, home: &str, options: &[&str]) -> (Worker, PathBuf) {
    let home = world.dir.path().join(home);
    let mut join = world.bare("join");
    join.arg("--no-mdns").args(options).arg("--home").arg(&home);
    (Worker::start(join), home)
}

#[test]
fn nobody_is_there() {
    let world = World::new("why-nobody");
    let author = Author::start(&world, &[], &[], "moody", &["a"]);
    let found = explained(&world, &author, &[], &["no-peers"]);
    assert_eq!(found[0]["number"], 0);
    explained(&world, &author, &["0"], &["no-peers"]);

    // The only job need not be named, and without --json a person reads text.
    let words = run(world.bare("explain").arg("--home").arg(&author.home), b"").well().stdout;
    let words = String::from_utf8(words).unwrap();
    assert!(
        words.contains("no-peers: no other machine is connected") && words.contains("hint: "),
        "{words}"
    );
    let beyond =
        run(world.bare("explain").arg("--home").arg(&author.home).args([&author.job, "1"]), b"");
    assert!(beyond.status == 2 && beyond.stderr.contains("has no chunk 1"), "{}", beyond.stderr);
}

#[test]
fn all_peers_refuse() {
    let world = World::new("why-refuse");
    let (paused, home) = worker(&world, "paused", &[]);
    tell(&world, "pause", &home);
    // A time window that does not include now, whatever the time of the test.
    let away = essaim_test_support::another_day();
    let (outside, _) = worker(&world, "outside", &["--hours", &format!("{away} 00:00-24:00")]);
    let author =
        Author::start(&world, &[&paused.address, &outside.address], &[], "moody", &["a", "b"]);
    let mut wanted = [("paused", &paused.peer), ("outside-hours", &outside.peer)];
    wanted.sort_by_key(|(_, peer)| (*peer).clone());
    let found = explained(&world, &author, &[], &wanted.map(|(cause, _)| cause));
    for (found, (_, peer)) in found.iter().zip(wanted) {
        assert_eq!(found["peers"][0], peer.as_str());
    }

    // A peer that is gone is no longer named.
    drop(outside);
    until("the author forgets the peer", || {
        causes(&explain(&world, &author.home, &[&author.job])) == ["paused"]
    });

    // A cause that no longer holds is no longer named.
    tell(&world, "resume", &home);
    let mut author = author;
    assert!(author.child.wait().unwrap().success());
    let found = explain(&world, &author.home, &[&author.job]);
    assert_eq!((causes(&found), &found[0]["state"]), (vec!["done"], &"ended".into()));
}

#[test]
fn a_peer_cannot_compile_the_program() {
    let world = World::new("why-compile");
    let (worker, _) = worker(&world, "worker", &[]);
    // Without its folder of compiled programs, the worker fails as it would on a broken disk.
    let cache = world.dir.path().join("cache");
    std::fs::remove_dir_all(&cache).unwrap();
    std::fs::write(&cache, "").unwrap();
    let author = Author::start(&world, &[&worker.address], &[], "moody", &["a"]);
    let found = explained(&world, &author, &[], &["program-refused"]);
    assert_eq!(found[0]["peers"][0], worker.peer.as_str());
    assert!(found[0]["words"].as_str().unwrap().contains("cannot compile here"), "{found:?}");
}

#[test]
#[cfg(linux)]
fn a_peer_compiles_a_large_program() {
    let world = World::new("why-compiles");
    let (worker, _) = worker(&world, "worker", &[]);
    let program = world.file("large.wat", large_program());
    let mut author = Author::start_with(&world, &[&worker.address], &[], &program, &["a"]);
    // The compiler, which is stopped until the author knows of it.
    until("the worker compiles the program", || {
        worker.sandboxes().iter().any(|(compiler, _)| process::signal(*compiler, "STOP"))
    });
    let mut found = Vec::new();
    until("the author knows the reason", || {
        found = explain(&world, &author.home, &[&author.job]);
        let words = found.first().and_then(|found| found["words"].as_str());
        words.is_some_and(|words| words.starts_with("compiling the program ("))
    });
    assert_eq!(
        (causes(&found), &found[0]["peers"][0]),
        (vec!["preparing"], &worker.peer.as_str().into())
    );
    // The command that waits for the job says so, too.
    while wait_for(&author.events, "progress")["delays"][0]["peer"] != worker.peer.as_str() {}
    for (compiler, _) in worker.sandboxes() {
        process::signal(compiler, "CONT");
    }
    assert!(author.child.wait().unwrap().success());
}

#[test]
fn a_chunk_fails_everywhere() {
    let world = World::new("why-fails");
    let workers = [worker(&world, "one", &[]), worker(&world, "other", &[])];
    let peers: Vec<&str> = workers.iter().map(|(worker, _)| worker.address.as_str()).collect();
    workers.iter().for_each(|(_, home)| drop(tell(&world, "pause", home)));
    // The failing chunk comes last, after more chunks than one peer finishes before the other peer
    // starts.
    let values: Vec<String> = (0..100).map(|n| n.to_string()).chain(["x".into()]).collect();
    let values: Vec<&str> = values.iter().map(String::as_str).collect();
    let author = Author::start(&world, &peers, &[], "moody", &values);
    explained(&world, &author, &[], &["paused", "paused"]);
    workers.iter().for_each(|(_, home)| drop(tell(&world, "resume", home)));
    let (home, job) = author.fails();
    let found = explain(&world, &home, &[&job]);
    assert_eq!(causes(&found), ["chunk-fails"], "{found:#?}");
    assert_eq!((&found[0]["chunk"], &found[0]["state"]), (&100.into(), &"ended".into()));
    let at: Vec<&str> =
        found[0]["peers"].as_array().unwrap().iter().filter_map(Value::as_str).collect();
    assert!(
        at.len() == 2 && workers.iter().all(|(worker, _)| at.contains(&worker.peer.as_str())),
        "{at:?}"
    );
    assert!(found[0]["words"].as_str().unwrap().contains("trapped"), "{found:?}");
    // Without a name, the job that ended last is explained.
    assert_eq!(explain(&world, &home, &[])[0]["job"], job);
}

#[test]
fn a_chunk_fails_at_one_peer_only() {
    let world = World::new("why-one");
    let (small, _) = worker(&world, "small", &["--memory", "16MiB"]);
    let mut author = Author::start(&world, &[&small.address], &[], "moody", &["m"]);
    let found = explained(&world, &author, &["0"], &["peer-memory"]);
    assert_eq!(
        (&found[0]["peers"][0], &found[0]["number"]),
        (&small.peer.as_str().into(), &(16 << 20).into())
    );
    assert_eq!(found[0]["passed"], false);

    let mut join = world.alone("join");
    let large = Worker::start({
        join.args(["--peer", &small.address]);
        join
    });
    assert!(author.child.wait().unwrap().success());
    let found = explain(&world, &author.home, &[&author.job, "0"]);
    assert_eq!(causes(&found), ["done", "peer-memory"]);
    assert_eq!(
        (&found[1]["peers"][0], &found[1]["passed"]),
        (&small.peer.as_str().into(), &true.into())
    );
    assert_eq!(found[1]["peers"].as_array().unwrap().len(), 1, "not at {}", large.peer);
}

#[test]
fn a_chunk_waits_for_a_verifier() {
    let world = World::new("why-verify");
    let (worker, _) = worker(&world, "worker", &[]);
    let author =
        Author::start(&world, &[&worker.address], &["--copies", "2"], "moody", &["a", "b"]);
    let found = explained(&world, &author, &[], &["waits-for-verifier"]);
    assert_eq!(
        (&found[0]["peers"][0], &found[0]["number"]),
        (&worker.peer.as_str().into(), &2.into())
    );
    explained(&world, &author, &["1"], &["waits-for-verifier"]);
}

#[test]
fn a_chunk_runs_for_long_at_one_peer() {
    let world = World::new("why-long");
    let (worker, _) = worker(&world, "worker", &[]);
    let author =
        Author::start(&world, &[&worker.address], &["--timeout", "1h"], "moody", &["a", "b", "s"]);
    explained(&world, &author, &["0"], &["done"]);
    explained(&world, &author, &["1"], &["done"]);
    let found = explained(&world, &author, &[], &["long-running"]);
    assert_eq!(
        (&found[0]["peers"][0], &found[0]["chunk"]),
        (&worker.peer.as_str().into(), &2.into())
    );
    assert!(found[0]["seconds"].as_u64() >= Some(5), "{found:?}");
    let found = explained(&world, &author, &["2"], &["long-running"]);
    assert_eq!(found[0]["peers"][0], worker.peer.as_str());
}

#[test]
#[cfg(linux)]
fn the_authors_disk_is_full() {
    let world = World::new("why-full");
    let Some(disk) = essaim_test_support::full::Disk::new(&world) else { return };
    let worker = Worker::start(world.alone("join"));
    let home = disk.path("home");
    disk.fill(5 << 10);
    let mut command = world.bare("run");
    essaim_test_support::full::job(&mut command, &worker, &home);
    let ran = run(&mut command, b"");
    assert!(ran.stderr.contains("cannot keep an output"), "{}", ran.stderr);
    let found = explain(&world, &home, &[]);
    assert_eq!(
        (causes(&found), &found[0]["state"]),
        (vec!["disk-full"], &"interrupted".into()),
        "{found:#?}"
    );
    assert_eq!(found[0]["peers"], Value::Array(Vec::new()), "no peer is at fault");
    assert!(
        found[0]["number"].as_u64() < Some(1 << 20)
            && found[0]["hint"].as_str().unwrap().contains("attach")
    );
    disk.make_room();
    assert_eq!(explain(&world, &home, &["--quiet"])[0]["state"], "interrupted");
}

#[test]
fn a_limit_is_reached() {
    let world = World::new("why-limit");
    let (worker, _) = worker(&world, "worker", &[]);
    for (program, option, given, limit, number) in [
        ("hoard", "--memory", "1MiB", "memory", 1 << 20),
        ("loop", "--timeout", "200ms", "time", 200),
        ("flood", "--max-output", "64KiB", "output", 64 << 10),
        ("loop", "--fuel", "100000", "fuel", 100_000),
    ] {
        let options = ["--retries", "0", option, given];
        let (home, job) =
            Author::start(&world, &[&worker.address], &options, program, &["a"]).fails();
        let found = explain(&world, &home, &[&job]);
        assert_eq!(causes(&found), ["limit-reached"], "{found:#?}");
        assert_eq!((&found[0]["limit"], &found[0]["number"]), (&limit.into(), &number.into()));
        assert_eq!(found[0]["peers"][0], worker.peer.as_str());
    }
}

#[test]
fn a_peer_cannot_harm_the_author_with_its_reason() {
    let world = World::new("why-nonsense");
    let mut peer = BareNode::start(&world, &[]);
    let address = peer.net.addresses()[0].to_string();
    let author = Author::start(&world, &[&address], &[], "moody", &["a"]);
    let (node, job) = peer.hears(|from, direct| match direct {
        Direct::Announce(announcement) => Some((from, announcement.location.body.job)),
        _ => None,
    });
    peer.says(node, vec![99, 1, 2, 3]);
    let reason = "nonsense".to_owned().try_into().unwrap();
    let message = "\u{7}because".to_owned().try_into().unwrap();
    peer.says(node, encode(&Direct::Standby { job, reason, message, hint: Text::default() }));
    let found = explained(&world, &author, &[], &["refuses"]);
    assert_eq!(found[0]["peers"][0], peer.net.node().to_string());
    // Control characters could be commands to the terminal, so they are escaped.
    assert_eq!(found[0]["words"], "\\u0007because");
}
