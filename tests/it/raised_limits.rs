//! Tests of a fold that fails, and of the results that stay valid when a limit is raised.

use essaim_test_support::{Ran, Worker, World, guest, run};

fn runs(world: &World, options: &str, values: &str) -> Ran {
    let mut command = world.author("run");
    command.args(options.split_whitespace()).arg(guest("thrifty"));
    run(command.args(values.split(' ')), b"")
}

/// Returns the output of a run, and the number of results that it has taken from the cache.
#[track_caller]
fn printed(ran: Ran) -> (String, u64) {
    let reused = ran.event("done")["reused"].as_u64().unwrap();
    (String::from_utf8(ran.well().stdout).unwrap().replace('\n', " "), reused)
}

/// Checks that all commands say that a job has failed, and give a hint with `advice`.
#[track_caller]
fn assert_failed(world: &World, ran: &Ran, advice: &str) {
    let job = ran.event("submitted")["job"].as_str().unwrap().to_owned();
    let text = |verb: &str, words: &[&str]| {
        let ran = run(world.at(&world.dir.path().join("author"), verb).args(words), b"").well();
        String::from_utf8(ran.stdout).unwrap()
    };
    let listed = text("jobs", &[]);
    let explained = text("explain", &[&job]);
    assert!(listed.contains("  failed "), "{listed}");
    let words = [": failed ", "folding the outputs failed", advice];
    assert!(words.iter().all(|words| explained.contains(words)), "{explained}");
    assert!(!explained.contains("is done") && !explained.contains("cancelled"), "{explained}");
    for verb in ["jobs", "explain"] {
        assert_eq!(run(&mut world.author(verb), b"").well().values()[0]["result"], "failed");
    }
    let [results, attach] = ["results", "attach"].map(|it| run(world.author(it).arg(&job), b""));
    for ran in [ran, &results, &attach] {
        let hint = ran.event("error")["hint"].as_str().unwrap().to_owned();
        assert_eq!((ran.status, ran.stdout.len()), (1, 0), "{}", ran.stderr);
        assert!(hint.contains(advice) && !hint.contains("smaller"), "{hint}");
    }
}

#[test]
fn a_fold_without_memory_fails_its_job_and_more_memory_runs_no_chunk_again() {
    let world = World::new("fold-memory");
    let failed = runs(&world, "--memory 16MiB", "::: a b c");
    assert_failed(&world, &failed, "--memory 64MiB");
    // Without a core, no chunk can run.
    assert_eq!(printed(runs(&world, "--memory 64MiB --cpus 0", "::: a b c")), ("all ".into(), 3));
}

#[test]
fn a_fold_that_fails_before_the_last_chunk_fails_its_job() {
    let world = World::new("fold-early");
    // An output of 120 bytes makes the input of the fold begin with an x. This fold reads only once.
    let program = std::fs::read_to_string(guest("picky")).unwrap();
    let program = world.file("hasty.wat", program.replace("(br_if $more", "(drop"));
    let mut command = world.author("run");
    command.args(["--cpus", "2", "--timeout", "1h"]).arg(&program).args([":::", &"a".repeat(119)]);
    // The first result is in the cache, and the second chunk never ends.
    run(world.author("run").arg("--no-reduce").arg(&program).args([":::", &"a".repeat(119)]), b"")
        .well();
    assert_failed(&world, &run(command.arg("z"), b""), "function `reduce`");
}

#[test]
fn a_higher_limit_keeps_the_chunks_of_a_text() {
    let world = World::new("same-chunks");
    let text = world.file("text", "a line\n".repeat(50_000));
    let text = text.to_str().unwrap();
    let chunks = runs(&world, "--memory 16MiB", text).event("submitted")["chunks"].clone();
    let again = runs(&world, "--memory 2GiB", text).well();
    assert_eq!(again.event("submitted")["cut"]["size"], "remembered");
    assert_eq!(again.event("done")["reused"], chunks);
}

#[test]
fn results_serve_higher_limits_and_no_lower_ones() {
    for (option, low, middle, high) in [
        ("--memory", "16MiB", "32MiB", "--memory 64MiB"),
        ("--max-output", "1KiB", "2KiB", "--max-output 4KiB"),
        ("--timeout", "1m", "2m", "--timeout 3m"),
        ("--fuel", "100000", "200000", ""),
    ] {
        let world = World::new("limits");
        let reused =
            |limit: &str| printed(runs(&world, &format!("--no-reduce {limit}"), "::: a b")).1;
        assert_eq!(reused(&format!("{option} {middle}")), 0);
        assert_eq!(reused(high), 2, "a higher {option}");
        assert_eq!(reused(&format!("{option} {low}")), 0, "a lower {option}");
    }
}

#[test]
fn a_chunk_that_was_refused_memory_and_went_on_runs_again_with_more() {
    let world = World::new("refused");
    let worker = Worker::start(world.alone("join"));
    for (name, place) in
        [("here", "--cpus 1".into()), ("peer", format!("--cpus 0 --peer {}", worker.address))]
    {
        let with = |memory: &str| {
            let options = format!("{place} --arg0 {name} --no-reduce --discard --memory {memory}");
            printed(runs(&world, &options, "::: a m f"))
        };
        assert_eq!(with("8704KiB"), ("all cut cut ".into(), 0), "{name}");
        // This job takes the place of the first one in the cache.
        assert_eq!(with("8704KiB"), ("all cut cut ".into(), 3), "{name}");
        assert_eq!(with("24MiB"), ("all cut all ".into(), 1), "{name}");
        assert_eq!(with("64MiB"), ("all all all ".into(), 2), "{name}");
    }
}
