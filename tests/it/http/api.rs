//! Jobs that are submitted, followed and collected over HTTP.

use std::io::Write;

use essaim_test_support::{
    Worker, World, guest, large_program, process, run, submitted, tell, until, wait_for,
};
use serde_json::{Value, json};

use essaim_test_support::http::{Response, Server};

fn column(list: &Value, field: &str) -> Value {
    list.as_array().unwrap().iter().map(|item| item[field].clone()).collect()
}

fn sum(list: &Value, field: &str) -> u64 {
    list.as_array().unwrap().iter().filter_map(|item| item[field].as_u64()).sum()
}

#[test]
fn a_peer_runs_a_job_and_every_view_counts_the_same_chunks() {
    let world = World::new("views");
    let mut join = world.alone("join");
    join.args(["--name", "lab-3"]);
    let worker = Worker::start(join);
    let server =
        Server::start(world.author("serve").args(["--cpus", "0", "--peer", &worker.address]));
    let job = server.submit("echo", json!({ "range": "0..5000", "options": ["--block", "1"] }));
    let expected: String = (0..5_000).map(|n| format!("{n}..{}\n", n + 1)).collect();
    assert_eq!(server.text(&format!("{job}/output")), expected);
    let ended = server.ended(&job);
    assert_eq!((&ended["state"], &ended["sealed"]), (&json!("done"), &json!(5_000)));
    assert_eq!(server.text(&format!("{job}/output?from=7&to=9")), "7..8\n8..9\n");
    let cells = &server.get(&format!("{job}/map"))["cells"];
    assert_eq!((sum(cells, "chunks"), sum(cells, "sealed")), (5_000, 5_000));
    let peers = &server.get(&format!("{job}/activity"))["peers"];
    assert_eq!(
        (column(peers, "name"), column(peers, "sealed")),
        (json!(["lab-3"]), json!([5_000]))
    );
    let page = server.get(&format!("{job}/chunks?from=4997&limit=2&peer={}", &worker.peer[..8]));
    assert_eq!(
        (column(&page["chunks"], "input"), &page["next"]),
        (json!(["4997..4998", "4998..4999"]), &json!(4_999))
    );
    assert!(server.text("/metrics").contains("\nessaim_jobs{state=\"done\"} 1\n"));
    until("the peer is listed", || column(&server.get("/peers"), "name") == json!(["lab-3"]));
}

#[test]
fn uploads_are_inputs_and_data_under_their_names() {
    let world = World::new("uploads");
    let server = Server::new(&world);
    let inputs = [server.upload("a.txt", b"one"), server.upload("-", &[b'x'; 5_000])];
    let options = ["--per-file", "--out-file", "/out"];
    let job = server
        .submit("copy", json!({ "inputs": inputs, "args": ["{}", "/out"], "options": options }));
    assert_eq!(server.ended(&job)["state"], "done");
    let story = server.get(&format!("{job}/chunks/0"));
    assert_eq!(
        (&story["input"], &story["files"]),
        (&json!("a.txt"), &json!([{ "path": "out", "bytes": 3 }]))
    );
    assert!(story["stderr"].as_str().unwrap().starts_with("copied"));
    assert_eq!(server.text(&format!("{job}/chunks/1/output?file=out")), "x".repeat(5_000));
    let job = server.submit(
        "args",
        json!({ "inputs": [inputs[0]], "args": ["{}"], "options": ["--per-file"] }),
    );
    assert!(
        server.text(&format!("{job}/output")).ends_with("\na.txt\none"),
        "no path of this machine"
    );
    let job =
        server.submit("cat", json!({ "values": [["m"]], "data": [server.upload("m", b"model")] }));
    assert_eq!(server.text(&format!("{job}/output")), "model");
}

#[test]
fn a_missing_output_is_never_passed_over_in_silence() {
    let world = World::new("missing");
    let server = Server::new(&world);
    let job = server.submit(
        "picky",
        json!({ "values": [["a", "x", "b"]], "options": ["--halt", "never", "--no-reduce"] }),
    );
    assert_eq!(server.ended(&job)["failed"], 1);
    assert_eq!(server.call("GET", &format!("{job}/output"), b"").status, 409);
    assert_eq!(server.text(&format!("{job}/output?partial=true")), "a\nb\n");
    assert_eq!(
        column(&server.get(&format!("{job}/chunks?state=failed"))["chunks"], "chunk"),
        json!([1])
    );
    assert_eq!(sum(&server.get(&format!("{job}/map"))["cells"], "given_up"), 1);

    let job = server.submit("picky", json!({ "values": [["x"]] }));
    assert_eq!(server.ended(&job)["state"], "failed");
    let story = server.get(&format!("{job}/chunks/0"));
    assert_eq!(
        (&story["state"], &story["findings"][0]["cause"]),
        (&json!("failed"), &json!("chunk-fails"))
    );

    let job = server.submit(
        "picky",
        json!({ "values": [["c", "z"]], "options": ["--no-reduce", "--timeout", "1h"] }),
    );
    let mut output = server.call("GET", &format!("{job}/output"), b"");
    assert_eq!(output.piece().unwrap(), b"c\n");
    assert_eq!(server.post(&format!("{job}/cancel"))["state"], "cancelled");
    assert_eq!(output.body(), None, "the connection is cut");

    let job = server.submit(
        "loop",
        json!({ "values": [["1"]], "options": ["--wall", "1s", "--timeout", "1h"] }),
    );
    assert_eq!(server.ended(&job)["state"], "cancelled");
}

#[test]
fn a_folded_output_is_that_of_the_command_and_stays_until_it_is_removed() {
    let world = World::new("folded");
    let expected =
        run(world.alone("run").arg(guest("picky")).args([":::", "a", "b"]), b"").well().stdout;
    let mut server = Server::new(&world);
    let job = server.submit("picky", json!({ "values": [["a", "b"]], "options": ["--no-cache"] }));
    assert_eq!(server.text(&format!("{job}/output")).as_bytes(), expected);
    server.post("/node/finish");
    assert!(server.process.wait().unwrap().success());
    assert_eq!(world.jobs(&world.dir.path().join("author"))[0]["state"], "uncollected");
    let server = Server::new(&world);
    assert_eq!(server.text(&format!("{job}/output")).as_bytes(), expected);
    assert_eq!(server.call("DELETE", &job, b"").status, 204);
    assert_eq!(server.get(&job)["stored"], false);
    assert_eq!(server.call("GET", &format!("{job}/output"), b"").status, 410);
}

#[test]
fn a_job_of_the_api_is_a_job_like_any_other() {
    let world = World::new("alike");
    let mut server = Server::start(world.author("serve").args(["--cpus", "0"]));
    let text = "honey\n".repeat(2_000);
    let input = server.upload("text", text.as_bytes());
    let job = json!({ "inputs": [input], "options": ["--lines", "1000"] });
    let [first, second, third] = [(); 3].map(|()| server.submit("echo", job.clone()));
    let id = |job: &str| job.trim_start_matches("/jobs/").to_owned();
    let explained = run(world.author("explain").arg(id(&first)), b"").well().values();
    assert_eq!(explained[0]["line"], server.get(&format!("{first}/explain"))[0]["line"]);
    run(world.author("cancel").arg(id(&first)), b"").well();
    assert_eq!(server.ended(&first)["state"], "cancelled");
    assert_eq!(server.post(&format!("{second}/detach"))["state"], "detached");
    assert_eq!(server.call("DELETE", &second, b"").status, 409, "peers may be working on it");
    assert_eq!(server.post(&format!("{second}/attach"))["state"], "running");
    assert_eq!(server.call("POST", &format!("{second}/attach"), b"").status, 409);
    // The jobs need the upload no longer.
    let upload = format!("/files/{}", job["inputs"][0]["hash"].as_str().unwrap());
    assert_eq!([(); 2].map(|()| server.call("DELETE", &upload, b"").status), [204, 404]);
    assert!(process::signal(server.process.id(), "INT"));
    wait_for(&server.events, "left");
    assert!(server.process.wait().unwrap().success());
    let expected = format!("{0}\n{0}\n", "honey\n".repeat(1_000));
    assert_eq!(
        run(world.author("attach").arg(id(&second)), b"").well().stdout,
        expected.as_bytes()
    );
    let server = Server::new(&world);
    assert_eq!(server.get(&third)["state"], "detached");
    server.post(&format!("{third}/attach"));
    assert_eq!(server.text(&format!("{third}/output")), expected);
}

/// Returns the identifier, the name and the data of each event in a stream that ends at once.
fn events(server: &Server, last: &str) -> Vec<(String, String, Value)> {
    let headers = [&*server.bearer(), &format!("Last-Event-ID: {last}")];
    let body = server.raw("GET /api/v1/events?seconds=0", &headers, b"").body().unwrap();
    let event = |text: &str| {
        let field =
            |name| text.lines().find_map(|line| line.strip_prefix(name)).unwrap().to_owned();
        (field("id: "), field("event: "), serde_json::from_str(&field("data: ")).unwrap())
    };
    String::from_utf8(body).unwrap().split_terminator("\n\n").map(event).collect()
}

#[test]
fn a_client_that_returns_gets_what_it_has_missed_and_no_more() {
    let world = World::new("events");
    let server = Server::new(&world);
    let old = server.submit("echo", json!({ "values": [["old"]] }));
    server.ended(&old);
    let (id, name, state) = events(&server, "").remove(0);
    assert_eq!((&*name, column(&state["jobs"], "state")), ("state", json!(["done"])));
    let new = server.ended(&server.submit("echo", json!({ "values": [["new"]] })));
    let missed = events(&server, &id).into_iter().filter(|(_, name, _)| name != "node");
    assert_eq!(missed.map(|(_, _, job)| job).collect::<Vec<_>>(), [new]);
    for unknown in ["7", "18446744073709551615"] {
        assert_eq!(events(&server, unknown)[0].1, "state", "an identifier of another server");
    }
}

#[test]
fn the_page_of_a_run_shows_and_cancels_its_job_and_takes_no_other() {
    let world = World::new("watched");
    let mut server =
        Server::start(world.author("run").arg("--http").arg(guest("loop")).args([":::", "1"]));
    let job = format!("/jobs/{}", submitted(&server.events));
    until("the job runs", || server.get(&job)["state"] == "running");
    assert_eq!(server.call("POST", "/files", b"").status, 409);
    assert_eq!(server.call("POST", "/node/finish", b"").status, 409);
    assert_eq!(server.post(&format!("{job}/cancel"))["state"], "cancelled");
    assert_eq!(server.process.wait().unwrap().code(), Some(130));
}

#[test]
fn a_lending_node_shows_its_terms_and_obeys_the_page() {
    let world = World::new("terms");
    let server = Server::start(world.author("join").args([
        "--http",
        "--hours",
        "mon-sun 0:00-24:00",
        "--on-battery",
    ]));
    let terms = &server.get("/node")["terms"];
    assert_eq!((&terms["lends"], &terms["hours"]), (&json!(true), &json!(["00:00-24:00"])));
    server.post("/node/pause");
    assert_eq!(run(&mut world.author("status"), b"").well().values()[0]["paused"], true);
    assert_eq!(server.post("/node/resume")["paused"], false);
}

#[test]
fn a_paused_node_is_explained_as_paused_and_not_as_compiling() {
    let world = World::new("http-paused");
    let home = world.dir.path().join("author");
    let server = Server::new(&world);
    server.post("/node/pause");
    let program = server.upload("large.wat", large_program().as_bytes());
    let request = json!({ "program": program, "range": "0..1" }).to_string();
    let job = server.call("POST", "/jobs", request.as_bytes()).json(201);
    let path = format!("/jobs/{}", job["job"].as_str().unwrap());

    let on_page = server.get(&format!("{path}/explain"));
    assert_eq!(column(&on_page, "cause"), json!(["paused"]), "{on_page}");
    let explained = tell(&world, "explain", &home);
    let top = tell(&world, "top", &home);
    let member = &top["jobs"][0]["members"][0];
    for reason in [&on_page[0]["words"], &explained["words"], &member["delay"]] {
        assert_eq!(reason, "paused by its owner");
    }

    server.post("/node/resume");
    assert_ne!(server.get(&format!("{path}/explain"))[0]["cause"], "paused");
    assert_eq!(server.ended(&path)["state"], "done");
}

#[cfg(linux)]
#[test]
fn large_bodies_pass_in_little_memory() {
    const MIB: usize = 1 << 20;
    let world = World::new("large");
    let server = Server::new(&world);
    let job = server.submit("swell", json!({ "range": "0..4096", "options": ["--block", "1"] }));
    assert_eq!(server.ended(&job)["state"], "done");
    let resident = || process::resident_bytes(&server.process.id().to_string()).unwrap() as usize;
    let before = resident();
    let mut most = 0;
    let mut stream = server.connect();
    let piece = vec![7; MIB];
    let head = format!(
        "Host: {}\r\n{}\r\nConnection: close\r\nContent-Length: {}",
        server.host,
        server.bearer(),
        256 * MIB
    );
    write!(stream, "POST /api/v1/files HTTP/1.1\r\n{head}\r\n\r\n").unwrap();
    for _ in 0..256 {
        most = most.max(resident());
        stream.write_all(&piece).unwrap();
    }
    assert_eq!(Response::read(stream).json(201)["bytes"], 256 * MIB);
    // Nobody reads the first download while the second one passes.
    let [_stalled, mut output] =
        [(); 2].map(|()| server.call("GET", &format!("{job}/output"), b""));
    let mut received = 0;
    while let len @ 1.. = output.piece().unwrap().len() {
        received += len;
        most = most.max(resident());
    }
    assert_eq!(received, 256 * MIB);
    assert!(most < before + 64 * MIB, "{} MiB, and {} MiB before", most / MIB, before / MIB);
}

#[test]
fn a_client_that_could_not_notice_a_cut_is_refused() {
    let world = World::new("old");
    let server = Server::new(&world);
    let job = server.submit("echo", json!({ "values": [["a", "b"]] }));
    let mut stream = server.connect();
    write!(
        stream,
        "GET /api/v1{job}/output HTTP/1.0\r\nHost: {}\r\n{}\r\n\r\n",
        server.host,
        server.bearer()
    )
    .unwrap();
    assert_eq!(Response::read(stream).status, 400);
    assert_eq!(server.call("GET", &format!("{job}/output?from=1&to=0"), b"").status, 422);
}

/// Submits a job whose fold prints 40 MB, and then runs the instruction `last`.
fn with_long_fold(server: &Server, last: &str) -> String {
    let program = format!(
        r#"(module
            (import "wasi_snapshot_preview1" "fd_write"
                (func $write (param i32 i32 i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "environ_sizes_get"
                (func $sizes (param i32 i32) (result i32)))
            (@custom "essaim" "reduce")
            (memory (export "memory") 2)
            (func (export "_start") (local $count i32)
                ;; The variables ESSAIM_CHUNK=0 and ESSAIM_ROLE=map have 31 bytes.
                (drop (call $sizes (i32.const 16) (i32.const 20)))
                (if (i32.eq (i32.load (i32.const 20)) (i32.const 31)) (then return))
                (i32.store (i32.const 4) (i32.const 65536))
                (loop $again
                    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))
                    (local.set $count (i32.add (local.get $count) (i32.const 1)))
                    (br_if $again (i32.lt_u (local.get $count) (i32.const 600))))
                {last}))"#
    );
    let job =
        json!({ "program": server.upload("long.wat", program.as_bytes()), "values": [["a"]] });
    format!(
        "/jobs/{}/output",
        server.call("POST", "/jobs", job.to_string().as_bytes()).json(201)["job"].as_str().unwrap()
    )
}

#[test]
fn a_fold_that_fails_late_tells_why_and_unread_folds_block_nothing() {
    let world = World::new("folds");
    let server = Server::new(&world);
    let failing = with_long_fold(&server, "unreachable");
    let problem = server.call("GET", &failing, b"").json(409);
    assert_eq!(server.get(failing.trim_end_matches("/output"))["state"], "failed");
    assert!(
        problem["message"].as_str().unwrap().starts_with("folding the outputs failed"),
        "{problem}"
    );
    let output = with_long_fold(&server, "nop");
    let unread = [(); 5].map(|()| server.call("GET", &output, b""));
    assert_eq!(server.ended(&server.submit("echo", json!({ "values": [["a"]] })))["state"], "done");
    assert_eq!(unread.map(|it| it.body().unwrap().len()), [600 << 16; 5]);
}

#[test]
fn a_failed_job_keeps_its_outputs_and_its_reason_whatever_follows() {
    let world = World::new("kept");
    let server = Server::new(&world);
    let options = ["--no-cache", "--no-reduce"];
    let job = server.submit("picky", json!({ "values": [["a", "x"]], "options": options }));
    assert_eq!(server.ended(&job)["state"], "failed");
    let reason = server.get(&format!("{job}/explain"));
    let later: Vec<_> =
        (0..70).map(|n| server.submit("echo", json!({ "values": [[n.to_string()]] }))).collect();
    assert!(later.iter().all(|job| server.ended(job)["state"] == "done"));
    assert_eq!(server.get(&job)["state"], "failed");
    assert_eq!(server.get(&format!("{job}/explain")), reason);
    assert_eq!(server.call("GET", &format!("{job}/output?partial=true"), b"").status, 200);
}

#[test]
fn the_largest_range_is_split() {
    let world = World::new("largest");
    let server = Server::new(&world);
    server.submit("nothing", json!({ "range": format!("0..{}", u64::MAX) }));
}

#[cfg(linux)]
#[test]
fn the_server_works_again_after_its_disk_has_refused_a_write() {
    use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
    let world = World::new("refused");
    let server = Server::new(&world);
    let job = server.submit("echo", json!({ "values": [["a"]] }));
    server.ended(&job);
    // On a full disk, the database might still find a free page in its file.
    let pid = Pid::from_raw(server.process.id() as i32);
    let usual = getrlimit(Resource::Fsize);
    prlimit(pid, Resource::Fsize, Rlimit { current: Some(0), ..usual }).unwrap();
    assert_eq!(server.call("DELETE", &job, b"").status, 507);
    prlimit(pid, Resource::Fsize, usual).unwrap();
    assert_eq!(server.call("DELETE", &job, b"").status, 204);
    assert_eq!(
        server.text(&format!("{}/output", server.submit("echo", json!({ "values": [["b"]] })))),
        "b\n"
    );
}

#[test]
#[cfg(unix)]
fn saved_files_and_pasted_tables_are_read_as_by_the_command() {
    let world = World::new("http");
    let server = Server::new(&world);
    let gzip = essaim_test_support::run(std::process::Command::new("gzip").arg("-c"), b"a\nb\n");
    let job = server.submit("through", json!({ "inputs": [server.upload("a.gz", &gzip.stdout)] }));
    server.ended(&job);
    assert_eq!(server.text(&format!("{job}/output")), "a\nb\n");
    let values = json!([["\u{feff}city;n\r\n\"Lyon; France\";3\r\n;\r\n"]]);
    let settings = json!({ "csv": true, "header": ":" });
    let job = server.submit("echo", json!({ "values": values, "settings": settings }));
    server.ended(&job);
    assert_eq!(server.text(&format!("{job}/output")), "Lyon; France\t3\n");
    let refusal =
        server.try_submit("echo", json!({ "values": values, "options": ["--csv"] })).json(422);
    assert!(refusal.to_string().contains("list 1, line 1: this looks like a heading"), "{refusal}");
    let job = json!({ "values": [["Runs\ncity;n\nLyon;3\n"]], "settings": settings });
    let warnings = &server.try_submit("echo", job).json(201)["warnings"];
    assert!(warnings[0].to_string().contains("list 1, line 2: this is the heading"), "{warnings}");
}
