//! Tests of programs that use essaim as a library, and thereby become nodes. The test's own process
//! is the node, beside workers in processes of their own.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use essaim::swarm::{
    Config, Error, Event, FailureKind, Finished, Results, Swarm, Trust, parse_listen,
};

use essaim_node::{Detail, JobQuery, JobScope, JobSnapshot};
use essaim_service::{blocking, control};
use essaim_test_support::{
    Worker, World, example, free_address, guest, spawn, tell, until, wait_for,
};
use tokio::runtime::Handle;

/// Returns the home folder of the node that runs in the test's process.
pub fn home(world: &World) -> PathBuf {
    world.dir.path().join("host")
}

/// Joins the swarm with a node in this process, which has `cpus` threads and knows `workers`.
pub async fn join(world: &World, cpus: u16, workers: &[&Worker]) -> Swarm {
    Swarm::join(config(world, cpus, workers)).await.unwrap()
}

fn config(world: &World, cpus: u16, workers: &[&Worker]) -> Config {
    Config {
        home: Some(home(world)),
        swarm: world.swarm().parse().unwrap(),
        public: true,
        peers: workers.iter().map(|worker| worker.address.parse().unwrap()).collect(),
        listen: parse_listen("127.0.0.1:0").unwrap(),
        mdns: false,
        cpus,
        ..Config::default()
    }
}

/// Returns the state of the jobs in which the node in the test's process takes part.
fn open_jobs(world: &World) -> Vec<JobSnapshot> {
    let home = home(world);
    let query = JobQuery::all(JobScope::Running, Detail::Overview);
    let snapshot = blocking(|| Handle::current().block_on(control::snapshot(&home, query)));
    snapshot.unwrap().unwrap().jobs
}

/// True if the node that runs in the test's process has no saved job.
fn has_no_jobs(world: &World) -> bool {
    home(world).join("jobs").read_dir().unwrap().next().is_none()
}

#[tokio::test(flavor = "multi_thread")]
async fn outputs_come_in_the_order_of_the_inputs_and_unchanged() {
    let world = World::new("host-order");
    let worker = Worker::start(world.alone("join"));
    let swarm = join(&world, 1, &[&worker]).await;
    let program = swarm.program(guest("echo")).await.unwrap();
    let numbers: Vec<u64> = (0..300).collect();
    assert_eq!(swarm.map::<_, u64>(&program, &numbers).await.unwrap(), numbers);

    // Outputs of all sizes: inside a message, in the page of the chunk table, and larger than a
    // message.
    let texts: Vec<String> = (0..40_usize).map(|i| format!("{i}\t{}", "é".repeat(i * i))).collect();
    let back: Vec<String> = swarm.map(&program, &texts).await.unwrap();
    assert!(back.iter().map(|text| text.strip_suffix('\n').unwrap()).eq(&texts));
    let pairs = [(1, Some("a\tb")), (2, None)];
    let back: Vec<(u64, Option<String>)> = swarm.map(&program, pairs).await.unwrap();
    assert_eq!(back, [(1, Some("a\tb".to_owned())), (2, None)]);

    let none: Vec<u64> = swarm.map(&program, std::iter::empty::<u64>()).await.unwrap();
    assert!(none.is_empty());
    until("the home has no job", || has_no_jobs(&world));
    swarm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unordered_outputs_come_when_ready_and_dropping_the_stream_ends_the_job() {
    let world = World::new("host-drop");
    let worker_home = world.dir.path().join("worker");
    let command = world.at(&worker_home, "join");
    let worker = Worker::start(command);
    // Of three threads, all run the endless chunk in the end.
    let swarm = join(&world, 2, &[&worker]).await;
    let program = swarm.program(guest("stuck")).await.unwrap();
    let inputs = std::iter::once("x".to_owned()).chain((1..50).map(|i| i.to_string()));
    let mut results =
        swarm.map::<_, String>(&program, inputs).timeout(Duration::from_secs(3_600)).as_completed();
    let mut seen = Vec::new();
    for _ in 1..50 {
        let (number, text) = results.next().await.unwrap().unwrap();
        assert_eq!(text, format!("{number}\n"));
        seen.push(number);
    }
    seen.sort_unstable();
    assert!(seen.into_iter().eq(1..50), "every output except the first comes once");
    let status = || tell(&world, "status", &worker_home);
    until("the worker runs the endless chunk", || status()["jobs"][0]["running"] == 1);

    drop(results);
    until("the worker drops the job", || status()["jobs"].as_array().unwrap().is_empty());
    until("the worker's processes are idle", || {
        worker.sandboxes().iter().all(|(_, state)| *state != 'R')
    });
    until("the host program drops the job", || open_jobs(&world).is_empty());
    until("the home has no job", || has_no_jobs(&world));
    swarm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_program_lends_no_core_to_others() {
    let world = World::new("host-own");
    let worker_home = world.dir.path().join("worker");
    let command = world.at(&worker_home, "join");
    let worker = Worker::start(command);
    assert_eq!(tell(&world, "pause", &worker_home)["paused"], true);
    let host = free_address();
    let listen = parse_listen(&host).unwrap();
    let swarm = Swarm::join(Config { listen, ..config(&world, 2, &[&worker]) }).await.unwrap();
    let mut command = world.alone("run");
    command
        .args(["--json", "--cpus", "0", "--peer", &host, "--peer", &worker.address])
        .arg(guest("echo"));
    let (mut child, events) = spawn(command.args([":::", "1", "2", "3"]).stdout(Stdio::null()));
    let others_job = || tell(&world, "status", &worker_home)["jobs"].as_array().unwrap().len();
    until("the worker knows the job", || others_job() == 1);
    // The host program runs its own jobs.
    let program = swarm.program(guest("echo")).await.unwrap();
    assert_eq!(swarm.map::<_, u64>(&program, [1, 2, 3]).await.unwrap(), [1, 2, 3]);

    tell(&world, "resume", &worker_home);
    let done = wait_for(&events, "done");
    assert!(child.wait().unwrap().success());
    let by: Vec<&String> = done["by"].as_object().unwrap().keys().collect();
    assert_eq!(by, [&worker.peer]);
    swarm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_names_the_chunk_the_peer_and_the_message() {
    let world = World::new("host-fail");
    let worker = Worker::start(world.alone("join"));
    let swarm = join(&world, 0, &[&worker]).await;
    let program = swarm.program(guest("exit3")).await.unwrap();
    let error = swarm.map::<_, String>(&program, ["a"]).await.unwrap_err();
    let Error::Chunk { chunk: 0, peer, message, .. } = &error else { panic!("{error:?}") };
    assert_eq!(peer.to_string(), worker.peer);
    assert!(message.contains("the bees are gone"), "{message}");
    assert!(!error.hint().is_empty());

    let program = swarm.program(guest("echo")).await.unwrap();
    let mut results = swarm.map::<_, u64>(&program, ["1", "two", "3"]).trust(Trust::Own).in_order();
    assert_eq!(results.next().await.unwrap().unwrap(), 1);
    let error = results.next().await.unwrap().unwrap_err();
    assert!(matches!(error, Error::Decode { chunk: 1, expected: "u64", .. }), "{error:?}");
    assert!(results.next().await.is_none());

    let error = swarm.map::<_, String>(&program, ["a"]).reduce::<u64>().await.unwrap_err();
    assert!(matches!(error, Error::NoReduce(_)), "{error:?}");
    let error =
        swarm.map::<_, String>(&program, ["a"]).data("a/../b", guest("echo")).await.unwrap_err();
    assert!(matches!(error, Error::DataName(_)), "{error:?}");
    let error = swarm.program(guest("import")).await.unwrap_err();
    assert!(matches!(error, Error::Program { .. }), "{error:?}");
    let error = swarm.program("no/such.wasm").await.unwrap_err();
    assert!(matches!(error, Error::Read { .. }), "{error:?}");
    assert!(has_no_jobs(&world), "a failed job is left in the home");
    swarm.shutdown().await;
}

/// Returns the next result of a feed, or `None` after the last one.
async fn next_result(events: &mut Results<Event>) -> Option<Finished> {
    loop {
        if let Event::Finished(finished) = events.next().await?.unwrap() {
            return Some(finished);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn inputs_can_depend_on_results_and_failures_are_results() {
    let world = World::new("host-feed");
    let worker = Worker::start(world.alone("join"));
    let swarm = join(&world, 0, &[&worker]).await;
    let program = swarm.program(guest("echo")).await.unwrap();
    // Nobody could check the only worker, so its results must be taken on trust.
    let (mut feed, mut events) = swarm.map::<_, ()>(&program, [1_u64]).trust(Trust::Own).open();
    for input in 0..5 {
        let done = next_result(&mut events).await.unwrap();
        let number: u64 = str::from_utf8(&done.result.unwrap()).unwrap().trim().parse().unwrap();
        assert_eq!((done.input, number), (input, 1 << input));
        assert_eq!((done.peer.to_string(), done.cpu.is_some()), (worker.peer.clone(), true));
        assert_eq!(feed.push(2 * number).await.unwrap(), input + 1);
    }
    for number in 6..1_000_u64 {
        feed.push(number).await.unwrap();
    }
    feed.close();
    let mut rest = Vec::new();
    while let Some(done) = next_result(&mut events).await {
        let text = format!("{}\n", if done.input == 5 { 32 } else { done.input });
        assert_eq!(done.result.unwrap(), text);
        rest.push(done.input);
    }
    rest.sort_unstable();
    assert!(rest.into_iter().eq(5..1_000));

    let program = swarm.program(guest("exit3")).await.unwrap();
    let (_, mut events) = swarm.map::<_, ()>(&program, ["a", "b"]).open();
    for _ in 0..2 {
        let failure = next_result(&mut events).await.unwrap().result.unwrap_err();
        assert_eq!(failure.kind, FailureKind::Exit);
    }
    assert!(next_result(&mut events).await.is_none());
    assert!(has_no_jobs(&world));
    swarm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reduce_of_the_program_runs_locally_and_takes_values() {
    let world = World::new("host-reduce");
    let swarm = join(&world, 1, &[]).await;
    let program = swarm.program(example("primes")).await.unwrap();
    let ranges = || (0..10_u64).map(|i| i * 1_000..(i + 1) * 1_000);
    assert_eq!(swarm.map::<_, ()>(&program, ranges()).reduce::<u64>().await.unwrap(), 1_229);
    let counts: Vec<u64> = swarm.map(&program, ranges()).await.unwrap();
    assert_eq!((counts[0], counts.iter().sum()), (168, 1_229));
    let error = swarm.map::<_, u64>(&program, ["no range"]).reduce::<u64>().await.unwrap_err();
    assert!(matches!(error, Error::Chunk { chunk: 0, .. }), "{error:?}");
    let error =
        swarm.map::<_, u64>(&program, std::iter::empty::<()>()).reduce::<u64>().await.unwrap_err();
    assert!(matches!(error, Error::NoInputs), "{error:?}");
    swarm.shutdown().await;
}

/// Checks that a program with a single-threaded runtime receives all results.
#[tokio::test]
async fn ten_thousand_empty_inputs_all_come_back() {
    let world = World::new("host-many");
    let swarm = join(&world, 2, &[]).await;
    let program = swarm.program(guest("nothing")).await.unwrap();
    let nothing: Vec<()> =
        swarm.map(&program, std::iter::repeat_n((), 10_000)).no_cache().await.unwrap();
    assert_eq!(nothing.len(), 10_000);
    swarm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leaving_the_swarm_ends_running_jobs() {
    let world = World::new("host-leave");
    let swarm = join(&world, 1, &[]).await;
    let program = swarm.program(guest("loop")).await.unwrap();
    let later = swarm.map::<_, String>(&program, ["later"]);
    // Each stream yields its end, in any order and even if it is no longer read.
    let under_way: Vec<_> =
        (0..16).map(|_| swarm.map::<_, String>(&program, ["now"]).in_order()).collect();
    until("all jobs are open, and one runs", || {
        let jobs = open_jobs(&world);
        jobs.len() == 16
            && jobs.iter().flat_map(|job| &job.activity.members).any(|node| node.running > 0)
    });
    swarm.shutdown().await;
    for mut results in under_way {
        let end = results.next().await;
        assert!(matches!(end, Some(Err(Error::Gone))), "{end:?}");
        assert!(results.next().await.is_none());
    }
    assert!(matches!(later.await, Err(Error::Gone)));
    // The home is unlocked and has no job left.
    assert!(has_no_jobs(&world));
    join(&world, 0, &[]).await.shutdown().await;
}
