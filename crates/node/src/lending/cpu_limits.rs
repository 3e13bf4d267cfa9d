//! Limits that Linux sets for the processor time of this process: the processors on which it may
//! run (its affinity, which follows its cpuset), and the quotas of its control group (cgroup,
//! version 1 or 2) and of that group's parents. Other systems have none of the files, and so no
//! limits.

use std::path::{Path, PathBuf};

use essaim_base::saved::whole::{self, SHORT_BYTES};

/// Processor time that this process shares with other programs, in cores.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Supply {
    /// Amount for all programs together. It is greater than 0.
    pub(super) total: f32,
    /// Amount that all of them have used, this process included.
    pub(super) used: f32,
}

/// Reader of the limits. It finds the control groups once, and follows changes of their quotas.
#[derive(Debug)]
pub(super) struct CpuLimits {
    /// File that lists the allowed processors.
    status: PathBuf,
    groups: Vec<Group>,
}

/// Control group that contains this process.
#[derive(Debug)]
struct Group {
    /// Folder with the quota.
    limit: PathBuf,
    /// Folder with the used time, if it is not `limit`, as in version 1.
    account: Option<PathBuf>,
    /// Processor time that the group had used at the latest measurement, in seconds.
    used: Option<f64>,
}

impl CpuLimits {
    /// Finds the limits of this process in the file system that begins at `root`.
    pub(super) fn below(root: impl AsRef<Path>) -> CpuLimits {
        let root = root.as_ref();
        let own = |file| read(&root.join("proc/self"), file);
        let groups = own("cgroup");
        let mounts = own("mountinfo");
        let folders = |controller| folders(root, &groups, &mounts, controller).unwrap_or_default();
        let accounts = folders("cpuacct");
        let first = folders("cpu").into_iter().map(|(name, limit)| {
            let account = accounts.iter().find(|(other, _)| *other == name);
            Group { limit, account: account.map(|(_, folder)| folder.clone()), used: None }
        });
        let second = folders("").into_iter();
        let second = second.map(|(_, limit)| Group { limit, account: None, used: None });
        CpuLimits { status: root.join("proc/self/status"), groups: first.chain(second).collect() }
    }

    /// Returns the supplies of this process, with their use in the `seconds` since the previous
    /// call. `busy` contains the name of each processor, such as `cpu3`, and its use from 0 to 1.
    pub(super) fn supplies(&mut self, busy: &[(&str, f32)], seconds: f32) -> Vec<Supply> {
        let allowed = self.allowed().unwrap_or_default();
        let is_allowed = |name: &str| {
            let number = name.strip_prefix("cpu").and_then(|number| number.parse().ok());
            allowed
                .iter()
                .any(|(first, last)| number.is_some_and(|n| (*first..=*last).contains(&n)))
        };
        // Some containers show only the allowed processors, with numbers of their own.
        let count: usize = allowed.iter().map(|(first, last)| (*first..=*last).count()).sum();
        let is_all = count >= busy.len() || !busy.iter().any(|(name, _)| is_allowed(name));
        let own = || busy.iter().filter(|(name, _)| is_all || is_allowed(name));
        let processors =
            Supply { total: own().count() as f32, used: own().map(|(_, busy)| busy).sum() };
        let quotas = self.groups.iter_mut().filter_map(|group| group.supply(seconds));
        quotas.chain([processors]).filter(|supply| supply.total > 0.0).collect()
    }

    /// Returns the first and the last number of each range of allowed processors.
    fn allowed(&self) -> Option<Vec<(u16, u16)>> {
        let status = whole::text(&self.status)?;
        let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"))?;
        let range = |range: &str| {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            Some((first.parse().ok()?, last.parse().ok()?))
        };
        list.trim().split(',').map(range).collect()
    }
}

impl Group {
    /// Returns the group's quota, with its use in the `seconds` since the previous call. Returns
    /// `None` if the group has no quota, or if its use is unknown.
    fn supply(&mut self, seconds: f32) -> Option<Supply> {
        let before = self.used.take();
        let total = self.quota()?;
        self.used = self.used_seconds();
        Some(Supply { total, used: (self.used? - before?) as f32 / seconds })
    }

    /// Returns the quota, in cores. Without a quota, the files contain `max` or `-1`.
    fn quota(&self) -> Option<f32> {
        let files: &[&str] = match self.account {
            Some(_) => &["cpu.cfs_quota_us", "cpu.cfs_period_us"],
            None => &["cpu.max"],
        };
        let text: String = files.iter().map(|file| read(&self.limit, file)).collect();
        let mut micros = text.split_whitespace().map(|micros| micros.parse::<u64>().ok());
        Some(micros.next()?? as f32 / micros.next()??.max(1) as f32)
    }

    fn used_seconds(&self) -> Option<f64> {
        if let Some(account) = &self.account {
            return Some(read(account, "cpuacct.usage").trim().parse::<f64>().ok()? / 1e9);
        }
        let stat = read(&self.limit, "cpu.stat");
        let micros = stat.lines().find_map(|line| line.strip_prefix("usage_usec "))?;
        Some(micros.parse::<f64>().ok()? / 1e6)
    }
}

/// Returns the text of a file, which is empty if the file is missing.
fn read(folder: &Path, file: &str) -> String {
    // The list of mounts is long on a machine with thousands of containers.
    let content = whole::read(folder.join(file), 64 * SHORT_BYTES);
    String::from_utf8_lossy(&content.unwrap_or_default()).into_owned()
}

/// Returns the name and the folder of this process's group for a controller, and of its visible
/// parents. The empty controller means version 2. `groups` and `mounts` are the texts of
/// `/proc/self/cgroup` and `/proc/self/mountinfo`, see proc(5).
fn folders(
    root: &Path,
    groups: &str,
    mounts: &str,
    controller: &str,
) -> Option<Vec<(PathBuf, PathBuf)>> {
    let is_in = |list: &str| list.split(',').any(|item| item == controller);
    let mut groups = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let (_, own) = groups.find(|(controllers, _)| is_in(controllers))?;
    mounts.lines().find_map(|line| {
        let (mount, system) = line.split_once(" - ")?;
        let kind = system.split(' ').next()?;
        let options = system.split(' ').nth(2)?;
        let is_right = if controller.is_empty() {
            kind == "cgroup2"
        } else {
            kind == "cgroup" && is_in(options)
        };
        if !is_right {
            return None;
        }
        let unescaped = |path: &str| path.replace("\\040", " ").replace("\\134", "\\");
        let mut paths = mount.split(' ').skip(3).map(unescaped);
        // In a container, the mount shows only the container's own group and its children.
        let top = PathBuf::from(paths.next()?);
        let place = paths.next()?;
        let place = root.join(place.trim_start_matches('/'));
        let inner = Path::new(own).strip_prefix(&top).ok()?;
        Some(inner.ancestors().map(|inner| (top.join(inner), place.join(inner))).collect())
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const BUSY: [(&str, f32); 4] = [("cpu0", 1.0), ("cpu1", 0.5), ("cpu2", 1.0), ("cpu4", 0.25)];
    const PROCESSORS: (f32, f32) = (4.0, 2.75);

    /// Returns the totals and the uses of the supplies on a machine with the given `files`. During
    /// a measurement of two seconds, some files get the texts in `later`.
    fn supplies(files: &[(&str, &str)], later: &[(&str, &str)]) -> Vec<(f32, f32)> {
        let root = tempfile::tempdir().unwrap();
        let write = |files: &[(&str, &str)]| {
            for (path, text) in files {
                let path = root.path().join(path);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, format!("{text}\n")).unwrap();
            }
        };
        write(files);
        let mut limits = CpuLimits::below(root.path());
        limits.supplies(&BUSY, 1.0);
        write(later);
        limits.supplies(&BUSY, 2.0).iter().map(|supply| (supply.total, supply.used)).collect()
    }

    #[test]
    fn only_the_allowed_processors_count() {
        assert_eq!(supplies(&[], &[]), [PROCESSORS]);
        for (list, expected) in [
            ("1,4", (2.0, 0.75)),
            ("0-2", (3.0, 2.5)),
            ("0-63", PROCESSORS),
            // The processors are those of a container that numbers them anew.
            ("2-5", PROCESSORS),
        ] {
            let status = format!("Name:\tessaim\nCpus_allowed_list:\t{list}");
            assert_eq!(supplies(&[("proc/self/status", &status)], &[]), [expected], "{list}");
        }
    }

    #[test]
    fn quotas_of_version_2_are_read_up_to_the_root() {
        let files = [
            ("proc/self/cgroup", "0::/a/b/c"),
            ("proc/self/mountinfo", "9 1 0:7 / /groups rw shared:4 - cgroup2 cgroup2 rw"),
            ("groups/a/b/c/cpu.max", "150000 100000"),
            ("groups/a/b/c/cpu.stat", "usage_usec 5000000\nuser_usec 1"),
            ("groups/a/b/cpu.max", "max 100000"),
            ("groups/a/b/cpu.stat", "usage_usec 5000000"),
            ("groups/a/cpu.max", "60000 20000"),
            ("groups/a/cpu.stat", "usage_usec 9000000"),
        ];
        let later = [
            ("groups/a/b/c/cpu.stat", "usage_usec 6000000"),
            ("groups/a/cpu.stat", "usage_usec 13000000"),
        ];
        assert_eq!(supplies(&files, &later), [(1.5, 0.5), (3.0, 2.0), PROCESSORS]);
    }

    #[test]
    fn quotas_of_version_1_are_read_in_a_container() {
        let together = "9 1 0:7 /box/7 /cpu rw - cgroup cgroup rw,cpu,cpuacct";
        let apart = "8 1 0:6 /box/7 /set rw - cgroup cgroup rw,cpuset\n\
                     9 1 0:7 /box/7 /cpu rw - cgroup cgroup rw,cpu\n\
                     7 1 0:8 / /account rw - cgroup cgroup rw,cpuacct";
        for (groups, mounts, usage) in [
            ("3:cpu,cpuacct:/box/7/a\n0::/", together, "cpu/cpuacct.usage"),
            ("4:cpuset:/\n3:cpuacct:/box/7\n2:cpu:/box/7/a", apart, "account/box/7/cpuacct.usage"),
        ] {
            let files = [
                ("proc/self/cgroup", groups),
                ("proc/self/mountinfo", mounts),
                ("cpu/a/cpu.cfs_quota_us", "-1"),
                ("cpu/a/cpu.cfs_period_us", "100000"),
                ("cpu/cpu.cfs_quota_us", "200000"),
                ("cpu/cpu.cfs_period_us", "100000"),
                (usage, "1000000000"),
            ];
            assert_eq!(supplies(&files, &[(usage, "4000000000")]), [(2.0, 1.5), PROCESSORS]);
        }
    }
}
