//! Tests of swarms with several versions of essaim.
//!
//! The ignored tests need the commands of the releases, which take minutes to build. `.ci/slow`
//! runs them.

use std::process::{Command, Stdio};

use essaim::node::wire::{Announcement, AuthorLocation, Direct};
use essaim_jobs::{BlobRef, Keypair, Signed, encode};
use essaim_test_support::{
    Worker, World, copy_env, guest, root, run, spawn, submitted, until, wait_for,
};

use crate::bare_net::BareNode;
use crate::stranger::announcement;

#[test]
fn an_author_writes_the_oldest_manifest_that_can_express_the_job() {
    for (program, version, needs) in [("echo", 7, &[][..]), ("linker", 8, &["links"])] {
        let world = World::new("oldest");
        let mut peer = BareNode::start(&world, &[]);
        let mut author = world.author("run");
        author.args([
            "--cpus",
            "0",
            "--env",
            "A=b",
            "--peer",
            &peer.net.addresses()[0].to_string(),
        ]);
        let _author = spawn(author.arg(guest(program)).args([":::", "a"]));
        let manifest = peer.hears(|_, direct| match direct {
            Direct::Announce(announcement) => Some(announcement.manifest.body),
            _ => None,
        });
        assert_eq!((manifest.version, &manifest.needs()[..]), (version, needs));
        let variables = manifest.variables().iter().map(|(name, _)| name.as_str());
        assert_eq!(variables.collect::<Vec<_>>(), ["A"]);
    }
}

#[test]
fn a_worker_refuses_a_job_that_needs_an_ability_of_a_later_version() {
    let world = World::new("ability");
    let worker = Worker::start(world.alone("join"));
    let mut later = BareNode::start(&world, &[&worker.address]);
    let node = later.meets();
    let author = Keypair::from_seed(&[3; 32]);
    let place = (later.net.node(), Vec::new());
    let Announcement { manifest, location } =
        announcement(world.swarm(), &author, place, BlobRef::of(b""), None);
    let manifest = manifest.body.needing(&["links", "flight"]).unwrap();
    let location = Signed::sign(AuthorLocation { job: manifest.id(), ..location.body }, &author);
    let announcement = Announcement { manifest: Signed::sign(manifest, &author), location };
    later.says(node, encode(&Direct::Announce(Box::new(announcement))));
    let (reason, words) = later.hears(|_, direct| match direct {
        Direct::Standby { reason, message, .. } => Some((reason, message)),
        _ => None,
    });
    assert_eq!(reason.as_str(), "other-version");
    let words = words.as_str();
    assert!(words.contains("`flight`") && words.contains(env!("CARGO_PKG_VERSION")), "{words}");
}

/// Returns the same command for the release `release`, which is built if necessary.
fn of_release(release: &str, command: &Command) -> Command {
    let mut build = Command::new(root().join("tests/compatibility/build-release"));
    let built = build.arg(release).stderr(Stdio::inherit()).output().unwrap();
    assert!(built.status.success());
    let mut old = Command::new(String::from_utf8(built.stdout).unwrap().trim_end());
    // The first release has no option `--nice`.
    let words = command.get_args().filter(|word| *word != "--nice" && *word != "0");
    let words: Vec<_> =
        if release == "ac0d169" { words.collect() } else { command.get_args().collect() };
    old.args(words).stdin(Stdio::null());
    copy_env(command, &mut old);
    old
}

#[test]
#[ignore = "needs the releases"]
fn old_and_new_workers_work_for_authors_of_either_kind() {
    let world = World::new("mixed");
    let key = run(world.bare("swarm").args(["new", "mixed"]), b"").well().stdout;
    let private = world.file("mixed.swarm", key).display().to_string();
    let values: Vec<String> = (0..120).map(|n| format!("{n}")).collect();
    let worlds = || [World::new("mixed"), World::new("").in_swarm(&private)];
    let releases =
        ["81c17053", "069a2dda", "69f0fbff"].map(|release| worlds().map(|world| (release, world)));
    for (release, world) in releases.into_iter().flatten() {
        let old = |command: Command| of_release(release, &command);
        let joins = [old(world.alone("join")), old(world.alone("join")), world.alone("join")];
        let workers = joins.map(Worker::start);
        for trust in ["own", "audit", "quorum"] {
            for mut author in [old(world.alone("run")), world.alone("run")] {
                author.args(["--json", "--cpus", "0", "--trust", trust]);
                author.args(workers.iter().flat_map(|worker| ["--peer", &worker.address]));
                let ran = run(author.arg(guest("slow")).arg(":::").args(&values), b"").well();
                assert_eq!(String::from_utf8_lossy(&ran.stdout), values.join("\n") + "\n");
                let by = &ran.event("done")["by"];
                let has_worked = |worker: &Worker| by.get(&worker.peer).is_some();
                assert!(workers[..2].iter().any(has_worked) && has_worked(&workers[2]), "{by}");
                assert!(!ran.stderr.contains("outvoted"), "{}", ran.stderr);
            }
        }
    }
}

#[test]
#[ignore = "needs the releases"]
fn a_job_that_needs_an_ability_goes_only_to_peers_that_have_it() {
    let world = World::new("needs");
    let mut old = Worker::start(of_release("81c17053", &world.alone("join")));
    let mut author = world.author("run");
    author.args(["--cpus", "0", "--peer", &old.address]).arg(guest("linker"));
    let (mut process, events) = spawn(author.args([":::", "a", "b", "c"]));
    let job = submitted(&events);
    until("the author names both versions", || {
        let told = run(world.author("explain").arg(&job), b"").stdout;
        let words = ["essaim 0.1.0", env!("CARGO_PKG_VERSION"), "the ability `links`"];
        words.iter().all(|word| String::from_utf8_lossy(&told).contains(word))
    });
    let mut join = world.alone("join");
    join.args(["--peer", &old.address]);
    let new = Worker::start(join);
    run(world.alone("peers").args(["--within", "60s", "--peer", &new.address]), b"").well();
    assert_eq!(wait_for(&events, "done")["by"][&new.peer], 3);
    assert!(process.wait().unwrap().success());
    assert_eq!(old.interrupt()["chunks_run"], 0);
}

#[test]
#[ignore = "needs the releases"]
#[cfg(linux)]
fn a_worker_of_a_release_takes_no_part_in_a_native_job() {
    let world = essaim_test_support::native::private();
    let mut old = Worker::start(of_release("81c17053", &world.alone("join")));
    let mut author = essaim_test_support::native::author(&world, &[&old]);
    let (mut process, events) = spawn(author.args(["true", ":::", "a", "b", "c"]));
    let job = submitted(&events);
    until("the author says why", || {
        let told = run(world.author("explain").arg(&job), b"").stdout;
        ["essaim 0.1.0", "the ability `exe`"]
            .iter()
            .all(|it| String::from_utf8_lossy(&told).contains(it))
    });
    let new = essaim_test_support::native::worker(&world, &["--peer", &old.address]);
    run(world.alone("peers").args(["--within", "60s", "--peer", &new.address]), b"").well();
    assert_eq!(wait_for(&events, "done")["by"][&new.peer], 3);
    assert!(process.wait().unwrap().success());
    assert_eq!(old.interrupt()["chunks_run"], 0);
}

#[test]
#[ignore = "needs the releases"]
#[cfg(linux)]
fn jobs_that_need_abilities_pass_between_this_version_and_a_release_that_has_them() {
    let long = "v".repeat(300);
    for [of_author, of_worker] in PAIRS {
        let (world, worker) = native_worker(of_worker);
        for (program, words, output) in [
            ("echo".into(), &["--native", "--", "{}", ":::", "a"][..], "a\n".to_owned()),
            (guest("linker"), &[":::", "a"], String::new()),
            (guest("args"), &["--", "{}", ":::", &long], format!("args\n{long}\n{long}")),
        ] {
            let mut author = version(of_author, world.author("run"));
            author.args(["--cpus", "0", "--peer", &worker.address]).arg(program).args(words);
            let ran = run(&mut author, b"").well();
            assert_eq!(String::from_utf8_lossy(&ran.stdout), output);
            assert_eq!(ran.event("done")["by"][&worker.peer], 1);
        }
    }
}

#[test]
#[ignore = "needs the releases"]
fn the_newer_node_names_both_versions_if_two_cannot_work_together() {
    let world = World::new("apart");
    let old = Worker::start(of_release("ac0d169", &world.alone("join")));
    let mut run = world.alone("run");
    run.args(["--cpus", "0"]).arg(guest("echo")).arg("0..1");
    for mut command in [world.alone("join"), run] {
        let (_process, events) = spawn(command.args(["--json", "--peer", &old.address]));
        let said = wait_for(&events, "other-version")["message"].to_string();
        let ours = format!("{} (manifest 7)", env!("CARGO_PKG_VERSION"));
        assert!(said.contains("0.1.0 (manifest 2)") && said.contains(&ours), "{said}");
    }
}

#[test]
#[ignore = "needs the releases"]
#[cfg(linux)]
fn large_files_pass_between_this_version_and_a_release() {
    // Only the second half is compressed on its way.
    let bytes = [essaim_test_support::noise(20 << 20), b"essaim\n".repeat(3 << 20)].concat();
    for [of_author, of_worker] in PAIRS {
        let (world, worker) = native_worker(of_worker);
        let file = world.file("large", &bytes);
        let mut author = version(of_author, world.author("run"));
        author.args(["--native", "--cpus", "0", "--peer", &worker.address, "--per-file", "cat"]);
        assert!(run(author.arg(file), b"").well().stdout == bytes);
    }
}

#[test]
#[ignore = "needs the releases"]
#[cfg(linux)]
fn a_step_names_the_ability_that_a_worker_of_another_protocol_lacks() {
    for (of_author, of_worker, ability) in
        [(None, Some("69f0fbff"), "`open`"), (Some("69f0fbff"), None, "`steps`")]
    {
        let (world, worker) = native_worker(of_worker);
        let mut step = version(of_author, world.author("exec"));
        let ran = run(step.args(["--cpus", "0", "--peer", &worker.address, "--", "true"]), b"");
        run(&mut version(of_author, world.author("stop")), b"");
        assert_eq!(ran.status, 125);
        let version = if of_worker.is_some() { "0.1.1" } else { env!("CARGO_PKG_VERSION") };
        assert!(ran.stderr.contains(ability) && ran.stderr.contains(version), "{}", ran.stderr);
    }
}

/// Releases of an author and a worker that both have abilities. `None` is this version.
#[cfg(linux)]
const PAIRS: [[Option<&str>; 2]; 4] = [
    [None, Some("069a2dda")],
    [Some("069a2dda"), None],
    [None, Some("69f0fbff")],
    [Some("69f0fbff"), None],
];

/// Returns the same command for a release, or else for this version.
#[cfg(linux)]
fn version(release: Option<&str>, command: Command) -> Command {
    match release {
        Some(release) => of_release(release, &command),
        None => command,
    }
}

/// Starts a worker for native programs in a private swarm.
#[cfg(linux)]
fn native_worker(release: Option<&str>) -> (World, Worker) {
    let world = essaim_test_support::native::private();
    let mut join = world.alone("join");
    join.arg("--native");
    let worker = Worker::start(version(release, join));
    (world, worker)
}
