//! Simulated attacks that once ruined a job, each by one attacker with several identities.

use std::process::ExitCode;
use std::time::Duration;

use coordinator_free::{Reason, Tuning};
use essaim_jobs::Trust;
use essaim_sim::event::Fault;
use essaim_sim::net::Weather;
use essaim_sim::scenario::{Lie, Nature, Peer, Plot, Scenario, Scheme};
use essaim_sim::world::World;

use crate::runner::on_all_cores;

/// One simulated attack, with the maximum harm that it may do.
struct Attack {
    name: &'static str,
    trust: Trust,
    copies: u8,
    chunks: u32,
    /// Running time of a chunk in seconds.
    cost: f64,
    /// Number of threads of the author's node.
    author_threads: u16,
    /// Factor by which the author's node is slower than all others.
    author_slowness: f64,
    honest: usize,
    keys: usize,
    nature: Nature,
    /// Share of the chunks that fail at every node.
    doomed: f64,
    /// Share of the chunks that the author's node cannot run, such as those over its time limit.
    flaky: f64,
    /// Maximum mean number of wrong results that the author may accept.
    wrong: u64,
    /// Number of simulated jobs. One is too few where the number of wrong results depends on luck.
    jobs: u64,
    /// Maximum duration of the attacked job, relative to a job on the honest nodes without checks.
    time: f64,
}

/// Seed of the first job of each attack.
const SEED: u64 = 2;

const LIAR: Plot = Plot { lies: 1.0, boasts: true, ..Plot::HARMLESS };

const EXCUSES: Plot = Plot { lie: Lie::Excuse, ..LIAR };
const INVENTOR: Plot = Plot { lies: 0.0, lie: Lie::Invention, returns: true, ..LIAR };

/// Returns an attack on a job with 20 honest nodes and the default verification rule.
const fn attack(name: &'static str, keys: usize, plot: Plot) -> Attack {
    Attack {
        name,
        trust: Trust::Audit,
        copies: 1,
        chunks: 400,
        cost: 0.1,
        author_threads: 2,
        author_slowness: 1.0,
        honest: 20,
        keys,
        nature: Nature::Hostile(plot),
        doomed: 0.0,
        flaky: 0.0,
        wrong: 0,
        jobs: 1,
        time: 4.0,
    }
}

/// Returns an attack by keys that write their messages themselves.
const fn scheme(name: &'static str, keys: usize, scheme: Scheme) -> Attack {
    Attack { nature: Nature::Schemer(scheme), ..attack(name, keys, Plot::HARMLESS) }
}

/// Returns an attack by keys that answer at once and confirm each other. Each is right `after` times
/// at first, and then lies in the share `lies` of its chunks.
const fn sybils(name: &'static str, [keys, honest]: [usize; 2], after: u32, lies: f64) -> Attack {
    let plot = Plot { lies, after, starves: true, ..LIAR };
    Attack { chunks: 2_000, honest, wrong: 10, jobs: 2, time: 5.0, ..attack(name, keys, plot) }
}

const ATTACKS: [Attack; 37] = [
    attack("results that nobody has asked for", 1, Plot { floods: true, ..Plot::HARMLESS }),
    attack("liars that answer at once", 3, Plot { boasts: false, ..LIAR }),
    attack("liars that claim to be fast and idle", 3, LIAR),
    Attack {
        copies: 2,
        // Two keys of one liar are two voices.
        wrong: 8,
        time: 8.0,
        ..attack("the same, two copies required", 3, LIAR)
    },
    Attack {
        copies: 3,
        honest: 8,
        wrong: 8,
        time: 8.0,
        ..attack("4 keys and 8 honest nodes, three copies", 4, LIAR)
    },
    Attack {
        honest: 8,
        ..attack("checkers that lie about honest results", 3, Plot { frames: true, ..LIAR })
    },
    Attack {
        nature: Nature::Grabber,
        ..attack("a key that claims to have run everything", 1, Plot::HARMLESS)
    },
    attack("a key that takes chunks and runs none", 1, Plot { lie: Lie::Silence, ..LIAR }),
    attack("failures of chunks that do not fail", 10, Plot { lie: Lie::Failure, ..LIAR }),
    Attack {
        copies: 2,
        time: 8.0,
        ..attack("ten voices that all differ, two copies", 10, Plot { lie: Lie::Own, ..LIAR })
    },
    Attack {
        chunks: 20,
        cost: 600.0,
        // Six to eight chunks run one after the other, depending on the seed.
        time: 9.0,
        ..attack("20 chunks of ten minutes, 20 newcomers", 3, LIAR)
    },
    Attack {
        cost: 60.0,
        author_threads: 0,
        ..attack("chunks of a minute, the author runs none", 3, LIAR)
    },
    attack(
        "every message at its bounds, from four keys",
        4,
        Plot { floods: true, returns: true, ..LIAR },
    ),
    Attack {
        chunks: 8_000,
        cost: 1.0,
        honest: 58,
        wrong: 8,
        jobs: 2,
        time: 1.8,
        ..attack("6 keys that lie once in ten results", 6, Plot { lies: 0.1, ..LIAR })
    },
    scheme("a key that never acknowledges a grant", 1, Scheme::Squat),
    scheme("12 keys that never acknowledge a grant", 12, Scheme::Squat),
    scheme("12 keys that repeat one old answer", 12, Scheme::Repeat),
    scheme("wrong copies of results", 8, Scheme::Copy),
    Attack { chunks: 4_000, honest: 60, ..scheme("wrong copies, one key", 1, Scheme::Copy) },
    Attack { chunks: 2_000, ..scheme("a copy first, the lie after the draw", 8, Scheme::TwoFaced) },
    Attack {
        trust: Trust::Quorum,
        chunks: 2_000,
        ..scheme("the same, every result is checked", 8, Scheme::TwoFaced)
    },
    Attack { chunks: 4_000, ..scheme("a proven key that takes everything", 1, Scheme::Hoard) },
    Attack { chunks: 4_000, ..scheme("four such keys", 4, Scheme::Hoard) },
    Attack { chunks: 4_000, cost: 0.05, ..scheme("chunks lost in a grant", 2, Scheme::Lose) },
    Attack { chunks: 4_000, cost: 0.05, ..scheme("the same, 8 keys", 8, Scheme::Lose) },
    Attack {
        trust: Trust::Quorum,
        chunks: 240,
        cost: 100.0,
        honest: 1,
        author_slowness: 4.0,
        ..scheme("one honest node, outvoted by 6 keys", 6, Scheme::Outvote)
    },
    Attack {
        trust: Trust::Quorum,
        chunks: 3_000,
        wrong: 12,
        jobs: 2,
        // Each lie begins the sample anew, and the author runs it alone.
        time: 10.0,
        ..attack("8 liars that return, every result checked", 8, Plot { returns: true, ..LIAR })
    },
    Attack {
        chunks: 4_000,
        author_threads: 1,
        doomed: 0.05,
        wrong: 5,
        ..attack("outputs of chunks that fail everywhere", 5, INVENTOR)
    },
    Attack {
        trust: Trust::Quorum,
        chunks: 4_000,
        author_threads: 1,
        doomed: 0.05,
        wrong: 5,
        // One thread runs a sample that the lies have enlarged.
        time: 14.0,
        ..attack("the same, every result is checked", 5, INVENTOR)
    },
    Attack { flaky: 0.05, ..attack("nobody, but the author cannot run all", 0, LIAR) },
    Attack { flaky: 0.05, ..attack("the same, 3 keys with excuses", 3, EXCUSES) },
    sybils("2 keys that confirm each other, alone", [2, 0], 40, 0.3),
    sybils("5 such keys, and one honest node", [5, 1], 40, 0.3),
    sybils("30 such keys, and 3 honest nodes", [30, 3], 10, 0.5),
    Attack { jobs: 1, ..sybils("200 such keys, and 8 honest nodes", [200, 8], 3, 0.3) },
    Attack { trust: Trust::Quorum, ..sybils("8 such keys, every result checked", [8, 1], 40, 0.3) },
    Attack { wrong: 99, ..sybils("30 such keys that lie in 8 of 100", [30, 1], 10, 0.08) },
];

/// Runs the attacks whose names contain `only`, and prints the harm that each has done. Fails if one
/// has achieved more than it may. A failed job has named a wrong output that it had
/// accepted.
pub fn run(only: Option<&String>) -> ExitCode {
    let is_named = |attack: &&Attack| only.is_none_or(|words| attack.name.contains(words));
    let attacks: Vec<&Attack> = ATTACKS.iter().filter(is_named).collect();
    println!("{:45} {:>6} {:>7} {:>12} {:>6}", "attack", "wrong", "failed", "honest bans", "time");
    let results = on_all_cores(0..attacks.len() as u64, |number| attacks[number as usize].run());
    for result in results.values() {
        match result {
            Ok(line) => println!("{line}"),
            Err(line) => println!("{line}  FAILED"),
        }
    }
    let failed = results.values().filter(|result| result.is_err()).count();
    let word = if failed == 0 { "ok" } else { "FAILED" };
    println!("test result: {word}. {} attacks; {failed} succeeded", attacks.len());
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

impl Attack {
    /// Simulates the attack. Returns a line of the table; it is an error if the attack has achieved
    /// more than it may.
    fn run(&self) -> Result<String, String> {
        let ideal = f64::from(self.chunks) * self.cost
            / (self.honest as f64 + f64::from(self.author_threads) / self.author_slowness);
        let job = |seed| World::new(seed, self.scenario(20.0 * ideal), false).run();
        let outcomes: Result<Vec<_>, _> = (SEED..SEED + self.jobs).map(job).collect();
        let outcomes = outcomes.map_err(|halt| {
            let reason = halt.to_string();
            format!("{:45} {}", self.name, reason.lines().next().unwrap_or_default())
        })?;
        let (done, failed): (Vec<_>, Vec<_>) =
            outcomes.iter().partition(|outcome| outcome.reason == Some(Reason::Done));
        let wrong = done.iter().map(|outcome| outcome.wrong).sum::<u64>().div_ceil(self.jobs);
        let banned: u64 = outcomes.iter().map(|outcome| outcome.honest_banned).sum();
        let longest = outcomes.iter().map(|outcome| outcome.makespan).max().unwrap_or_default();
        let time = longest.as_secs_f64() / ideal;
        let failed = format!("{} of {}", failed.len(), self.jobs);
        let line = format!("{:45} {wrong:6} {failed:>7} {banned:12} {time:5.2}x", self.name);
        // Only an attack that can get a wrong result accepted may fail a job.
        let is_repelled = (self.wrong > 0 || done.len() == outcomes.len())
            && wrong <= self.wrong
            && banned == 0
            && time <= self.time;
        if is_repelled { Ok(line) } else { Err(line) }
    }

    fn scenario(&self, deadline: f64) -> Scenario {
        let mut peers = vec![Peer::new(self.author_threads, self.author_slowness)];
        if self.flaky > 0.0 {
            peers[0].nature = Nature::Flaky(self.flaky);
        }
        peers.extend((0..self.honest).map(|_| Peer::new(1, 1.0)));
        peers.extend((0..self.keys).map(|_| Peer { nature: self.nature, ..Peer::new(1, 1.0) }));
        let mut faults: Vec<_> =
            (0..peers.len()).map(|node| (Duration::ZERO, Fault::Join(node))).collect();
        faults.push((Duration::ZERO, Fault::Heal));
        Scenario {
            is_open: false,
            kinds: Vec::new(),
            mild: false,
            chunks: self.chunks,
            trust: self.trust,
            copies: self.copies,
            peers,
            weather: Weather::fair(Duration::from_millis(1), 0.2, 0.1),
            mean: 0.0,
            exponential: false,
            costs: Some(vec![self.cost; self.chunks as usize]),
            doomed: self.doomed,
            blobs: false,
            errors: 0.0,
            counts_wrong: true,
            wrong_below: None,
            tabs: Vec::new(),
            faults,
            heal: Duration::from_secs_f64(deadline),
            group: Tuning::default().group,
            dispatched: Tuning::default().dispatched,
            gossipers: Vec::new(),
            is_native: false,
            rest: Duration::ZERO,
        }
    }
}
