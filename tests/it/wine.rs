//! Swarms of nodes on Linux and on Windows, which Wine stands in for. `tests/wine/run` runs these
//! tests, with the path of `essaim.exe` in the variable `ESSAIM_WINDOWS`.

use std::fs;
use std::process::{Command, Stdio};

use essaim_test_support::{
    Worker, World, guest, noise, process, root, run, spawn, until, wait_for,
};

/// System of a node.
#[derive(Clone, Copy, PartialEq)]
enum On {
    Linux,
    Windows,
}

/// Systems of an author and of a worker.
const PAIRS: [(On, On); 2] = [(On::Linux, On::Windows), (On::Windows, On::Linux)];

/// Returns the command `essaim VERB` of the machine `name`, which has folders of its own.
fn verb(world: &World, on: On, name: &str, verb: &str) -> Command {
    let plain = world.bare(verb);
    let (program, drive) = match on {
        On::Linux => (vec![plain.get_program().to_owned()], ""),
        On::Windows => (vec!["wine".into(), std::env::var_os("ESSAIM_WINDOWS").unwrap()], "Z:"),
    };
    let mut command = Command::new(&program[0]);
    command.args(&program[1..]).args(plain.get_args()).arg("--no-mdns");
    // `Worker` adds the option itself.
    command.args((verb != "join").then_some("--json"));
    for kind in ["RUNTIME_DIR", "DATA_HOME", "CONFIG_HOME", "CACHE_HOME"] {
        let folder = world.dir.path().join(name).join(kind);
        command.env(format!("XDG_{kind}"), format!("{drive}{}", folder.display()));
    }
    command.current_dir(world.dir.path()).stdin(Stdio::null());
    command
}

/// Pairs the machines `author` and `worker`, and starts the latter.
fn paired((author, worker): (On, On)) -> (World, Worker) {
    let world = World::new("wine").in_swarm("");
    let (mut giver, events) = spawn(&mut verb(&world, author, "author", "pair"));
    let offer = wait_for(&events, "code");
    let code = offer["code"].as_str();
    let address = offer["addresses"][0].as_str();
    let mut taker = verb(&world, worker, "worker", "pair");
    run(taker.args([code.unwrap(), "--peer", address.unwrap()]), b"").well();
    assert!(giver.wait().unwrap().success());
    let worker = Worker::start(verb(&world, worker, "worker", "join"));
    assert_eq!(worker.joined["private"], true);
    (world, worker)
}

/// Returns a job of the machine `author` that only `worker` runs.
fn remote(world: &World, on: On, worker: &Worker) -> Command {
    let mut command = verb(world, on, "author", "run");
    command.args(["--cpus", "0", "--peer", &worker.address]);
    command
}

fn numbers(count: u32) -> (Vec<String>, Vec<u8>) {
    let values: Vec<String> = (0..count).map(|number| number.to_string()).collect();
    (values.clone(), (values.join("\n") + "\n").into_bytes())
}

#[test]
#[ignore = "needs Wine"]
fn the_first_job_of_the_readme_runs_and_tcp_serves_without_quic() {
    let world = World::new("wine").in_swarm("");
    let mut primes = verb(&world, On::Windows, "alone", "run");
    assert_eq!(run(primes.args(["primes", "0..10_000_000"]), b"").well().stdout, b"664579\n");
    let mut doctor = verb(&world, On::Windows, "alone", "doctor");
    let checks =
        run(doctor.args(["--listen", "/ip4/127.0.0.1/udp/0/quic-v1"]), b"").well().values();
    let words =
        |name: &str| checks.iter().find(|it| it["check"] == name).unwrap()["words"].to_string();
    assert!(words("ports").contains("so TCP serves") || words("ports").contains("TCP and QUIC"));
    assert!(words("sandbox").contains("a program ran") && words("firewall").contains("firewall"));
}

#[test]
#[ignore = "needs Wine"]
fn paired_machines_of_both_systems_give_the_bytes_of_linux() {
    let programs = ["odd", "files"].map(|it| root().join(format!("tests/inside/alike/{it}.wat")));
    let [odd, files] = programs.each_ref().map(|it| it.to_str().unwrap());
    let readme = root().join("README.md");
    let data = root().join("docs");
    // `odd` prints whether its memory can grow, and the default limit is higher in a private swarm.
    let jobs: [&[&str]; 5] = [
        &["mandelbrot", "0..90", "--", "160", "90"],
        &["--block", "1KiB", "wordcount", readme.to_str().unwrap()],
        &["--memory=1GiB", "--seed=7", "--strict", "--fuel", "1000000000", odd, ":::", "1", "2"],
        &["--memory=1GiB", "--data", data.to_str().unwrap(), "--seed=7", odd, ":::", "1"],
        &["--seed=7", files, ":::", "1"],
    ];
    for pair in PAIRS {
        let (world, worker) = paired(pair);
        for job in jobs {
            let alone = run(verb(&world, On::Linux, "alone", "run").args(job), b"").well();
            let together = run(remote(&world, pair.0, &worker).args(job), b"").well();
            assert!(!alone.stdout.is_empty() && together.stdout == alone.stdout, "{job:?}");
        }
    }
}

#[test]
#[ignore = "needs Wine"]
fn each_file_gets_its_output_file_in_the_words_of_the_authors_system() {
    for pair in PAIRS {
        let (world, worker) = paired(pair);
        fs::create_dir(world.dir.path().join("photos")).unwrap();
        let photos = [("a", noise(10)), ("é", noise(3_000_000))];
        photos.iter().for_each(|(name, it)| drop(world.file(&format!("photos/{name}.jpg"), it)));
        let whole = format!("Z:{}/photos/*.jpg", world.dir.path().display()).replace('/', r"\");
        let words = match pair.0 {
            On::Linux => vec!["small/{/.}.png=/copy", "photos/a.jpg", "photos/é.jpg"],
            On::Windows => vec![r"small\{/.}.png=/copy", &whole],
        };
        let mut job = remote(&world, pair.0, &worker);
        job.args(["--per-file", "--out-file", words[0]]).arg(guest("copy")).args(&words[1..]);
        run(job.args(["--", "{}", "/copy"]), b"").well();
        for (name, photo) in photos {
            assert!(fs::read(world.dir.path().join(format!("small/{name}.png"))).unwrap() == photo);
        }
    }
}

#[test]
#[ignore = "needs Wine"]
fn a_killed_worker_loses_nothing() {
    for pair in PAIRS {
        let (world, mut worker) = paired(pair);
        let (values, expected) = numbers(60);
        let out = world.dir.path().join("out");
        let mut job = remote(&world, pair.0, &worker);
        // The heir is on the author's machine, and lends nothing until the worker is dead.
        let heir = Worker::start(verb(&world, pair.0, "author", "join"));
        run(&mut verb(&world, pair.0, "author", "pause"), b"").well();
        job.args(["--peer", &heir.address]).arg(guest("slow")).arg(":::").args(values);
        let (mut author, _events) = spawn(job.stdout(fs::File::create(&out).unwrap()));
        until("the worker has results", || fs::metadata(&out).unwrap().len() > 0);
        worker.kill();
        assert!(fs::read(&out).unwrap().len() < expected.len());
        run(&mut verb(&world, pair.0, "author", "resume"), b"").well();
        assert!(author.wait().unwrap().success() && fs::read(&out).unwrap() == expected);
    }
}

#[test]
#[ignore = "needs Wine"]
fn after_ctrl_c_the_worker_goes_on_and_attach_fetches_the_results() {
    for pair in PAIRS {
        let (world, worker) = paired(pair);
        let (values, expected) = numbers(60);
        let out = world.dir.path().join("out");
        let mut job = remote(&world, pair.0, &worker);
        job.arg(guest("slow")).arg(":::").args(values).stdout(fs::File::create(&out).unwrap());
        let (mut author, events) = spawn(&mut job);
        let id = essaim_test_support::submitted(&events);
        until("the worker has results", || fs::metadata(&out).unwrap().len() > 0);
        // Wine makes Ctrl-C of the signal.
        assert!(process::signal(author.id(), "INT"));
        assert_eq!(author.wait().unwrap().code(), Some(130));
        until("the worker has run all chunks", || {
            let status = run(&mut verb(&world, pair.1, "worker", "status"), b"").well().values();
            status[0]["chunks_run"].as_u64() >= Some(60)
        });
        let mut attach = verb(&world, pair.0, "author", "attach");
        attach.args([&id, "--cpus", "0", "--peer", &worker.address, "-o", "all"]);
        run(&mut attach, b"").well();
        assert!(fs::read(world.dir.path().join("all")).unwrap() == expected);
    }
}
