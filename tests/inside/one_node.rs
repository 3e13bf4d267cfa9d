//! Test of commands that are clients of a host program's node.

use essaim_test_support::{World, guest, run};

#[tokio::test(flavor = "multi_thread")]
async fn the_command_sees_and_cancels_the_job_of_a_host_program() {
    let world = World::new("one-host");
    let swarm = crate::host::join(&world, 1, &[]).await;
    let spec = essaim::run::JobSpec::new(guest("stuck")).values(["x"]).option("timeout", "1h");
    let limited = spec.clone().option("wall", "1ms");
    let home = &crate::host::home(&world);
    let job = swarm.run(spec).await.unwrap();
    assert_eq!(world.jobs(home)[0]["state"], "followed");
    run(world.at(home, "cancel").arg(job.job().short()), b"").well();
    assert_eq!(job.end().await.unwrap_err().kind(), essaim::run::ErrorKind::Interrupted);
    let late = swarm.run(limited).await.unwrap().end().await.unwrap_err();
    assert_eq!(late.kind(), essaim::run::ErrorKind::TimedOut);
    swarm.shutdown().await;
}
