//! Options for the node started by a command, and functions to start it.

mod running;

use std::io;
use std::path::{Path, PathBuf};

use essaim_base::machine::{all_cpus, half_memory, loopback_place};
use essaim_jobs::{Diagnostic, JobId};
use essaim_net::{
    Internet, KeyFolder, MachineName, Multiaddr, PeerAddr, SwarmName, is_on_loopback, swarm_of_link,
};
use essaim_node::{Config, GateConfig, Node, SurveyedJob, Terms, Volunteering, Whose, sandbox};
use essaim_os::process::this_executable;
use essaim_run::Settings;
use essaim_service::remote::{Login, Ssh};
use essaim_service::vacating::open_vacated;
use essaim_service::{Service, Storage};
use essaim_store::{Home, JobFiles, SavedJob, is_full};
use essaim_worker::native::Terms as NativeTerms;

pub use self::running::{Misfit, first_given};
use crate::console::Console;
use crate::fail::{Fail, cannot, with_hint};
use crate::interrupts::Interrupts;
use crate::invite::volunteer::{Held, gate_address};
use crate::node_reports::{report_gaps, report_unreached};
use crate::{invite, native, node_failure, peer_label, ulimits};

/// Name of a private swarm that is made for one occasion.
const OCCASION: &str = "occasion";

/// Ways to other machines, for the hint of an error that comes from having none.
pub const WAYS: &str =
    "add --public to work with strangers, or run `essaim pair` for your own machines";

/// Machines that the user has allowed a node to meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Company {
    /// The node opens no port, and sends no packet. A link for volunteers has ports of its own.
    Nobody,
    /// The node meets the workers that it starts, which get its key. It searches for nobody.
    Hosts,
    /// The node searches for the machines of its swarm.
    Swarm,
}

/// Options for the node started by a command.
#[derive(Clone, Debug)]
pub struct NodeOptions {
    /// Home folder of the node; `None` selects the first unused default folder.
    pub home: Option<PathBuf>,
    /// Name of this machine; `None` selects the default for the swarm.
    pub name: Option<MachineName>,
    /// Swarm of the node's jobs. Without company, it is only the swarm in which they can be continued.
    pub swarm: SwarmName,
    /// Machines that the node may meet. `peers`, `mdns` and `internet` apply to a swarm, and to a link.
    pub company: Company,
    /// Addresses to listen on; if empty, the node uses free ports on all interfaces.
    pub listen: Vec<Multiaddr>,
    /// Addresses of peers to connect to at startup.
    pub peers: Vec<PeerAddr>,
    /// True if `peers` was given on the command line, and not in the settings file.
    pub are_peers_typed: bool,
    /// True if the node searches for peers on this machine and on the local network.
    pub mdns: bool,
    /// Search for peers all over the internet; `None` if the node does not search there.
    pub internet: Option<Internet>,
    /// Way into BitTorrent's DHT. A link uses it after a yes, too.
    pub dht: Internet,
    /// Folder that the other machines of a private swarm see, too.
    pub shared_files: Option<PathBuf>,
    /// Maximum upload rate of the node, in bytes per second.
    pub upload: Option<u64>,
    /// Maximum disk space for data from other users' jobs, in bytes.
    pub disk_bytes: Option<u64>,
    /// File with the key of the swarm, if one is named.
    pub swarm_file: Option<PathBuf>,
    /// Conditions for native programs; `None` allows none.
    pub native: Option<NativeTerms>,
    /// Word by which steps recognize the node that one of them has started.
    pub label: Option<String>,
    /// Link for whose author alone the node works.
    pub volunteering: Option<Volunteering>,
}

/// Part of this machine that works on the jobs of a command.
#[derive(Clone, Copy, Debug)]
pub struct Machine {
    pub cpus: u16,
    /// True if the cores work on other people's jobs, too.
    pub lends: bool,
    pub sandbox: sandbox::Kind,
}

impl Machine {
    /// Returns the terms of a node that is started for the command.
    pub fn terms(self) -> Terms {
        let whose = if self.lends { Whose::Anyones } else { Whose::Own };
        Terms { whose, ..Terms::always(self.cpus, half_memory()) }
    }
}

impl NodeOptions {
    /// Returns the home folders of this user's nodes, or only the folder given with `--home`.
    ///
    /// # Errors
    /// Returns an error if the parent folder of the homes is not known or cannot be read.
    pub fn homes(&self) -> Result<Vec<PathBuf>, Fail> {
        match &self.home {
            Some(dir) if dir.is_dir() => Ok(vec![dir.clone()]),
            Some(_) => Ok(Vec::new()),
            None => Home::defaults().map_err(with_hint),
        }
    }

    /// Returns this machine's folder with the secrets of private swarms.
    pub fn keys(&self) -> KeyFolder {
        KeyFolder::new(Home::key_places(self.home.as_deref()))
    }

    /// Creates a private swarm whose manager is this machine. Warns if it cannot be.
    pub fn create_swarm(&self, console: Console, name: &SwarmName) -> SwarmName {
        self.keys().create(name).unwrap_or_else(|error| {
            let message = format!(
                "no machine can be removed from this swarm: cannot save its manager's key: {error}"
            );
            let hint = "make essaim's data folder writable, and create the swarm again";
            console.warn(&Diagnostic::new(message, hint), "no-manager");
            name.with_new_key()
        })
    }

    /// Returns the options for a node with the conditions `native` for native programs.
    pub fn with_native(&self, native: Option<NativeTerms>) -> NodeOptions {
        NodeOptions { native, ..self.clone() }
    }

    /// True if the user has named no other machine: no swarm, and no host.
    pub fn is_offline(&self) -> bool {
        self.company == Company::Nobody
    }

    /// Returns the options for a node without company, whatever swarm the user has.
    pub fn alone(&self) -> NodeOptions {
        let swarm = SwarmName::default();
        NodeOptions { swarm, company: Company::Nobody, shared_files: None, ..self.clone() }
    }

    /// Returns the options without the ways to find peers that the node's company rules out.
    pub fn confined(&self) -> NodeOptions {
        match self.company {
            Company::Swarm => self.clone(),
            _ => NodeOptions { peers: Vec::new(), mdns: false, internet: None, ..self.clone() },
        }
    }

    /// Returns the swarm as a message names it.
    pub fn swarm_in_words(&self) -> String {
        let kind = if self.swarm.is_private() { "private" } else { "public" };
        format!("the {kind} swarm `{}`", self.swarm)
    }

    /// Returns the ways in which the author and the holders of a link can find each other. The DHT is among them
    /// if the node searches its own network, but it needs the user's consent.
    pub fn gate(&self) -> GateConfig {
        let searches =
            self.mdns && (self.listen.is_empty() || !self.listen.iter().all(is_on_loopback));
        let internet = self.internet.clone().or_else(|| searches.then(|| self.dht.clone()));
        GateConfig { mdns: self.mdns, internet, upload: self.upload }
    }

    /// Returns the options for a node in `home` that works for the author of a link. That person and the other holders
    /// are strangers, although their swarm has a key. The node searches the DHT only if `internet` says so.
    pub fn for_link(&self, home: &Path, link: Held, public_name: Option<String>) -> NodeOptions {
        let name = self.name.clone().or_else(|| "volunteer".parse().ok());
        let volunteering = Volunteering {
            secret: link.secret,
            addresses: link.address.map(gate_address).into_iter().collect(),
            is_named: public_name.is_some(),
            name: public_name
                .or_else(|| name.as_ref().map(ToString::to_string))
                .unwrap_or_default(),
        };
        NodeOptions {
            name,
            swarm: swarm_of_link(&link.secret.to_be_bytes()),
            company: Company::Swarm,
            peers: if self.are_peers_typed { self.peers.clone() } else { Vec::new() },
            shared_files: None,
            disk_bytes: Some(
                self.disk_bytes.unwrap_or_else(|| essaim_store::usual_budget(home, false)),
            ),
            native: None,
            volunteering: Some(volunteering),
            ..self.clone()
        }
    }

    /// Returns the options for the node of a command that submits jobs, perhaps to `hosts`. Those
    /// and native programs need a private swarm.
    ///
    /// # Errors
    /// Returns the errors of [`NodeOptions::private`].
    pub fn for_jobs(&self, home: &Home, hosts: &[Login]) -> Result<NodeOptions, Fail> {
        if !hosts.is_empty() {
            self.private(home, Company::Hosts)
        } else if self.native.is_some() {
            self.private(home, Company::Nobody)
        } else {
            Ok(self.clone())
        }
    }

    /// Returns the options for a node in `home` that needs a private swarm. If the user has none, it
    /// gets one for the occasion, with `company`. That stays the same while the home has unfinished
    /// jobs in it.
    ///
    /// # Errors
    /// Returns an error if the key cannot be saved.
    pub fn private(&self, home: &Home, company: Company) -> Result<NodeOptions, Fail> {
        if self.swarm.is_private() {
            return Ok(self.clone());
        }
        let file = Home::occasion_file(home.dir());
        let jobs = SavedJob::all(home)?;
        let is_used =
            |swarm: &SwarmName| jobs.iter().any(|job| job.row().manifest.body.swarm == swarm.id());
        let swarm = SwarmName::read(&file).ok().filter(is_used);
        let name = OCCASION.parse::<SwarmName>().unwrap_or_default();
        let swarm = swarm.unwrap_or_else(|| name.with_new_key());
        swarm.write(&file).map_err(|error| unwritable(&file, &error))?;
        Ok(NodeOptions { swarm, company, ..self.clone() })
    }

    /// Returns a swarm of the kind that a command with `hosts` uses, for the defaults of its jobs.
    pub fn swarm_with(&self, hosts: &[Login]) -> SwarmName {
        let is_kept = hosts.is_empty() && self.native.is_none();
        if is_kept { self.swarm.clone() } else { self.swarm.with_new_key() }
    }

    /// Returns the options for a node that continues a job in `home`, perhaps on `hosts`. The job's
    /// swarm may have been made for the occasion.
    pub fn of_job(&self, home: &Home, job: &JobFiles, hosts: &[Login]) -> NodeOptions {
        let id = job.row().manifest.body.swarm;
        let occasion = SwarmName::read(&Home::occasion_file(home.dir())).ok();
        let Some(swarm) = occasion.filter(|swarm| swarm.id() == id && id != self.swarm.id()) else {
            return self.clone();
        };
        let has_hosts = !hosts.is_empty() || is_at_peers(home.dir(), job.id());
        let company = if has_hosts { Company::Hosts } else { Company::Nobody };
        NodeOptions { swarm, company, ..self.clone() }
    }

    /// Starts a node for the jobs of this command alone.
    ///
    /// # Errors
    /// Returns an error if the node cannot listen or the home cannot be used.
    pub async fn embed(
        &self,
        console: Console,
        home: Home,
        machine: Machine,
    ) -> Result<Service, Fail> {
        let node = self.start(home, machine.sandbox, machine.terms()).await?;
        report_gaps(console, &node);
        let service = Service::start(node.clone(), &self.swarm, None)?;
        invite::start(console, &service, self.gate(), self.internet.is_some());
        report_unreached(console, node.net());
        Ok(service)
    }

    /// Checks that there are peers to ask for a job that is not stored on this machine.
    ///
    /// # Errors
    /// Returns an error if the user has named no swarm.
    pub fn check_can_seek(&self, job: &str) -> Result<(), Fail> {
        if !self.is_offline() {
            return Ok(());
        }
        let hint = "`essaim jobs` lists the jobs of this user; for a job from another machine, name \
                    its swarm with --public or --swarm FILE";
        Err(Fail::new(format!("there is no job {job} on this machine"), hint))
    }

    /// Checks that the peers named on the command line have addresses. Peers in the settings file
    /// are not checked, because this machine may be offline.
    ///
    /// # Errors
    /// Returns an error for the first peer without an address.
    pub async fn check_peers(&self) -> Result<(), Fail> {
        if !self.are_peers_typed {
            return Ok(());
        }
        for peer in &self.peers {
            peer.check().await.map_err(with_hint)?;
        }
        Ok(())
    }

    /// Opens the node's home folder: the one given with `--home`, or else the first unused default
    /// folder.
    ///
    /// # Errors
    /// Returns an error if the home is in use or cannot be used.
    pub fn open_home(&self) -> Result<Home, Fail> {
        self.home.as_deref().map_or_else(Home::open_default, open_vacated).map_err(with_hint)
    }

    /// Returns the home whose records of peers the user's next job obeys: that of the running node,
    /// or else the one that a new node would open.
    ///
    /// # Errors
    /// Returns an error if no node runs, and the home cannot be used.
    pub async fn records(&self) -> Result<Storage, Fail> {
        let machine = Machine { cpus: all_cpus(), lends: false, sandbox: sandbox::Kind::Process };
        if let Some(dir) = &self.home {
            return Ok(Storage::InUse(dir.clone()));
        } else if let Some(service) = self.running(machine, 0).await {
            return Ok(service.home());
        }
        let home = Home::visit_default().map_err(with_hint)?;
        Ok(Storage::InUse(home.dir().to_owned()))
    }

    /// Starts a node that lends no cores.
    ///
    /// # Errors
    /// Returns the errors of [`NodeOptions::start`].
    pub async fn start_idle(&self, home: Home) -> Result<Node, Fail> {
        self.start(home, sandbox::Kind::Process, Terms::always(0, half_memory())).await
    }

    /// Returns the disk space for other people's jobs at a node with the home folder `home`, in bytes.
    pub fn disk_bytes_in(&self, home: &Path) -> u64 {
        self.disk_bytes.unwrap_or_else(|| essaim_store::usual_budget(home, self.swarm.is_private()))
    }

    /// Starts a node that lends this machine's cores under the conditions in `terms`.
    ///
    /// # Errors
    /// Returns an error if the node cannot listen or the home cannot be used.
    pub async fn start(&self, home: Home, kind: sandbox::Kind, terms: Terms) -> Result<Node, Fail> {
        let kind = if self.native.is_some() { sandbox::Kind::Process } else { kind };
        let disk_bytes = self.disk_bytes_in(home.dir());
        let mut sandbox = sandbox::of(kind, &home, &terms).map_err(with_hint)?;
        if let Some(native) = self.native.clone() {
            if !self.swarm.is_private() {
                return Err(native::public_swarm());
            }
            // The settings may contain a key, too.
            let secrets = self.swarm_file.iter().cloned().chain(Settings::read()?.path).collect();
            let native = NativeTerms { secrets, disk_bytes, ..native };
            sandbox = sandbox::with_native(sandbox, native, &home);
        }
        let NodeOptions { peers, mdns, internet, .. } = self.confined();
        let config = Config {
            home,
            name: self.name.clone(),
            swarm: self.swarm.clone(),
            is_offline: self.is_offline(),
            listen: self.listen.clone(),
            peers,
            mdns,
            internet,
            local_dir: loopback_place(),
            shared_files: self.shared_files.clone(),
            upload: self.upload,
            disk_bytes,
            terms,
            sandbox,
        };
        let node = Node::start_for(config, self.volunteering.clone()).await.map_err(|error| {
            let limits = ulimits::harsh().map(|low| low.advice());
            let hints: Vec<String> = [error.hint()].into_iter().chain(limits).collect();
            Fail::of(&error, hints.join("; "))
        })?;
        node_failure::watch(&node);
        peer_label::learn_from(&node);
        Ok(node)
    }
}

/// Starts a worker with the given options of `essaim join` on each host. Without any, the workers
/// allow the same native programs as the node.
///
/// # Errors
/// Returns the errors of [`Service::add_hosts`].
pub async fn add_hosts(
    console: Console,
    service: &Service,
    logins: Vec<Login>,
    options: Vec<String>,
) -> Result<(), Fail> {
    let mut ssh = Ssh::default();
    let host = service.node().and_then(Node::native);
    let options = if options.is_empty() {
        native::words_for_hosts(host.map(|host| &host.terms.allowance))
    } else {
        options
    };
    ssh.logins = logins;
    ssh.options = options;
    ssh.command = this_executable().ok();
    service.add_hosts(ssh, console.reporter()).await
}

/// True if other machines may keep results of an unfinished job in a home.
pub fn is_at_peers(home: &Path, job: JobId) -> bool {
    SurveyedJob::new(home.to_owned(), job, 0).keepers().next().is_some()
}

/// Returns the error for work that needs another machine, when the user has named none. `lack` says what is missing.
pub fn nobody(lack: &str) -> Fail {
    let message = format!("{lack}: you have named no other machine");
    Fail::new(message, format!("name ssh hosts with -S, or {WAYS}")).wrong_use()
}

/// Returns the error for `--cpus 0`, when the user has named no other machine.
pub fn no_cores() -> Fail {
    nobody("nobody would work with --cpus 0")
}

/// Returns the error for a file or folder in the home that cannot be written.
pub fn unwritable(path: &Path, error: &io::Error) -> Fail {
    let cure = if is_full(error) { "make room there" } else { "make it writable" };
    cannot("write", path, error, format!("{cure}, or name another folder with --home DIR"))
}

impl Interrupts {
    /// Stops a node. Waits until the node has left the swarm, or until the user insists on the end.
    pub async fn shut_down(&mut self, node: Service) {
        let stop = async {
            if node.node().is_some() && node.invites() {
                invite::rest(&node).await;
            }
            node.shutdown().await;
        };
        tokio::select! {
            () = stop => {}
            () = self.insisted() => {}
        }
    }
}
