//! Files of another machine as the root folder of a program: what a mount and a tracer need to show them.

use std::ffi::OsString;
use std::fs::Metadata;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::attributes::{Attributes, Form};

/// Way in which a machine shows a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Presentation {
    /// The view is mounted, which needs user namespaces, FUSE and an overlay.
    Mount,
    /// A tracer replaces the paths in the calls of programs.
    Tracer,
}

/// Reason why a machine that cannot mount a view has no tracer either.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Obstacle {
    /// No process may trace its children, or filter their calls.
    Tracing,
    /// No program may run from the disk of the chunks.
    NoExec,
    /// The tracer does not know the processor.
    Processor,
}

/// Files of another machine, which a view shows. Each path is absolute, and leads through no link. All calls may block.
pub trait Viewed: Send + Sync {
    /// Returns the attributes of the entry at a path, if there is one.
    fn look(&self, path: &Path) -> io::Result<Option<Attributes>>;
    /// Returns the target of a link.
    fn target(&self, link: &Path) -> io::Result<PathBuf>;
    /// Returns the entries of a folder, always in the same order.
    fn list(&self, folder: &Path) -> io::Result<Vec<(OsString, Form)>>;
    /// Returns `len` bytes of a file from the offset `at` on, or fewer at its end.
    fn read(&self, file: &Path, at: u64, len: u32) -> io::Result<Vec<u8>>;
    /// Returns the hash of the content of a file, if that is known. It may fetch the file as a read does.
    fn digest(&self, file: &Path) -> io::Result<Option<[u8; 32]>>;
}

/// Folders that make up the root folder of a program with a view (overlayfs). All paths are absolute.
#[derive(Clone, Debug)]
pub struct Overlay {
    /// Mount that shows the files of the other machine.
    pub lower: PathBuf,
    /// Folder that gets all changes.
    pub upper: PathBuf,
    /// Empty folder on the same disk, for the system's own use.
    pub spare: PathBuf,
    /// Files of this machine that the root folder shows, each with its path there, where `upper` has an empty file.
    pub shown: Vec<(PathBuf, PathBuf)>,
}

/// Root folder of a traced program. All paths are absolute, and lead through no links.
#[derive(Clone, Debug)]
pub struct TracedRoot {
    /// Files of the program.
    pub tree: Arc<dyn Tree>,
    /// Folder in which the tree puts its entries.
    pub folder: PathBuf,
    /// Empty folder for the tracer's own files, which programs may read.
    pub spare: PathBuf,
    /// Files of this machine that the root folder shows, each with its path there. The first one that has a path counts.
    pub shown: Vec<(PathBuf, PathBuf)>,
}

/// Files of a traced program. They are put into a folder only when the kernel needs them. Each path is one that the program
/// sees, and leads through no link. All calls may block.
pub trait Tree: Send + Sync + std::fmt::Debug {
    /// Says what is at a path.
    fn look(&self, path: &Path) -> io::Result<Found>;
    /// Puts what a call needs of a path into the folder. Returns true if that is a *stand-in*: a file that lacks its content.
    fn provide(&self, path: &Path, need: Need) -> io::Result<bool>;
    /// Removes the stand-in of the latest call, unless that has removed or emptied it.
    fn settle(&self);
    /// Returns the identity of an entry in the folder, if it is a copy of one of the other machine.
    fn identify(&self, about: &Metadata) -> Option<Identity>;
    /// Returns up to `most` entries of a folder from the position `at` on, unless its copy has them all.
    fn entries(&self, folder: &Path, at: u64, most: usize) -> io::Result<Option<Vec<Listed>>>;
}

/// Answer of a [`Tree`] about a path.
#[derive(Clone, Debug)]
pub enum Found {
    /// There is no entry.
    Nothing,
    /// The entry is as on the other machine.
    Original(Arc<Original>),
    /// The program may have changed the entry, so the tree's folder has it, if there is one.
    OnDisk,
}

/// Entry of the other machine.
#[derive(Debug)]
pub struct Original {
    /// Number of its inode, as programs see it.
    pub number: u64,
    /// Its attributes there.
    pub attributes: Attributes,
    /// Target of a link.
    pub target: Option<PathBuf>,
}

/// Facts of the other machine about an entry that has been copied.
#[derive(Clone, Copy, Debug)]
pub struct Identity {
    /// Number of its inode, as programs see it.
    pub number: u64,
    /// Its attributes, unless the program has changed them.
    pub attributes: Option<Attributes>,
}

/// Entry in the listing of a folder.
#[derive(Clone, Debug)]
pub struct Listed {
    /// Number of its inode, as programs see it.
    pub number: u64,
    /// Position behind it in the listing.
    pub next: u64,
    /// Name of the entry.
    pub name: OsString,
    /// Type of the entry, unless it is a pipe or a socket.
    pub form: Option<Form>,
}

/// Part of an entry that a call of a program needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// The call reads the entry. A folder need not have anything in it.
    Read,
    /// The call may change the entry, or create it.
    Change,
    /// The same, and the call opens a file in order to append to it.
    Append,
    /// The call may create, remove or replace the entry, and needs no content.
    Name,
    /// The call may move the entry, with all that is in it.
    Whole,
}
