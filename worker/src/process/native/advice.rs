//! Advice for a native program that has met its confinement. The kernel tells only the program that
//! it has refused something, so the advice rests on the program's last words.

use essaim_wasi::ProgramSpec;

use super::terms::Allowance;

/// Texts of a program that has no network.
const OFFLINE: [&str; 5] =
    ["network is down", "name resolution", "resolve host", "couldn't connect", "failed to connect"];

fn has_any(stderr: &str, texts: &[&str]) -> bool {
    let stderr = stderr.to_lowercase();
    texts.iter().any(|text| stderr.contains(text))
}

/// Returns advice for a program of `job` that has failed, and has written `stderr`.
pub(super) fn of_failure(
    stderr: &str,
    job: &ProgramSpec,
    allowance: &Allowance,
) -> Option<&'static str> {
    if job.program.has_own_folder() && has_any(stderr, &["no such file"]) {
        return Some(
            "the chunk begins in a folder of its own, with only the files of --in, --per-file and --data",
        );
    }
    of_refusal(stderr, allowance)
}

/// True if a program says in `stderr` that it lacks a right.
pub(super) fn is_denial(stderr: &str) -> bool {
    has_any(stderr, &["permission denied", "operation not permitted"])
}

/// Returns the option that would have allowed what a program complains about in `stderr`.
pub(super) fn of_refusal(stderr: &str, allowance: &Allowance) -> Option<&'static str> {
    let is_offline =
        !allowance.is_unconfined && !allowance.has_network && has_any(stderr, &OFFLINE);
    is_offline.then_some("chunks have no network, unless their own machine has --allow-network")
}
