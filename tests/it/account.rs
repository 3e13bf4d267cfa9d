//! Test that a machine works more for people whose machines have worked for its owner.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use essaim_test_support::{Process, Worker, World, guest, run, until};

/// Number of chunks of each job that competes for the worker. The test ends before they are run.
const CHUNKS: u32 = 2_000;
/// Number of results of one author after which the results of both are compared.
const COMPARED: u32 = 150;

/// Returns the command `essaim VERB` of a person who has used essaim before. The node takes one of
/// the person's default homes.
fn person(world: &World, name: &str, verb: &str) -> Command {
    let mut command = world.bare(verb);
    command.arg("--no-mdns").env("XDG_DATA_HOME", world.dir.path().join(name));
    command
}

/// Adds the program and the values of a job with `chunks` equal chunks.
fn job(command: &mut Command, worker: &Worker, chunks: u32) {
    command.args(["--cpus", "0", "--unordered", "--peer", &worker.address]).arg(guest("slow"));
    command.arg(":::").args((0..chunks).map(|chunk| chunk.to_string()));
}

/// A job whose results are counted as they arrive. It is killed when dropped.
struct Counted {
    _child: Process,
    results: Arc<AtomicU32>,
}

impl Counted {
    fn start(mut command: Command, worker: &Worker) -> Counted {
        job(&mut command, worker, CHUNKS);
        command.stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = Process(command.spawn().unwrap());
        let lines = BufReader::new(child.stdout.take().unwrap());
        let results = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&results);
        std::thread::spawn(move || {
            for _ in lines.lines().map_while(Result::ok) {
                counter.fetch_add(1, Ordering::Relaxed);
            }
        });
        Counted { _child: child, results }
    }

    fn results(&self) -> u32 {
        self.results.load(Ordering::Relaxed)
    }
}

#[test]
fn who_has_worked_for_somebody_gets_more_of_that_persons_machine_than_a_newcomer() {
    let world = World::new("account");
    let helper = Worker::start(person(&world, "giver", "join"));
    let mut command = person(&world, "owner", "run");
    job(&mut command, &helper, 10);
    run(&mut command, b"").well();

    // The giver's new node has another home than the one that has worked, but the same author.
    let worker = Worker::start(person(&world, "owner", "join"));
    let giver = Counted::start(person(&world, "giver", "run"), &worker);
    until("the giver has a result", || giver.results() > 0);
    let newcomer = Counted::start(person(&world, "newcomer", "run"), &worker);
    until("the newcomer has a result", || newcomer.results() > 0);
    let before = (giver.results(), newcomer.results());
    until("the giver has many results", || giver.results() >= before.0 + COMPARED);
    let given = giver.results() - before.0;
    let new = newcomer.results() - before.1;
    assert!(given >= 3 * new, "{given} results for the giver, {new} for the newcomer");
}
