//! Files of another machine as the root folder of a program: what a mount and a tracer need to show them.

use std::ffi::OsString;
use std::fs::{File, Metadata};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::attributes::{Attributes, Form, Inode, Lock};

/// Way in which a process has a file or a folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Grip {
    /// The file is open or mapped only for reading.
    Reads,
    /// The folder is open, or is the working folder.
    Enters,
    /// The file is locked, or is open or mapped for writing.
    Changes,
}

/// File or folder that a process has.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Holding {
    /// Absolute path under which the process has got it.
    pub path: OsString,
    /// False if the entry has lost that name.
    pub is_named: bool,
    /// Way in which the process has it.
    pub grip: Grip,
}

/// All that the processes of a program keep between two chunks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Holdings {
    /// Files and folders.
    pub entries: Vec<Holding>,
    /// True if a process has a socket of the internet.
    pub has_connection: bool,
}

/// Way in which a machine shows a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Presentation {
    /// The view is mounted, which needs user namespaces, FUSE, and a listener for calls.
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

/// Root folder of a program with a mounted view. All paths are absolute.
#[derive(Clone, Debug)]
pub struct MountedRoot {
    /// Mount that shows the view.
    pub folder: PathBuf,
    /// Files of this machine that the root folder shows, each with its path there, where the view has an empty file.
    pub shown: Vec<(PathBuf, PathBuf)>,
    /// Paths at or below the shown ones that programs may change. Each is the same on this machine.
    pub writable: Vec<PathBuf>,
    /// Numbers of the user and of the group that programs seem to have.
    pub account: Option<(u32, u32)>,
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
    /// Paths at or below the shown ones that programs may change. Each is the same on this machine.
    pub writable: Vec<PathBuf>,
    /// Numbers of the user and of the group that programs seem to have.
    pub account: Option<(u32, u32)>,
}

/// Files of a program with a view. They are put into a folder only when the kernel needs them. Each path is one that the
/// program sees, and leads through no link. All calls may block.
///
/// After an error of the kind `StaleNetworkFileHandle`, the other machine has a newer entry, and the call must begin anew.
pub trait Tree: Send + Sync + std::fmt::Debug {
    /// Says what is at a path, for one call of the program.
    fn look(&self, path: &Path) -> io::Result<Found>;
    /// Works as [`Tree::look`] does, for an entry that the program has found before.
    fn recall(&self, path: &Path) -> io::Result<Found>;
    /// Puts what a call needs of a path into the folder.
    fn provide(&self, path: &Path, need: Need) -> io::Result<()>;
    /// Prepares a file for reading. Returns its source if it needs no copy, and provides it otherwise.
    fn open(&self, file: &Path) -> io::Result<Option<Source>>;
    /// Returns `len` bytes of a source from the offset `at` on, or fewer at its end.
    fn read(&self, source: &Source, at: u64, len: u32) -> io::Result<Vec<u8>>;
    /// Gives a file in the folder the bytes in a range. A mount calls this before it reads or writes them, or changes the length.
    fn prepare(&self, copy: &File, range: Range<u64>) -> io::Result<()>;
    /// Returns the identity that programs see of an entry on the disk.
    fn identify(&self, about: &Metadata) -> Identity;
    /// Returns up to `most` entries of a folder from the position `at` on.
    fn entries(&self, folder: &Path, at: u64, most: usize) -> io::Result<Vec<Listed>>;
    /// True if the other machine's entry at a path is the same for all programs that see this view.
    fn is_steady(&self, path: &Path) -> bool;
    /// True if such an entry lies below a path.
    fn leads_to_steady(&self, path: &Path) -> bool;
    /// Notes a deed. Returns false if the program must not go on with it.
    fn witness(&self, deed: Deed) -> bool;
}

/// Version of a file of the other machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// Path of the file there.
    pub path: PathBuf,
    /// Its attributes there.
    pub attributes: Attributes,
}

/// Action of a program whose result may depend on the machine, although it has a view.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Deed {
    /// The program is about to lock the file at a path.
    Lock(OsString, Lock),
    /// The program is about to connect to this address of its own machine, which it has not opened itself.
    Local(String),
    /// The program is about to connect to another machine.
    Remote,
    /// The program makes the call with this name, which it cannot make here.
    Refused(String),
    /// This machine's disk has failed the program, for the reason with this number.
    Failed(i32),
}

/// Function that works as [`Tree::witness`] does.
pub type Witness = Arc<dyn Fn(Deed) -> bool + Send + Sync>;

/// Use that a program without a view makes of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Act {
    /// The program asks for the entry, or reads it.
    Look,
    /// The program lists the folder.
    List,
    /// The program creates the entry, unless there is one.
    Create,
    /// The program changes, replaces or removes the entry.
    Write,
    /// The program opens the file for reading and writing, or creates it.
    Change,
    /// The program uses the network, or does something else that the observer cannot follow. The path means nothing.
    Unknown,
}

/// Function that gets each use of an absolute path before it takes effect. The path may lead through links.
pub type Observer = Box<dyn FnMut(&Path, Act) + Send>;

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
#[derive(Debug, PartialEq, Eq)]
pub struct Original {
    /// Its inode, as programs see it.
    pub inode: Inode,
    /// Its attributes there.
    pub attributes: Attributes,
    /// Target of a link.
    pub target: Option<PathBuf>,
}

/// Facts that take the place of those of an entry on the disk.
#[derive(Clone, Copy, Debug)]
pub struct Identity {
    /// Its inode, as programs see it.
    pub inode: Inode,
    /// Its attributes on the other machine, unless the program has made it, or has changed them.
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
    /// The call may write into a file, or create it.
    Write,
    /// The same, and the call may read it, too.
    Change,
    /// The call opens a file in order to append to it, or creates it.
    Append,
    /// The call empties a file, or creates it.
    Overwrite,
    /// The call changes the attributes of the entry, or gives it a further name.
    Attributes,
    /// The call makes an entry where there is none.
    Create,
    /// The call gives this name to another entry.
    Replace,
    /// The call removes the entry.
    Remove,
    /// The call may move the entry, with all that is in it.
    Move,
}

impl Need {
    /// Returns the need of a call that opens a file with the flags of open(2).
    #[cfg(linux)]
    pub(crate) fn of_opening(flags: i32) -> Need {
        let has = |wanted: i32| flags & wanted == wanted;
        match flags & libc::O_ACCMODE {
            _ if has(libc::O_PATH) => Need::Read,
            _ if has(libc::O_CREAT | libc::O_EXCL) => Need::Create,
            _ if has(libc::O_TRUNC) => Need::Overwrite,
            libc::O_RDONLY if !has(libc::O_CREAT) => Need::Read,
            libc::O_WRONLY if has(libc::O_APPEND) => Need::Append,
            libc::O_WRONLY => Need::Write,
            _ => Need::Change,
        }
    }
}
