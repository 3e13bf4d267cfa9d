//! Forms in which a native chunk gets the files of its author's machine, and returns its changes.

/// Path of a chunk's changes in the archive of its output.
pub const TRANSACTION: &str = "/dev/transaction";
/// Path of the list that stored outputs of the release d315d5d0 have instead.
pub const EARLIER_CHANGES: &str = "/dev/changes";
/// Beginning of the paths of the changed files there. Their numbers follow, from 0 on.
pub const CHANGED: &str = "/dev/changed/";
/// Length of the pieces in which a view names, sends and keeps a file, in bytes. The last one may be shorter.
pub const PIECE_BYTES: u32 = 1 << 20;
