//! Commands that show more of a failed chunk: its logs, and a run of it on this machine.

use std::path::Path;

use essaim_jobs::JobId;
use essaim_node::{Cause, Finding, LogReader};
use essaim_run::chosen_block;
use essaim_store::{Home, SavedJob};

use crate::command_line::in_this_folder;

/// Commands for the first chunk that has failed.
pub struct DebugCommands {
    pub chunk: u32,
    logs: Option<String>,
    pub repeat: Option<String>,
}

impl DebugCommands {
    /// Returns the commands for a job in `home` that `command` has started, if a chunk has failed.
    pub fn of(
        home: &Path,
        job: JobId,
        command: Option<&str>,
        findings: &[Finding],
    ) -> Option<DebugCommands> {
        let causes = [Cause::ChunkFails, Cause::LimitReached, Cause::PeerMemory];
        let chunk = findings
            .iter()
            .filter(|finding| causes.contains(&finding.cause))
            .find_map(|finding| finding.chunk)?;
        let has_logs = !LogReader::new(job, None).read_stored(home).is_empty();
        let saved = Home::visit(home).ok().and_then(|home| {
            SavedJob::find(&home, job).ok()?.or_else(|| SavedJob::ended(&home, job))
        });
        let block = saved
            .and_then(|saved| chosen_block(&saved.files()))
            .map(|block| format!(" --block {block}"));
        let added = format!(" --native --repeat {chunk}{} ", block.unwrap_or_default());
        // The end of a long command is not stored.
        let is_usable = |command: &&str| {
            command.contains(" --native ")
                && !command.contains(" --repeat ")
                && (!command.ends_with('…') || command.ends_with(" < …"))
        };
        let repeat = command
            .filter(is_usable)
            .map(|command| in_this_folder(command).replacen(" --native ", &added, 1));
        Some(DebugCommands {
            chunk,
            logs: has_logs.then(|| format!("essaim logs {} {chunk}", job.short())),
            repeat,
        })
    }

    /// Returns the commands as further lines of a report.
    pub fn text(&self) -> String {
        let logs = self.logs.iter().map(|command| {
            format!("\n  to see more of what chunk {} has written:\n    {command}", self.chunk)
        });
        logs.chain(self.repeat.iter().map(|command| {
            format!("\n  to repeat chunk {} here, and keep its folder:\n    {command}", self.chunk)
        }))
        .collect()
    }
}
