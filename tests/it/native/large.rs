//! Tests of large files: they pass, are sent once, and are never taken for others.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::Command;

use essaim_test_support::{Worker, World, guest, noise, process, run, spawn, submitted, until};

use super::{author, open_folder, private, text, with_script, worker};

/// Returns an author's command that would need hours to send a heavy file.
fn without_upload(world: &World, workers: &[&Worker]) -> Command {
    let mut command = author(world, workers);
    command.args(["--no-software", "--upload", "16KiB"]);
    command
}

fn until_explained(world: &World, job: &str, text: &str) {
    until(text, || {
        String::from_utf8_lossy(&run(world.author("explain").arg(job), b"").stdout).contains(text)
    });
}

#[test]
fn files_of_hundreds_of_megabytes_pass_in_little_memory() {
    let world = private();
    let peer = worker(&world, &[]);
    let film = File::create(world.dir.path().join("film")).unwrap();
    let len = 260 << 20;
    film.write_all_at(b"end", len - 3).unwrap();
    let mut native = author(&world, &[&peer]);
    native.args(["--trc", "{}.1", "cp", "--", "{}", "{}.1", ":::", "film"]);
    let mut wasm = world.author("run");
    wasm.current_dir(world.dir.path()).args(["--cpus", "0", "--peer", &peer.address]);
    wasm.args(["--trc", "{}.2"]).arg(guest("copy")).args(["--", "{}", "{}.2", ":::", "film"]);
    for (mut command, name) in [(native, "film.1"), (wasm, "film.2")] {
        run(&mut command, b"").well();
        let mut compare = Command::new("cmp");
        assert!(
            compare.current_dir(world.dir.path()).args(["film", name]).status().unwrap().success()
        );
    }
    let sandboxes = peer.sandboxes().into_iter().map(|(process, _)| process);
    for process in sandboxes.chain([peer.process()]) {
        let peak = process::peak_bytes(&process.to_string()).unwrap_or(0);
        assert!(peak < 200 << 20, "{peak}");
    }
}

#[test]
fn a_command_may_print_more_than_the_default_limit_although_there_is_no_swarm() {
    let world = World::new("alone").in_swarm("");
    let mut command = author(&world, &[]);
    command.args(["head", "--", "-c", "{}", "/dev/zero", ":::", "70000000"]);
    assert_eq!(run(&mut command, b"").well().stdout.len(), 70_000_000);
}

#[test]
fn inputs_and_outputs_are_not_sent_to_a_swarm_that_has_them() {
    let world = private();
    let first = worker(&world, &["--memory", "550MiB"]);
    let second = worker(&world, &[]);
    let content = noise(9 << 20);
    world.file("a", &content);
    let mut command = author(&world, &[&first]);
    command.args(["--discard", "--trc", "{}.out"]);
    run(with_script(&mut command, "(echo; cat $1) >$1.out", &["a"]), b"").well();
    let counts = |workers: &[&Worker]| {
        let mut command = without_upload(&world, workers);
        text(run(
            with_script(command.args(["--discard", "--transfer"]), "wc -c <$1", &["a", "a.out"]),
            b"",
        ))
    };
    let expected = format!("{}\n{}\n", content.len(), content.len() + 1);
    assert_eq!(counts(&[&first]), expected);
    // The first worker can no longer run the command, but still has the files.
    let mut command = without_upload(&world, &[&first, &second]);
    command.args(["--discard", "--transfer", "--memory", "600MiB"]);
    assert_eq!(text(run(with_script(&mut command, "wc -c <$1", &["a", "a.out"]), b"")), expected);
}

#[test]
fn a_changed_file_with_its_old_length_and_time_is_another_one() {
    let world = private();
    let peer = worker(&world, &[]);
    let file = File::options().write(true).open(world.file("a", vec![b'0'; 9 << 20])).unwrap();
    let time = file.metadata().unwrap().modified().unwrap();
    for first in ["0", "0", "1", "2"] {
        if first != "0" {
            file.write_all_at(first.as_bytes(), 0).unwrap();
            file.set_modified(time).unwrap();
        }
        let mut command = author(&world, &[&peer]);
        let ran = run(with_script(command.arg("--transfer"), "head -c 1 $1", &["a"]), b"");
        assert_eq!(text(ran), first);
    }
}

#[test]
fn a_machine_without_room_stands_by_and_says_so() {
    let world = private();
    let small = worker(&world, &["--disk", "16MiB"]);
    world.file("a", noise(20 << 20));
    let mut command = author(&world, &[&small]);
    let (_author, events) =
        spawn(with_script(command.args(["--discard", "--transfer"]), "wc -c <$1", &["a"]));
    until_explained(&world, &submitted(&events), "raise --disk");
}

#[test]
fn a_chunk_whose_input_and_output_do_not_fit_together_waits_for_room_for_both() {
    let world = private();
    let small = worker(&world, &["--disk", "16MiB"]);
    world.file("a", noise(10 << 20));
    let mut command = author(&world, &[&small]);
    let (_author, events) =
        spawn(with_script(command.args(["--discard", "--trc", "b"]), "cp $1 b", &["a"]));
    until_explained(&world, &submitted(&events), "the files of a chunk need 20.0 MiB");
}

#[test]
fn an_input_that_changes_before_it_is_sent_ends_the_job_with_its_name() {
    let world = private();
    let peer = worker(&world, &[]);
    let file = world.file("late", noise(2 << 20));
    let mut command = author(&world, &[&peer]);
    command.args(["--discard", "--transfer"]);
    assert!(process::signal(peer.process(), "STOP"));
    let (_author, events) = spawn(with_script(&mut command, "wc -c <$1", &["late"]));
    submitted(&events);
    File::options().write(true).open(file).unwrap().write_all_at(b"other", 9).unwrap();
    assert!(process::signal(peer.process(), "CONT"));
    let error = essaim_test_support::wait_for(&events, "error").to_string();
    assert!(error.contains("late has changed"), "{error}");
}

#[test]
fn the_cores_of_a_machine_read_large_data_and_a_change_stays_in_the_folder_of_its_chunk() {
    let world = private();
    let folder = open_folder(&world, "ref");
    File::create(folder.join("index")).unwrap().set_len(16 << 20).unwrap();
    let mut join = world.alone("join");
    join.arg("--native");
    let peer = Worker::with_cores(join, 2);
    let outputs = |options: &[&str], script: &str| {
        let mut command = author(&world, &[&peer]);
        command.args(["--in", "ref"]).args(options);
        text(run(with_script(&mut command, script, &["1", "2", "3", "4"]), b""))
    };
    for options in [&[][..], &["--discard"]] {
        let files = outputs(options, "stat -c '%s %h' ref/index");
        assert_eq!(files, "16777216 1\n".repeat(4), "gzip refuses a file with two names");
    }
    let script = "ls ref; tr -d '\\0' <ref/index; printf $1 1<>ref/index; head -c 1 ref/index; mv ref/index ref/$1";
    assert_eq!(outputs(&["--discard"], script), "index\n1index\n2index\n3index\n4");
}
