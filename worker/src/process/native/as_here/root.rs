//! Parts of a view that belong to the worker's machine: its name resolution, the driver of its GPUs, and the account
//! under which the program runs. Beside a pack, its whole system does.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use essaim_os::native::{Rules, account_number};
use essaim_view::places::{LOCAL, below, is_in};
use essaim_view::wire::Setting;

/// Files by which programs resolve the names of machines.
const RESOLUTION: [&str; 3] = ["/etc/resolv.conf", "/etc/hosts", "/etc/hostname"];
/// Folder in which a program finds the libraries and the commands of the driver.
pub(super) const DRIVER: &str = "/run/essaim-driver";
/// Folders in which systems have these files, and the beginnings of their names. They must fit the kernel's part.
const DRIVER_FOLDERS: [&str; 6] = [
    "/usr/lib/x86_64-linux-gnu",
    "/usr/lib/aarch64-linux-gnu",
    "/usr/lib64",
    "/usr/lib/wsl/lib",
    "/usr/lib",
    "/usr/bin",
];
const DRIVER_NAMES: [&str; 6] = [
    "libcuda.so",
    "libcudadebugger.so",
    "libnvidia-",
    "libnvcuvid.so",
    "libnvoptix.so",
    "nvidia-smi",
];

/// Entries with which the upper folder of an overlay begins.
#[derive(Default)]
pub(super) struct Prepared {
    /// Their paths in the view.
    pub(super) paths: Vec<PathBuf>,
    /// Files of this machine that are to be shown at some of them.
    pub(super) shown: Vec<(PathBuf, PathBuf)>,
}

impl Prepared {
    /// Fills the empty folder `upper`.
    pub(super) fn new(upper: &Path, setting: &Setting, has_gpu: bool) -> io::Result<Prepared> {
        let (user, group) = account_number();
        let name = setting.user.0.to_string_lossy();
        let home = setting.home.display();
        let accounts =
            format!("{name}:x:{user}:{group}::{home}:/bin/sh\nroot:x:0:0::/root:/bin/sh\n");
        let groups = format!("{name}:x:{group}:\nroot:x:0:\n");
        let own = [
            ("/etc/passwd", accounts),
            ("/etc/group", groups),
            ("/etc/nsswitch.conf", "hosts: files dns\n".into()),
        ];
        let copied = RESOLUTION.map(|path| (path, fs::read_to_string(path).unwrap_or_default()));
        let mut prepared = Prepared::default();
        for folder in LOCAL
            .into_iter()
            .chain(["/etc"])
            .chain(["/run", DRIVER].into_iter().filter(|_| has_gpu))
        {
            fs::create_dir(prepared.place(upper, Path::new(folder)))?;
        }
        for (path, text) in own.into_iter().chain(copied) {
            fs::write(prepared.place(upper, Path::new(path)), text)?;
        }
        for file in if has_gpu { driver() } else { Vec::new() } {
            let path = Path::new(DRIVER).join(file.file_name().unwrap_or_default());
            if !prepared.paths.contains(&path) {
                fs::write(prepared.place(upper, &path), "")?;
                prepared.shown.push((file, path));
            }
        }
        Ok(prepared)
    }

    /// Fills the empty folder `upper` so that the view has these `paths` of this machine, wherever the pack at `lower` has nothing.
    pub(super) fn of_this_machine(
        upper: &Path,
        lower: &Path,
        paths: &[PathBuf],
        rules: &Rules,
    ) -> io::Result<Prepared> {
        let mut prepared = Prepared::default();
        for folder in LOCAL {
            fs::create_dir(prepared.place(upper, Path::new(folder)))?;
        }
        let is_outermost = |path: &&PathBuf| {
            !path.ancestors().skip(1).any(|above| paths.iter().any(|other| other == above))
        };
        for path in paths.iter().filter(is_outermost).filter(|path| !is_in(path, &LOCAL)) {
            // The software of the job lies in a folder that is otherwise hidden.
            let hidden =
                if Some(path) == rules.software.as_ref() { &[] } else { &rules.hidden[..] };
            prepared.show(upper, lower, path, hidden)?;
        }
        // Such as /bin, which leads to /usr/bin.
        for link in fs::read_dir("/")?.flatten().map(|entry| entry.path()) {
            let is_shown = |real: PathBuf| paths.iter().any(|path| real.starts_with(path));
            if link.is_symlink() && link.canonicalize().is_ok_and(is_shown) {
                prepared.show(upper, lower, &link, &rules.hidden)?;
            }
        }
        Ok(prepared)
    }

    /// Shows a path of this machine. A folder that the pack has, too, or that has something hidden, is shown entry by entry.
    fn show(
        &mut self,
        upper: &Path,
        lower: &Path,
        path: &Path,
        hidden: &[PathBuf],
    ) -> io::Result<()> {
        let Ok(about) = path.symlink_metadata() else { return Ok(()) };
        let packed = below(lower, path).symlink_metadata().ok();
        if hidden.iter().any(|secret| path.starts_with(secret))
            || self.paths.iter().any(|known| known == path)
        {
            return Ok(());
        } else if packed.is_some() || hidden.iter().any(|secret| secret.starts_with(path)) {
            // Only a folder on the way to others is marked by the lack of a length.
            let is_passage = packed.is_none_or(|packed| packed.is_dir() && packed.len() == 0);
            let entries = fs::read_dir(path).into_iter().flatten().flatten();
            let mut entries = entries.filter(|_| is_passage && about.is_dir());
            return entries.try_for_each(|entry| self.show(upper, lower, &entry.path(), hidden));
        }
        for folder in Vec::from_iter(path.ancestors().skip(1)).into_iter().rev().skip(1) {
            if !self.paths.iter().any(|known| known == folder) {
                fs::create_dir(self.place(upper, folder))?;
            }
        }
        let place = self.place(upper, path);
        if about.is_symlink() {
            return essaim_os::file::symlink(&fs::read_link(path)?, &place);
        }
        self.shown.push((path.to_owned(), path.to_owned()));
        if about.is_dir() { fs::create_dir(place) } else { fs::write(place, "") }
    }

    fn place(&mut self, upper: &Path, path: &Path) -> PathBuf {
        self.paths.push(path.to_owned());
        below(upper, path)
    }
}

/// Returns the files of NVIDIA's driver on this machine.
fn driver() -> Vec<PathBuf> {
    let entries = DRIVER_FOLDERS.into_iter().flat_map(fs::read_dir).flatten().flatten();
    let is_part = |entry: &fs::DirEntry| {
        DRIVER_NAMES.iter().any(|start| entry.file_name().to_string_lossy().starts_with(start))
    };
    entries.filter(is_part).map(|entry| entry.path()).filter(|file| file.is_file()).collect()
}
