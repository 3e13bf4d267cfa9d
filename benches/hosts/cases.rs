//! Cases that the lab measures.

use crate::lab::{HOME, LAN, Net, SLOW};
use crate::measure::Round;
use crate::work::Work;

/// Ideal time of most jobs, in seconds.
const SECONDS: f64 = 20.0;
/// Share of a core that most hosts have.
const SHARE: f64 = 1.0 / 16.0;
/// Share of a core for each of 16 hosts.
const SMALL_SHARE: f64 = 1.0 / 32.0;
/// Share of a core for each host of the grid.
const GRID_SHARE: f64 = 1.0 / 8.0;

/// Kind of swarm in which essaim runs a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Swarm {
    Private,
    /// A public swarm, and an author who has never met the peers.
    Public,
    /// A public swarm, and an author who has run the same job before.
    Known,
    /// A private swarm without peers. The workers are browsers, which are new to the author in each job.
    Tabs,
}

/// Loss of hosts during a job. The first worker always stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// A quarter of the workers lose power after ten seconds.
    PowerCut,
    /// A worker loses power every three seconds, and is back six seconds later.
    Churn,
}

/// Job on a number of hosts.
#[derive(Clone, Debug)]
pub struct Case {
    pub name: String,
    pub net: Net,
    /// Share of a core for each host, beginning with the author's.
    pub shares: Vec<f64>,
    pub swarm: Swarm,
    pub work: Work,
    /// Further options of `essaim run`.
    pub options: Vec<String>,
    pub trouble: Option<Trouble>,
    /// True if HyperQueue and Dask run the job, too.
    pub has_rivals: bool,
    /// True if a twin of the author's host runs the job alone at the same time, on the same core.
    pub has_twin: bool,
    /// Test of the chunks and bytes of each round.
    pub has_right_counts: fn(&Round) -> bool,
}

impl Case {
    /// Returns a job without input that ideally takes `seconds` on the workers alone.
    fn items(name: &str, net: Net, workers: &[f64], seconds: f64) -> Case {
        let count = (seconds * workers.iter().sum::<f64>() * 1e3) as u64;
        Case {
            name: name.to_owned(),
            net,
            shares: [&[0.0], workers].concat(),
            swarm: Swarm::Private,
            work: Work::Items { count, input: 0, output: 0 },
            options: Vec::new(),
            trouble: None,
            has_rivals: true,
            has_twin: false,
            has_right_counts: |_| true,
        }
    }

    /// Returns a job in which the author's host computes, too, and is as fast as each worker.
    fn shared(name: &str, net: Net, share: f64, workers: usize, work: Work) -> Case {
        let shares = vec![share; workers + 1];
        Case { shares, work, has_rivals: false, ..Case::items(name, net, &[], 0.0) }
    }

    /// Returns the same job on the author's host alone, if that host computes beside peers, and has no
    /// twin.
    pub fn alone(&self) -> Option<Case> {
        let shares = self.shares[..1].to_vec();
        let alone = Case { swarm: Swarm::Private, has_right_counts: |_| true, ..self.clone() };
        (shares[0] > 0.0 && !self.has_twin && self.swarm != Swarm::Tabs)
            .then_some(Case { shares, ..alone })
    }
}

/// Returns the cases of the main table.
pub fn table() -> Vec<Case> {
    let words = Work::Words { bytes: 200_000_000 };
    let many = |name, net, seconds| Case::items(name, net, &[SMALL_SHARE; 16], seconds);
    let audit = |name, swarm| {
        // 250 chunks per host.
        let options = vec!["--block".to_owned(), "5".to_owned()];
        Case { swarm, options, has_rivals: false, ..Case::items(name, HOME, &[SHARE; 8], SECONDS) }
    };
    let mut words_home = Case::shared("words-home", HOME, 1.0, 8, words);
    words_home.shares[0] = 0.5;
    let mixed = [1.0, 0.4, 2.0, 0.6].repeat(2).into_iter().map(|speed| speed * SHARE);
    let churn = Case::items("churn", HOME, &mixed.collect::<Vec<_>>(), SECONDS);
    vec![
        Case { has_twin: true, ..words_home.clone() },
        // However slow the processor is, no chunk arrives in time.
        Case { has_twin: true, name: "words-slow".to_owned(), net: SLOW, ..words_home },
        Case::shared("words-lan", LAN, SHARE, 4, words),
        many("cpu-home", HOME, SECONDS),
        many("cpu-lan", LAN, SECONDS),
        audit("audit-first", Swarm::Public),
        audit("audit-again", Swarm::Known),
        Case { trouble: Some(Trouble::Churn), ..churn },
        Case { trouble: Some(Trouble::PowerCut), ..many("power-cut", HOME, SECONDS) },
        many("short", HOME, 3.0),
    ]
}

/// Returns the cases in which the cost of each host counts: many hosts, and chunks of a minute.
pub fn crowds() -> Vec<Case> {
    let crowd = |name, hosts, share| Case::items(name, LAN, &vec![share; hosts], 30.0);
    let minute = (60.0 * SMALL_SHARE * 1e3).to_string();
    let long = Case::items("minutes", HOME, &[SMALL_SHARE; 16], 120.0);
    vec![
        Case::items("16-home", HOME, &[SMALL_SHARE; 16], 32.0),
        crowd("48-lan", 48, 0.02),
        crowd("100-lan", 100, 0.01),
        Case { trouble: Some(Trouble::PowerCut), ..crowd("100-power-cut", 100, 0.01) },
        Case { options: vec!["--block".to_owned(), minute], has_rivals: false, ..long },
    ]
}

/// Returns the cases with four browsers: beside an author's host of the same speed, and with one that
/// only checks.
pub fn tabs() -> Vec<Case> {
    let case = |name| Case::items(name, LAN, &[4.0 * SHARE; 4], 2.0 * SECONDS);
    let case = |name| Case { swarm: Swarm::Tabs, has_rivals: false, ..case(name) };
    vec![Case { shares: vec![4.0 * SHARE; 5], ..case("tabs-beside") }, case("tabs-alone")]
}

/// Returns small cases whose counts are tested, however long they take.
pub fn counts() -> Vec<Case> {
    let block = |size: &str| vec!["--block".to_owned(), size.to_owned()];
    let strangers = |name, net, workers: &[f64], swarm| Case {
        swarm,
        options: block("5"),
        has_rivals: false,
        ..Case::items(name, net, workers, 4.0)
    };
    let megabytes_80 = Work::Items { count: 4_000, input: 20_000, output: 0 };
    vec![
        Case {
            options: block("1MB"),
            // At most an eighth of the input is sent in vain.
            has_right_counts: |round| round.uploaded <= 80.0 * (round.workers_part + 0.125),
            ..Case::shared("large-input", HOME, 1.0, 4, megabytes_80)
        },
        Case {
            has_right_counts: |round| round.hosts == 4.0 && round.largest_part < 0.5,
            ..strangers("known-strangers", HOME, &[2.0 * SHARE; 4], Swarm::Known)
        },
    ]
}

/// Returns the cases of the chart: jobs of the same ideal time on more and more hosts.
pub fn scaling() -> Vec<Case> {
    let case =
        |hosts| Case::items(&format!("{hosts}-hosts"), HOME, &vec![SMALL_SHARE; hosts], SECONDS);
    [1, 2, 4, 8, 16].map(case).into()
}

/// Returns the cases in which peers could slow a job down. The author's host alone needs about five
/// seconds. Inputs and outputs are given in MB per second of its work.
pub fn grid() -> Vec<Case> {
    let per_item = |megabytes: u8| (f64::from(megabytes) * 1e3 / GRID_SHARE) as usize;
    let count = (5.0 * GRID_SHARE * 1e3) as u64;
    let mut cases = Vec::new();
    for (input, output) in [0, 1, 20].into_iter().flat_map(|input| [(input, 0), (input, 2)]) {
        let work = Work::Items { count, input: per_item(input), output: per_item(output) };
        for (net, peers) in [LAN, HOME, SLOW].into_iter().flat_map(|net| [(net, 1), (net, 8)]) {
            for (swarm, kind) in [(Swarm::Private, "private"), (Swarm::Public, "public")] {
                let name = format!("in{input}-out{output}-{}-{peers}-{kind}", net.name);
                cases.push(Case { swarm, ..Case::shared(&name, net, GRID_SHARE, peers, work) });
            }
        }
    }
    cases
}
