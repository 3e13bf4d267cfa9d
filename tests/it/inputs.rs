//! Tests of inputs that are unusual: many files, names that are not UTF-8, files that change, and
//! devices.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;

use essaim_test_support::{
    Worker, World, guest, in_shell, random_lines, run, spawn, submitted, wait_for,
};

#[test]
fn a_job_has_more_input_files_than_may_be_open() {
    let world = World::new("many");
    let folder = world.dir.path().join("texts");
    fs::create_dir(&folder).unwrap();
    let names: Vec<_> = (0..3_000).map(|n| folder.join(format!("{n:04}"))).collect();
    // Each text is too long for the chunk table, so that its file is opened again for the chunk.
    let text = |n: usize| format!("{n:0300}\n");
    names.iter().enumerate().for_each(|(n, name)| fs::write(name, text(n)).unwrap());
    let mut command = world.alone("run");
    command.args(["--cpus", "1"]).arg(guest("through")).args(&names);
    let ran = run(&mut in_shell("ulimit -n 1024; exec \"$@\"", &command), b"").well();
    assert!(ran.stdout == (0..3_000).map(text).collect::<String>().as_bytes());
}

#[test]
fn a_node_may_open_as_many_files_as_its_user() {
    let world = World::new("limit");
    let join = in_shell("ulimit -S -n 512; exec \"$@\"", &world.alone("join"));
    let worker = Worker::start(join);
    let limits = fs::read_to_string(format!("/proc/{}/limits", worker.process())).unwrap();
    let files = limits.lines().find_map(|line| line.strip_prefix("Max open files")).unwrap();
    let files: Vec<&str> = files.split_whitespace().collect();
    assert!(files[0] == files[1] && files[0] != "512", "{limits}");
}

#[test]
fn a_list_names_files_with_any_characters() {
    let world = World::new("listed");
    let names = [&b"two\nlines"[..], b"caf\xe9", b" spaces "];
    for name in names {
        fs::write(world.dir.path().join(OsStr::from_bytes(name)), name).unwrap();
    }
    let mut command = world.alone("run");
    command.current_dir(world.dir.path()).args(["--per-file", "--files-from", "-", "-0"]);
    let ran = run(command.arg(guest("echo")), &names.join(&0)).well();
    assert_eq!(ran.stdout, b"two\nlines\ncaf\xe9\n spaces \n");
    // The same list contains values, too.
    let mut command = world.alone("run");
    let ran = run(command.arg("-0").arg(guest("echo")).args(["::::", "-"]), &names.join(&0)).well();
    assert_eq!(ran.stdout, b"two\nlines\ncaf\xe9\n spaces \n");
}

#[test]
fn a_folder_whose_name_is_not_utf8_can_contain_all_files_of_a_job() {
    let world = World::new("latin");
    let folder = world.dir.path().join(OsStr::from_bytes(b"caf\xe9"));
    fs::create_dir(&folder).unwrap();
    let text = "a line of the text\n".repeat(100);
    fs::write(folder.join("text"), &text).unwrap();
    fs::write(folder.join("list"), "text\n").unwrap();
    let path = |name: &str| folder.join(name).into_os_string();
    let data = OsString::from_iter([OsStr::new("text="), &path("text")]);
    let word = OsString::from;
    let runs = [
        vec![guest("through").into(), word("text")],
        vec![guest("through").into(), path("text")],
        vec![guest("cat").into(), word("--data"), word("text"), word("::::"), path("list")],
        vec![guest("cat").into(), word("--data"), data, word(":::"), word("text")],
    ];
    for words in runs {
        let mut command = world.at(&folder.join("home"), "run");
        let ran = run(command.current_dir(&folder).args(["--cpus", "1"]).args(&words), b"").well();
        assert_eq!(String::from_utf8_lossy(&ran.stdout), text, "{words:?}");
    }
}

#[test]
fn a_file_whose_length_the_system_does_not_know_is_read_to_its_end() {
    let world = World::new("unknown");
    let content = fs::read("/proc/filesystems").unwrap();
    assert_eq!(fs::metadata("/proc/filesystems").unwrap().len(), 0);
    let mut command = world.alone("run");
    command.args(["--cpus", "1", "--data", "/proc/filesystems"]).arg(guest("cat"));
    let ran = run(command.args([":::", "filesystems"]), b"").well();
    assert_eq!(String::from_utf8_lossy(&ran.stdout), String::from_utf8_lossy(&content));
}

#[test]
fn a_message_names_the_input_file_that_has_become_shorter() {
    let world = World::new("shorter");
    let home = world.dir.path().join("home");
    let text = world.file("text", "a line\n".repeat(100));
    let mut command = world.at(&home, "run");
    command.args(["--json", "--cpus", "0", "--block", "1MiB"]).arg(guest("through")).arg(&text);
    let (mut author, events) = spawn(command.stdout(Stdio::null()));
    let job = submitted(&events);
    author.kill().unwrap();
    author.wait().unwrap();
    fs::write(&text, "a line\n").unwrap();
    let mut attach = world.at(&home, "attach");
    let (_attached, events) = spawn(attach.args(["--json", "--cpus", "1"]).arg(&job));
    let failed = wait_for(&events, "retry")["message"].to_string();
    let reason = format!("{} is shorter than when the job was submitted", text.display());
    assert!(failed.contains(&reason), "{failed}");
}

#[test]
fn a_worker_of_the_same_user_copies_large_inputs_without_the_network() {
    let world = World::new("copied");
    let worker = Worker::start(world.near("join"));
    // A worker keeps the first input in memory, and the second one in a file.
    let texts = [random_lines(12_000), random_lines(60_000)];
    let mut command = world.near("run");
    // At this rate, the author would send the first input for ten minutes.
    command.args(["--json", "--cpus", "0", "--upload", "1kB", "--per-file"]).arg(guest("through"));
    command.args(["small", "large"].iter().zip(&texts).map(|(name, text)| world.file(name, text)));
    let ran = run(&mut command, b"").well();
    assert!(ran.stdout == texts.concat().as_bytes(), "{} bytes", ran.stdout.len());
    assert_eq!(ran.event("done")["by"][&worker.peer], 2);
}

#[test]
fn a_worker_reads_inputs_from_a_shared_folder_if_it_finds_the_same_bytes_there() {
    let world = World::private();
    // The two machines have the folder at different paths, and one file differs.
    let [here, there] = ["here", "there"].map(|name| world.dir.path().join(name));
    let large = random_lines(60_000);
    let small = random_lines(1_100);
    for (folder, small) in [(&here, small.clone()), (&there, small.replace('1', "2"))] {
        fs::create_dir_all(folder.join("texts")).unwrap();
        fs::write(folder.join("texts/large"), &large).unwrap();
        fs::write(folder.join("texts/small"), small).unwrap();
        for name in ["texts", "texts/large", "texts/small"] {
            fs::set_permissions(folder.join(name), fs::Permissions::from_mode(0o755)).unwrap();
        }
    }
    let mut join = world.alone("join");
    join.arg("--shared-files").arg(there);
    let worker = Worker::start(join);
    let printed = |name: &str, upload: &str| {
        let mut command = world.alone("run");
        command.args(["--cpus", "0", "--upload", upload, "--peer", &worker.address]);
        command.arg("--shared-files").arg(&here).arg("--per-file").arg(guest("through"));
        run(command.arg(here.join("texts").join(name)), b"").well().stdout
    };
    // At this rate, the author would send the input for fifty minutes.
    assert!(printed("large", "1kB") == large.as_bytes());
    assert!(printed("small", "1GB") == small.as_bytes());
}

#[test]
fn a_long_pipe_that_is_needed_as_a_whole_is_not_read_silently() {
    let world = World::new("whole");
    let text = format!("{}\n", "x".repeat(1_023)).repeat(66_000);
    let mut command = world.alone("run");
    command.args(["--dry-run", "--block", "1MiB"]).arg(guest("through"));
    let ran = run(&mut command, text.as_bytes()).well();
    assert!(ran.stderr.contains("reading standard input: 64.0 MiB so far"), "{}", ran.stderr);
}
