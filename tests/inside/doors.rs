//! The same jobs through every door: the command with a node of its own and as a client, HTTP with
//! words and with typed options, Python's protocol, the Rust library, and the control socket.

use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use essaim::swarm::{Config, Swarm};
use essaim_jobs::{JobId, JobOptions, Limits, Trust, bounds};
use essaim_net::{SwarmName, parse_listen};
use essaim_node::outcomes;
use essaim_store::{Home, SavedJob};
use essaim_test_support::{Worker, World, copy_env, guest, run, spawn};
use serde_json::{Value, json};

use essaim_test_support::http::Server;

/// Settings of the user, who has also paired this machine. They differ from all defaults.
const SETTINGS: &str = "[run]\ntrust = 'quorum'\nretries = 0\ntimeout = '7s'\nmemory = '32MiB'";

/// What a door has returned: the output, and whether the job has succeeded.
type Answer = (Vec<u8>, bool);
/// Function that runs a `JobSpec`, given as JSON, with a node in the given home.
type Door = fn(&World, &Path, &Value) -> Answer;

const DOORS: [(&str, Door); 7] = [
    ("command", command),
    ("client", client),
    ("words", |world, home, spec| http(world, home, spec, "options", json!(words(spec)))),
    ("typed", |world, home, spec| http(world, home, spec, "settings", spec["options"].clone())),
    ("rust", rust),
    ("socket", socket),
    ("python", python),
];

#[test]
fn every_door_gives_the_same_bytes_failures_and_settings() {
    let world = World::new("doors").in_swarm("");
    let data = world.dir.path().join("data/essaim");
    let config = world.dir.path().join("config");
    std::fs::create_dir_all(&data).unwrap();
    std::fs::create_dir_all(config.join("essaim")).unwrap();
    let swarm = "doors".parse::<SwarmName>().unwrap().with_new_key();
    swarm.write(&data.join("default.swarm")).unwrap();
    world.file("config/essaim/essaim.toml", SETTINGS);
    let text = world.file("text", "a\nb\nc\nd\ne\n");
    let calls = json!({ "halt": "never", "no-reduce": true, "max-output": "256MiB" });
    // The spec without its program, the output, and the number of failed chunks.
    let cases = [
        ("echo", json!({ "values": [["a", "b"]], "options": calls }), "a\nb\n", 0),
        ("picky", json!({ "values": [["a", "x", "c"]], "options": calls }), "a\nc\n", 1),
        (
            "echo",
            json!({ "inputs": [text], "options": { "lines": 2 } }),
            "a\nb\n\nc\nd\n\ne\n\n",
            0,
        ),
        ("picky", json!({ "values": [["a"]], "options": { "wall": "1h" } }), "\x02\0\0\0a\n\n", 0),
    ];
    for (number, (program, mut spec, output, failed)) in cases.into_iter().enumerate() {
        spec["program"] = json!(guest(program));
        // The package makes a chunk of each call, and folds nothing.
        let doors = if spec["options"] == calls { &DOORS[..] } else { &DOORS[..6] };
        let mut first = None;
        for (name, door) in doors {
            let home = world.dir.path().join(format!("{name}{number}"));
            let case = (name, number);
            let (bytes, is_ok) = door(&world, &home, &spec);
            assert_eq!(
                (&*String::from_utf8_lossy(&bytes), is_ok),
                (output, failed == 0),
                "{case:?}"
            );
            let (options, of_swarm, failures) = submitted(&home);
            assert_eq!((of_swarm, failures), (swarm.id(), failed), "{case:?}");
            let set = (options.trust, options.retries, options.limits.millis);
            assert_eq!(
                (set, options.limits.memory_bytes),
                ((Trust::Quorum, 0, Some(7_000)), 32 << 20)
            );
            assert_eq!(*first.get_or_insert(options), options, "{case:?}");
        }
    }
}

#[test]
fn a_manifest_has_the_limits_that_its_chunks_really_have() {
    let options = |world: &World, words: &[&str]| {
        let home = tempfile::tempdir_in(world.dir.path()).unwrap().keep();
        assert_eq!(run(world.at(&home, "run").args(words), b"").status, 0, "{words:?}");
        submitted(&home).0
    };
    let echo = guest("echo").display().to_string();
    let default = Limits::default();
    let public = World::new("limits");
    assert_eq!(options(&public, &["--trust", "own", &echo, ":::", "a"]).limits, default);

    let private = World::private();
    let unbounded = Limits { output_bytes: bounds::FILE_BYTES, ..default };
    assert_eq!(options(&private, &[&echo, ":::", "a"]).limits, unbounded.with_growth(false));
    assert_eq!(options(&private, &["--trust", "audit", &echo, ":::", "a"]).limits, default);
    let set = ["--memory", "512MiB", "--max-output", "64MiB", &echo, ":::", "a"];
    assert_eq!(options(&private, &set).limits, default);
    let divisible = options(&private, &[&echo, "0..4"]);
    assert_eq!((divisible.limits, divisible.parts_may_grow), (unbounded, true));
    if cfg!(target_os = "linux") {
        let endless = Limits { millis: None, ..unbounded.with_growth(true) };
        assert_eq!(options(&private, &["--native", "cat", ":::", "a"]).limits, endless);
    }
}

/// Returns the options, the swarm and the number of failures of the only job in a home.
fn submitted(home: &Path) -> (JobOptions, [u8; 32], u32) {
    let home = Home::open(home).unwrap();
    let [outcome] = &outcomes(&home).unwrap()[..] else { panic!("there is not one job") };
    let id = JobId::parse(&outcome.job).unwrap();
    let saved = SavedJob::find(&home, id).unwrap().or_else(|| SavedJob::ended(&home, id)).unwrap();
    let manifest = &saved.row().manifest.body;
    (manifest.description.options, manifest.swarm, outcome.failed)
}

/// Returns the options of a spec as on the command line.
fn words(spec: &Value) -> Vec<String> {
    let word = |(name, value): (&String, &Value)| match value {
        Value::Bool(_) => format!("--{name}"),
        Value::String(text) => format!("--{name}={text}"),
        number => format!("--{name}={number}"),
    };
    spec["options"].as_object().unwrap().iter().map(word).collect()
}

fn texts(list: &Value) -> Vec<&str> {
    list.as_array().into_iter().flatten().map(|text| text.as_str().unwrap()).collect()
}

fn command(world: &World, home: &Path, spec: &Value) -> Answer {
    let mut command = world.at(home, "run");
    command.args(words(spec)).arg(spec["program"].as_str().unwrap()).args(texts(&spec["inputs"]));
    if spec["values"].is_array() {
        command.arg(":::").args(texts(&spec["values"][0]));
    }
    let ran = run(&mut command, b"");
    (ran.stdout, ran.status == 0)
}

fn client(world: &World, home: &Path, spec: &Value) -> Answer {
    let mut node = Worker::start(world.at(home, "join"));
    let answer = command(world, home, spec);
    node.interrupt();
    answer
}

fn http(world: &World, home: &Path, spec: &Value, field: &str, options: Value) -> Answer {
    let server = Server::start(world.at(home, "serve").arg("--json"));
    let upload = |path: &str| server.upload("text", &std::fs::read(path).unwrap());
    let inputs: Vec<Value> = texts(&spec["inputs"]).into_iter().map(upload).collect();
    let values = spec["values"].as_array().cloned().unwrap_or_default();
    let program = Path::new(spec["program"].as_str().unwrap()).file_stem().unwrap();
    let request = json!({ "inputs": inputs, "values": values, field: options });
    let job = server.submit(program.to_str().unwrap(), request);
    let is_ok = server.ended(&job)["failed"] == 0;
    let output = server.call("GET", &format!("{job}/output?partial={}", !is_ok), b"");
    (output.body().unwrap(), is_ok)
}

fn rust(world: &World, home: &Path, spec: &Value) -> Answer {
    let mut host = Command::new(std::env::current_exe().unwrap());
    copy_env(&world.bare("run"), &mut host);
    host.args(["--ignored", "--exact", "doors::host_program"]).env("DOOR_HOME", home);
    run(host.env("DOOR_SPEC", spec.to_string()), b"").well();
    serde_json::from_slice(&std::fs::read(home.with_extension("json")).unwrap()).unwrap()
}

/// It has a process of its own, because the user's folders come from the environment.
#[tokio::test]
#[ignore = "the test above starts it"]
async fn host_program() {
    let home = PathBuf::from(std::env::var_os("DOOR_HOME").unwrap());
    let answer = home.with_extension("json");
    let listen = parse_listen("127.0.0.1:0").unwrap();
    let config = Config { home: Some(home), listen, mdns: false, ..Config::default() };
    let swarm = Swarm::join(config).await.unwrap();
    let spec = serde_json::from_str(&std::env::var("DOOR_SPEC").unwrap()).unwrap();
    let mut run = swarm.run(spec).await.unwrap();
    let mut output = Vec::new();
    while let Some(news) = run.next().await {
        if let essaim::run::News::Output(piece) = news {
            output.extend(piece);
        }
    }
    std::fs::write(answer, json!((output, run.end().await.is_ok())).to_string()).unwrap();
    swarm.shutdown().await;
}

/// Sends a spec to the control socket of a home, and returns the last event.
fn send(home: &Path, spec: &Value) -> Value {
    let mut events = String::new();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let mut node = essaim_os::socket::Connection::connect(&home.join("control")).await.unwrap();
        let line = format!("{}\n", json!({ "run": spec }));
        tokio::io::AsyncWriteExt::write_all(&mut node, line.as_bytes()).await.unwrap();
        tokio::io::AsyncReadExt::read_to_string(&mut node, &mut events).await.unwrap();
    });
    serde_json::from_str(events.lines().last().unwrap()).unwrap()
}

fn socket(world: &World, home: &Path, spec: &Value) -> Answer {
    let mut node = Worker::start(world.at(home, "join"));
    let mut spec = spec.clone();
    spec["out"] = json!("relative");
    assert_eq!(send(home, &spec)["message"], "`relative` is no absolute path");
    spec["out"] = json!(home.with_extension("out"));
    let end = send(home, &spec);
    node.interrupt();
    (std::fs::read(home.with_extension("out")).unwrap(), end["ok"] == true)
}

/// Speaks as the package does. `python/tests` shows that it takes the options of the event `ready`.
fn python(world: &World, home: &Path, spec: &Value) -> Answer {
    let mut command = world.at(home, "serve");
    let (mut node, _) = spawn(command.arg("--stdio").stdin(Stdio::piped()).stdout(Stdio::piped()));
    let mut to = node.stdin.take().unwrap();
    let mut from = node.stdout.take().unwrap();
    let mut take = |len: usize| {
        let mut bytes = vec![0; len];
        from.read_exact(&mut bytes).map(|()| bytes).unwrap()
    };
    let mut receive = || {
        let len = u32::from_le_bytes(take(4).try_into().unwrap());
        let event: Value = serde_json::from_slice(&take(len as usize)).unwrap();
        (take(event["len"].as_u64().unwrap() as usize), event)
    };
    let mut ready = receive().1;
    let hello =
        json!({ "request": "hello", "release": "", "protocol": ready["protocol"] }).to_string();
    to.write_all(&[&(hello.len() as u32).to_le_bytes(), hello.as_bytes()].concat()).unwrap();
    let options = ready["options"].take();
    let values = texts(&spec["values"][0]);
    assert_eq!(options["trust"], "quorum");
    let job = json!({
        "name": "call", "program": spec["program"], "argv": [], "data": [], "keep": true,
        "inputs": values.iter().map(|value| value.len()).collect::<Vec<_>>(),
        "options": {
            "memory": options["memory"], "timeout": format!("{}s", options["timeout"]),
            "retries": options["retries"], "trust": options["trust"],
        },
    });
    let request = json!({ "request": "submit", "tag": 1, "job": job }).to_string();
    let len = (request.len() as u32).to_le_bytes();
    to.write_all(&[&len, request.as_bytes(), values.concat().as_bytes()].concat()).unwrap();
    assert_eq!(receive().1["event"], "started");
    let mut results: Vec<_> = values.iter().map(|_| receive()).collect();
    results.sort_by_key(|(_, event)| event["chunk"].as_u64());
    let request = json!({ "request": "release", "tag": 1 }).to_string();
    to.write_all(&[&(request.len() as u32).to_le_bytes(), request.as_bytes()].concat()).unwrap();
    drop(to);
    assert!(node.wait().unwrap().success());
    let is_ok = results.iter().all(|(_, event)| event["event"] == "output");
    (results.into_iter().flat_map(|(bytes, _)| bytes).collect(), is_ok)
}
