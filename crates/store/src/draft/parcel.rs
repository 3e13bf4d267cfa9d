//! Handover of a draft from a client to the node that runs in the draft's home.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Write};
use std::mem::take;
use std::path::{Path, PathBuf};
use std::time::Duration;

use essaim_os::file::{identify, is_of_this_process, try_lock};
use serde::{Deserialize, Serialize};

use super::{Contents, Draft};
use crate::inputs::{Files, PAGES};
use crate::{Home, saved_job};

/// Age from which a draft that no process has locked counts as abandoned.
const ABANDONED: Duration = Duration::from_secs(60);

/// Parts of a complete draft that are not in its folder.
#[derive(Debug, Serialize, Deserialize)]
pub struct DraftParcel {
    /// Name of the draft's folder.
    dir: OsString,
    /// Path of each file, with its identity as the client sees it.
    files: Vec<(OsString, Option<(u64, u64)>)>,
    contents: Contents,
}

/// Returns numbers by which two processes notice that one path leads them to different files.
fn identity(path: &Path) -> Option<(u64, u64)> {
    if !path.is_absolute() {
        return None;
    }
    let (id, _) = identify(path).ok()?;
    Some((id.disk, id.number))
}

impl Draft {
    /// Completes the draft for [`Draft::of_parcel`]. It is of no other use afterwards.
    pub fn parcel(&mut self) -> io::Result<DraftParcel> {
        self.pages()?;
        self.pages.flush()?;
        let describe = |path: PathBuf| {
            let is_own = is_of_this_process(&path);
            let path = if is_own { fs::canonicalize(&path).unwrap_or(path) } else { path };
            let identity = identity(&path);
            (path.into(), identity)
        };
        Ok(DraftParcel {
            dir: self.dir.path().file_name().unwrap_or_default().into(),
            files: self.files.paths().into_iter().map(describe).collect(),
            contents: take(&mut self.contents),
        })
    }

    /// Takes over a client's draft. Fails if this process does not see the client's input files.
    pub fn of_parcel(home: &Home, parcel: DraftParcel) -> io::Result<Draft> {
        let DraftParcel { dir, files, contents } = parcel;
        if let Some((path, _)) = files.iter().find(|(path, id)| identity(path.as_ref()) != *id) {
            let path = Path::new(path).display();
            return Err(io::Error::other(format!("your running essaim does not find {path}")));
        }
        let draft = Draft::with_files(home.dir(), Some(&home.jobs_dir().join(dir)))?;
        let paths = files.into_iter().map(|(path, _)| path.into()).collect();
        let files = Files::of(draft.dir.path().to_owned(), paths);
        Ok(Draft { files, contents, ..draft })
    }

    /// Keeps the draft in a folder from being swept while the returned file is open, although its client has died.
    pub fn protect(folder: &Path) -> Option<File> {
        let pages = File::open(folder.join(PAGES)).ok()?;
        // The system may release the client's lock a moment after it has closed its connection.
        for _ in 0..100 {
            if try_lock(&pages).is_ok() {
                break;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        Some(pages)
    }

    /// Deletes the drafts of clients that have died.
    pub fn sweep(home: &Home) {
        for entry in fs::read_dir(home.jobs_dir()).into_iter().flatten().flatten() {
            let age = || entry.metadata().ok()?.modified().ok()?.elapsed().ok();
            if entry.file_name().to_string_lossy().starts_with(saved_job::DRAFT)
                && age().is_some_and(|age| age > ABANDONED)
                && File::open(entry.path().join(PAGES)).is_ok_and(|pages| try_lock(&pages).is_ok())
            {
                // The folder is deleted in any case when the home is opened again.
                let _ = fs::remove_dir_all(entry.path());
            }
        }
    }
}
