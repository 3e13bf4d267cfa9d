//! Node for steps: a running one that fits, or else one that the first step starts, and that ends by itself.
//!
//! Such a node has a label, which is a hash of its options. It holds the lock of a file with that name, and writes its
//! messages to a second one. The step that has started it passes them on, and so does each step at its end. A third
//! file says how far they have come.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use essaim_base::private_files;
use essaim_jobs::{BlobId, encode};
use essaim_net::SwarmName;
use essaim_os::file::try_lock;
use essaim_os::process::{apart_from_terminal, close_inherited, this_executable};
use essaim_service::Service;
use essaim_service::remote::Login;
use essaim_service::vacating::{LABEL, label_of};
use essaim_store::Home;
use tokio::time::sleep;

use crate::args::{NativeArgs, ThisMachine};
use crate::console::Console;
use crate::fail::{Fail, with_hint};
use crate::node::{self, Machine, NodeOptions, unwritable};
use crate::resident::{Resident, Until};
use crate::terminal;

/// Time for which the node stays after its open jobs have closed.
const IDLE: Duration = Duration::from_secs(10);
/// The same time for a node that a build has started. The next build follows after an edit, and is spared the logins.
const BETWEEN_BUILDS: Duration = Duration::from_mins(5);
/// Time in which a node must start, or end to make room for the next.
const START: Duration = Duration::from_secs(120);
/// Shortest interval between two looks for the node.
const MIN_POLL: Duration = Duration::from_millis(5);
/// Longest interval between two looks for the node, or for its messages.
const MAX_POLL: Duration = Duration::from_millis(250);
/// Maximum length of the node's messages that are passed on at once, in bytes.
const MESSAGES: u64 = 8 << 10;

/// Machines on which the steps of a command may run.
pub struct Machines {
    /// Options for all verbs, as the user has typed them.
    pub global: Vec<OsString>,
    /// Share of this machine.
    pub own: Machine,
    pub hosts: Vec<Login>,
    /// Paths for native programs.
    pub paths: NativeArgs,
    /// True if the steps are native commands.
    pub are_native: bool,
    /// True if the steps are the programs of a build.
    pub is_build: bool,
}

impl Machines {
    /// Returns the machines that the options of a verb name.
    pub fn of(
        console: Console,
        global: &[OsString],
        machine: &ThisMachine,
        are_native: bool,
    ) -> Result<Machines, Fail> {
        let own = machine.resolved(console);
        Ok(Machines {
            global: global.to_vec(),
            own,
            hosts: machine.ssh.hosts()?,
            paths: machine.native.clone(),
            are_native,
            is_build: false,
        })
    }

    /// Returns the arguments that make this program [`serve`] these machines.
    fn words(&self, is_native: bool) -> Vec<OsString> {
        let NativeArgs { allow_read, allow_write, scratch, .. } = &self.paths;
        let mut words = self.global.clone();
        words.extend(
            ["exec".to_owned(), format!("--node={is_native}"), format!("--cpus={}", self.own.cpus)]
                .map(Into::into),
        );
        if self.is_build {
            words.push("--for-builds".into());
        }
        words.extend(
            self.hosts.iter().map(|host| format!("--sshlogin={}", host.with_cores()).into()),
        );
        for (name, paths) in [
            ("--allow-read", &allow_read[..]),
            ("--allow-write", allow_write),
            ("--scratch", scratch.as_slice()),
        ] {
            words.extend(
                paths.iter().map(|path| [name.as_ref(), path.as_os_str()].join("=".as_ref())),
            );
        }
        words
    }
}

/// Node that a step needs.
pub struct StepNode {
    machines: Machines,
    options: NodeOptions,
    label: String,
    /// The node's process and its lock, if this process has started it.
    started: Option<(Child, File)>,
}

impl StepNode {
    /// Describes the node for the steps on some machines.
    pub fn of(options: &NodeOptions, machines: Machines) -> StepNode {
        let Machines { own: machine, hosts, paths, are_native, .. } = &machines;
        // One node serves all steps of a pipeline, whatever their programs.
        let is_native = *are_native || !hosts.is_empty() || options.swarm.is_private();
        let options = options.with_native(is_native.then(|| paths.terms_for(true)));
        let logins: Vec<_> = hosts.iter().map(Login::with_cores).collect();
        let scratch = paths.scratch.as_ref().map(|path| path.as_os_str());
        let all = (
            env!("CARGO_PKG_VERSION"),
            options.swarm.id(),
            options.network(),
            machine.cpus,
            logins,
            scratch,
        );
        let label = format!("{LABEL}{}", BlobId::of(&encode(&all)).short());
        StepNode { machines, options, label, started: None }
    }

    /// Returns a swarm of the kind that the node is in.
    pub fn swarm(&self) -> SwarmName {
        self.options.swarm_with(&self.machines.hosts)
    }

    fn path(&self, extension: &str) -> Result<PathBuf, Fail> {
        let folder = self.options.home.clone().map_or_else(Home::root, Ok).map_err(with_hint)?;
        private_files::folder(&folder).map_err(|error| unwritable(&folder, &error))?;
        Ok(folder.join(&self.label).with_extension(extension))
    }

    /// Connects to the node for a step with this much memory, and perhaps with GPUs. Starts one if none runs.
    pub async fn connect(&mut self, memory_bytes: u64, has_gpus: bool) -> Result<Service, Fail> {
        let Machines { own: machine, are_native, .. } = self.machines;
        let wanted =
            self.options.with_native(are_native.then(|| self.machines.paths.terms_for(has_gpus)));
        let began = Instant::now();
        let mut pause = MIN_POLL;
        loop {
            for home in self.options.homes()? {
                let Some(service) = Service::connect(&home).await else { continue };
                let label = label_of(service.about());
                if label == Some(&self.label)
                    || self.machines.hosts.is_empty()
                        && wanted.misfit(service.about(), machine, memory_bytes).is_none()
                {
                    return Ok(service.with_cores(machine.cpus));
                }
            }
            if self.started.as_mut().is_some_and(|(node, _)| !matches!(node.try_wait(), Ok(None)))
                || began.elapsed() > START
            {
                self.pass_on();
                return Err(Fail::new(
                    "essaim has not started for the step",
                    format!("its messages are in {}", self.path("log")?.display()),
                ));
            } else if self.started.is_none() {
                crate::homes::check_versions(&self.options.homes()?).await?;
                self.start()?;
            }
            sleep(pause).await;
            pause = (pause + pause / 4).min(MAX_POLL);
        }
    }

    /// Starts the node, unless another process has its lock.
    fn start(&mut self) -> Result<(), Fail> {
        let lock = self.path("lock")?;
        let log = self.path("log")?;
        let open = |path: &PathBuf| {
            private_files::options()
                .create(true)
                .truncate(false)
                .open(path)
                .map_err(|error| unwritable(path, &error))
        };
        let lock = open(&lock)?;
        if try_lock(&lock).is_err() {
            return Ok(());
        }
        let messages = open(&log)?;
        let is_native = self.options.native.is_some();
        let spawn = || {
            messages.set_len(0)?;
            private_files::write(&log.with_extension("read"), &[])?;
            let mut node = Command::new(this_executable()?);
            node.args(self.machines.words(is_native));
            // The lock lasts while either process has the file.
            node.stdin(lock.try_clone()?).stdout(Stdio::null()).stderr(messages);
            apart_from_terminal(&mut node);
            node.spawn()
        };
        let node = spawn().map_err(|error| {
            Fail::new(format!("cannot start essaim for the step: {error}"), "check `ulimit -u`")
        })?;
        self.started = Some((node, lock));
        Ok(())
    }

    /// Passes the messages of the node on for as long as the step runs, if this process has started it.
    pub async fn relay(&mut self) -> ! {
        while self.started.is_some() {
            sleep(MAX_POLL).await;
            self.pass_on();
        }
        std::future::pending().await
    }

    /// Passes the last messages on.
    pub fn finish(&mut self) {
        self.started = None;
        self.pass_on();
    }

    /// Prints the messages of the node that no step has printed.
    fn pass_on(&self) {
        let take = |log: PathBuf| -> io::Result<Vec<u8>> {
            let mut mark =
                File::options().read(true).write(true).open(log.with_extension("read"))?;
            try_lock(&mark)?;
            let mut messages = File::open(log)?;
            let mut at = [0; 8];
            let mut new = Vec::new();
            let at = mark.read_exact(&mut at).map_or(0, |()| u64::from_le_bytes(at));
            messages.seek(SeekFrom::Start(at))?;
            if messages.take(MESSAGES).read_to_end(&mut new)? > 0 {
                mark.rewind()
                    .and_then(|()| mark.write_all(&(at + new.len() as u64).to_le_bytes()))?;
            }
            Ok(new)
        };
        if let Some(new) =
            self.path("log").ok().and_then(|log| take(log).ok()).filter(|new| !new.is_empty())
        {
            terminal::pass_on(&String::from_utf8_lossy(&new));
        }
    }
}

/// Runs the node for the steps on some machines, until it has been idle for a while.
///
/// # Errors
/// Returns an error if the node cannot start, or if it has neither cores nor hosts.
pub async fn serve(
    console: Console,
    options: &NodeOptions,
    machines: Machines,
) -> Result<(), Fail> {
    let StepNode { options, machines, label, .. } = StepNode::of(options, machines);
    let Machines { own: machine, hosts, is_build, .. } = machines;
    let idle = if is_build && !hosts.is_empty() { BETWEEN_BUILDS } else { IDLE };
    // This node outlives the step that has started it. Its options may have named such a file.
    close_inherited();
    let home = options.open_home()?;
    let is_alone = hosts.is_empty() && !options.swarm.is_private() && options.native.is_some();
    let options = &NodeOptions { label: Some(label), ..options.for_jobs(&home, &hosts)? };
    if is_alone && machine.cpus == 0 {
        return Err(Fail::new(
            "no machine could run a command of the system: only your own ones take any",
            "leave out --cpus 0, add hosts with -S, or use a private swarm",
        ));
    } else if options.is_offline() && machine.cpus == 0 {
        return Err(node::no_cores());
    } else if is_alone {
        crate::native::report_alone(console);
    }
    let resident =
        Resident::start(console, options, home, machine.sandbox, machine.terms()).await?;
    // If all hosts fail, each step learns that from the node, which therefore stays.
    if let Err(error) = node::add_hosts(console, &resident.service, hosts, Vec::new()).await
        && !resident.service.have_hosts_failed().await
    {
        return Err(error);
    }
    resident.stay(None, Until { end: None, idle: Some(idle) }).await
}
