//! Tests that equal bytes travel to a worker once, and lie there once, however jobs name them.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::PathBuf;
use std::process::Command;

use essaim_test_support::{Worker, World, guest, noise, run};

use super::pipeline::Pipeline;
use super::{author, open_folder, private, text, with_script};

const LEN: u64 = 9 << 20;
/// Script that prints the length of a file.
const COUNT: &str = "cat $1 | wc -c";

/// Worker, and a folder `model` with one large file and a small one.
struct Lab {
    worker: Worker,
    home: PathBuf,
    /// Result of [`Lab::bytes`] before the large file was sent.
    before: (u64, u64),
    world: World,
}

impl Lab {
    /// Starts the worker. `options` completes its command.
    fn new(options: impl FnOnce(&mut Command, &World)) -> Lab {
        let world = private();
        open_folder(&world, "model");
        world.file("model/notes", "small");
        let weights = world.file("model/weights", noise(LEN as usize));
        fs::set_permissions(weights, fs::Permissions::from_mode(0o644)).unwrap();
        let home = world.dir.path().join("worker");
        let mut join = world.at(&home, "join");
        options(join.arg("--native"), &world);
        Lab { worker: Worker::start(join), home, before: (0, 0), world }
    }

    fn run_native(&self, options: &[&str]) {
        let mut command = author(&self.world, &[&self.worker]);
        let ran = run(with_script(command.args(options), COUNT, &["model/weights"]), b"");
        assert_eq!(text(ran), format!("{LEN}\n"), "{options:?}");
    }

    /// Runs a program in WebAssembly that prints the small file. A worker fetches all data before that.
    fn run_wasm(&self, options: &[&str]) {
        let mut command = self.world.author("run");
        command.current_dir(self.world.dir.path()).args(["--no-cache", "--cpus", "0"]);
        command.args(["--peer", &self.worker.address]).args(options).arg(guest("cat"));
        assert_eq!(text(run(command.args([":::", "model/notes"]), b"")), "small", "{options:?}");
    }

    /// Returns the bytes that the worker has received, and those in its cache.
    fn bytes(&self) -> (u64, u64) {
        let mut status = self.world.bare("status");
        let status = run(status.arg("--json").arg("--home").arg(&self.home), b"").well();
        let status = &status.values()[0];
        let streams = status["traffic"]["streams"].as_object().unwrap().values();
        let received: u64 = streams.map(|count| count["received_bytes"].as_u64().unwrap()).sum();
        let files = fs::read_dir(self.home.join("blobs-2")).unwrap().flatten();
        (received, files.flat_map(|file| file.metadata()).map(|about| about.blocks() * 512).sum())
    }

    /// Checks that the worker has received the large file once, and that its cache has it once.
    #[track_caller]
    fn assert_once(&self, after: &[&str]) {
        let (received, stored) = self.bytes();
        let received = received - self.before.0;
        let stored = stored - self.before.1;
        assert_eq!(
            (received / LEN, stored / LEN),
            (1, 1),
            "{received} and {stored} after {after:?}"
        );
    }
}

#[test]
fn a_large_file_travels_and_lies_once_whichever_option_names_it() {
    let mut lab = Lab::new(|_, _| {});
    // The commands travel, too.
    let mut command = author(&lab.world, &[&lab.worker]);
    run(with_script(command.arg("--as-here"), COUNT, &["model/notes"]), b"").well();
    lab.before = lab.bytes();
    for options in [
        &["--discard", "--data", "model"][..],
        &["--data", "model/weights=model/weights"],
        &["--data", "model"],
        &["--in", "model"],
        &["--in", "{}"],
        &["--as-here"],
    ] {
        lab.run_native(options);
        lab.assert_once(options);
    }
    let many: Vec<String> = (0..20).map(|number| format!("--data={number}=model/notes")).collect();
    let single = ["--data=model/notes=model/notes", "--data=model/weights"];
    let many: Vec<&str> = many.iter().map(String::as_str).chain(single).collect();
    for options in [&single[..], &["--in", "model"], &["--data", "model"], &many] {
        lab.run_wasm(options);
        lab.assert_once(options);
    }
}

#[test]
fn a_cached_file_is_not_copied_again_from_a_shared_folder() {
    // A second copy would have room only in the place of the first.
    let lab = Lab::new(|join, world| {
        join.args(["--disk", "16MiB", "--shared-files"]).arg(world.dir.path().join("model"));
    });
    for options in [["--in", "model"], ["--in", "{}"], ["--data", "model"]] {
        lab.run_native(&[&options[..], &["--shared-files", "model"]].concat());
        lab.assert_once(&options);
    }
}

#[test]
fn a_program_reads_more_large_data_files_than_a_job_has_blobs() {
    let world = World::new("heavy");
    let mut names = Vec::new();
    for folder in ["essaim/tree", "model", &["long"; 60].join("/")] {
        open_folder(&world, &format!("all/{folder}"));
        for number in 0..if folder == "model" { 17 } else { 1 } {
            let name = format!("{folder}/{number}");
            let file = world.file(&format!("all/{name}"), &name);
            fs::File::options().write(true).open(file).unwrap().set_len(8 << 20).unwrap();
            names.push(name);
        }
    }
    let mut command = world.author("run");
    command.current_dir(world.dir.path().join("all")).args(["--cpus", "1"]);
    command.args(["--data", "essaim", "--data", "model", "--data", "long"]).arg(guest("cat"));
    let printed = run(command.arg(":::").args(&names), b"").well().stdout;
    assert_eq!(printed.len(), names.len() << 23);
    for (content, name) in printed.chunks(8 << 20).zip(&names) {
        assert!(content.starts_with(format!("{name}\0").as_bytes()), "{name}");
    }
}

#[test]
fn the_output_of_a_step_does_not_travel_back_to_the_worker_that_has_written_it() {
    let pipeline = Pipeline::new(1);
    let sent = || {
        let mut status = pipeline.world.bare("status");
        let status = run(status.arg("--json").arg("--home").arg(pipeline.home()), b"").well();
        status.values()[0]["traffic"]["streams"]["files"]["sent_bytes"].as_u64().unwrap()
    };
    let written = text(pipeline.run(&[], &format!("head -c {LEN} /dev/urandom | tee out | cksum")));
    let before = sent();
    assert_eq!(text(pipeline.run(&[], "cksum <out")), written);
    assert!(sent() - before < LEN / 9, "{} after {before}", sent());
}
