//! Tests of the reports of `essaim bench`, on its own workloads and on a user's program.

use serde_json::Value;

#[cfg(linux)]
use essaim_test_support::{Process, process, until, with_signals};
use essaim_test_support::{World, guest, run};

/// Runs `essaim bench` with the given arguments and returns its JSON report.
fn report(world: &World, arguments: &[&str]) -> Value {
    let ran =
        run(world.bare("bench").args(["--json", "--rounds", "1"]).args(arguments), b"").well();
    serde_json::from_slice(&ran.stdout).unwrap()
}

#[test]
fn workloads_are_measured_checked_and_reported() {
    let world = World::new("bench");
    let csv = world.dir.path().join("b.csv");
    let html = world.dir.path().join("b.html");
    let files = ["--csv", csv.to_str().unwrap(), "--html", html.to_str().unwrap()];
    let words =
        ["--scale", "0.02", "--on", "1,2", "--simulate", "16", "primes", "wordcount", "fixed-1ms"];
    let report = report(&world, &[&files[..], &words].concat());
    assert_eq!(report["scale"], 0.02);
    let works = report["workloads"].as_array().unwrap();
    let names: Vec<&str> = works.iter().filter_map(|work| work["name"].as_str()).collect();
    assert_eq!(names, ["fixed-1ms", "primes", "wordcount"], "in the order of the suite");
    for work in works {
        let runs = work["runs"].as_array().unwrap();
        let cases: Vec<_> =
            runs.iter().map(|run| (run["peers"].as_u64(), run["times"].as_u64())).collect();
        assert_eq!(cases, [(Some(1), Some(1)), (Some(2), Some(1)), (Some(2), Some(2))]);
        // The native code of a debug build is slower than the guest.
        let sandbox = &work["sandbox"];
        assert!(sandbox.is_null() || sandbox.as_f64().unwrap() > 0.85, "{sandbox}");
        for run in runs {
            let number = |value: &Value| value.as_f64().unwrap();
            let took = number(&run["seconds"]["median"]);
            assert!(took > 0.0 && number(&run["native"]["median"]) > 0.0, "{run}");
            let went: f64 = run["went"].as_object().unwrap().values().map(number).sum();
            assert!((went - took).abs() <= 0.02 * took + 0.002, "{went} of {took}: {run}");
            let spans = run["spans"].as_array().unwrap();
            assert_eq!(spans.len() as u64, run["chunks"].as_u64().unwrap());
            assert!(
                spans
                    .iter()
                    .all(|span| span["peer"].as_u64().unwrap() < run["peers"].as_u64().unwrap())
            );
        }
        let found = &work["forecasts"][0];
        assert_eq!(found["peers"], 16);
        assert!(found["seconds"].as_f64().unwrap() >= found["ideal"].as_f64().unwrap(), "{found}");
    }
    assert_eq!(std::fs::read_to_string(csv).unwrap().lines().count(), 1 + 3 * 3);
    let page = std::fs::read_to_string(html).unwrap();
    assert!(page.contains("<svg") && names.iter().all(|name| page.contains(name)));
}

#[test]
fn figures_that_were_not_measured_are_left_out() {
    let world = World::new("bench-two");
    let html = world.dir.path().join("b.html");
    let program = guest("moody");
    let words = ["--on", "2", "--html", html.to_str().unwrap(), "run", program.to_str().unwrap()];
    let work = &report(&world, &[&words[..], &[":::", "1", "2"]].concat())["workloads"][0];
    let run = &work["runs"][0];
    assert!(run["seconds"]["median"].is_number(), "{work}");
    assert_eq!([&work["items"], &run["speedup"], &run["efficiency"]], [&Value::Null; 3]);
    let page = std::fs::read_to_string(html).unwrap();
    assert!(page.contains("one machine was not measured") && !page.contains("0 items"), "{page}");
}

#[test]
fn a_program_of_the_person_is_measured() {
    let world = World::new("bench-own");
    let table = run(
        world
            .bare("bench")
            .args(["--on", "1", "--rounds", "1", "run"])
            .arg(guest("moody"))
            .args([":::", "1", "2", "3"]),
        b"",
    )
    .well();
    assert!(table.stderr.contains("essaim: measuring 1 machine"), "{}", table.stderr);
    let table = String::from_utf8(table.stdout).unwrap();
    assert!(
        table.lines().any(|line| line.starts_with("moody") && line.contains("1.00×")),
        "{table}"
    );
    assert!(
        table.lines().all(|line| line.chars().count() <= 80 || line.contains("essaim")),
        "{table}"
    );
    // A failure has the message of `essaim run`.
    let failed = run(
        world
            .bare("bench")
            .args(["--on", "1", "--rounds", "1", "run"])
            .arg(guest("moody"))
            .args([":::", "x"]),
        b"",
    );
    assert_eq!(failed.status, 1);
    assert!(
        failed.stderr.contains("chunk 0") && failed.stderr.contains("trapped"),
        "{}",
        failed.stderr
    );
}

#[test]
#[cfg(linux)]
fn a_signal_ends_a_benchmark_with_its_workers_and_files() {
    let world = World::new("bench-signal");
    let files = world.dir.path().join("files");
    std::fs::create_dir(&files).unwrap();
    let entries = || std::fs::read_dir(&files).unwrap().map(|entry| entry.unwrap().path());
    for signal in ["INT", "TERM", "HUP"] {
        let mut bench = world.bare("bench");
        bench.args(["--on", "1", "--rounds", "99", "fixed-1ms"]).env("TMPDIR", &files);
        let mut bench = with_signals("--default-signal=HUP", &bench);
        let mut bench = Process(bench.spawn().unwrap());
        until("a worker has a home", || entries().any(|swarm| swarm.join("worker0").exists()));
        let workers = process::children(bench.id());
        assert!(!workers.is_empty());
        // Otherwise, other programs would slow the workers down, but not the native threads.
        let priority = |process: u32| process::priority(&process.to_string());
        until("a sandbox process has worked", || {
            let sandboxes = workers.iter().flat_map(|(worker, _)| process::children(*worker));
            let busy = sandboxes.filter(|(it, _)| process::cpu_seconds(&it.to_string()) > 0.05);
            let found: Vec<_> = busy.filter_map(|(it, _)| priority(it)).collect();
            assert!(found.iter().all(|it| Some(*it) == priority(bench.id())), "{found:?}");
            signal != "INT" || !found.is_empty()
        });
        assert!(process::signal(bench.id(), signal));
        assert_eq!(bench.wait().unwrap().code(), Some(130), "{signal}");
        until("the workers have ended", || {
            workers.iter().all(|(worker, _)| !process::is_running(*worker))
        });
        assert_eq!(entries().count(), 0, "{signal}");
    }
}

#[test]
fn workloads_are_listed_and_invalid_arguments_refused() {
    let world = World::new("bench-list");
    let list = run(world.bare("bench").arg("--list"), b"").well();
    assert!(
        String::from_utf8(list.stdout).unwrap().lines().any(|line| line.starts_with("mandelbrot "))
    );
    let wrong = run(world.bare("bench").arg("mandelbort"), b"");
    assert_eq!(wrong.status, 2);
    assert!(wrong.stderr.contains("mandelbrot"), "{}", wrong.stderr);
    let both = run(world.bare("bench").args(["primes", "run"]).arg(guest("moody")), b"");
    assert_eq!(both.status, 2);
    let scaled = run(world.bare("bench").args(["--scale", "2", "run"]).arg(guest("moody")), b"");
    assert!(scaled.status == 2 && scaled.stderr.contains("--scale changes"), "{}", scaled.stderr);
    // Refused before the measurement, whose results would be lost.
    let nowhere = run(world.bare("bench").args(["primes", "--csv", "no/such/folder/b.csv"]), b"");
    assert_eq!((nowhere.status, nowhere.stdout), (1, Vec::new()));
    assert!(
        nowhere.stderr.contains("no/such/folder/b.csv") && nowhere.stderr.contains("hint:"),
        "{}",
        nowhere.stderr
    );
}
