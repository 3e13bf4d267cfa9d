//! `essaim clean`: shows and frees the disk space of ended jobs and of caches.

use std::path::{Path, PathBuf};

use essaim_jobs::{Diagnostic, JobId};
use essaim_service::Service;
use essaim_store::{CleanError, Cleaning, HomeError, SoftwareCache, Space};
use essaim_worker::native::remove_software;
use serde_json::json;

use crate::args::Clean;
use crate::console::{Console, print};
use crate::fail::Fail;
use crate::format::size;
use crate::jobs::{ambiguous, job_prefix};
use crate::node::NodeOptions;

/// Cleans the homes of this user, and prints the space of each kind of files.
///
/// # Errors
/// Returns an error if a home is damaged or a file cannot be deleted, after it has cleaned the rest.
/// Also returns an error if the outputs of the named job are missing or in use.
pub async fn clean(console: Console, options: &NodeOptions, args: &Clean) -> Result<(), Fail> {
    if args.forget {
        if !args.dry_run {
            crate::spread::forget();
        }
        return crate::explain::Served::here(options)?.forget(console, args.dry_run);
    }
    let mut cleaning = Cleaning::default();
    cleaning.is_dry = args.dry_run;
    let homes = options.homes()?;
    if let Some(job) = &args.job {
        for (home, job) in find(&homes, &job_prefix(job)?)? {
            clean_home(&mut cleaning, home, Some(job)).await.map_err(|error| explain(&error))?;
        }
        return report(console, &cleaning, Space::default(), 1);
    }
    let mut results = Vec::new();
    for home in &homes {
        results.push(clean_home(&mut cleaning, home, None).await);
    }
    results.push(cleaning.shared_cache());
    let scratch = std::env::var_os("ESSAIM_SCRATCH").map(PathBuf::from);
    cleaning.compiled.freed += remove_software(scratch.as_deref(), cleaning.is_dry);
    let software = SoftwareCache::of_user().clean(&homes, cleaning.is_dry);
    report(console, &cleaning, software, usize::MAX)?;
    let mut done = Ok(());
    for error in results.into_iter().filter_map(Result::err) {
        if done.is_err() || matches!(error, CleanError::Home(HomeError::InUse(_))) {
            console.warn(&explain(&error), "not-cleaned");
        } else {
            done = Err(explain(&error).into());
        }
    }
    done
}

/// Cleans one home. If a node runs there, it deletes the outputs.
async fn clean_home(
    cleaning: &mut Cleaning,
    home: &Path,
    only: Option<JobId>,
) -> Result<(), CleanError> {
    let node = Service::connect(home).await;
    let is_dry = cleaning.is_dry;
    cleaning.home(home, only, || node.is_some_and(|node| is_dry || node.home().clean(only).is_ok()))
}

/// Returns the homes with outputs of the one ended job whose identifier begins with `prefix`.
fn find<'a>(homes: &'a [PathBuf], prefix: &str) -> Result<Vec<(&'a PathBuf, JobId)>, Fail> {
    let ended =
        |home: &'a PathBuf| Cleaning::ended_jobs(home).into_iter().map(move |job| (home, job));
    let found: Vec<_> = homes
        .iter()
        .flat_map(ended)
        .filter(|(_, job)| job.to_string().starts_with(prefix))
        .collect();
    match found.first() {
        Some((_, first)) if found.iter().all(|(_, job)| job == first) => Ok(found),
        Some(_) => Err(ambiguous(prefix)),
        None => Err(Fail::new(
            format!("this machine has no outputs of an ended job {prefix}"),
            "`essaim jobs` lists the jobs; `essaim cancel` ends an unfinished one",
        )),
    }
}

fn explain(error: &CleanError) -> Diagnostic {
    match error {
        CleanError::Home(HomeError::InUse(home)) => Diagnostic::new(
            format!("cached files in {} stay, because a process uses them", home.display()),
            "end that process first: `essaim stop`, or Ctrl-C where it runs",
        ),
        CleanError::Home(home) => Diagnostic::of(error, home.hint()),
        _ => Diagnostic::of(error, "check the permissions of its folder"),
    }
}

/// Prints the first `rows` kinds of files with their space, as a table or as lines of JSON.
fn report(console: Console, cleaning: &Cleaning, software: Space, rows: usize) -> Result<(), Fail> {
    let kinds = [
        ("outputs", "outputs of ended jobs", cleaning.outputs),
        ("blobs", "cached files of other people's jobs", cleaning.blobs),
        ("uploads", "uploaded files", cleaning.uploads),
        ("compiled", "compiled programs", cleaning.compiled),
        ("unfinished", "unfinished jobs", cleaning.unfinished),
        ("software", "packed software of your jobs", software),
    ];
    if !console.is_json() {
        let freed = if cleaning.is_dry { "WOULD FREE" } else { "FREED" };
        print(format!("{:35}  {freed:>10}  {:>10}", "FILES", "KEPT"))?;
    }
    kinds.into_iter().take(rows).try_for_each(|(kind, name, space)| {
        let freed = space.freed;
        let kept = space.kept;
        let dry = cleaning.is_dry;
        let fields =
            json!({ "kind": kind, "freed_bytes": freed, "kept_bytes": kept, "dry_run": dry });
        console.print(fields, format!("{name:35}  {:>10}  {:>10}", size(freed), size(kept)))
    })
}
