//! Advice for a native program that has met its confinement. The kernel tells only the program that
//! it has refused something, so the advice rests on the program's last words.

use std::io::ErrorKind;
use std::path::Path;

use essaim_wasi::ProgramSpec;

use super::host::NativeMachine;
use super::terms::Allowance;

/// Texts of the C library for a refused file, and for a folder that cannot be changed.
const DENIED: &str = "permission denied";
const READ_ONLY: &str = "read-only file system";
/// Texts of a program that has no network.
const OFFLINE: [&str; 5] =
    ["network is down", "name resolution", "resolve host", "couldn't connect", "failed to connect"];

/// Returns advice for a program of `job` that has failed, and has written `stderr`.
pub(super) fn of_failure(stderr: &str, job: &ProgramSpec, host: &NativeMachine) -> Option<String> {
    let NativeMachine { allowance, support, .. } = host;
    if job.program.as_here().is_some() {
        return of_refusal(stderr, job, allowance);
    }
    let has = |text: &str| stderr.to_lowercase().contains(text);
    let has_lone_command =
        job.program.software().iter().any(|folder| folder.starts_with(".essaim"));
    of_refusal(stderr, job, allowance).or_else(|| {
        let missing =
            "a chunk has only the files of --in (and of --per-file and --data of `run`), in its working folder; --data DIR/FILE is there as FILE; with --as-here, it finds yours";
        let forbidden = match support.has_deputy {
            true => {
                "chunks cannot use the sockets of other programs, and some other calls \
                     (docs/sandbox.md), unless their machine has --allow-all"
            }
            false => {
                "on its machine's kernel or container, chunks have no local sockets, and may be \
                      unable to change or move their files, unless it has --allow-all"
            }
        };
        let is_forbidden =
            has("operation not permitted") || !support.has_deputy && has("cross-device link");
        let unknown = "if its machine lacks a command, send yours with --with COMMAND, or add --as-here";
        if has("no such file") && has_lone_command {
            return Some(format!("{missing}, and the plugins and data that --with does not send"));
        }
        let hint = has("no such file").then_some(missing);
        let hint = hint.or((has("command not found") || has(": not found")).then_some(unknown));
        let hint =
            hint.or(has("file size limit exceeded").then_some("raise --disk on its machine"));
        let hint = hint.or((is_forbidden && !allowance.is_unconfined).then_some(forbidden));
        let partial = "--with sends a command with its libraries, but not its plugins and data; --as-here gives it all";
        hint.or((has_lone_command && !stderr.is_empty()).then_some(partial)).map(str::to_owned)
    })
}

/// True if a program says in `stderr` that it lacks a right.
pub(super) fn is_denial(stderr: &str) -> bool {
    [DENIED, "operation not permitted"].iter().any(|text| stderr.to_lowercase().contains(text))
}

/// Returns the option that would have allowed what a program complains about in `stderr`.
pub(super) fn of_refusal(stderr: &str, job: &ProgramSpec, allowance: &Allowance) -> Option<String> {
    if allowance.is_unconfined {
        return None;
    }
    stderr.lines().rev().find_map(|line| {
        let has = |text: &str| line.to_lowercase().contains(text);
        if !allowance.has_network && OFFLINE.into_iter().any(has) {
            return Some("chunks have no network, unless their own machine has --allow-network".to_owned());
        } else if job.program.as_here().is_some() || !has(DENIED) && !has(READ_ONLY) {
            return None;
        }
        // The first word is usually the program's own path.
        let words = line.split([' ', ':', '\'', '"', '`', '‘', '’', '(', ')', ',', '=']);
        let path = words.skip(1).filter(|word| word.starts_with('/')).last().map(Path::new);
        let is_unreadable = |path: &Path| match path.canonicalize() {
            Ok(real) => !allowance.can_read(&real),
            Err(error) => error.kind() == ErrorKind::PermissionDenied,
        };
        Some(match path {
            Some(path) if has(DENIED) && is_unreadable(path) => format!(
                "chunks may not use {0}, unless their machine has --allow-read {0} or --allow-write",
                path.display()
            ),
            Some(path) => format!(
                "chunks write only in their working folder and $TMPDIR, unless their machine has \
                 --allow-write {}; --out-file keeps a file",
                path.parent().filter(|folder| folder.parent().is_some()).unwrap_or(path).display()
            ),
            None => "chunks read only the system's folders and their own, unless their machine has \
                     --allow-read DIR or --allow-write DIR; temporary files belong in $TMPDIR, which Java \
                     learns by -Djava.io.tmpdir"
                .to_owned(),
        })
    })
}
