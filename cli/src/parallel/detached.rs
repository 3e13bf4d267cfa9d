//! `essaim parallel --detach`: all commands are left to other machines, as one job. `essaim attach` prints their outputs.

use essaim_run::{Series, SeriesCommand};

use super::job_log;
use super::jobs::Job;
use super::options::{Grouping, Options, path};
use super::plan::Plan;
use super::records::Stream;
use super::remote::Remote;

use crate::console::Console;
use crate::fail::Fail;
use crate::interrupts::Interrupts;
use crate::run::Leaver;
use crate::step_node::Machines;

/// Returns an option that needs this process while the commands run.
fn needs_this_process(options: &Options) -> Option<&'static str> {
    let all = [
        (options.is_pipe || options.is_pipe_part, "--pipe"),
        (options.slots.is_some(), "--jobs"),
        (!options.delay.is_zero(), "--delay"),
        (options.timeout.is_some(), "--timeout"),
        (options.attempts.is_some(), "--retries"),
        (options.halt.is_some(), "--halt"),
        (options.grouping != Grouping::Jobs, "--line-buffer or --ungroup"),
        (options.tag.is_some(), "--tag"),
        (options.prints_commands || options.traces_commands, "--verbose"),
        (options.shows_progress, "--bar, --eta or --progress"),
        (options.resumes, "--resume"),
        (options.results.is_some(), "--results"),
        (options.is_on_all, "--onall"),
    ];
    all.into_iter().find_map(|(is_given, name)| is_given.then_some(name))
}

/// Leaves the jobs to the hosts, or to the user's swarm, and prints the identifier of their common job.
pub async fn leave(
    console: Console,
    plan: &Plan,
    remote: &Remote<'_>,
    jobs: Stream<Job>,
) -> Result<(), Fail> {
    if let Some(option) = needs_this_process(&plan.options) {
        let hint = "leave it out; `essaim attach` prints the outputs in order, and -S 4/HOST limits the jobs on a host";
        return Err(Fail::new(format!("{option} does not work with --detach"), hint));
    }
    let mut commands = Vec::new();
    for job in jobs {
        let job = job?;
        let (_, script) = plan.commands(&job, 1);
        if script != plan.commands(&job, 2).1 {
            return Err(Fail::new(
                "{%} does not work with --detach",
                "write $PARALLEL_JOBSLOT instead",
            ));
        }
        let values = job.values.iter().map(|value| path(value)).collect();
        commands.push(SeriesCommand { script: plan.shell.dialect.as_text(&script), values });
    }
    if commands.is_empty() {
        return Err(Fail::new("there is no job to detach", "give values, as after `:::`"));
    }
    let (options, Machines { own, hosts, paths, .. }) = remote.machines()?;
    let options = options.with_native(Some(paths.terms_for(false)));
    let mut run = remote.options(&options.swarm_with(&hosts))?;
    run.detach = true;
    if let Some((path, appends)) = job_log::place(&plan.options) {
        run.output.job_log = Some(path);
        run.output.appends_log = appends;
    }
    let mut words = remote.typical_words();
    if plan.options.command.is_empty() {
        // Each value is a command, and the first one names the job.
        words.push(commands[0].script.clone());
    }
    let series = Series::new(run, words, !options.swarm.is_private(), console.reporter())?;
    let leaver = Leaver::start(console, &options, own, &hosts).await?;
    let interrupts = Interrupts::listen();
    let shell = plan.shell.path.to_string_lossy();
    let run = series.detach(&leaver.service, &shell, &commands).await?;
    leaver.leave(console, run, interrupts).await
}
