//! Measurement of the processor load of other programs. A node may be restricted to some of the
//! machine's processors, and to a quota of processor time (`cpu_limits`). Other programs count only
//! if they run on the same processors, or use the same quota.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use essaim_os::machine::busy_times;
use essaim_worker::Workers;
use sysinfo::{Pid, ProcessRefreshKind, ProcessesToUpdate, System};

use super::cpu_limits::{CpuLimits, Supply};

/// Meter for the number of a node's cores that other programs use.
pub(super) struct LoadMeter {
    system: System,
    limits: CpuLimits,
    workers: Arc<Workers>,
    /// Number of cores that this node may use.
    cores: u16,
    /// Time of the latest measurement.
    measured: Instant,
    /// Result of [`busy_times`] at the latest measurement.
    times: (Duration, Duration),
    /// Processor time used by each process of this node until the latest measurement, in
    /// milliseconds.
    used: HashMap<Pid, u64>,
}

impl LoadMeter {
    /// Creates a meter for a node that may use `cores` cores.
    pub(super) fn new(workers: Arc<Workers>, cores: u16) -> io::Result<LoadMeter> {
        let system = System::new().map_err(io::Error::other)?;
        let limits = CpuLimits::below("/");
        let measured = Instant::now();
        let mut meter = LoadMeter {
            system,
            limits,
            workers,
            cores,
            measured,
            times: <_>::default(),
            used: HashMap::new(),
        };
        // The first measurement covers an unknown time, and is discarded.
        meter.used_by_others();
        Ok(meter)
    }

    /// Returns the average number of this node's cores that other programs have used since the
    /// previous measurement.
    pub(super) fn used_by_others(&mut self) -> f32 {
        let seconds = self.measured.elapsed().as_secs_f32().max(0.001);
        self.measured = Instant::now();
        let busy = if let Some((busy, all)) = busy_times() {
            let (busy_before, all_before) = std::mem::replace(&mut self.times, (busy, all));
            let all = all.saturating_sub(all_before).max(Duration::from_micros(1));
            vec![("", busy.saturating_sub(busy_before).div_duration_f32(all)); self.cores.into()]
        } else {
            self.system.refresh_cpu_usage();
            self.system.cpus().iter().map(|cpu| (cpu.name(), cpu.usage() / 100.0)).collect()
        };
        let supplies = self.limits.supplies(&busy, seconds);
        let own = self.own_seconds() / seconds;
        taken(self.cores, &supplies, own)
    }

    /// Returns the processor time that this node has used since the previous measurement.
    fn own_seconds(&mut self) -> f32 {
        let ours = self.workers.processes().into_iter().chain([std::process::id()]);
        let ours: Vec<Pid> = ours.map(Pid::from_u32).collect();
        let kind = ProcessRefreshKind::nothing().without_tasks().with_cpu();
        self.system.refresh_processes_specifics(ProcessesToUpdate::Some(&ours), true, kind);
        let used = |pid: &Pid| Some((*pid, self.system.process(*pid)?.accumulated_cpu_time()));
        let mut used: HashMap<Pid, u64> = ours.iter().filter_map(used).collect();
        let trees = self.workers.native_cpu().into_iter();
        used.extend(trees.map(|(pid, cpu)| (Pid::from_u32(pid), cpu.as_millis() as u64)));
        // A new process has used all of its time since the last measurement.
        let since =
            |(pid, millis): (&Pid, &u64)| millis.saturating_sub(*self.used.get(pid).unwrap_or(&0));
        let own: u64 = used.iter().map(since).sum();
        self.used = used;
        own as f32 / 1_000.0
    }
}

/// Returns the number of a node's `cores` that other programs take from it. The node has used `own`
/// cores of each supply. The supply of which the others leave least decides.
fn taken(cores: u16, supplies: &[Supply], own: f32) -> f32 {
    // A node with a quota of less than a core has one core, which is that slow.
    let left = |Supply { total, used }: &Supply| (total - (used - own).max(0.0)) / total.min(1.0);
    let cores = f32::from(cores);
    cores - supplies.iter().map(left).fold(cores, f32::min).max(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_programs_take_only_the_cores_that_the_node_could_use() {
        for (what, cores, supplies, own, expected) in [
            ("no limits", 8, &[(8.0, 5.0)][..], 2.0, 3.0),
            ("a quota on a half idle host", 2, &[(64.0, 32.0), (2.0, 2.0)], 2.0, 0.0),
            ("a quota on a nearly full host", 2, &[(64.0, 64.0), (2.0, 1.0)], 1.0, 1.0),
            ("others use the same quota", 4, &[(64.0, 4.0), (4.0, 4.0)], 1.0, 3.0),
            ("others use a parent's quota", 2, &[(64.0, 8.0), (2.0, 0.5), (8.0, 8.0)], 0.5, 1.5),
            ("others use what rounding leaves", 1, &[(8.0, 1.5), (1.5, 1.5)], 1.0, 0.0),
            ("a small idle quota", 1, &[(8.0, 4.0), (0.25, 0.25)], 0.25, 0.0),
            ("a small used quota", 1, &[(8.0, 4.0), (0.25, 0.25)], 0.0, 1.0),
            ("inexact clocks", 2, &[(2.0, 1.0)], 1.25, 0.0),
        ] {
            let supplies: Vec<_> =
                supplies.iter().map(|&(total, used)| Supply { total, used }).collect();
            assert_eq!(taken(cores, &supplies, own), expected, "{what}");
        }
    }
}
