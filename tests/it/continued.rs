//! Tests of jobs that are continued: by the same command, or by `essaim attach`, which writes where
//! the job was told to write.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use essaim_test_support::{
    Ran, Worker, World, guest, process, run, spawn, submitted, wait_for, with_signals,
};

/// Author with a folder for its commands, and another one.
struct Author {
    folder: PathBuf,
    elsewhere: PathBuf,
    world: World,
}

impl Author {
    fn new(name: &str) -> Author {
        let world = World::new(name);
        let [folder, elsewhere] = ["work", "elsewhere"].map(|name| world.dir.path().join(name));
        [&folder, &elsewhere].into_iter().for_each(|folder| fs::create_dir(folder).unwrap());
        for program in ["echo", "scribe"] {
            fs::copy(guest(program), folder.join(format!("{program}.wat"))).unwrap();
        }
        fs::write(folder.join("text"), "a line\n".repeat(5_000)).unwrap();
        Author { folder, elsewhere, world }
    }

    /// Returns the command `essaim VERB` in the user's default homes.
    fn verb(&self, verb: &str, words: &str) -> Command {
        let mut command = self.world.bare(verb);
        command.args(["--no-mdns", "--json"]).args(words.split_whitespace());
        command.current_dir(&self.folder);
        command
    }

    /// Runs a command without cores until it has a job, and presses Ctrl-C. Returns the job.
    #[track_caller]
    fn interrupts(&self, words: &str) -> String {
        let command = self.verb("run", &format!("--cpus 0 {words}"));
        let mut command = with_signals("--default-signal=INT", &command);
        let text = fs::File::open(self.folder.join("text")).unwrap();
        let (mut child, events) = spawn(command.current_dir(&self.folder).stdin(text));
        let job = submitted(&events);
        assert!(process::signal(child.id(), "INT"));
        assert!(!child.wait().unwrap().success());
        job
    }

    fn runs(&self, words: &str) -> Ran {
        run(&mut self.verb("run", words), b"").well()
    }

    fn attaches(&self, job: &str, words: &str) -> Ran {
        run(self.verb("attach", words).arg(job).current_dir(&self.elsewhere), b"").well()
    }

    fn unfinished(&self) -> usize {
        run(&mut self.verb("jobs", ""), b"").well().unfinished_jobs().len()
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.folder.join(name)).unwrap()
    }
}

#[test]
fn the_same_command_continues_its_job() {
    for words in ["echo.wat ::: a b", "echo.wat text", "--no-cache echo.wat text", "echo.wat"] {
        let author = Author::new("same");
        let first = author.interrupts(words);
        assert_eq!(author.interrupts(words), first, "{words}");
        assert_eq!(author.unfinished(), 1);
        let text = fs::File::open(author.folder.join("text")).unwrap();
        let ran = Ran::from(author.verb("run", words).stdin(text).output().unwrap()).well();
        let resumed = ran.event("resumed");
        assert_eq!((&resumed["job"], &resumed["again"]), (&first.into(), &true.into()), "{words}");
        let printed = String::from_utf8(ran.stdout).unwrap();
        assert!(printed == "a\nb\n" || printed.matches("a line\n").count() == 5_000, "{words}");
        assert_eq!(author.unfinished(), 0);
    }
}

#[test]
fn other_work_and_other_options_get_a_job_of_their_own() {
    let author = Author::new("differs");
    let first = author.interrupts("--lines 1000 echo.wat text");
    fs::copy(author.folder.join("text"), author.folder.join("copy")).unwrap();
    for words in [
        "--no-cache echo.wat text",
        "--halt never echo.wat text",
        "--timeout 2m echo.wat text",
        "echo.wat copy",
    ] {
        let ran = author.runs(&format!("--lines 1000 {words}"));
        assert_ne!(ran.event("submitted")["job"], first, "{words}");
    }
    fs::write(author.folder.join("text"), author.read("text").replacen('a', "b", 1)).unwrap();
    let (_child, events) =
        spawn(author.verb("run", "--cpus 0 --lines 1000 echo.wat text").stdout(Stdio::null()));
    assert_ne!(submitted(&events), first);
    assert_eq!(wait_for(&events, "not-continued")["job"], first);
}

#[test]
fn a_followed_job_is_left_alone_and_is_found_later_in_any_home() {
    let author = Author::new("homes");
    let words = "--cpus 0 echo.wat ::: a";
    let (other, events) = spawn(&mut author.verb("run", "--cpus 0 echo.wat ::: other"));
    submitted(&events);
    // This job is in the second home.
    let (first, events) = spawn(&mut author.verb("run", words));
    let job = submitted(&events);
    let (second, events) = spawn(&mut author.verb("run", words));
    assert_ne!(submitted(&events), job);
    let warning = wait_for(&events, "not-continued");
    assert_eq!(
        (&warning["job"], &warning["reason"]),
        (&job.as_str().into(), &"another process uses its home".into())
    );
    drop((other, first, second));
    let (_third, events) = spawn(&mut author.verb("run", words));
    assert_eq!(wait_for(&events, "resumed")["job"], job);
}

#[test]
fn a_detached_job_is_continued_and_remembers_its_file() {
    let author = Author::new("detached");
    let worker = Worker::start(author.world.alone("join"));
    let peer = format!("--cpus 0 --peer {}", worker.address);
    let detach = |options: &str| {
        let ran = author.runs(&format!("{peer} --detach {options} echo.wat ::: a b"));
        String::from_utf8(ran.stdout).unwrap().trim().to_owned()
    };
    let first = author.interrupts("echo.wat ::: a b");
    assert_eq!(detach("-o out --tag"), first);
    assert!(!author.folder.join("out").exists());
    assert_eq!(author.attaches(&first, &peer).stdout, b"");
    assert_eq!(author.read("out"), "a\ta\nb\tb\n");
    assert_ne!(detach("--no-cache"), detach("--no-cache"));
}

#[test]
fn attach_writes_where_the_run_would_have_written() {
    let author = Author::new("remembers");
    let job = author.interrupts("-o out --joblog log echo.wat ::: a b");
    let ran = author.attaches(&job, "");
    assert!(
        std::path::Path::new(ran.event("destination")["path"].as_str().unwrap())
            .ends_with("work/out")
    );
    assert_eq!((ran.stdout.len(), author.read("out")), (0, "a\nb\n".into()));
    assert_eq!(author.read("log").lines().count(), 3);
    assert_eq!(run(&mut author.verb("results", &job), b"").well().stdout, b"a\nb\n");
    std::fs::write(author.folder.join("out"), "edited").unwrap();
    assert_eq!(author.attaches(&job, "").stdout, b"a\nb\n", "an ended job is printed");
    assert_eq!(author.read("out"), "edited");

    author.attaches(&author.interrupts("--results all echo.wat ::: c"), "");
    assert_eq!(author.read("all/000000-c"), "c\n");
    author.attaches(&author.interrupts("--out-file kept/{}={} scribe.wat ::: d"), "");
    assert_eq!(author.read("kept/d"), "d");
    assert_eq!(fs::read_dir(&author.elsewhere).unwrap().count(), 0);
}

#[test]
fn a_log_that_the_job_has_created_in_its_data_folder_is_no_data_file() {
    let author = Author::new("data-folder");
    let job = author.interrupts("--data . --joblog log echo.wat ::: a");
    // The log may be there already.
    fs::write(author.folder.join("log"), "").unwrap();
    author.attaches(&job, "");
    assert_eq!(author.read("log").lines().count(), 2);
}

#[test]
fn the_options_of_attach_win() {
    let author = Author::new("wins");
    let job = author.interrupts("-o out --tag echo.wat ::: a");
    assert_eq!(author.attaches(&job, "-o -").stdout, b"a\ta\n");
    author.attaches(&author.interrupts("--results all echo.wat ::: b"), "-o one");
    author.attaches(&author.interrupts("-o out --tag echo.wat ::: c"), "--results each");
    assert_eq!(author.read("../elsewhere/one"), "b\n");
    assert_eq!(author.read("../elsewhere/each/000000-c"), "c\n");
    assert!(!author.folder.join("out").exists() && !author.folder.join("all/000000-b").exists());
}

#[test]
fn a_job_without_notes_prints_its_output() {
    let author = Author::new("no-notes");
    let job = author.interrupts("-o out echo.wat ::: a");
    fs::remove_file(author.world.dir.path().join(format!("data/essaim/1/jobs/{job}/notes")))
        .unwrap();
    assert_eq!(author.attaches(&job, "").stdout, b"a\n");
}

#[test]
fn a_part_of_a_stream_does_not_take_the_name_of_the_whole_output() {
    let author = Author::new("stream-out");
    let mut command = author.verb("run", "--cpus 0 --lines 1 -o out echo.wat");
    let (mut child, events) = spawn(command.stdin(Stdio::piped()));
    std::io::Write::write_all(child.stdin.as_mut().unwrap(), b"a\n").unwrap();
    let job = submitted(&events);
    drop(child);
    assert_eq!(author.attaches(&job, "").stdout, b"a\n\n");
    assert!(!author.folder.join("out").exists());
}
