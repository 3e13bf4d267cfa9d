//! Findings: reasons why a job is delayed, fails or ends, each with its evidence.

use essaim_jobs::{Diagnostic, FailureKind, FailureNote, NodeId, bounds, printable};
use essaim_net::PeerNames;
use essaim_store::SealedOutput;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::observing::bottleneck::Bottleneck;
use crate::wire::STANDBY_MESSAGE_BYTES;

/// Reason why a job or a chunk is delayed, fails or ends. Programs read the names, so a name never
/// changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// No peer lends a core to the job.
    NoPeers,
    /// Peers are still compiling the program or fetching its data.
    Preparing,
    /// A peer works slowly, because other programs use its machine.
    Slowed,
    /// A peer was paused by its owner.
    Paused,
    /// A peer runs on battery.
    OnBattery,
    /// The current time is outside a peer's lending hours.
    OutsideHours,
    /// Other programs use the cores of a peer's machine.
    OthersUseIt,
    /// A peer has the maximum number of jobs, or other jobs use its memory, GPUs or cores.
    Busy,
    /// A peer cannot compile the program.
    ProgramRefused,
    /// A peer cannot fetch the program or the data of the job.
    DataMissing,
    /// The disk of a peer or of the author is full. If the finding names no peer, the disk is the
    /// author's.
    DiskFull,
    /// A peer has another protocol number.
    OtherVersion,
    /// A peer does not work on the job, for another reason.
    Refuses,
    /// A chunk failed, for example because of an error in the program. If the finding names no
    /// chunk, the fold of the outputs has failed.
    ChunkFails,
    /// A chunk or the fold exceeded one of the job's limits, such as the maximum run time.
    LimitReached,
    /// A chunk needs more memory than a peer lends.
    PeerMemory,
    /// No peer is available to confirm the result of a chunk. All available peers have run the
    /// chunk already.
    WaitsForVerifier,
    /// A chunk has run, but the author does not trust the result yet.
    HeldBack,
    /// Peers returned different outputs for the same chunk.
    Disagreement,
    /// A peer has been running a chunk for a long time.
    LongRunning,
    /// The chunk is running.
    Running,
    /// The chunk is waiting in a peer's queue.
    Queued,
    /// The chunk has run, and the author is fetching its output.
    Collecting,
    /// The job is making progress.
    GoesOn,
    /// No process on this machine is tracking the job any more. The job is detached, and other
    /// members may still run it.
    Detached,
    /// The job or chunk has finished.
    Done,
    /// The author cancelled the job.
    Cancelled,
    /// The job has finished without some chunks, which had failed.
    SomeFailed,
    /// The job ended before the chunk was finished.
    NotFinished,
}

impl Cause {
    /// Returns the JSON name of this reason for a delay or failure.
    #[must_use]
    pub fn name(self) -> String {
        let name = serde_json::to_value(self).ok();
        name.and_then(|name| name.as_str().map(str::to_owned)).unwrap_or_default()
    }

    /// Parses a peer's reason for not working on a job. Any other name becomes
    /// [`Cause::Refuses`].
    #[must_use]
    pub fn of_peer(name: &str) -> Cause {
        let known = serde_json::from_value(name.into()).ok();
        known
            .filter(|cause| {
                (Cause::Preparing..=Cause::DiskFull).contains(cause) || *cause == Cause::LongRunning
            })
            .unwrap_or(Cause::Refuses)
    }
}

/// Reason why a job is delayed, fails or ends, with its evidence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Finding {
    /// Reason why the job or chunk is delayed, has failed or has ended.
    pub cause: Cause,
    /// Number of the chunk to which the reason applies, or `None` for the whole job. The chunks of
    /// a run with several jobs are numbered throughout.
    pub chunk: Option<u32>,
    /// Short input value of the chunk, its input file, or the position of its input in a text.
    pub input: Option<String>,
    /// Identifiers of the affected peers, in hexadecimal.
    pub peers: Vec<String>,
    /// Names that the affected peers have given themselves, in the same order. The name is empty if
    /// a peer has none.
    pub names: Vec<String>,
    /// True if the first listed peer is the reporting node itself.
    pub here: bool,
    /// Name of the limit that was reached: `memory`, `output`, `time` or `fuel`. Memory and output
    /// are counted in bytes, time in milliseconds, fuel in instructions. For a job that goes on or
    /// is done, the limit of its speed: `cores`, `upload`, `download`, `chunks` or `idleness`.
    pub limit: Option<String>,
    /// Numeric detail of the reason, such as the limit that was exceeded. Other examples are the
    /// bytes that a peer lends and the number of peers or chunks concerned.
    pub number: Option<u64>,
    /// Error message or explanation from the peer or the program.
    pub words: Option<String>,
    /// Hint on how to fix the error, from the peer, and on how to print the chunk's input.
    pub hint: Option<String>,
    /// Number of seconds since the reported problem began or occurred.
    pub seconds: Option<u64>,
    /// True if the chunk failed on one peer but succeeded on another.
    pub passed: bool,
    /// True if the chunk has failed and will not run again, while the job goes on.
    pub given_up: bool,
}

impl Default for Finding {
    fn default() -> Finding {
        Finding::of(Cause::GoesOn)
    }
}

impl Finding {
    /// Creates a finding that contains only a cause, without details.
    #[must_use]
    pub fn of(cause: Cause) -> Finding {
        Finding {
            cause,
            chunk: None,
            input: None,
            peers: Vec::new(),
            names: Vec::new(),
            here: false,
            limit: None,
            number: None,
            words: None,
            hint: None,
            seconds: None,
            passed: false,
            given_up: false,
        }
    }

    /// Converts the failure report of a chunk into a finding.
    #[must_use]
    pub fn of_failure(note: &FailureNote) -> Finding {
        let limit = note.limit.and_then(|limit| Some((limit.resource.name()?, limit.value)));
        let (cause, limit, number) = match (note.kind, limit) {
            (FailureKind::Limit, Some((name, value))) => {
                (Cause::LimitReached, Some(name.to_owned()), Some(value))
            }
            (FailureKind::PeerMemory, Some((_, value))) => (Cause::PeerMemory, None, Some(value)),
            (FailureKind::DiskFull, _) => (Cause::DiskFull, None, None),
            _ => (Cause::ChunkFails, None, None),
        };
        let Diagnostic { message, hint } = bounded(note.diagnostic());
        let hint = Some(hint).filter(|hint| !hint.is_empty());
        Finding { limit, number, words: Some(message), hint, ..Finding::of(cause) }
    }

    /// Adds the bottleneck of a job that goes on or is done. The words then describe it.
    #[must_use]
    pub(crate) fn limited_by(self, bottleneck: Option<Bottleneck>) -> Finding {
        let Some(bottleneck) = bottleneck else { return self };
        let limit = serde_json::json!(bottleneck.limit).as_str().map(str::to_owned);
        Finding { limit, words: Some(bottleneck.to_string()), ..self }
    }

    /// True if the words of the finding describe the bottleneck of a job.
    #[must_use]
    pub fn is_of_speed(&self) -> bool {
        matches!(self.cause, Cause::GoesOn | Cause::Done) && self.limit.is_some()
    }

    /// True if the finding says that the outputs of a job could not be folded into one result. It
    /// is then a failure of the program that concerns no chunk.
    #[must_use]
    pub fn is_of_fold(&self) -> bool {
        let causes = [Cause::ChunkFails, Cause::LimitReached, Cause::PeerMemory];
        causes.contains(&self.cause) && self.chunk.is_none() && self.words.is_some()
    }

    /// Creates the finding about a job that has run to its end, in which `failed` chunks have failed.
    #[must_use]
    pub(crate) fn of_success(failed: u64) -> Finding {
        let some = Finding { number: Some(failed), ..Finding::of(Cause::SomeFailed) };
        if failed == 0 { Finding::of(Cause::Done) } else { some }
    }

    /// Creates a finding about a chunk that has failed and will not run again, without details.
    #[must_use]
    pub(crate) fn of_given_up(chunk: u32) -> Finding {
        Finding { chunk: Some(chunk), given_up: true, ..Finding::of(Cause::ChunkFails) }
    }

    /// Describes a chunk with a final output: the chunk is done, or has failed for good. If it is
    /// done, the words are the end of what the program has written to standard error. Reads the
    /// disk.
    #[must_use]
    pub fn of_output(chunk: u32, output: &SealedOutput, me: NodeId) -> Finding {
        let found = match output.failure() {
            None => {
                let words = printable(output.stderr().trim_end());
                let words = Some(words).filter(|words| !words.is_empty());
                Finding { words, ..Finding::of(Cause::Done) }
            }
            Some(note) => {
                Finding { given_up: true, ..Finding::of_failure(&note).at(output.worker, me) }
            }
        };
        Finding { chunk: Some(chunk), ..found }
    }

    /// Adds the names that the affected peers have given themselves.
    #[must_use]
    pub fn with_names(self, names: &PeerNames) -> Finding {
        let name = |peer: &String| {
            let name = NodeId::parse(peer).and_then(|peer| names.of(&peer));
            name.map_or_else(String::new, |name| name.to_string())
        };
        Finding { names: self.peers.iter().map(name).collect(), ..self }
    }

    /// Sets `peer` as the peer affected by this finding.
    #[must_use]
    pub fn at(self, peer: NodeId, me: NodeId) -> Finding {
        Finding { peers: vec![peer.to_string()], here: peer == me, ..self }
    }
}

/// Escapes control characters in a peer's text, and truncates the text to its maximum length.
#[must_use]
pub fn bounded(text: Diagnostic) -> Diagnostic {
    Diagnostic {
        message: bounds::cut(printable(&text.message), STANDBY_MESSAGE_BYTES),
        hint: bounds::cut(printable(&text.hint), bounds::HINT_BYTES),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use essaim_worker::Failure;

    use super::*;

    fn found(failure: &Failure) -> (Cause, Option<String>, Option<u64>) {
        let Finding { cause, limit, number, .. } = Finding::of_failure(&failure.note());
        (cause, limit, number)
    }

    #[test]
    fn a_limit_and_its_value_are_read_from_the_note() {
        let stderr = || "it was at 17 bytes".to_owned();
        let limit = |name: &str, number| (Cause::LimitReached, Some(name.to_owned()), Some(number));
        assert_eq!(
            found(&Failure::TimedOut { millis: 1_500, stderr: stderr() }),
            limit("time", 1_500)
        );
        assert_eq!(found(&Failure::OutOfFuel { fuel: 10, stderr: stderr() }), limit("fuel", 10));
        assert_eq!(
            found(&Failure::OutOfMemory { bytes: 1 << 20, stderr: stderr() }),
            limit("memory", 1 << 20)
        );
        assert_eq!(
            found(&Failure::OutputTooLarge { bytes: 65_536, stderr: stderr() }),
            limit("output", 65_536)
        );
        assert_eq!(found(&Failure::HostMemory { bytes: 77 }), (Cause::PeerMemory, None, Some(77)));
        let stderr = Failure::HostMemory { bytes: 9 }.to_string();
        let exit = Failure::Exit { code: 3, unread: false, stderr };
        assert_eq!(
            found(&exit),
            (Cause::ChunkFails, None, None),
            "the program's own text names no limit"
        );
    }

    #[test]
    fn a_standby_notice_names_only_causes_at_a_peer() {
        assert_eq!(Cause::of_peer(&Cause::Paused.name()), Cause::Paused);
        assert_eq!(Cause::of_peer(&Cause::DiskFull.name()), Cause::DiskFull);
        for name in ["", "done", "no-peers", "other-version", "nonsense"] {
            assert_eq!(Cause::of_peer(name), Cause::Refuses, "{name}");
        }
    }

    #[test]
    fn a_full_disk_is_a_kind_and_not_a_message() {
        let note = |kind| FailureNote::new(kind, "the worker cannot keep the output", "");
        let cause = |kind| Finding::of_failure(&note(kind)).cause;
        assert_eq!(cause(FailureKind::DiskFull), Cause::DiskFull);
        assert_eq!(cause(FailureKind::Exit), Cause::ChunkFails);
        assert_eq!(cause(FailureKind::Limit), Cause::ChunkFails, "a limit without a number");
    }

    #[test]
    fn the_text_of_a_peer_is_bounded_and_harmless() {
        let text = bounded(Diagnostic::new("one\ntwo\x1b[2J\u{7}", "do\u{8} it"));
        assert_eq!(text, Diagnostic::new("one\n  two\\u001b[2J\\u0007", r"do\u0008 it"));
        let long = "é".repeat(STANDBY_MESSAGE_BYTES);
        let Diagnostic { message, hint } = bounded(Diagnostic::new(&long, &long));
        assert_eq!((message.len(), hint.len()), (STANDBY_MESSAGE_BYTES, bounds::HINT_BYTES));
    }
}
