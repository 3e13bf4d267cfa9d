//! Tests of memory that finds its size.

use std::fs;

use essaim_test_support::{World, guest, run};

use super::{author, fails, logged, open_folder, private, sh, text, with_script, worker};

/// Script that holds as many MiB as its argument says for a moment, and prints that.
const HOLD: &str = "perl -e 'vec($a, ($ARGV[0] << 20) - 1, 8) = 1; select(undef, undef, undef, 0.3); print qq($ARGV[0]\\n)' $1";

#[test]
fn a_chunk_gets_more_than_the_default_from_the_machine_that_has_it() {
    let world = private();
    let [small, large] = ["600MiB", "2GiB"].map(|memory| worker(&world, &["--memory", memory]));
    let mut command = author(&world, &[&small, &large]);
    let ran =
        run(with_script(command.args(["--retries", "0"]), HOLD, &["700", "10", "800", "700"]), b"");
    assert_eq!(text(ran), "700\n10\n800\n700\n");
}

#[test]
fn a_given_limit_is_hard_and_can_differ_by_chunk() {
    let world = private();
    fails(&sh(&world, &["--memory", "512MiB"], HOLD, &["600"]), &["536870912 bytes of memory"]);
    let job = |limits: [&str; 2]| {
        let mut command = author(&world, &[]);
        command.args([
            "--memory", "{2}MiB", "sh", "--", "-c", HOLD, "sh", "{1}", ":::", "100", "101", ":::+",
        ]);
        run(command.args(limits), b"")
    };
    assert_eq!(text(job(["200", "150"])), "100\n101\n");
    fails(&job(["200", "50"]), &["chunk 1", "52428800 bytes of memory"]);
    fails(&job(["200", "much"]), &["`muchMiB` for chunk 1", "hint"]);
}

#[test]
fn chunks_that_outgrow_a_machine_take_turns_and_later_ones_know_it() {
    let world = private();
    let folder = open_folder(&world, "shared");
    let mut join = world.alone("join");
    join.args(["--native", "--memory", "1100MiB", "--allow-write"]).arg(&folder);
    let peer = essaim_test_support::Worker::with_cores(join, 2);
    let script = format!("cd {}; echo start >>log; {HOLD}; echo end >>log", folder.display());
    let mut command = author(&world, &[&peer]);
    let ran = run(with_script(command.args(["--retries", "0"]), &script, &["650"; 6]), b"");
    assert_eq!(text(ran), "650\n".repeat(6));
    // Of the first two, one has to go. Then no two run at once.
    let log = logged(&folder);
    assert_eq!(log[log.len() - 10..], ["start", "end"].repeat(5), "{log:?}");
    assert!(log.len() <= 13, "{log:?}");
    fs::remove_dir_all(folder).unwrap();
}

#[test]
fn webassembly_grows_only_in_a_private_swarm() {
    let job = |world: &World| {
        let mut command = world.author("run");
        run(
            command.args(["--cpus", "1", "--retries", "0"]).arg(guest("large")).args([":::", "a"]),
            b"",
        )
    };
    job(&private()).well();
    fails(&job(&World::new("no-growth")), &["536870912 bytes of memory"]);
}
