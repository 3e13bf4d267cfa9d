//! Both ends of a login by ssh. The worker on a host outlives it for the sake of detached jobs and of long chunks, unless it is
//! dismissed.

use std::time::Duration;

use coordinator_free::message::Message;
use essaim_jobs::{JobId, NodeId, encode};
use futures::future::join_all;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{EventLoop, fellows};
use crate::job::JobState;
use crate::questions::{ENDS, HostLogs, OfHost, Question, ask};
use crate::wire::{FELLOWS, Fellow};

/// Time in which a worker must confirm its dismissal.
const DISMISSAL: Duration = Duration::from_secs(2);
/// Time in which one host must reach another.
const REACH: Duration = Duration::from_secs(10);

impl EventLoop {
    /// True if this node has work that is worth more than the login which has brought it.
    pub(super) fn has_lasting_work(&self) -> bool {
        self.ctx.jobs.states().any(|state| state.was_left || state.long_runs.has_any())
    }

    /// Answers the question of a peer, if this node is the worker on a host.
    pub(super) async fn on_asked(&mut self, question: OfHost, reply: oneshot::Sender<Vec<u8>>) {
        if !self.is_hosted {
            return;
        }
        let answer = match question {
            OfHost::Logs(mut reader) => {
                let goes_on = |state: &JobState| !state.member.has_all_results();
                let goes_on = self.ctx.jobs.get(&reader.job).is_some_and(goes_on);
                let excerpts = self.logs.read_own(&mut reader);
                encode(&HostLogs { excerpts, reader, goes_on })
            }
            OfHost::Unreached(peers) => {
                let net = self.ctx.node.net.clone();
                return self.ctx.tasks.spawn(async move {
                    let others = peers.into_iter().filter(|peer| peer.node != net.node());
                    let unreached = join_all(others.map(|peer| unreached(&net, peer))).await;
                    // The peer may have given up.
                    let _ = reply.send(encode(&unreached.into_iter().flatten().next()));
                });
            }
            OfHost::Dismiss { author, ends } => {
                for end in ends {
                    self.on_message(end.body.job, author, Message::Close(end), 0);
                }
                self.carry_out_all().await;
                let is_over =
                    |state: &&JobState| state.author_node == Some(author) && !state.was_left;
                let over = self.ctx.jobs.states().filter(is_over).map(|state| state.location.job);
                for job in over.collect::<Vec<JobId>>() {
                    self.end(job, None, None).await;
                }
                encode(&true)
            }
        };
        let _ = reply.send(answer);
    }

    /// Tells the workers on some hosts that this node ends their logins on purpose.
    pub(super) fn dismiss(&self, workers: Vec<NodeId>, done: oneshot::Sender<()>) {
        let net = self.ctx.node.net.clone();
        let ends = self.ends.latest(ENDS);
        let question = Question::Host(OfHost::Dismiss { author: self.ctx.node.me, ends });
        self.ctx.tasks.spawn(async move {
            let dismissed =
                workers.iter().map(|worker| ask::<bool>(&net, *worker, &question, DISMISSAL));
            join_all(dismissed).await;
            let _ = done.send(());
        });
    }

    /// Finds two of the workers on some hosts of which the first cannot reach the second.
    pub(super) fn find_apart(
        &self,
        workers: Vec<NodeId>,
        reply: oneshot::Sender<Option<[NodeId; 2]>>,
    ) {
        let net = self.ctx.node.net.clone();
        self.ctx.tasks.spawn(async move {
            let asked = workers.iter().copied().take(FELLOWS).collect();
            let began = Instant::now();
            let mut known = Vec::new();
            // A worker describes itself a moment after it has connected.
            while known.len() < workers.len().min(FELLOWS) && began.elapsed() < DISMISSAL {
                known = fellows::described(&net.peers().await, &asked);
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            let question = Question::Host(OfHost::Unreached(known));
            let apart = async |worker: &NodeId| {
                let other = ask::<Option<NodeId>>(&net, *worker, &question, 2 * REACH).await;
                Some([*worker, other??])
            };
            let _ =
                reply.send(join_all(workers.iter().map(apart)).await.into_iter().flatten().next());
        });
    }
}

/// Returns a peer if it does not answer.
async fn unreached(net: &essaim_net::Handle, Fellow { node, addresses }: Fellow) -> Option<NodeId> {
    let addresses = addresses.iter().filter_map(|text| text.as_str().parse().ok());
    net.add_address(node, addresses.collect()).await;
    let greeted = async {
        while ask::<bool>(net, node, &Question::Hello, REACH).await.is_none() {
            tokio::time::sleep(REACH / 20).await;
        }
    };
    tokio::time::timeout(REACH, greeted).await.is_err().then_some(node)
}
