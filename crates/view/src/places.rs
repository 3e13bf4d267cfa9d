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
const SCRATCH: [&str; 6] = [
    ".X11-unix",
    "pytest-of-",
    "torchinductor_",
    "node-compile-cache",
    "v8-compile-cache",
    "hsperfdata_",
];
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
/// Places at which the C library looks for the services that know names, or that take messages for the system's log.
pub const SERVICES: [&str; 6] = [
    "/run/nscd",
    "/run/systemd/journal",
    "/run/systemd/resolve",
    "/run/systemd/userdb",
    "/var/lib/sss",
    "/run/samba",
];
/// Entries of the home folder that programs look for without need, or fill again.
const PROBED_AT_HOME: [&str; 9] = [
    ".npm",
    ".inputrc",
    ".terminfo",
    ".Xauthority",
    ".dbus",
    ".nv",
    ".wget-hsts",
    ".lesshst",
    ".java/fonts",
];
/// Folders of the home folder in which people keep files of all kinds.
const PERSONAL: [&str; 3] = ["Documents", "Downloads", "Desktop"];
/// Beginning of the names of the files that are on their way to their places.
pub const DRAFT: &str = ".essaim-draft-";
/// Maximum number of links in a path, as in Linux.
pub const LINKS: usize = 40;

/// Returns the folders of the system. A run may read what every user can read there.
pub fn system() -> impl Iterator<Item = &'static Path> {
    FIXED.into_iter().chain(SHARED).map(Path::new)
}

/// Returns those of them that have software, and no data.
pub fn with_software() -> impl Iterator<Item = &'static Path> {
    FIXED.into_iter().chain(["/opt"]).map(Path::new)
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

/// True if a folder has far more than the files of one project, as the home folder has.
pub fn is_too_wide(folder: &Path, home: &Path) -> bool {
    let is_above = |inner: &Path| inner.starts_with(folder);
    is_above(home) || TEMPORARY.map(Path::new).into_iter().chain(system()).any(is_above)
}

/// True if a folder is served whole only if the user names it.
pub fn is_wide(folder: &Path, home: &Path) -> bool {
    is_too_wide(folder, home)
        || folder == Path::new("/run")
        || PERSONAL.iter().any(|name| folder == home.join(name))
}

/// True if programs look for a path as a matter of routine, and do the same without it. Unless it is served, it seems missing.
/// The run works in `folder`.
pub fn is_idle_probe(path: &Path, home: &Path, folder: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_scratch = |entry: &Path| {
        let name = entry.file_name().unwrap_or_default().to_string_lossy();
        SCRATCH.iter().any(|start| name.starts_with(start)) && !folder.starts_with(entry)
    };
    let is_refilled = |name: &OsStr| {
        let word = bytes_of_name(name).split(|byte| b"-_.".contains(byte)).next();
        REFILLED.iter().any(|known| Some(known.as_bytes()) == word)
    };
    let is_at_home = |inner: &Path| {
        is_in(inner, &PROBED_AT_HOME)
            || inner
                .strip_prefix(".cache")
                .ok()
                .and_then(|cache| cache.iter().next())
                .is_some_and(is_refilled)
    };
    is_in(path, &SERVICES)
        || is_in(path, &LOCAL)
        || path.strip_prefix(home).is_ok_and(is_at_home)
        // Such a file tells of a container.
        || path.parent() == Some(Path::new("/")) && name.starts_with('.')
        || path == Path::new("/run/.containerenv")
        || temporary_entry(path).is_some_and(is_scratch)
        || path.parent() == Some(home) && name.starts_with('.') && name.ends_with("_history")
}

/// True if programs write a path for their own later use only, as with a cache. Outside the run's own files, that stays on the host.
pub fn is_routine_write(path: &Path, home: &Path, folder: &Path) -> bool {
    is_idle_probe(path, home, folder)
        || path.iter().any(|name| name == "__pycache__" || name == ".uuid")
        || path.starts_with("/var/cache/fontconfig")
        || [".cache", ".java"].iter().any(|name| path == home.join(name))
}

/// True for the name of a file that is on its way to its place.
pub fn is_draft(name: &OsStr) -> bool {
    bytes_of_name(name).starts_with(DRAFT.as_bytes())
}

/// True for the folders [`TEMPORARY`].
pub fn is_temporary(folder: &Path) -> bool {
    TEMPORARY.iter().any(|known| folder.as_os_str() == *known)
}

/// Returns the entry of a folder for temporary files at or below which a path lies.
pub fn temporary_entry(path: &Path) -> Option<&Path> {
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
