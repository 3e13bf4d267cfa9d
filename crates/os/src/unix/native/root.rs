//! Root folder of a program's own. It has only what the program may read, so most paths are free. The program can
//! add links there, which lead the absolute paths of its author into its working folder.

use std::collections::BTreeSet;
use std::os::unix::fs::{chroot, symlink};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use rustix::mount::{
    MountFlags, MountPropagationFlags, UnmountFlags, mount, mount_bind_recursive, mount_change,
    mount_move, unmount,
};

use super::hand_over;
use crate::common::Rules;

/// File by which programs recognize such a root.
const MARK: &str = ".essaim-root";

/// Gives this process such a root, and returns false if the system refuses that. The process must have mounts of its own,
/// among them `mounted`.
pub(super) fn enter(rules: &Rules, mounted: &[PathBuf]) -> bool {
    let root = rules.temporary.with_file_name("root");
    let enter = || {
        make(&root, rules, mounted)?;
        env::set_current_dir(&root)?;
        // Below the keeper's folder, Landlock would let programs read all of it.
        mount_move(".", "/")?;
        chroot(".")
    };
    enter().inspect_err(|_| _ = unmount(&root, UnmountFlags::DETACH)).is_ok()
}

fn make(root: &Path, rules: &Rules, mounted: &[PathBuf]) -> io::Result<()> {
    fs::create_dir(root)?;
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    mount("tmpfs", root, "tmpfs", flags, c"size=1m,nr_inodes=4k")?;
    // The new root lies in the keeper's folder, so binding that folder would copy the root into itself.
    mount_change(root, MountPropagationFlags::UNBINDABLE)?;
    let inside = |path: &Path| root.join(path.strip_prefix("/").unwrap_or(path));
    // Links of the system lead through /run.
    let system = ["/dev", "/run"].map(Path::new);
    let named = rules.read.iter().chain(mounted).chain([&rules.folder, &rules.work]);
    let named: BTreeSet<_> =
        named.map(PathBuf::as_path).chain(system).filter(|path| path.exists()).collect();
    let is_outermost = |path: &&&Path| !path.ancestors().skip(1).any(|above| named.contains(above));
    let shown: Vec<_> = named.iter().filter(is_outermost).collect();
    for folder in shown.iter().flat_map(|path| path.ancestors().skip(1)).collect::<BTreeSet<_>>() {
        fs::create_dir_all(inside(folder))?;
        // Such as /bin, which leads to /usr/bin.
        for link in fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()) {
            let is_shown = |real: &PathBuf| named.iter().any(|path| real.starts_with(path));
            let target = link.is_symlink().then(|| link.canonicalize().ok().filter(is_shown));
            target.flatten().map_or(Ok(()), |target| symlink(target, inside(&link)))?;
        }
    }
    fs::write(root.join(MARK), "")?;
    hand_over(root)?;
    for path in shown {
        if path.is_dir() {
            fs::create_dir(inside(path))?;
        } else {
            fs::write(inside(path), "")?;
        }
        mount_bind_recursive(*path, inside(path))?;
    }
    Ok(())
}
