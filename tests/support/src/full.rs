//! Small disk that a test can fill, and a job whose outputs need room on it.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::{Worker, World, cannot_run, guest};

/// Size of the test's disk, in KiB.
const SIZE: u64 = 16 << 10;
/// Number of chunks of [`job`].
pub const CHUNKS: u64 = 100;

/// Disk in memory (RAM disk) that a test can fill. It is mounted in a namespace of its own and
/// reached through the process in that namespace.
#[derive(Debug)]
pub struct Disk {
    mounted: Child,
    dir: PathBuf,
}

impl Disk {
    /// Mounts a disk in memory, or returns `None` if this machine does not allow mounting
    /// ([`cannot_run`]).
    pub fn new(world: &World) -> Option<Disk> {
        let at = world.dir.path().join("small");
        fs::create_dir(&at).unwrap();
        let mount =
            format!("mount -t tmpfs -o size={SIZE}k none \"$0\" && echo mounted && exec cat");
        let mut command = Command::new("unshare");
        command.args(["-rm", "sh", "-c", &mount]).arg(&at);
        let mut mounted = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .inspect_err(|error| cannot_run(format!("`unshare` cannot be run: {error}")))
            .ok()?;
        let mut line = String::new();
        BufReader::new(mounted.stdout.take().unwrap()).read_line(&mut line).unwrap();
        if line != "mounted\n" {
            let said = mounted.wait_with_output().unwrap().stderr;
            cannot_run(format!("no small disk can be mounted: {}", String::from_utf8_lossy(&said)));
            return None;
        }
        let dir = PathBuf::from(format!("/proc/{}/root{}", mounted.id(), at.display()));
        let is_another =
            fs::metadata(&dir).unwrap().dev() != fs::metadata(world.dir.path()).unwrap().dev();
        assert!(is_another, "the test must not fill another disk");
        Some(Disk { mounted, dir })
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// Fills the disk except for `free` KiB.
    pub fn fill(&self, free: u64) {
        let mut file = File::create(self.path("ballast")).unwrap();
        let piece = [1; 4096];
        let mut len = 0;
        let full = loop {
            match file.write(&piece) {
                Ok(n) => len += n as u64,
                Err(error) => break error,
            }
            assert!(len <= SIZE << 10, "the test fills another disk");
        };
        assert_eq!(full.kind(), ErrorKind::StorageFull, "{full}");
        file.set_len(len - (free << 10)).unwrap();
    }

    pub fn make_room(&self) {
        fs::remove_file(self.path("ballast")).unwrap();
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // The process ends with its input, and the mount ends with the process.
        let _ = self.mounted.kill();
        let _ = self.mounted.wait();
    }
}

/// Returns the expected output of the whole job, 64 KiB per chunk.
pub fn whole() -> Vec<u8> {
    let chunk = |n| format!("{n}..{}", n + 1).into_bytes().into_iter().cycle().take(64 << 10);
    (0..CHUNKS).flat_map(chunk).collect()
}

/// Completes `essaim run` with a job for `worker`, whose author has the given home.
pub fn job(command: &mut Command, worker: &Worker, home: &Path) {
    command.args(["--no-mdns", "--cpus", "0", "--peer", &worker.address]).arg("--home").arg(home);
    command.args(["--block", "1"]).arg(guest("swell")).arg(format!("0..{CHUNKS}"));
}
