//! Chunks that get the files of their author on demand. A shell in a copy of the project is the oracle.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use essaim_test_support::native::{author, fails, open_folder, private, worker};
use essaim_test_support::{Process, cannot_run, copy_env, noise, process, run, until};

use super::homecoming::unsaved;
use super::machines::on_each_machine;
use super::pipeline::Pipeline;
use super::{text, with_script};

/// Scripts for `sh`, one per line.
const SCRIPTS: &str = include_str!("as_here.txt");
/// Time of the files of a new project, in seconds since 1970. Only a program's own choice is earlier than a later one.
const WRITTEN: u64 = 1_500_000_000;

/// Creates a project, and returns its working folder.
fn project(root: &Path) -> PathBuf {
    let work = root.join("work");
    [root.join(".git"), work.join("docs")]
        .iter()
        .for_each(|folder| fs::create_dir_all(folder).unwrap());
    let script = b"#!/bin/sh\necho \"$0 $2\"; cat a.txt\n";
    let files: [(&str, &[u8]); 5] = [
        ("../top.txt", b"top\n"),
        ("a.txt", b"one\n"),
        ("docs/b.txt", b"two\n"),
        ("run.sh", script),
        ("big.bin", &noise(1_500_000)),
    ];
    for (name, content) in files {
        fs::write(work.join(name), content).unwrap();
        File::open(work.join(name))
            .unwrap()
            .set_modified(UNIX_EPOCH + Duration::from_secs(WRITTEN))
            .unwrap();
    }
    fs::set_permissions(work.join("run.sh"), fs::Permissions::from_mode(0o755)).unwrap();
    symlink("a.txt", work.join("link")).unwrap();
    work
}

/// Describes all entries below a folder, by their paths from `root` on.
fn state(root: &Path, folder: &Path) -> BTreeMap<PathBuf, String> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        let about = path.symlink_metadata().unwrap();
        let time = Some(about.mtime()).filter(|time| *time <= WRITTEN as i64 && about.is_file());
        let content = match fs::read_link(&path) {
            Ok(target) => target.display().to_string(),
            Err(_) => format!(
                "{:x}",
                BuildHasherDefault::<DefaultHasher>::new().hash_one(fs::read(&path).ok())
            ),
        };
        all.insert(
            path.strip_prefix(root).unwrap().to_owned(),
            format!("{:o} {time:?} {content}", about.mode()),
        );
        if about.is_dir() {
            all.extend(state(root, &path));
        }
    }
    all
}

fn has_fuse() -> bool {
    let has_fuse = File::options().read(true).write(true).open("/dev/fuse").is_ok();
    if !has_fuse {
        cannot_run("with /dev/fuse");
    }
    has_fuse
}

/// Runs all scripts as the chunks of one job, each in a project of its own, and compares with a shell.
fn compare(base: &Path, owner: u32, mut command: Command) {
    let scripts: Vec<&str> = SCRIPTS.lines().collect();
    let [ours, theirs] = ["ours", "theirs"].map(|name| base.join(name));
    let mut expected = String::new();
    let mut values = Vec::new();
    for (number, script) in scripts.iter().enumerate() {
        project(&ours.join(number.to_string()));
        let mut shell = Command::new("sh");
        shell
            .current_dir(project(&theirs.join(number.to_string())))
            .envs([("GREETING", "hello"), ("LC_ALL", "C")]);
        expected += &text(run(shell.args(["-c", script]), b""));
        values.push(format!("cd {number}/work; {script}"));
    }
    run(Command::new("chown").args(["-hR", &owner.to_string()]).arg(&ours), b"").well();
    command.current_dir(&ours).envs([("GREETING", "hello"), ("LC_ALL", "C")]).arg("--as-here");
    let values: Vec<&str> = values.iter().map(String::as_str).collect();
    let ran = run(with_script(&mut command, r#"eval "$1""#, &values), b"").well();
    assert_eq!(String::from_utf8_lossy(&ran.stdout), expected, "{}", ran.stderr);
    for (number, script) in scripts.iter().enumerate() {
        let [ours, theirs] = [&ours, &theirs].map(|root| root.join(number.to_string()));
        assert_eq!(state(&ours, &ours), state(&theirs, &theirs), "{script}\n{}", ran.stderr);
    }
    assert!(!ran.stderr.contains("has looked for"), "{}", ran.stderr);
}

#[test]
fn commands_leave_the_files_that_they_leave_in_a_shell_on_each_machine() {
    on_each_machine(|machine| {
        compare(machine.world.dir.path(), machine.owner, machine.command("run", &[]));
    });
}

#[test]
fn commands_leave_the_files_that_they_leave_in_a_shell_on_a_worker() {
    let world = private();
    let worker = worker(&world, &[]);
    let me = fs::metadata("/proc/self").unwrap().uid();
    compare(world.dir.path(), me, author(&world, &[&worker]));
}

#[test]
fn commands_leave_the_files_that_they_leave_in_a_shell_with_namespaces_and_without_fuse() {
    let world = private();
    if fs::metadata("/proc/self").unwrap().uid() != 0 {
        return cannot_run("as root");
    }
    let inner = author(&world, &[]);
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", "mount --bind /dev/null /dev/fuse; exec \"$@\"", "sh"]);
    command.arg(inner.get_program()).args(inner.get_args());
    copy_env(&inner, &mut command);
    compare(world.dir.path(), 0, command);
}

#[test]
fn a_step_has_the_paths_and_the_software_of_its_author() {
    if !has_fuse() {
        return;
    }
    let pipeline = Pipeline::new(1);
    let beside = |name: &str| pipeline.path("..").canonicalize().unwrap().join(name);
    for (name, content) in [
        ("tools/bin/tool", "#!/bin/sh\ncat \"${0%/bin/*}/share/table\" \"$1\" \"$1.idx\"; pwd"),
        ("tools/share/table", "table\n"),
        ("data/ref", "ref\n"),
        ("data/ref.idx", "index\n"),
    ] {
        fs::create_dir_all(beside(name).parent().unwrap()).unwrap();
        fs::write(beside(name), content).unwrap();
    }
    fs::set_permissions(beside("tools/bin/tool"), fs::Permissions::from_mode(0o755)).unwrap();
    let script = format!("tool {0}/ref | tee {0}/out.txt", beside("data").display());
    let mut step = pipeline.shell(&["--as-here"], &script);
    let ran =
        run(step.env("PATH", format!("{}:/usr/bin:/bin", beside("tools/bin").display())), b"")
            .well();
    let expected = format!("table\nref\nindex\n{}\n", beside("work").display());
    assert_eq!(
        (String::from_utf8_lossy(&ran.stdout), &*ran.stderr),
        (expected.as_str().into(), "")
    );
    assert_eq!(fs::read_to_string(beside("data/out.txt")).unwrap(), expected);
}

#[test]
fn what_a_step_does_not_get_or_cannot_return_is_named() {
    if !has_fuse() {
        return;
    }
    let pipeline = Pipeline::new(1);
    fs::write(pipeline.path(".env"), "secret").unwrap();
    fs::write(pipeline.path("../diary"), "private").unwrap();
    fs::write(
        pipeline.path("job.sh"),
        "cat .env ../diary; echo $MY_TOKEN; echo x >../stray; echo x >/usr/stray",
    )
    .unwrap();
    let step = |words: &[&str]| {
        run(
            pipeline
                .exec(&[words, &["--as-here", "--", "sh", "job.sh"]].concat())
                .env("MY_TOKEN", "t"),
            b"",
        )
    };
    let ran = step(&[]);
    assert_eq!(ran.status, 125);
    assert_eq!(ran.stdout, b"\n");
    for words in [
        "does not serve: ",
        "/diary",
        ".env",
        "--serve",
        "cannot come home",
        "/stray",
        "/usr/stray",
    ] {
        assert!(ran.stderr.contains(words), "{words} in {}", ran.stderr);
    }
    assert!(!pipeline.path("../stray").exists());
    assert_eq!(
        step(&["--serve", ".env", "--serve", "../diary", "--env", "MY_TOKEN"]).stdout,
        b"secretprivatet\n"
    );
}

#[test]
fn the_drafts_of_a_killed_command_go_with_the_next_one() {
    let pipeline = Pipeline::new(1);
    pipeline.run(&["--as-here"], "true").well();
    // The lock keeps the step from giving its drafts their names.
    let turn = File::create(pipeline.home().join("views/turn")).unwrap();
    turn.lock().unwrap();
    let mut step = Process(pipeline.shell(&["--as-here"], "echo new >out").spawn().unwrap());
    until("the step has written a draft", || !pipeline.names().is_empty());
    pipeline.run(&["--as-here"], "true").well();
    assert!(pipeline.names()[0].starts_with(".essaim-"));
    step.0.kill().unwrap();
    step.0.wait().unwrap();
    pipeline.run(&["--as-here"], "true").well();
    assert_eq!(pipeline.names(), [""; 0]);
}

#[test]
fn a_full_disk_of_the_worker_fails_a_step_that_ignores_it() {
    if fs::metadata("/proc/self").unwrap().uid() != 0 {
        return cannot_run("as root");
    }
    let pipeline = Pipeline::new(0);
    let scratch = open_folder(&pipeline.world, "small");
    let inner = pipeline.shell(
        &["--as-here", "--scratch", scratch.to_str().unwrap()],
        "head -c 9M /dev/zero >z; true",
    );
    let mut command = Command::new("unshare");
    command
        .args(["--mount", "sh", "-c", "mount -t tmpfs -o size=8m none \"$0\"; exec \"$@\""])
        .arg(scratch);
    command.arg(inner.get_program()).args(inner.get_args()).current_dir(pipeline.path(""));
    copy_env(&inner, &mut command);
    fails(&run(&mut command, b""), &["disk", "hint: "]);
    assert_eq!(pipeline.names(), [""; 0]);
}

#[test]
fn an_edit_during_a_step_is_never_mixed_in_and_never_overwritten() {
    for workers in [0, 1] {
        let pipeline = Pipeline::new(workers);
        let edited = |script: &str| {
            fs::write(pipeline.path("a"), noise(2_000_000)).unwrap();
            let script = format!("test -e a; : {}; kill -STOP $$; {script}", std::process::id());
            std::thread::scope(|threads| {
                let mut command = pipeline.shell(&["--as-here"], &script);
                let step = threads.spawn(move || run(&mut command, b""));
                until("the step has stopped", || stopped_shell(&script).is_some());
                fs::write(pipeline.path("a"), "mine").unwrap();
                process::signal(stopped_shell(&script).unwrap(), "CONT");
                step.join().unwrap()
            })
        };
        fails(&edited("cksum a >b; true"), &["/a", "has changed on your machine"]);
        assert_eq!(pipeline.names(), ["a"]);
        let theirs =
            unsaved(&edited("echo theirs >a"), &pipeline.path("a").canonicalize().unwrap());
        assert_eq!([pipeline.read("a"), theirs], ["mine", "theirs\n"]);
    }
}

/// Returns the process of a shell with a script, once it has stopped.
fn stopped_shell(script: &str) -> Option<u32> {
    let is_it = |id: &u32| {
        let read = |name| fs::read_to_string(format!("/proc/{id}/{name}")).unwrap_or_default();
        read("cmdline") == format!("sh\0-c\0{script}\0") && read("stat").contains(") T ")
    };
    fs::read_dir("/proc")
        .unwrap()
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .find(is_it)
}

#[test]
fn two_chunks_that_write_one_file_fail_the_run_and_lose_nothing() {
    let world = private();
    let work = project(&world.dir.path().join("project"));
    let mut command = author(&world, &[]);
    command.current_dir(&work).args(["--as-here", "--retries", "0"]);
    let ran = run(with_script(&mut command, "echo $1 >same", &["1", "2"]), b"");
    let explained = text(run(&mut world.author("explain"), b""));
    assert!(
        explained.contains(r#""cause":"given""#) && explained.contains("/libc.so.6"),
        "{explained}"
    );
    let same = work.join("same").canonicalize().unwrap();
    let mut both = [fs::read_to_string(&same).unwrap(), unsaved(&ran, &same)];
    both.sort();
    assert_eq!(both, ["1\n", "2\n"]);
}
