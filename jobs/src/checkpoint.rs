//! Bounds of checkpoints: the files in which a native program saves its progress.

/// Maximum number of the paths of a checkpoint.
pub const CHECKPOINT_PATHS: usize = 16;
/// Length of the pieces in which a checkpoint travels, in bytes. A piece that has not changed is not sent again.
pub const PIECE_BYTES: u64 = 960 << 10;
/// Maximum number of the pieces of a checkpoint. Their hashes fit into one message.
pub const PIECES: usize = 32_000;
