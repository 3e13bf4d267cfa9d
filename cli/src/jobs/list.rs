//! `essaim jobs`: lists the unfinished jobs of this user, and those that ended last.

use std::path::PathBuf;

use essaim_jobs::ChunkSet;
use essaim_node::{Detail, JobSnapshot, JobStage, SurveyPurpose, SurveyedJob};
use essaim_store::{Home, SavedJob};
use serde_json::{Value, json};

use super::catalog::{Catalog, state_name};
use super::ended::{ending, result};
use crate::at_peers::ask;
use crate::console::{Console, print, print_text};
use crate::detached::JobHosts;
use crate::fail::Fail;
use crate::format::{age, count, counts};
use crate::node::NodeOptions;

/// Maximum number of ended jobs in a list for people. A program gets all that the homes remember.
const MAX_ENDED: usize = 10;

/// Job in the list.
struct Listed {
    job: JobSnapshot,
    home: PathBuf,
    /// Number of peers that have the job. `None` if they were not asked.
    peers: Option<u64>,
    /// Number of chunks whose results are only at these peers.
    at_peers: u64,
    /// Numbers of those among them that have failed, and of the further ones that wait for this machine.
    failed_at_peers: u64,
    waiting: u64,
}

/// Asks the peers how far the jobs are that no command follows.
async fn add_progress(console: Console, options: &NodeOptions, jobs: &mut [Listed]) {
    let may_be_there = |listed: &&mut Listed| {
        matches!(listed.job.stage, JobStage::Detached | JobStage::Interrupted)
    };
    let mut left: Vec<&mut Listed> = jobs.iter_mut().filter(may_be_there).collect();
    let hosts_of = |listed: &Listed| JobHosts::of(&listed.home, listed.job.job);
    let prepare =
        |listed: &Listed| SurveyedJob::new(listed.home.clone(), listed.job.job, listed.job.chunks);
    while let Some(hosts) = left.first().map(|first| hosts_of(first)) {
        let asked: Vec<_> = left.extract_if(.., |listed| hosts_of(listed) == hosts).collect();
        if hosts.is_none() && options.is_offline() {
            continue;
        }
        let mut surveyed: Vec<_> = asked.iter().map(|listed| prepare(listed)).collect();
        let stored: Vec<_> =
            asked.iter().map(|listed| listed.stored_chunks().unwrap_or_default()).collect();
        ask(console, options, hosts.as_ref(), SurveyPurpose::Listing, &mut surveyed).await;
        for ((listed, found), here) in asked.into_iter().zip(surveyed).zip(stored) {
            listed.peers = Some(found.members().count() as u64);
            let tally = found.tally();
            let elsewhere = |chunks: &ChunkSet| chunks.difference(&here).len();
            listed.failed_at_peers = elsewhere(&tally.failed);
            listed.waiting = elsewhere(&tally.waiting);
            listed.at_peers = elsewhere(&found.run().difference(&tally.waiting));
        }
    }
}

/// Prints the jobs of this user, one per line. First come the unfinished ones, the oldest first,
/// and then the ended ones, the latest first.
///
/// # Errors
/// Returns an error if a home cannot be read, or its node does not answer.
pub async fn list(console: Console, options: &NodeOptions) -> Result<(), Fail> {
    let Catalog { jobs, silences } = Catalog::read(&options.homes()?, "", Detail::Counts).await?;
    silences.iter().for_each(|silence| console.warn(silence, "no-answer"));
    let mut jobs: Vec<_> = jobs
        .into_iter()
        .map(|(job, home)| Listed {
            job,
            home,
            peers: None,
            at_peers: 0,
            failed_at_peers: 0,
            waiting: 0,
        })
        .collect();
    add_progress(console, options, &mut jobs).await;
    if console.is_json() {
        return jobs.iter().try_for_each(|listed| print(listed.as_json()));
    } else if jobs.is_empty() && silences.is_empty() {
        console.report("essaim: no jobs", "jobs", json!({}));
    }
    jobs.truncate(jobs.partition_point(|listed| listed.job.is_stored()) + MAX_ENDED);
    let width = jobs.iter().map(|listed| listed.job.name.chars().count()).max().unwrap_or(0);
    jobs.iter().try_for_each(|listed| {
        print_text(format!(
            "{}  {:width$}  {}",
            listed.job.job.short(),
            listed.job.name,
            listed.as_text()
        ))
    })
}

impl Listed {
    /// Returns the chunks whose outputs are stored here, unless a node has the home. Blocks.
    fn stored_chunks(&self) -> Option<ChunkSet> {
        let home = Home::visit(&self.home).ok()?;
        SavedJob::find(&home, self.job.job).ok()??.sealed().ok()
    }

    /// Returns the number of chunks that have run, here or at peers.
    fn done(&self) -> u64 {
        (u64::from(self.job.sealed) + self.at_peers).min(self.job.chunks.into())
    }

    /// Returns the number of those among them that have failed.
    fn failed(&self) -> u64 {
        u64::from(self.job.failed) + self.failed_at_peers
    }

    fn as_json(&self) -> Value {
        let JobSnapshot { job, name, chunks, sealed, created_ms, .. } = &self.job;
        let home = &self.home;
        let mut fields = match self.job.end() {
            Some(end) if !self.job.is_stored() => json!({
                "name": end.name, "ended_ms": end.ended_ms, "cause": end.cause(), "result": result(end),
                "command": end.command,
            }),
            _ => json!({
                "name": name, "done": self.done(), "peers": self.peers,
                "created_ms": created_ms, "waiting": self.waiting,
            }),
        };
        (fields["job"], fields["home"]) = (json!(job.to_string()), json!(home.to_string_lossy()));
        fields["seed"] = json!(self.job.seed);
        (fields["chunks"], fields["sealed"]) = (json!(chunks), json!(sealed));
        (fields["failed"], fields["state"]) =
            (json!(self.failed()), json!(state_name(self.job.stage)));
        fields
    }

    /// Describes the state of the job, for the line that begins with its identifier and name.
    fn as_text(&self) -> String {
        let JobSnapshot { chunks, sealed, created_ms, .. } = &self.job;
        let stage = self.job.stage;
        let counts = |done, place| counts((*chunks).into(), done, self.failed(), place);
        let progress = match (self.job.end(), self.peers) {
            (Some(end), _) if stage == JobStage::Ended => return ending(end),
            (_, Some(peers @ 1..)) => {
                format!(
                    "{}, {} of them on {}",
                    counts(self.done(), "done"),
                    self.at_peers,
                    count(peers, "other machine")
                )
            }
            (_, None) if stage == JobStage::Detached => {
                counts((*sealed).into(), "here") + ", other machines are asked only with --public"
            }
            _ if stage == JobStage::Detached => {
                counts((*sealed).into(), "here") + ", no other machine answers for it"
            }
            _ => counts((*sealed).into(), "here"),
        };
        let waiting = match self.waiting {
            0 => String::new(),
            chunks => {
                format!(", {} waiting for your machine (`essaim attach`)", count(chunks, "chunk"))
            }
        };
        format!("{}  {progress}{waiting}, submitted {}", state_name(stage), age(*created_ms))
    }
}
