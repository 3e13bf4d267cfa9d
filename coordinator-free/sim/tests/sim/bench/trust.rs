//! Benchmark of the rules that verify results, against attackers with a share of the peers. It
//! shows the cost of each rule, and the wrong results that the rule lets through.

use std::time::Duration;

use coordinator_free::{Reason, Tuning};
use essaim_jobs::Trust;
use essaim_sim::event::Fault;
use essaim_sim::net::{Rng, Weather};
use essaim_sim::scenario::{Nature, Peer, Plot, Scenario};
use essaim_sim::world::{Outcome, World};

use super::Asked;

/// Default number of chunks per thread.
pub const CHUNKS: usize = 240;
/// Mean running time of a chunk in seconds.
const MEAN: f64 = 1.0;
/// Fraction of the runs in which an honest peer returns a wrong output.
const ERRORS: f64 = 1e-4;
/// Maximum duration of a job, as a multiple of the ideal duration.
const LIMIT: f64 = 30.0;

const ATTACKS: [(&str, Plot); 7] = [
    ("always", Plot { lies: 1.0, ..Plot::HARMLESS }),
    ("one in ten", Plot { lies: 0.1, ..Plot::HARMLESS }),
    ("3 in 100", Plot { lies: 0.03, ..Plot::HARMLESS }),
    ("sleepers, 10", Plot { lies: 1.0, after: 10, ..Plot::HARMLESS }),
    ("sleepers, 200", Plot { lies: 1.0, after: 200, ..Plot::HARMLESS }),
    ("whitewashers", Plot { lies: 1.0, returns: true, ..Plot::HARMLESS }),
    ("framers", Plot { frames: true, ..Plot::HARMLESS }),
];
/// Name of the line without an attack.
const HONEST: &str = "honest";
/// Verification rule: its name, and the options of `essaim run` that select it.
type Rule = (&'static str, Trust, u8);
const RULES: [Rule; 3] =
    [("audit", Trust::Audit, 1), ("quorum", Trust::Quorum, 1), ("2 copies", Trust::Own, 2)];

/// Swarm and attack of one line in the result table.
struct Case {
    peers: usize,
    /// Number of chunks per thread.
    chunks: usize,
    author_threads: u16,
    hostile: f64,
    plot: Plot,
    is_wide: bool,
    /// Mean lifetime of a peer in seconds; `None` if no peer crashes.
    lifetime: Option<f64>,
}

pub fn run(asked: &Asked) -> Result<(), String> {
    let seeds = asked.seeds.unwrap_or(4);
    let is_asked = |name: &str| asked.rule.as_ref().is_none_or(|rule| rule == name);
    let rules: Vec<Rule> = RULES.into_iter().filter(|(name, ..)| is_asked(name)).collect();
    if rules.is_empty() {
        let known: Vec<&str> = RULES.iter().map(|(name, ..)| *name).collect();
        return Err(format!("there is no such rule; hint: use one of {}", known.join(", ")));
    }
    let attacks = ATTACKS.map(|(name, _)| name).into_iter().chain([HONEST]);
    let attack = asked.attack.as_deref();
    if attack.is_some_and(|attack| !attacks.clone().any(|name| name == attack)) {
        let known: Vec<&str> = attacks.collect();
        return Err(format!("there is no such attack; hint: use one of {}", known.join(", ")));
    }
    println!("wrong: believed wrong results per 10,000 chunks, mean and worst of {seeds} jobs");
    println!("failed: jobs that have named a wrong output; the other columns leave them out");
    println!(
        "{:28} {:9} {:>6} {:>7} {:>6} {:>7} {:>6} {:>6} {:>6}",
        "attack", "rule", "wrong", "worst", "extra", "time", "held", "bans", "failed"
    );
    for &peers in asked.peers.as_deref().unwrap_or(&[64]) {
        let case = |hostile, plot| Case {
            peers,
            chunks: asked.chunks,
            author_threads: asked.threads.unwrap_or(2),
            hostile,
            plot,
            is_wide: asked.wide,
            lifetime: asked.churn.then_some(asked.lifetime),
        };
        if attack.is_none_or(|attack| attack == HONEST) {
            let name = format!("{peers} peers, all {HONEST}");
            line(&name, &case(0.0, Plot::HARMLESS), &rules, seeds)?;
        }
        for share in asked.shares.as_deref().unwrap_or(&[10]) {
            let asked = |(name, _): &(&str, Plot)| attack.is_none_or(|attack| attack == *name);
            for (name, plot) in ATTACKS.into_iter().filter(asked) {
                let name = format!("{peers} peers, {share} % {name}");
                line(&name, &case(f64::from(*share) / 100.0, plot), &rules, seeds)?;
            }
        }
    }
    Ok(())
}

/// Prints the results of one attack, with one line per verification rule.
fn line(name: &str, case: &Case, rules: &[Rule], seeds: u64) -> Result<(), String> {
    for &(rule, trust, copies) in rules {
        let chunks = (case.peers * case.chunks) as f64;
        let mut outcomes: Vec<(f64, Outcome)> = Vec::new();
        for seed in 0..seeds {
            let (scenario, ideal) = scenario(seed, case, (trust, copies));
            let outcome = World::new(seed, scenario, false)
                .run()
                .map_err(|halt| format!("{name}, {rule}, seed {seed}: {halt}"))?;
            outcomes.push((ideal, outcome));
        }
        let failed = outcomes.extract_if(.., |(_, it)| it.reason != Some(Reason::Done)).count();
        if outcomes.is_empty() {
            println!("{name:28} {rule:9} {failed:50}");
            continue;
        }
        let mean = |of: &dyn Fn(&(f64, Outcome)) -> f64| {
            outcomes.iter().map(of).sum::<f64>() / outcomes.len() as f64
        };
        let wrong = |(_, outcome): &(f64, Outcome)| outcome.wrong as f64 / chunks * 1e4;
        println!(
            "{name:28} {rule:9} {:6.2} {:7.2} {:5.1}% {:6.2}x {:5.0}% {:6.2} {failed:6}",
            mean(&wrong),
            outcomes.iter().map(wrong).fold(0.0, f64::max),
            mean(&|(_, outcome)| (outcome.runs as f64 / chunks - 1.0) * 100.0),
            mean(&|(ideal, outcome)| outcome.makespan.as_secs_f64() / ideal),
            mean(&|(_, outcome)| outcome.most_held as f64 / chunks * 100.0),
            mean(&|(_, outcome)| outcome.honest_banned as f64),
        );
    }
    Ok(())
}

/// Returns the scenario of an attack, and the ideal duration of its job on the honest nodes.
fn scenario(seed: u64, case: &Case, (trust, copies): (Trust, u8)) -> (Scenario, f64) {
    let mut rng = Rng::of(seed, "trust");
    let hostile = (case.peers as f64 * case.hostile).round() as usize;
    let mut peers = vec![Peer::new(case.author_threads, 1.0)];
    let mut faults = vec![(Duration::ZERO, Fault::Join(0))];
    let mut speed = f64::from(case.author_threads);
    let costs: Vec<f64> =
        (0..case.peers * case.chunks).map(|_| MEAN * rng.log_normal(0.3) / 1.046).collect();
    let ideal_guess = costs.iter().sum::<f64>() / case.peers as f64;
    for place in 0..case.peers {
        let mut from = rng.unit() * 0.05;
        loop {
            let until = match case.lifetime {
                Some(mean) if place >= hostile => from + mean * rng.exponential(),
                _ => f64::INFINITY,
            };
            let slowness = 1.0 / (rng.log_normal(0.5) / 1.133);
            let nature = if place < hostile { Nature::Hostile(case.plot) } else { Nature::Honest };
            faults.push((Duration::from_secs_f64(from), Fault::Join(peers.len())));
            if until.is_finite() {
                let crash = Fault::Crash { node: peers.len(), disk: false };
                faults.push((Duration::from_secs_f64(until), crash));
            }
            if from < 1.0 && place >= hostile {
                speed += 1.0 / slowness;
            }
            peers.push(Peer { nature, ..Peer::new(1, slowness) });
            if until > 4.0 * ideal_guess {
                break;
            }
            from = until;
        }
    }
    faults.push((Duration::ZERO, Fault::Heal));
    faults.sort_by_key(|(at, _)| *at);
    let ideal = costs.iter().sum::<f64>() / speed;
    let median = Duration::from_millis(if case.is_wide { 60 } else { 1 });
    let scenario = Scenario {
        is_open: false,
        kinds: Vec::new(),
        mild: false,
        chunks: costs.len() as u32,
        trust,
        copies,
        peers,
        weather: Weather::fair(median, if case.is_wide { 0.4 } else { 0.2 }, 0.1),
        mean: 0.0,
        exponential: false,
        costs: Some(costs),
        doomed: 0.0,
        blobs: false,
        errors: ERRORS,
        counts_wrong: true,
        wrong_below: None,
        tabs: Vec::new(),
        faults,
        heal: Duration::from_secs_f64(LIMIT * ideal),
        group: Tuning::default().group,
        dispatched: Tuning::default().dispatched,
        gossipers: Vec::new(),
        is_native: false,
        rest: Duration::ZERO,
    };
    (scenario, ideal)
}
