//! `essaim exec`: runs one step through the user's node, and ends as its command has.

use std::io::{self, IsTerminal, Read};
use std::process::ExitCode;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use essaim_jobs::Diagnostic;
use essaim_os::signal::survive_long_files;
use essaim_run::{ErrorKind, Exec, StepOutput};

use crate::args;
use crate::console::Console;
use crate::fail::Fail;
use crate::interrupts::{Interrupt, Interrupts};
use crate::node::NodeOptions;
use crate::run::Leaver;
use crate::step_node::{Machines, StepNode};

/// Exit status if essaim has failed, and not the command. `env` and `timeout` have the same.
pub const OWN_FAILURE: u8 = 125;
/// Time after which the user is told that a step waits for its standard input.
const SILENCE: Duration = Duration::from_secs(5);

/// Returns a runtime whose tasks all run on the calling thread.
pub fn this_thread() -> Result<tokio::runtime::Runtime, Fail> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Fail::no_thread)
}

/// Runs a step, unless its paths were `checked` in vain, and returns its exit status. Until its outputs are saved, a
/// signal ends this process, and the node then ends the step. A long one outlives SIGHUP and SIGKILL.
pub fn step(
    console: Console,
    options: &NodeOptions,
    global: &args::Global,
    args: &args::Exec,
    checked: Result<(), Fail>,
) -> ExitCode {
    // Hundreds of these processes run at once, so they start no threads.
    match checked
        .and(this_thread())
        .and_then(|runtime| runtime.block_on(run(console, options, global, args)))
    {
        Ok(status) => status.into(),
        Err(fail) if matches!(fail.kind(), ErrorKind::WrongUse | ErrorKind::OutputClosed) => {
            console.report_error(&fail)
        }
        Err(fail) => {
            let _ = console.report_error(&fail);
            OWN_FAILURE.into()
        }
    }
}

async fn run(
    console: Console,
    options: &NodeOptions,
    global: &args::Global,
    args: &args::Exec,
) -> Result<u8, Fail> {
    survive_long_files();
    let mut node = StepNode::of(
        options,
        Machines::of(console, &global.typed, &args.machine, args.is_native())?,
    );
    let run = args.run_options(&node.swarm())?;
    let memory_bytes = run.limits.memory_bytes;
    let has_gpus = run.gpus > 0;
    let step = Exec::new(run, &args.files()?, args.step.clone(), console.reporter())?;
    let mut stdin = stdin_of(console, args);
    loop {
        let service = node.connect(memory_bytes, has_gpus).await?;
        let ended = tokio::select! {
            ended = step.run(&service, &mut stdin) => ended,
            status = interrupted(step.has_checkpoint()) => {
                step.rescue_checkpoint();
                return Ok(status);
            }
            never = node.relay() => match never {},
        };
        node.finish();
        let Some(ended) = ended.transpose() else { continue };
        // A signal waits until the files are saved.
        let _deferred = Interrupts::listen();
        let saved = ended.and_then(StepOutput::save);
        step.rescue_checkpoint();
        return saved;
    }
}

/// Waits for Ctrl-C or SIGTERM, and returns the exit status for it. Leaves these signals as they are unless it `listens`.
async fn interrupted(listens: bool) -> u8 {
    if !listens {
        return std::future::pending().await;
    }
    match Interrupts::listen().next().await {
        Interrupt::CtrlC => 130,
        Interrupt::Terminate => 143,
        // Without a last word, the step goes on.
        Interrupt::HangUp => std::process::exit(129),
    }
}

/// Leaves a step to other machines, and prints the identifier of its job.
///
/// # Errors
/// Returns an error if the step is wrong, or if no machine takes it.
pub async fn detach(
    console: Console,
    options: &NodeOptions,
    args: &args::Exec,
) -> Result<(), Fail> {
    let hosts = args.machine.ssh.hosts()?;
    let run = args.run_options(&options.swarm_with(&hosts))?;
    let options = options.with_native(Some(args.machine.native.terms_for(run.gpus > 0)));
    let step = Exec::new(run, &args.files()?, args.step.clone(), console.reporter())?;
    let leaver = Leaver::start(console, &options, args.machine.resolved(console), &hosts).await?;
    let run = step.detach(&leaver.service, &mut stdin_of(console, args)).await?;
    leaver.leave(console, run, Interrupts::listen()).await
}

fn stdin_of(console: Console, args: &args::Exec) -> Box<dyn Read> {
    match args.no_stdin || io::stdin().is_terminal() {
        true => Box::new(io::empty()),
        false => Box::new(Watched(Some(console))),
    }
}

/// Standard input. Until its first read has returned, it has the console on which it says that it is waiting.
struct Watched(Option<Console>);

impl Read for Watched {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let (_reading, read) = mpsc::sync_channel::<()>(0);
        if let Some(console) = self.0.take() {
            let warn = move || {
                if read.recv_timeout(SILENCE) == Err(RecvTimeoutError::Timeout) {
                    let hint = "if the command needs none, add -n";
                    console.warn(
                        &Diagnostic::new("a step waits for the end of its standard input", hint),
                        "waits-for-input",
                    );
                }
            };
            std::thread::Builder::new().spawn(warn)?;
        }
        io::stdin().read(into)
    }
}
