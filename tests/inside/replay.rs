//! Test of a peer that records the announcement of a job, and replays it after the job has ended.

use std::process::Stdio;

use coordinator_free::message::Message;
use essaim_jobs::{JobId, NodeId, decode};
use essaim_net::{Event, Topic};
use essaim_node::wire::Direct;

use crate::bare_net::BareNode;
use essaim_test_support::{Worker, World, guest, spawn};

/// Replays the announcement of `job` to a worker, and checks that the worker answers that the job
/// has ended.
#[track_caller]
fn replay(recorder: &mut BareNode, worker: NodeId, job: JobId, announcement: &[u8]) {
    recorder.says(worker, announcement.to_vec());
    let closed = recorder.hears(|from, direct| match direct {
        Direct::Member { message, .. } if from == worker => match *message {
            Message::Close(close) => Some(close.body.job),
            _ => None,
        },
        _ => None,
    });
    assert_eq!(closed, job);
}

#[test]
fn a_replayed_announcement_does_not_open_a_closed_job_even_after_a_restart() {
    let world = World::new("replay");
    let home = world.dir.path().join("worker");
    let start = || {
        let mut join = world.at(&home, "join");
        join.arg("-v");
        Worker::start(join)
    };
    let mut worker = start();
    let mut recorder = BareNode::start(&world, &[&worker.address]);
    let node = recorder.meets();

    // The author knows only the recorder, which passes the announcement on to the worker.
    let mut author = world.alone("run");
    author.args(["--json", "--cpus", "0", "--peer", &recorder.net.addresses()[0].to_string()]);
    author.arg(guest("echo")).args([":::", "a"]).stdout(Stdio::null());
    let (mut author, _events) = spawn(&mut author);
    let (job, announcement) = recorder.until(|event| match event {
        Event::Direct { message, .. } => match decode(&message, message.len()) {
            Ok(Direct::Announce(announced)) => {
                Some((announced.location.body.job, message.to_vec()))
            }
            _ => None,
        },
        _ => None,
    });
    // Like a node that the announcement deceives, the recorder listens to the members of the job.
    recorder.runtime.block_on(recorder.net.subscribe(Topic::Job(job)));
    recorder.says(node, announcement.clone());
    assert!(author.wait().unwrap().success());
    worker.logs(&["job closed", &job.short()]);
    replay(&mut recorder, node, job, &announcement);
    recorder.says(node, announcement.clone());
    recorder.until(|event| match event {
        Event::Gossip { from, message, .. } if from == node => {
            matches!(decode(&message, message.len()), Ok(Message::Close(_))).then_some(())
        }
        _ => None,
    });

    worker.interrupt();
    recorder.until(|event| (event == Event::Down(node)).then_some(()));
    let worker = start();
    let address = worker.address.parse().unwrap();
    recorder.runtime.block_on(recorder.net.add_address(node, vec![address]));
    replay(&mut recorder, node, job, &announcement);
    assert!(!worker.has_logged(&["job opened"]));
}
