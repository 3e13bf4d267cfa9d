//! `essaim run`: runs a program on an input, and prints the output.

mod archive;
mod combine;
mod data;
mod delays;
mod earlier;
mod failures;
mod files;
pub mod follow;
mod input;
mod invocation;
pub mod output;
mod plan;
mod program;
mod progress;
mod remembered;
mod segments;
mod template;
mod trial;
mod writes;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use coordinator_free::MemberView;
use essaim_jobs::NodeId;
use serde_json::json;

use self::combine::CombineSetup;
use self::follow::{CompileFold, Followed, TimeLimit};
use self::output::Destination;
use self::segments::StreamInput;
use self::template::JobTemplate;
use crate::console::Console;
use crate::fail::Fail;
use crate::format::count;
use crate::node::{self, NodeOptions};
use crate::options::RunOptions;
use essaim::machine::all_cpus;
use essaim::node::{Job, Node, Progress};

pub use self::failures::Failures;
pub use self::invocation::Invocation;
pub use self::plan::Plan;
pub use self::program::{find as find_program, read as read_program};
pub use self::remembered::Remembered;
pub use self::trial::ThreadCount;
pub use self::writes::{check_stored, read_files};

/// Runs a program on the machines of the swarm, and prints its output. Calls `on_start` when the
/// node has started.
///
/// # Errors
/// Returns an error if the options contradict one another, if the program or the input cannot be
/// used, if the job failed, or if the user interrupted it.
pub async fn run(
    console: Console,
    node_options: &NodeOptions,
    options: RunOptions,
    on_start: impl AsyncFnOnce(&Node) -> Result<(), Fail>,
) -> Result<(), Fail> {
    let began = Instant::now();
    let cpus = node::cores(console, options.cpus.unwrap_or_else(all_cpus));
    let invocation = Invocation::new(&options)?.build(console, options.simd).await?;
    let built = Instant::now();
    let home = earlier::open_home(node_options, &invocation.command)?;
    if options.dry_run {
        let plan = tokio::task::block_in_place(|| {
            Plan::new(console, &options, invocation, &home, &|| cpus.into())
        })?;
        plan.report(console);
        return Ok(());
    }
    let to = Destination::new(console, &options.output)?.with_out_files(&options.out_files)?;
    let kept = earlier::kept_results(node_options, &home, &invocation.command).await;
    let requests = node::listen(home.dir())?;
    let terms = node::terms(cpus, options.lend);
    let node = node_options.start(home, options.sandbox, terms).await?;
    node::report_gaps(console, &node);
    node::report_unreached(console, &node);
    on_start(&node).await?;
    // The node finds peers while the program is compiled and tried.
    let threads =
        invocation.method.may_need_trial().then(|| ThreadCount::start(node.net().clone(), cpus));
    let known = || threads.as_ref().map_or(cpus.into(), ThreadCount::known);
    let plan = tokio::task::block_in_place(|| {
        Plan::new(console, &options, invocation, node.home(), &known)
    })?;
    drop(threads);
    let (text, folds, combine) = (plan.text(), plan.folds(), plan.combine());
    let (detach, resume) = (options.detach, options.resume);
    if folds && resume {
        // A stored job is not touched if its outputs could not be folded.
        plan.compile()?;
    }
    let (notes, used) = (plan.notes(&options.output), plan.used());
    let (template, program, draft, cut) = plan.into_template(options);
    let template = JobTemplate { notes: Some(notes.encode()), ..template };
    let time_limit = template.options.wall.map(|limit| TimeLimit {
        began,
        limit,
        keeps_results: template.reuse,
    });
    let fold = folds.then(|| -> CompileFold { Box::new(move || program.compiled().cloned()) });
    let (chunks, bytes) = (draft.chunks(), draft.bytes());
    let job = earlier::submit(&node, &template, template.submission(draft, 0)).await?;
    if job.again {
        notes.store(console, node.home(), job.id);
    }
    let fields = json!({
        "job": job.id.to_string(),
        "name": template.name,
        "chunks": chunks,
        "bytes": bytes,
        "cut": cut.size.fields(),
    });
    console.report(format!("essaim: {text}"), "submitted", fields);
    earlier::report(console, node_options, &node, &template, &job);
    if let Some(kept) = kept.filter(|kept| kept.job == job.id) {
        kept.report(console);
    }
    let to = to.beside(used, PathBuf::new());
    let to = if job.again { to.continuing(0) } else { to };
    report_reused(console, &job, chunks);
    report_distrusted(console, &job);
    let source = cut.rest.map(input::Reader::start).transpose().map_err(|error| {
        Fail::new(format!("cannot start a thread for standard input: {error}"), "raise `ulimit -u`")
    })?;
    let template = Arc::new(template);
    let combine = combine.map(|policy| CombineSetup { template: Arc::clone(&template), policy });
    let stream = source.map(|source| StreamInput { source, template, first_bytes: bytes });
    let lends = cpus > 0;
    let followed = Followed { job, to, fold, lends, began: built, time_limit, stream, combine };
    if detach {
        follow::detach(console, node, requests, followed.job).await
    } else {
        follow::follow_to_end(console, node, requests, followed).await
    }
}

/// Reports the number of results reused from earlier jobs, if any.
fn report_reused(console: Console, job: &Job, chunks: u64) {
    if job.reused > 0 {
        let message = format!(
            "essaim: {} of {} were run before; their results are taken from this machine \
             (--no-cache runs them again)",
            job.reused,
            count(chunks, "chunk")
        );
        console.report(message, "reused", json!({ "reused": job.reused, "chunks": chunks }));
    }
}

/// Returns the peers that take part in a job and respond. `me` is this node.
pub fn live_peers(progress: &Progress, me: NodeId) -> impl Iterator<Item = &MemberView> {
    let members = progress.view.iter().flat_map(|view| &view.members);
    members.filter(move |member| member.node != me && member.alive)
}

/// Reports the number of peers excluded from a job because of wrong results, if any.
pub fn report_distrusted(console: Console, job: &Job) {
    if job.distrusted > 0 {
        let peers = count(job.distrusted as u64, "peer");
        let are = if job.distrusted == 1 { "is" } else { "are" };
        let message = format!(
            "essaim: {peers} whose results were wrong before {are} not trusted with this job"
        );
        console.report(message, "distrusted", json!({ "peers": job.distrusted }));
    }
}
