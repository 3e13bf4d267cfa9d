//! Graphics cards that a program does not get. ROCm opens all cards, and skips those that answer EPERM, as under a control
//! group. It gives up if one answers EACCES, as under Landlock.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use super::call::Call;
use super::{Deputy, path_of};

/// Devices of the program that runs at the moment.
#[derive(Clone, Debug, Default)]
pub(in super::super) struct Granted(Arc<Mutex<Vec<PathBuf>>>);

impl Granted {
    pub(in super::super) fn set(&self, devices: &[PathBuf]) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = devices.to_vec();
    }

    fn contains(&self, file: &Path) -> bool {
        let identity = |path: &Path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
        let devices = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        devices.iter().any(|device| identity(device) == identity(file))
    }
}

/// True if a path, which begins at the program's open `folder`, names the render node of a card that the program does
/// not get. The answer only chooses the error: Landlock refuses such a card in any case.
pub(super) fn is_withheld(deputy: &Deputy, call: &Call, folder: i32, path: &[u8]) -> bool {
    let name = path.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
    name.starts_with(b"renderD")
        && call.find(folder, path, true).is_ok_and(|file| {
            let real = fs::read_link(path_of(&file)).unwrap_or_default();
            real.parent().is_some_and(|folder| folder.ends_with("dev/dri"))
                && !deputy.allowed.iter().any(|allowed| real.starts_with(allowed))
                && !deputy.granted.contains(path_of(&file).as_ref())
        })
}
