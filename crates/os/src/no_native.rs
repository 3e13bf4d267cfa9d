//! Native programs on systems that cannot confine them. [`support`] refuses, so that a node starts
//! none, and each way to start one fails.

use std::ffi::OsString;
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::sync::Arc;
use std::time::Duration;

use crate::common::{Interrupt, Rules, Support, Usage};
use crate::following::{Activity, Course, Heritage, Replay, Sighting};
use crate::viewing::{MountedRoot, Observer, Obstacle, Presentation, TracedRoot, Tree, Witness};

const REASON: &str = "only Linux can do that";

fn refused<T>() -> io::Result<T> {
    Err(io::Error::new(ErrorKind::Unsupported, REASON))
}

/// Returns the reason why this system cannot confine native programs.
pub fn support(_: &Path) -> Result<(Support, Result<Presentation, Obstacle>), &'static str> {
    Err(REASON)
}

/// Returns the reason why Landlock cannot be used.
pub fn why_no_landlock() -> &'static str {
    "only Linux has Landlock"
}

/// Confined process. There is none.
#[derive(Debug)]
pub struct Confined(!);

impl Confined {
    /// Fails.
    pub fn in_view(
        _: &Rules,
        _: Support,
        _: &MountedRoot,
        _: &File,
        _: Witness,
    ) -> Result<Confined, String> {
        Err(REASON.to_owned())
    }

    /// Fails.
    pub fn as_server(_: &Rules, _: Support) -> Result<Confined, String> {
        Err(REASON.to_owned())
    }

    /// Cannot be called.
    pub fn start_observed(&self, _: Command, _: &str, _: Observer) -> io::Result<Running> {
        match self.0 {}
    }

    /// Fails.
    pub fn with_tracer(_: &Rules, _: Support) -> Result<Confined, String> {
        Err(REASON.to_owned())
    }

    /// Fails.
    pub fn not_at_all() -> Result<Confined, String> {
        Err(REASON.to_owned())
    }

    /// Cannot be called.
    pub fn start_traced(
        &self,
        _: Command,
        _: &str,
        _: &[PathBuf],
        _: TracedRoot,
    ) -> io::Result<Running> {
        match self.0 {}
    }

    /// Cannot be called.
    pub fn end_program(&self) {
        match self.0 {}
    }

    /// Cannot be called.
    pub fn start(&self, _: Command, _: &str, _: &[PathBuf]) -> io::Result<Running> {
        match self.0 {}
    }
}

/// Running program. There is none.
#[derive(Debug)]
#[allow(missing_docs, reason = "as on Linux")]
pub struct Running {
    pub stdin: Option<File>,
    pub stdout: Option<File>,
    pub stderr: Option<File>,
    never: !,
}

impl Running {
    /// Cannot be called.
    pub fn wait(&self, _: bool, _: Duration) {
        match self.never {}
    }

    /// Cannot be called.
    pub fn ended(&mut self) -> Option<(ExitStatus, bool)> {
        match self.never {}
    }
}

/// Fails.
pub fn keep(_: &Path, _: Support) -> io::Result<()> {
    refused()
}

/// Fails.
pub fn scratch_path(_: Option<&Path>) -> io::Result<PathBuf> {
    refused()
}

/// Fails.
pub fn open_scratch(_: &Path) -> io::Result<()> {
    refused()
}

/// Fails.
pub fn create_file(_: &Path, _: bool) -> io::Result<File> {
    refused()
}

/// Fails.
pub fn remove_all(_: &Path) -> io::Result<()> {
    refused()
}

/// Fails.
pub fn send_file(_: &crate::channel::ToParent, _: &[u8], _: &File) -> io::Result<()> {
    refused()
}

/// Ends a process that could not become a keeper.
pub fn dismiss(keeper: &mut Child) {
    let _ = keeper.kill();
}

/// Returns zeros.
pub fn usage(_: u32, _: u64) -> Usage {
    Usage::default()
}

/// Returns zero.
pub fn reaped_cpu() -> Duration {
    Duration::ZERO
}

/// Does nothing.
pub fn share_new_files() {}

/// Returns false: there are no programs that could use a device.
pub fn can_use_device(_: &Path) -> bool {
    false
}

/// Does nothing.
pub fn suspend_descendants(_: u32, _: bool) {}

/// Does nothing.
pub fn end_descendants() {}

/// Does nothing.
pub fn terminate_descendants() {}

/// Does nothing.
pub fn announce_leaving(_: u32) {}

/// Does nothing.
pub fn expect_leaving() {}

/// Returns false.
pub fn is_leaving() -> bool {
    false
}

/// Returns nothing.
pub fn holdings() -> crate::viewing::Holdings {
    crate::viewing::Holdings::default()
}

/// Sets the permissions of an entry.
pub fn set_mode_without_links(path: &Path, mode: u16) -> io::Result<()> {
    crate::attributes::set_mode(path, mode)
}

/// Returns false.
pub fn is_any_listening() -> bool {
    false
}

/// Returns no files.
pub fn files_being_written() -> Vec<PathBuf> {
    Vec::new()
}

/// Returns false.
pub fn was_terminated(_: Duration) -> bool {
    false
}

/// Returns false.
pub fn is_private(_: &Metadata) -> bool {
    false
}

/// Returns a path that leads nowhere.
pub fn path_of(_file: &File) -> String {
    String::new()
}

/// Server of a mounted view. There is none.
#[derive(Debug)]
pub struct Server(!);

impl Server {
    /// Fails.
    pub fn start(_: File, _: Arc<dyn Tree>, _: PathBuf) -> io::Result<Server> {
        refused()
    }

    /// Cannot be called.
    pub fn forget(&self, _: bool) -> io::Result<()> {
        match self.0 {}
    }
}

/// Fails.
pub fn hold_inode(_: &Path) -> io::Result<File> {
    refused()
}

/// Fails.
pub fn mount_view(_: &Path) -> io::Result<File> {
    refused()
}

/// Fails.
pub fn split() -> io::Result<bool> {
    refused()
}

/// Fails.
pub fn own_mounts() -> io::Result<()> {
    refused()
}

/// Fails.
pub fn socket_pair() -> io::Result<(File, File)> {
    refused()
}

/// Returns false, and calls nothing.
pub fn in_copy(_: impl FnOnce() -> bool) -> bool {
    false
}

/// Returns zeros.
pub fn account_number() -> (u32, u32) {
    (0, 0)
}

/// Does nothing.
pub fn set_umask(_: u16) {}

/// Does nothing.
pub fn limit_stack(_: &mut Command, _: Option<u64>) {}

/// Does nothing.
pub fn redirect(_: &mut Command, _: [Option<File>; 3], _: bool) {}

/// Fails.
pub fn open_terminal() -> io::Result<(File, File)> {
    refused()
}

/// Tracer of a command. There is none.
#[derive(Debug)]
pub struct Follower(!);

#[allow(missing_docs, reason = "as on Linux")]
impl Follower {
    pub fn start(_: Command) -> io::Result<Follower> {
        refused()
    }

    pub fn first(&self) -> u32 {
        match self.0 {}
    }

    pub async fn next(&mut self) -> Sighting {
        match self.0 {}
    }

    pub fn resume(&self, _: u32, _: Course) {
        match self.0 {}
    }

    pub fn replay(&mut self, _: u32, _: Replay) {
        match self.0 {}
    }

    pub fn interrupt(&self, _: Interrupt) {
        match self.0 {}
    }

    pub fn parent(&self, _: u32) -> Option<u32> {
        match self.0 {}
    }

    pub fn words(&self, _: u32) -> Vec<OsString> {
        match self.0 {}
    }

    pub fn heritage(&self, _: u32) -> io::Result<Heritage> {
        match self.0 {}
    }

    pub fn output(&self, _: u32) -> Option<(u64, u64)> {
        match self.0 {}
    }

    pub fn activity(&self, _: u32) -> Activity {
        match self.0 {}
    }

    pub fn is_doomed(&self, _: u32) -> bool {
        match self.0 {}
    }
}
