//! Commands that are killed while the changes of a chunk come home.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::fs;
use std::io::Write;
use std::path::PathBuf;

use tempfile::TempDir;

use super::{Cause, Homecoming, Mark, complete_interrupted, rights};
use crate::scope::{Role, Scope};
use crate::tests::returning::{Deed, changes_in};
use crate::tests::state;

/// Changes of every kind. Each file gets the text `new`.
const CHANGES: [(&str, Deed<'_>); 13] = [
    ("edited", Deed::Edit),
    ("file", Deed::Folder),
    ("file/inner", Deed::File),
    ("folder", Deed::File),
    ("folder/inner", Deed::Remove),
    ("log", Deed::Append),
    ("new", Deed::Folder),
    ("new/log", Deed::Append),
    ("new/moved", Deed::Move("moved")),
    ("new/twin", Deed::Twin("new/moved")),
    ("renamed", Deed::Move("tree")),
    ("replaced", Deed::File),
    ("twin", Deed::Remove),
];

/// Project with a home folder beside it.
struct Desk {
    _folder: TempDir,
    work: PathBuf,
    home: PathBuf,
}

impl Desk {
    /// Begins the changes, and stops after a number of actions. Returns `None` if there are not as many.
    fn killed_after(actions: usize) -> Option<Desk> {
        let folder = tempfile::tempdir().unwrap();
        let [work, home] =
            ["work", "home"].map(|name| folder.path().canonicalize().unwrap().join(name));
        ["folder", "tree"].iter().for_each(|name| fs::create_dir_all(work.join(name)).unwrap());
        for name in [
            "edited",
            "file",
            "folder/inner",
            "log",
            "moved",
            "receipt.draft",
            "replaced",
            "tree/leaf",
        ] {
            fs::write(work.join(name), "old").unwrap();
        }
        fs::hard_link(work.join("moved"), work.join("twin")).unwrap();
        let changes = &changes_in(&work, &CHANGES, 3);
        let mut scope = Scope::new("/nonexistent".into());
        scope.add(((&work).into(), Role::Project));
        let [draft, receipt] = ["receipt.draft", "receipt"].map(|name| (&work.join(name)).into());
        let marks = vec![Mark::Renamed(draft, receipt)];
        let write = &|_, _, mut file: &fs::File| file.write_all(b"new");
        let homecoming = Homecoming { home: &home, changes, write, marks, is_wanted: &|| true };
        let (mut note, _) =
            homecoming.commit(&scope, &rights::allowed(&scope, changes).unwrap()).unwrap();
        let mut begun = 0..;
        let has_as_many = note.complete(&home, true, || begun.next() < Some(actions)).is_err();
        has_as_many.then_some(Desk { _folder: folder, work, home })
    }

    fn files(&self) -> Vec<String> {
        let line = |(path, text): (PathBuf, String)| {
            format!("{} {text}", path.strip_prefix(&self.work).unwrap().display())
        };
        state(&self.work).into_iter().map(line).collect()
    }
}

const COMPLETE: [&str; 13] = [
    "edited new",
    "file ",
    "file/inner new",
    "folder new",
    "log oldnew",
    "new ",
    "new/log new",
    "new/moved old",
    "new/twin old",
    "receipt old",
    "renamed ",
    "renamed/leaf old",
    "replaced new",
];

#[test]
fn the_next_command_completes_the_changes_wherever_one_was_killed() {
    let desks: Vec<Desk> = (0..).map_while(Desk::killed_after).collect();
    assert!(desks.len() >= CHANGES.len());
    for desk in desks {
        assert!(!desk.work.join("receipt").exists());
        for _ in 0..2 {
            complete_interrupted(&desk.home).unwrap();
            assert_eq!(desk.files(), COMPLETE);
        }
    }
}

#[test]
fn an_append_is_made_once_however_far_it_has_come() {
    for (left, whole) in
        [("oldn", "oldnew"), ("oldnew", "oldnew"), ("oldnew!", "oldnew!"), ("old!", "old!new")]
    {
        let desk = Desk::killed_after(0).unwrap();
        fs::write(desk.work.join("log"), left).unwrap();
        complete_interrupted(&desk.home).unwrap();
        assert_eq!(fs::read_to_string(desk.work.join("log")).unwrap(), whole);
    }
}

#[test]
fn what_the_user_has_done_since_the_kill_stays() {
    let desk = Desk::killed_after(0).unwrap();
    fs::write(desk.work.join("edited"), "mine").unwrap();
    let rejection = complete_interrupted(&desk.home).unwrap_err();
    assert!(
        matches!(rejection.cause, Cause::Conflict(paths) if paths == [desk.work.join("edited")])
    );
    let unsaved = crate::places::below(&rejection.unsaved.unwrap().unwrap(), &desk.work);
    let files = [desk.work.join("edited"), desk.work.join("moved"), unsaved.join("edited")];
    assert_eq!(files.map(|file| fs::read_to_string(file).unwrap()), ["mine", "old", "new"]);
    complete_interrupted(&desk.home).unwrap();

    let desk = Desk::killed_after(0).unwrap();
    let is_draft = |path: &PathBuf| path.file_name().unwrap().to_string_lossy().starts_with('.');
    state(&desk.work)
        .into_keys()
        .filter(is_draft)
        .for_each(|draft| fs::remove_file(draft).unwrap());
    assert!(complete_interrupted(&desk.home).is_err());
    assert!(desk.work.join("moved").exists() && !desk.work.join("receipt").exists());
}
