//! Tests that the commands of README.md work as printed.
//!
//! A shell runs each line of the README's `sh` blocks, with the built command in place of an
//! installed one. If a line's comment ends with `prints TEXT`, the output must be that text. A
//! settings file keeps each machine on loopback.

use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

use essaim_test_support::{Ran, World, copy_env, essaim, root, run, spawn, wait_for};

/// Files of the repository that the README's commands may read.
const FILES: [&str; 2] = ["examples", "README.md"];

/// Returns the lines that are not empty in the code blocks of a language, under a heading.
fn code(heading: &str, language: &str) -> Vec<String> {
    let readme = fs::read_to_string(root().join("README.md")).unwrap();
    let section = readme.split("\n## ").find(|section| section.starts_with(heading));
    lines(section.expect(heading), language)
}

fn lines(markdown: &str, language: &str) -> Vec<String> {
    let blocks = markdown.split("```").skip(1).step_by(2);
    let blocks = blocks.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
    blocks.flat_map(str::lines).filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

/// Returns a line without its comment.
fn words(line: &str) -> &str {
    line.split_once(" # ").map_or(line, |(words, _)| words.trim_end())
}

/// Machine of a reader, whose terminal is in a clone of the repository.
struct Machine {
    world: World,
    clone: PathBuf,
}

impl Machine {
    fn new() -> Machine {
        let world = World::new("readme");
        let clone = world.dir.path().join("clone");
        fs::create_dir(&clone).unwrap();
        for name in FILES {
            symlink(root().join(name), clone.join(name)).unwrap();
        }
        let machine = Machine { world, clone };
        machine.finds(&[]);
        machine
    }

    /// Writes the settings. The addresses in `peers` replace the search in the local network.
    fn finds(&self, peers: &[&str]) {
        let network = format!("listen = '/ip4/127.0.0.1/tcp/0'\nno-mdns = true\npeer = {peers:?}");
        self.world.file("essaim.toml", format!("json = true\n{network}\n[join]\nnice = 0\n"));
    }

    /// Returns a shell that becomes the command in `line`, so that killing it ends the command.
    fn shell(&self, line: &str) -> Command {
        assert!(line.starts_with("essaim "), "{line}");
        let mut path = vec![essaim().parent().unwrap().to_owned()];
        path.extend(env::split_paths(&env::var_os("PATH").unwrap()));
        let mut shell = Command::new("sh");
        copy_env(&self.world.bare("run"), &mut shell);
        shell
            .args(["-c", &format!("exec {line}")])
            .current_dir(&self.clone)
            .env("PATH", env::join_paths(path).unwrap())
            .env("ESSAIM_CONFIG", self.world.dir.path().join("essaim.toml"))
            .env("CARGO_NET_OFFLINE", "true");
        shell
    }

    /// Runs a line, which must succeed, and print what its comment says.
    fn runs(&self, line: &str) -> Ran {
        let ran = run(&mut self.shell(line), b"");
        assert_eq!(ran.status, 0, "{line}\n{}", ran.stderr);
        if let Some((_, text)) = line.rsplit_once(" prints ") {
            assert_eq!(String::from_utf8_lossy(&ran.stdout).trim_end(), text, "{line}");
        }
        ran
    }
}

#[test]
fn no_command_stands_outside_the_tested_sections() {
    let readme = fs::read_to_string(root().join("README.md")).unwrap();
    let tested =
        ["Install, run, test", "Two machines", "Volunteers", "Your own program", "Any command"];
    assert_eq!(lines(&readme, "sh"), tested.map(|heading| code(heading, "sh")).concat());
}

#[test]
fn the_first_screen_installs_runs_and_tests() {
    let lines = code("Install, run, test", "sh");
    let [first, test, install, runs @ ..] = &lines[..] else { panic!("{lines:?}") };
    // Cargo's commands take too long, so the built command stands in for the first one.
    let job = first.strip_prefix("cargo run --release -- ").expect(first);
    assert_eq!(words(install), "cargo install --locked --path cli");
    let checks = fs::read_to_string(root().join(".ci/run")).unwrap();
    assert!(checks.contains(&format!("step_tests() {{ {}; }}", words(test))), "{test}");

    let machine = Machine::new();
    assert_eq!(machine.runs(&format!("essaim {job}")).stdout, b"664579\n");
    for line in runs {
        machine.runs(line);
    }
    assert!(fs::read(machine.clone.join("mandelbrot.png")).unwrap().starts_with(b"\x89PNG"));
}

#[test]
fn two_machines_are_paired_and_work_together() {
    let lines = code("Two machines", "sh");
    let [offer, take, join, both, elsewhere] = &lines[..] else { panic!("{lines:?}") };
    let first = Machine::new();
    let second = Machine::new();

    let (mut offer, events) = spawn(&mut first.shell(offer));
    let shown = wait_for(&events, "code");
    let take = words(take).replace("7-guitar-sunset", shown["code"].as_str().unwrap());
    second.runs(&format!("{take} --peer {}", shown["addresses"][0]));
    assert!(offer.wait().unwrap().success());

    let (_worker, events) = spawn(&mut second.shell(join));
    let joined = wait_for(&events, "joined");
    assert_eq!(joined["private"], true);
    first.finds(&[joined["addresses"][0].as_str().unwrap()]);
    first.runs(both);
    let ran = first.runs(elsewhere);
    let done = ran.event("done");
    assert_eq!(done["by"][joined["peer"].as_str().unwrap()], done["chunks"], "{done}");
    assert!(String::from_utf8_lossy(&ran.stdout).contains("\nessaim\t"));
}

#[test]
fn a_volunteer_helps_and_is_thanked() {
    let lines = code("Volunteers", "sh");
    let [serve, join, job, thank] = &lines[..] else { panic!("{lines:?}") };
    let teacher = Machine::new();
    let volunteer = Machine::new();
    // With many cores, the teacher would end the job alone.
    let (_node, events) = spawn(&mut teacher.shell(&format!("{} --cpus 0", words(serve))));
    let link = wait_for(&events, "invited")["url"].clone();
    let _worker = spawn(&mut volunteer.shell(&join.replace("LINK", link.as_str().unwrap())));
    teacher.runs(&job.replacen("run", "run --cpus 0", 1));
    teacher.runs(thank);
    let page = fs::read_to_string(teacher.clone.join("thanks.html")).unwrap();
    assert!(page.contains("Prof. Ada") && page.contains("Zoe"), "{page}");
}

#[test]
fn the_new_program_runs_and_is_the_one_shown() {
    let machine = Machine::new();
    for line in code("Your own program", "sh") {
        machine.runs(&line);
    }
    let source = fs::read_to_string(machine.clone.join("hello/src/main.rs")).unwrap();
    let program = source.lines().take_while(|line| *line != "#[cfg(test)]");
    let program: Vec<_> =
        program.filter(|line| !line.is_empty() && !line.starts_with("//")).collect();
    assert_eq!(program, code("Your own program", "rust"));
}

#[test]
#[cfg(linux)]
fn the_makefile_sorts() {
    let machine = Machine::new();
    let makefile = code("Work of several steps", "make").join("\n");
    essaim_test_support::native::open_folder(&machine.world, "");
    for (name, text) in [("Makefile", &*makefile), ("a.tsv", "3\n1\n"), ("b.tsv", "2\n4\n")] {
        fs::write(machine.clone.join(name), text).unwrap();
    }
    let mut make = Command::new("make");
    copy_env(&machine.shell("essaim "), &mut make);
    let made = run(make.current_dir(&machine.clone).args(["-j", "100"]), b"");
    machine.runs("essaim stop");
    made.well();
    assert_eq!(fs::read_to_string(machine.clone.join("all.sorted")).unwrap(), "1\n2\n3\n4\n");
}

#[test]
#[cfg(linux)]
fn the_native_commands_run() {
    let machine = Machine::new();
    essaim_test_support::native::open_folder(&machine.world, "");
    for line in code("Any command", "sh") {
        machine.runs(&line);
    }
    let unpacked = run(Command::new("zcat").arg(machine.clone.join("README.md.gz")), b"").well();
    assert!(unpacked.stdout == fs::read(root().join("README.md")).unwrap());
}
