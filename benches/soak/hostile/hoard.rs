//! Hostile authors that submit jobs with large outputs, leave at once, and never collect the
//! outputs.

use std::process::Stdio;
use std::sync::atomic::Ordering;
use std::time::Duration;

use essaim_test_support::{World, root};
use tokio::process::Command;
use tokio::time::timeout;

use super::{Count, Field, every};
use crate::KNOWN;
use crate::nodes::apart;

/// Time between two jobs.
const GAP: Duration = Duration::from_secs(150);
/// Time for which the nodes are to keep a job. So one job is open most of the time. The members of
/// an open job exchange messages, and here all of them share one processor.
const KEEP: &str = "2min";
/// Number of chunks of a job. Each has 4 MiB of output, which two nodes keep: together as much as
/// all nodes lend to one author.
const CHUNKS: usize = 320;
/// Maximum time for the submission of a job.
const PATIENCE: Duration = Duration::from_secs(100);

pub async fn run(field: &Field, count: Count) {
    let world = World::new("hoard").in_swarm(&field.swarm);
    let mut ticks = every(GAP);
    for number in 0..usize::MAX {
        ticks.tick().await;
        let mut command = apart(&world, &format!("author{number}"), "run");
        command.args(["--detach", "--cpus", "0", "--keep", KEEP]);
        // A node reserves space for the longest possible output.
        command.args(["--memory", "64MiB", "--max-output", "5MiB"]);
        for victim in field.victims.iter().take(KNOWN) {
            command.args(["--peer", &victim.address]);
        }
        command.arg(root().join("benches/soak/hostile/hoard.wat")).arg(":::");
        command.args((0..CHUNKS).map(|chunk| format!("{number}-{chunk}")));
        let mut command = Command::from(command);
        command.stdin(Stdio::null()).kill_on_drop(true);
        match timeout(PATIENCE, command.output()).await {
            Ok(Ok(output)) if output.status.success() => {
                count.fetch_add(1, Ordering::Relaxed);
            }
            failed => eprintln!("a hostile job was not submitted: {failed:?}"),
        }
    }
}
