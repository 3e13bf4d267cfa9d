//! Tests of an author with many jobs that wait for a worker. The test's own process is the author.

use std::time::Duration;

use essaim::net::parse_listen;
use essaim::swarm::{Config, Swarm, Trust};
use tokio::time::timeout;

use essaim_test_support::{PATIENCE, Worker, World, guest};

/// Number of waiting jobs, unless the variable `ESSAIM_TEST_JOBS` names another. Their topics have
/// more than the 16 KiB that gossipsub accepts by default, and they do not fit into one greeting.
const JOBS: u64 = 120;

#[tokio::test(flavor = "multi_thread")]
async fn a_new_worker_ends_all_waiting_jobs() {
    let jobs = std::env::var("ESSAIM_TEST_JOBS").map_or(JOBS, |jobs| jobs.parse().unwrap());
    // A long name makes long topics.
    let world = World::new(&"many".repeat(14));
    let config = Config {
        home: Some(world.dir.path().join("author")),
        swarm: world.swarm().parse().unwrap(),
        public: true,
        listen: parse_listen("/ip4/127.0.0.1/tcp/0").unwrap(),
        mdns: false,
        cpus: 0,
        ..Config::default()
    };
    let swarm = Swarm::join(config).await.unwrap();
    let program = swarm.program(guest("echo")).await.unwrap();
    let submit = |number| swarm.map::<_, u64>(&program, [number]).trust(Trust::Own).in_order();
    let waiting: Vec<_> = (0..jobs).map(submit).collect();
    let patience = PATIENCE + Duration::from_secs(jobs);
    let mut status = swarm.node().status();
    let are_open = status.wait_for(|status| status.jobs.len() as u64 == jobs);
    drop(timeout(patience, are_open).await.unwrap().unwrap());

    let mut join = world.alone("join");
    join.arg("--peer").arg(swarm.node().net().addresses()[0].to_string());
    let _worker = Worker::start(join);
    for (number, mut results) in (0..).zip(waiting) {
        let result = timeout(patience, results.next()).await;
        let left = status.borrow().jobs.len();
        let result = result.unwrap_or_else(|_| panic!("{left} of {jobs} jobs do not end"));
        assert_eq!(result.unwrap().unwrap(), number);
    }
    swarm.shutdown().await;
}
