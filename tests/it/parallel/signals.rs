//! Signals for the command reach its jobs.

use std::fs;

use essaim_test_support::{Process, process, until};

use super::Desk;

#[test]
fn ctrl_z_suspends_the_jobs_and_ctrl_c_ends_them_and_logs_none() {
    let desk = Desk::new();
    let line = "exec parallel -j2 --joblog log 'trap \"\" TERM; sleep 999 & echo $! >{}.tmp; mv {}.tmp {}; wait' ::: 1 2 3";
    let mut command = Process(desk.shell(line.as_bytes(), false).spawn().unwrap());
    let sleeper = |name: &str| fs::read_to_string(desk.path(name)).ok()?.trim().parse::<u32>().ok();
    until("two jobs run", || sleeper("work/1").and(sleeper("work/2")).is_some());
    let sleepers = ["work/1", "work/2"].map(|name| sleeper(name).unwrap());
    process::signal(command.0.id(), "TSTP");
    until("all have stopped", || {
        sleepers.iter().chain([&command.0.id()]).all(|id| process::has_stopped(*id))
    });
    process::signal(command.0.id(), "CONT");
    until("the jobs go on", || !sleepers.into_iter().any(process::has_stopped));
    process::signal(command.0.id(), "INT");
    assert_eq!(command.0.wait().unwrap().code(), Some(130));
    until("the jobs have ended", || !sleepers.into_iter().any(process::is_running));
    assert_eq!(fs::read_to_string(desk.path("work/log")).unwrap().lines().count(), 1);
    assert_eq!(sleeper("work/3"), None);
}
