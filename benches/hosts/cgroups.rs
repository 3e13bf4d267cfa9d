//! CPU quotas for single threads, with version 1 or 2 of Linux's control groups (cgroups).

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use essaim_test_support::{process, until_every};

/// Mount point of the cgroups.
const MOUNT: &str = "/sys/fs/cgroup";
/// Shortest period of a quota in microseconds.
const PERIOD: f64 = 10_000.0;
/// Smallest quota that the kernel accepts, in microseconds per period.
const LEAST: f64 = 1_000.0;

/// Returns the reason why this machine cannot set CPU quotas, or `None` if it can.
pub fn missing() -> Option<String> {
    let controllers = fs::read_to_string(Path::new(MOUNT).join("cgroup.controllers"));
    let has_cpu = controllers.is_ok_and(|all| all.split_whitespace().any(|name| name == "cpu"));
    (!has_cpu && !is_v1()).then(|| format!("{MOUNT} has no controller `cpu`"))
}

fn is_v1() -> bool {
    Path::new(MOUNT).join("cpu/cpu.cfs_quota_us").exists()
}

fn set(group: &Path, name: &str, value: impl ToString) {
    let file = group.join(name);
    fs::write(&file, value.to_string()).unwrap_or_else(|e| panic!("{}: {e}", file.display()));
}

/// Returns the name of the file that lists the threads of a cgroup.
fn threads_file() -> &'static str {
    if is_v1() { "tasks" } else { "cgroup.threads" }
}

/// Cgroup of this process and of all that it starts, with a child for each quota. It has priority
/// over the rest of the machine. When it is dropped, the remaining processes must be about to end.
#[derive(Debug)]
pub struct Cgroups {
    root: PathBuf,
    /// Cgroup from which this process came.
    former: PathBuf,
}

/// Share of a core for the threads that are moved into it.
#[derive(Clone, Debug)]
pub struct Quota(PathBuf);

impl Cgroups {
    /// Creates the cgroup, and moves this process into it.
    pub fn enter() -> Cgroups {
        let mount = if is_v1() { Path::new(MOUNT).join("cpu") } else { MOUNT.into() };
        let memberships = fs::read_to_string("/proc/self/cgroup").unwrap();
        let former = memberships.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
            let wanted = if is_v1() { "cpu" } else { "" };
            controllers.split(',').any(|name| name == wanted).then(|| mount.join(path))
        });
        let root = mount.join(format!("essaim-hosts-{}", std::process::id()));
        fs::create_dir(&root).unwrap();
        if is_v1() {
            set(&root, "cpu.shares", 65_536);
        } else {
            set(&mount, "cgroup.subtree_control", "+cpu");
            set(&root, "cgroup.subtree_control", "+cpu");
            set(&root, "cpu.weight", 6_400);
        }
        set(&root, "cgroup.procs", std::process::id());
        Cgroups { root, former: former.filter(|path| path.exists()).unwrap_or(mount) }
    }

    /// Creates a quota of `share` cores. A share of one or more is not limited.
    pub fn quota(&self, name: &str, share: f64) -> Quota {
        let group = self.root.join(name);
        fs::create_dir(&group).unwrap();
        if !is_v1() {
            set(&group, "cgroup.type", "threaded");
        }
        if share > 0.0 && share < 1.0 {
            let period = PERIOD.max(LEAST / share).ceil();
            let quota = (period * share).round();
            if is_v1() {
                set(&group, "cpu.cfs_period_us", period);
                set(&group, "cpu.cfs_quota_us", quota);
            } else {
                set(&group, "cpu.max", format!("{quota} {period}"));
            }
        }
        Quota(group)
    }

    /// Returns the CPU time of all that this process has started, in seconds. Its own threads, such as
    /// the lines between the hosts and the cores of the rivals, do not count.
    pub fn cpu_seconds(&self) -> f64 {
        let processes = fs::read_to_string(self.root.join("cgroup.procs")).unwrap();
        let all: f64 = processes.lines().map(process::family_cpu_seconds).sum();
        all - process::cpu_seconds("self")
    }

    /// Returns the threads that are under no quota.
    pub fn free_threads(&self) -> Vec<u32> {
        let threads = fs::read_to_string(self.root.join(threads_file())).unwrap();
        threads.lines().map(|thread| thread.parse().unwrap()).collect()
    }
}

impl Quota {
    /// Moves a thread under the quota. Returns false if the thread has ended.
    pub fn add(&self, thread: u32) -> bool {
        fs::write(self.threads(), thread.to_string()).is_ok()
    }

    /// Returns the file that lists the threads under the quota.
    pub fn threads(&self) -> PathBuf {
        self.0.join(threads_file())
    }
}

impl Drop for Cgroups {
    fn drop(&mut self) {
        set(&self.former, "cgroup.procs", std::process::id());
        let entries = fs::read_dir(&self.root).unwrap().map(|entry| entry.unwrap().path());
        for group in entries.filter(|path| path.is_dir()).chain([self.root.clone()]) {
            let pause = Duration::from_millis(20);
            let patience = Duration::from_secs(20);
            until_every(pause, patience, "a cgroup is empty", || fs::remove_dir(&group).is_ok());
        }
    }
}
