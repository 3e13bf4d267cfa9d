//! Tests of the disk space that native jobs leave in use: packed software, and saved outputs.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, SystemTime};

use essaim_test_support::{World, run};

use super::software::conda;
use super::{open_folder, private, text, worker};

/// Detaches a job with the environment of [`conda`] from a home, and returns its name.
fn detach(world: &World, home: &str, peer: &str) -> String {
    let mut command = world.at(&world.dir.path().join(home), "run");
    command.args(["--json", "--native", "--detach", "--cpus", "0", "--peer", peer]);
    command.args(["../env/bin/greet", "--", "{}", ":::", "a"]);
    let ran = run(command.current_dir(open_folder(world, "work")), b"").well();
    ran.event("submitted")["job"].as_str().unwrap().to_owned()
}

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
    conda(&world);
    let peer = worker(&world, &[]);
    let address = &peer.address;
    std::thread::scope(|scope| {
        for home in &["a", "b", "c"] {
            scope.spawn(|| detach(&world, home, address));
        }
    });
    let together = cached_mib(&world);
    fs::remove_dir_all(cache(&world)).unwrap();
    detach(&world, "d", address);
    assert!(together >= 3 && together == cached_mib(&world), "{together}");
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
    let held = plant("part-held", 1, 4);
    essaim_os::file::try_lock_shared(&held).unwrap();
    plant("part-older", 8 << 30, 3);
    plant("part-newer", 1, 2);
    detach(&world, "author", &worker(&world, &[]).address);
    let stay =
        ["part-held", "part-older", "part-newer"].map(|name| cache(&world).join(name).exists());
    assert_eq!(stay, [true, false, true]);
}

#[test]
fn clean_frees_software_unless_a_job_in_any_home_needs_it() {
    let world = private();
    conda(&world);
    let peer = worker(&world, &[]);
    let clean = |options: &[&str]| cleaned_mib(world.bare("clean").args(options), "software");
    let job = detach(&world, "author", &peer.address);
    let packed = cached_mib(&world);
    assert!(packed >= 3);
    assert_eq!(clean(&[]), [0, packed]);
    let mut attach = world.author("attach");
    assert_eq!(text(run(attach.args(["--peer", &peer.address, &job]), b"")), "a hello hello\n");

    assert_eq!((clean(&["--dry-run"]), cached_mib(&world)), ([packed, 0], packed));
    assert_eq!((clean(&[]), cached_mib(&world)), ([packed, 0], 0));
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
                "--out-file",
                "out=made",
                "sh",
                "--",
                "-c",
            ]);
            command.args(["yes | head -c $0 >made", "{}", ":::", size]);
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
