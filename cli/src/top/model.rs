//! Data shown by `essaim top`: nodes, jobs, and rates. The rates are computed from successive
//! observations.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::time::Duration;

use essaim_jobs::JobId;
use essaim_node::{JobSnapshot, Snapshot, Timeline};
use serde::{Serialize, Serializer};
use serde_json::json;

use crate::rate::Rate;

/// Maximum length of the history of a job's rate. They cover the last minute.
const OBSERVATIONS: usize = 120;

/// Response of a node to a request for its state.
#[derive(Debug)]
pub enum Observation {
    /// State of the node and its jobs.
    Node(Box<Node>),
    /// The node did not answer in time, or its answer was invalid. The path is the home folder of
    /// the node.
    NoAnswer(PathBuf),
}

/// Node of this user, with its state.
#[derive(Clone, Debug, Serialize)]
pub struct Node {
    #[serde(serialize_with = "path")]
    pub home: PathBuf,
    /// State of the node, without its jobs.
    #[serde(flatten)]
    pub snapshot: Snapshot,
    /// True if the node's cores also work for other people.
    pub lends: bool,
    /// Latest steps of `essaim exec`, if there were any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub steps: Option<Timeline>,
}

/// Job, as described by the node with the most information about it.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Job {
    /// State of the job.
    #[serde(flatten, serialize_with = "job_fields")]
    pub snapshot: JobSnapshot,
    /// Number of chunks finished per second, averaged over five seconds, or longer if they are
    /// few. Zero while too few have been seen to end.
    pub rate: f64,
    /// Network traffic of the job at one node, in bytes per second.
    pub bytes_rate: f64,
    /// Estimated number of seconds until the job ends, at the current rate.
    pub eta_seconds: Option<u64>,
    /// History of the number of chunks finished per second. There is one entry for each interval
    /// between observations. The latest is the last.
    #[serde(skip)]
    pub rates: Vec<f64>,
}

/// All data shown by `essaim top`.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Model {
    pub nodes: Vec<Node>,
    /// All jobs, starting with those of this user.
    pub jobs: Vec<Job>,
    /// Home folders of the nodes that do not answer.
    #[serde(rename = "deaf", serialize_with = "paths")]
    pub no_answer: Vec<PathBuf>,
}

/// Serializes the fields of a job that `essaim top --json` prints.
fn job_fields<S: Serializer>(job: &JobSnapshot, to: S) -> Result<S::Ok, S::Error> {
    let activity = &job.activity;
    let fields = json!({
        "job": job.job.to_string(),
        "name": job.name,
        "own": job.own,
        "away": activity.forgotten_in.is_some(),
        "chunks": job.chunks,
        "sealed": job.sealed,
        "seconds": activity.seconds,
        "traffic": activity.traffic,
        "members": activity.members,
        "more": activity.more,
        "cells": activity.cells,
    });
    fields.serialize(to)
}

/// Serializes a path as text. Bytes that are not UTF-8 are replaced.
fn path<S: Serializer>(path: &Path, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&path.to_string_lossy())
}

/// Serializes several paths as [`path`] does.
fn paths<S: Serializer>(paths: &[PathBuf], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(paths.iter().map(|path| path.to_string_lossy()))
}

/// Meters of one job.
#[derive(Debug, Default)]
struct Meters {
    chunks: Rate,
    /// Meter of the message bytes sent and received for the job.
    bytes: Rate,
    /// Meters of the chunks of each peer.
    by: BTreeMap<String, Rate>,
    /// Number of finished chunks at the first observation.
    first: Option<u32>,
    /// Time of the latest observation, and the number of finished chunks then.
    latest: Option<(Duration, u32)>,
    history: VecDeque<f64>,
}

/// Earlier observations of each job, for computing rates.
#[derive(Debug, Default)]
pub struct History {
    meters: BTreeMap<JobId, Meters>,
}

impl History {
    /// Adds new observations, and returns the updated data for `essaim top`. `at` is the time of
    /// the observations.
    pub fn update(&mut self, at: Duration, observations: Vec<Observation>) -> Model {
        let mut model = Model::default();
        let mut jobs: BTreeMap<JobId, JobSnapshot> = BTreeMap::new();
        let mut fresh = Vec::new();
        for observation in observations {
            let mut node = match observation {
                Observation::Node(node) => *node,
                Observation::NoAnswer(home) => {
                    model.no_answer.push(home);
                    continue;
                }
            };
            for job in std::mem::take(&mut node.snapshot.jobs) {
                // A node knows its own cores and running chunks better than its peers do.
                let me =
                    job.activity.members.iter().find(|member| member.peer == node.snapshot.peer);
                fresh.extend(me.map(|me| (job.job, me.clone())));
                let knows = |job: &JobSnapshot| (job.own, job.sealed);
                if jobs.get(&job.job).is_none_or(|other| knows(&job) > knows(other)) {
                    jobs.insert(job.job, job);
                }
            }
            model.nodes.push(node);
        }
        for (job, me) in fresh {
            let members = jobs.get_mut(&job).into_iter().flat_map(|job| &mut job.activity.members);
            for member in members.filter(|member| member.peer == me.peer) {
                member.cores = me.cores;
                member.running = me.running;
                member.delay.clone_from(&me.delay);
            }
        }
        self.meters.retain(|job, _| jobs.contains_key(job));
        model.jobs = jobs.into_values().map(|job| self.add(at, job)).collect();
        model.jobs.sort_by_key(|job| !job.snapshot.own);
        model
    }

    /// Adds an observation of a job, and returns the job with its rates.
    fn add(&mut self, at: Duration, mut snapshot: JobSnapshot) -> Job {
        let Meters { chunks, bytes, by, first, latest, history } =
            self.meters.entry(snapshot.job).or_default();
        let sealed = snapshot.sealed;
        let traffic = snapshot.activity.traffic;
        chunks.observe(at, sealed.into());
        bytes.observe(at, traffic.bytes_in + traffic.bytes_out);
        if let Some((then, before)) = latest.replace((at, sealed)).filter(|(then, _)| *then < at) {
            history.push_back(f64::from(sealed.saturating_sub(before)) / (at - then).as_secs_f64());
            history.drain(..history.len().saturating_sub(OBSERVATIONS));
        }
        // One chunk per core may have begun at any time before.
        let cores: u32 =
            snapshot.activity.members.iter().map(|member| u32::from(member.cores)).sum();
        let is_known = sealed.saturating_sub(*first.get_or_insert(sealed)) > 2 * cores;
        by.retain(|peer, _| snapshot.activity.members.iter().any(|member| member.peer == *peer));
        for member in &mut snapshot.activity.members {
            let Some(sealed) = member.sealed else { continue };
            let meter = by.entry(member.peer.clone()).or_default();
            meter.observe(at, sealed.into());
            // The measured rate replaces the rate that the member reports.
            member.rate = if is_known { meter.per_second().unwrap_or(0.0) } else { member.rate };
        }
        let rate = if is_known { chunks.per_second().unwrap_or(0.0) } else { 0.0 };
        let left = snapshot.chunks.saturating_sub(sealed);
        let eta_seconds = if is_known { chunks.seconds_for(left.into()) } else { None };
        let bytes_rate = bytes.per_second().unwrap_or(0.0);
        let rates = history.clone().into();
        Job { snapshot, rate, bytes_rate, eta_seconds, rates }
    }
}

#[cfg(test)]
mod tests {
    use essaim_node::{JobActivity, MemberSnapshot};

    use super::*;

    fn observation(node: &str, own: bool, sealed: u32) -> Observation {
        let job = JobSnapshot { own, sealed, chunks: 100, ..JobSnapshot::default() };
        let snapshot = Snapshot { peer: node.into(), jobs: vec![job], ..Snapshot::default() };
        Observation::Node(Box::new(Node { home: node.into(), snapshot, lends: true, steps: None }))
    }

    #[test]
    fn a_job_is_shown_once_as_its_best_informed_node_describes_it() {
        let observations = vec![
            observation("a", false, 9),
            observation("b", true, 7),
            observation("c", false, 8),
            Observation::NoAnswer("d".into()),
        ];
        let model = History::default().update(Duration::ZERO, observations);
        assert_eq!(model.jobs.len(), 1);
        assert!(model.jobs[0].snapshot.own);
        assert_eq!(
            (model.jobs[0].snapshot.sealed, model.nodes.len(), model.no_answer.len()),
            (7, 3, 1)
        );
    }

    #[test]
    fn the_json_of_a_job_has_only_the_documented_fields() {
        let traffic = json!({ "messages_out": 0, "bytes_out": 0, "messages_in": 0, "bytes_in": 0 });
        let documented = json!({
            "job": "00".repeat(32), "name": "", "own": true, "away": false, "chunks": 100, "sealed": 7,
            "seconds": 0, "traffic": traffic, "members": [], "more": 0, "cells": [], "rate": 0.0,
            "bytes_rate": 0.0, "eta_seconds": null,
        });
        let model = History::default().update(Duration::ZERO, vec![observation("a", true, 7)]);
        assert_eq!(json!(model)["jobs"], json!([documented]));
    }

    #[test]
    fn a_node_reports_its_own_load_and_the_author_its_rate() {
        let member = |running, sealed| MemberSnapshot {
            peer: "a".into(),
            running,
            sealed,
            ..MemberSnapshot::default()
        };
        let with = |observation: Observation, member| match observation {
            Observation::Node(mut node) => {
                node.snapshot.jobs[0].activity.members = vec![member];
                Observation::Node(node)
            }
            other => other,
        };
        let mut history = History::default();
        let mut at = |seconds, sealed| {
            let observations = vec![
                with(observation("a", false, 0), member(3, None)),
                with(observation("b", true, sealed), member(1, Some(sealed))),
            ];
            history.update(Duration::from_secs(seconds), observations).jobs[0]
                .snapshot
                .activity
                .members[0]
                .clone()
        };
        at(0, 10);
        let member = at(4, 30);
        assert_eq!((member.running, member.sealed, member.rate), (3, Some(30), 5.0));
    }

    #[test]
    fn one_long_chunk_that_happens_to_end_gives_no_rate() {
        let mut history = History::default();
        let mut at = |seconds: u32| {
            let members = vec![MemberSnapshot { cores: 1, ..MemberSnapshot::default() }];
            // A chunk takes ten seconds, and the first one ends a second after the first look.
            let sealed = seconds.div_ceil(10);
            let activity = JobActivity { members, ..JobActivity::default() };
            let job = JobSnapshot { sealed, chunks: 100, activity, ..JobSnapshot::default() };
            let job = history.add(Duration::from_secs(seconds.into()), job);
            (job.rate, job.eta_seconds)
        };
        let seen: Vec<_> = (0..=40).map(&mut at).collect();
        assert_eq!((seen[1], seen[40]), ((0.0, None), (0.1, Some(960))));
    }

    #[test]
    fn rates_and_the_estimated_end_are_computed_from_the_last_seconds() {
        let mut history = History::default();
        let mut at = |seconds, sealed| {
            let model =
                history.update(Duration::from_secs(seconds), vec![observation("a", true, sealed)]);
            model.jobs[0].clone()
        };
        let first = at(0, 40);
        assert_eq!((first.rate, first.eta_seconds), (0.0, None));
        assert_eq!((at(2, 60).rate, at(4, 60).rate), (10.0, 5.0));
        let last = at(8, 68);
        assert_eq!((last.rate, last.eta_seconds), (3.5, Some(10)));
        assert_eq!(last.rates, [10.0, 0.0, 2.0]);
    }
}
