//! Summary of what a native program has written to standard error on the chunks that have succeeded.

use essaim_jobs::Description;
use essaim_node::Segment;
use essaim_service::report::Reporter;
use essaim_service::report::format::count;
use serde_json::json;

use crate::input::SHELLS;

/// Number of lines that are shown.
const LINES: usize = 3;
/// Words by which programs report trouble. In a pipeline, that changes no exit status.
const ALARMS: [&str; 14] = [
    "error",
    "fail",
    "fatal",
    "cannot",
    "could not",
    "unexpected",
    "not found",
    "no such",
    "denied",
    "truncated",
    "corrupt",
    "invalid",
    "killed",
    "segmentation",
];

/// Standard error of the chunks so far.
#[derive(Default)]
pub struct StderrSummary {
    /// Number of chunks with a text.
    chunks: u64,
    /// Number of chunks with an alarming line.
    alarms: u64,
    /// First chunk with an alarming line, or else with any text, and its text.
    shown: Option<(u32, String)>,
    /// True if a shell may have hidden the failure of a command.
    may_hide_failures: bool,
}

/// True if a job runs the script of a shell, and its arguments do not ask for `pipefail`.
fn may_hide_failures(job: &Description) -> bool {
    let name = |word: &str| word.rsplit('/').next().unwrap_or_default().to_owned();
    let is_shell = |word: &String| SHELLS.contains(&name(word).as_str());
    let is_script =
        |word: &String| name(word).rsplit_once('.').is_some_and(|(_, kind)| SHELLS.contains(&kind));
    let mut commands = job
        .program
        .native()
        .into_iter()
        .flat_map(|native| native.requires.iter().chain([&native.program]));
    // As in `timeout 5 sh -c SCRIPT`.
    let starts_shell =
        |pair: &[String]| is_shell(&pair[0]) && (pair[1].starts_with('-') || is_script(&pair[1]));
    let has_shell = commands.any(|command| is_shell(command) || is_script(command))
        || job.argv.windows(2).any(starts_shell);
    has_shell && !job.argv.iter().any(|word| word.contains("pipefail"))
}

fn is_alarming(line: &&str) -> bool {
    let line = line.to_lowercase();
    ALARMS.iter().any(|word| line.contains(word))
}

impl StderrSummary {
    pub fn add(&mut self, segment: &Segment, chunk: u32, stderr: &str) {
        let has_alarm = is_alarming(&stderr);
        if !stderr.is_empty() && (self.shown.is_none() || has_alarm && self.alarms == 0) {
            self.shown = Some((segment.number(chunk), stderr.to_owned()));
            self.may_hide_failures = may_hide_failures(&segment.manifest.description);
        }
        self.chunks += u64::from(!stderr.is_empty());
        self.alarms += u64::from(has_alarm);
    }

    pub fn report(self, reporter: &Reporter) {
        let Some((chunk, stderr)) = self.shown else { return };
        let chunks = self.chunks;
        let alarms = self.alarms;
        let lines: Vec<&str> =
            stderr.lines().filter(|line| alarms == 0 || is_alarming(line)).collect();
        let lines = &lines[lines.len().saturating_sub(LINES)..];
        let lines: String = lines.iter().map(|line| format!("\n  | {line}")).collect();
        let hint = if self.may_hide_failures {
            "\n  hint: only the last command of a script decides if it fails, except in `bash -eo pipefail`"
        } else {
            ""
        };
        let shown = match alarms {
            0 => format!("on chunk {chunk}, it ends with{lines}"),
            _ => format!(
                "on {alarms}, it seems to report trouble, as on chunk {chunk}:{lines}{hint}"
            ),
        };
        let all = count(chunks, "chunk");
        let message = format!(
            "essaim: the program has written to standard error on {all} (-v shows it); {shown}"
        );
        reporter.report(
            message,
            "complaints",
            json!({ "chunk": chunk, "chunks": chunks, "stderr": stderr }),
        );
    }
}
