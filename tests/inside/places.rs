//! Tests of hostile authors at a worker. Those who announce jobs whose files do not arrive, or have
//! many keys, leave room to every other author. Nobody learns from a worker what it need not tell.

use std::fs;
use std::sync::Arc;

use bytes::Bytes;
use coordinator_free::message::{Close, Message, Reason};
use essaim_base::blob::Blob;
use essaim_jobs::{BlobId, BlobRef, JobId, Keypair, NodeId, Signed, encode};
use essaim_net::Config;
use essaim_node::wire::{Announcement, Direct};
use essaim_test_support::{Worker, World, guest, run, tell, until};

use crate::bare_net::{BareNode, bare_net};
use crate::stranger::announcement;

/// Number of jobs whose files a worker fetches at the same time, and of those that it works on.
const PLACES: u8 = 64;

/// A worker, and a hostile node that is connected to it and has a program.
struct Crowd {
    worker: Worker,
    worker_id: NodeId,
    node: BareNode,
    program: BlobRef,
    world: World,
}

impl Crowd {
    /// Starts a worker with the given options, and the hostile node.
    fn start(name: &str, options: &[&str]) -> Crowd {
        let world = World::new(name);
        let mut join = world.at(&world.dir.path().join("worker"), "join");
        join.arg("-v").args(options);
        let worker = Worker::start(join);
        let bytes = Bytes::from(fs::read(guest("echo")).unwrap());
        let program = BlobRef::of(&bytes);
        let serve = move |id: BlobId| (id == program.id).then(|| Blob::Memory(bytes.clone()));
        let config = bare_net(world.swarm(), 7, &[&worker.address]);
        let mut node = BareNode::with(Config { serve: Arc::new(serve), ..config });
        let worker_id = node.meets();
        Crowd { worker, worker_id, node, program, world }
    }

    /// Announces a job of the author `key`, and returns the announcement.
    fn announce(&self, key: &Keypair, program: BlobRef) -> Announcement {
        let place = (self.node.net.node(), Vec::new());
        let announced = announcement(self.world.swarm(), key, place, program, None);
        self.tells(Direct::Announce(Box::new(announced.clone())));
        announced
    }

    /// Announces a job of the author `key`, waits until the worker has opened it, and returns the
    /// announcement.
    #[track_caller]
    fn opens_a_job(&mut self, key: &Keypair) -> Announcement {
        let announced = self.announce(key, self.program);
        self.worker.logs(&["job opened", &announced.location.body.job.short()]);
        announced
    }

    fn tells(&self, message: Direct) {
        self.node.says(self.worker_id, encode(&message));
    }

    /// Sends an empty request, which the worker answers at once.
    fn asks(&self) {
        self.tells(Direct::Keep { job: JobId([0; 32]), number: 1, blobs: Vec::new() });
    }

    /// Waits until the worker has handled all messages.
    fn is_heard(&mut self) {
        self.asks();
        let worker = self.worker_id;
        self.node.hears(|from, message| {
            (from == worker && matches!(message, Direct::Kept { .. })).then_some(())
        });
    }

    /// Runs an honest job with a data file of 3 MiB on the worker.
    #[track_caller]
    fn leaves_room_for_a_job(&self) {
        let data = format!("data={}", self.world.file("data", vec![7; 3 << 20]).display());
        let mut command = self.world.alone("run");
        command.args(["--cpus", "0", "--peer", &self.worker.address, "--data", &data]);
        assert_eq!(run(command.arg(guest("echo")).args([":::", "a"]), b"").well().stdout, b"a\n");
    }
}

fn author(number: u8) -> Keypair {
    Keypair::from_seed(&[number; 32])
}

#[test]
fn announced_jobs_whose_files_do_not_arrive_take_neither_places_nor_disk_space() {
    let mut crowd = Crowd::start("nothing", &["--disk", "16MiB"]);
    for number in 0..PLACES {
        // The worker searches for a minute for a blob of this length.
        let missing = BlobRef { len: 2 << 20, ..BlobRef::of(&[number]) };
        crowd.announce(&author(number), missing);
    }
    crowd.is_heard();
    crowd.leaves_room_for_a_job();
    crowd.worker.logs(&["job opened"]);
    let has_waited = crowd.worker.has_logged(&["cannot join a job"]);
    assert!(!has_waited, "the job has waited for the others");
}

#[test]
fn a_job_that_announces_a_tebibyte_and_sends_nothing_takes_no_disk_space() {
    let mut crowd = Crowd::start("tebibyte", &["--disk", "16MiB"]);
    let data = BlobRef { len: 1 << 40, ..BlobRef::of(b"a claim") };
    let place = (crowd.node.net.node(), Vec::new());
    let announced = announcement(crowd.world.swarm(), &author(0), place, crowd.program, Some(data));
    crowd.tells(Direct::Announce(Box::new(announced)));
    let reason = crowd.node.hears(|_, message| match message {
        Direct::Standby { reason, .. } => Some(reason.as_str().to_owned()),
        _ => None,
    });
    assert_eq!(reason, "disk-full");
    crowd.leaves_room_for_a_job();
}

#[test]
fn many_keys_at_one_node_leave_a_place_to_every_other_author() {
    let mut crowd = Crowd::start("crowd", &[]);
    for number in 0..PLACES {
        crowd.opens_a_job(&author(number));
    }
    crowd.leaves_room_for_a_job();
}

#[test]
fn a_worker_does_not_vouch_for_an_author_that_names_it_as_its_node() {
    let mut crowd = Crowd::start("named", &[]);
    let place = (crowd.worker_id, Vec::new());
    let announced = announcement(crowd.world.swarm(), &author(0), place, crowd.program, None);
    crowd.tells(Direct::Announce(Box::new(announced)));
    crowd.worker.logs(&["announcement refused", "this node is not its author's"]);
}

#[test]
fn a_worker_that_has_run_nothing_for_an_author_does_not_name_its_owner() {
    let mut crowd = Crowd::start("unnamed", &[]);
    crowd.opens_a_job(&author(0));
    // The answer to this request comes after everything that the worker says when it joins.
    crowd.asks();
    let is_named = crowd.node.hears(|_, message| match message {
        Direct::Owner(_) => Some(true),
        Direct::Kept { .. } => Some(false),
        _ => None,
    });
    assert!(!is_named);
}

#[test]
fn a_worker_does_not_search_for_the_files_of_a_job_that_has_ended() {
    let mut crowd = Crowd::start("custody", &[]);
    let key = author(0);
    let mut announced = crowd.opens_a_job(&key);
    let job = announced.location.body.job;
    // While an author is absent, members search for its files until somebody has them.
    announced.location.body.left = true;
    announced.location.body.seq = 2;
    announced.location = Signed::sign(announced.location.body, &key);
    crowd.tells(Direct::Announce(Box::new(announced)));
    let home = crowd.world.dir.path().join("worker");
    until("the author is absent", || {
        tell(&crowd.world, "status", &home)["jobs"][0]["forgotten_in_seconds"].is_u64()
    });
    let blobs = vec![BlobRef::of(b"nobody has it")];
    crowd.tells(Direct::Keep { job, number: 1, blobs });
    let close = Signed::sign(Close { job, reason: Reason::Cancelled }, &key);
    crowd.tells(Direct::Member { job, message: Box::new(Message::Close(close)) });
    crowd.worker.logs(&["no more blobs to keep", &job.short()]);
}
