//! Calls of Slurm's commands. They take options from the environment, too, so each gets only the
//! variables that are meant for it.

use std::ffi::OsStr;
use std::io;
use std::process::{Command, Stdio};
use std::time::Duration;

use tokio::time::timeout;

/// Timeout for an answer of Slurm.
pub const ANSWER: Duration = Duration::from_secs(20);
/// Beginnings of the variables of Slurm that come from the user, and not from a job: the way to the
/// controller, and the two options that sbatch reads under this prefix.
const OF_USER: [&str; 5] =
    ["SLURM_CONF", "SLURM_JWT", "SLURM_SACK_", "SLURM_CLUSTERS", "SLURM_HINT"];

/// Returns a command without the environment variables whose names are unwanted.
fn without(program: &str, is_unwanted: impl Fn(&str) -> bool) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(&is_unwanted))
    {
        command.env_remove(name);
    }
    command.stdin(Stdio::null());
    command
}

/// Returns the command `sbatch`, without the variables of a job in which this process runs. The new
/// job would inherit all that Slurm does not set again, and its `srun` would take them for options.
pub fn sbatch() -> Command {
    let is_in_job = std::env::var_os("SLURM_JOB_ID").is_some();
    without("sbatch", |name| {
        let is_of_slurm = name.starts_with("SLURM_") || name.starts_with("SRUN_");
        is_in_job && is_of_slurm && !OF_USER.iter().any(|prefix| name.starts_with(prefix))
    })
}

/// Runs `squeue` or `scancel` for one job, and returns what it prints. The user's defaults are left
/// out, because with another cluster, partition or state, the command misses the job without an error.
pub async fn ask(program: &str, words: &[impl AsRef<OsStr>]) -> io::Result<String> {
    let own = format!("{}_", program.to_uppercase());
    let command = without(program, |name| name.starts_with(&own) || name == "SLURM_CLUSTERS");
    let mut command = tokio::process::Command::from(command);
    let done = timeout(ANSWER, command.args(words).kill_on_drop(true).output()).await??;
    if !done.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&done.stderr).trim().to_owned()));
    }
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}
