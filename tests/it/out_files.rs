//! Tests of programs that read their input from a file, and write files that the user wants. The
//! chunks run at a peer.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use essaim_test_support::{Ran, Worker, World, guest, refused, run, spawn, tell, wait_for};

use crate::jobs::kill_with_a_chunk;

/// Photos in a folder, the peer that works on them, and the author's home.
struct Photos {
    worker: Worker,
    folder: PathBuf,
    /// Names of the photos, without `.jpg`.
    names: Vec<String>,
    world: World,
}

/// Returns the content of a photo. It is longer than an output in a message.
fn photo(name: &str) -> Vec<u8> {
    name.repeat(3_000).into_bytes()
}

impl Photos {
    /// Creates two photos.
    fn new(name: &str) -> Photos {
        Photos::with(name, vec!["bee".to_owned(), "ant".to_owned()])
    }

    /// Creates `count` photos, whose names are numbers.
    fn many(name: &str, count: usize) -> Photos {
        Photos::with(name, (0..count).map(|number| number.to_string()).collect())
    }

    fn with(name: &str, names: Vec<String>) -> Photos {
        let world = World::new(name);
        let worker = Worker::start(world.at(&world.dir.path().join("worker"), "join"));
        let folder = world.dir.path().join("work");
        fs::create_dir_all(folder.join("photos")).unwrap();
        for name in &names {
            fs::write(folder.join(format!("photos/{name}.jpg")), photo(name)).unwrap();
        }
        Photos { worker, folder, names, world }
    }

    /// Starts the killed worker again, with the given number of cores.
    fn restart(&mut self, cores: u16) {
        let join = self.world.at(&self.world.dir.path().join("worker"), "join");
        self.worker = Worker::with_cores(join, cores);
    }

    /// Returns a command of the author that runs in the given folder.
    fn verb(&self, verb: &str, folder: &Path) -> Command {
        let mut command = self.world.at(&self.world.dir.path().join("author"), verb);
        command.current_dir(folder);
        command
    }

    /// Returns a command that copies each photo to `/tmp/copy`, with the given options.
    fn copy(&self, options: &[&str]) -> Command {
        let mut command = self.verb("run", &self.folder);
        command.args(["--cpus", "0", "--trust", "own", "--peer", &self.worker.address]);
        command.args(options).args(["--discard", "--per-file"]).arg(guest("copy"));
        command.args(self.names.iter().map(|name| format!("photos/{name}.jpg")));
        command.args(["--", "{}", "/tmp/copy"]);
        command
    }

    fn copies(&self, options: &[&str]) -> Ran {
        run(&mut self.copy(options), b"").well()
    }
}

/// Returns the paths and contents of all files in a folder and in the folders below, sorted by
/// path.
fn files(folder: &Path) -> Vec<(String, Vec<u8>)> {
    let mut files = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(next) = folders.pop() {
        for entry in fs::read_dir(next).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else {
                let name = path.strip_prefix(folder).unwrap().to_str().unwrap();
                let name = essaim_os::file::with_slashes(name).into_owned();
                files.push((name, fs::read(path).unwrap()));
            }
        }
    }
    files.sort();
    files
}

fn both(bee: &str, ant: &str) -> Vec<(String, Vec<u8>)> {
    let mut files = vec![(bee.to_owned(), photo("bee")), (ant.to_owned(), photo("ant"))];
    files.sort();
    files
}

#[test]
fn the_files_that_a_program_writes_get_the_names_that_the_user_has_chosen() {
    let photos = Photos::new("out-files");
    let options = ["--json", "--out-file", "small/{/.}.png=/tmp/copy"];
    let ran = photos.copies(&options);
    assert_eq!(ran.stdout, b"");
    let small = photos.folder.join("small");
    assert_eq!(files(&small), both("bee.png", "ant.png"));

    // Later, the files come from the author's disk.
    fs::remove_dir_all(&small).unwrap();
    assert_eq!(photos.copies(&options).event("reused")["reused"], 2);
    assert_eq!(files(&small), both("bee.png", "ant.png"));
    let other = photos.world.dir.path().join("other");
    fs::create_dir(&other).unwrap();
    let job = ran.event("submitted")["job"].as_str().unwrap().to_owned();
    let again = photos.copies(&options).event("submitted")["job"].as_str().unwrap().to_owned();
    assert_ne!(job, again);
    run(photos.verb("results", &other).arg(again), b"").well();
    assert_eq!(files(&other), both("small/bee.png", "small/ant.png"));
}

#[test]
fn all_files_in_a_folder_are_saved() {
    let photos = Photos::new("collect");
    photos.copies(&["--collect", "all/{#}=/tmp"]);
    assert_eq!(files(&photos.folder.join("all")), both("1/copy", "2/copy"));
    // The input is in the root folder, too, but the program has not written it.
    photos.copies(&["--collect", "{/}=/"]);
    assert_eq!(files(&photos.folder.join("bee.jpg")), [("tmp/copy".to_owned(), photo("bee"))]);
}

#[test]
fn no_file_of_an_output_is_older_than_another() {
    let person = essaim_test_support::saved::Person::new();
    person.save("data", essaim_test_support::noise(20 << 20));
    person.told("--out-file index=/copy --out-file late=/data --per-file @copy data -- {} /copy");
    let time = |name| person.0.dir.path().join(name).metadata().unwrap().modified().unwrap();
    assert_eq!(time("index"), time("late"));
}

#[test]
fn results_have_a_folder_with_the_files_of_each_chunk() {
    let photos = Photos::new("results-files");
    // The folders take the places of files that an earlier job has left.
    photos.copies(&["--results", "results"]);
    photos.copies(&["--results", "results", "--out-file", "/tmp/copy"]);
    let found = files(&photos.folder.join("results"));
    let stderr = |name: &str| (format!("{name}.stderr"), b"copied\n".to_vec());
    let mut expected = both("000000-bee.jpg/tmp/copy", "000001-ant.jpg/tmp/copy");
    expected.extend([stderr("000000-bee.jpg"), stderr("000001-ant.jpg")]);
    expected.sort();
    assert_eq!(found, expected);
}

#[test]
fn a_detached_job_saves_its_files_when_its_author_returns() {
    let photos = Photos::new("detached-files");
    let ran = photos.copies(&["--detach", "--out-file", "small/{/}=/tmp/copy"]);
    assert!(!photos.folder.join("small").exists());
    let job = String::from_utf8(ran.stdout).unwrap();
    let mut attach = photos.verb("attach", &photos.folder);
    run(attach.args(["--cpus", "0", "--peer", &photos.worker.address, job.trim()]), b"").well();
    assert_eq!(files(&photos.folder.join("small")), both("bee.jpg", "ant.jpg"));
}

#[test]
fn files_named_after_the_input_need_folders_on_another_machine() {
    let photos = Photos::many("other-machine", 64);
    // The peer works on the photos for longer than the author needs to hand the job over.
    let mut detach = photos.copy(&["--detach", "--out-file", "small/{/}=/tmp/copy"]);
    let ran = run(detach.arg("slowly"), b"").well();
    let job = String::from_utf8(ran.stdout).unwrap();
    let dir = photos.world.dir.path();
    let attach = |options: &[&str]| {
        let mut attach = photos.world.at(&dir.join("other"), "attach");
        attach.args(["--cpus", "0", "--peer", &photos.worker.address]).args(options);
        attach.arg("--key").arg(dir.join("author/author.key")).arg(job.trim());
        attach.current_dir(&photos.folder);
        attach
    };
    refused(&mut attach(&[]), 1, &["not known on this machine", "--results DIR"]);
    // The job is still there.
    run(&mut attach(&["--results", "results"]), b"").well();
    for (at, name) in photos.names.iter().enumerate() {
        let copy = photos.folder.join(format!("results/{at:06}/tmp/copy"));
        assert_eq!(fs::read(copy).unwrap(), photo(name));
    }
}

#[test]
fn a_job_stays_until_there_is_a_place_for_its_files() {
    let photos = Photos::new("in-the-way");
    let place = photos.folder.join("results/000001-ant.jpg");
    fs::create_dir_all(&place).unwrap();
    let words = ["ant.jpg is there already", "then `essaim attach"];
    refused(&mut photos.copy(&["--results", "results"]), 1, &words);
    fs::remove_dir(&place).unwrap();
    let job = photos.world.jobs(&photos.world.dir.path().join("author"))[0]["job"].clone();
    let mut attach = photos.verb("attach", &photos.folder);
    attach.args(["--cpus", "0", "--peer", &photos.worker.address, "--results", "results"]);
    run(attach.arg(job.as_str().unwrap()), b"").well();
    assert!(place.is_file());
}

#[test]
fn files_are_the_same_on_one_and_two_cores_after_a_restart_and_from_the_cache() {
    let mut photos = Photos::many("same-files", 16);
    let cases: [(u16, &[&str], u64); 3] = [(1, &["--no-cache"], 0), (2, &[], 0), (1, &[], 16)];
    let mut first = Vec::new();
    for (case, (cores, options, reused)) in cases.into_iter().enumerate() {
        photos.worker.kill();
        photos.restart(cores);
        let folder = format!("results{case}");
        let options = [options, &["--json", "--results", &folder, "--collect", "/"]].concat();
        let ran = photos.copies(&options);
        assert_eq!(ran.event("done")["reused"], reused, "{cores} cores, {options:?}");
        let found = files(&photos.folder.join(&folder));
        if case == 0 {
            assert_eq!(found.len(), 32, "a copy and a text on standard error for each photo");
            first = found;
        } else {
            assert!(found == first, "{cores} cores, {options:?}");
        }
    }
}

#[test]
#[cfg(linux)]
fn no_file_is_lost_or_written_twice_if_a_worker_is_killed() {
    let mut photos = Photos::many("killed-files", 60);
    let home = photos.world.dir.path().join("other");
    let mut join = photos.world.at(&home, "join");
    join.args(["--peer", &photos.worker.address]);
    let other = Worker::start(join);
    // The other worker could end the job before the author has noticed the loss.
    tell(&photos.world, "pause", &home);
    let to = ["--joblog", "log", "--out-file", "small/{/}=/tmp/copy"];
    let options = [&["--json", "--peer", &other.address][..], &to].concat();
    let (mut child, events) = spawn(photos.copy(&options).arg("for a while").stdout(Stdio::null()));
    let killed = photos.worker.peer.clone();
    wait_for(&events, "submitted");
    kill_with_a_chunk(&photos.world, &mut photos.worker);
    wait_for(&events, "lost");
    tell(&photos.world, "resume", &home);
    let done = wait_for(&events, "done");
    assert!(child.wait().unwrap().success());
    assert_eq!(done["lost"][0]["peer"], killed, "{done}");

    let mut whole: Vec<_> =
        photos.names.iter().map(|name| (format!("{name}.jpg"), photo(name))).collect();
    whole.sort();
    assert!(files(&photos.folder.join("small")) == whole, "a file is missing or incomplete");
    let log = fs::read_to_string(photos.folder.join("log")).unwrap();
    assert_eq!(log.lines().count(), 61, "a heading, and one line for each photo: {log}");
}

#[test]
fn a_missing_file_is_a_failure_that_names_the_others() {
    let photos = Photos::new("no-file");
    let words = ["has not written the file `/tmp/cpoy`, but `/tmp/copy`", "copied", "--out-file"];
    refused(&mut photos.copy(&["--out-file", "small/{/}=/tmp/cpoy"]), 1, &words);
    assert!(!photos.folder.join("small").exists());
}

#[test]
fn files_without_a_place_of_their_own_are_refused_before_anything_is_run() {
    let photos = Photos::new("no-place");
    let cases: [(&[&str], [&str; 2]); 6] = [
        (&["--out-file", "one=/tmp/copy"], ["written twice", "{#}"]),
        (&["--out-file", "{}=/tmp/copy"], ["would replace it", "another folder"]),
        (&["--out-file", "/tmp/copy"], ["no place", "--results DIR"]),
        (&["--out-file", "a=/tmp/copy", "--results", "b"], ["two places", "--results DIR"]),
        (&["--out-file", "{2}=/tmp/copy"], ["`{2}`", "first value"]),
        (&["--out-file", "small/=/tmp/copy"], ["slash", "--collect"]),
    ];
    for (options, words) in cases {
        refused(&mut photos.copy(options), 2, &words);
    }
}

#[test]
fn what_a_program_writes_to_standard_error_is_shown_on_request() {
    let photos = Photos::new("stderr");
    let quiet = photos.copies(&["--out-file", "a/{/}=/tmp/copy"]);
    assert!(!quiet.stderr.contains("copied"), "{}", quiet.stderr);
    let verbose = photos.copies(&["-v", "--no-cache", "--out-file", "a/{/}=/tmp/copy"]);
    for line in ["bee.jpg\tcopied", "ant.jpg\tcopied"] {
        assert!(verbose.stderr.lines().any(|found| found == line), "{}", verbose.stderr);
    }
    // Without any output, its standard error may tell why.
    let lost = photos.copies(&[]);
    let words = ["has printed nothing", "| copied"];
    assert!(words.iter().all(|word| lost.stderr.contains(word)), "{}", lost.stderr);

    let ran = photos.copies(&["--json", "--out-file", "a/{/}=/tmp/copy"]);
    let job = ran.event("submitted")["job"].as_str().unwrap().to_owned();
    let explained = run(photos.verb("explain", &photos.folder).args([&job, "1"]), b"").well();
    let explained = String::from_utf8(explained.stdout).unwrap();
    let words = ["chunk 1 (ant.jpg) is done", "| copied"];
    assert!(words.iter().all(|word| explained.contains(word)), "{explained}");
}
