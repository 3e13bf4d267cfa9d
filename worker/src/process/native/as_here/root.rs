//! Parts of a view that belong to the worker's machine: its name resolution, the driver of its GPUs, and the account
//! under which the program runs. Beside a pack without software, and beside the files of another kind of machine, its whole system does.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use essaim_jobs::native::Native;
use essaim_os::file::{Attributes, Form};
use essaim_os::native::{Rules, account_number};
use essaim_view::places::{LOCAL, below, is_in};
use essaim_view::wire::{Ground, Setting};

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

/// Facts about this machine that views need. A confined process could not find them.
pub(super) enum ThisMachine {
    /// Programs are those of their author.
    Bare {
        /// Texts of the files [`RESOLUTION`].
        resolution: [String; 3],
        /// Files of the driver, if programs have a GPU.
        driver: Option<Vec<PathBuf>>,
    },
    /// Programs are those of this machine.
    Installed(System),
}

/// Software of this machine.
pub(super) struct System {
    /// Paths that programs may read.
    paths: Vec<PathBuf>,
    /// Links in the root folder that lead into them, such as `/bin`.
    links: Vec<PathBuf>,
    hidden: Vec<PathBuf>,
    /// True if the author's files are a pack without software. That has only what this machine may lack.
    is_beside_pack: bool,
}

/// Part of the files at a path that a view takes from its author.
#[derive(PartialEq, Eq)]
enum Share {
    Nothing,
    /// The path is a folder on the way to some of them.
    Passage,
    All,
}

/// Entries that take the place of the author's in a view.
#[derive(Default)]
pub(super) struct Prepared {
    /// Their paths in the view.
    pub(super) paths: Vec<PathBuf>,
    /// Files of this machine that are to be shown at some of them.
    pub(super) shown: Vec<(PathBuf, PathBuf)>,
}

impl ThisMachine {
    pub(super) fn new(rules: &Rules, job: &Native) -> ThisMachine {
        if job.has_authors_software() {
            let resolution = RESOLUTION.map(|path| fs::read_to_string(path).unwrap_or_default());
            return ThisMachine::Bare { resolution, driver: rules.has_gpu.then(driver) };
        }
        let paths: Vec<PathBuf> = rules.read.iter().chain(allowed_files(rules)).cloned().collect();
        let is_shown = |real: PathBuf| paths.iter().any(|path| real.starts_with(path));
        let entries = fs::read_dir("/").into_iter().flatten().flatten().map(|entry| entry.path());
        let links = entries
            .filter(|link| link.is_symlink() && link.canonicalize().is_ok_and(is_shown))
            .collect();
        let is_beside_pack = !job.is_real_at_home();
        ThisMachine::Installed(System {
            paths,
            links,
            hidden: rules.hidden.clone(),
            is_beside_pack,
        })
    }

    /// Returns the files and folders of this machine that a view may show.
    pub(super) fn shown(&self) -> impl Iterator<Item = PathBuf> {
        let all = match self {
            ThisMachine::Bare { driver, .. } => driver.as_deref().unwrap_or_default(),
            ThisMachine::Installed(system) => &system.paths,
        };
        all.iter().filter_map(|path| path.canonicalize().ok())
    }

    /// Fills the empty folder `upper` for a view. `look` returns the author's entry at a path.
    pub(super) fn prepare(
        &self,
        upper: &Path,
        ground: &Ground,
        look: &dyn Fn(&Path) -> Option<Attributes>,
    ) -> io::Result<Prepared> {
        let mut prepared = Prepared::default();
        for folder in LOCAL {
            fs::create_dir(prepared.place(upper, Path::new(folder)))?;
        }
        match self {
            ThisMachine::Bare { resolution, driver } => {
                prepared.add_accounts(upper, ground)?;
                for (path, text) in RESOLUTION.into_iter().zip(resolution) {
                    fs::write(prepared.place(upper, Path::new(path)), text)?;
                }
                driver.iter().try_for_each(|files| prepared.add_driver(upper, files))?;
            }
            ThisMachine::Installed(system) => {
                let share = |path: &Path| match system.is_beside_pack {
                    true => share_of_pack(look(path)),
                    false => share_of_project(&ground.setting, path),
                };
                prepared.add_system(upper, system, &share)?;
            }
        }
        Ok(prepared)
    }
}

/// Returns the files and folders that the owner lets programs change. A view has them only beside the software of this machine.
pub(super) fn allowed_files(rules: &Rules) -> impl Iterator<Item = &PathBuf> {
    rules.write.iter().filter(|path| !is_in(path, &LOCAL))
}

/// Returns the share of a pack that has an entry. Only a folder on the way to others is marked by the lack of a length.
fn share_of_pack(packed: Option<Attributes>) -> Share {
    match packed {
        None => Share::Nothing,
        Some(Attributes { form: Form::Folder, len: 0, .. }) => Share::Passage,
        Some(_) => Share::All,
    }
}

/// Returns the share of an author whose software does not run here.
fn share_of_project(setting: &Setting, path: &Path) -> Share {
    if setting.own.iter().any(|own| path.starts_with(&**own)) {
        Share::All
    } else if setting.own.iter().any(|own| own.starts_with(path)) {
        Share::Passage
    } else {
        Share::Nothing
    }
}

impl Prepared {
    /// Gives the author's name to the author's numbers, and to those of this process, which a program may see instead.
    fn add_accounts(&mut self, upper: &Path, Ground { setting, terms }: &Ground) -> io::Result<()> {
        let mut numbers = Vec::from_iter(terms.account.into_iter().chain([account_number()]));
        numbers.dedup();
        let name = setting.user.0.to_string_lossy();
        let of_group =
            if terms.group.0.is_empty() { name.clone() } else { terms.group.0.to_string_lossy() };
        let home = setting.home.display();
        let accounts = numbers
            .iter()
            .map(|(user, group)| format!("{name}:x:{user}:{group}::{home}:/bin/sh\n"));
        let accounts = accounts.collect::<String>() + "root:x:0:0::/root:/bin/sh\n";
        let groups =
            numbers.iter().map(|(_, group)| format!("{of_group}:x:{group}:\n")).collect::<String>()
                + "root:x:0:\n";
        let files = [
            ("/etc/passwd", accounts),
            ("/etc/group", groups),
            ("/etc/nsswitch.conf", "hosts: files dns\n".into()),
        ];
        fs::create_dir(self.place(upper, Path::new("/etc")))?;
        files
            .into_iter()
            .try_for_each(|(path, text)| fs::write(self.place(upper, Path::new(path)), text))
    }

    fn add_driver(&mut self, upper: &Path, files: &[PathBuf]) -> io::Result<()> {
        for folder in ["/run", DRIVER] {
            fs::create_dir(self.place(upper, Path::new(folder)))?;
        }
        for file in files {
            let path = Path::new(DRIVER).join(file.file_name().unwrap_or_default());
            if !self.paths.contains(&path) {
                fs::write(self.place(upper, &path), "")?;
                self.shown.push((file.canonicalize()?, path));
            }
        }
        Ok(())
    }

    /// Shows the software of this machine wherever the author has no `share`.
    fn add_system(
        &mut self,
        upper: &Path,
        system: &System,
        share: &dyn Fn(&Path) -> Share,
    ) -> io::Result<()> {
        let System { paths, links, hidden, .. } = system;
        let is_outermost = |path: &&PathBuf| {
            !path.ancestors().skip(1).any(|above| paths.iter().any(|other| other == above))
        };
        for path in
            paths.iter().filter(is_outermost).filter(|path| !is_in(path, &LOCAL)).chain(links)
        {
            self.show(upper, share, path, hidden)?;
        }
        Ok(())
    }

    /// Shows a path of this machine. A folder in which the author has something, or that has something hidden, is shown entry by
    /// entry.
    fn show(
        &mut self,
        upper: &Path,
        share: &dyn Fn(&Path) -> Share,
        path: &Path,
        hidden: &[PathBuf],
    ) -> io::Result<()> {
        let Ok(about) = path.symlink_metadata() else { return Ok(()) };
        let of_author = share(path);
        if of_author == Share::All
            || hidden.iter().any(|secret| path.starts_with(secret))
            || self.paths.iter().any(|known| known == path)
        {
            return Ok(());
        } else if of_author == Share::Passage
            || hidden.iter().any(|secret| secret.starts_with(path))
        {
            let mut entries =
                fs::read_dir(path).into_iter().flatten().flatten().filter(|_| about.is_dir());
            return entries.try_for_each(|entry| self.show(upper, share, &entry.path(), hidden));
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
