//! Governor: decides how many cores a node lends at any moment. The number drops at once when other
//! programs use the machine, and is 0 while the owner has paused the node, on battery, and outside
//! the lending hours. The number rises again only after the other programs have been quiet for 10
//! s.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};
use std::thread::Thread;
use std::time::Instant;

use essaim_worker::Workers;
use sysinfo::MINIMUM_CPU_UPDATE_INTERVAL;
use tokio::sync::watch;

use super::admission::Admission;
use super::hours::{Hours, Moment};
use super::load::LoadMeter;
use super::power::Power;
use crate::failure::Watch;
use crate::observing::snapshot::LendingLimit;
use crate::tuning::TUNING;

/// Processor load of other programs that is small enough to ignore, in cores. No machine is
/// entirely idle.
const NEGLIGIBLE: f32 = 0.25;

/// Time over which the load of other programs is averaged before it counts as lasting, in seconds.
const LASTING: f32 = 3.0;
/// Limits for the number of cores that other programs leave free, as fractions of the lent cores. A
/// machine counts as crowded below the first limit, and no longer above the second one.
const FREE_PARTS: [f32; 2] = [0.6, 0.8];

/// Condition under which a node lends its cores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum When {
    /// Cores are lent at all times, but other programs have priority.
    #[default]
    Always,
    /// Cores are lent while no other program uses them.
    Idle,
}

/// Jobs for which a node lends its cores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Whose {
    /// Only jobs submitted by this node's user.
    #[default]
    Own,
    /// All jobs of the swarm.
    Anyones,
}

/// Conditions and limits under which a node lends its machine's cores and memory.
#[derive(Clone, Debug)]
pub struct Terms {
    /// Jobs for which the node lends its cores.
    pub whose: Whose,
    /// Maximum number of cores that the node lends. Zero lends none.
    pub cpus: u16,
    /// Memory that the node lends, in bytes. This limits the sum of the memory limits of all chunks
    /// that run at once.
    pub memory_bytes: u64,
    /// Condition under which the node lends its cores.
    pub when: When,
    /// Times of the week at which the node lends its cores.
    pub hours: Hours,
    /// True if the node also lends its cores while the machine runs on battery.
    pub on_battery: bool,
    /// Nice value of other people's programs, from 0 (the priority of the node) to 19 (the lowest).
    pub nice: u8,
    /// Limits for the jobs that the node accepts from other people.
    pub admission: Admission,
}

impl Terms {
    /// True if the node runs other people's programs.
    pub(crate) fn lends_to_others(&self) -> bool {
        self.cpus > 0 && self.whose == Whose::Anyones
    }

    /// Creates terms for lending cores to the whole swarm at all times, with the lowest priority.
    #[must_use]
    pub fn always(cpus: u16, memory_bytes: u64) -> Terms {
        let admission = Admission::default();
        Terms {
            whose: Whose::Anyones,
            cpus,
            memory_bytes,
            when: When::Always,
            hours: Hours::default(),
            on_battery: true,
            nice: 19,
            admission,
        }
    }
}

/// Number of cores lent by a node at one moment. The reason is included if the node lends fewer
/// cores than its owner allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lent {
    /// Number of cores that the node lends.
    pub cores: u16,
    /// Reason why the node lends fewer cores than its owner allows.
    pub why: Option<LendingLimit>,
}

/// Request from a machine's owner: lend cores, pause, or leave the swarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnerRequest {
    /// Lend cores under the configured conditions.
    Lend,
    /// Lend no cores until the next request.
    Pause,
    /// Leave the swarm. Cores are lent until then, because a stopped chunk could not finish.
    Leave,
}

/// State of a machine at one moment: load, power supply, time, and the owner's request.
#[derive(Clone, Copy, Debug)]
pub struct Measurement {
    /// Latest request of the machine's owner.
    pub request: OwnerRequest,
    /// True if the machine runs on battery.
    pub on_battery: bool,
    /// Local time of the measurement.
    pub moment: Moment,
    /// Number of this node's cores that other programs use.
    pub others: f32,
}

/// Policy that decides how many cores a node lends.
#[derive(Clone, Debug)]
pub struct Governor {
    terms: Terms,
    cores: u16,
    lent: u16,
    /// Number of spare cores at each of the latest measurements.
    lately: VecDeque<(Instant, u16)>,
}

impl Governor {
    /// Creates a policy that decides how many cores a machine lends. The machine has `cores` cores.
    #[must_use]
    pub fn new(terms: Terms, cores: u16) -> Governor {
        Governor { lent: terms.cpus, terms, cores, lately: VecDeque::new() }
    }

    /// Returns the number of cores to lend, based on a new measurement of the machine's state.
    pub fn update(&mut self, now: Instant, seen: Measurement) -> Lent {
        let why = if seen.request == OwnerRequest::Leave {
            None
        } else if seen.request == OwnerRequest::Pause {
            Some(LendingLimit::Paused)
        } else if seen.on_battery && !self.terms.on_battery {
            Some(LendingLimit::OnBattery)
        } else if !self.terms.hours.contain(seen.moment) {
            Some(LendingLimit::OutsideHours)
        } else {
            None
        };
        if why.is_some() || seen.request == OwnerRequest::Leave || self.terms.when == When::Always {
            // A request of the owner takes effect at once.
            self.lately.clear();
            self.lent = if why.is_some() { 0 } else { self.terms.cpus };
            return Lent { cores: self.lent, why };
        }
        let cores = self.cores_left(now, seen.others);
        Lent { cores, why: (cores < self.terms.cpus).then_some(LendingLimit::Others) }
    }

    /// Returns the number of cores to lend while other programs use `others` cores.
    fn cores_left(&mut self, now: Instant, others: f32) -> u16 {
        let free = (f32::from(self.cores) - others + NEGLIGIBLE).floor().max(0.0) as u16;
        let spare = free.min(self.terms.cpus);
        while self.lately.front().is_some_and(|(at, _)| *at + TUNING.lend_more_after < now) {
            self.lately.pop_front();
        }
        let quiet = self
            .lately
            .front()
            .is_some_and(|(at, _)| *at + TUNING.lend_more_after <= now + TUNING.measure_every);
        let least = self.lately.iter().map(|(_, spare)| *spare).fold(spare, u16::min);
        self.lately.push_back((now, spare));
        if spare < self.lent {
            self.lent = spare;
        } else if quiet {
            self.lent = self.lent.max(least);
        }
        self.lent
    }
}

/// Detector for other programs that slow down the chunks of a node.
#[derive(Debug, Default)]
struct ContentionDetector {
    /// Average number of cores that other programs have used lately.
    others: f32,
    is_crowded: bool,
}

impl ContentionDetector {
    /// Returns true if other programs leave too few of the machine's `cores` cores to a node that
    /// lends `lent` of them. They have used `others` cores for `seconds` seconds.
    fn update(&mut self, others: f32, seconds: f32, cores: u16, lent: u16) -> bool {
        self.others += (others - self.others) * seconds / (seconds + LASTING);
        let free = f32::from(cores) - self.others;
        let enough = FREE_PARTS[usize::from(self.is_crowded)] * f32::from(lent);
        self.is_crowded = lent > 0 && free < enough;
        self.is_crowded
    }
}

/// Starts a thread that adapts the number of lent cores to the state of the machine. The thread
/// reports each change, and ends when the receiver is dropped. `is_crowded` is true while other
/// programs slow down the chunks.
pub fn watch_machine(
    mut governor: Governor,
    workers: Arc<Workers>,
    mut requests: watch::Receiver<OwnerRequest>,
    mut power: Power,
    guard: Watch,
    is_crowded: Arc<AtomicBool>,
) -> std::io::Result<watch::Receiver<Lent>> {
    let cores = governor.cores;
    let meter = LoadMeter::new(Arc::clone(&workers), cores);
    let (mut meter, pause) = match governor.terms.when {
        When::Idle => (Some(meter?), TUNING.measure_every),
        // Without a meter, the messages do not say that the machine is busy.
        When::Always => (meter.ok(), TUNING.measure_seldom_every),
    };
    let mut measure = move |request: OwnerRequest, others: f32| {
        let now = Instant::now();
        // The power supply is not asked if it does not matter.
        let on_battery = !governor.terms.on_battery && power.on_battery(now);
        governor.update(now, Measurement { request, on_battery, moment: Moment::now(), others })
    };
    // The first measurement comes before the first chunk, so that nothing runs outside the lending
    // hours.
    let first = measure(*requests.borrow_and_update(), 0.0);
    workers.lend(usize::from(first.cores));
    let (sender, lent) = watch::channel(first);
    let watching = move || {
        let _guard = guard;
        let mut contention = ContentionDetector::default();
        let mut others = 0.0;
        let pause = pause.max(MINIMUM_CPU_UPDATE_INTERVAL);
        let mut due = Instant::now() + pause;
        while !sender.is_closed() {
            sleep_until(due, async {
                tokio::select! {
                    Ok(()) = requests.changed() => {}
                    () = sender.closed() => {}
                }
            });
            if Instant::now() >= due {
                due = Instant::now() + pause;
                if let Some(meter) = &mut meter {
                    others = meter.used_by_others();
                    let seconds = pause.as_secs_f32();
                    let lent = sender.borrow().cores;
                    is_crowded
                        .store(contention.update(others, seconds, cores, lent), Ordering::Relaxed);
                }
            }
            let request = *requests.borrow_and_update();
            let now = measure(request, others);
            if *sender.borrow() != now {
                workers.lend(usize::from(now.cores));
                // The receiver may have been dropped meanwhile.
                let _ = sender.send(now);
            }
        }
    };
    std::thread::Builder::new().name("essaim-governor".to_owned()).spawn(watching)?;
    Ok(lent)
}

/// Blocks this thread until the time `due`, or until `event` has happened. Needs no runtime, which
/// may end before the thread.
fn sleep_until(due: Instant, event: impl Future<Output = ()>) {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    let mut event = pin!(event);
    while event.as_mut().poll(&mut Context::from_waker(&waker)).is_pending()
        && let Some(left) = due.checked_duration_since(Instant::now())
    {
        std::thread::park_timeout(left);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use std::time::Duration;

    use super::*;

    const MONDAY_NOON: Moment = Moment { day: 0, minute: 12 * 60 };

    fn terms(cpus: u16, when: When) -> Terms {
        Terms { when, on_battery: false, ..Terms::always(cpus, 1 << 30) }
    }

    /// Creates a measurement in which other programs use `others` cores.
    fn used(others: f32) -> Measurement {
        Measurement { request: OwnerRequest::Lend, on_battery: false, moment: MONDAY_NOON, others }
    }

    fn all(cores: u16) -> Lent {
        Lent { cores, why: None }
    }

    fn nothing(why: LendingLimit) -> Lent {
        Lent { cores: 0, why: Some(why) }
    }

    fn updates(governor: &mut Governor, from: Instant, seconds: u32, others: f32) -> Vec<u16> {
        let count = seconds * 1_000 / 300;
        (0..count)
            .map(|k| governor.update(from + k * TUNING.measure_every, used(others)).cores)
            .collect()
    }

    #[test]
    fn lends_fewer_cores_at_once_and_more_after_a_quiet_time() {
        let mut governor = Governor::new(terms(4, When::Idle), 4);
        let start = Instant::now();
        assert_eq!(governor.update(start, used(0.1)), all(4));
        assert_eq!(
            governor.update(start + Duration::from_secs(1), used(4.0)),
            nothing(LendingLimit::Others)
        );
        let back = updates(&mut governor, start + Duration::from_secs(2), 30, 0.1);
        let away = back.iter().take_while(|lent| **lent == 0).count();
        assert!((33..40).contains(&away), "came back after {away} measurements");
        assert_eq!(back.last(), Some(&4));
    }

    #[test]
    fn a_machine_is_crowded_after_some_seconds_of_load() {
        let mut contention = ContentionDetector::default();
        let mut after = |others, seconds: u32| {
            (0..seconds).map(|_| contention.update(others, 1.0, 2, 1)).collect::<Vec<_>>()
        };
        assert_eq!(after(0.9, 20), [false; 20], "one core is free");
        let busy = after(2.0, 20);
        let quiet = busy.iter().take_while(|is_crowded| !**is_crowded).count();
        assert!((2..8).contains(&quiet) && busy[quiet..].iter().all(|is| *is), "{busy:?}");
        assert!(after(1.3, 20)[19], "nearly as much load as before");
        assert!(!after(1.0, 20)[19]);
        assert!(
            !ContentionDetector::default().update(9.0, 60.0, 2, 0),
            "a node that lends nothing"
        );
    }

    #[test]
    fn a_short_load_every_five_seconds_prevents_lending() {
        let mut governor = Governor::new(terms(2, When::Idle), 2);
        let start = Instant::now();
        for second in 0..60 {
            let others = if second % 5 == 0 { 2.0 } else { 0.0 };
            let lent = governor.update(start + Duration::from_secs(second), used(others));
            assert_eq!(lent, nothing(LendingLimit::Others), "after {second} s");
        }
    }

    #[test]
    fn lends_the_spare_cores_and_no_more_than_the_terms_allow() {
        let mut governor = Governor::new(terms(3, When::Idle), 8);
        let now = Instant::now();
        assert_eq!(governor.update(now, used(4.0)), all(3));
        assert_eq!(
            governor.update(now, used(6.0)),
            Lent { cores: 2, why: Some(LendingLimit::Others) }
        );
        assert_eq!(governor.update(now, used(6.2)).cores, 2);
        assert_eq!(governor.update(now, used(20.0)).cores, 0);
    }

    #[test]
    fn a_request_of_the_owner_takes_effect_at_once() {
        let mut governor = Governor::new(terms(2, When::Always), 2);
        let now = Instant::now();
        assert_eq!(governor.update(now, used(2.0)), all(2));
        assert_eq!(
            governor.update(now, Measurement { request: OwnerRequest::Pause, ..used(0.0) }),
            nothing(LendingLimit::Paused)
        );
        assert_eq!(governor.update(now, used(2.0)), all(2));
    }

    #[test]
    fn on_battery_nothing_is_lent_unless_the_owner_wants_it() {
        let unplugged = Measurement { on_battery: true, ..used(0.0) };
        let now = Instant::now();
        for when in [When::Always, When::Idle] {
            let mut governor = Governor::new(terms(2, when), 2);
            assert_eq!(governor.update(now, used(0.0)), all(2));
            assert_eq!(governor.update(now, unplugged), nothing(LendingLimit::OnBattery));
            let mut governor = Governor::new(Terms { on_battery: true, ..terms(2, when) }, 2);
            assert_eq!(governor.update(now, unplugged), all(2));
        }
        let mut governor = Governor::new(terms(2, When::Always), 2);
        assert_eq!(governor.update(now, unplugged), nothing(LendingLimit::OnBattery));
        assert_eq!(governor.update(now, used(0.0)), all(2));
    }

    #[test]
    fn outside_its_hours_nothing_is_lent() {
        let hours = Hours(vec!["mon 13:00-14:00".parse().unwrap()]);
        let at = |minute| Measurement { moment: Moment { day: 0, minute }, ..used(0.0) };
        let now = Instant::now();
        for when in [When::Always, When::Idle] {
            let mut governor = Governor::new(Terms { hours: hours.clone(), ..terms(2, when) }, 2);
            assert_eq!(governor.update(now, at(13 * 60)), all(2));
            assert_eq!(governor.update(now, at(14 * 60)), nothing(LendingLimit::OutsideHours));
        }
        let mut governor = Governor::new(Terms { hours, ..terms(2, When::Always) }, 2);
        assert_eq!(governor.update(now, at(13 * 60 - 1)), nothing(LendingLimit::OutsideHours));
        assert_eq!(governor.update(now, at(13 * 60)), all(2));
    }

    #[test]
    fn the_owners_request_is_the_first_reason() {
        let hours = Hours(vec!["sun 13:00-14:00".parse().unwrap()]);
        let mut governor = Governor::new(Terms { hours, ..terms(2, When::Idle) }, 2);
        let now = Instant::now();
        let all = Measurement { request: OwnerRequest::Pause, on_battery: true, ..used(2.0) };
        assert_eq!(governor.update(now, all), nothing(LendingLimit::Paused));
        assert_eq!(
            governor.update(now, Measurement { request: OwnerRequest::Lend, ..all }),
            nothing(LendingLimit::OnBattery)
        );
        assert_eq!(
            governor
                .update(now, Measurement { request: OwnerRequest::Lend, on_battery: false, ..all }),
            nothing(LendingLimit::OutsideHours)
        );
        // A stopped chunk could not finish.
        assert_eq!(
            governor.update(now, Measurement { request: OwnerRequest::Leave, ..all }),
            Lent { cores: 2, why: None }
        );
    }

    /// Checks that a machine lends no cores while it runs on battery. Threads of this process
    /// cannot be stopped, so the test checks only the reports.
    #[cfg(target_os = "linux")]
    #[test]
    fn a_machine_that_is_unplugged_lends_nothing_until_it_is_plugged_in() {
        use essaim_worker::{Engine, EngineConfig, Sandbox};

        use crate::failure::{Alarm, NodeFailure};
        static IS_UNPLUGGED: AtomicBool = AtomicBool::new(true);
        let engine = Engine::new(EngineConfig { threads: 1, ..EngineConfig::default() }).unwrap();
        let workers = Arc::new(Workers::new(Sandbox::Threads(engine, 1), |_| {}).unwrap());
        let (_owner, requests) = watch::channel(OwnerRequest::Lend);
        let governor = Governor::new(terms(2, When::Always), 2);
        let power = Power::new(|| IS_UNPLUGGED.load(Ordering::Relaxed));
        let guard = Alarm::default().watch(NodeFailure::Governor);
        let lent = watch_machine(governor, workers, requests, power, guard, Arc::default());
        let mut lent = lent.unwrap();
        assert_eq!(*lent.borrow(), nothing(LendingLimit::OnBattery), "not even at first");
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        IS_UNPLUGGED.store(false, Ordering::Relaxed);
        runtime.block_on(lent.wait_for(|lent| *lent == all(2))).unwrap();
        IS_UNPLUGGED.store(true, Ordering::Relaxed);
        runtime.block_on(lent.wait_for(|lent| *lent == nothing(LendingLimit::OnBattery))).unwrap();
    }
}
