//! Tests of an author with many jobs that wait for a worker. The test's own process is the author.

use std::time::Duration;

use essaim::swarm::{Config, Swarm, Trust, parse_listen};
use tokio::time::{sleep, timeout};

use essaim_node::{Detail, JobQuery, JobScope};
use essaim_service::control;
use essaim_test_support::{PATIENCE, Worker, World, free_address, guest};

/// Number of waiting jobs, unless the variable `ESSAIM_TEST_JOBS` names another. Their topics have
/// more than the 16 KiB that gossipsub accepts by default, and they do not fit into one greeting.
const JOBS: u64 = 120;

#[tokio::test(flavor = "multi_thread")]
async fn a_new_worker_ends_all_waiting_jobs() {
    let jobs = std::env::var("ESSAIM_TEST_JOBS").map_or(JOBS, |jobs| jobs.parse().unwrap());
    // A long name makes long topics.
    let world = World::new(&"many".repeat(14));
    let home = world.dir.path().join("author");
    let address = free_address();
    let config = Config {
        home: Some(home.clone()),
        swarm: world.swarm().parse().unwrap(),
        public: true,
        listen: parse_listen(&address).unwrap(),
        mdns: false,
        cpus: 0,
        ..Config::default()
    };
    let swarm = Swarm::join(config).await.unwrap();
    let program = swarm.program(guest("echo")).await.unwrap();
    let submit = |number| swarm.map::<_, u64>(&program, [number]).trust(Trust::Own).in_order();
    let waiting: Vec<_> = (0..jobs).map(submit).collect();
    let patience = PATIENCE + Duration::from_secs(jobs);
    let open_jobs = async || {
        let query = JobQuery::all(JobScope::Own, Detail::Counts);
        let saved = control::snapshot(&home, query).await.unwrap().unwrap().jobs;
        saved.iter().filter(|job| job.is_followed()).count() as u64
    };
    let are_open = async {
        while open_jobs().await < jobs {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(patience, are_open).await.unwrap();

    let mut join = world.alone("join");
    join.arg("--peer").arg(&address);
    let _worker = Worker::start(join);
    for (number, mut results) in (0..).zip(waiting) {
        let Ok(result) = timeout(patience, results.next()).await else {
            panic!("{} of {jobs} jobs do not end", open_jobs().await);
        };
        assert_eq!(result.unwrap().unwrap(), number);
    }
    swarm.shutdown().await;
}
