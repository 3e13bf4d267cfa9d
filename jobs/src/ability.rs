//! Optional abilities of nodes. A node advertises those that it has by name, and a manifest lists
//! those that its job needs ([`crate::Manifest::needs`]). A name never changes its meaning.

/// Ability to fill placeholders in environment variables, and to look a command up in the job's `PATH`.
pub const ENV: &str = "env";
/// Ability to understand the [`crate::extras`] of a job.
pub const EXTRAS: &str = "extras";
/// Ability to work with blobs of more than [`crate::bounds::BLOB_BYTES`], and to read a piece in one frame.
pub const LARGE: &str = "large";
/// Ability to understand the [needs of long work](crate::lasting).
#[doc(hidden)]
pub const LASTING: &str = "lasting";
/// Ability to run programs that make symbolic or hard links.
pub const LINKS: &str = "links";
/// Ability to fill placeholders with values that are too long for the chunk table.
pub const LONG_VALUES: &str = "rows";
/// Ability to work on a job that began with a manifest of version 2 ([`crate::legacy`]).
pub const MANIFEST_2: &str = "manifest-2";
/// Ability to understand jobs with a native program ([`crate::native`]).
pub const NATIVE: &str = "exe";
/// Ability to work on an open job, whose chunks are [steps](crate::step).
pub const OPEN: &str = "open";
/// Ability to work on an open job of the release 69f0fbff, whose chunks are numbers for runs of steps. No later node has it.
pub const STEPS: &str = "steps";
/// Ability to return the files that a program has written and that its job does not name, or to fail because of them.
pub const REST: &str = "rest";
/// Ability to give chunks trees of files, and to return such trees.
pub const TREES: &str = "trees";
/// Ability to give native chunks the files of their author's machine on demand.
#[doc(hidden)]
pub const VIEW: &str = "view";
/// Ability to read pieces of blobs that are compressed with Zstandard. No job needs it.
pub const ZSTD: &str = "zstd";

/// Abilities of the release 069a2dda.
pub const ALL: [&str; 5] = [NATIVE, LINKS, MANIFEST_2, LONG_VALUES, ZSTD];
/// Abilities of this version of essaim. A new one comes last: nodes of 069a2dda read only the first
/// 96 characters of the version text.
pub const KNOWN: &[&str] = &[
    NATIVE,
    LINKS,
    MANIFEST_2,
    LONG_VALUES,
    ZSTD,
    LARGE,
    TREES,
    EXTRAS,
    ENV,
    OPEN,
    VIEW,
    LASTING,
    REST,
];
