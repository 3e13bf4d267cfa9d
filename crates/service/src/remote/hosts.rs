//! Workers of one node on hosts: their start, their return after a loss, and the messages about them.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use essaim_base::locking::Locking;
use essaim_base::machine::all_cpus;
use essaim_jobs::NodeId;
use essaim_net as net;
use essaim_node::{Node, StartingHosts};
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::login::Login;
use super::session::{End, LOGINS, Sessions, Ssh};
use crate::report::{Error, Reporter};

/// Maximum number of hosts. Each has a process and a connection here.
const HOSTS: usize = 256;
/// Number of logins after which a host without a worker is given up. sshd refuses some at random
/// while it has too many.
const TRIES: u32 = 3;
/// Shortest time before another login to a host.
const MIN_BACKOFF: Duration = Duration::from_secs(2);
/// Longest time before another login to a host.
const MAX_BACKOFF: Duration = Duration::from_secs(60);

/// State of the worker on a host.
#[derive(Clone, Debug)]
enum State {
    /// The worker has not joined yet. A login may have failed.
    Starting(Option<Error>),
    Joined(NodeId),
    Lost,
    /// All logins have failed, the last one at this time. A later command may ask for further ones.
    Failed(Instant),
    Ended,
}

impl State {
    /// True if the host has no worker, and none is on its way.
    fn is_over(&self) -> bool {
        matches!(self, State::Failed(_) | State::Ended)
    }
}

/// Messages about hosts.
#[derive(Debug)]
struct Messages {
    reporter: Reporter,
    /// Failures that have been reported, each with the name of its host, the latest last.
    failures: Mutex<Vec<Error>>,
}

impl Messages {
    /// Reports that a host has no worker, unless the same has been said.
    fn failed(&self, login: &Login, error: &Error) {
        let named = error.clone().in_context(format!("host {login}"));
        let mut failures = self.failures.locked();
        if failures.iter().all(|known| known.parts() != named.parts()) {
            failures.push(named);
            self.report(login, error, "host-failed");
        }
    }

    fn report(&self, login: &Login, error: &Error, name: &'static str) {
        let (message, hint) = error.parts();
        let fields = json!({ "host": login.to_string(), "message": message, "hint": hint });
        self.reporter.report(format!("essaim: host {login}: {error}"), name, fields);
    }
}

/// Workers on hosts. They end when this value is dropped.
#[derive(Debug)]
pub struct Hosts {
    logins: Vec<Login>,
    states: watch::Sender<Vec<State>>,
    sessions: Arc<Sessions>,
    messages: Arc<Messages>,
    tasks: JoinSet<()>,
    /// True if the workers are to keep detached jobs after their logins.
    pub(crate) are_lasting: bool,
}

impl Hosts {
    /// Begins to start a worker on each host. A host that is named twice gets one.
    ///
    /// # Errors
    /// Returns an error if the node's swarm is public, or if there are too many hosts.
    pub fn start(net: &net::Handle, ssh: Ssh, reporter: Reporter) -> Result<Hosts, Error> {
        let mut logins: Vec<Login> = Vec::new();
        for login in &ssh.logins {
            if logins.len() <= HOSTS
                && logins.iter().all(|known| known.to_string() != login.to_string())
            {
                logins.push(login.clone());
            }
        }
        if logins.len() > HOSTS {
            let hint = "name fewer, and run `essaim service install` on the others";
            return Err(Error::new(format!("there are more than {HOSTS} hosts"), hint).wrong_use());
        } else if !net.swarm().is_private() {
            return Err(Error::new(
                "hosts cannot work on a job that was started without them or a private swarm",
                "leave out -S, or start the job anew with `essaim run -S`",
            ));
        }
        let are_lasting = ssh.is_lasting;
        let sessions = Arc::new(Sessions::new(net.clone(), ssh, reporter.clone()));
        let states = watch::Sender::new(vec![State::Starting(None); logins.len()]);
        let messages = Arc::new(Messages { reporter, failures: Mutex::default() });
        let mut tasks = JoinSet::new();
        let pause = first_pause(logins.len());
        for (at, login) in logins.iter().cloned().enumerate() {
            let sessions = sessions.clone();
            let states = states.clone();
            let messages = messages.clone();
            tasks.spawn(async move {
                let set = |state| states.send_modify(|all| all[at] = state);
                let is_wanted = |all: &Vec<State>| !all[at].is_over();
                while let Err(error) = keep(&sessions, &login, pause, &messages, set).await {
                    messages.failed(&login, &error);
                    set(State::Failed(Instant::now()));
                    // This task has a sender, too.
                    let _ = states.subscribe().wait_for(is_wanted).await;
                }
                set(State::Ended);
            });
        }
        Ok(Hosts { logins, states, sessions, messages, tasks, are_lasting })
    }

    /// Guesses the number of cores on the hosts that have not failed, before they have told it.
    pub fn expected_cores(&self) -> u32 {
        let states = self.states.borrow();
        let hosts = self.logins.iter().zip(&*states).filter(|(_, state)| !state.is_over());
        hosts.map(|(login, _)| u32::from(login.cores.map_or_else(all_cpus, u16::from))).sum()
    }

    /// True if a host has no worker, and may get one.
    pub(crate) fn is_starting(&self) -> bool {
        self.states.borrow().iter().any(|state| matches!(state, State::Starting(_) | State::Lost))
    }

    /// Returns a function that names the hosts whose first worker has not joined yet.
    pub(crate) fn starting(&self) -> StartingHosts {
        let logins = self.logins.clone();
        let states = self.states.subscribe();
        Box::new(move || {
            let states = states.borrow();
            let hosts = logins.iter().zip(&*states);
            let starting = hosts.filter(|(_, state)| matches!(state, State::Starting(_)));
            let has_hope = !states.iter().all(State::is_over);
            has_hope.then(|| starting.map(|(login, _)| login.to_string()).collect())
        })
    }

    /// Tells `node` of each worker that has left, or that another one has replaced. Waiting for its chunks would be in vain.
    pub(crate) fn tell_losses(&mut self, node: Node) {
        let mut states = self.states.subscribe();
        let mut latest = vec![None; self.logins.len()];
        self.tasks.spawn(async move {
            loop {
                let now = states.borrow_and_update().clone();
                for (latest, state) in latest.iter_mut().zip(now) {
                    let present = match state {
                        State::Joined(worker) => Some(worker),
                        State::Failed(_) | State::Ended => None,
                        State::Starting(_) | State::Lost => continue,
                    };
                    if let Some(lost) = std::mem::replace(latest, present)
                        && present != Some(lost)
                    {
                        node.give_up(lost).await;
                    }
                }
                if states.changed().await.is_err() {
                    return;
                }
            }
        });
    }

    /// Returns the workers that are connected, each with the name of its host.
    #[must_use]
    pub fn workers(&self) -> Vec<(NodeId, String)> {
        let states = self.states.borrow();
        let joined = |(login, state): (&Login, &State)| match state {
            State::Joined(worker) => Some((*worker, login.to_string())),
            _ => None,
        };
        self.logins.iter().zip(&*states).filter_map(joined).collect()
    }

    /// Waits until each host has a worker, or has failed once.
    pub async fn settled(&self) {
        let is_open = |state: &State| matches!(state, State::Starting(None));
        // The sender lives as long as `self`.
        let _ = self.states.subscribe().wait_for(|all| !all.iter().any(is_open)).await;
    }

    /// True if a host has failed because an earlier version still runs chunks there. Its results come later.
    #[must_use]
    pub fn is_one_occupied(&self) -> bool {
        self.sessions.has_met_occupant.load(Ordering::SeqCst)
    }

    /// Reports the hosts whose first login has failed, although they are tried again.
    pub fn report_failures(&self) {
        for (login, state) in self.logins.iter().zip(&*self.states.borrow()) {
            if let State::Starting(Some(error)) = state {
                self.messages.failed(login, error);
            }
        }
    }

    /// Begins to log in again to the hosts that have failed a while ago. The user may have repaired them.
    pub(crate) fn retry(&self) {
        let is_due =
            |state: &State| matches!(state, State::Failed(at) if at.elapsed() >= MIN_BACKOFF);
        if self.states.borrow().iter().any(is_due) {
            self.messages.failures.locked().clear();
            self.states.send_modify(|all| {
                all.iter_mut()
                    .filter(|state| is_due(state))
                    .for_each(|state| *state = State::Starting(None));
            });
        }
    }

    /// Returns the failure that has been reported last, with the name of its host.
    pub(crate) fn last_failure(&self) -> Option<Error> {
        self.messages.failures.locked().last().cloned()
    }

    /// Waits until a worker has joined, and returns true, or until none can.
    pub fn first(&self) -> impl Future<Output = bool> + use<> {
        let mut states = self.states.subscribe();
        async move {
            let is_up = |all: &[State]| all.iter().any(|state| matches!(state, State::Joined(_)));
            let known = states.wait_for(|all| is_up(all) || all.iter().all(State::is_over)).await;
            known.is_ok_and(|all| is_up(&all))
        }
    }

    /// Ends all workers, and reports the hosts that have never answered. Returns the workers,
    /// which may stay connected for a moment.
    pub async fn dismiss(mut self) -> Vec<NodeId> {
        self.tasks.shutdown().await;
        let states = self.states.send_replace(vec![State::Ended; self.logins.len()]);
        let mut workers = Vec::new();
        for (login, state) in self.logins.iter().zip(states) {
            match state {
                // That was reported at the beginning.
                State::Starting(_) if self.are_lasting => {}
                State::Starting(Some(error)) => self.messages.failed(login, &error),
                State::Starting(None) => {
                    let message = format!(
                        "essaim: host {login} was not ready before the end: the job was shorter than the login"
                    );
                    self.messages.reporter.report(
                        message,
                        "host-late",
                        json!({ "host": login.to_string() }),
                    );
                }
                State::Joined(worker) => workers.push(worker),
                State::Lost | State::Failed(_) | State::Ended => {}
            }
        }
        workers
    }
}

/// Returns the time before the second login to one of `hosts` hosts. The start of many may overload a gateway or this
/// machine, and a host's tries must outlast that.
fn first_pause(hosts: usize) -> Duration {
    (MIN_BACKOFF * hosts.div_ceil(LOGINS) as u32).min(MAX_BACKOFF)
}

/// Keeps a worker on a host, until it leaves by itself.
///
/// # Errors
/// Returns an error if the host has never had a worker, and further logins would be in vain.
async fn keep(
    sessions: &Sessions,
    login: &Login,
    mut wait: Duration,
    messages: &Messages,
    set: impl Fn(State),
) -> Result<(), Error> {
    let mut has_worked = false;
    let mut tried = 0;
    loop {
        tried += 1;
        let mut has_joined = false;
        let on_joined = |worker: NodeId| {
            has_joined = true;
            set(State::Joined(worker));
            messages.reporter.record(
                "host-joined",
                json!({ "host": login.to_string(), "peer": worker.to_string() }),
            );
        };
        match sessions.run(login, on_joined).await {
            End::Left => return Ok(()),
            End::Failed(error) | End::Unreached(error) if has_joined => {
                let error = Error::new(error.parts().0, "essaim logs in there again by itself");
                messages.report(login, &error, "host-lost");
                set(State::Lost);
                has_worked = true;
                wait = MIN_BACKOFF;
            }
            _ if has_worked => {}
            End::Unreached(error) if tried < TRIES => set(State::Starting(Some(error))),
            End::Failed(error) | End::Unreached(error) => return Err(error),
        }
        sleep(wait.mul_f64(rand::random_range(0.5..1.0))).await;
        wait = (2 * wait).min(MAX_BACKOFF);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_before_a_second_login_grows_with_the_hosts_up_to_a_minute() {
        let seconds = [1, 8, 9, 50, HOSTS].map(|hosts| first_pause(hosts).as_secs());
        assert_eq!(seconds, [2, 2, 4, 14, 60]);
    }
}
