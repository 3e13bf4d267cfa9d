//! Folders with a fixed meaning, and the arithmetic of absolute paths.

use std::ffi::OsStr;
use std::fs;
use std::path::{Component, Path, PathBuf};

use essaim_os::file::bytes_of_name;

/// Folders of the system that no run changes, even if its command names them.
const FIXED: [&str; 15] = [
    "/usr",
    "/bin",
    "/sbin",
    "/lib",
    "/lib32",
    "/lib64",
    "/libx32",
    "/etc",
    "/nix/store",
    "/gnu/store",
    "/snap",
    "/var/cache/fontconfig",
    "/var/lib/ghostscript",
    "/var/lib/texmf",
    "/var/lib/tex-common",
];
/// Further folders of the system.
const SHARED: [&str; 2] = ["/opt", "/var/lib"];
/// Folders that each machine has for itself.
pub const LOCAL: [&str; 3] = ["/dev", "/proc", "/sys"];
/// Folders for temporary files.
pub const TEMPORARY: [&str; 2] = ["/tmp", "/var/tmp"];
/// Beginnings of the names under which programs keep their own state there, from one run to the next.
const SCRATCH: [&str; 4] =
    ["pytest-of-", "torchinductor_", "node-compile-cache", "v8-compile-cache"];
/// First words of the names of the folders in `~/.cache` that their programs fill again.
const REFILLED: [&str; 20] = [
    "R",
    "babl",
    "black",
    "ccache",
    "dconf",
    "fontconfig",
    "gegl",
    "go",
    "gstreamer",
    "huggingface",
    "inkscape",
    "matplotlib",
    "mesa",
    "node",
    "numba",
    "pip",
    "sccache",
    "snakemake",
    "torch",
    "uv",
];
/// Folders in which programs look without need, as for the sockets of services.
const PROBED: [&str; 4] = ["/run", "/var/run", "/var/cache", "/var/lock"];
/// Folder in one of them that has the user's disks.
pub const MEDIA: &str = "/run/media";
/// Entries of the home folder that programs look for without need.
const PROBED_AT_HOME: [&str; 10] = [
    ".local/state",
    ".cache",
    ".npm",
    ".inputrc",
    ".terminfo",
    ".Xauthority",
    ".dbus",
    ".nv",
    ".wget-hsts",
    ".lesshst",
];
/// Maximum number of links in a path, as in Linux.
pub const LINKS: usize = 40;

/// Returns the folders of the system. A run may read what every user can read there.
pub fn system() -> impl Iterator<Item = &'static Path> {
    FIXED.into_iter().chain(SHARED).map(Path::new)
}

/// True if a path is in one of some folders.
pub fn is_in(path: &Path, folders: &[&str]) -> bool {
    folders.iter().any(|folder| path.starts_with(folder))
}

/// True if a path belongs to the system, so that no run changes it.
pub fn is_fixed(path: &Path) -> bool {
    is_in(path, &FIXED) || is_in(path, &LOCAL)
}

/// True if a path is a hidden entry of the home folder, or is in one.
pub fn is_hidden_in(path: &Path, home: &Path) -> bool {
    path.strip_prefix(home).is_ok_and(|inner| bytes_of_name(inner.as_os_str()).starts_with(b"."))
}

/// True if programs look for a path as a matter of routine, and do the same without it.
pub fn is_idle_probe(path: &Path, home: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_temporary =
        path.parent().is_some_and(|folder| TEMPORARY.map(Path::new).contains(&folder));
    is_in(path, &PROBED) && !path.starts_with(MEDIA)
        || is_in(path, &LOCAL)
        || path.strip_prefix(home).is_ok_and(|inner| is_in(inner, &PROBED_AT_HOME))
        // Such a file tells of a container.
        || path.parent() == Some(Path::new("/")) && name.starts_with('.')
        || is_temporary && (name.starts_with('.') || name.starts_with("hsperfdata_"))
        || path.parent() == Some(home) && name.starts_with('.') && name.ends_with("_history")
}

/// True if programs write a path for their own later use only, as with a cache.
pub fn is_routine_write(path: &Path, home: &Path) -> bool {
    let is_cache = |name: &OsStr| {
        name == "__pycache__" || name == ".uuid" || bytes_of_name(name).starts_with(b"hsperfdata_")
    };
    let is_scratch = |entry: &Path| {
        let name = entry.file_name().unwrap_or_default().to_string_lossy();
        SCRATCH.iter().any(|start| name.starts_with(start))
    };
    // Each program has a folder of its own among the caches.
    let is_among_caches = path.parent() == Some(&home.join(".cache"));
    is_idle_probe(path, home) && !is_among_caches
        || path.iter().any(is_cache)
        || path.starts_with(home.join(".java/fonts"))
        || temporary_entry(path).is_some_and(is_scratch)
}

/// True if a path is among the caches, in a place that a user may have chosen for data.
pub fn may_have_data(path: &Path, home: &Path) -> bool {
    let folder = path.strip_prefix(home.join(".cache")).ok().and_then(|inner| inner.iter().next());
    let is_refilled = |name: &OsStr| {
        let word = bytes_of_name(name).split(|byte| b"-_.".contains(byte)).next();
        REFILLED.iter().any(|known| Some(known.as_bytes()) == word)
    };
    // The plugin for Snakemake names that folder in `TMPDIR`.
    path.starts_with("/dev/shm") && !path.starts_with("/dev/shm/tmp")
        || folder.is_some_and(|name| !is_refilled(name))
}

/// Returns the entry of a folder for temporary files at or below which a path lies.
pub fn temporary_entry(path: &Path) -> Option<&Path> {
    let is_temporary = |folder: &Path| TEMPORARY.map(Path::new).contains(&folder);
    path.ancestors().find(|entry| entry.parent().is_some_and(is_temporary))
}

/// True if a path is absolute, and has its only spelling: no `.`, no `..`, and single slashes between its names.
pub fn is_plain(path: &Path) -> bool {
    let bytes = bytes_of_name(path.as_os_str());
    let is_name = |name: &[u8]| !matches!(name, b"" | b"." | b"..") && !name.contains(&0);
    bytes == b"/"
        || bytes
            .strip_prefix(b"/")
            .is_some_and(|rest| rest.split(|byte| *byte == b'/').all(is_name))
}

/// Returns the path below `root` that stands for an absolute path.
pub fn below(root: &Path, path: &Path) -> PathBuf {
    root.join(path.strip_prefix("/").unwrap_or(path))
}

/// Place to which a path leads on this machine.
#[derive(Debug)]
pub struct Trail {
    /// Path without links. Its last parts need not exist.
    pub end: PathBuf,
    /// Links on the way, and the folders that the way leaves upwards.
    pub passed: Vec<PathBuf>,
}

impl Trail {
    /// Follows an absolute path. Returns `None` if it has too many links.
    pub fn of(path: &Path) -> Option<Trail> {
        let mut trail = Trail { end: PathBuf::from("/"), passed: Vec::new() };
        trail.follow(path, &mut { LINKS }).then_some(trail)
    }

    fn follow(&mut self, path: &Path, links: &mut usize) -> bool {
        for part in path.components() {
            match part {
                Component::CurDir => {}
                Component::ParentDir => {
                    self.passed.push(self.end.clone());
                    self.end.pop();
                }
                _ => self.end.push(part),
            }
            if matches!(part, Component::Normal(_))
                && let Ok(target) = fs::read_link(&self.end)
            {
                self.passed.push(self.end.clone());
                self.end.pop();
                let Some(left) = links.checked_sub(1) else { return false };
                *links = left;
                if !self.follow(&target, links) {
                    return false;
                }
            }
        }
        true
    }
}
