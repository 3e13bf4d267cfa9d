//! Tests that native programs run only where both ends have agreed, and on machines that suit them.

use std::process::Stdio;

use essaim_test_support::{
    Worker, World, run, script, spawn, submitted, until, wait_for, with_path,
};

use super::{author, fails, guest_of, open_folder, private, text};

#[test]
fn joining_says_what_the_key_allows_and_needs_a_private_swarm() {
    let ran = run(World::new("open").alone("join").arg("--native"), b"");
    fails(&ran, &["only in a private swarm", "hint: create one with `essaim pair`"]);
    let world = private();
    let ran = run(world.alone("join").args(["--native", "--allow-network", "--for", "1s"]), b"");
    let said = ran.well().stderr;
    assert!(
        said.contains("can now run any program here") && said.contains("uses the network"),
        "{said}"
    );
    let ran = run(world.alone("join").args(["--native", "--allow-all", "--for", "1s"]), b"");
    let said = ran.well().stderr;
    assert!(
        said.contains("it can do all that its user can") && !said.contains("Landlock"),
        "{said}"
    );
}

#[test]
fn a_native_job_is_not_announced_to_a_public_swarm() {
    let world = World::new("unheard");
    open_folder(&world, "");
    let mut stranger = Worker::start(world.alone("join"));
    let mut command = author(&world, &[]);
    command.args(["--peer", &stranger.address, "echo", "--", "{}", ":::", "a", "b"]);
    let ran = run(&mut command, b"");
    assert_eq!(ran.event("native-alone")["event"], "native-alone");
    assert_eq!(text(ran), "a\nb\n");
    assert_eq!(stranger.interrupt()["chunks_run"], 0);
    let ran = run(author(&world, &[&stranger]).args(["echo", ":::", "a"]), b"");
    fails(&ran, &["only this machine could run the native program"]);
}

#[test]
fn machines_that_do_not_suit_stand_by_and_explain_says_why() {
    let world = private();
    let tools = open_folder(&world, "tools");
    script(tools.join("rare-tool"), "#!/bin/sh\necho $ESSAIM_CORES $OMP_NUM_THREADS\n");
    let start = |cores, options: &[&str], peers: &[Worker]| {
        let mut join = with_path(world.alone("join"), tools.clone());
        join.args(options).args(peers.iter().flat_map(|peer| ["--peer", &peer.address]));
        Worker::with_cores(join, cores)
    };
    let tagged = ["--native", "--tag", "big,gpu"];
    let allowed = ["--allow-read", tools.to_str().unwrap()];
    let mut without_tool = world.alone("join");
    without_tool.args(tagged);
    let mut unsuited = [
        start(2, &[], &[]),
        start(2, &["--native"], &[]),
        start(1, &tagged, &[]),
        start(2, &tagged, &[]),
        Worker::with_cores(without_tool, 2),
    ];
    let mut command = author(&world, &unsuited.each_ref());
    command.current_dir(open_folder(&world, "work"));
    command.args(["--no-software", "--needs", "gpu", "--cores", "2", "rare-tool", ":::", "a", "b"]);
    let (process, events) = spawn(command.stdout(Stdio::piped()));
    let job = submitted(&events);
    let reasons = [
        "it runs no native programs",
        "it lacks the tag `gpu`",
        "each chunk needs 2 cores, and it offers 1",
        &format!("--allow-read {}", tools.display()),
        "it has no command `rare-tool`",
    ];
    until("each machine is named with its reason", || {
        let told = run(world.author("explain").arg(&job), b"").values();
        let names = |(worker, reason): (&Worker, &str)| {
            let mut findings = told.iter().map(ToString::to_string);
            findings.any(|it| it.contains(reason) && it.contains(&worker.peer[..8]))
        };
        unsuited.iter().zip(reasons).all(names)
    });
    let suited = start(2, &[&tagged[..], &allowed].concat(), &unsuited[..1]);
    run(world.alone("peers").args(["--within", "60s", "--peer", &suited.address]), b"").well();
    assert_eq!(wait_for(&events, "done")["by"][&suited.peer], 2);
    let mut process = process;
    assert_eq!(std::io::read_to_string(process.stdout.take().unwrap()).unwrap(), "2 2\n2 2\n");
    assert!(unsuited.iter_mut().all(|worker| worker.interrupt()["chunks_run"] == 0));
}

#[test]
fn an_author_that_lacks_the_command_leaves_the_job_to_its_peers_on_request() {
    let world = private();
    let tools = open_folder(&world, "tools");
    script(tools.join("rare-tool"), "#!/bin/sh\necho $1\n");
    let mut join = with_path(world.alone("join"), tools.clone());
    join.args(["--native", "--allow-read"]).arg(&tools);
    let peer = Worker::start(join);
    let words = ["--peer", &peer.address, "rare-tool", "--", "{}", ":::", "a", "b"];
    fails(&run(author(&world, &[]).args(words), b""), &["no command `rare-tool`", "--no-software"]);
    let ran = run(guest_of(&world, &[]).args(words), b"");
    assert_eq!(text(ran), "a\nb\n");
}

#[test]
fn a_command_that_lends_its_cores_runs_only_its_own_native_programs() {
    let world = private();
    let (_serve, events) = spawn(world.alone("serve").args(["--json", "--native", "--lend"]));
    let joined = wait_for(&events, "joined");
    let mut command = world.author("run");
    command.args(["--native", "--cpus", "0", "--peer", joined["addresses"][0].as_str().unwrap()]);
    let (_process, events) = spawn(command.args(["id", ":::", "a"]));
    let job = submitted(&events);
    until("the node refuses", || {
        text(run(world.author("explain").arg(&job), b"")).contains("it runs no native programs")
    });
}
