//! Chunks that get the files of their author on demand. A shell in a copy of the project is the oracle.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use essaim_test_support::native::{author, fails, open_folder, private};
use essaim_test_support::{Process, Worker, in_shell, noise, process, run, until};

use super::homecoming::unsaved;
use super::hosts::{Part, has_hosts, on_each_host};
use super::machines::on_each_machine;
use super::pipeline::Pipeline;
use super::{logged, long_time, sleeping, text, with_script};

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
    command.current_dir(&ours).envs([("GREETING", "hello"), ("LC_ALL", "C")]);
    let values: Vec<&str> = values.iter().map(String::as_str).collect();
    let ran = run(with_script(&mut command, r#"eval "$1""#, &values), b"").well();
    assert_eq!(String::from_utf8_lossy(&ran.stdout), expected, "{}", ran.stderr);
    for (number, script) in scripts.iter().enumerate() {
        let [ours, theirs] = [&ours, &theirs].map(|root| root.join(number.to_string()));
        assert_eq!(state(&ours, &ours), state(&theirs, &theirs), "{script}\n{}", ran.stderr);
    }
}

#[test]
fn commands_leave_the_files_that_they_leave_in_a_shell_on_each_machine() {
    on_each_machine(|machine| {
        compare(machine.world.dir.path(), machine.owner, machine.own_job());
    });
}

#[test]
fn commands_leave_the_files_that_they_leave_in_a_shell_on_each_host() {
    on_each_host(|pipeline| compare(&pipeline.path(""), 0, pipeline.job(&[])));
}

#[test]
fn commands_leave_the_files_that_they_leave_in_a_shell_on_a_lender_that_is_root() {
    if !has_hosts() {
        return;
    }
    // Root has a mount, namespaces without FUSE, or neither.
    for line in [
        r#"exec "$@""#,
        r#"exec unshare --mount sh -c 'mount --bind /dev/null /dev/fuse; exec "$@"' sh "$@""#,
        r#"exec setpriv --bounding-set=-sys_admin --inh-caps=-sys_admin "$@""#,
    ] {
        let world = private();
        let worker = Worker::start(in_shell(line, world.alone("join").arg("--native")));
        let mut command = author(&world, &[&worker]);
        command.arg("--as-here");
        compare(world.dir.path(), 0, command);
    }
}

#[test]
fn on_its_authors_machine_a_command_has_the_real_files_and_no_confinement() {
    on_each_machine(|machine| {
        let work = open_folder(&machine.world, "work");
        let far = machine.own_file("far");
        let script = "cat far-link; echo; stat -Lc %i far-link; id -u; grep -E 'Seccomp:|TracerPid' /proc/self/status";
        symlink(&far, work.join("far-link")).unwrap();
        let mut command = machine.own_job();
        let ran = run(with_script(command.current_dir(&work), script, &["a"]), b"");
        let mut shell = Command::new("env");
        shell.args(&machine.prefix).args(["sh", "-c", script]).current_dir(&work);
        assert_eq!(text(ran), text(run(&mut shell, b"")));
    });
}

#[test]
fn a_chunk_that_has_begun_on_its_authors_machine_is_not_started_again_unasked() {
    let world = private();
    let work = open_folder(&world, "work");
    let mut command = author(&world, &[]);
    command.current_dir(&work).arg("--as-here");
    // Elsewhere, the end of the sandbox process is no fault of the chunk's.
    let ran = run(with_script(&mut command, "echo $1 >>log; kill -9 $PPID", &["a"]), b"");
    assert_eq!((ran.status, logged(&work).len()), (1, 1), "{}", ran.stderr);
}

#[test]
fn a_step_has_the_paths_and_the_software_of_its_author() {
    on_each_host(|pipeline| {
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
        let path = format!(
            "{}:{}:/usr/bin:/bin",
            beside("tools/bin").display(),
            beside("client/bin").display()
        );
        let ran = run(pipeline.shell(&["--as-here"], &script).env("PATH", path), b"").well();
        let expected = format!("table\nref\nindex\n{}\n", beside("work").display());
        assert_eq!(
            (String::from_utf8_lossy(&ran.stdout), &*ran.stderr),
            (expected.as_str().into(), "")
        );
        assert_eq!(fs::read_to_string(beside("data/out.txt")).unwrap(), expected);
        for tool in ["~/tools/bin/tool", "$HOME/tools/bin/tool"] {
            let mut step = pipeline.shell(&["--as-here"], &format!("{tool} ~/data/ref"));
            assert_eq!(text(run(step.env("HOME", beside("")), b"")), expected);
        }
    });
}

#[test]
fn without_cores_here_a_step_that_needs_more_than_is_served_fails_by_name() {
    on_each_host(|pipeline| {
        fs::write(pipeline.path(".env"), "secret").unwrap();
        fs::write(pipeline.path("../diary"), "private").unwrap();
        let step = |script: &str, words: &[&str]| {
            fs::write(pipeline.path("job.sh"), script).unwrap();
            run(&mut pipeline.exec(&[words, &["--as-here", "--", "sh", "job.sh"]].concat()), b"")
        };
        for (script, path) in [
            ("cat .env", ".env"),
            ("cat ../diary", "/diary"),
            (": >../stray", "/stray"),
            (": >/usr/stray", "/usr/stray"),
        ] {
            let ran = step(&format!(": >made; {script}; true"), &[]);
            fails(&ran, &[path, "cannot run on this machine instead", "hint: "]);
            assert_eq!((ran.status, &ran.stdout[..]), (125, &b""[..]));
            assert!(!pipeline.path("../stray").exists() && !pipeline.path("made").exists());
        }
        assert_eq!(
            step("cat .env ../diary", &["--serve", ".env", "--serve", "../diary"]).stdout,
            b"secretprivate"
        );
    });
}

#[test]
fn a_later_step_sees_each_edit_and_nothing_of_a_rejected_step() {
    on_each_host(|pipeline| {
        fs::write(pipeline.path("a"), "one").unwrap();
        fs::create_dir(pipeline.path("old")).unwrap();
        fs::write(pipeline.path("old/b"), "").unwrap();
        let look =
            || text(pipeline.run(&["--as-here"], "cat a; find . -mindepth 1 | sort | xargs"));
        assert_eq!(look(), "one./a ./old ./old/b\n");
        fs::write(pipeline.path("a"), "two").unwrap();
        fs::remove_dir_all(pipeline.path("old")).unwrap();
        fs::write(pipeline.path("old"), "").unwrap();
        assert_eq!(look(), "two./a ./old\n");
        fails(
            &pipeline.run(&["--as-here"], "echo x | tee a new; cd /usr; : >stray"),
            &["/usr/stray"],
        );
        assert_eq!(look(), "two./a ./old\n");
    });
}

#[test]
fn what_a_step_appends_is_added_to_the_file_as_it_is_now() {
    on_each_host(|pipeline| {
        fs::write(pipeline.path("log"), "first\n").unwrap();
        let time = long_time(78);
        let mut step =
            pipeline.shell(&["--as-here"], &format!("echo theirs >>log; sleep {time}; :"));
        let mut step = Process(step.spawn().unwrap());
        until("the step waits", || sleeping(&time).count() == 1);
        fs::write(pipeline.path("log"), "first\nmine\n").unwrap();
        sleeping(&time).for_each(|sleeper| _ = process::signal(sleeper, "KILL"));
        assert!(step.0.wait().unwrap().success());
        assert_eq!(pipeline.read("log"), "first\nmine\ntheirs\n");
    });
}

#[test]
fn the_drafts_of_a_killed_node_go_with_the_next_command() {
    let pipeline = Pipeline::new(1);
    pipeline.run(&["--as-here"], "true").well();
    // The lock keeps the step from giving its drafts their names.
    let turn = File::create(pipeline.home().join("views/turn")).unwrap();
    turn.lock().unwrap();
    let mut step = Process(pipeline.shell(&["--as-here"], "echo new >out").spawn().unwrap());
    until("the step has written a draft", || !pipeline.names().is_empty());
    pipeline.run(&["--as-here"], "true").well();
    assert!(pipeline.names()[0].starts_with(".essaim-"));
    pipeline.nodes().into_iter().for_each(|node| _ = process::signal(node, "KILL"));
    assert!(!step.0.wait().unwrap().success());
    pipeline.run(&["--as-here"], "true").well();
    assert_eq!(pipeline.names(), [""; 0]);
}

#[test]
fn a_full_disk_of_the_worker_fails_a_step_that_ignores_it() {
    if !has_hosts() {
        return;
    }
    for systems in [&[][..], &["no-namespaces"]] {
        let small = "mount -t tmpfs -o size=32m none scratch";
        let pipeline = Pipeline::behind(Part::Lender, systems, small);
        fails(&pipeline.run(&["--as-here"], "head -c 33M /dev/zero >z; true"), &["disk", "hint: "]);
        assert_eq!(pipeline.names(), [""; 0]);
    }
}

#[test]
fn an_edit_of_a_file_that_a_step_has_read_is_never_overwritten() {
    on_each_host(|pipeline| {
        let edited = |script: &str| {
            fs::write(pipeline.path("a"), noise(2_000_000)).unwrap();
            let time = long_time(77);
            let script = format!("cksum a; sleep {time}; {script}");
            std::thread::scope(|threads| {
                let mut command = pipeline.shell(&["--as-here"], &script);
                let step = threads.spawn(move || run(&mut command, b""));
                until("the step waits", || sleeping(&time).count() == 1);
                fs::write(pipeline.path("a"), "mine").unwrap();
                sleeping(&time).for_each(|sleeper| _ = process::signal(sleeper, "KILL"));
                step.join().unwrap()
            })
        };
        let theirs =
            unsaved(&edited("echo theirs >a"), &pipeline.path("a").canonicalize().unwrap());
        assert_eq!([pipeline.read("a"), theirs], ["mine", "theirs\n"]);
    });
}

#[test]
fn of_two_chunks_that_overwrite_one_file_the_last_one_wins() {
    on_each_host(|pipeline| {
        let mut command = pipeline.job(&[]);
        run(with_script(&mut command, "echo $1 >same", &["1", "2"]), b"").well();
        let explained = text(run(&mut pipeline.world.author("explain"), b""));
        assert!(
            explained.contains(r#""cause":"given""#) && explained.contains("/libc.so.6"),
            "{explained}"
        );
        assert!(["1\n", "2\n"].contains(&&*pipeline.read("same")));
    });
}
