//! Chunk sizes for programs that start slowly, and chunks that are divided at a limit.

use essaim_test_support::{Streamed, Worker, guest, run};

use essaim_test_support::saved::Person;

/// Instructions for some of the lines `x`, but not for a hundred.
const FUEL: &str = "--fuel 100000000";

/// Returns many cheap lines, and then a hundred expensive ones between `before` and `after`.
fn uneven(before: &str, after: &str) -> String {
    let expensive: String = (0..100).map(|number| format!("x{number}\n")).collect();
    format!("{before}{}{expensive}{after}", "1\n".repeat(300_000))
}

#[test]
fn a_chunk_that_meets_a_limit_runs_in_parts_and_the_output_is_whole() {
    let person = Person::new();
    let text = uneven("", "end\n");
    person.save("text", &text);
    let ran = person.run(&format!("--json {FUEL} @uneven text"), "").well();
    assert_eq!(ran.stdout, text.as_bytes());
    assert!(ran.event("divided")["input"].as_str().unwrap().starts_with("text, lines "));
    let done = ran.event("done");
    assert_eq!((&done["failed"], &done["reused"]), (&0.into(), &0.into()));
    assert!(!ran.stderr.contains("given-up"), "{}", ran.stderr);
    assert!(person.0.jobs(&person.0.dir.path().join("home")).is_empty());
    let mut unordered = person.prints(&format!("--unordered {FUEL} @uneven text")).into_bytes();
    let mut sorted = text.into_bytes();
    sorted.sort_unstable();
    unordered.sort_unstable();
    assert_eq!(unordered, sorted);
}

#[test]
fn a_run_that_was_completed_in_parts_is_done_for_every_command() {
    // The first part of the first chunk has the number of a user's job.
    let early = format!("{}{}", "x\n".repeat(100), "1\n".repeat(300_000));
    for text in [uneven("", "end\n"), early] {
        let (person, home) = (Person::new(), |person: &Person| person.0.dir.path().join("home"));
        person.save("text", &text);
        let ran = person.run(&format!("--json {FUEL} @uneven text"), "").well();
        assert!(ran.stderr.contains(r#""divided""#), "{}", ran.stderr);
        let job = ran.event("submitted")["job"].as_str().unwrap().to_owned();
        let says = |verb, words: &[&str]| {
            run(person.0.at(&home(&person), verb).args(words), b"").well().stdout
        };
        let listed: serde_json::Value = serde_json::from_slice(&says("jobs", &["--json"])).unwrap();
        assert_eq!((&listed["failed"], &listed["cause"]), (&0.into(), &"done".into()), "{listed}");
        let explained = String::from_utf8(says("explain", &[&job])).unwrap();
        assert!(!explained.contains("fail"), "{explained}");
        assert!(says("results", &[&job]) == text.as_bytes());
        assert!(says("attach", &[&job]) == text.as_bytes());
        // Each part gets a file, and damaged parts are no gap in the output.
        let results = |words: &[&std::ffi::OsStr]| {
            run(person.0.at(&home(&person), "results").arg(&job).args(words), b"")
        };
        let dir = person.0.dir.path().join("dir");
        results(&["--results".as_ref(), dir.as_ref()]).well();
        let mut paths: Vec<_> = dir.read_dir().unwrap().map(|it| it.unwrap().path()).collect();
        paths.sort();
        assert!(paths.iter().flat_map(|it| std::fs::read(it).unwrap()).eq(text.bytes()));
        let files =
            std::fs::read_dir(home(&person).join("past").join(&job)).unwrap().map(|it| it.unwrap());
        let mut parts = files.filter(|it| it.file_name().to_string_lossy().starts_with("parts-"));
        std::fs::write(parts.next().unwrap().path(), "cut").unwrap();
        let damaged = results(&[]);
        assert!(
            damaged.status == 1 && damaged.stderr.contains("cannot be read"),
            "{}",
            damaged.stderr
        );
    }
}

#[test]
fn a_peer_runs_the_parts_with_the_job_s_data_and_no_retry_is_awaited() {
    let person = Person::new();
    let text = uneven("", "").replace('x', &"x".repeat(20));
    person.save("text", &text);
    person.save("data", "content");
    let peer = Worker::start(person.0.alone("join"));
    let mut command = person.0.at(&person.0.dir.path().join("home"), "run");
    command.current_dir(person.0.dir.path()).args(["--peer", &peer.address]);
    command.args("--json --cpus 0 --trust own --timeout 200ms --data data".split(' '));
    let ran = run(command.arg(guest("uneven")).arg("text"), b"").well();
    assert_eq!(ran.stdout, text.as_bytes());
    assert!(ran.event("divided")["message"].as_str().unwrap().contains("CPU time"));
    assert!(!ran.stderr.contains(r#""retry""#), "{}", ran.stderr);
}

#[test]
fn each_part_of_a_table_has_the_heading() {
    let person = Person::new();
    let text = uneven("id\n", "\"two\nlines\"\n");
    person.save("t.csv", &text);
    let (output, messages) =
        person.told(&format!("{FUEL} --header : --out-header 1 @uneven t.csv"));
    assert_eq!(output, text);
    assert!(messages.contains("run again in smaller parts"), "{messages}");
}

#[test]
fn the_limit_on_the_output_divides_a_text_that_is_folded() {
    let person = Person::new();
    let word = |number: u32| {
        number.to_string().bytes().map(|digit| (digit + 49) as char).collect::<String>()
    };
    let rare: String = (0..2_000).map(|number| word(number) + "\n").collect();
    person.save("text", "bee\n".repeat(500_000) + &rare);
    let whole = person.told("--block 16MiB wordcount text").0;
    for place in ["here", "auto"] {
        let line = format!("--reduce={place} --max-output 2KiB wordcount text");
        let (output, messages) = person.told(&line);
        assert_eq!(output, whole);
        assert!(messages.contains("smaller parts"), "{messages}");
    }
}

#[test]
fn one_record_beyond_the_limit_fails_with_its_line() {
    let person = Person::new();
    person.save("text", uneven("", "!\nend\n"));
    let ran = person.run(&format!("{FUEL} @uneven text"), "");
    assert_eq!((ran.status, ran.stdout), (1, uneven("", "").into()));
    assert!(ran.stderr.contains("(text, line 300101) failed on this machine"), "{}", ran.stderr);
    let ran = person.run(&format!("{FUEL} --json --halt never @uneven text"), "");
    assert_eq!((ran.status, &ran.stdout), (1, &uneven("", "end\n").into()));
    assert!(!ran.stderr.contains("--block"), "{}", ran.stderr);
    let mut results = person.0.at(&person.0.dir.path().join("home"), "results");
    let again = run(results.arg(ran.event("submitted")["job"].as_str().unwrap()), b"");
    assert!(again.status == 1 && again.stdout == ran.stdout, "{}", again.stderr);
    let late = person.run("--timeout 300ms @uneven text", "");
    assert!(late.stderr.contains("(text, line 300101) failed on this"), "{}", late.stderr);
    assert!(ran.stderr.contains("`sed -n 300101,300101p text`"), "{}", ran.stderr);
}

#[test]
fn the_parts_are_kept_if_no_chunk_has_succeeded_as_a_whole() {
    let person = Person::new();
    let good = "1\n".repeat(1_000);
    // The trial run fails at the first line, so the chunk size depends on no measured time.
    person.save("text", format!("?\n!\n{good}end\n"));
    let ran = person.run(&format!("{FUEL} --json --halt never @uneven text"), "");
    let submitted = ran.event("submitted");
    assert_eq!((&submitted["chunks"], &submitted["cut"]["size"]), (&1.into(), &"blind".into()));
    let mut results = person.0.at(&person.0.dir.path().join("home"), "results");
    let again = run(results.arg(submitted["job"].as_str().unwrap()), b"");
    assert!(again.stdout == format!("{good}end\n").as_bytes(), "{}", again.stderr);
}

#[test]
fn a_requested_size_and_a_file_per_chunk_are_not_divided() {
    let person = Person::new();
    person.save("text", uneven("", ""));
    for option in ["--block=64KiB", "--results=dir", "--joblog=log"] {
        let ran = person.run(&format!("{FUEL} {option} @uneven text"), "");
        assert_eq!(ran.status, 1, "{option}");
        assert!(
            ran.stderr.contains("(--block)") && !ran.stderr.contains("smaller parts"),
            "{}",
            ran.stderr
        );
    }
}

#[test]
fn a_later_segment_of_a_stream_is_divided_too() {
    let person = Person::new();
    let mut job = Streamed::start(&mut person.command(&format!("--json {FUEL} @uneven")));
    job.write(b"1\n");
    job.prints(|output| output == b"1\n");
    job.write(&b"x\n".repeat(100));
    job.prints(|output| output.len() == 202);
    assert_eq!(job.is_done().0, 0);
}

#[test]
fn a_program_that_starts_slowly_gets_few_chunks() {
    for input in ["text", "0..100000000"] {
        let chunks = |_| {
            let person = Person::new();
            person.save("text", "a line of a book\n".repeat(500_000));
            let ran = person.run(&format!("--json --dry-run @uneven {input} -- slow"), "").well();
            ran.event("dry-run")["chunks"].as_u64().unwrap()
        };
        // The plan rests on measured times. jobs/tests/jobs/chunk_sizer.rs shows which noise it bears.
        assert!((0..4).map(chunks).any(|count| count <= 64), "{input}");
    }
}
