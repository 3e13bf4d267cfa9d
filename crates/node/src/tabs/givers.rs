//! Record of what the holders of a link have given. It outlives their connections, and the node.

use std::collections::BTreeMap;
use std::io;

use coordinator_free::Standing;
use essaim_jobs::{JobId, Manifest, NodeId, printable_line};
use essaim_store::PeopleFiles;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::messages::Device;

const FILE: &str = "volunteers";
/// Maximum number of volunteers in the record. The absent one who has given least is forgotten first.
const GIVERS: usize = 1_024;
/// Maximum number of jobs in the record. The oldest one is forgotten first.
const OPENED: usize = 64;

/// Holder of a link, with all that it has given through this link.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = Volunteer)]
pub struct Giver {
    /// Number in the order of arrival. Unlike the name, nobody can choose it.
    pub number: u32,
    /// Name that the volunteer has chosen. It is empty if the user has hidden it.
    pub name: String,
    /// True if the volunteer agrees to be named in public.
    pub is_named: bool,
    pub device: Device,
    /// Number of cores that the volunteer lends now.
    pub cores: u16,
    /// Number of accepted results.
    pub chunks: u64,
    /// CPU time that these chunks would have taken on this machine, in seconds.
    pub cpu_seconds: f64,
}

/// Job that has been open to the holders of a link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Opened {
    pub job: JobId,
    /// Name of the job, safe to print on a terminal.
    pub name: String,
    /// Time of the job's submission, in milliseconds since 1970.
    pub created_ms: u64,
    /// True if a result of a volunteer has been accepted.
    pub is_helped: bool,
}

/// Volunteers of one link, each with the results of its checks, by the identifiers of their tabs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Givers {
    link: u64,
    arrivals: u32,
    all: BTreeMap<String, (Giver, Standing)>,
    #[serde(default)]
    jobs: Vec<Opened>,
}

impl Givers {
    /// Reads the record of the link with the number `link`.
    pub fn read(files: &PeopleFiles, link: u64) -> io::Result<Givers> {
        let mut givers: Givers = files.read(FILE)?;
        givers.all.values_mut().for_each(|(giver, _)| giver.cores = 0);
        Ok(if givers.link == link { givers } else { Givers { link, ..Givers::default() } })
    }

    /// Replaces the record on the disk. Blocks.
    pub fn write(&self, files: &PeopleFiles) -> io::Result<()> {
        files.write(FILE, self)
    }

    /// Returns the volunteers that are not banned, the most generous one first.
    #[must_use]
    pub fn ranked(&self) -> Vec<Giver> {
        let honest = self.all.values().filter(|(_, standing)| !standing.is_banned());
        let mut all: Vec<_> = honest.map(|(giver, _)| giver.clone()).collect();
        all.sort_by(|a, b| b.cpu_seconds.total_cmp(&a.cpu_seconds).then(a.number.cmp(&b.number)));
        all
    }

    /// Returns the latest jobs that have been open to the link, in the order in which they were opened.
    #[must_use]
    pub fn jobs(&self) -> &[Opened] {
        &self.jobs
    }

    /// Notes that a job is open to the link, and returns its entry.
    pub(super) fn open(&mut self, job: JobId, manifest: &Manifest) -> &mut Opened {
        if let Some(at) = self.jobs.iter().rposition(|opened| opened.job == job) {
            return &mut self.jobs[at];
        }
        if self.jobs.len() >= OPENED {
            self.jobs.remove(0);
        }
        let name = printable_line(manifest.description.name.as_str());
        let at = self.jobs.len();
        self.jobs.push(Opened { job, name, created_ms: manifest.created_ms, is_helped: false });
        &mut self.jobs[at]
    }

    /// Returns the entry of a tab, or one for a newcomer.
    pub(super) fn of(&mut self, tab: NodeId) -> (Giver, Standing) {
        self.all.get(&tab.to_string()).cloned().unwrap_or_else(|| {
            self.arrivals = self.arrivals.wrapping_add(1);
            let number = self.arrivals;
            (
                Giver {
                    number,
                    name: String::new(),
                    is_named: false,
                    device: Device::Computer,
                    cores: 0,
                    chunks: 0,
                    cpu_seconds: 0.0,
                },
                Standing::default(),
            )
        })
    }

    /// Notes if the volunteer of a tab agrees to be named, unless the tab has no entry.
    pub(super) fn set_named(&mut self, tab: NodeId, is_named: bool) {
        if let Some((giver, _)) = self.all.get_mut(&tab.to_string()) {
            giver.is_named = is_named;
        }
    }

    /// Replaces the entry of a tab.
    pub(super) fn put(&mut self, tab: NodeId, entry: (Giver, Standing)) {
        self.all.insert(tab.to_string(), entry);
        if self.all.len() > GIVERS {
            let least = self.all.iter().min_by_key(|(_, (giver, standing))| {
                (giver.cores > 0, giver.chunks, standing.wrong)
            });
            least.map(|(tab, _)| tab.clone()).and_then(|tab| self.all.remove(&tab));
        }
    }
}
