//! Start of a run: the job of a plan is submitted, and the follower takes over.

use std::path::PathBuf;
use std::sync::Arc;

use essaim_jobs::{Diagnostic, Manifest};
use essaim_node::obstacle_for_tabs;
use essaim_service::report::format::{age, count};
use essaim_service::report::{Error, Reporter};
use essaim_service::{Continuing, Opened, Service, blocking};
use essaim_store::Origin;
use serde_json::json;
use tokio::runtime::Handle;

use super::combine::{CombineLane, Combiner};
use super::divide::Divider;
use super::follow::{Followed, Reader, Sequel, Stream, TimeLimit};
use super::handle::{Channels, Run};
use super::input;
use super::invocation::Invocation;
use super::lanes::{Jobs, LaneKind};
use super::output::{Destination, Logs};
use super::plan::Plan;
use super::stored::check_unedited;
use super::template::JobTemplate;
use super::trial::ThreadCount;
use crate::options::RunOptions;

/// Checks, plans and submits a job whose events and output go to the returned handle.
///
/// # Errors
/// Returns the errors of [`Invocation::new`], [`Plan::on`] and [`Plan::submit`].
pub async fn start(service: &Service, options: RunOptions) -> Result<Run, Error> {
    let (reporter, channels) = Channels::new();
    let invocation = blocking(|| Invocation::new(options, reporter))?.build().await?;
    let run = Plan::on(service, invocation).await?.submit(service, None).await?;
    Ok(run.with(channels))
}

/// Follows a job that a door has opened itself. The job stays on the disk after its end.
pub fn follow(service: &Service, job: Opened, reader: Option<Reader>) -> Run {
    let (jobs, _) = Jobs::new(service, Reporter::default());
    Followed { keeps: true, ..Followed::new(job, jobs, reader, Reporter::default()) }.spawn(service)
}

impl Plan {
    /// Plans a job for the cores of a node and its peers, which the node finds meanwhile.
    ///
    /// # Errors
    /// Returns the errors of [`Plan::new`].
    pub async fn on(service: &Service, invocation: Invocation) -> Result<Plan, Error> {
        let threads = invocation.method.may_need_trial().then(|| ThreadCount::start(service));
        let home = service.home();
        let own = service.cores();
        let known = move || threads.as_ref().map_or(own.into(), ThreadCount::known);
        let planned = tokio::task::spawn_blocking(move || Plan::new(invocation, &home, &known));
        planned.await.map_err(|error| Error::new(error, "please report it"))?
    }

    /// Submits the job, or continues an unfinished one that does the same work. The outputs go to
    /// `reader` if there is one, and otherwise where the options say.
    ///
    /// # Errors
    /// Returns an error if the output has no place, or if the job cannot be stored or opened.
    pub async fn submit(self, service: &Service, reader: Option<Reader>) -> Result<Run, Error> {
        let text = self.text();
        let may_continue = self.needs_own_job().is_none();
        let Plan { mut template, program, draft, cut, combine, used, notes, reporter, began } =
            self;
        // Another reader takes each output for that of one chunk.
        template.cutting.take_if(|_| reader.is_some());
        let home = service.home();
        let JobTemplate { options, folds, .. } = &template;
        let is_written = reader.is_none() && !options.output.is_kept;
        let to = || match options.repeated {
            Some(_) => Destination::new(&reporter, &Default::default()),
            None => {
                let to = Destination::new(&reporter, &options.output)?
                    .with_out_files(&template.description)?;
                to.bringing_home(home.dir(), &template.description)
            }
        };
        let mut to = is_written.then(to).transpose()?;
        if options.detach {
            to = None;
        }
        if *folds && options.resume {
            // A stored job is not touched if its outputs could not be folded.
            blocking(|| program.compiled().map(drop))?;
        }
        let chunks = draft.chunks();
        let bytes = draft.bytes();
        let rule = match template.resumes() {
            true => Continuing::Always,
            false if may_continue && options.is_of_command => Continuing::IfSame,
            false => Continuing::Never,
        };
        let job =
            service.open(template.submission(draft, options.repeated.unwrap_or(0)), rule).await?;
        if job.again {
            notes.store(&reporter, home.dir(), job.id);
            // With a view, the job has a run of its own.
            let earlier = &job.manifest.description;
            check_unedited(home.dir(), &job.manifest, || job.outputs.sealed().len())?;
            to = to.map(|to| to.bringing_home(home.dir(), earlier)).transpose()?;
        }
        // A job that is continued has a seed already, which the further jobs of the run share.
        if let Some(seed) = job.manifest.description.program.seed() {
            template.description.program.set_seed(seed);
        }
        let template = Arc::new(template);
        let JobTemplate { options, folds, .. } = &*template;
        let fields = json!({
            "job": job.id.to_string(),
            "seed": template.description.seed_text(),
            "name": template.description.name,
            "chunks": chunks,
            "bytes": bytes,
            "cut": cut.size.fields(),
        });
        reporter.report(format!("essaim: {text}"), "submitted", fields);
        if service.invites() {
            report_browsers(&reporter, &job.manifest, service.node().is_none());
        }
        report_earlier_work(&reporter, &job, options.resume);
        let source = cut.rest.map(input::Reader::start).transpose().map_err(Error::no_thread)?;
        let (jobs, lane) = Jobs::new(service, reporter.clone());
        let combiner = if to.is_some()
            && let Some(policy) = combine
        {
            let lane = lane.of(LaneKind::Combine);
            let template = Arc::clone(&template);
            let chunks = source.is_none().then_some(job.manifest.chunks);
            Some(Combiner::new(chunks, policy, CombineLane { lane, template, job: job.id }))
        } else {
            None
        };
        let combines = combiner.is_some();
        let divides = to.is_some() && template.cutting.is_some();
        let divider = if divides { Divider::new(&lane, &reporter) } else { Divider::default() };
        let writer = to.map(|to| {
            let to = to.beside(used, PathBuf::new()).dividing(divider.clone());
            let logs = Logs { service: service.clone(), runtime: Handle::current() };
            let to = to.with_logs(logs, options.is_live);
            let to = if job.again { to.continuing(0) } else { to };
            let compile = folds.then_some(move || program.compiled().cloned());
            to.writer(compile, job.spec(), combiner)
        });
        let time_limit = options.wall.map(|limit| TimeLimit {
            began: began.requested,
            limit,
            sequel: match template.description.program.run() {
                Some(_) if !template.is_streamed => Sequel::Resume,
                _ if template.reuse && (options.reuses || !options.is_native) => Sequel::Cache,
                _ => Sequel::None,
            },
        });
        let followed = Followed {
            began: began.built,
            folds: *folds && writer.is_some(),
            time_limit,
            keeps: options.output.is_kept || options.detach,
            detaches: options.detach,
            combines,
            divider,
            stream: source.map(|source| Stream::new(source, Arc::clone(&template), bytes)),
            ..Followed::new(job, jobs, writer.or(reader), reporter)
        };
        Ok(followed.spawn(service))
    }

    /// Returns the reason why the job continues no unfinished one unless it has to, if there is one.
    #[must_use]
    pub fn needs_own_job(&self) -> Option<&'static str> {
        if self.template.is_streamed {
            Some("an input that is still being read cannot be compared")
        } else if self.template.description.program.run().is_some() && !self.template.options.resume
        {
            // Its results may have been removed since. A shell would run all commands again, too.
            Some("a native job goes on only with --resume or `essaim attach`")
        } else if self.template.options.detach && !self.template.reuse {
            // The output of such a job can be collected only once.
            Some("--detach with --no-cache starts a job of its own")
        } else {
            None
        }
    }
}

/// Reports if an unfinished job is continued, and if results of earlier jobs are taken. `resume` is
/// true if the user expects the former.
fn report_earlier_work(reporter: &Reporter, job: &Opened, resume: bool) {
    let id = job.id.short();
    let here = job.progress.borrow().sealed;
    let all = job.manifest.chunks;
    let chunks = count(all.into(), "chunk");
    let fields = json!({ "job": job.id.to_string(), "again": job.again, "sealed": here });
    if job.again {
        let message = format!("essaim: continues the unfinished job {id}: {here} of {chunks} here");
        reporter.report(message, "resumed", fields);
    } else if resume {
        let message = format!(
            "essaim: no unfinished job of this kind is in this home: job {id} is a new one"
        );
        reporter.report(message, "resumed", fields);
    }
    if job.reused > 0 {
        let origins = if job.manifest.is_native() {
            origins(&job.outputs.runs().origins())
        } else {
            String::new()
        };
        let is_watched = job.outputs.runs().has_footprints();
        let again = if is_watched {
            "without --cache, they run again"
        } else {
            "--no-cache runs them again"
        };
        let message = format!(
            "essaim: {} of {chunks} were run before{origins}; their results are taken from this \
             machine ({again})",
            job.reused
        );
        reporter.report(message, "reused", json!({ "reused": job.reused, "chunks": all }));
    }
}

/// Names the jobs whose results a native job has taken. Each may have met other files or commands.
fn origins(origins: &[Origin]) -> String {
    let describe = |Origin { job, created_ms, chunks, has_moved }: &Origin| {
        let chunks = if origins.len() > 1 { format!("{chunks} ") } else { String::new() };
        let moved = if *has_moved { ", with other numbers in ESSAIM_CHUNK" } else { "" };
        format!("{chunks}in job {} ({}{moved})", job.short(), age(*created_ms))
    };
    let several = if origins.len() > 1 { ", in different runs:" } else { "" };
    format!("{several} {}", origins.iter().map(describe).collect::<Vec<_>>().join(", "))
}

/// Says that invited browsers cannot run a job. Otherwise, if the node `is_shared` with other commands,
/// says who can read the job.
fn report_browsers(reporter: &Reporter, manifest: &Manifest, is_shared: bool) {
    if let Some(Diagnostic { message, hint }) = obstacle_for_tabs(&manifest.description) {
        let message = format!("volunteers do not work on this job: {message}");
        reporter.warn(&Diagnostic::new(message, hint), "no-browsers");
    } else if is_shared {
        let message = "the running essaim has invited volunteers: whoever has its link can read the \
                       program and the inputs of this job";
        let hint = "`essaim invite --revoke` ends the link";
        reporter.warn(&Diagnostic::new(message, hint), "browsers-read");
    }
}
