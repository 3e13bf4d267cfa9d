//! Test of jobs on twelve workers, each a process of its own.

use std::path::PathBuf;

use essaim_test_support::{Worker, World, guest, run, tell, until};

const WORKERS: usize = 12;
/// Number of machines that run each chunk. With as many workers awake, all of them run every chunk.
const COPIES: usize = 8;
const CHUNKS: u64 = 24;

#[test]
fn twelve_workers_each_do_their_share_although_a_third_of_them_dies() {
    let world = World::new("dozen");
    let homes: Vec<PathBuf> =
        (0..WORKERS).map(|at| world.dir.path().join(format!("worker{at}"))).collect();
    let mut workers: Vec<Worker> = Vec::new();
    for home in &homes {
        let mut join = world.at(home, "join");
        join.args(workers.last().into_iter().flat_map(|last| ["--peer", &last.address]));
        workers.push(Worker::start(join));
    }
    // The author knows only one worker, which stays alive and awake.
    let address = workers[WORKERS / 2].address.clone();
    let job = |name: &str, copies: usize| {
        let values: Vec<String> = (0..CHUNKS).map(|chunk| format!("{name}{chunk}")).collect();
        let mut author = world.author("run");
        author.args(["--cpus", "0", "--memory", "1MiB", "--peer", &address]);
        author.args(["--copies", &copies.to_string()]).arg(guest("echo")).arg(":::").args(&values);
        let ran = run(&mut author, b"").well();
        assert_eq!(String::from_utf8_lossy(&ran.stdout), values.join("\n") + "\n");
    };
    let runs = |homes: &[PathBuf]| -> Vec<u64> {
        let count = |home| tell(&world, "status", home)["chunks_run"].as_u64().unwrap();
        homes.iter().map(|home| count(home)).collect()
    };

    let (awake, paused) = homes.split_at(COPIES);
    for home in paused {
        tell(&world, "pause", home);
    }
    job("first", COPIES);
    // A node publishes its counters a moment after it has sent its results.
    until("each awake worker has run each chunk", || runs(awake).iter().all(|it| *it >= CHUNKS));
    assert_eq!(runs(paused), [0; WORKERS - COPIES]);

    for home in paused {
        tell(&world, "resume", home);
    }
    job("all", 1);

    let dead = WORKERS - COPIES;
    workers[..dead].iter_mut().for_each(Worker::kill);
    let before = runs(&homes[dead..]);
    job("last", COPIES);
    let has_run_all = |(before, after): (&u64, u64)| after - before >= CHUNKS;
    until("each living worker has run each chunk", || {
        before.iter().zip(runs(&homes[dead..])).all(has_run_all)
    });
}
