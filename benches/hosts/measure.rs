//! Runs a case in a lab of its own, and derives the figures of each round.

use std::collections::{BTreeMap, VecDeque};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use crate::cases::{Case, Swarm, Trouble};
use crate::lab::{Host, Lab};
use crate::messages::Messages;
use crate::nodes::Nodes;
use crate::rivals::Rival;
use crate::system::System;
use crate::work::{Job, Work};

/// Pause after the start of a worker.
const START_GAP: Duration = Duration::from_millis(350);
/// Time for which the hosts must be calm before each job.
const REST: Duration = Duration::from_secs(4);
/// Part of a core that all hosts together use at most while they are calm.
const CALM: f64 = 0.25;
/// Number of such times after which a job begins all the same.
const RESTS: usize = 75;
/// Interval between searches for new sandboxes.
const LOOK: Duration = Duration::from_millis(20);

/// Figures of one job. Times are seconds since its start.
#[derive(Clone, Debug)]
pub struct Round {
    pub seconds: f64,
    pub ideal: f64,
    /// Duration and CPU time of the same job on the twin of the author's host, if there is one.
    pub twin: Option<(f64, f64)>,
    /// CPU time of the results that were used.
    pub work: f64,
    /// Time of the first result, whichever it was.
    pub first_result: f64,
    /// Time of the first line of the ordered output.
    pub first_line: f64,
    /// Time by which half of the lines were printed.
    pub half_printed: f64,
    /// Number of hosts whose results were used.
    pub hosts: f64,
    /// Largest part of the chunks that one worker has run, and the part of all workers together.
    pub largest_part: f64,
    pub workers_part: f64,
    /// Megabytes that the author's host has sent.
    pub uploaded: f64,
    /// CPU time of all hosts that is in no result that was used. It is unknown if hosts were lost.
    pub beside: Option<f64>,
    /// Messages of the workers. They are unknown if hosts were lost, and for the rivals.
    pub messages: Option<Messages>,
}

/// Runs a case with the system `name`, and returns its rounds.
///
/// # Errors
/// Returns the reason if a job fails, does not end, or has a wrong output or wrong counts.
pub fn measure(case: &Case, name: &'static str, rounds: usize) -> Result<Vec<Round>, String> {
    let lab = Lab::new(case.net, &case.shares, case.has_twin);
    let job = Job::new(case.work, lab.folder());
    let run_all = |system: &dyn System| {
        for host in lab.workers() {
            system.start_worker(host);
            sleep(START_GAP);
        }
        let before = usize::from(case.swarm == Swarm::Known);
        let all = (0..before + rounds).map(|_| round(&lab, system, &job, case.trouble));
        let all = all.collect::<Result<Vec<_>, _>>().map_err(|reason| {
            let log = std::fs::read_to_string(lab.author().log()).unwrap_or_default();
            format!("{reason}; last message: {}", log.lines().last().unwrap_or("none"))
        });
        let all = all?.split_off(before);
        let wrong = all.iter().find(|round| !(case.has_right_counts)(round)).cloned();
        wrong.map_or(Ok(all), |round| Err(format!("the counts are wrong: {round:?}")))
    };
    if let (Work::Items { count, .. }, false) = (case.work, name == "essaim") {
        return run_all(&Rival::new(&lab, name, count));
    }
    let nodes = &Nodes::new(&lab, &job, case.swarm, &case.options);
    scope(|scope| {
        let (_running, end) = mpsc::sync_channel(0);
        scope.spawn(move || {
            while goes_on(&end, LOOK) {
                nodes.slow_down();
            }
        });
        run_all(nodes)
    })
}

/// Waits for `pause`. Returns false, and does so at once, if the sender of `end` is dropped.
fn goes_on(end: &Receiver<()>, pause: Duration) -> bool {
    end.recv_timeout(pause) == Err(RecvTimeoutError::Timeout)
}

/// Waits until the hosts are calm. A hundred nodes that have just started keep two cores busy for minutes.
fn rest(lab: &Lab) {
    for _ in 0..RESTS {
        let before = lab.cgroups.cpu_seconds();
        sleep(REST);
        if lab.cgroups.cpu_seconds() - before <= CALM * REST.as_secs_f64() {
            return;
        }
    }
}

fn round(
    lab: &Lab,
    system: &dyn System,
    job: &Job,
    trouble: Option<Trouble>,
) -> Result<Round, String> {
    let is_calm = trouble.is_none();
    let messages = || is_calm.then(|| system.messages()).flatten();
    rest(lab);
    let messages_before = messages();
    let mut cpu_before = 0.0;
    let sent = || lab.author().namespace.traffic().sent;
    let mut start = Instant::now();
    let sent_before = sent();
    let ran = scope(|scope| {
        let (running, end) = mpsc::sync_channel(1);
        if let Some(trouble) = trouble {
            scope.spawn(move || end.recv().map(|()| disturb(lab, system, trouble, &end)));
        }
        system.run(&mut || {
            cpu_before = lab.cgroups.cpu_seconds();
            start = Instant::now();
            // Nobody waits for the start of a job without trouble.
            let _ = running.send(());
        })
    })?;
    let uploaded = (sent() - sent_before) as f64 / 1e6;
    let cpu = lab.cgroups.cpu_seconds() - cpu_before;
    let messages = messages().zip(messages_before).map(|(after, before)| after.since(&before));
    if !job.is_right(&ran.lines.iter().map(|(_, line)| line.as_str()).collect::<Vec<_>>()) {
        return Err("the output is wrong".to_owned());
    }
    let since = |time: Instant| (time - start).as_secs_f64();
    let mut parts: BTreeMap<&str, f64> = BTreeMap::new();
    for host in &ran.hosts {
        *parts.entry(host).or_default() += 1.0 / ran.hosts.len() as f64;
    }
    let of_workers = parts.iter().filter(|(host, _)| !host.ends_with(&lab.author().name));
    let of_workers = of_workers.map(|(_, part)| *part);
    Ok(Round {
        work: ran.work,
        largest_part: of_workers.clone().fold(0.0, f64::max),
        workers_part: of_workers.sum(),
        seconds: since(ran.ended),
        twin: ran.twin.map(|(ended, work)| (since(ended), work)),
        ideal: lab.ideal(start, ran.work),
        first_result: since(ran.first),
        first_line: since(ran.lines[0].0),
        half_printed: since(ran.lines[ran.lines.len() / 2].0),
        hosts: parts.len() as f64,
        uploaded,
        beside: (is_calm && ran.twin.is_none()).then_some(cpu - ran.work_inside),
        messages,
    })
}

/// Switches hosts off until the job has ended, and then on again.
fn disturb(lab: &Lab, system: &dyn System, trouble: Trouble, end: &Receiver<()>) {
    let restart = |host: &Host| {
        lab.switch_on(host);
        system.start_worker(host);
    };
    let victims = lab.workers()[1..].iter();
    let mut off = VecDeque::new();
    match trouble {
        Trouble::PowerCut => {
            if goes_on(end, Duration::from_secs(10)) {
                off.extend(victims.take(lab.workers().len() / 4));
                off.iter().for_each(|host| lab.switch_off(host));
                goes_on(end, Duration::MAX);
            }
        }
        Trouble::Churn => {
            for host in victims.cycle().take_while(|_| goes_on(end, Duration::from_secs(3))) {
                lab.switch_off(host);
                off.push_back(host);
                if off.len() > 2 {
                    off.pop_front().into_iter().for_each(restart);
                }
            }
        }
    }
    off.into_iter().for_each(restart);
}
