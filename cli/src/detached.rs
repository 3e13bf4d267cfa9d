//! Jobs that are left to hosts. The job records its hosts, so that later commands can log in there by themselves.

use std::path::Path;

use essaim_jobs::{AuthorId, JobId, encode};
use essaim_net::{Handle, SwarmName, swarm_of_link};
use essaim_os::process::this_executable;
use essaim_service::Service;
use essaim_service::remote::{Hosts, Login, Ssh};
use essaim_store::{Home, derived_seed, read_hosts};
use serde::{Deserialize, Serialize};

use crate::console::Console;
use crate::fail::{Fail, with_hint};
use crate::native;
use crate::node::{Company, NodeOptions};

/// Option that lets a worker keep as many jobs of one author as it can have at all.
const MANY_JOBS: &str = "--max-jobs-per-author=64";

/// Hosts of a detached job, and all that is needed to meet its workers there.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobHosts {
    /// Hosts as `-S` takes them.
    logins: Vec<String>,
    /// Options of `essaim join` for the workers.
    options: Vec<String>,
    /// Key of the workers' swarm.
    key: String,
    /// Author whose commands may do there what a shell could.
    author: Option<AuthorId>,
}

impl JobHosts {
    /// Describes the workers for a new job in a home. Without a private swarm, they get one that depends on nothing but the
    /// user, the hosts and their options. So all such jobs share the same workers, and wait for each other's cores.
    pub fn new(options: &NodeOptions, home: &Home, logins: &[Login]) -> Result<JobHosts, Fail> {
        let mut logins: Vec<String> = logins.iter().map(Login::with_cores).collect();
        logins.sort_unstable();
        logins.dedup();
        let mut words =
            native::words_for_hosts(options.native.as_ref().map(|terms| &terms.allowance));
        words.push(MANY_JOBS.to_owned());
        let own = home.seed("node").map_err(with_hint)?;
        let first = options.homes()?.into_iter().next();
        let user =
            first.and_then(|first| derived_seed(&first, "essaim 2027 swarm of detached jobs v1"));
        let of_hosts = swarm_of_link(&encode(&(user.unwrap_or(own), &logins, &words)));
        let key = options.swarm.key_text().or(of_hosts.key_text()).unwrap_or_default();
        let author = AuthorId(home.keypair("author").map_err(with_hint)?.public());
        Ok(JobHosts { logins, options: words, key, author: Some(author) })
    }

    /// Returns the hosts of a job in a home folder, if it was left to any.
    pub fn of(home: &Path, job: JobId) -> Option<JobHosts> {
        serde_json::from_slice(&read_hosts(home, job)?).ok()
    }

    /// Returns the options for a node that meets the workers. It needs to find no other peers.
    pub fn node_options(&self, options: &NodeOptions) -> Result<NodeOptions, Fail> {
        let swarm: SwarmName = self
            .key
            .parse()
            .map_err(|error| Fail::of(&error, "cancel the job, and run it again"))?;
        if swarm.id() == options.swarm.id() {
            return Ok(options.clone());
        }
        Ok(NodeOptions { swarm, company: Company::Hosts, ..options.clone() })
    }

    fn ssh(&self) -> Result<Ssh, Fail> {
        let mut ssh = Ssh::default();
        ssh.logins = self.logins.iter().map(|login| login.parse()).collect::<Result<_, _>>()?;
        ssh.options.clone_from(&self.options);
        ssh.command = this_executable().ok();
        ssh.is_lasting = true;
        ssh.author = self.author;
        Ok(ssh)
    }

    /// Logs in to the hosts for a node that runs no chunks, and waits until each has answered or failed.
    pub async fn add_to(&self, console: Console, service: &Service) -> Result<(), Fail> {
        service.add_hosts(self.ssh()?, console.reporter()).await
    }

    /// Logs in to the hosts for a network that only looks at the job, and waits until each has answered or failed.
    pub async fn visit(&self, console: Console, net: &Handle) -> Result<Hosts, Fail> {
        let hosts = Hosts::start(net, self.ssh()?, console.reporter())?;
        hosts.settled().await;
        hosts.report_failures();
        Ok(hosts)
    }
}
