//! Nothing that a program has written is thrown away: it comes home, or the command fails and says where it is.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use essaim_test_support::{Process, Ran, Worker, process, run, spawn, until};

use super::hosts::on_each_host;
use super::pipeline::Pipeline;
use super::{author, fails, open_folder, private, sh, with_script, worker};

/// Program in WebAssembly that writes the file `/made`, and prints a line.
const WRITER: &str = r#"(module
 (import "wasi_snapshot_preview1" "path_open" (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
 (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
 (memory (export "memory") 1) (data (i32.const 0) "\20\00\00\00\05") (data (i32.const 32) "done\nmade")
 (func (export "_start")
  (drop (call $open (i32.const 3) (i32.const 0) (i32.const 37) (i32.const 4) (i32.const 1) (i64.const 64) (i64.const 0) (i32.const 0) (i32.const 16)))
  (drop (call $write (i32.load (i32.const 16)) (i32.const 0) (i32.const 1) (i32.const 8)))
  (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#;

/// Returns the content of the file that a failed command has kept instead of saving it at `path`.
#[track_caller]
pub(super) fn unsaved(ran: &Ran, path: &Path) -> String {
    fs::read_to_string(format!("{}{}", kept_folder(ran), path.display())).unwrap()
}

#[track_caller]
fn kept_folder(ran: &Ran) -> &str {
    fails(ran, &["none of its changes was made", "is kept in "]);
    let (_, rest) = ran.stderr.split_once("is kept in ").unwrap();
    rest.split(['\n', '\\', '"']).next().unwrap()
}

fn mode(path: PathBuf) -> u32 {
    path.metadata().unwrap().mode() & 0o777
}

#[test]
fn a_file_that_is_moved_to_where_it_cannot_come_home_stays_on_each_host() {
    on_each_host(|pipeline| {
        let [home, work] = ["ada", "ada/work"].map(|name| open_folder(&pipeline.world, name));
        let home = home.canonicalize().unwrap();
        let places =
            [("~", ""), ("..", ""), ("~/.attic", ".attic"), ("~/.cache/attic", ".cache/attic")];
        for (place, kept) in places {
            fs::write(work.join("thesis"), "the only copy").unwrap();
            // The line itself names no place.
            fs::write(work.join("job.sh"), format!("mkdir -p {place}; mv $1 {place}/; : >moved"))
                .unwrap();
            let mut command = pipeline.job(&[]);
            command.current_dir(&work).env("HOME", &home);
            let ran = run(command.args(["sh", "--", "job.sh", "{}", ":::", "thesis"]), b"");
            assert!(work.join("thesis").exists() && !work.join("moved").exists(), "{place}");
            run(std::process::Command::new("sh").arg(format!("{}.sh", kept_folder(&ran))), b"")
                .well();
            let moved = home.join(kept).join("thesis");
            assert_eq!(fs::read_to_string(&moved).unwrap(), "the only copy", "{place}");
            [moved, work.join("moved")].iter().for_each(|file| fs::remove_file(file).unwrap());
        }
    });
}

#[test]
fn a_file_that_is_packed_into_a_cache_and_then_removed_stays_on_each_host() {
    on_each_host(|pipeline| {
        let [home, work] = ["ada", "ada/work"].map(|name| open_folder(&pipeline.world, name));
        let home = home.canonicalize().unwrap();
        for cache in ["attic", "matplotlib"] {
            fs::write(work.join("thesis"), "the only copy").unwrap();
            let script = format!("mkdir -p ~/.cache/{cache}; cat $1 >~/.cache/{cache}/it; rm $1");
            fs::write(work.join("job.sh"), script).unwrap();
            let mut command = pipeline.job(&[]);
            command.current_dir(&work).env("HOME", &home);
            let ran = run(command.args(["sh", "--", "job.sh", "{}", ":::", "thesis"]), b"");
            if cache == "attic" {
                assert_eq!(unsaved(&ran, &home.join(".cache/attic/it")), "the only copy");
            } else {
                ran.well();
            }
            assert_eq!(work.join("thesis").exists(), cache == "attic");
        }
    });
}

#[test]
fn the_logs_of_npm_stay_on_the_host() {
    on_each_host(|pipeline| {
        let home = open_folder(&pipeline.world, "ada");
        fs::write(
            pipeline.path("job.sh"),
            "mkdir -p ~/.npm/_logs; echo x | tee out ~/.npm/_logs/1",
        )
        .unwrap();
        let ran = run(pipeline.shell(&["--as-here"], "sh job.sh").env("HOME", &home), b"").well();
        assert_eq!((&*pipeline.read("out"), &*ran.stderr), ("x\n", ""));
        assert!(!home.join(".npm").exists());
    });
}

#[test]
fn the_place_that_a_refusal_names_can_be_served() {
    on_each_host(|pipeline| {
        let [home, work] = ["ada", "ada/work"].map(|name| open_folder(&pipeline.world, name));
        let home = home.canonicalize().unwrap();
        fs::write(work.join("job.sh"), "mkdir -p ~/.tool/own; echo $1 >~/.tool/own/state").unwrap();
        let with = |options: &[&str]| {
            let mut command = pipeline.job(&[]);
            command.current_dir(&work).env("HOME", &home).args(options);
            run(command.args(["sh", "--", "job.sh", "{}", ":::", "a"]), b"")
        };
        let place = home.join(".tool");
        fails(&with(&[]), &[&format!("add `--serve {}`", place.display())]);
        with(&["--serve", place.to_str().unwrap()]).well();
        assert_eq!(fs::read_to_string(place.join("own/state")).unwrap(), "a\n");
    });
}

#[test]
fn resume_runs_only_the_unfinished_chunks_of_a_job_with_a_view() {
    let world = private();
    let work = open_folder(&world, "work");
    let script = "echo $1 >>$1.log; if [ $1 = b ] && [ ! -e go ]; then sleep 999; fi";
    let line = |peer: &Worker, options: &[&str]| {
        let mut command = author(&world, &[peer]);
        command.current_dir(&work).args(["--as-here", "--timeout", "60s"]).args(options);
        with_script(&mut command, script, &["a", "b"]);
        command
    };
    let peer = worker(&world, &[]);
    let (mut job, _events) = spawn(&mut line(&peer, &[]));
    until("the first chunk has come home", || work.join("a.log").exists());
    process::signal(job.id(), "INT");
    job.wait().unwrap();
    drop(peer);
    fs::write(work.join("go"), "").unwrap();
    run(&mut line(&worker(&world, &[]), &["--resume"]), b"").well();
    let logs = ["a.log", "b.log"].map(|name| fs::read_to_string(work.join(name)).unwrap());
    assert_eq!(logs, ["a\n", "b\n"]);
}

#[test]
fn a_new_file_that_stays_in_the_folder_for_temporary_files_comes_home_on_each_host() {
    on_each_host(|pipeline| {
        let work = open_folder(&pipeline.world, "work");
        fs::write(work.join("thesis"), "the only copy").unwrap();
        let mut command = pipeline.job(&[]);
        let script = "to=$(mktemp -d); mv $1 $to; basename $to";
        let ran = run(with_script(command.current_dir(&work), script, &["thesis"]), b"").well();
        let folder = Path::new("/tmp").join(str::from_utf8(&ran.stdout).unwrap().trim());
        assert_eq!(fs::read_to_string(folder.join("thesis")).unwrap(), "the only copy");
        assert!(!work.join("thesis").exists());
        fs::remove_dir_all(folder).unwrap();
    });
}

#[test]
fn a_failed_step_leaves_its_files_as_in_a_shell() {
    let check = |pipeline: &Pipeline, options: &[&str]| {
        let ran =
            pipeline.run(options, "echo weights >model; mkdir logs; echo why >logs/it; exit 3");
        assert_eq!(ran.status, 3, "{}", ran.stderr);
        assert_eq!(["model", "logs/it"].map(|name| pipeline.read(name)), ["weights\n", "why\n"]);
        for (end, status) in [("exit 143", 143), ("exit 137", 137), ("kill -9 $$", 137)] {
            let ran = pipeline.run(options, &format!("echo '{end}' >model; {end}"));
            assert_eq!((ran.status, pipeline.read("model").trim()), (status, end));
        }
        let ran = pipeline.run(&[options, &["--out", "never"]].concat(), "echo better >model");
        fails(&ran, &["has not written `never`"]);
        assert_eq!(pipeline.read("model"), "better\n");
    };
    on_each_host(|pipeline| check(pipeline, &["--as-here"]));
    check(&Pipeline::new(1), &["--out", "model", "never"]);
}

#[test]
fn modes_survive_through_each_door() {
    let script = "mkdir -m 750 $1; cd $1; : >usual; for mode in 600 444 775 666; do : >$mode; chmod $mode $mode; done";
    let check = |folder: PathBuf| {
        let modes = ["", "600", "444", "775", "666"].map(|name| mode(folder.join(name)));
        assert_eq!(modes, [0o750, 0o600, 0o444, 0o775, 0o666], "{}", folder.display());
    };
    let world = private();
    let doors = [
        ("returned", &["--return", "{}"][..], "returned"),
        ("unnamed", &[], "unnamed"),
        ("apart", &["--results", "all", "--return", "."], "all/000000-apart/apart"),
    ];
    for (value, options, place) in doors {
        sh(&world, options, script, &[value]).well();
        check(world.dir.path().join(place));
    }
    let pipeline = Pipeline::new(1);
    pipeline.run(&["--out", "step"], &format!("set step; {script}")).well();
    check(pipeline.path("step"));
    pipeline.run(&["--out", "step/600"], "echo new >step/600").well();
    assert_eq!(mode(pipeline.path("step/600")), 0o600, "a private file stays so");
}

#[test]
fn files_in_a_chunks_own_folder_that_no_option_names_come_home_unless_a_place_is_taken() {
    let world = private();
    let peer = worker(&world, &[]);
    let folder = world.dir.path().canonicalize().unwrap();
    world.file("given", "");
    let job = |options: &[&str], script: &str| {
        let mut command = author(&world, &[&peer]);
        command.args(["--data", "renamed=given"]).args(options);
        run(with_script(&mut command, script, &["a", "b"]), b"")
    };
    let script = "echo $1 >$1.bam; echo index >$1.bai; ln -s $1.bam $1.link; mkdir $1.empty __pycache__; echo $1 >__pycache__/it";
    job(&["--return", "{}.bam"], script).well();
    assert!(folder.join("b.bai").is_file() && folder.join("b.link").is_symlink());
    assert!(folder.join("a.empty").is_dir() && !folder.join("__pycache__").exists());
    fs::write(folder.join("notes"), "mine").unwrap();
    let script = "echo $1; [ $1 = b ] || echo theirs >notes";
    let ran = job(&[], script);
    assert_eq!(
        (&*unsaved(&ran, &folder.join("notes")), &ran.stdout[..]),
        ("theirs\n", &b"a\nb\n"[..])
    );
    job(&["--discard"], script).well();
    assert_eq!(fs::read_to_string(folder.join("notes")).unwrap(), "mine");

    let pipeline = Pipeline::new(1);
    pipeline.run(&["--out", "a.o"], "echo 1 >a.o; echo 1 >a.d").well();
    let ran = pipeline.run(&["--in", "--out", "a.o"], "echo 2 >a.o; echo 2 >a.d");
    fails(&ran, &["a.d", "--serve"]);
    assert_eq!(["a.o", "a.d"].map(|name| pipeline.read(name)), ["1\n", "1\n"]);
}

#[test]
fn webassembly_that_leaves_a_file_fails_unless_that_is_saved_or_discarded() {
    let pipeline = Pipeline::new(0);
    fs::write(pipeline.path("write.wat"), WRITER).unwrap();
    let job = |options: &[&str]| {
        let mut command = pipeline.world.alone("run");
        run(
            command.current_dir(pipeline.path("")).args(options).args(["write.wat", ":::", "1"]),
            b"",
        )
    };
    assert_eq!(job(&["--discard"]).well().stdout, b"done\n");
    fails(&job(&[]), &["`/made`", "--discard"]);
    fails(&run(&mut pipeline.exec(&["--", "./write.wat"]), b""), &["`/made`", "--discard"]);
    job(&["--return", "made"]).well();
    assert_eq!(pipeline.read("made"), "done\n");
}

/// Script that prints its saved progress, saves more, and then goes on as its argument says.
fn training(then: &str) -> String {
    format!("mkdir -p ckpt; cat ckpt/n 2>/dev/null && exit; echo 1000 >ckpt/n; {then}")
}

/// True if a home folder has a whole checkpoint.
fn has_copy(home: &Path) -> bool {
    let entries = |folder: PathBuf| fs::read_dir(folder).into_iter().flatten().flatten();
    let mut chunks = entries(home.join("checkpoints")).flat_map(|job| entries(job.path()));
    chunks.any(|chunk| chunk.path().join("list").exists())
}

#[test]
fn the_checkpoint_of_a_step_comes_home_after_a_failure_and_after_ctrl_c() {
    let check = |pipeline: &Pipeline, options: &[&str]| {
        let continues = || {
            assert_eq!(
                pipeline.run(options, &training("")).well().stdout,
                b"1000\n",
                "{options:?}"
            );
            fs::remove_dir_all(pipeline.path("ckpt")).unwrap();
        };
        assert_eq!(pipeline.run(options, &training("exit 1")).status, 1);
        continues();
        let mut step = Process(pipeline.shell(options, &training("sleep 999")).spawn().unwrap());
        until("the author has a copy", || has_copy(&pipeline.home()));
        process::signal(step.0.id(), "INT");
        assert_eq!(step.0.wait().unwrap().code(), Some(130));
        assert!(!has_copy(&pipeline.home()));
        continues();
    };
    on_each_host(|pipeline| check(pipeline, &["--checkpoint", "ckpt", "--as-here"]));
    check(&Pipeline::new(1), &["--checkpoint", "ckpt"]);
}

#[test]
fn the_checkpoint_of_a_failed_chunk_comes_home() {
    for options in [&["--as-here"][..], &["--halt", "never"]] {
        let world = private();
        let peer = worker(&world, &[]);
        let work = open_folder(&world, "work");
        let mut command = author(&world, &[&peer]);
        command.current_dir(&work).args(["--checkpoint", "ckpt", "--retries", "0"]).args(options);
        let ran = run(with_script(&mut command, &training("exit 1"), &["a"]), b"");
        assert_eq!(ran.status, 1);
        assert_eq!(fs::read_to_string(work.join("ckpt/n")).unwrap(), "1000\n");
    }
}

#[test]
fn the_files_of_a_chunk_that_has_failed_for_good_come_home_or_are_kept() {
    let world = private();
    let peer = worker(&world, &[]);
    let work = open_folder(&world, "work").canonicalize().unwrap();
    let script = "head -c 3M /dev/zero >$1.big; echo weights >$1.model; [ $1 = good ]";
    for workers in [&[&peer][..], &[]] {
        for halt in ["never", "now,fail=1"] {
            let job = |options: &[&str]| {
                let mut command = author(&world, workers);
                command.current_dir(&work).args(["--halt", halt]).args(options);
                let ran = run(with_script(&mut command, script, &["bad"]), b"");
                assert_eq!(ran.status, 1);
                ran
            };
            let kept = job(&["--out-file", "{}.saved={}.model"]).event("remains")["path"].clone();
            let kept = format!("{}{}/bad.model", kept.as_str().unwrap(), work.display());
            assert_eq!(fs::read_to_string(kept).unwrap(), "weights\n");
            assert_eq!(fs::read_dir(&work).unwrap().count(), 0);
            job(&["--return", "{}.model"]);
            assert_eq!(fs::read_to_string(work.join("bad.model")).unwrap(), "weights\n");
            assert_eq!(work.join("bad.big").metadata().unwrap().len(), 3 << 20);
            ["bad.model", "bad.big"]
                .iter()
                .for_each(|name| fs::remove_file(work.join(name)).unwrap());
        }
    }
}

#[test]
fn an_interrupted_job_continues_with_its_checkpoint() {
    for (options, is_attached) in
        [(&["--as-here"][..], false), (&["--as-here"], true), (&["--discard"], false)]
    {
        let world = private();
        let work = open_folder(&world, "work");
        let script = "mkdir -p ckpt; if cat ckpt/n; then echo 2000 >ckpt/n; else echo 1000 >ckpt/n; sleep 999; fi";
        let line = |peer: &Worker| {
            let mut command = author(&world, &[peer]);
            command.current_dir(&work).args(["--checkpoint", "ckpt", "--timeout", "60s"]);
            with_script(command.args(options), script, &["a"]);
            command
        };
        let first = worker(&world, &[]);
        let (mut job, _events) = spawn(&mut line(&first));
        until("the author has a copy", || has_copy(&world.dir.path().join("author")));
        process::signal(job.id(), "INT");
        job.wait().unwrap();
        drop(first);
        let second = worker(&world, &[]);
        let mut again = line(&second);
        if options == ["--discard"] {
            again = author(&world, &[&second]);
            again.current_dir(&work).args(["--checkpoint", "ckpt", "--timeout", "60s"]);
            with_script(again.args(["--discard", "--resume"]), script, &["a"]);
        } else if is_attached {
            again = world.author("attach");
            again.args(["--cpus", "0", "--peer", &second.address]);
            again.arg(world.jobs(&world.dir.path().join("author"))[0]["job"].as_str().unwrap());
        }
        assert_eq!(run(&mut again, b"").well().stdout, b"1000\n", "{options:?}");
        let last = fs::read_to_string(work.join("ckpt/n")).ok();
        assert_eq!(last.as_deref(), (options != ["--discard"]).then_some("2000\n"));
    }
}
