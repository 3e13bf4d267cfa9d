//! Tests that the commands of the README, the tutorial, the recipes and the pages for programs work as printed.
//!
//! A shell runs each line of their `sh` blocks, with the built command in place of an installed
//! one. If a line's comment ends with `prints TEXT`, the output must be that text. A settings file
//! keeps each machine on loopback.

mod doors;
#[cfg(linux)]
mod hosts;
mod links;

use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

use essaim_test_support::{Ran, World, copy_env, essaim, root, run, spawn, wait_for};

const README: &str = "README.md";
const TUTORIAL: &str = "docs/tutorial.md";
const RECIPES: &str = "docs/recipes.md";

/// Returns the lines that are not empty in the code blocks of a language, under a heading.
fn code(page: &str, heading: &str, language: &str) -> Vec<String> {
    let text = fs::read_to_string(root().join(page)).unwrap();
    let section = text.split("\n## ").find(|section| section.starts_with(heading));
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

/// Machine of a reader, whose terminal is in an empty folder.
struct Machine {
    world: World,
    folder: PathBuf,
}

impl Machine {
    fn new() -> Machine {
        let world = World::new("readme").in_swarm("");
        let folder = world.dir.path().join("work");
        fs::create_dir(&folder).unwrap();
        let machine = Machine { world, folder };
        machine.finds(&[]);
        machine
    }

    /// Writes the settings. The addresses in `peers` replace the search in the local network.
    fn finds(&self, peers: &[&str]) {
        self.sets(&format!("json = true\npeer = {peers:?}"));
    }

    /// Writes the settings: the given ones, and those that keep the machine on loopback.
    fn sets(&self, settings: &str) {
        let network = "listen = '/ip4/127.0.0.1/tcp/0'\nno-mdns = true";
        self.world.file("essaim.toml", format!("{settings}\n{network}\n[join]\nnice = 0\n"));
    }

    /// Returns a shell that becomes the command in `line`, so that killing it ends the command.
    fn shell(&self, line: &str) -> Command {
        let mut path = vec![self.world.dir.path().join("bin"), essaim().parent().unwrap().into()];
        path.extend(env::split_paths(&env::var_os("PATH").unwrap()));
        let mut shell = Command::new("sh");
        copy_env(&self.world.bare("run"), &mut shell);
        shell
            .args(["-c", &format!("exec {line}")])
            .current_dir(&self.folder)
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
            assert_eq!(String::from_utf8_lossy(&ran.stdout).trim(), text, "{line}");
        }
        ran
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.folder.join(name)).expect(name)
    }

    #[track_caller]
    fn has_picture(&self, name: &str) {
        let picture = fs::read(self.folder.join(name)).expect(name);
        assert!(
            picture.starts_with(b"\x89PNG") && picture[picture.len() - 8..].starts_with(b"IEND")
        );
    }
}

/// Returns a line of `essaim run` that leaves all chunks to other machines. With many cores, the
/// author would end the job alone.
fn elsewhere(line: &str) -> String {
    line.replacen("essaim run", "essaim run --cpus 0", 1)
}

#[test]
fn no_command_stands_outside_the_tested_sections() {
    let readme =
        ["Install", "Your one-liner", "Machines that", "An unchanged", "Volunteers", "Speed"];
    let tutorial = ["1.", "2.", "3.", "4.", "5."];
    let recipes = ["Video", "Reads", "A sweep", "A model", "A build", "A class"];
    for (page, headings) in [(README, &readme[..]), (TUTORIAL, &tutorial), (RECIPES, &recipes)] {
        let text = fs::read_to_string(root().join(page)).unwrap();
        let tested: Vec<_> = headings.iter().flat_map(|it| code(page, it, "sh")).collect();
        assert_eq!(lines(&text, "sh"), tested, "{page}");
    }
}

#[test]
fn the_first_screen_installs_runs_and_tests() {
    let lines = code(README, "Install", "sh");
    let [first, test, install] = &lines[..] else { panic!("{lines:?}") };
    // Cargo's commands take too long, so the built command stands in for the first one.
    let job = first.strip_prefix("cargo run --release -- ").expect(first);
    assert_eq!(words(install), "cargo install --locked --path cli");
    let checks = fs::read_to_string(root().join(".ci/run")).unwrap();
    assert!(checks.contains(&format!("step_tests() {{ {}; }}", words(test))), "{test}");
    assert_eq!(Machine::new().runs(&format!("essaim {job}")).stdout, b"664579\n");
}

#[test]
fn a_machine_that_has_joined_draws_the_picture() {
    let lines = code(README, "Machines that", "sh");
    let [join, job] = &lines[..] else { panic!("{lines:?}") };
    let yours = Machine::new();
    let other = Machine::new();
    let (_worker, events) = spawn(&mut other.shell(join));
    let joined = wait_for(&events, "joined");
    yours.finds(&[joined["addresses"][0].as_str().unwrap()]);
    // Without cores, this machine cannot check the results of the only other one.
    yours.runs(&elsewhere(job).replace("--public", "--public --trust own"));
    yours.has_picture("mandelbrot.png");
}

#[test]
fn the_bench_writes_its_report() {
    let lines = code(README, "Speed", "sh");
    let [bench] = &lines[..] else { panic!("{lines:?}") };
    let machine = Machine::new();
    // The whole measurement takes minutes.
    machine.runs(&format!("{} --on 1 --rounds 1 --scale 0.05 primes", words(bench)));
    assert!(machine.read("report.html").contains("primes"));
}

#[test]
fn two_machines_are_paired_and_work_together() {
    let lines = code(TUTORIAL, "5.", "sh");
    let [offer, take, join, both, elsewhere] = &lines[..] else { panic!("{lines:?}") };
    let first = Machine::new();
    let second = Machine::new();
    for line in code(TUTORIAL, "1.", "sh") {
        first.runs(&line);
    }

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
    assert_eq!(String::from_utf8_lossy(&ran.stdout), first.read("counts.txt"));
}

#[test]
fn a_volunteer_draws_the_picture() {
    let lines = code(README, "Volunteers", "sh");
    let [serve, job] = &lines[..] else { panic!("{lines:?}") };
    let teacher = Machine::new();
    let volunteer = Machine::new();
    let (_node, events) = spawn(&mut teacher.shell(&format!("{} --cpus 0", words(serve))));
    let link = wait_for(&events, "invited")["url"].clone();
    let _worker = spawn(&mut volunteer.shell(&format!("essaim join {link}")));
    teacher.runs(&elsewhere(job));
    teacher.has_picture("class.png");
}

#[test]
fn a_class_helps_and_is_thanked() {
    let lines = code(RECIPES, "A class", "sh");
    let [serve, open, job, thank, join] = &lines[..] else { panic!("{lines:?}") };
    let teacher = Machine::new();
    let volunteer = Machine::new();
    let (_node, events) = spawn(&mut teacher.shell(&format!("{} --cpus 0", words(serve))));
    let link = wait_for(&events, "invited")["url"].clone();
    let opened = teacher.runs(&format!("{} --print", words(open)));
    assert!(String::from_utf8_lossy(&opened.stdout).contains("http://127.0.0.1:"));
    let _worker = spawn(&mut volunteer.shell(&join.replace("LINK", link.as_str().unwrap())));
    teacher.runs(&elsewhere(job));
    teacher.has_picture("class.png");
    teacher.runs(thank);
    let page = teacher.read("thanks.html");
    assert!(page.contains("Prof. Ada") && page.contains("Zoe"), "{page}");
}

#[test]
fn the_new_program_runs_and_is_the_one_shown() {
    let machine = Machine::new();
    for line in code(TUTORIAL, "4.", "sh") {
        machine.runs(&line);
    }
    let source = machine.read("hello/src/main.rs");
    let program = source.lines().take_while(|line| *line != "#[cfg(test)]");
    let program: Vec<_> =
        program.filter(|line| !line.is_empty() && !line.starts_with("//")).collect();
    assert_eq!(program, code(TUTORIAL, "4.", "rust"));
}
