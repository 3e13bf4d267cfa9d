//! Workers of one node on hosts: their start, their return after a loss, and the messages about them.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use essaim_base::machine::all_cpus;
use essaim_jobs::NodeId;
use essaim_net as net;
use essaim_node::{Node, StartingHosts};
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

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
    Ended,
}

/// Workers on hosts. They end when this value is dropped.
#[derive(Debug)]
pub struct Hosts {
    logins: Vec<Login>,
    states: watch::Sender<Vec<State>>,
    sessions: Arc<Sessions>,
    reporter: Reporter,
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
        let mut tasks = JoinSet::new();
        let pause = first_pause(logins.len());
        for (at, login) in logins.iter().cloned().enumerate() {
            let sessions = sessions.clone();
            let states = states.clone();
            let reporter = reporter.clone();
            tasks.spawn(async move {
                let set = |state| states.send_modify(|all| all[at] = state);
                keep(&sessions, &login, pause, &reporter, set).await;
                set(State::Ended);
            });
        }
        Ok(Hosts { logins, states, sessions, reporter, tasks, are_lasting })
    }

    /// Guesses the number of cores on the hosts that have not failed, before they have told it.
    pub fn expected_cores(&self) -> u32 {
        let states = self.states.borrow();
        let hosts =
            self.logins.iter().zip(&*states).filter(|(_, state)| !matches!(state, State::Ended));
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
            let has_hope = states.iter().any(|state| !matches!(state, State::Ended));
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
                        State::Ended => None,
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
                report(&self.reporter, login, error, "host-failed");
            }
        }
    }

    /// Waits until a worker has joined, and returns true, or until none can.
    pub fn first(&self) -> impl Future<Output = bool> + use<> {
        let mut states = self.states.subscribe();
        async move {
            let has_ended = |all: &[State]| all.iter().all(|state| matches!(state, State::Ended));
            let is_up = |all: &[State]| all.iter().any(|state| matches!(state, State::Joined(_)));
            let known = states.wait_for(|all| is_up(all) || has_ended(all)).await;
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
                State::Starting(Some(error)) => {
                    report(&self.reporter, login, &error, "host-failed");
                }
                State::Starting(None) => {
                    let message = format!("essaim: host {login} was not ready before the end");
                    self.reporter.report(
                        message,
                        "host-late",
                        json!({ "host": login.to_string() }),
                    );
                }
                State::Joined(worker) => workers.push(worker),
                State::Lost | State::Ended => {}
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

/// Keeps a worker on a host. Returns if the worker leaves by itself, or if it has never worked.
async fn keep(
    sessions: &Sessions,
    login: &Login,
    mut wait: Duration,
    reporter: &Reporter,
    set: impl Fn(State),
) {
    let mut has_worked = false;
    for tried in 1.. {
        let mut has_joined = false;
        let on_joined = |worker: NodeId| {
            has_joined = true;
            set(State::Joined(worker));
            reporter.record(
                "host-joined",
                json!({ "host": login.to_string(), "peer": worker.to_string() }),
            );
        };
        match sessions.run(login, on_joined).await {
            End::Left => return,
            End::Failed(error) | End::Unreached(error) if has_joined => {
                let error = Error::new(error.parts().0, "essaim logs in there again by itself");
                report(reporter, login, &error, "host-lost");
                set(State::Lost);
                has_worked = true;
                wait = MIN_BACKOFF;
            }
            _ if has_worked => {}
            End::Unreached(error) if tried < TRIES => set(State::Starting(Some(error))),
            End::Failed(error) | End::Unreached(error) => {
                return report(reporter, login, &error, "host-failed");
            }
        }
        sleep(wait.mul_f64(rand::random_range(0.5..1.0))).await;
        wait = (2 * wait).min(MAX_BACKOFF);
    }
}

fn report(reporter: &Reporter, login: &Login, error: &Error, name: &'static str) {
    let (message, hint) = error.parts();
    let fields = json!({ "host": login.to_string(), "message": message, "hint": hint });
    reporter.report(format!("essaim: host {login}: {error}"), name, fields);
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
