//! Tests of the disk space that native jobs leave in use: packed software, and saved outputs.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, SystemTime};

use essaim_test_support::{Ran, World, noise, run, spawn, submitted};

use super::software::conda;
use super::{author, open_folder, private, text};

const GREET: [&str; 5] = ["env/bin/greet", "--", "{}", ":::", "a"];

fn cache(world: &World) -> PathBuf {
    world.dir.path().join("cache/essaim/software")
}

/// Returns the size of the cache in whole MiB.
fn cached_mib(world: &World) -> u64 {
    let entries = fs::read_dir(cache(world)).unwrap();
    entries.map(|entry| entry.unwrap().metadata().unwrap().len()).sum::<u64>() >> 20
}

/// Runs `essaim clean`, and returns the whole MiB that it has freed and kept of a kind of files.
fn cleaned_mib(clean: &mut Command, kind: &str) -> [u64; 2] {
    let lines = run(clean.arg("--json"), b"").well().values();
    let line = lines.iter().find(|line| line["kind"] == kind).unwrap();
    ["freed_bytes", "kept_bytes"].map(|field| line[field].as_u64().unwrap() >> 20)
}

#[test]
fn jobs_that_start_together_pack_their_software_once() {
    let world = private();
    let prefix = conda(&world);
    let greet = |home: &str| {
        let mut command = world.at(&world.dir.path().join(home), "run");
        command.args(["--json", "--native", "--cpus", "1"]).args(GREET);
        run(command.current_dir(world.dir.path()), b"").well()
    };
    let packers = || {
        let all: [Ran; 4] = std::thread::scope(|scope| {
            ["a", "b", "c", "d"]
                .map(|home| scope.spawn(move || greet(home)))
                .map(|job| job.join().unwrap())
        });
        all.iter().filter(|ran| ran.event("software")["new_bytes"] != 0).count()
    };
    assert_eq!((packers(), cached_mib(&world)), (1, 3));
    fs::write(prefix.join("share/more"), noise(2 << 20)).unwrap();
    assert_eq!((packers(), cached_mib(&world)), (1, 5));
}

#[test]
fn software_is_stored_once_whatever_travels_beside_it() {
    let world = private();
    conda(&world);
    for other in ["one", "two"] {
        open_folder(&world, other);
        run(author(&world, &[]).args(["--with", other]).args(GREET), b"").well();
        assert_eq!(cached_mib(&world), 3);
    }
}

#[test]
fn the_least_recently_used_software_leaves_a_full_cache() {
    let world = private();
    conda(&world);
    fs::create_dir_all(cache(&world)).unwrap();
    let plant = |name: &str, len: u64, hours: u64| {
        // The file is one hole, and takes no space.
        let file = File::create(cache(&world).join(name)).unwrap();
        file.set_len(len).unwrap();
        file.set_modified(SystemTime::now() - Duration::from_secs(hours * 3_600)).unwrap();
        file
    };
    let held = plant("layer-held", 1, 4);
    essaim_os::file::try_lock_shared(&held).unwrap();
    plant("layer-older", 8 << 30, 3);
    plant("layer-newer", 1, 2);
    run(author(&world, &[]).args(GREET), b"").well();
    let stay =
        ["layer-held", "layer-older", "layer-newer"].map(|name| cache(&world).join(name).exists());
    assert_eq!(stay, [true, false, true]);
}

#[test]
fn clean_frees_software_unless_a_job_in_any_home_needs_it() {
    let world = private();
    conda(&world);
    let clean = |options: &[&str]| cleaned_mib(world.bare("clean").args(options), "software");
    // Without a core, the job stays unfinished.
    let mut waiting = world.author("run");
    waiting.args(["--native", "--cpus", "0"]).args(GREET).current_dir(world.dir.path());
    let (process, events) = spawn(&mut waiting);
    let job = submitted(&events);
    assert_eq!(clean(&[]), [0, 3]);
    drop(process);
    assert_eq!(clean(&[]), [0, 3]);
    assert_eq!(text(run(world.author("attach").arg(job), b"")), "a hello hello\n");

    assert_eq!((clean(&["--dry-run"]), cached_mib(&world)), ([3, 0], 3));
    assert_eq!((clean(&[]), cached_mib(&world)), ([3, 0], 0));
    assert_eq!(text(run(author(&world, &[]).args(GREET), b"")), "a hello hello\n");
}

#[test]
fn the_summary_has_the_command_that_frees_large_outputs() {
    let world = private();
    let home = world.dir.path().join("author");
    for options in [&[][..], &["--home", home.to_str().unwrap()]] {
        let summary = |size: &str| {
            let mut command = world.bare("run");
            command.args(options).args([
                "--no-mdns",
                "--native",
                "--return",
                "out",
                "sh",
                "--",
                "-c",
            ]);
            command.args(["yes | head -c $0 >out", "{}", ":::", size]);
            run(command.current_dir(world.dir.path()), b"").well().stderr
        };
        assert!(!summary("2M").contains("essaim clean"));
        let summary = summary("65M");
        let (_, offer) = summary.split_once("`essaim clean ").expect(&summary);
        let words = offer.split('`').next().unwrap().split(' ');
        assert_eq!(cleaned_mib(world.bare("clean").args(words), "outputs"), [65, 0]);
        assert_eq!(fs::metadata(world.dir.path().join("out")).unwrap().len(), 65 << 20);
    }
}
