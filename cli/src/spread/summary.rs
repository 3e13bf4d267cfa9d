//! Summary of a build: where its slow programs have run, what that has saved, and what has limited it.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use essaim_base::machine::all_cpus;
use essaim_jobs::Diagnostic;
use essaim_service::report::format::{count, duration, running_time};
use serde_json::json;

use super::sending::Obstacle;
use crate::console::Console;

/// Number of the hosts that are named.
const HOSTS: usize = 8;
/// Time below which a build has no limit that is worth telling.
const BRIEF: Duration = Duration::from_secs(2);

/// Number and processor time of some programs.
#[derive(Clone, Copy, Default)]
struct Tally {
    programs: u64,
    cpu: Duration,
}

impl Tally {
    fn add(&mut self, other: Tally) {
        self.programs += other.programs;
        self.cpu += other.cpu;
    }

    fn text(self) -> String {
        format!("{} ({} of CPU time)", count(self.programs, "program"), duration(self.cpu))
    }
}

/// Figures of one build.
pub struct Summary {
    began: Instant,
    hosts: BTreeMap<String, Tally>,
    here: Tally,
    /// Time of the slow programs that could not be sent, by their names and the reasons.
    kept: HashMap<(String, Obstacle), Duration>,
    /// Name and processor time of the slowest program.
    slowest: (String, Duration),
    /// Time for which each number of slow programs has been running or waiting.
    demands: BTreeMap<usize, Duration>,
    /// Present number of them, and the time of its latest change.
    demand: (usize, Instant),
    /// Greatest number of the cores of all machines so far.
    cores: usize,
}

impl Summary {
    pub fn new() -> Summary {
        let began = Instant::now();
        Summary {
            began,
            hosts: BTreeMap::new(),
            here: Tally::default(),
            kept: HashMap::new(),
            slowest: Default::default(),
            demands: BTreeMap::new(),
            demand: (0, began),
            cores: 0,
        }
    }

    /// Counts a slow program that has run on a host, or else here.
    pub fn add(&mut self, name: &str, host: Option<String>, cpu: Duration) {
        let tally = host.map_or(&mut self.here, |host| self.hosts.entry(host).or_default());
        tally.add(Tally { programs: 1, cpu });
        if cpu > self.slowest.1 {
            self.slowest = (name.to_owned(), cpu);
        }
    }

    /// Notes why a slow program has run here.
    pub fn add_kept(&mut self, name: &str, obstacle: Obstacle, cpu: Duration) {
        *self.kept.entry((name.to_owned(), obstacle)).or_default() += cpu;
    }

    /// Notes how many slow programs are running or waiting, and how many cores there are for them.
    pub fn set_demand(&mut self, programs: usize, cores: usize) {
        let (before, since) = std::mem::replace(&mut self.demand, (programs, Instant::now()));
        *self.demands.entry(before).or_default() += since.elapsed();
        self.cores = self.cores.max(cores);
    }

    /// Returns the limit of a build that has taken some time. Its other processes have used `rest` of this machine's processors.
    fn limit(&self, took: Duration, rest: Duration) -> Diagnostic {
        let cores = self.cores;
        let own = took * u32::from(all_cpus());
        let (most, at_most) =
            self.demands.last_key_value().map_or((0, took), |(n, time)| (*n, *time));
        let lacking: Duration = self.demands.range(..cores).map(|(_, time)| *time).sum();
        let kept = self.kept.iter().max_by_key(|(_, cpu)| **cpu).filter(|(_, cpu)| **cpu > own / 3);
        if let Some(((name, obstacle), cpu)) = kept {
            let message =
                format!("`{name}` ran here for {}, because it {obstacle}", duration(*cpu));
            Diagnostic::new(message, "see docs/builds.md")
        } else if rest > own * 2 / 3 {
            let message = format!("its shells and short tools took {} here", duration(rest));
            Diagnostic::new(message, "--always NAME sends a script as a whole")
        } else if most < cores && at_most > took / 3 {
            let message = format!("it ran at most {most} at once, and there are {cores} cores");
            Diagnostic::new(
                message,
                format!("if the command takes -j, give it -j {} or more", 4 * cores),
            )
        } else if lacking > took / 2 {
            let (name, cpu) = &self.slowest;
            let message = format!(
                "for {}, too few programs were ready for {cores} cores; the slowest was `{name}` ({})",
                duration(lacking),
                running_time(*cpu)
            );
            Diagnostic::new(message, "")
        } else {
            Diagnostic::new(format!("all {cores} cores were busy"), "add hosts")
        }
    }

    /// Prints the summary, unless no slow program has run. All processes here have taken the time `cpu`.
    pub fn report(self, console: Console, cpu: Duration) {
        let mut away = Tally::default();
        self.hosts.values().for_each(|tally| away.add(*tally));
        if away.programs + self.here.programs == 0 {
            return;
        }
        let took = self.began.elapsed();
        let alone = (cpu + away.cpu) / u32::from(all_cpus());
        let mut text = format!("essaim: {} ran here", self.here.text());
        if away.programs > 0 {
            let named =
                self.hosts.iter().map(|(host, tally)| format!("{host}: {}", tally.programs));
            let hosts = match self.hosts.len() {
                ..=HOSTS => Vec::from_iter(named).join(", "),
                many => count(many as u64, "host"),
            };
            text += &format!(", and {} elsewhere ({hosts})", away.text());
        }
        if alone > took && away.programs > 0 {
            let took = duration(took);
            let alone = duration(alone);
            text += &format!(
                "\n  the build took {took}, instead of about {alone} on this machine alone"
            );
        }
        let limit = (took >= BRIEF).then(|| self.limit(took, cpu.saturating_sub(self.here.cpu)));
        if let Some(Diagnostic { message, hint }) = &limit {
            text += &format!("\n  limit: {message}");
            if !hint.is_empty() {
                text += &format!("\n  hint: {hint}");
            }
        }
        let figures =
            |tally: &Tally| json!({ "programs": tally.programs, "cpu": tally.cpu.as_secs_f64() });
        let hosts =
            BTreeMap::from_iter(self.hosts.iter().map(|(host, tally)| (host, figures(tally))));
        let fields = json!({
            "seconds": took.as_secs_f64(),
            "seconds_alone": alone.max(took).as_secs_f64(),
            "here": figures(&self.here),
            "hosts": hosts,
            "limit": limit,
        });
        console.report(text, "spread", fields);
    }
}
