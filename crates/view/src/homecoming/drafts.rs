//! New files that lie beside their places until they get their names. A locked note in the home folder says where they are,
//! and in the end has the plan for them. So a later command can remove or complete the work of one that was killed.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use essaim_jobs::encode;
use essaim_os::file::{bytes_of_name, name_of_bytes, try_lock};
use essaim_os::private;
use tempfile::Builder;

use super::Cause;
use super::actions::Plan;
use crate::log::FOLDER;
use crate::places::DRAFT;

/// Folder with the notes, in that of the journals.
const NOTES: &str = "drafts";
/// Maximum time for which the changes of one command wait for those of others.
const PATIENCE: Duration = Duration::from_secs(60);

/// Note on the drafts of one list of changes. It has their folders, each before a zero byte. A further zero byte and the
/// plan may follow, and then a byte for each action that has begun. Dropping a note removes it with the drafts that are left.
#[derive(Debug)]
pub(super) struct Note {
    path: PathBuf,
    /// The note's file, with its lock.
    file: File,
    folders: HashSet<PathBuf>,
    drafts: Vec<PathBuf>,
    /// Number of the places for parked entries.
    parkings: usize,
    /// Plan that is not complete, with the number of the actions that have begun.
    plan: Option<(Plan, usize)>,
}

impl Note {
    pub(super) fn new(home: &Path) -> io::Result<Note> {
        let notes = home.join(FOLDER).join(NOTES);
        private::new_folder(&notes)?;
        let (file, path) = Builder::new().prefix("").tempfile_in(notes)?.keep()?;
        // Some disks have no locks, and no note counts as abandoned there.
        let _ = try_lock(&file);
        Ok(Note {
            path,
            file,
            folders: HashSet::new(),
            drafts: Vec::new(),
            parkings: 0,
            plan: None,
        })
    }

    /// Returns the notes of the commands that have ended without removing them.
    pub(super) fn abandoned(home: &Path) -> impl Iterator<Item = Note> {
        entries(&home.join(FOLDER).join(NOTES)).filter_map(Note::take_over)
    }

    fn take_over(path: PathBuf) -> Option<Note> {
        let file = File::options().append(true).open(&path).ok()?;
        // A note gets its lock before its first folder.
        if file.metadata().ok()?.len() == 0 || try_lock(&file).is_err() {
            return None;
        }
        // Its command may have removed it meanwhile.
        let bytes = fs::read(&path).ok()?;
        let end = bytes.windows(2).position(|pair| pair == b"\0\0");
        let (folders, plan) = bytes.split_at(end.map_or(bytes.len(), |end| end + 2));
        let folders = folders.split(|byte| *byte == 0).filter(|name| !name.is_empty());
        let prefix = prefix_of(&path);
        let is_draft = |path: &PathBuf| {
            path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(&prefix))
        };
        let all = folders.flat_map(|name| entries(name_of_bytes(name).as_ref()));
        let drafts = all.filter(is_draft).collect();
        // A part of a plan is none.
        let plan = postcard::take_from_bytes(plan).ok().map(|(plan, begun)| (plan, begun.len()));
        Some(Note { path, file, folders: HashSet::new(), drafts, parkings: 0, plan })
    }

    /// Returns the path for a further draft in a folder.
    pub(super) fn draft_in(&mut self, folder: &Path) -> io::Result<PathBuf> {
        if self.folders.insert(folder.to_owned()) {
            self.file.write_all(&[bytes_of_name(folder.as_os_str()), b"\0"].concat())?;
        }
        let draft = folder.join(format!("{}{}", prefix_of(&self.path), self.drafts.len()));
        self.drafts.push(draft.clone());
        Ok(draft)
    }

    /// Returns the path for a further parked entry in a folder. That is the user's, and does not go with the drafts.
    pub(super) fn parking_in(&mut self, folder: &Path) -> PathBuf {
        self.parkings += 1;
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        folder.join(format!("{DRAFT}parked-{name}-{}", self.parkings))
    }

    /// Adds the plan. From then on, its changes are made even if this process is killed.
    pub(super) fn commit(&mut self, plan: Plan) -> io::Result<()> {
        let gap: &[u8] = if self.folders.is_empty() { b"\0\0" } else { b"\0" };
        self.file.write_all(&[gap, &encode(&plan)].concat())?;
        self.plan = Some((plan, 0));
        Ok(())
    }

    pub(super) fn plan(&self) -> Option<&Plan> {
        self.plan.as_ref().map(|(plan, _)| plan)
    }

    /// Carries out the plan, if there is one. It `is_fresh` unless a killed process has left it. `goes_on` is asked before each
    /// action. After an error, the note stays on the disk.
    pub(super) fn complete(
        &mut self,
        home: &Path,
        is_fresh: bool,
        mut goes_on: impl FnMut() -> bool,
    ) -> Result<(), Cause> {
        if let Some((plan, begun)) = &self.plan {
            let begin = || {
                if goes_on() {
                    (&self.file).write_all(&[0])
                } else {
                    Err(io::ErrorKind::Interrupted.into())
                }
            };
            plan.carry_out(home, (!is_fresh).then_some(*begun), begin)?;
        }
        self.give_up();
        Ok(())
    }

    /// Lets the note of a killed command go, with its drafts.
    pub(super) fn give_up(&mut self) {
        self.plan = None;
    }
}

impl Drop for Note {
    fn drop(&mut self) {
        if self.plan.is_some() {
            return;
        }
        for path in self.drafts.iter().chain([&self.path]) {
            // Most drafts have got their names.
            let _ = fs::remove_file(path);
        }
    }
}

fn prefix_of(note: &Path) -> String {
    format!("{DRAFT}{}-", note.file_name().unwrap_or_default().to_string_lossy())
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Waits until no other command of a home makes changes. The turn ends when the file is dropped.
pub(super) fn wait_for_turn(home: &Path) -> io::Result<File> {
    let path = home.join(FOLDER).join("turn");
    private::new_folder(&home.join(FOLDER))?;
    let lock = private::options().create(true).truncate(false).open(path)?;
    let began = Instant::now();
    // The other command may have been stopped, and some disks have no locks.
    while matches!(try_lock(&lock), Err(fs::TryLockError::WouldBlock)) && began.elapsed() < PATIENCE
    {
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(lock)
}
