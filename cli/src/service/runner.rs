//! `essaim service run`: does for launchd and the Task Scheduler what systemd does by itself. It runs
//! the node, starts it again after a crash, and keeps its messages in a log of bounded length.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use essaim_base::saved::whole::{self, SHORT_BYTES};
use essaim_os::file::rename;
use essaim_os::private;
use essaim_os::process::{apart_from_terminal, close_window};
use essaim_service::control::{self, LendingRequest};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use crate::fail::Fail;
use crate::interrupts::Interrupts;

/// Length from which a log is replaced by a new one, in bytes. The one before is kept.
const LOG_BYTES: u64 = 1 << 20;
/// Pause between a crash of the node and its next start.
const PAUSE: Duration = Duration::from_secs(5);
/// Time in which the node must end after a signal.
const FINISH: Duration = Duration::from_secs(15);

/// Installed service, as its file describes it in JSON.
#[derive(Debug, Deserialize, Serialize)]
pub struct Definition {
    /// Command line of the node, with the path of the command.
    pub words: Vec<String>,
    /// Environment variables of the node.
    pub variables: Vec<(String, String)>,
    /// Home folder of the node.
    pub home: PathBuf,
    /// True if the service starts with the machine, and not when its user logs on.
    pub at_boot: bool,
}

impl Definition {
    pub fn read(file: &Path) -> io::Result<Definition> {
        Ok(serde_json::from_slice(&whole::read(file, SHORT_BYTES)?)?)
    }
}

/// Returns the log of the service that `file` describes.
pub fn log_of(file: &Path) -> PathBuf {
    file.with_extension("log")
}

/// Runs the service that `file` describes, until its node leaves or the file is removed.
///
/// # Errors
/// Returns an error if the file cannot be read at first.
pub async fn run(file: &Path) -> Result<(), Fail> {
    let mut next = Some(Definition::read(file).map_err(|error| {
        let hint = "`essaim service install` writes it";
        Fail::new(format!("cannot read {}: {error}", file.display()), hint)
    })?);
    close_window();
    let mut interrupts = Interrupts::listen();
    let log = log_of(file);
    while let Some(definition) = next {
        let mut node = std::pin::pin!(run_node(&definition, &log));
        let ended = tokio::select! {
            ended = &mut node => ended,
            _ = interrupts.next() => return finish(&definition.home, node).await,
        };
        let Err(error) = ended else { break };
        append(&log, &format!("essaim: the service has failed, and starts again: {error}"));
        tokio::select! {
            () = tokio::time::sleep(PAUSE) => next = Definition::read(file).ok(),
            _ = interrupts.next() => break,
        }
    }
    Ok(())
}

/// Asks the node to hand its work back, and waits for its end. A node that is still starting is
/// killed instead.
async fn finish(home: &Path, node: impl Future) -> Result<(), Fail> {
    if let Ok(Some(_)) = control::lending(home, LendingRequest::Stop).await {
        // The system may be shutting down, so long chunks are not waited for.
        let _ = tokio::time::timeout(FINISH, node).await;
    }
    Ok(())
}

async fn run_node(definition: &Definition, log: &Path) -> io::Result<()> {
    let (program, words) = definition.words.split_first().ok_or(io::ErrorKind::InvalidData)?;
    let mut command = std::process::Command::new(program);
    command.args(words).envs(definition.variables.iter().cloned());
    apart_from_terminal(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()));
    let mut node = Command::from(command).kill_on_drop(true).spawn()?;
    let mut lines =
        BufReader::new(node.stderr.take().ok_or(io::ErrorKind::BrokenPipe)?).split(b'\n');
    while let Some(line) = lines.next_segment().await? {
        append(log, &String::from_utf8_lossy(&line));
    }
    match node.wait().await? {
        status if status.success() => Ok(()),
        status => Err(io::Error::other(status.to_string())),
    }
}

/// Adds a line to the log, behind the time. The service goes on if the disk is full.
fn append(log: &Path, line: &str) {
    if fs::metadata(log).is_ok_and(|about| about.len() >= LOG_BYTES) {
        let _ = rename(log, &log.with_extension("old.log"));
    }
    let line = format!("{} {line}\n", humantime::format_rfc3339_seconds(SystemTime::now()));
    let file = private::options().create(true).append(true).open(log);
    let _ = file.and_then(|mut file| file.write_all(line.as_bytes()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_logs_are_kept_however_much_the_node_says() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("service.log");
        let line = "x".repeat(LOG_BYTES as usize);
        [&line, &line, &line, "last"].into_iter().for_each(|line| append(&log, line));
        assert!(fs::read_to_string(&log).unwrap().ends_with("Z last\n"));
        let lengths = fs::read_dir(&dir).unwrap().map(|it| it.unwrap().metadata().unwrap().len());
        assert!(lengths.sum::<u64>() < 2 * LOG_BYTES);
    }
}
