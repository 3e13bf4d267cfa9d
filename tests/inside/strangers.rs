//! Tests of strangers in real jobs. One has three keys, and attacks over real connections. It
//! claims everything, answers what nobody has asked, lies about what it is asked, and reports
//! failures that are none.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::bare_net::bare_net;
use crate::stranger::{Answer, Stranger};
use essaim_test_support::{Worker, World, guest, run};

/// Number of chunks of the attacked job.
const CHUNKS: u32 = 300;
/// Time between two bursts of attack messages.
const GAP: Duration = Duration::from_millis(20);

#[tokio::test(flavor = "multi_thread")]
async fn a_job_among_strangers_that_lie_and_flood_has_the_right_output() {
    let world = World::new("strangers");
    let given = Arc::new(AtomicU64::new(0));
    let mut command = world.alone("run");
    command.args(["--json", "--cpus", "2"]);
    for number in 1..=3 {
        // All three keys agree on their lies.
        let answer = Answer::Lies("lie".to_owned());
        let config = bare_net(world.swarm(), number, &[]);
        let stranger = Stranger::join(config, answer, Arc::clone(&given)).await;
        command.arg("--peer").arg(stranger.net.addresses()[0].to_string());
        tokio::spawn(stranger.attack(GAP));
    }
    let values: Vec<String> = (0..CHUNKS).map(|chunk| format!("{chunk}")).collect();
    command.arg(guest("moody")).arg(":::").args(&values);
    let ran = tokio::task::spawn_blocking(move || run(&mut command, b"").well()).await.unwrap();
    let printed = String::from_utf8(ran.stdout.clone()).unwrap();
    assert!(printed.lines().eq(&values), "a lie was printed: {printed}");
    let given = given.load(Ordering::Relaxed);
    assert!(given > 0, "the strangers have taken part");
    let done = ran.event("done");
    assert!(done["wrong_peers"].as_u64() >= Some(1), "{done}");
}

#[test]
fn a_run_accepts_nothing_of_its_only_stranger_unless_it_is_told_how() {
    let world = World::new("only-stranger");
    // Nodes with different folders for runtime files are strangers to one another.
    let elsewhere = World::new("elsewhere").in_swarm(world.swarm());
    let worker = Worker::start(elsewhere.alone("join"));
    let job = |options: &[&str]| {
        let mut command = world.alone("run");
        command.args(["--peer", &worker.address]).args(options);
        run(command.arg(guest("echo")).args([":::", "1", "2"]), b"")
    };
    let ran = job(&["--cpus", "0"]);
    assert_eq!((ran.status, &ran.stdout[..]), (1, &b""[..]), "{ran:?}");
    for (named, options) in
        [("--cpus 1", &["--cpus", "1"][..]), ("--trust own", &["--cpus", "0", "--trust", "own"])]
    {
        assert!(ran.stderr.contains(named), "{}", ran.stderr);
        assert_eq!(job(options).well().stdout, b"1\n2\n");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_library_accepts_nothing_of_its_only_stranger() {
    let world = World::new("library-stranger");
    let worker = Worker::start(world.alone("join"));
    let swarm = crate::host::join(&world, 0, &[&worker]).await;
    let program = swarm.program(guest("echo")).await.unwrap();
    let error = swarm.map::<_, u64>(&program, [1]).await.unwrap_err();
    assert!(error.to_string().contains("no other machine can check"), "{error}");
    swarm.shutdown().await;
}
