//! Jobs that the user's other processes follow, such as a command that had started before this node.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use essaim_jobs::JobId;
use essaim_node::{Detail, JobQuery, JobScope, JobSnapshot};
use essaim_service::control;
use essaim_store::Home;
use futures::future::join_all;
use tokio::time::timeout;

use super::state::{JobInfo, JobState};

/// Interval at which the other processes are asked. Counting a large stored job's outputs costs them time.
const ASK_EVERY: Duration = Duration::from_secs(2);
/// Time that a process has for its answer. It may be stopped.
const ANSWER: Duration = Duration::from_millis(500);

/// Returns the user's other default homes. A node in a home that the user has named shows only its own work.
pub fn other_homes(own: &Home) -> Vec<PathBuf> {
    let homes = Home::defaults().ok().filter(|all| all.iter().any(|home| home == own.dir()));
    homes.into_iter().flatten().filter(|home| home != own.dir()).collect()
}

/// Returns the jobs that the process in a home follows, each with that home.
async fn followed_in(home: PathBuf) -> Vec<(JobSnapshot, PathBuf)> {
    let asked = control::snapshot(&home, JobQuery::all(JobScope::Own, Detail::Counts));
    let Ok(Ok(Some(node))) = timeout(ANSWER, asked).await else { return Vec::new() };
    node.jobs.into_iter().filter(JobSnapshot::is_followed).map(|job| (job, home.clone())).collect()
}

/// Running jobs in the other default homes, each with its home.
#[derive(Debug, Default)]
pub struct Elsewhere {
    jobs: Vec<(JobSnapshot, PathBuf)>,
    asked: Option<Instant>,
}

impl Elsewhere {
    /// Asks the other processes, unless that was done lately.
    pub async fn update(&mut self, own: &Home) {
        if self.asked.is_some_and(|asked| asked.elapsed() < ASK_EVERY) {
            return;
        }
        self.jobs = join_all(other_homes(own).into_iter().map(followed_in)).await.concat();
        self.asked = Some(Instant::now());
    }

    /// Describes the jobs.
    pub fn jobs(&self) -> impl Iterator<Item = JobInfo> {
        self.jobs.iter().map(|(job, _)| JobInfo::new(job.into(), JobState::Running, false))
    }

    /// Returns the home of one of the jobs.
    pub fn home(&self, job: JobId) -> Option<PathBuf> {
        self.jobs.iter().find(|(other, _)| other.job == job).map(|(_, home)| home.clone())
    }
}
