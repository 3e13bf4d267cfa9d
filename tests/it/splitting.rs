//! Tests of the splitting of inputs into chunks: by options, arguments, programs, or automatically.

use std::path::Path;
use std::process::Command;

use serde_json::Value;

use essaim_test_support::{Ran, World, guest, refused, run};

/// Author whose node is the only one in its swarm, and keeps its home folder between runs.
struct Author(World);

impl Author {
    fn command(&self, args: &[&str]) -> Command {
        let mut command = self.0.author("run");
        command.args(["--cpus", "1"]).args(args);
        command
    }

    /// Returns the output of a job that prints the input of each chunk and a newline.
    #[track_caller]
    fn chunks(&self, args: &[&str], input: &str) -> String {
        let echo = guest("echo").display().to_string();
        let args: Vec<&str> =
            args.iter().map(|arg| if *arg == "ECHO" { &*echo } else { arg }).collect();
        let ran = run(&mut self.command(&args), input.as_bytes()).well();
        String::from_utf8(ran.stdout).unwrap()
    }

    /// Returns the outcome of a job, and its report on the splitting of the input.
    #[track_caller]
    fn cut(&self, args: &[&str]) -> (Ran, Value) {
        let ran = run(&mut self.command(args), b"").well();
        let cut = ran.event("submitted")["cut"].clone();
        (ran, cut)
    }
}

fn path(of: &Path) -> String {
    of.display().to_string()
}

#[test]
fn text_is_split_by_every_option() {
    let author = Author(World::new("ways"));
    let lines = "a\nbb\nccc\ndddd\ne";
    assert_eq!(author.chunks(&["--lines", "2", "ECHO"], lines), "a\nbb\n\nccc\ndddd\n\ne\n");
    assert_eq!(author.chunks(&["--block", "4", "ECHO"], lines), "a\nbb\n\nccc\n\ndddd\n\ne\n");
    assert_eq!(
        author.chunks(&["--records", "3", "--lines", "1", "ECHO"], "abcdefgh"),
        "abc\ndef\ngh\n"
    );
    assert_eq!(
        author.chunks(&["--records", "3", "--block", "4", "ECHO"], "abcdefgh"),
        "abcdef\ngh\n"
    );
    assert_eq!(
        author.chunks(&["--delimiter", ";;", "--lines", "1", "ECHO"], "a;b;;c\n;;d"),
        "a;b;;\nc\n;;\nd\n"
    );
    assert_eq!(
        author.chunks(&["--delimiter", r"\x1e\0", "--block", "1", "ECHO"], "a\x1e\0b"),
        "a\x1e\0\nb\n"
    );
    // A trial chooses the size, which varies with the load. Each chunk has whole records.
    let tried = author.chunks(&["--records", "2", "ECHO"], "abcdef");
    assert_eq!(tried.replace('\n', ""), "abcdef");
    assert!(tried.lines().all(|chunk| chunk.len() % 2 == 0), "{tried}");
}

#[test]
fn a_range_can_be_given_as_an_option() {
    let author = Author(World::new("range"));
    let cut = "5..8\n8..11\n11..12\n";
    assert_eq!(author.chunks(&["--range", "5..=11", "--block", "3", "ECHO"], ""), cut);
    assert_eq!(author.chunks(&["--block", "3", "ECHO", "5..12"], ""), cut);
}

#[test]
fn values_from_files_fill_placeholders_in_the_arguments() {
    let author = Author(World::new("values"));
    let names = path(&author.0.file("names", "x y\r\nz\n"));
    assert_eq!(author.chunks(&["ECHO", "::::", &names], ""), "x y\nz\n");
    assert_eq!(
        author.chunks(&["ECHO", ":::", "1", "2", "::::", &names], ""),
        "1\tx y\n1\tz\n2\tx y\n2\tz\n"
    );
    assert_eq!(author.chunks(&["ECHO", "::::", "-"], "p\nq"), "p\nq\n");

    let args = path(&guest("args"));
    let said = "args\n--seed\n7\n7args\n--seed\n8\n8";
    for order in [
        &[&*args, "--", "--seed", "{}", ":::", "7", "8"][..],
        &[&args, ":::", "7", "8", "--", "--seed", "{}"],
    ] {
        assert_eq!(author.chunks(order, ""), said);
    }
    let product =
        author.chunks(&[&args, "--", "{2}/{1}", "{}", r"\{x}", ":::", "a", ":::", "b", "c"], "");
    assert_eq!(product, "args\nb/a\na\nb\n{x}\na\tbargs\nc/a\na\nc\n{x}\na\tc");
    // A text has no values, and arguments without placeholders stay as they are.
    assert_eq!(author.chunks(&[&args, "--", r"\{}", "a{2}"], "in"), "args\n{}\na{2}\nin");
    // With other arguments, no cached result of the earlier runs is used.
    assert_eq!(
        author.chunks(&[&args, ":::", "7", "8", "--", "-s{}"], ""),
        "args\n-s7\n7args\n-s8\n8"
    );
}

#[test]
fn lists_columns_and_groups_of_values_fill_placeholders() {
    let author = Author(World::new("groups"));
    let args = path(&guest("args"));
    let table = path(&author.0.file("table", "a/b.c , 1\nqueen bee,2\n\nd,\n"));
    let linked = author.chunks(&[&args, "--", "{#}{1}{2}", ":::", "a", "b", ":::+", "1", "2"], "");
    assert_eq!(linked, "args\n1a1\na\t1args\n2b2\nb\t2");
    let columns =
        author.chunks(&["--colsep", ",", &args, "--", "{2}", "{1/.}", "::::", &table], "");
    assert_eq!(columns, "args\n1\nb\na/b.c\t1args\n2\nqueen bee\nqueen bee\t2args\n\nd\nd\t");
    let groups = author.chunks(&["-N2", &args, "--", "{}", r"\{}", ":::", "a", "b", "c"], "");
    assert_eq!(groups, "args\na\nb\n{}\na\tbargs\nc\n{}\nc");
}

#[test]
fn names_of_files_fill_placeholders() {
    let author = Author(World::new("names"));
    let args = path(&guest("args"));
    let long = "x".repeat(300);
    let bee = path(&author.0.file("queen bee.txt", "honey"));
    let none = path(&author.0.file("none", ""));
    let tar = path(&author.0.file("long.tar.gz", &long));
    let all = author.chunks(&["--per-file", &args, &bee, &none, &tar, "--", "{/.}", "{#}"], "");
    let expected = "args\nqueen bee\n1\nhoneyargs\nnone\n2\nargs\nlong.tar\n3\n";
    assert_eq!(all, format!("{expected}{long}"));
    // With another name, no cached result of the earlier run is used.
    let worker = path(&author.0.file("worker", "honey"));
    let other = author.chunks(&["--per-file", &args, &worker, "--", "{/.}", "{#}"], "");
    assert_eq!(other, "args\nworker\n1\nhoney");
    let named = author.chunks(&["--per-file", "--arg0", "bees", &args, &none, "--", "{}"], "");
    assert_eq!(named, format!("bees\n{}\n", essaim_os::file::with_slashes(&none)));
}

#[test]
fn options_that_exclude_one_another_are_refused() {
    let world = World::new("both");
    let echo = path(&guest("echo"));
    let text = path(&world.file("text", "a\n"));
    let long = path(&world.file("long", "x".repeat(70_000)));
    let cases: [(&[&str], &[&str]); 17] = [
        (&["--block", "1", "--lines", "1", &echo, &text], &["both", "--block", "--lines"]),
        (
            &["--records", "1", "--delimiter", ";", &echo, &text],
            &["both", "--records", "--delimiter"],
        ),
        (&["--lines", "2", &echo, "0..10"], &["--lines", "a range"]),
        (&["--range", "0..10", &echo, &text], &["an INPUT", "--range"]),
        (&["--range", "10..2", &echo], &["--range", "2..10"]),
        (&["--range", "0..10", &echo, ":::", "1"], &["--range", "`:::`"]),
        (&["--block", "2", &echo, ":::", "1"], &["--block", "`:::`"]),
        (&["--per-file", "--lines", "2", &echo, &text], &["--per-file", "--lines"]),
        (&["--per-file", &echo, &text, "--", "{2}"], &["`{2}`", "only one value", r"`\{2}`"]),
        (&[&echo, ":::", "1", "--", "{%}"], &["`{%}`", "{/.}", r"`\{%}`"]),
        (&[&echo, "{}", ":::", "1"], &["`{}` is no INPUT", "after `--`"]),
        (&[&echo, &text, "--", "-f{}"], &["`-f{}`", "`:::: FILE`", "--per-file", r"`\{}`"]),
        (&["-N", "2", &echo, &text], &["--max-args", "`:::: -`"]),
        (&["--colsep", ",", &echo, "::::", &long], &["70000 bytes", "--per-file"]),
        (&["--delimiter", r"\q", &echo, &text], &[r"`\q` is not a valid delimiter"]),
        (&[&echo, ":::", "1", "--", "{2}"], &["`{2}`", "only one value"]),
        (&[&echo, "::::", &path(&world.file("none", ""))], &["no values in"]),
    ];
    for (args, words) in cases {
        refused(world.alone("run").args(args), 2, words);
    }
    refused(world.alone("run").args([&*echo, "::::", "no/such"]), 1, &["no/such"]);
}

/// Returns a frame, which is the length of `body` in four bytes, followed by `body`.
fn frame(body: &[u8]) -> Vec<u8> {
    [&u32::try_from(body.len()).unwrap().to_le_bytes(), body].concat()
}

#[test]
fn a_program_with_a_split_splits_its_input_unless_an_option_does() {
    let author = Author(World::new("own"));
    let frames = path(&guest("frames"));
    let long = vec![b'x'; 300_000];
    let input = [frame(b"one\n"), frame(b""), frame(&long), frame(b"two\n")].concat();
    let ran = run(&mut author.command(&[&frames]), &input).well();
    assert_eq!(ran.event("submitted")["chunks"], 4);
    assert_eq!(ran.event("submitted")["cut"]["way"], "by the program itself");
    assert!(ran.stdout == [b"one\n", &long[..], b"two\n"].concat());
    let asked = run(&mut author.command(&["--lines", "1", &frames]), b"a\nb\n").well();
    assert_eq!(
        (asked.event("submitted")["chunks"].as_u64(), &*asked.stdout),
        (Some(2), &b"a\nb\n"[..])
    );
}

#[test]
fn invalid_frames_are_refused_by_name() {
    let world = World::new("torn");
    let frames = guest("frames");
    let torn = path(&world.file("torn", &frame(b"whole")[..7]));
    refused(
        world.alone("run").arg(&frames).arg(&torn),
        1,
        &["ends inside frame 0", "2 bytes are missing"],
    );
    let text = path(&world.file("text", "no frames at all, but text"));
    refused(
        world.alone("run").arg(&frames).arg(&text),
        1,
        &["frame 0", "bytes, but a chunk has at most"],
    );
    refused(world.alone("run").arg(&frames), 1, &["the input is empty"]);
}

#[test]
fn a_remembered_size_is_used_again_and_finds_cached_results() {
    let author = Author(World::new("chosen"));
    let text: String = (0..60_000).map(|n| format!("a line of text, number {n}\n")).collect();
    let text = path(&author.0.file("text", text));
    let through = path(&guest("through"));
    let (first, cut) = author.cut(&[&through, &text]);
    assert_eq!(cut["size"], "tried");
    let block = cut["block"].as_u64().unwrap();
    assert!(block.is_power_of_two() && cut["chunk_seconds"].as_f64().unwrap() > 0.0, "{cut}");
    let (again, same) = author.cut(&[&through, &text]);
    assert_eq!((same["size"].as_str(), same["block"].as_u64()), (Some("remembered"), Some(block)));
    assert_eq!(again.event("done")["reused"], first.event("submitted")["chunks"]);
    assert!(again.stdout == first.stdout);
    let dry = run(&mut author.command(&["--dry-run", &through, &text]), b"").well();
    assert_eq!(dry.event("dry-run")["cut"]["block"], block);
    // Other work is tried anew, and a run without a cache remembers no size.
    assert_eq!(author.cut(&[&through, &text, "--", "-v"]).1["size"], "tried");
    assert_eq!(author.cut(&["--no-cache", &through, &text]).1["size"], "tried");
    assert_eq!(author.cut(&["--block", "1MiB", &through, &text]).1["size"], "asked");
}

#[test]
fn expensive_items_are_one_per_chunk_and_cheap_items_many() {
    let author = Author(World::new("dear"));
    let planned = |name: &str, range: &str| {
        let dry = run(&mut author.command(&["--dry-run", &path(&guest(name)), range]), b"").well();
        assert_eq!(dry.event("dry-run")["cut"]["size"], "tried");
        dry.event("dry-run")["chunks"].as_u64().unwrap()
    };
    assert_eq!(planned("slow", "0..6"), 6);
    assert!(planned("nothing", "0..1_000_000_000") < 100);
}

#[test]
fn a_failed_trial_run_is_reported_by_its_chunk() {
    let world = World::new("tried");
    let text = path(&world.file("text", "a\nb\n"));
    refused(
        world.alone("run").arg(guest("exit3")).arg(&text),
        1,
        &["chunk 0", "exit status 3", "the bees are gone"],
    );
    let dry =
        run(world.alone("run").args(["--dry-run"]).arg(guest("exit3")).arg(&text), b"").well();
    assert!(
        dry.stderr.contains("64.0 KiB per chunk, by its length: it could not be tried"),
        "{}",
        dry.stderr
    );
}
