//! Limits that this process has inherited from its shell or its batch system (`ulimit`), compared
//! with the needs of a node.

use essaim_os::process::{self, Resource};

use super::format::size;

/// A limited resource, and the needs of a node.
struct Need {
    resource: Resource,
    name: &'static str,
    /// Option of `ulimit` that shows and changes the limit.
    option: &'static str,
    format: fn(u64) -> String,
    /// Limit below which a node does not work, or not for long.
    least: u64,
    /// Limit below which a node works with restrictions.
    enough: u64,
    /// Effect of a low limit.
    effect: &'static str,
}

const NEEDS: [Need; 6] = [
    Need {
        resource: Resource::OpenFiles,
        name: "open files",
        option: "-n",
        format: |limit| limit.to_string(),
        least: 256,
        enough: 1_024,
        effect: "essaim cannot connect to many machines",
    },
    Need {
        resource: Resource::Processes,
        name: "processes",
        option: "-u",
        format: |limit| limit.to_string(),
        least: 64,
        enough: 512,
        effect: "essaim cannot start enough threads on a machine with many cores",
    },
    Need {
        resource: Resource::AddressSpace,
        name: "address space",
        option: "-v",
        format: size,
        least: 1 << 30,
        enough: 8 << 30,
        effect: "programs run more slowly, because the engine cannot reserve address space",
    },
    Need {
        resource: Resource::Memory,
        name: "memory",
        option: "-d",
        format: size,
        least: 128 << 20,
        // A chunk has 512 MiB by default, and its sandbox process needs some for itself.
        enough: 1_280 << 20,
        effect: "chunks that need more memory fail here",
    },
    Need {
        resource: Resource::FileLength,
        name: "length of a file",
        option: "-f",
        format: size,
        least: 16 << 20,
        enough: 1 << 30,
        effect: "essaim cannot store longer inputs, outputs and programs",
    },
    Need {
        resource: Resource::CpuTime,
        name: "processor time",
        option: "-t",
        format: |limit| format!("{limit} s"),
        least: 600,
        enough: u64::MAX,
        effect: "the system ends essaim after this processor time",
    },
];

/// A limit that is too low for a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LowLimit {
    /// Command that shows the limit, such as `ulimit -n`.
    pub command: String,
    /// Formatted value of the limit.
    pub value: String,
    /// Effect of the limit on the node.
    pub effect: &'static str,
    /// True if the node does not work, or not for long.
    pub is_harsh: bool,
}

impl LowLimit {
    /// Returns advice for the user, which names the limit and its effect.
    pub fn advice(&self) -> String {
        format!("raise `{}` ({}): {}", self.command, self.value, self.effect)
    }
}

/// Returns the limits of this process that keep a node from working, or end it soon.
pub fn harsh() -> impl Iterator<Item = LowLimit> {
    low(process::limit).into_iter().filter(|low| low.is_harsh)
}

/// Returns the limits that are too low for a node. `limit` returns the limit on a resource.
pub fn low(limit: impl Fn(Resource) -> Option<u64>) -> Vec<LowLimit> {
    let is_low = |need: &Need| {
        let limit = limit(need.resource).filter(|limit| *limit < need.enough)?;
        Some(LowLimit {
            command: format!("ulimit {}", need.option),
            value: (need.format)(limit),
            effect: need.effect,
            is_harsh: limit < need.least,
        })
    };
    NEEDS.iter().filter_map(is_low).collect()
}

/// Lists the limits of a process, such as `open files 1024, processes 63000`.
pub fn list(limit: impl Fn(Resource) -> Option<u64>) -> String {
    let listed = |need: &Need| {
        limit(need.resource).map(|limit| format!("{} {}", need.name, (need.format)(limit)))
    };
    let all: Vec<String> = NEEDS.iter().filter_map(listed).collect();
    if all.is_empty() { "none".to_owned() } else { all.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_low_limit_is_named_with_its_value() {
        assert_eq!(low(|_| None), []);
        for (resource, limit, command, value, is_harsh) in [
            (Resource::OpenFiles, 512, "ulimit -n", "512", false),
            (Resource::OpenFiles, 64, "ulimit -n", "64", true),
            (Resource::Processes, 20, "ulimit -u", "20", true),
            (Resource::AddressSpace, 4 << 30, "ulimit -v", "4.0 GiB", false),
            (Resource::Memory, 1 << 30, "ulimit -d", "1.0 GiB", false),
            (Resource::FileLength, 512, "ulimit -f", "512 B", true),
            (Resource::CpuTime, 5, "ulimit -t", "5 s", true),
            (Resource::CpuTime, 86_400, "ulimit -t", "86400 s", false),
        ] {
            let low = low(|other| (other == resource).then_some(limit));
            let [found] = &low[..] else { panic!("{resource:?} {limit}: {low:?}") };
            assert_eq!((found.command.as_str(), found.value.as_str()), (command, value));
            assert_eq!(found.is_harsh, is_harsh, "{found:?}");
        }
        let enough = |resource| (resource != Resource::CpuTime).then_some(64 << 30);
        assert_eq!(low(enough), []);
    }

    #[test]
    fn only_limits_that_exist_are_listed() {
        assert_eq!(list(|_| None), "none");
        let two = |resource| match resource {
            Resource::OpenFiles => Some(1_024),
            Resource::AddressSpace => Some(1 << 30),
            _ => None,
        };
        assert_eq!(list(two), "open files 1024, address space 1.0 GiB");
    }
}
