//! Tests of chunks that get several files, and return them under their own paths.

use std::fs::{self, File};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::time::{Duration, UNIX_EPOCH};

use essaim_test_support::{guest, noise, run};

use super::{author, fails, open_folder, private, sh, text, with_script, worker};

#[test]
fn a_chunk_finds_its_own_files_and_the_common_ones_and_in_its_own_folder_no_others() {
    let world = private();
    let peer = worker(&world, &[]);
    open_folder(&world, "reads");
    world.file("ref", "R");
    for name in ["a_1", "a_2", "b_1", "b_2"] {
        world.file(&format!("reads/{name}"), name);
    }
    let files = ["--in", "reads/{}_1", "--in", "reads/{}_2", "--basefile", "ref"];
    for workers in [&[&peer][..], &[]] {
        let mut command = author(&world, workers);
        let script = "cat ref reads/*; echo";
        let ran = run(with_script(command.arg("--discard").args(files), script, &["a", "b"]), b"");
        assert_eq!(text(ran), "Ra_1a_2\nRb_1b_2\n");
        let script = "cat ref reads/$1_1 reads/$1_2; echo";
        let ran = run(with_script(author(&world, workers).args(files), script, &["a", "b"]), b"");
        assert_eq!(text(ran), "Ra_1a_2\nRb_1b_2\n");
    }
    fails(&sh(&world, &files, "true", &["a", "c"]), &["reads/c_1", "hint"]);
}

#[test]
fn per_file_gives_a_chunk_several_files() {
    let world = private();
    let names = ["a", "b", "c", "d"];
    for name in names {
        world.file(name, name);
    }
    let mut command = author(&world, &[]);
    command.args(["--per-file", "-N", "2", "cat"]).args(names).args(["--", "{2}", "{1}"]);
    assert_eq!(text(run(&mut command, b"")), "badc");
}

#[test]
fn files_are_transferred_and_returned_as_by_gnu_parallel() {
    let world = private();
    let peer = worker(&world, &[]);
    open_folder(&world, "in");
    let content = noise(200_000);
    world.file("in/a b.txt", &content);
    let mut command = author(&world, &[&peer]);
    command.args(["--trc", "{.}.out", "cp", "--", "{}", "{.}.out", ":::", "in/a b.txt"]);
    run(&mut command, b"").well();
    let mut command = world.author("run");
    command.current_dir(world.dir.path()).args(["--cpus", "0", "--peer", &peer.address]);
    command.args(["--transferfile", "{}", "--return", "{.}.copy"]).arg(guest("copy"));
    run(command.args(["--", "{}", "{.}.copy", ":::", "in/a b.txt"]), b"").well();
    for name in ["in/a b.out", "in/a b.copy"] {
        assert!(fs::read(world.dir.path().join(name)).unwrap() == content, "{name}");
    }
}

#[test]
fn a_folder_keeps_its_shape_there_and_back() {
    let world = private();
    let peer = worker(&world, &[]);
    let folder = open_folder(&world, "d");
    fs::create_dir(folder.join("empty")).unwrap();
    for (name, seconds) in [("new", 3_000), ("old", 1_000), ("tool", 2_000)] {
        let file = File::open(world.file(&format!("d/{name}"), "#!/bin/sh\necho ran")).unwrap();
        file.set_modified(UNIX_EPOCH + Duration::from_secs(seconds)).unwrap();
    }
    fs::set_permissions(folder.join("tool"), fs::Permissions::from_mode(0o755)).unwrap();
    symlink("tool", folder.join("link")).unwrap();
    let mut command = author(&world, &[&peer]);
    command.args(["--in", "{}", "--return", "back"]);
    let script = "$1/link; test ! -x $1/old && cp -a $1 back";
    assert_eq!(text(run(with_script(&mut command, script, &["d"]), b"")), "ran\n");
    let back = world.dir.path().join("back");
    let about = |name| fs::metadata(back.join(name)).unwrap();
    let times = ["old", "tool", "new"].map(|name| about(name).modified().unwrap());
    assert!(times[0] < times[1] && times[1] < times[2], "{times:?}");
    assert_eq!(["old", "tool"].map(|name| about(name).permissions().mode() & 0o100), [0, 0o100]);
    assert!(about("empty").is_dir());
    assert_eq!(fs::read_link(back.join("link")).unwrap().to_str(), Some("tool"));
}

#[test]
fn a_chunk_that_changes_its_files_changes_them_for_no_other() {
    let world = private();
    let peer = worker(&world, &[]);
    let files = ["own", "common"].map(|name| world.file(name, vec![b'a'; 100_000]));
    let script = "for f in own common; do head -c 1 $f; printf b 1<>$f; head -c 1 $f; done";
    for workers in [&[&peer][..], &[]] {
        let mut command = author(&world, workers);
        command.args(["--in", "{}", "--in", "common", "--discard"]);
        assert_eq!(text(run(with_script(&mut command, script, &["own"; 2]), b"")), "abababab");
    }
    assert!(files.iter().all(|file| fs::read(file).unwrap() == vec![b'a'; 100_000]));
}

#[test]
fn a_link_that_leads_out_of_a_returned_folder_becomes_a_file() {
    let world = private();
    let ran = sh(
        &world,
        &["--discard", "--return", "back"],
        "mkdir back; ln -s $1 back/link",
        &["/etc/passwd"],
    );
    ran.well();
    let copy = world.dir.path().join("back/link");
    assert!(!copy.is_symlink() && fs::read(copy).unwrap() == fs::read("/etc/passwd").unwrap());
}

#[test]
fn a_folder_is_returned_again_and_never_halfway() {
    let world = private();
    let mut command = world.alone("run");
    command.current_dir(world.dir.path()).args(["--native", "--discard", "--return", "d"]);
    with_script(&mut command, "mkdir d; echo 1 >d/b", &["1"]);
    run(&mut command, b"").well();
    run(&mut command, b"").well();
    for (options, script, words) in [
        (["--trc", "{}"], "echo 2 >d/a; echo 2 >d/b", "would replace it"),
        (["--return", "d"], "mkdir d; echo 2 >d/a; ln -s ../none d/up", "the link `d/up`"),
    ] {
        let mut command = world.alone("run");
        command.current_dir(world.dir.path()).args(["--native", "--discard"]).args(options);
        let ran = run(with_script(&mut command, script, &["d"]), b"");
        assert!(ran.stderr.contains(words), "{}", ran.stderr);
        assert!(!world.dir.path().join("d/a").exists());
    }
}

#[test]
fn a_collected_link_never_loses_its_target_in_silence() {
    let world = private();
    world.file("given", "content");
    let script = "ln -s given alias; ln -s /nowhere broken";
    let ran = sh(&world, &["--data", "given", "--collect", "all=."], script, &["x"]).well();
    assert_eq!(fs::read(world.dir.path().join("all/alias")).unwrap(), b"content");
    assert!(ran.stderr.contains("are lost: `broken`"), "{}", ran.stderr);
}

#[test]
fn an_output_that_exceeds_a_limit_on_files_names_it() {
    let world = private();
    for (script, limit) in [
        // Each link stands for a copy of the folder.
        (
            "mkdir f; (cd f; touch $(seq 300)); for n in $(seq 220); do ln -s ../f d/$n; done",
            "65534",
        ),
        ("cd d; for n in $(seq 70); do mkdir a; cd a; done; : >f", "64 parts"),
        (
            "n=$(printf %0250d 0); mkdir -p d/$(for i in $(seq 20); do printf $n/; done)",
            "4096 bytes",
        ),
    ] {
        let script = format!("mkdir d; {script}");
        fails(
            &sh(&world, &["--discard", "--return", "d", "--retries", "1"], &script, &["x"]),
            &[limit],
        );
    }
}

#[test]
fn absolute_paths_in_too_many_folders_name_that_limit() {
    let world = private();
    let mut command = author(&world, &[]);
    command.arg("--discard");
    for number in 0..257 {
        command.arg("--in").arg(open_folder(&world, &format!("{number}/data")));
    }
    fails(&run(with_script(&mut command, "true", &["x"]), b""), &["at most 256 folders"]);
}

#[test]
fn an_input_beside_data_counts_once() {
    let world = private();
    world.file("input", noise(1 << 20));
    world.file("model", "x");
    let mut command = world.alone("run");
    command.args("--native --dry-run --discard --data model --per-file cat input -- {}".split(' '));
    let ran = run(command.current_dir(world.dir.path()), b"").well();
    let said = String::from_utf8_lossy(&ran.stdout) + ran.stderr.as_str();
    assert!(said.contains("1.0 MiB") && !said.contains("2.0 MiB"), "{said}");
}
