//! Files, folders and connections that the descendants of this process keep, as `/proc` lists them.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use super::tree::descendants;
use crate::viewing::{Grip, Holding, Holdings};

/// End of the path of an entry that has lost its name.
const DELETED: &[u8] = b" (deleted)";
/// Tables of the sockets of the internet.
const SOCKETS: [&str; 4] = ["tcp", "tcp6", "udp", "udp6"];

fn holding(path: &[u8], grip: Grip) -> Holding {
    let bare = path.strip_suffix(DELETED);
    let path = OsStr::from_bytes(bare.unwrap_or(path)).to_owned();
    Holding { path, is_named: bare.is_none(), grip }
}

/// Returns the grip on an open file, by its link and its description in `/proc`.
fn grip(link: &Path, description: &str) -> Grip {
    let flags = description.lines().find_map(|line| line.strip_prefix("flags:"));
    let flags = flags.and_then(|flags| i32::from_str_radix(flags.trim(), 8).ok());
    let is_read_only = flags.is_some_and(|flags| flags & libc::O_ACCMODE == libc::O_RDONLY);
    if !is_read_only || description.contains("\nlock:") {
        Grip::Changes
    } else if link.is_dir() {
        Grip::Enters
    } else {
        Grip::Reads
    }
}

/// Returns the file in a line of the mappings of a process, if it has one.
fn mapped(line: &[u8]) -> Option<Holding> {
    let path = &line[line.iter().position(|byte| *byte == b'/')?..];
    let is_written = matches!(line.split(|byte| *byte == b' ').nth(1)?, [_, b'w', _, b's']);
    Some(holding(path, if is_written { Grip::Changes } else { Grip::Reads }))
}

/// True if a socket of a process belongs to the internet. Python and others make pairs of local ones for their own use.
fn is_of_internet(process: &Path, socket: &str) -> bool {
    let protocol = |name| fs::read_to_string(process.join("net").join(name)).unwrap_or_default();
    let has_socket = |line: &str| line.split_ascii_whitespace().nth(9) == Some(socket);
    SOCKETS.into_iter().any(|name| protocol(name).lines().any(has_socket))
}

/// Returns what the descendants of this process keep. They should be suspended.
pub fn holdings() -> Holdings {
    let mut entries = BTreeSet::new();
    let mut has_connection = false;
    for pid in descendants() {
        let process = Path::new("/proc").join(pid.to_string());
        for open in fs::read_dir(process.join("fd")).into_iter().flatten().flatten() {
            let Ok(target) = fs::read_link(open.path()) else { continue };
            if target.is_absolute() {
                let description = fs::read_to_string(process.join("fdinfo").join(open.file_name()));
                let grip = grip(&open.path(), &description.unwrap_or_default());
                entries.insert(holding(target.as_os_str().as_bytes(), grip));
            } else if let Some(socket) = target.to_string_lossy().strip_prefix("socket:[") {
                let socket = socket.trim_end_matches(']');
                has_connection = has_connection || is_of_internet(&process, socket);
            }
        }
        if let Ok(folder) = fs::read_link(process.join("cwd")) {
            entries.insert(holding(folder.as_os_str().as_bytes(), Grip::Enters));
        }
        let mappings = fs::read(process.join("maps")).unwrap_or_default();
        entries.extend(mappings.split(|byte| *byte == b'\n').filter_map(mapped));
    }
    Holdings { entries: entries.into_iter().collect(), has_connection }
}
