//! Tests of memory that finds its size.

use essaim_test_support::{Worker, World, guest, run};

use super::{author, fails, guest_of, logged, open_folder, private, sh, text, with_script, worker};

/// Script that holds as many MiB as its argument says for a moment, and prints that. It holds a multiple of 7 for ever.
const HOLD: &str = "perl -e '$n = shift; vec($a, ($n << 20) - 1, 8) = 1; sleep($n % 7 ? 1 : 9999); print qq($n\\n)' $1";

#[test]
fn a_chunk_gets_more_than_the_default_from_the_machine_that_has_it() {
    let world = private();
    let [small, large] = ["600MiB", "2GiB"].map(|memory| worker(&world, &["--memory", memory]));
    let mut command = author(&world, &[&small, &large]);
    let ran = run(with_script(command.args(["--retries", "0"]), HOLD, &["701", "10", "800"]), b"");
    assert_eq!(text(ran), "701\n10\n800\n");
}

#[test]
fn a_given_limit_is_hard_and_can_differ_by_chunk() {
    let world = private();
    fails(&sh(&world, &["--memory", "512MiB"], HOLD, &["700"]), &["536870912 bytes of memory"]);
    let job = |second: &str, limit: &str| {
        let mut command = author(&world, &[]);
        command.args([
            "--memory", "{2}MiB", "sh", "--", "-c", HOLD, "sh", "{1}", ":::", "100", second,
        ]);
        run(command.args([":::+", "200", limit]), b"")
    };
    assert_eq!(text(job("101", "150")), "100\n101\n");
    fails(&job("70", "50"), &["chunk 1", "52428800 bytes of memory"]);
    fails(&job("1", "much"), &["`muchMiB` for chunk 1", "hint"]);
}

#[test]
fn chunks_that_outgrow_a_machine_take_turns() {
    let world = private();
    let folder = open_folder(&world, "shared");
    let mut join = world.alone("join");
    join.args(["--native", "--memory", "1100MiB", "--allow-write"]).arg(&folder);
    let peer = Worker::with_cores(join, 2);
    // A chunk grows when two have started, and ends when it is the only one.
    let script = format!(
        "cd {}; exec 9>$ESSAIM_SLOT; flock 9; echo start >>log; until [ $(wc -l <log) -gt 1 ]; do sleep 0.1; done
        perl -e 'vec($a, 650 << 20, 8) = 1; select(undef, undef, undef, 0.1) while system(qq(flock -n $ARGV[0] true))' $((3 - ESSAIM_SLOT))
        echo end >>log; echo $1",
        folder.display()
    );
    let mut command = guest_of(&world, &[&peer]);
    let ran = run(with_script(command.args(["--retries", "0"]), &script, &["a", "b", "c"]), b"");
    assert_eq!(text(ran), "a\nb\nc\n");
    // One of the first two has to go, and nothing takes its place.
    assert_eq!(logged(&folder)[..3], ["start", "start", "end"]);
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
