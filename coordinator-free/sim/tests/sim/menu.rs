//! Kinds of simulated faults, with their probabilities and the events that they must cause.

use std::collections::BTreeSet;
use std::time::Duration;

use essaim_jobs::Trust;
use essaim_sim::event::{Cut, Fault};
use essaim_sim::net::Rng;
use essaim_sim::scenario::{Lie, Nature, Peer, Plot, Scenario};

/// One kind of simulated fault.
pub struct Kind {
    pub name: &'static str,
    /// Fraction of the simulations that have this kind of fault.
    chance: f64,
    /// True if the core survives the fault. Other faults are drawn only on request, with `--with`.
    survived: bool,
    /// True if the fault does not justify that chunks run more than once.
    mild: bool,
    /// Names of the events that the fault must cause in at least one simulation of a full test run.
    pub fires: &'static [&'static str],
    /// Function that adds the fault to a scenario, and returns false if the scenario is unsuitable.
    plan: fn(&mut Scenario, &mut Rng) -> bool,
}

/// Number of simulations of which one has no faults. Without faults, a simulation must waste almost
/// no work.
const QUIET: u64 = 12;

#[rustfmt::skip]
pub const MENU: &[Kind] = &[
    Kind { name: "loss", chance: 0.4, survived: true, mild: false, fires: &["loss"], plan: loss },
    Kind { name: "duplication", chance: 0.3, survived: true, mild: true, fires: &["duplication"], plan: duplication },
    Kind { name: "reordering", chance: 0.3, survived: true, mild: false, fires: &["reordering"], plan: reordering },
    Kind { name: "tail", chance: 0.3, survived: true, mild: false, fires: &["long delay"], plan: tail },
    Kind { name: "partition", chance: 0.25, survived: true, mild: false, fires: &["partition"], plan: partition },
    Kind { name: "one-way", chance: 0.25, survived: true, mild: false, fires: &["one-way cut"], plan: one_way },
    Kind { name: "author-away", chance: 0.15, survived: true, mild: false, fires: &["author away"], plan: author_away },
    Kind { name: "crash", chance: 0.4, survived: true, mild: false, fires: &["crash", "output lost"], plan: crash },
    Kind { name: "restart", chance: 0.3, survived: true, mild: false, fires: &["restart without disk"], plan: restart },
    Kind { name: "restart-disk", chance: 0.2, survived: true, mild: false, fires: &["restart with disk"], plan: restart_disk },
    Kind { name: "author-restart", chance: 0.15, survived: true, mild: false, fires: &["author restart"], plan: author_restart },
    Kind { name: "author-moves", chance: 0.12, survived: true, mild: false, fires: &["author moves"], plan: author_moves },
    Kind { name: "detached", chance: 0.08, survived: true, mild: false, fires: &["deposit"], plan: detached },
    Kind { name: "half-dies", chance: 0.08, survived: true, mild: false, fires: &["crash"], plan: half_dies },
    Kind { name: "slow", chance: 0.3, survived: true, mild: true, fires: &["slow peer"], plan: slow },
    Kind { name: "slowdown", chance: 0.2, survived: true, mild: false, fires: &["slowdown"], plan: slowdown },
    Kind { name: "skew", chance: 0.3, survived: true, mild: true, fires: &["clock skew"], plan: skew },
    Kind { name: "jump", chance: 0.2, survived: true, mild: false, fires: &["clock jump", "clock jump back"], plan: jump },
    Kind { name: "far-jump", chance: 0.05, survived: true, mild: false, fires: &["far clock jump"], plan: far_jump },
    Kind { name: "late", chance: 0.4, survived: true, mild: true, fires: &["late joiner"], plan: late },
    Kind { name: "leave", chance: 0.2, survived: true, mild: true, fires: &["leave"], plan: leave },
    Kind { name: "pause", chance: 0.2, survived: true, mild: true, fires: &["pause"], plan: pause },
    Kind { name: "forgery", chance: 0.25, survived: true, mild: true, fires: &["forgery"], plan: forgery },
    Kind { name: "flaky", chance: 0.15, survived: true, mild: false, fires: &["failed chunk"], plan: flaky },
    Kind { name: "liar", chance: 0.3, survived: true, mild: false, fires: &["lie"], plan: liar },
    Kind { name: "hog", chance: 0.1, survived: true, mild: false, fires: &["chunk hogged"], plan: hog },
    Kind { name: "grab", chance: 0.1, survived: true, mild: false, fires: &["grab"], plan: grab },
    Kind { name: "spam", chance: 0.1, survived: true, mild: false, fires: &["spam"], plan: spam },
    Kind { name: "attack", chance: 0.5, survived: true, mild: false, fires: &["flood", "new key"], plan: attack },
    Kind { name: "doomed", chance: 0.1, survived: true, mild: false, fires: &["doomed chunk", "given up"], plan: doomed },
    Kind { name: "sybils", chance: 0.2, survived: true, mild: false, fires: &["final output compared"], plan: sybils },
    Kind { name: "tabs", chance: 0.06, survived: true, mild: false, fires: &["result of a tab", "lie of a tab"], plan: tabs },
    Kind { name: "asked", chance: 0.2, survived: true, mild: false, fires: &[], plan: asked },
    Kind { name: "crowded", chance: 0.3, survived: true, mild: true, fires: &["too many members"], plan: crowded },
    Kind { name: "gossipers", chance: 0.15, survived: true, mild: true, fires: &["heartbeat ignored"], plan: gossipers },
    Kind { name: "steps", chance: 0.35, survived: true, mild: true, fires: &["chunks appended", "step with a holder", "chunk withdrawn"], plan: steps },
];

/// Selection of the kinds of faults that are simulated.
#[derive(Clone, Debug, Default)]
pub struct Menu {
    /// Names of the faults that every suitable scenario contains.
    pub with: Vec<String>,
    pub without: Vec<String>,
    /// Names of the only faults that are simulated, besides those in `with`; `None` for all.
    pub only: Option<Vec<String>>,
}

impl Menu {
    /// Checks that every selected fault exists.
    pub fn check(&self) -> Result<(), String> {
        let names = self.with.iter().chain(&self.without).chain(self.only.iter().flatten());
        match names.into_iter().find(|name| MENU.iter().all(|kind| kind.name != **name)) {
            Some(name) => {
                let known: Vec<&str> = MENU.iter().map(|kind| kind.name).collect();
                Err(format!("there is no fault \"{name}\"; hint: use one of {}", known.join(", ")))
            }
            None => Ok(()),
        }
    }

    pub fn has(&self, kind: &Kind) -> bool {
        let named = |names: &[String]| names.iter().any(|name| name == kind.name);
        let drawn = self.only.as_ref().map_or(kind.survived, |only| named(only));
        named(&self.with) || (drawn && !named(&self.without))
    }

    /// Adds random faults to a scenario. Each kind uses its own random numbers, so that other kinds
    /// do not change it.
    pub fn plan(&self, seed: u64, scenario: &mut Scenario) {
        let quiet = seed.is_multiple_of(QUIET);
        for kind in MENU.iter().filter(|kind| self.has(kind)) {
            let mut rng = Rng::of(seed, kind.name);
            let always = self.with.iter().any(|name| name == kind.name);
            if (always || (!quiet && rng.chance(kind.chance))) && (kind.plan)(scenario, &mut rng) {
                scenario.kinds.push(kind.name);
                scenario.mild &= kind.mild;
            }
        }
    }

    /// Returns the command-line options that select the same faults.
    pub fn options(&self) -> String {
        let list = |name: &str, list: &[String]| match list {
            [] => String::new(),
            list => format!(" --{name} {}", list.join(",")),
        };
        let only = self.only.as_ref().map_or_else(String::new, |only| list("only", only));
        only + &list("with", &self.with) + &list("without", &self.without)
    }
}

fn loss(world: &mut Scenario, rng: &mut Rng) -> bool {
    world.weather.loss = 0.3 * rng.unit();
    true
}

fn duplication(world: &mut Scenario, rng: &mut Rng) -> bool {
    world.weather.duplication = 0.2 * rng.unit();
    true
}

fn reordering(world: &mut Scenario, rng: &mut Rng) -> bool {
    world.weather.jitter = rng.between(0.5, 1.2);
    true
}

fn tail(world: &mut Scenario, rng: &mut Rng) -> bool {
    world.weather.tail = 0.05 * rng.unit();
    true
}

/// Adds a network failure that lasts at most the fraction `most` of the time in which faults occur.
fn cut(
    world: &mut Scenario,
    rng: &mut Rng,
    name: &'static str,
    ends: [BTreeSet<usize>; 2],
    most: f64,
) {
    let at = world.early(rng);
    let number = world.faults.len();
    let until = world.heal.min(at + world.heal.mul_f64(most * rng.between(0.3, 1.0)));
    let [from, to] = ends;
    let cut = Cut { number, name, from, to, both: name != "one-way cut", noticed: rng.chance(0.4) };
    world.fault(at, Fault::Cut(cut));
    world.fault(until, Fault::Mend(number));
}

fn partition(world: &mut Scenario, rng: &mut Rng) -> bool {
    for _ in 0..=rng.below(3) {
        let (one, other) = (0..world.peers.len()).partition(|_| rng.chance(0.5));
        cut(world, rng, "partition", [one, other], 1.0);
    }
    true
}

fn one_way(world: &mut Scenario, rng: &mut Rng) -> bool {
    for _ in 0..=rng.below(4) {
        let mut side = || (0..world.peers.len()).filter(|_| rng.chance(0.4)).collect();
        let sides = [side(), side()];
        cut(world, rng, "one-way cut", sides, 1.0);
    }
    true
}

fn author_away(world: &mut Scenario, rng: &mut Rng) -> bool {
    let all = 1..world.peers.len();
    cut(world, rng, "author away", [[0].into(), all.collect()], 0.5);
    true
}

fn die(world: &mut Scenario, rng: &mut Rng, back: bool, disk: bool) -> bool {
    let Some(node) = world.victim(rng) else { return false };
    let at = world.early(rng);
    world.fault(at, Fault::Crash { node, disk });
    if back {
        let back = world.later(rng, at);
        world.fault(back, Fault::Join(node));
    }
    true
}

fn crash(world: &mut Scenario, rng: &mut Rng) -> bool {
    (0..=rng.below(3)).all(|_| die(world, rng, false, false))
}

fn restart(world: &mut Scenario, rng: &mut Rng) -> bool {
    (0..=rng.below(2)).all(|_| die(world, rng, true, false))
}

fn restart_disk(world: &mut Scenario, rng: &mut Rng) -> bool {
    (0..=rng.below(2)).all(|_| die(world, rng, true, true))
}

fn author_restart(world: &mut Scenario, rng: &mut Rng) -> bool {
    for _ in 0..=rng.below(2) {
        let at = world.early(rng);
        let back = world.later(rng, at);
        world.fault(at, Fault::Crash { node: 0, disk: true });
        world.fault(back, Fault::Join(0));
    }
    true
}

/// Moves the author to another machine, after a crash that leaves it nothing but its key.
fn author_moves(world: &mut Scenario, rng: &mut Rng) -> bool {
    let at = world.early(rng);
    let back = world.later(rng, at);
    world.fault(at, Fault::Crash { node: 0, disk: false });
    world.fault(back, Fault::Join(0));
    true
}

/// Makes the author absent for a long time, in which workers crash. The author returns with its
/// disk or without.
fn detached(world: &mut Scenario, rng: &mut Rng) -> bool {
    let at = world.early(rng);
    world.heal += Duration::from_secs_f64(rng.between(8.0, 25.0));
    // Members rightly leave after a minute without the author, by clocks of up to double speed.
    let at = at.max(world.heal.saturating_sub(Duration::from_secs(27)));
    for _ in 0..rng.below(3) {
        let Some(node) = world.victim(rng) else { break };
        let died = at + (world.heal - at).mul_f64(rng.between(0.5, 1.0));
        world.fault(died, Fault::Crash { node, disk: false });
    }
    let disk = rng.chance(0.5);
    world.fault(at, Fault::Crash { node: 0, disk });
    world.fault(world.heal, Fault::Join(0));
    true
}

fn half_dies(world: &mut Scenario, rng: &mut Rng) -> bool {
    let at = world.early(rng);
    let dying: Vec<usize> = (world.staying()..world.peers.len()).step_by(2).collect();
    dying.iter().for_each(|node| world.fault(at, Fault::Crash { node: *node, disk: false }));
    !dying.is_empty()
}

fn slow(world: &mut Scenario, rng: &mut Rng) -> bool {
    let Some(node) = world.victim(rng) else { return false };
    world.peers[node].slowness *= rng.between(2.0, 20.0);
    true
}

fn slowdown(world: &mut Scenario, rng: &mut Rng) -> bool {
    let Some(node) = world.victim(rng) else { return false };
    let at = world.early(rng);
    let slowness = world.peers[node].slowness * rng.between(2.0, 20.0);
    world.fault(at, Fault::Slowness(node, slowness));
    true
}

fn skew(world: &mut Scenario, rng: &mut Rng) -> bool {
    for peer in &mut world.peers {
        if rng.chance(0.5) {
            peer.clock_speed = 2_f64.powf(rng.between(-1.0, 1.0));
        }
    }
    true
}

fn jump(world: &mut Scenario, rng: &mut Rng) -> bool {
    for _ in 0..=rng.below(3) {
        let at = world.early(rng);
        let node = rng.below(world.peers.len() as u64) as usize;
        let seconds = if rng.chance(0.6) { rng.between(0.0, 50.0) } else { rng.between(-5.0, 0.0) };
        world.fault(at, Fault::Jump(node, (seconds * 1e3) as i64));
    }
    true
}

fn far_jump(world: &mut Scenario, rng: &mut Rng) -> bool {
    let Some(node) = world.victim(rng) else { return false };
    let at = world.early(rng);
    world.fault(at, Fault::Jump(node, 60_000 + rng.below(240_000) as i64));
    true
}

fn late(world: &mut Scenario, rng: &mut Rng) -> bool {
    for node in 1..world.peers.len() {
        if rng.chance(0.4) {
            let at = world.early(rng);
            let joins = |(_, fault): &&mut (Duration, Fault)| *fault == Fault::Join(node);
            world.faults.iter_mut().find(joins).expect("every node joins").0 = at;
        }
    }
    true
}

fn leave(world: &mut Scenario, rng: &mut Rng) -> bool {
    let Some(node) = world.victim(rng) else { return false };
    let at = world.early(rng);
    world.fault(at, Fault::Leave(node));
    true
}

fn pause(world: &mut Scenario, rng: &mut Rng) -> bool {
    let node = world.worker(rng);
    let at = world.early(rng);
    let until = world.later(rng, at);
    world.fault(at, Fault::Threads(node, 0));
    world.fault(until, Fault::Threads(node, world.peers[node].threads));
    true
}

fn forgery(world: &mut Scenario, rng: &mut Rng) -> bool {
    for _ in 0..5 + rng.below(20) {
        let at = world.early(rng);
        world.fault(at, Fault::Forge);
    }
    true
}

/// Makes a random node misbehave in the given way.
fn turn(world: &mut Scenario, rng: &mut Rng, nature: Nature) -> bool {
    let Some(node) = world.victim(rng) else { return false };
    world.peers[node].nature = nature;
    true
}

fn flaky(world: &mut Scenario, rng: &mut Rng) -> bool {
    turn(world, rng, Nature::Flaky(0.05))
}

fn liar(world: &mut Scenario, rng: &mut Rng) -> bool {
    let share = rng.between(0.05, 1.0);
    let more = world.peers.len() > 8 && rng.chance(0.5);
    let lies = world.is_checked() && turn(world, rng, Nature::Liar(share));
    // A share of the results is checked, so some lies are believed.
    world.counts_wrong |= lies && world.trust == Trust::Audit;
    if lies && more {
        turn(world, rng, Nature::Liar(1.0));
    }
    lies
}

fn hog(world: &mut Scenario, rng: &mut Rng) -> bool {
    turn(world, rng, Nature::Hog)
}

fn grab(world: &mut Scenario, rng: &mut Rng) -> bool {
    turn(world, rng, Nature::Grabber)
}

fn spam(world: &mut Scenario, rng: &mut Rng) -> bool {
    let rate = 100 + rng.below(400) as u32;
    turn(world, rng, Nature::Spammer(rate))
}

/// Gives one attacker up to 40 % of the workers. It is at most 20 % if the author's node runs
/// nothing. The attacker uses its workers together.
fn attack(world: &mut Scenario, rng: &mut Rng) -> bool {
    if !world.is_checked() {
        return false;
    }
    if world.copies > 1 {
        // Two keys of one attacker are enough then, and everybody is told so.
        world.copies = 1;
        world.trust = Trust::Quorum;
    }
    let plot = Plot {
        lies: [1.0, 0.1, 0.03][rng.below(3) as usize],
        lie: [Lie::Shared, Lie::Shared, Lie::Own, Lie::Failure, Lie::Silence]
            [rng.below(5) as usize],
        after: [0, 0, 10, 50][rng.below(4) as usize],
        frames: rng.chance(0.2),
        returns: rng.chance(0.3),
        boasts: rng.chance(0.5),
        floods: rng.chance(0.5),
        starves: false,
    };
    // Without a run of the author's own, nothing is promised against more.
    let workers = world.peers.len() as f64 - 1.0;
    let is_judge = world.peers[0].threads > 0;
    let liars = world.peers.iter().filter(|peer| peer.nature != Nature::Honest).count();
    let share = rng.between(0.1, 0.4);
    let keys = if is_judge { (workers * share).round() } else { (workers * 0.2).floor() } as usize;
    let keys = if is_judge { keys } else { keys.saturating_sub(liars) };
    let turned = (0..keys).filter(|_| turn(world, rng, Nature::Hostile(plot))).count();
    world.counts_wrong |= turned > 0;
    turned > 0
}

/// Makes some chunks fail on every node. Worlds with nodes that only claim chunks are excluded,
/// because those chunks would wait for them.
fn doomed(world: &mut Scenario, rng: &mut Rng) -> bool {
    if world.peers.iter().any(|peer| matches!(peer.nature, Nature::Grabber | Nature::Hog)) {
        return false;
    }
    world.doomed = rng.between(0.01, 0.3);
    true
}

/// Adds keys of one attacker, which may outnumber the honest workers. They answer at once, are right
/// at first, and confirm each other.
fn sybils(world: &mut Scenario, rng: &mut Rng) -> bool {
    if world.trust == Trust::Own || world.peers[0].threads == 0 {
        return false;
    }
    let plot = Plot {
        lies: [1.0, 0.3, 0.1, 0.03][rng.below(4) as usize],
        after: [2, 10, 50][rng.below(3) as usize],
        boasts: rng.chance(0.5),
        starves: rng.chance(0.5),
        ..Plot::HARMLESS
    };
    for _ in 0..rng.between(1.0, 4.5).exp2() as usize {
        world.fault(Duration::from_millis(rng.below(50)), Fault::Join(world.peers.len()));
        world.peers.push(Peer { nature: Nature::Hostile(plot), ..Peer::new(1, 1.0) });
    }
    world.counts_wrong = true;
    true
}

/// Adds tabs to the author's node, some of which may lie.
fn tabs(world: &mut Scenario, rng: &mut Rng) -> bool {
    if world.peers[0].threads == 0 || world.trust == Trust::Quorum || world.copies > 1 {
        return false;
    }
    for _ in 0..=rng.below(8) {
        let lies = [0.0, 0.0, 0.0, 1.0, 0.1, 0.03][rng.below(6) as usize];
        world.tabs.push(Plot { lies, after: rng.below(120) as u32, ..Plot::HARMLESS });
        world.counts_wrong |= lies > 0.0;
    }
    true
}

/// Lets the author ask for a bound on the wrong results.
fn asked(world: &mut Scenario, rng: &mut Rng) -> bool {
    let may_ask = world.is_checked() && world.peers[0].threads > 0;
    world.wrong_below = may_ask.then(|| [0.2, 0.05, 0.01][rng.below(3) as usize]);
    may_ask
}

/// Lets the author's node serve fewer members than the job gets. They then change to work stealing.
fn crowded(world: &mut Scenario, rng: &mut Rng) -> bool {
    world.dispatched = rng.below(world.peers.len() as u64 - 1) as usize;
    true
}

/// Makes some members gossip although the author's node hands out all work.
fn gossipers(world: &mut Scenario, rng: &mut Rng) -> bool {
    world.gossipers = (1..world.peers.len()).filter(|_| rng.chance(0.5)).collect();
    !world.gossipers.is_empty()
}

/// Makes the job an open one, whose chunks come in bursts. It ends with its author, and gossiping nodes and tabs take no part.
fn steps(world: &mut Scenario, rng: &mut Rng) -> bool {
    const MOST: u32 = 400;
    let unfit = ["author-restart", "author-moves", "detached", "gossipers", "tabs"];
    if world.kinds.iter().any(|kind| unfit.contains(kind)) {
        return false;
    }
    let is_trusted = |peer: &Peer| matches!(peer.nature, Nature::Honest | Nature::Flaky(_));
    let may_be_native = !world.is_checked() && world.peers.iter().all(is_trusted);
    world.is_open = true;
    world.is_native = may_be_native && rng.chance(0.8);
    let chunks = world.chunks.min(MOST);
    world.mean *= f64::from(world.chunks) / f64::from(chunks);
    world.chunks = chunks;
    let bursts = chunks.min([1, 5, 40, MOST][rng.below(4) as usize]);
    let mut times: Vec<Duration> = (0..bursts).map(|_| world.early(rng)).collect();
    times.sort();
    for (burst, at) in (1..).zip(times) {
        world.fault(at, Fault::Append(chunks * burst / bursts));
    }
    for _ in 0..rng.below(4) {
        let at = world.early(rng);
        world.fault(at, Fault::Withdraw);
    }
    true
}
