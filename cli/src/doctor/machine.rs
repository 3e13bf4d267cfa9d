//! Checks of this machine: memory, resource limits, cores, and clock.

use std::io;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use essaim_base::machine::{Memory, all_cpus, check_node_threads, half_memory};
use essaim_node::{LendingLimit, on_battery};
use essaim_os::process::{self, Resource};
use essaim_run::Error as Fail;
use essaim_service::control::{self, LendingRequest};

use super::Check;
use crate::format::{count, size};
use crate::resident::reason;
use crate::ulimits::{self, LowLimit};

/// Default memory limit of a chunk, in bytes. With less memory, chunks with the default limit may
/// fail.
const CHUNK_BYTES: u64 = 512 << 20;
/// Maximum difference between the times measured by the wall clock and by the monotonic clock. A
/// larger difference means that the wall clock was set.
const JUMP: Duration = Duration::from_millis(500);

/// Checks the memory, the resource limits and the cores of this machine. The node in the home
/// `dir`, if one runs there, reports how many cores it lends.
pub async fn checks(dir: &Path) -> Vec<Check> {
    let node = control::lending(dir, LendingRequest::Status).await;
    let refusal = node.as_ref().err().and_then(control::refusal);
    let lent = node.ok().flatten().map(|node| (node.lending.lent, node.lending.why));
    let mut checks = vec![
        memory(Memory::now().available, half_memory()),
        limits(process::limit, &check_node_threads(all_cpus())),
        cores(all_cpus(), on_battery(), lent),
    ];
    if let Some((message, hint)) = refusal.as_ref().map(Fail::parts) {
        checks.push(Check::bad("version", message, hint));
    }
    checks
}

/// Checks that this machine has enough memory to run chunks. `available` is the free memory, and
/// `lent` the memory that a node lends by default, both in bytes.
fn memory(available: u64, lent: u64) -> Check {
    let message =
        format!("{} available; essaim lends {} by default (--memory)", size(available), size(lent));
    if available < CHUNK_BYTES / 8 {
        Check::bad("memory", message, "close other programs: this is too little to run any chunk")
    } else if available.min(lent) < CHUNK_BYTES {
        let hint = format!(
            "the default limit of a chunk is {}; such chunks may fail here",
            size(CHUNK_BYTES)
        );
        Check::warning("memory", message, hint)
    } else {
        Check::ok("memory", message)
    }
}

/// Checks the limits that this process has inherited (`ulimit`). `limit` returns the limit on a
/// resource. `threads` is the result of an attempt to start the threads of a node: other programs
/// of this user, or of this container, may have used up the limit.
fn limits(limit: impl Fn(Resource) -> Option<u64>, threads: &io::Result<()>) -> Check {
    let message = format!("inherited limits: {}", ulimits::list(&limit));
    let low = ulimits::low(limit);
    let no_threads = threads.as_ref().err().map(|error| {
        format!(
            "raise `ulimit -u`, or the limit of this container, or end other programs: essaim cannot \
             start its threads ({error})"
        )
    });
    let hints: Vec<_> = no_threads.into_iter().chain(low.iter().map(LowLimit::advice)).collect();
    let hint = hints.join("; ");
    if threads.is_err() || low.iter().any(|low| low.is_harsh) {
        Check::bad("limits", message, hint)
    } else {
        Check::advised("limits", message, &hint)
    }
}

/// Checks that a node on this machine can lend all cores to its peers. `lent` is the report of the
/// node that runs here, if there is one.
fn cores(all: u16, on_battery: bool, lent: Option<(u16, Option<LendingLimit>)>) -> Check {
    let cores = count(u64::from(all), "core");
    let (lends, hint) = match lent {
        Some((lent, Some(why))) => (
            format!(", of which the running essaim lends {lent}: {}", reason(why)),
            "`essaim status` prints more; `essaim resume`, --hours, --when and --on-battery \
             change it",
        ),
        Some((lent, None)) => (format!(", of which the running essaim lends {lent}"), ""),
        None if on_battery => (
            ", on battery power: `essaim join` would lend none".to_owned(),
            "connect this machine to power, or run `essaim join --on-battery`",
        ),
        None => ("; `essaim join` lends all of them".to_owned(), ""),
    };
    Check::advised("cores", cores + &lends, hint)
}

/// Readings of the wall clock and the monotonic clock, taken at the same time.
pub struct Clock {
    wall: SystemTime,
    steady: Instant,
}

impl Clock {
    pub fn now() -> Clock {
        Clock { wall: SystemTime::now(), steady: Instant::now() }
    }

    /// Checks that the wall clock is plausible, without using the network.
    pub fn check(&self) -> Check {
        let now = SystemTime::now();
        let built = std::env::current_exe().and_then(|path| path.metadata()?.modified()).ok();
        let went = now.duration_since(self.wall).ok();
        judge(now, built, went, self.steady.elapsed())
    }
}

/// Checks that the wall clock runs evenly, and is not earlier than this program's build time. The
/// wall clock shows `now`. `went` is the time by which it advanced, or `None` if it went back,
/// while `passed` elapsed on the monotonic clock; `built` is the time at which this program was
/// built.
fn judge(
    now: SystemTime,
    built: Option<SystemTime>,
    went: Option<Duration>,
    passed: Duration,
) -> Check {
    let hint =
        "set the clock, and let the system synchronise it (Linux: `timedatectl set-ntp true`)";
    if built.is_some_and(|built| now < built) {
        return Check::bad("clock", "the clock shows a time before this program was built", hint);
    }
    match went {
        Some(went) if went.abs_diff(passed) <= JUMP => {
            Check::ok("clock", "the clock runs evenly; its absolute time was not checked")
        }
        _ => Check::warning("clock", "the clock was set during the check", hint),
    }
}

#[cfg(test)]
mod tests {
    use super::super::State;
    use super::*;

    #[test]
    fn little_memory_is_a_warning_and_hardly_any_is_bad() {
        let state = |available, lent| memory(available, lent).state;
        assert_eq!(state(32 << 20, 8 << 30), State::Bad);
        assert_eq!(state(256 << 20, 8 << 30), State::Warning);
        assert_eq!(state(8 << 30, 256 << 20), State::Warning);
        assert_eq!(state(8 << 30, 8 << 30), State::Ok);
    }

    #[test]
    fn all_low_limits_are_named_and_the_worst_decides() {
        let judged = |files, tasks, threads: &io::Result<()>| {
            let limit = |resource| match resource {
                Resource::OpenFiles => files,
                Resource::Processes => tasks,
                _ => None,
            };
            limits(limit, threads)
        };
        assert_eq!(judged(None, None, &Ok(())).state, State::Ok);
        assert_eq!(judged(Some(1_024), Some(4_096), &Ok(())).state, State::Ok);
        let files = judged(Some(512), None, &Ok(()));
        assert!(files.state == State::Warning && files.hint.contains("ulimit -n"), "{files:?}");
        let both = judged(Some(512), Some(20), &Ok(()));
        let names =
            |check: &Check, option| check.hint.contains(&format!("raise `ulimit {option}`"));
        assert!(both.state == State::Bad && names(&both, "-n") && names(&both, "-u"), "{both:?}");
        let used_up = judged(Some(512), Some(4_096), &Err(io::ErrorKind::WouldBlock.into()));
        assert!(used_up.state == State::Bad && used_up.hint.starts_with("raise `ulimit -u`"));
    }

    #[test]
    fn the_reason_for_lending_no_cores_is_named() {
        assert_eq!(cores(4, false, None).state, State::Ok);
        assert_eq!(cores(4, true, None).state, State::Warning);
        assert_eq!(cores(4, true, Some((4, None))).state, State::Ok, "the running node decides");
        let away = cores(4, false, Some((0, Some(LendingLimit::OutsideHours))));
        assert!(
            away.state == State::Warning && away.message.contains("lends 0: outside its hours"),
            "{away:?}"
        );
    }

    #[test]
    fn a_clock_that_jumps_or_is_far_behind_is_reported() {
        let then = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000);
        let second = Duration::from_secs(1);
        let judged = |built, went| judge(then, built, went, second).state;
        assert_eq!(judged(Some(then - second), Some(second)), State::Ok);
        assert_eq!(judged(None, Some(second + JUMP)), State::Ok);
        assert_eq!(judged(Some(then + second), Some(second)), State::Bad);
        assert_eq!(judged(None, Some(60 * second)), State::Warning);
        assert_eq!(judged(None, None), State::Warning, "the clock went back");
    }
}
