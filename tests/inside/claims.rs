//! Tests of the cores that a node's user claims for own jobs, beyond those that the node lends.

use std::fs;
use std::process::Stdio;

use coordinator_free::message::Reason;
use essaim_jobs::{Description, Limits};
use essaim_node::{
    Cause, Config, Detail, Job, JobQuery, JobScope, LendingLimit, NewJob, Node, Terms,
};
use essaim_store::{Draft, Home, SavedJob};
use essaim_test_support::{Events, PATIENCE, Process, World, essaim, guest, process, spawn, until};
use essaim_worker::Sandbox;
use essaim_worker::process::{Launch, ProcessConfig};
use tokio::runtime::Runtime;

use crate::sandbox::sandbox_processes;

/// Node in this process that lends one core, on which a stranger's endless chunks run.
struct Lender {
    node: Node,
    runtime: Runtime,
    /// Process ID of the sandbox process that has the stranger's first chunk.
    strangers: u32,
    _stranger: (Process, Events),
    world: World,
}

impl Lender {
    /// Starts the node, with memory for `chunks` chunks, and waits until the stranger's job runs.
    fn start(chunks: u64) -> Lender {
        let world = World::new("claims");
        let runtime = Runtime::new().unwrap();
        let dir = world.dir.path();
        let total_bytes = chunks * Limits::default().memory_bytes;
        // Other tests have sandbox processes, too, so those of this node write down their IDs.
        let script = r#"echo $$ >> "$0"; exec "$@""#;
        let ids = dir.join("processes").into();
        let command = essaim().into();
        let words = vec!["-c".into(), script.into(), ids, command, "sandbox-process".into()];
        let launch = Launch { program: "/bin/sh".into(), words };
        let processes = sandbox_processes(1, &dir.join("compiled"));
        let config = Config {
            home: Home::open(&dir.join("lender")).unwrap(),
            name: None,
            swarm: world.swarm().parse().unwrap(),
            is_offline: false,
            listen: vec!["/ip4/127.0.0.1/tcp/0".parse().unwrap()],
            peers: Vec::new(),
            mdns: false,
            internet: None,
            local_dir: None,
            shared_files: None,
            upload: None,
            disk_bytes: 1 << 30,
            terms: Terms::always(1, total_bytes),
            sandbox: Sandbox::Processes(ProcessConfig { launch, total_bytes, ..processes }),
        };
        let node = runtime.block_on(Node::start(config)).unwrap();
        let address = node.net().addresses()[0].to_string();
        let mut command = world.alone("run");
        command.args(["--json", "--cpus", "0", "--peer", &address]).arg(guest("loop"));
        let _stranger = spawn(command.args([":::", "1", "2", "3", "4"]).stdout(Stdio::null()));
        let mut lender = Lender { node, runtime, strangers: 0, _stranger, world };
        until("the stranger's chunk runs", || {
            let has_chunk = |id: &u32| process::cpu_seconds(&id.to_string()) > 0.5;
            lender.strangers = lender.running().into_iter().find(has_chunk).unwrap_or(0);
            let jobs = lender.node.status().borrow().jobs.clone();
            lender.strangers > 0 && jobs.iter().any(|job| job.activity.running > 0)
        });
        lender
    }

    /// Returns the IDs of the node's sandbox processes that are not suspended.
    fn running(&self) -> Vec<u32> {
        let ids = fs::read_to_string(self.world.dir.path().join("processes")).unwrap();
        let is_ours = |id: &u32| ids.lines().any(|line| line == id.to_string());
        let children = process::children(std::process::id()).into_iter();
        children.filter(|(_, state)| *state != 'T').map(|(id, _)| id).filter(is_ours).collect()
    }

    /// Submits a job of the node's user.
    fn submit(&self, program: &str, chunks: u8) -> Job {
        let mut draft = Draft::new(self.node.home()).unwrap();
        (0..chunks).for_each(|number| draft.push_inline(&[number]).unwrap());
        let description = Description { name: program.into(), ..Description::default() };
        let program = fs::read(guest(program)).unwrap().into();
        let work = NewJob { description, program, draft, reuse: false, is_fresh: false };
        let submitted = self.node.submit_or_attach(work, None::<fn(&SavedJob) -> bool>);
        self.runtime.block_on(submitted).unwrap()
    }

    /// Returns the maximum and the current number of lent cores, as the node's status shows them.
    fn lending(&self) -> (u16, u16, Option<LendingLimit>) {
        let status = self.node.status().borrow().clone();
        (status.cpus, status.lent, status.why)
    }
}

#[test]
fn an_own_job_ends_on_a_paused_node_while_a_strangers_chunk_stands_still() {
    // The stranger's chunk keeps all of the memory.
    let lender = Lender::start(1);
    lender.node.pause(true);
    until("the stranger's chunk is suspended", || lender.running().is_empty());
    let used = || process::cpu_seconds(&lender.strangers.to_string());
    let before = used();

    let _claim = lender.node.claim_cores(1);
    let job = lender.submit("slow", 20);
    let ended = async { tokio::time::timeout(PATIENCE, job.ended).await };
    let end = lender.runtime.block_on(ended).unwrap().unwrap();
    assert_eq!((end.reason, end.progress.sealed), (Some(Reason::Done), 20));
    assert_eq!(end.progress.standby, []);
    assert_eq!(used().to_bits(), before.to_bits(), "the stranger's chunk has run");
    assert_eq!(lender.lending(), (1, 0, Some(LendingLimit::Paused)));

    lender.node.pause(false);
    until("the stranger's chunk continues", || used() > before);
}

#[test]
fn an_own_job_uses_more_cores_than_are_lent_and_a_strangers_job_does_not() {
    let cores = usize::from(essaim_base::machine::all_cpus());
    assert!(cores >= 2, "this test needs two cores");
    let lender = Lender::start(8);
    let small = lender.node.claim_cores(1);
    let large = lender.node.claim_cores(2);
    let used = || process::cpu_seconds(&lender.strangers.to_string());
    let before = used();
    until("the stranger's chunk has run for another second", || {
        assert_eq!(lender.running(), [lender.strangers]);
        used() > before + 1.0
    });

    let job = lender.submit("loop", 4);
    let runs_on = |cores: usize| {
        until(&format!("the own job alone runs, on {cores} cores"), || {
            let running = lender.running();
            let view = job.progress.borrow().view.clone();
            let threads = view.map_or(0, |view| view.members[0].load.threads);
            (running.len(), usize::from(threads)) == (cores, cores)
                && !running.contains(&lender.strangers)
        });
    };
    runs_on(2);
    assert_eq!(lender.lending(), (1, 1, None));
    lender.node.pause(true);
    until("the node is paused", || lender.lending().1 == 0);
    runs_on(2);
    let query = JobQuery::one(job.id, JobScope::Own, Detail::Findings(None));
    let findings = lender.runtime.block_on(lender.node.snapshot(query)).into_findings();
    let is_at_work = |cause| matches!(cause, Cause::GoesOn | Cause::LongRunning);
    assert!(findings.first().is_some_and(|found| is_at_work(found.cause)), "{findings:?}");
    drop(large);
    runs_on(1);
    drop(small);
    runs_on(0);
    // Without a claim, the pause applies to the own job, too.
    until("the progress names the pause", || {
        job.progress.borrow().standby.iter().any(|(_, notice)| notice.cause == Cause::Paused)
    });
}
