//! Choice between a node of the user's that runs already, and a new one.

use std::path::absolute;

use essaim_base::machine::half_memory;
use essaim_jobs::Diagnostic;
use essaim_node::sandbox;
use essaim_service::vacating::label_of;
use essaim_service::waiting::settle;
use essaim_service::{About, Service};
use essaim_worker::native::Terms as NativeTerms;

use super::{Machine, NodeOptions};
use crate::console::Console;
use crate::native;

/// Word in [`NodeOptions::network`] of a node without company.
const OFFLINE: &str = "offline";

/// Reason why a command cannot use a running node.
pub enum Misfit {
    /// The node has other company than the command.
    Swarm,
    /// The node has more cores than the command may use, or none.
    Cores,
    /// The node lacks an option of the command, or has another value for it.
    Lacks(String),
    /// The command has an option that no node of another process can serve.
    Needs(&'static str),
}

impl Misfit {
    /// Tells the user why the command does not use the running node that `about` describes.
    pub fn report(&self, console: Console, about: &About) {
        let (option, hint) = match self {
            Misfit::Swarm => ("--public or --swarm", "give both the same swarm".to_owned()),
            Misfit::Cores => ("--cpus", format!("your running essaim has --cpus {}", about.cpus)),
            Misfit::Lacks(option) => {
                (&**option, format!("give your running essaim the same {option}"))
            }
            Misfit::Needs(option) => (*option, String::new()),
        };
        let mut message = format!("this command starts an essaim of its own, because of {option}");
        // A node that lends to the swarm of the job passes chunks on to its volunteers.
        if about.invites && (!about.lends || matches!(self, Misfit::Swarm)) {
            message += "; the volunteers of your running essaim do not work for this command";
        }
        console.warn(&Diagnostic::new(message, hint), "other-node");
    }
}

/// Returns the first of some options that the user has given.
pub fn first_given(options: &[(&'static str, bool)]) -> Option<&'static str> {
    options.iter().find_map(|(option, is_given)| is_given.then_some(*option))
}

impl NodeOptions {
    /// Describes how the node finds and serves peers. A command can use a running node that has all
    /// of its words: that node may know more peers and addresses, but has no other limits. A word that stands for an
    /// option begins with its name, before a `=`.
    pub fn network(&self) -> Vec<String> {
        let NodeOptions { mdns, peers, .. } = self.confined();
        // A node with company would give the job to others, and one without would find nobody.
        let search =
            if self.is_offline() { OFFLINE.to_owned() } else { format!("--no-mdns={}", !mdns) };
        let mut words = vec![search, format!("--upload={:?}", self.upload)];
        // In a public swarm, strangers on the internet would get the job.
        if self.internet.is_some() || !self.swarm.is_private() && !self.is_offline() {
            words.push(format!("--internet={:?}", self.internet));
        }
        words.extend(
            self.shared_files.iter().map(|dir| format!("--shared-files={:?}", absolute(dir).ok())),
        );
        words.extend(self.name.iter().map(|name| format!("--name={name}")));
        words.extend(self.listen.iter().map(|address| format!("--listen={address}")));
        words.extend(peers.iter().map(|peer| format!("--peer={peer}")));
        let real = |terms: &NativeTerms| {
            terms.allowance.resolved().unwrap_or_else(|_| terms.allowance.clone())
        };
        words.extend(native::words(self.native.as_ref().map(real).as_ref()));
        words.extend(self.label.clone());
        words
    }

    /// Connects to a running node of this user that can do all that a new one with these options
    /// could, for chunks of `memory_bytes`.
    pub async fn running(&self, machine: Machine, memory_bytes: u64) -> Option<Service> {
        self.search(machine, memory_bytes, None).await.ok()
    }

    /// Connects to a node as [`NodeOptions::running`] does, for jobs, unless the command has an option that `needs` a node
    /// in its own process. If the user's running node is not used, says which option is the reason.
    pub async fn running_for_jobs(
        &self,
        console: Console,
        machine: Machine,
        memory_bytes: u64,
        needs: Option<&'static str>,
    ) -> Option<Service> {
        let unfit = match self.search(machine, memory_bytes, needs).await {
            Ok(service) => return Some(service),
            Err(unfit) => unfit,
        };
        // The user has not started the node for steps, and does not expect one that lends to another swarm to take the job.
        let is_expected = |(about, misfit): &&(About, Misfit)| {
            let is_for_others = about.lends && !about.invites && matches!(misfit, Misfit::Swarm);
            label_of(about).is_none() && !is_for_others
        };
        if let Some((about, misfit)) = unfit.iter().find(is_expected) {
            misfit.report(console, about);
        }
        None
    }

    /// Returns the first running node that fits, or else describes all that do not.
    async fn search(
        &self,
        machine: Machine,
        memory_bytes: u64,
        needs: Option<&'static str>,
    ) -> Result<Service, Vec<(About, Misfit)>> {
        let needs = needs.or((machine.sandbox != sandbox::Kind::Process).then_some("--sandbox"));
        // No other home can serve instead of a named one, whose node may be starting or ending.
        if needs.is_none()
            && let Some(home) = &self.home
        {
            settle(home).await;
        }
        let mut unfit = Vec::new();
        for home in self.homes().unwrap_or_default() {
            let Some(service) = Service::connect(&home).await else { continue };
            let misfit = match (self.misfit(service.about(), machine, memory_bytes), needs) {
                (None, None) => return Ok(service.with_cores(machine.cpus)),
                (Some(misfit), None) | (Some(misfit @ Misfit::Swarm), _) => misfit,
                (_, Some(option)) => Misfit::Needs(option),
            };
            unfit.push((service.about().clone(), misfit));
        }
        Err(unfit)
    }

    /// Returns the reason why a running node cannot do all that a new one with these options could, for chunks of
    /// `memory_bytes`.
    pub fn misfit(&self, about: &About, machine: Machine, memory_bytes: u64) -> Option<Misfit> {
        let has = |word: &str| about.network.iter().flatten().any(|other| other == word);
        // Cores that a node lends would work on the job in any case, as those of a peer.
        let is_modest = about.cpus <= machine.cpus || (about.lends && machine.cpus > 0);
        let has_memory = about.memory_bytes >= memory_bytes.min(half_memory());
        if about.swarm != self.swarm.id() || has(OFFLINE) != self.is_offline() {
            Some(Misfit::Swarm)
        } else if let Some(word) = self.network().iter().find(|word| !has(word)) {
            let option = word.split_once('=').map_or(&**word, |(option, _)| option);
            Some(Misfit::Lacks(option.to_owned()))
        } else if machine.lends && !about.lends {
            Some(Misfit::Lacks("--lend".to_owned()))
        } else if !is_modest || about.cpus == 0 && machine.cpus > 0 {
            Some(Misfit::Cores)
        } else if !has_memory && machine.cpus > 0 {
            Some(Misfit::Lacks("--memory".to_owned()))
        } else {
            None
        }
    }
}
