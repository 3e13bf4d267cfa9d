//! Changes that a hostile worker returns, and changes that meet others.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use essaim_os::file::Attributes;

use super::Author;
use crate::changes::{Change, Changes, Left, Time};
use crate::homecoming::{Outcome, bring};
use crate::journal::Run;

const FILE: Option<Left> = Some(Left::File { mode: 0o644, time: Time::Ago(0) });
const FOLDER: Option<Left> = Some(Left::Folder { mode: 0o755, time: Time::Ago(0) });

fn link(target: &str) -> Option<Left> {
    Some(Left::Link(target.into()))
}

/// Returns a change of what is at a path now.
fn change(author: &Author, name: &str, after: Option<Left>) -> Change {
    let path = author.path(name);
    Change { before: Attributes::at(&path), path: (&path).into(), after }
}

fn send(run: &mut Run, changes: Vec<Change>, text: &str) -> Outcome {
    bring(run, &Changes { changes, unsent: Vec::new() }, &|_, mut file| {
        file.write_all(text.as_bytes())
    })
    .unwrap()
}

/// Returns all entries below a folder, with their contents, except the node's own.
fn state(folder: &Path) -> BTreeMap<PathBuf, String> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_symlink() {
            all.insert(path.clone(), format!("{:?}", fs::read_link(path)));
        } else if !path.is_dir() {
            all.insert(path.clone(), fs::read_to_string(path).unwrap());
        } else if !path.ends_with("views") {
            all.extend(state(&path));
            all.insert(path, String::new());
        }
    }
    all
}

#[test]
fn a_worker_changes_nothing_outside_the_project() {
    let author = Author::new();
    let (mut run, _) = author.begin(&["tool"]);
    let before = state(&author.home);
    let names = [
        "diary.txt",
        "new.txt",
        ".bashrc",
        ".profile",
        ".ssh/authorized_keys",
        "tools/bin/tool",
        "work/../diary.txt",
        "work/src/../../new.txt",
        "work/.env",
        "work/.git/config",
        "work/.git/hooks/pre-commit",
        "work/.git/hooks/new",
        "work/node-home/notes",
        "work/deploy/.ssh/config",
        ".cache/huggingface/hub/model",
    ];
    for after in [FILE, None, FOLDER, link("/usr/bin/env")] {
        for name in names {
            send(&mut run, vec![change(&author, name, after.clone())], "evil");
            assert_eq!(state(&author.home), before, "{name}, {after:?}");
        }
    }
    assert_eq!(
        send(&mut run, vec![change(&author, "diary.txt", FILE)], "evil").refused,
        [author.path("diary.txt")]
    );
}

#[test]
fn no_change_passes_a_link() {
    let author = Author::new();
    let (mut run, _) = author.begin(&["tool"]);
    let outside = || ["data", ".ssh", "tools"].map(|name| state(&author.path(name)));
    let before = outside();
    for after in [FILE, None, FOLDER] {
        for name in ["work/keys/id_ed25519", "work/keys/new", "work/data/ref.fa", "work/data/new"] {
            send(&mut run, vec![change(&author, name, after.clone())], "evil");
        }
        let planted = change(&author, "work/way", link("../tools/bin"));
        let behind = Change {
            before: Attributes::at(&author.path("tools/bin/tool")),
            ..change(&author, "work/way/tool", after.clone())
        };
        send(&mut run, vec![planted, behind, change(&author, "work/way/new", after)], "evil");
        fs::remove_file(author.path("work/way")).unwrap();
        assert_eq!(outside(), before);
    }
}

#[test]
fn a_returned_link_leads_only_to_what_is_served() {
    let author = Author::new();
    let (mut run, _) = author.begin(&["tool"]);
    for target in [
        "../.ssh/id_ed25519",
        "../.bashrc",
        "../diary.txt",
        "..",
        "keys",
        ".env",
        "later/../diary.txt",
        "/",
    ] {
        let outcome = send(&mut run, vec![change(&author, "work/new", link(target))], "");
        assert_eq!(outcome.refused, [author.path("work/new")], "{target}");
    }
    for target in ["src/a.txt", "missing", "/usr/bin/env", "../tools/bin/tool"] {
        assert_eq!(
            send(&mut run, vec![change(&author, "work/new", link(target))], ""),
            Outcome::default(),
            "{target}"
        );
    }
}

#[test]
fn both_versions_stay_if_a_file_has_changed_here_too() {
    let author = Author::new();
    let (mut run, _) = author.begin(&[]);
    let read = |name| fs::read_to_string(author.path(name)).unwrap();
    let changes = vec![
        change(&author, "work/src/a.txt", FILE),
        change(&author, "work/new", FILE),
        change(&author, "work/lab.txt", None),
    ];
    fs::write(author.path("work/src/a.txt"), "mine").unwrap();
    let other = author.path("work/src/a.txt.essaim-conflict-1");
    assert_eq!(
        send(&mut run, changes.clone(), "theirs").conflicts,
        [(author.path("work/src/a.txt"), Some(other))]
    );
    assert_eq!(
        ["work/src/a.txt", "work/src/a.txt.essaim-conflict-1", "work/new"].map(read),
        ["mine", "theirs", "theirs"]
    );
    assert!(author.path("work/lab.txt").exists(), "nothing is removed");
    assert_eq!(
        send(&mut run, changes[1..2].into(), "theirs"),
        Outcome::default(),
        "two chunks agree"
    );
    assert_eq!(send(&mut run, changes[1..2].into(), "third").conflicts.len(), 1);
    assert_eq!(["work/new", "work/new.essaim-conflict-1"].map(read), ["theirs", "third"]);
}

#[test]
fn a_file_that_was_edited_or_added_here_is_not_removed() {
    let author = Author::new();
    let (mut run, _) = author.begin(&[]);
    let removals =
        || vec![change(&author, "work/src", None), change(&author, "work/src/a.txt", None)];
    let early = removals();
    fs::write(author.path("work/src/a.txt"), "edited").unwrap();
    assert_eq!(send(&mut run, early, "").conflicts, [(author.path("work/src/a.txt"), None)]);
    fs::write(author.path("work/src/b.txt"), "added").unwrap();
    assert_eq!(send(&mut run, removals(), "").conflicts, [(author.path("work/src"), None)]);
    assert!(author.path("work/src/b.txt").exists());
}

#[test]
fn a_full_disk_changes_nothing() {
    let author = Author::new();
    let (mut run, _) = author.begin(&[]);
    let before = state(&author.home);
    let changes = [
        ("work/lab.txt", None),
        ("work/out", FOLDER),
        ("work/out/a", FILE),
        ("work/src/a.txt", FILE),
    ];
    let changes = Changes {
        changes: changes.map(|(name, after)| change(&author, name, after)).into(),
        unsent: Vec::new(),
    };
    let write = |index, mut file: &fs::File| {
        if index == 0 { file.write_all(b"new") } else { Err(io::ErrorKind::StorageFull.into()) }
    };
    assert_eq!(bring(&mut run, &changes, &write).unwrap_err().path, author.path("work/src/a.txt"));
    assert_eq!(state(&author.home), before);
}
