//! Tests of strangers in real jobs. One has three keys, and attacks over real connections. It
//! claims everything, answers what nobody has asked, lies about what it is asked, and reports
//! failures that are none.

use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::bare_net::bare_net;
use crate::stranger::{Answer, Stranger};
use essaim_test_support::{Worker, World, guest, run, spawn, wait_for};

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
fn a_run_says_that_nobody_checks_its_only_stranger() {
    let world = World::new("only-stranger");
    // Nodes with different folders for runtime files are strangers to one another.
    let elsewhere = World::new("elsewhere").in_swarm(world.swarm());
    let worker = Worker::start(elsewhere.alone("join"));
    let mut command = world.alone("run");
    command.args(["--json", "--cpus", "0", "--peer", &worker.address]);
    // The last chunk never ends, so that the message comes while the job runs.
    command.args(["--timeout", "1h"]).arg(guest("stuck")).args([":::", "1", "2", "x"]);
    let (_author, events) = spawn(command.stdout(Stdio::null()));
    let hint = &wait_for(&events, "unchecked")["hint"];
    assert!(hint.as_str().unwrap().contains("--cpus 1"), "{hint}");
}

// The runtime has one thread, so that the subscriber gets the events of all tasks.
#[tokio::test]
async fn the_library_says_once_that_nobody_checks_its_only_stranger() {
    let world = World::new("library-stranger");
    let worker = Worker::start(world.alone("join"));
    let log = world.dir.path().join("log");
    let subscriber = tracing_subscriber::fmt().with_writer(std::fs::File::create(&log).unwrap());
    let _subscribed = tracing::subscriber::set_default(subscriber.finish());
    let swarm = crate::host::join(&world, 0, &[&worker]).await;
    let program = swarm.program(guest("echo")).await.unwrap();
    for number in [1, 2] {
        assert_eq!(swarm.map::<_, u64>(&program, [number]).await.unwrap(), [number]);
    }
    swarm.shutdown().await;
    let log = std::fs::read_to_string(log).unwrap();
    assert_eq!(log.matches("no other machine can check the results").count(), 1, "{log}");
}
