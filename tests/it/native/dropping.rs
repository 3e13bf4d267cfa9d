//! Chunks for which essaim cannot vouch: they run here instead, unless that is no answer.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc;

use essaim_test_support::native::fails;
use essaim_test_support::{OWN_ADDRESS, Ran, cannot_run, in_own_network, run, until, with_path};

use super::hosts::{Part, has_hosts};
use super::pipeline::Pipeline;
use super::text;

/// Calls a test with a login that has a mount, and with one that has a tracer. A folder beside the project has data.
fn on_both(test: impl Fn(&Pipeline)) {
    if has_hosts() {
        for systems in [&[][..], &["no-namespaces"]] {
            let pipeline = Pipeline::with_host(Part::Login, systems);
            fs::create_dir(pipeline.path("../reads")).unwrap();
            ["a", "b"].iter().for_each(|name| {
                fs::write(pipeline.path("../reads").join(name), format!("{name}\n")).unwrap();
            });
            test(&pipeline);
        }
    }
}

/// Runs a script for `bash` with each value, one at a time. The line names none of its paths.
fn each(pipeline: &Pipeline, script: &str, values: &[&str], input: &[u8]) -> Ran {
    fs::write(pipeline.path("job.sh"), script).unwrap();
    let mut command = pipeline.parallel(1);
    match values {
        [] => command.args(["--pipe", "bash job.sh"]),
        values => command.args(["bash job.sh {}", ":::"]).args(values),
    };
    run(&mut command, input)
}

fn local(pipeline: &Pipeline, words: &[&str]) -> String {
    let mut command: Command = pipeline.world.at(&pipeline.home(), words[0]);
    text(run(command.args(&words[1..]).current_dir(pipeline.path("")), b""))
}

/// Starts a server that answers each line with the number of the lines so far. Returns its port, and these lines.
fn server(host: &str) -> (u16, mpsc::Receiver<String>) {
    let listener = TcpListener::bind((host, 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    let (posts, received) = mpsc::sync_channel(16);
    std::thread::spawn(move || {
        for (count, client) in (1..).zip(listener.incoming()) {
            let mut client = client.unwrap();
            posts.send(BufReader::new(&client).lines().next().unwrap().unwrap()).unwrap();
            writeln!(client, "post {count}").unwrap();
        }
    });
    (port, received)
}

#[test]
fn a_data_folder_costs_one_run_here_until_it_is_forgotten() {
    on_both(|pipeline| {
        let read = || {
            each(pipeline, "echo before; echo $1 >>log; cat ../reads/$1", &["a", "b", "a"], b"")
                .well()
        };
        let first = read();
        assert_eq!(
            (&first.stdout[..], &*pipeline.read("log")),
            (&b"before\na\nbefore\nb\nbefore\na\n"[..], "a\nb\na\n")
        );
        let [line] = first.stderr.lines().collect::<Vec<_>>()[..] else {
            panic!("{}", first.stderr)
        };
        assert!(
            line.contains("1 command ran here because it needs") && line.contains("/reads"),
            "{line}"
        );
        assert_eq!(read().stderr, "");
        assert!(local(pipeline, &["explain"]).contains("/reads: a command has read there"));
        local(pipeline, &["clean", "--forget"]);
        assert_eq!(read().stderr, first.stderr);
    });
}

#[test]
fn a_dropped_command_gets_its_input_again_and_a_secret_is_never_learned() {
    on_both(|pipeline| {
        fs::write(pipeline.path(".env"), "secret\n").unwrap();
        for _ in 0..2 {
            let ran = each(pipeline, "cat; sleep 0.3; cat .env", &[], b"input\n").well();
            assert_eq!(ran.stdout, b"input\nsecret\n");
            assert!(
                ran.stderr.contains("ran here because it needs .env")
                    && ran.stderr.contains("--serve"),
                "{}",
                ran.stderr
            );
        }
    });
}

#[test]
fn a_command_that_asks_a_server_on_localhost_gets_the_answer_of_the_authors() {
    on_both(|pipeline| {
        let (port, posts) = server("127.0.0.1");
        let ran = each(
            pipeline,
            &format!("exec 3<>/dev/tcp/127.0.0.1/{port}; echo $1 >&3; cat <&3"),
            &["a"],
            b"",
        )
        .well();
        assert_eq!(
            (&ran.stdout[..], Vec::from_iter(posts.try_iter())),
            (&b"post 1\n"[..], vec!["a".to_owned()])
        );
        assert!(
            ran.stderr.contains(&format!("ran here because it connects to 127.0.0.1:{port}")),
            "{}",
            ran.stderr
        );
    });
}

#[test]
fn a_search_of_hwloc_for_displays_stays_on_the_host_and_any_other_use_of_them_does_not() {
    let probe = "import ctypes, socket, sys\n\
        library, *ways = sys.argv[1].split()\n\
        ctypes.CDLL('./' + library)\n\
        if 'abstract' in ways: socket.socket(socket.AF_UNIX).connect_ex('\\0/tmp/.X11-unix/X63')\n\
        if 'path' in ways: socket.socket(socket.AF_UNIX).connect_ex('/tmp/.X11-unix/X63')\n\
        if 'port' in ways: socket.socket().connect_ex(('127.0.0.1', 6063))\n\
        print('no display')\n";
    let test = |pipeline: &Pipeline| {
        fs::write(pipeline.path("probe.py"), probe).unwrap();
        for library in ["hwloc_gl.so", "viewer.so"] {
            let mut compile = Command::new("cc");
            compile.args(["-shared", "-xc", "/dev/null", "-o"]).arg(pipeline.path(library));
            run(&mut compile, b"").well();
        }
        for (value, runs_here) in [
            ("hwloc_gl.so abstract path port", false),
            ("viewer.so abstract", true),
            ("viewer.so path", true),
            ("viewer.so port", true),
        ] {
            let ran = each(pipeline, "/usr/bin/python3 probe.py \"$1\"", &[value], b"").well();
            assert_eq!(ran.stdout, b"no display\n");
            assert_eq!(ran.stderr.contains("ran here"), runs_here, "{value}: {}", ran.stderr);
        }
    };
    if !Path::new("/usr/bin/python3").exists() {
        return cannot_run("with Python");
    }
    in_own_network(|| on_both(test));
}

#[test]
fn a_command_that_has_posted_to_a_server_and_then_misses_a_file_has_posted_once() {
    let test = |pipeline: &Pipeline| {
        let (port, posts) = server(OWN_ADDRESS);
        let script = format!(
            "exec 3<>/dev/tcp/{OWN_ADDRESS}/{port}; echo $1 >&3; cat <&3 >answer; cat ../reads/$1"
        );
        let ran = each(pipeline, &script, &["a"], b"");
        fails(&ran, &["/reads", "it has connected to another machine", "is kept in"]);
        assert_eq!(
            (Vec::from_iter(posts.try_iter()), pipeline.path("answer").exists()),
            (vec!["a".to_owned()], false)
        );
        // The next one runs here, so that essaim learns.
        let ran = each(pipeline, &script, &["a", "b"], b"").well();
        assert_eq!((&ran.stdout[..], posts.try_iter().count()), (&b"a\nb\n"[..], 2));
        assert!(ran.stderr.contains("1 command ran here"), "{}", ran.stderr);
    };
    in_own_network(|| on_both(test));
}

#[test]
fn a_job_of_run_and_a_step_are_dropped_by_the_same_rule() {
    on_both(|pipeline| {
        fs::write(pipeline.path(".env"), "secret\n").unwrap();
        fs::write(pipeline.path("job.sh"), "sleep 0.3; echo $1 >>log; cat .env").unwrap();
        let values = ["1", "2", "3", "4", "5", "6", "7", "8"];
        let with_core = |verb: &str| {
            let mut command = with_path(
                pipeline.world.at(&pipeline.home(), verb),
                pipeline.path("../client/bin"),
            );
            command.current_dir(pipeline.path("")).args([
                "--as-here",
                "--cpus",
                "1",
                "-S",
                "2/host",
            ]);
            command
        };
        // Neither door waits for a host that is still starting.
        let step = || {
            let mut command = with_core("exec");
            command.args(["--", "sh", "job.sh", "step"]);
            std::thread::spawn(move || run(&mut command, b"").well())
        };
        until("a step is dropped", || {
            let steps = [(); 3].map(|()| step()).map(|step| step.join().unwrap());
            assert!(steps.iter().all(|ran| ran.stdout == b"secret\n"));
            steps.iter().any(|ran| ran.stderr.contains("1 command ran here because it needs .env"))
        });
        until("a chunk is dropped", || {
            fs::write(pipeline.path("log"), "").unwrap();
            let ran = run(
                with_core("run").args(["--native", "sh", "--", "job.sh", "{}", ":::"]).args(values),
                b"",
            )
            .well();
            let mut logged = Vec::from_iter(pipeline.read("log").lines().map(str::to_owned));
            logged.sort();
            assert_eq!(
                (ran.stdout, logged),
                (b"secret\n".repeat(values.len()), values.map(str::to_owned).to_vec())
            );
            ran.stderr.contains("ran here")
        });
    });
}
