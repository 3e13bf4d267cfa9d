//! Test of a program that uses essaim as a library, and whose executable is also its sandbox
//! process. It has a `main` of its own, which must begin with `sandbox::init`.
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a test")]

use std::path::Path;
use std::time::Duration;

use essaim::run::JobSpec;
use essaim::swarm::{Config, Error, Kind, StartError, Swarm, Whose, parse_listen};
use essaim_node::{Detail, JobQuery, JobScope, JobSnapshot};
use essaim_service::{blocking, control};
use essaim_test_support::{cannot_run, guest, process, until};
use tokio::runtime::Handle;

fn main() {
    essaim::sandbox::init();
    // Test runners list tests first; this program is one test.
    let flag = |name: &str| std::env::args().any(|word| word == name);
    if flag("--list") {
        if !flag("--ignored") {
            println!("programs_run_in_processes_of_this_executable: test");
        }
        return;
    }
    if !cfg!(target_os = "linux") {
        cannot_run("the test finds processes in /proc");
        return;
    }
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(programs_run_in_processes_of_this_executable());
    runtime.block_on(a_native_command_runs_in_the_folder_of_this_process());
    println!("test programs_run_in_processes_of_this_executable ... ok");
}

async fn programs_run_in_processes_of_this_executable() {
    let dir = tempfile::tempdir().unwrap();
    let home = dir.path().join("home");
    let config = |whose, sandbox| Config {
        home: Some(home.clone()),
        swarm: format!("host-{}", std::process::id()).parse().unwrap(),
        public: true,
        listen: parse_listen("127.0.0.1:0").unwrap(),
        mdns: false,
        cpus: 1,
        whose,
        sandbox,
        ..Config::default()
    };
    let uncontained = Swarm::join(config(Whose::Anyones, Some(Kind::None))).await.unwrap_err();
    assert!(matches!(uncontained, Error::Start(StartError::Uncontained)), "{uncontained}");
    // Lending to everybody is allowed with sandbox processes.
    for (whose, sandbox, expected) in [(Whose::Anyones, None, 1), (Whose::Own, Some(Kind::None), 0)]
    {
        let swarm = Swarm::join(config(whose, sandbox)).await.unwrap();
        let program = swarm.program(guest("stuck")).await.unwrap();
        let echoed: Vec<u64> = swarm.map(&program, 0..20_u64).no_cache().await.unwrap();
        assert!(echoed.into_iter().eq(0..20));
        let stuck =
            swarm.map::<_, String>(&program, ["x"]).timeout(Duration::from_secs(3_600)).in_order();
        let runs = |job: &JobSnapshot| job.activity.members.iter().any(|node| node.running > 0);
        until("the chunk runs", || open_jobs(&home).iter().any(runs));
        assert_eq!(sandboxes(), expected, "{sandbox:?}");
        drop(stuck);
        until("the job ends", || open_jobs(&home).is_empty());
        swarm.shutdown().await;
        until("all sandbox processes end", || children().is_empty());
    }
}

async fn a_native_command_runs_in_the_folder_of_this_process() {
    let dir = tempfile::tempdir().unwrap();
    let project = dir.path().join("project");
    std::fs::create_dir(&project).unwrap();
    std::fs::write(project.join("greeting"), "hello").unwrap();
    std::env::set_current_dir(&project).unwrap();
    let home = Some(dir.path().join("home"));
    let config =
        Config { home, swarm: Default::default(), cpus: 1, native: true, ..Config::default() };
    let refused = Swarm::join(Config { public: true, ..config.clone() }).await.unwrap_err();
    assert!(refused.to_string().contains("only in a private swarm"), "{refused}");

    let swarm = Swarm::join(config).await.unwrap();
    let script = ["-c", "echo $(cat greeting) $0 | tee $0.txt", "{}"];
    let spec = JobSpec::new("sh").args(script).values(["ada", "bob"]).option("native", true);
    let printed = swarm.run(spec).await.unwrap().output().await.unwrap();
    assert_eq!(printed, b"hello ada\nhello bob\n");
    assert_eq!(std::fs::read(project.join("bob.txt")).unwrap(), b"hello bob\n");
    swarm.shutdown().await;
}

/// Returns the state of the jobs in which the node in a home takes part.
fn open_jobs(home: &Path) -> Vec<JobSnapshot> {
    let query = JobQuery::all(JobScope::Running, Detail::Overview);
    let snapshot = blocking(|| Handle::current().block_on(control::snapshot(home, query)));
    snapshot.unwrap().unwrap().jobs
}

/// Returns the number of children of this process that run the same executable.
fn sandboxes() -> usize {
    let own = std::fs::read_link("/proc/self/exe").unwrap();
    let exe = |id: &u32| std::fs::read_link(format!("/proc/{id}/exe"));
    children().iter().filter(|id| exe(id).is_ok_and(|exe| exe == own)).count()
}

fn children() -> Vec<u32> {
    process::children(std::process::id()).into_iter().map(|(id, _)| id).collect()
}
