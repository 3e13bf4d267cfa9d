//! Progress of unfinished jobs at the peers that have continued them without their author.

use std::sync::Arc;

use essaim_base::machine::loopback_place;
use essaim_jobs::{Diagnostic, JobId, NodeId};
use essaim_net::{Config, Handle, Verdict};
use essaim_node::{SurveyPurpose, SurveyedJob, survey_after};
use essaim_store::{Home, SavedJob};
use serde_json::{Value, json};

use crate::console::Console;
use crate::detached::JobHosts;
use crate::fail::Fail;
use crate::format::count;
use crate::node::NodeOptions;
use crate::node_reports::report_refused;

/// Describes a network that asks peers, and serves nothing.
pub fn network(options: &NodeOptions) -> Config {
    let options = options.confined();
    Config {
        seed: [0; 32],
        name: None,
        swarm: options.swarm.clone(),
        is_offline: options.is_offline(),
        listen: options.listen.clone(),
        peers: options.peers.clone(),
        mdns: options.mdns,
        // A search there takes longer than the whole survey.
        internet: None,
        local_dir: loopback_place().filter(|_| options.mdns),
        shared_files: None,
        serve: Arc::new(|_| None),
        serve_pieces: Arc::new(|_| None),
        upload: None,
        validate: Arc::new(|_, _| Verdict::Ignore),
    }
}

/// Machines that cannot answer now, but will after an upgrade.
pub struct Unanswered {
    /// True if an earlier version still runs chunks on a host.
    is_occupied: bool,
    of_other_versions: Vec<NodeId>,
}

impl Unanswered {
    /// Returns an error if one of them has results of a job. Nobody waits for a stranger, who may never upgrade.
    fn check(&self, job: &SurveyedJob, id: JobId, is_private: bool) -> Result<(), Fail> {
        let id = id.short();
        let message = format!("the results of job {id} cannot be fetched yet");
        if self.is_occupied {
            return Err(Fail::new(message, "see the message about the host"));
        }
        let Some(peer) =
            job.silent().find(|peer| is_private && self.of_other_versions.contains(peer))
        else {
            return Ok(());
        };
        let hint = format!(
            "upgrade essaim on machine {}, start it there again, and run `essaim attach {id}`; if you only end it there, \
             its chunks run again",
            peer.short()
        );
        Err(Fail::new(message, hint))
    }
}

/// Asks the peers how far `jobs` are, and the `hosts` to which they were left. Without a network, no peer answers,
/// and without company, none is asked.
pub async fn ask(
    console: Console,
    options: &NodeOptions,
    hosts: Option<&JobHosts>,
    purpose: SurveyPurpose,
    jobs: &mut [SurveyedJob],
) -> Unanswered {
    let of_hosts = hosts.and_then(|hosts| hosts.node_options(options).ok());
    let mut is_occupied = false;
    let mut refused = None;
    let log_in = async |net: &Handle| {
        report_refused(console, net.refused());
        refused = Some(net.refused());
        let hosts = hosts?.visit(console, net).await.ok()?;
        is_occupied = hosts.is_one_occupied();
        Some(hosts)
    };
    let network = network(of_hosts.as_ref().unwrap_or(options));
    if !network.is_offline
        && let Err(error) = survey_after(network, purpose, jobs, log_in).await
    {
        tracing::warn!(%error, "the peers cannot be asked about jobs");
    }
    let refused = refused.iter().flat_map(|refused| refused.borrow().clone());
    Unanswered { is_occupied, of_other_versions: refused.map(|peer| peer.node).collect() }
}

/// Message about the results of a stored job that its peers have kept or lost.
pub struct KeptResults {
    pub job: JobId,
    results: u32,
    message: String,
    event: &'static str,
    fields: Value,
}

impl KeptResults {
    /// Tells the user. Returns the number of results that the peers have.
    pub fn report(self, console: Console) -> u32 {
        console.report(format!("essaim: {}", self.message), self.event, self.fields);
        self.results
    }
}

/// Asks the peers which results of a stored job they have kept. To be called before the job's node
/// starts. Returns `None` if no peer has worked on the job.
///
/// # Errors
/// Returns an error if a machine cannot give its results yet. Its chunks must not run a second time.
pub async fn kept_results(
    console: Console,
    options: &NodeOptions,
    home: &Home,
    saved: &SavedJob,
) -> Result<Option<KeptResults>, Fail> {
    let manifest = &saved.row().manifest.body;
    let mut job = SurveyedJob::new(home.dir().to_owned(), saved.id(), manifest.chunks);
    if job.keepers().next().is_none() || manifest.swarm != options.swarm.id() {
        return Ok(None);
    }
    // Opening the job reports a database that cannot be read.
    let Ok(here) = saved.sealed() else { return Ok(None) };
    let missing = u64::from(manifest.chunks).saturating_sub(here.len());
    if missing == 0 {
        return Ok(None);
    } else if options.is_offline() {
        let message =
            "other machines may have results of this job, but are not asked: the rest runs here";
        console.warn(&Diagnostic::new(message, "add --public to fetch them"), "not-asked");
        return Ok(None);
    }
    let hosts = JobHosts::of(home.dir(), saved.id());
    let jobs = std::slice::from_mut(&mut job);
    let unanswered = ask(console, options, hosts.as_ref(), SurveyPurpose::Return, jobs).await;
    unanswered.check(&job, saved.id(), options.swarm.is_private())?;
    let waiting = job.tally().waiting;
    let kept = job.run().difference(&waiting).difference(&here).len();
    let waiting = waiting.difference(&here).len();
    let left = missing.saturating_sub(kept + waiting);
    let id = saved.id();
    let forgetful: Vec<_> = job.forgetful().collect();
    let silent: Vec<_> = job.silent().collect();
    let mut fields = json!({ "job": id.to_string(), "kept": kept, "left": left });
    let results = kept as u32;
    let kept = count(kept, "chunk");
    let rest = count(left, "chunk");
    if left == 0 || forgetful.is_empty() && silent.is_empty() {
        let rest = if left == 0 { String::new() } else { format!(", and none yet of {rest}") };
        let mut message = format!("other machines have the results of {kept}{rest}");
        if waiting > 0 {
            message += &format!("; they have left {} to this machine", count(waiting, "chunk"));
        }
        return Ok(Some(KeptResults { job: id, results, message, event: "kept", fields }));
    }
    let reasons =
        [(&forgetful, "has lost", "have lost"), (&silent, "is gone with", "are gone with")];
    let reasons = reasons.into_iter().filter(|(peers, ..)| !peers.is_empty());
    let reasons: Vec<String> = reasons
        .map(|(peers, one, many)| match peers.as_slice() {
            [peer] => format!("machine {} {one} its results", peer.short()),
            _ => format!("{} machines {many} their results", peers.len()),
        })
        .collect();
    let message = format!(
        "results of job {} are lost: {}; {rest} must run now, perhaps for the second time",
        id.short(),
        reasons.join(", and ")
    );
    let hint = if silent.is_empty() {
        "a machine deletes a job when --keep or its --max-keep is over, and when its owner's limits \
         no longer allow the job"
    } else {
        "a machine still has its results when essaim starts there again with the same home; --peer \
         ADDR names one that is not found"
    };
    let names = |peers: &[NodeId]| peers.iter().map(ToString::to_string).collect::<Vec<_>>();
    fields["forgetful"] = names(&forgetful).into();
    fields["silent"] = names(&silent).into();
    fields["message"] = message.as_str().into();
    fields["hint"] = hint.into();
    let message = Diagnostic::new(message, hint).to_string();
    Ok(Some(KeptResults { job: id, results, message, event: "results-lost", fields }))
}
