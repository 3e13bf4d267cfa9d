//! Tests that no option replaces a file that its command uses, and that a refused command changes no
//! file.

use essaim_os::testing::symlink;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use essaim_test_support::{Ran, World, guest, in_shell, run};

/// Folder with inputs, lists, data, programs and links, in which an author gives commands.
struct Work {
    folder: PathBuf,
    world: World,
}

impl Work {
    fn new(name: &str) -> Work {
        let world = World::new(name);
        let folder = world.dir.path().join("work");
        for (name, content) in [
            ("in", "a\nb\nc\nd\n"),
            ("list", "in\n"),
            ("data/deep/table", "table\n"),
            ("old", "an older output\n"),
            ("results/000000-in", "an older result\n"),
            ("results/000003", "a\nb\nc\nd\n"),
            ("part-4", "a\nb\nc\nd\n"),
            ("crate/Cargo.toml", ""),
            ("crate/src/main.rs", ""),
        ] {
            fs::create_dir_all(folder.join(name).parent().unwrap()).unwrap();
            fs::write(folder.join(name), content).unwrap();
        }
        for program in ["echo", "scribe"] {
            fs::copy(guest(program), folder.join(format!("{program}.wat"))).unwrap();
        }
        fs::hard_link(folder.join("in"), folder.join("hard")).unwrap();
        for (link, target) in [("soft", "in"), ("here", "."), ("dangling", "new")] {
            symlink(target, folder.join(link)).unwrap();
        }
        Work { folder, world }
    }

    /// Runs `essaim VERB` in the folder. The shell reads `words`, so they may have redirections.
    fn run(&self, verb: &str, words: &str) -> Ran {
        self.shell(&self.world.author(verb), words)
    }

    fn shell(&self, command: &Command, words: &str) -> Ran {
        run(in_shell(&format!(r#"exec "$@" {words}"#), command).current_dir(&self.folder), b"")
    }

    /// Returns all files, links and folders, with their contents.
    fn all(&self) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
        let mut all = BTreeMap::new();
        let mut folders = vec![self.folder.clone()];
        while let Some(folder) = folders.pop() {
            for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
                folders.extend((path.is_dir() && !path.is_symlink()).then(|| path.clone()));
                all.insert(path.clone(), fs::read(path).ok());
            }
        }
        all
    }

    /// Checks that a command fails with `reason` in its message, and changes nothing.
    #[track_caller]
    fn refuses(&self, verb: &str, words: &str, reason: &str) {
        let before = self.all();
        let ran = self.run(verb, words);
        assert!(self.all() == before, "`{verb} {words}` has changed a file: {}", ran.stderr);
        assert_ne!(ran.status, 0, "{verb} {words}");
        let error = ran.event("error");
        assert!(error["message"].as_str().unwrap().contains(reason), "{verb} {words}: {error}");
        assert!(error["hint"] != "" && !ran.stderr.contains("submitted"), "{}", ran.stderr);
    }

    fn read(&self, name: impl AsRef<Path>) -> String {
        fs::read_to_string(self.folder.join(name)).unwrap()
    }
}

#[test]
fn no_option_replaces_a_file_that_the_run_reads() {
    let work = Work::new("reads");
    for (file, rest, purpose) in [
        ("in", "echo.wat in", "an input"),
        ("hard", "echo.wat in", "an input"),
        ("soft", "--per-file echo.wat in", "an input"),
        ("in", "echo.wat here/soft", "an input"),
        ("here/data/../in", "echo.wat in", "an input"),
        ("in", "echo.wat < in", "standard input"),
        ("in", "echo.wat --files-from list", "an input"),
        ("list", "echo.wat --files-from list", "a list"),
        ("list", "echo.wat ::: 1 :::: list", "a list"),
        ("list", "echo.wat :::: - < list", "standard input"),
        ("old", "--data name=old echo.wat in", "a data file"),
        ("data/deep/table", "--data data echo.wat in", "a data file"),
        ("echo.wat", "echo.wat in", "the program"),
        ("crate/src/main.rs", "crate in", "the program"),
    ] {
        for option in ["-o FILE", "--joblog FILE", "--joblog +FILE", "--out-file FILE=/out"] {
            work.refuses("run", &format!("{} {rest}", option.replace("FILE", file)), purpose);
        }
    }
    for words in [
        "--out-file missing/../in=/out --per-file echo.wat in",
        "--out-file 'part-{#}=/out' --lines 1 echo.wat part-4",
        "--results results --lines 1 echo.wat results/000003",
        "--results results --per-file echo.wat in results/000000-in",
        "--detach -o in echo.wat in",
    ] {
        work.refuses("run", words, "would replace it");
    }
}

#[test]
fn no_two_outputs_share_a_file() {
    let work = Work::new("shares");
    for words in [
        "-o new --joblog ./new",
        "-o new --joblog dangling",
        "-o old --joblog here/old",
        "--joblog old >> old",
        "--joblog new --results new",
        "--joblog new --results new/inside",
        "--joblog new/000000-a --results new",
        "-o new --out-file 'new/{#}=/out'",
        "--joblog new --collect new=/",
    ] {
        work.refuses("run", &format!("echo.wat {words} ::: a"), "would replace it");
    }
}

#[test]
fn a_command_that_is_refused_for_another_reason_changes_no_file() {
    let work = Work::new("other");
    for (rest, reason) in [
        ("--reduce echo.wat in", "cannot fold"),
        ("in ::: a", "not a WebAssembly program"),
        ("echo.wat < /dev/null", "is empty"),
    ] {
        for outputs in ["--joblog old -o new", "--joblog new -o old"] {
            work.refuses("run", &format!("{outputs} {rest}"), reason);
        }
    }
    work.refuses("run", "--results new/folder --joblog old in ::: a", "not a WebAssembly program");
    work.refuses("run", "--results new --joblog missing/log echo.wat in", "cannot write the log");
    work.refuses("run", "--joblog +old echo.wat in", "no log of a job");
    work.refuses("attach", "--results new --joblog log wrong", "not the identifier");
}

#[test]
fn other_files_and_devices_are_written() {
    let work = Work::new("allowed");
    work.run("run", "-o /dev/null --joblog /dev/null echo.wat in").well();
    work.run("run", "--data data -o data/new echo.wat ::: a").well();
    assert_eq!(work.read("data/new"), "a\n");
    work.run("run", "--results new --joblog new/log echo.wat ::: a").well();
    assert_eq!(
        (work.read("new/000000-a").as_str(), work.read("new/log").lines().count()),
        ("a\n", 2)
    );
    // The names of the results differ from those of the inputs.
    fs::remove_file(work.folder.join("results/000003")).unwrap();
    work.run("run", "--results results --per-file echo.wat results/000000-in").well();
    assert_eq!(work.read("results/000000-000000-in"), "an older result\n\n");
    assert_eq!(work.run("run", "-o - echo.wat ::: a").well().stdout, b"a\n");
    assert!(!work.folder.join("-").exists());
}

#[test]
fn a_file_that_the_program_names_replaces_no_input() {
    let work = Work::new("named");
    fs::write(work.folder.join("data/name"), "name").unwrap();
    let ran = work.run("run", "--collect data=/ --per-file scribe.wat data/name");
    assert!(ran.status != 0 && ran.stderr.contains("would replace it"), "{}", ran.stderr);
    // The job is still there, and its files can go elsewhere.
    let job = ran.event("submitted")["job"].as_str().unwrap().to_owned();
    work.run("attach", &format!("{job} --results new")).well();
    assert_eq!(work.read("new/000000-name/name"), "name");
}

#[test]
fn the_output_of_a_stored_job_replaces_nothing_that_the_job_has_read() {
    let work = Work::new("stored");
    let job = |words| work.run("run", words).well().event("submitted")["job"].clone();
    let files = job("--data data --files-from list --per-file echo.wat");
    let redirected = job("echo.wat < old");
    let numbered = job("--lines 1 echo.wat results/000003");
    for verb in ["results", "attach"] {
        for file in ["in", "soft", "list", "data/deep/table", "echo.wat"] {
            work.refuses(verb, &format!("{files} -o {file}"), "would replace it");
        }
        work.refuses(verb, &format!("{files} -o new --joblog new"), "would replace it");
        work.refuses(verb, &format!("{numbered} --results results"), "would replace it");
        if cfg!(linux) {
            work.refuses(verb, &format!("{redirected} -o old"), "would replace it");
        }
    }
    work.refuses("attach", "abcd --key old -o old", "the author's key");
}

#[test]
fn the_reports_of_a_benchmark_replace_nothing() {
    let work = Work::new("reports");
    for (words, reason) in [
        ("--csv in run echo.wat in", "an input"),
        ("--html echo.wat run echo.wat in", "the program"),
        ("--csv new --html here/new run echo.wat in", "a report"),
        ("--csv old --html new run echo.wat missing", "there is no file"),
    ] {
        work.refuses("bench", &format!("--on 1 --rounds 1 {words}"), reason);
    }
}
