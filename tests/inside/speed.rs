//! Tests of what makes a job with peers start sooner, and of what essaim says about its speed.

use std::process::Stdio;

use coordinator_free::message::Message;
use essaim_jobs::{JobId, encode};
use essaim_net::Event;
use essaim_node::wire::Direct;
use serde_json::Value;

use crate::bare_net::BareNode;
use essaim_test_support::{Worker, World, guest, random_lines, run, spawn, submitted};

#[test]
fn an_author_dials_the_workers_of_its_last_job_unless_it_names_other_peers() {
    let world = World::new("recalled");
    let worker = Worker::start(world.alone("join"));
    let run_with = |peer: &str, values: &[&str]| {
        let mut command = world.author("run");
        command.args(["--cpus", "0", "--no-cache", "--peer", peer]).arg(guest("slow"));
        run(command.arg(":::").args(values), b"").well().event("done")["by"].clone()
    };
    let mut hub = BareNode::start(&world, &[&worker.address]);
    hub.meets();
    let address = hub.net.addresses()[0].to_string();
    assert_eq!(run_with(&address, &["1"])[&worker.peer], 1);
    drop(hub);
    assert_eq!(run_with(&address, &["2"])[&worker.peer], 1, "no other node knows the worker");
    let other = Worker::start(world.alone("join"));
    assert_eq!(run_with(&other.address, &["3"; 20])[&other.peer], 20);
}

#[test]
fn a_worker_does_not_fetch_the_program_of_its_last_job_again() {
    let world = World::new("same-program");
    let worker = Worker::start(world.alone("join"));
    let text = format!(
        r#"(module (memory (export "memory") 16) (data (i32.const 0) "{}") (func (export "_start")))"#,
        random_lines(14_000).replace(['\n', '\\'], " ")
    );
    let program = world.file("large.wat", text);
    // At the second rate, the author would send the program for ten minutes.
    for upload in ["1GB", "1kB"] {
        let mut command = world.alone("run");
        command.args(["--json", "--cpus", "0", "--upload", upload, "--peer", &worker.address]);
        let done = run(command.arg(&program).args([":::", "1"]), b"").well().event("done");
        assert_eq!(done["by"][&worker.peer], 1);
    }
}

#[test]
fn an_author_tells_a_new_member_where_the_others_are() {
    let world = World::new("fellows");
    let mut join = world.alone("join");
    join.arg("-v");
    let mut worker = Worker::start(join);
    let mut newcomer = BareNode::start(&world, &[]);
    let mut command = world.author("run");
    command.args(["--cpus", "0", "--timeout", "1h", "--peer", &worker.address, "--peer"]);
    command.arg(newcomer.net.addresses()[0].to_string()).arg(guest("stuck"));
    let (_author, events) = spawn(command.args([":::", "1", "x"]).stdout(Stdio::null()));
    let job = JobId::parse(&submitted(&events)).unwrap();
    let author = newcomer.hears(|from, told| matches!(told, Direct::Announce(_)).then_some(from));
    worker.logs(&["ran number="]);
    newcomer.says(author, encode(&Direct::Member { job, message: Box::new(Message::Look) }));
    let fellows = newcomer.until(|event| match event {
        Event::Direct { message, .. } => match Direct::read(&message).ok()? {
            Direct::Fellows { fellows, .. } => Some(fellows),
            _ => None,
        },
        _ => None,
    });
    let [fellow] = &fellows[..] else { panic!("{fellows:?}") };
    assert_eq!(fellow.node.to_string(), worker.peer);
    assert!(worker.address.starts_with(fellow.addresses[0].as_str()), "{fellow:?}");
}

#[test]
fn the_summary_and_explain_name_an_upload_that_limits_the_job() {
    let world = World::new("upload-limits");
    let worker = Worker::start(world.alone("join"));
    let text = random_lines(16_000);
    let mut command = world.author("run");
    command.args(["--cpus", "0", "--upload", "100kB", "--block", "16kB"]);
    command.args(["--peer", &worker.address]).arg(guest("nothing")).arg(world.file("in", text));
    let limit = run(&mut command, b"").well().event("done")["bottleneck"].clone();
    assert_eq!((&limit["limit"], &limit["peers"]), (&"upload".into(), &1.into()), "{limit}");
    assert!(limit["bytes_per_second"].as_u64().unwrap() < 200_000, "{limit}");
    let [found] = &run(&mut world.author("explain"), b"").well().values()[..] else { panic!() };
    let line = found["line"].as_str().unwrap();
    assert!(line.starts_with("the job is done; the upload ("), "{line}");
    assert_eq!((&found["limit"], &found["words"]), (&"upload".into(), &Value::Null));
}

#[test]
fn inputs_and_outputs_are_compressed_on_a_slow_line() {
    let world = World::new("compressed");
    let mut join = world.alone("join");
    join.args(["--upload", "20kB"]);
    let worker = Worker::start(join);
    // Uncompressed, it would travel for over half an hour in each direction.
    let text = "the same line again and again and again\n".repeat(1_000_000);
    let input = world.file("in", &text);
    // Large inputs move in pieces, and others whole.
    for block in ["4MB", "900kB"] {
        let mut command = world.author("run");
        command.args(["--cpus", "0", "--no-cache", "--upload", "20kB", "--block", block]);
        command.args(["--peer", &worker.address]).arg(guest("through")).arg(&input);
        assert!(run(&mut command, b"").well().stdout == text.as_bytes(), "{block}");
    }
}

#[test]
fn bench_measures_the_links_of_all_peers_and_runs_a_job_on_as_many_as_it_is_told() {
    let world = World::new("bench-peers");
    let workers = [(); 2].map(|()| Worker::start(world.alone("join")));
    let mut command = world.bare("bench");
    command.args(["--peers", "--json", "--no-mdns", "--rounds", "1", "--on", "1"]);
    command.args(["--upload", "500kB"]);
    command.args(workers.iter().flat_map(|worker| ["--peer", &worker.address]));
    command.args(["run", "--cpus", "1"]).arg(guest("slow")).arg(":::");
    let ran = run(command.args((0..20).map(|value| value.to_string())), b"").well();
    let report: Value = serde_json::from_slice(&ran.stdout).unwrap();
    let machines = report["machines"].as_array().unwrap();
    for worker in &workers {
        let machine = machines.iter().find(|machine| machine["peer"] == worker.peer).unwrap();
        assert!(machine["bytes_per_second"].as_u64().unwrap() < 2_000_000, "{machine}");
    }
    let workload = &report["workloads"][0];
    let runs = workload["runs"].as_array().unwrap();
    assert_eq!(runs.iter().map(|run| &run["peers"]).collect::<Vec<_>>(), [0, 1]);
    assert_eq!(runs[0]["speedup"], 1.0);
    assert_eq!(workload["shares"][1]["chunks"], 0.0, "the second peer was not invited");
}

#[test]
fn bench_refuses_a_comparison_without_cores_here() {
    let world = World::new("bench-no-cores");
    let mut command = world.bare("bench");
    command.args(["--peers", "run", "--cpus", "0"]).arg(guest("slow")).args([":::", "1"]);
    let ran = run(&mut command, b"");
    assert!(ran.status == 2 && ran.stderr.contains("hint: leave out --cpus"), "{}", ran.stderr);
}
