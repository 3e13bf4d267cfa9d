//! Jobs on hosts move, edit and append, while either side is killed at random instants. A shell that runs each job once is
//! the oracle. `ESSAIM_CASES` sets the number of the cases, and `ESSAIM_SEED` the first seed.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::time::Duration;

use essaim_test_support::cases::seeds;
use essaim_test_support::{Process, process, run, until, until_every};

use super::generated::Dice;
use super::hosts::{Lab, processes};
use super::{Desk, files_in};

const JOBS: usize = 10;
const KILLS: usize = 4;
/// Script that fills the working folder. The many files of a job give a kill the time to strike among its changes.
const START: &str = r#"mkdir in done edited; for n in $(seq $JOBS); do seq $n >in/$n; echo text >edited/$n; done
    echo 'mv in/$1 done; sed -i s/^/x/ edited/$1; echo $1 >>log; echo again >>done/$1.log
        mkdir many$1; cd many$1; seq 150 | xargs touch; echo printed $1' >job.sh"#;

/// Process or processes that get a signal.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Victim {
    Command(&'static str),
    Node,
    /// The command and its node, as at a crash of the session.
    Both,
    Host(&'static str),
}

const VICTIMS: [Victim; 8] = [
    Victim::Command("INT"),
    Victim::Command("TERM"),
    Victim::Command("KILL"),
    Victim::Command("KILL"),
    Victim::Both,
    Victim::Node,
    Victim::Host("n1"),
    Victim::Host("n2"),
];

fn strike(desk: &Desk, command: u32, victim: Victim) {
    let nodes = || processes(&["--node=", desk.path("author").to_str().unwrap()]);
    let struck = match victim {
        Victim::Command(_) => vec![command],
        Victim::Node => nodes(),
        Victim::Both => [vec![command], nodes()].concat(),
        Victim::Host(host) => {
            let is_there = |id: &u32| {
                fs::read_link(format!("/proc/{id}/cwd")).is_ok_and(|it| it == desk.path(host))
            };
            processes(&["remote-worker"]).into_iter().filter(is_there).collect()
        }
    };
    let signal = if let Victim::Command(signal) = victim { signal } else { "KILL" };
    struck.into_iter().for_each(|id| _ = process::signal(id, signal));
}

/// Returns the files in a folder. The order of the lines in `log` is that of the ends of the jobs, so they are sorted.
fn files(desk: &Desk, folder: &str) -> BTreeMap<std::path::PathBuf, String> {
    let folder = desk.path(folder);
    run(Command::new("sort").args(["-o", "log", "log"]).current_dir(&folder), b"").well();
    let mut all = BTreeMap::new();
    files_in(&folder, &folder, &mut all);
    all
}

fn try_case(desk: &Desk, seed: u64) {
    let dice = &mut Dice(seed);
    let order = dice.pick(&["", "-k"]);
    let line = format!(
        "exec parallel {order} --joblog ../jobs --resume sh job.sh ::: $(seq {JOBS}) >>../out"
    );
    let mut command = desk.shell(line.as_bytes(), false);
    let script = format!(
        "rm -rf jobs out hand; cd work; JOBS={JOBS}; {START}; cp -a . ../hand
        cd ../hand; for n in $(seq $JOBS); do sh job.sh $n; done"
    );
    let by_hand =
        run(Command::new("sh").args(["-ec", &script]).current_dir(desk.path("")), b"").well();
    let victims: Vec<Victim> = (0..KILLS).map(|_| dice.pick(&VICTIMS)).collect();
    for victim in &victims {
        let mut running = Process(command.spawn().unwrap());
        // Each kill comes at some time after the changes of a further job have begun to come home.
        let is_ready = || {
            let mut names = fs::read_dir(desk.path("work")).unwrap().flatten();
            names.any(|entry| entry.file_name().to_string_lossy().starts_with(".essaim-"))
        };
        let before = fs::read(desk.path("work/log")).ok();
        let waits_for_commit = dice.below(2) == 0;
        until_every(
            Duration::from_micros(200),
            Duration::from_secs(120),
            "changes come home",
            || {
                running.0.try_wait().unwrap().is_some()
                    || fs::read(desk.path("work/log")).ok() != before
                    || !waits_for_commit && is_ready()
            },
        );
        let most = dice.pick(&[1, 5_000, 300_000]);
        std::thread::sleep(Duration::from_micros(dice.below(most) as u64));
        if running.0.try_wait().unwrap().is_none() {
            strike(desk, running.0.id(), *victim);
        }
        running.0.wait().unwrap();
    }
    let case = format!("seed {seed}: {order} {victims:?}");
    let last = run(&mut command, b"");
    assert_eq!(last.status, 0, "{case}: {}", last.stderr);
    assert_eq!(files(desk, "work"), files(desk, "hand"), "{case}");
    let log = fs::read_to_string(desk.path("jobs")).unwrap();
    let mut logged: Vec<usize> =
        log.lines().skip(1).map(|line| line.split('\t').next().unwrap().parse().unwrap()).collect();
    logged.sort_unstable();
    assert_eq!(logged, Vec::from_iter(1..=JOBS), "{case}");
    // A stream cannot be written together with the log. So SIGKILL between the two repeats one output.
    let is_fatal = |victim: &&Victim| matches!(victim, Victim::Command("KILL") | Victim::Both);
    let out = fs::read_to_string(desk.path("out")).unwrap();
    let mut printed: Vec<&str> = out.lines().collect();
    assert!(printed.len() <= JOBS + victims.iter().filter(is_fatal).count(), "{case}: {out}");
    let mut expected: Vec<&str> = str::from_utf8(&by_hand.stdout).unwrap().lines().collect();
    if order.is_empty() {
        printed.sort_unstable();
        expected.sort_unstable();
    }
    printed.dedup();
    assert_eq!(printed, expected, "{case}");
}

#[test]
fn after_any_kills_a_resumed_run_leaves_the_files_of_one_run_by_hand() {
    let Some(Lab(desk)) = &Lab::new("2/n1,1/n2") else { return };
    seeds(4).for_each(|seed| try_case(desk, seed));
}

#[test]
fn a_job_that_has_waited_for_its_turn_to_be_printed_does_not_run_again() {
    let desk = Desk::new();
    let job =
        "[ {} != 1 ] || [ -e go ] || { : >waits{#}; sleep 999; }; echo {} >>log; echo printed {}";
    let line = format!("exec parallel -k -j2 --joblog jobs --resume '{job}' ::: 1 2 3 1");
    let mut command = desk.shell(line.as_bytes(), false);
    let mut running = Process(command.spawn().unwrap());
    until("the last job runs", || desk.path("work/waits4").exists());
    process::signal(running.0.id(), "INT");
    running.0.wait().unwrap();
    fs::write(desk.path("work/go"), "").unwrap();
    assert_eq!(
        run(&mut command, b"").well().stdout,
        b"printed 1\nprinted 2\nprinted 3\nprinted 1\n"
    );
    assert_eq!(fs::read_to_string(desk.path("work/log")).unwrap(), "2\n3\n1\n1\n");
}
