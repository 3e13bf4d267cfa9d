//! Submission of a job that other machines take over at once.

use essaim_run::Run;
use essaim_service::Service;
use essaim_service::remote::Login;
use essaim_store::write_hosts;

use super::watch;
use crate::console::{Console, print};
use crate::detached::JobHosts;
use crate::fail::Fail;
use crate::interrupts::Interrupts;
use crate::node::{Machine, NodeOptions, unwritable};

/// Node that only submits a job, and leaves it to other machines.
pub struct Leaver {
    pub service: Service,
    hosts: Option<JobHosts>,
}

impl Leaver {
    /// Starts the node, and logs in to the hosts.
    ///
    /// # Errors
    /// Returns an error if no machine could take a job over, or if the hosts could not share one.
    pub async fn start(
        console: Console,
        options: &NodeOptions,
        machine: Machine,
        logins: &[Login],
    ) -> Result<Leaver, Fail> {
        let machine = Machine { cpus: 0, lends: false, ..machine };
        let home = options.open_home()?;
        if logins.is_empty() && options.swarm.is_private() {
            return Ok(Leaver {
                service: options.embed(console, home, machine).await?,
                hosts: None,
            });
        } else if logins.is_empty() {
            let hint = "name hosts with -S, or pair this machine with one that runs `essaim join --native`";
            return Err(Fail::new("no other machine could take the command over", hint).wrong_use());
        }
        let hosts = JobHosts::new(options, &home, logins)?;
        let service = hosts.node_options(options)?.embed(console, home, machine).await?;
        hosts.add_to(console, &service).await?;
        service.check_hosts_meet().await?;
        Ok(Leaver { service, hosts: Some(hosts) })
    }

    /// Waits until other machines have taken over the job of a run, and prints its identifier.
    ///
    /// # Errors
    /// Returns an error if none has.
    pub async fn leave(
        self,
        console: Console,
        run: Run,
        interrupts: Interrupts,
    ) -> Result<(), Fail> {
        let job = run.job();
        if let Some(hosts) = &self.hosts {
            let home = self.service.home();
            let record = serde_json::to_vec(hosts).unwrap_or_default();
            write_hosts(home.dir(), job, &record)
                .map_err(|error| unwritable(home.dir(), &error))?;
        }
        let ended = watch(console, self.service, run, interrupts, None).await;
        // For a script. The message on standard error has the identifier, too.
        ended.and(print(job))
    }
}
