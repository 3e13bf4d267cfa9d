//! Judge: generated commands must print and leave the same through essaim as by hand. `ESSAIM_CASES` is the number of the cases for
//! each presentation, and `ESSAIM_SEED` that of the first.

mod cases;

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, Metadata};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::SystemTime;

use essaim_test_support::run;

use self::cases::Case;
use super::hosts::{Part, has_hosts};
use super::pipeline::Pipeline;

/// Number of the cases that share a command of essaim.
const BATCH: usize = 40;
/// Time in seconds since 1970 before which no entry is written, unless a program chooses that.
const PRESENT: i64 = 1_600_000_000;
/// Line that stands before the output of each script.
const BEGINNING: &str = "=== ";

/// Description of each entry, and of the output of each script.
type Outcome = BTreeMap<String, String>;
/// Number of an inode, and the time of its creation. A later one may get the same number.
type Inode = (u64, Option<SystemTime>);

/// Case in one place.
struct Copy<'a> {
    case: &'a Case,
    root: PathBuf,
    /// First name of each inode at the beginning.
    origins: HashMap<Inode, String>,
    outputs: [String; 3],
}

impl<'a> Copy<'a> {
    fn new(case: &'a Case, root: &Path) -> Copy<'a> {
        case.create(root);
        let mut copy = Copy {
            case,
            root: root.to_owned(),
            origins: HashMap::new(),
            outputs: Default::default(),
        };
        copy.origins = copy
            .entries()
            .into_iter()
            .rev()
            .map(|(name, about)| ((about.ino(), about.created().ok()), name))
            .collect();
        copy
    }

    fn folders(&self) -> [PathBuf; 2] {
        ["work", "outside"].map(|name| self.root.join(name).join(self.case.seed.to_string()))
    }

    fn entries(&self) -> BTreeMap<String, Metadata> {
        let mut all = BTreeMap::new();
        let mut open = self.folders().to_vec();
        while let Some(path) = open.pop() {
            let about = path.symlink_metadata().unwrap();
            if about.is_dir() {
                open.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
            }
            all.insert(path.strip_prefix(&self.root).unwrap().display().to_string(), about);
        }
        all
    }

    /// Returns a line for `sh` in the project. The script is no word of it, so that it names no path.
    fn line(&self, index: usize) -> String {
        let seed = self.case.seed;
        let file = format!("scripts/{seed}-{index}");
        fs::create_dir_all(self.root.join("work/scripts")).unwrap();
        fs::write(self.root.join("work").join(&file), &self.case.scripts[index]).unwrap();
        format!("echo {BEGINNING}{seed} {index}; cd {seed}; sh ../{file} 2>&1; echo status $?")
    }

    fn by_hand(&self, line: &str) -> Command {
        let mut shell = Command::new("sh");
        shell
            .current_dir(self.root.join("work"))
            .env("LC_ALL", "C")
            .args(["-c", line])
            .stdin(Stdio::null())
            .stdout(Stdio::piped());
        shell
    }

    fn note(&mut self, printed: &[u8]) {
        let start = format!("{} ", self.case.seed);
        for output in String::from_utf8_lossy(printed)
            .split(BEGINNING)
            .filter_map(|output| output.strip_prefix(&start))
        {
            self.outputs[output[..1].parse::<usize>().unwrap()] += output;
        }
    }

    fn outcome(&self) -> Outcome {
        let mut first_names = HashMap::new();
        let describe = |(name, about): (String, Metadata)| {
            let path = self.root.join(&name);
            let time = Some(about.mtime()).filter(|time| *time < PRESENT);
            let text = if let Ok(target) = fs::read_link(&path) {
                format!("link to {}", target.display())
            } else {
                let origin = self.origins.get(&(about.ino(), about.created().ok()));
                let twin = first_names.entry(about.ino()).or_insert(name.clone());
                let content = fs::read(&path).ok().map(|bytes| {
                    let has_holes = about.blocks() * 512 + (256 << 10) < about.len();
                    (
                        about.len(),
                        about.nlink(),
                        has_holes,
                        BuildHasherDefault::<DefaultHasher>::new().hash_one(bytes),
                    )
                });
                format!(
                    "mode {:o}, time {time:?}, was {origin:?}, is {twin}, (bytes, links, holes, hash) {content:?}",
                    about.mode()
                )
            };
            (name, text)
        };
        let outputs = self
            .outputs
            .iter()
            .enumerate()
            .map(|(index, text)| (format!("output {index}"), text.clone()));
        self.entries().into_iter().map(describe).chain(outputs).collect()
    }
}

impl Drop for Copy<'_> {
    fn drop(&mut self) {
        self.folders().iter().for_each(|folder| fs::remove_dir_all(folder).unwrap());
    }
}

/// Returns each outcome that a case can have by hand.
fn possible(case: &Case, root: &Path) -> impl Iterator<Item = Outcome> {
    let orders = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];
    orders.into_iter().take(if case.is_overlapping { 6 } else { 1 }).map(move |order| {
        let mut copy = Copy::new(case, root);
        for index in order {
            copy.note(&copy.by_hand(&copy.line(index)).output().unwrap().stdout);
        }
        copy.outcome()
    })
}

/// Runs some scripts at once, each with the index of its copy. Returns the copies of those that have run on this machine.
fn run_at_once(
    pipeline: &Pipeline,
    copies: &mut [Copy<'_>],
    scripts: &[(usize, usize)],
) -> Vec<(usize, String)> {
    let (by_hand, sent): (Vec<_>, Vec<_>) =
        scripts.iter().partition(|(at, index)| copies[*at].case.by_hand == Some(*index));
    let lines: String =
        sent.iter().map(|&&(at, index): &&(usize, usize)| copies[at].line(index) + "\n").collect();
    let start = |&&(at, index): &&(usize, usize)| {
        let pause = if copies[at].case.is_overlapping { at as f64 / 100.0 } else { 0.0 };
        (
            at,
            copies[at]
                .by_hand(&format!("sleep {pause}; {}", copies[at].line(index)))
                .spawn()
                .unwrap(),
        )
    };
    let edits = Vec::from_iter(by_hand.iter().map(start));
    let log = pipeline.world.dir.path().join("log");
    let ran =
        run(pipeline.parallel(3).env("LC_ALL", "C").arg("--joblog").arg(&log), lines.as_bytes());
    assert!(ran.status == 0, "{}", ran.stderr);
    copies.iter_mut().for_each(|copy| copy.note(&ran.stdout));
    for (at, edit) in edits {
        copies[at].note(&edit.wait_with_output().unwrap().stdout);
    }
    let log = fs::read_to_string(log).unwrap();
    let here = log.lines().filter_map(|line| line.split_once("\t:\t")?.0.parse::<usize>().ok());
    here.map(|number| (sent[number - 1].0, ran.stderr.clone())).collect()
}

fn judge(systems: &[&str]) {
    if !has_hosts() {
        return;
    }
    let number =
        |name, usual| std::env::var(name).map_or(usual, |text| text.parse::<u64>().unwrap());
    let first = number("ESSAIM_SEED", 0);
    let cases = Vec::from_iter((first..first + number("ESSAIM_CASES", 80)).map(Case::of));
    let pipeline = Pipeline::with_host(Part::Login, systems);
    let oracle = pipeline.world.dir.path().join("by-hand");
    let mut faults = Vec::new();
    let mut dropped = 0;
    for batch in cases.chunks(BATCH) {
        let mut copies =
            Vec::from_iter(batch.iter().map(|case| Copy::new(case, pipeline.world.dir.path())));
        let (at_once, in_turn): (Vec<usize>, Vec<usize>) =
            (0..batch.len()).partition(|at| batch[*at].is_overlapping);
        for index in 0..3 {
            for (at, reason) in run_at_once(
                &pipeline,
                &mut copies,
                &Vec::from_iter(in_turn.iter().map(|at| (*at, index))),
            ) {
                if !batch[at].is_straying {
                    eprintln!("dropped: {:?}, script {index}: {reason}", batch[at]);
                    dropped += 1;
                }
            }
        }
        run_at_once(
            &pipeline,
            &mut copies,
            &Vec::from_iter(at_once.iter().flat_map(|at| (0..3).map(|index| (*at, index)))),
        );
        for copy in copies {
            let ours = copy.outcome();
            if !possible(copy.case, &oracle).any(|theirs| theirs == ours) {
                let theirs = possible(copy.case, &oracle).next().unwrap();
                let names = BTreeMap::from_iter(
                    ours.keys()
                        .chain(theirs.keys())
                        .map(|name| (name, (ours.get(name), theirs.get(name)))),
                );
                let differences = names.iter().filter(|(_, (ours, theirs))| ours != theirs);
                let lines = differences.map(|(name, (ours, theirs))| {
                    format!("\n  {name}\n    essaim:  {ours:?}\n    by hand: {theirs:?}")
                });
                faults.push(format!("{:?}{}", copy.case, lines.collect::<String>()));
            }
        }
    }
    assert!(faults.is_empty(), "{} cases differ:\n{}", faults.len(), faults.join("\n"));
    eprintln!(
        "{} cases agree, and {dropped} scripts that stay in the project have run here",
        cases.len()
    );
    assert!(dropped * 10 < cases.len(), "the host has had too little to do: {dropped} drops");
}

#[test]
fn generated_commands_have_the_outcome_that_they_have_by_hand_with_a_mount() {
    judge(&[]);
}

#[test]
fn generated_commands_have_the_outcome_that_they_have_by_hand_with_a_tracer() {
    judge(&["no-namespaces"]);
}
