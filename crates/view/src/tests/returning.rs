//! Changes that a hostile worker returns, and changes that meet others.

use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;

use essaim_os::file::Attributes;

use super::{Author, state};
use crate::changes::{Change, Changes, Left, Time};
use crate::homecoming::{Cause, Homecoming, Rejection};
use crate::journal::JournaledRun;
use crate::places::below;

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

/// Makes changes whose files all have one text.
fn send(
    author: &Author,
    run: &mut JournaledRun,
    changes: Vec<Change>,
    text: &str,
) -> Result<(), Rejection> {
    send_with(author, run, changes, &|_, mut file| file.write_all(text.as_bytes()))
}

fn send_with(
    author: &Author,
    run: &mut JournaledRun,
    changes: Vec<Change>,
    write: &dyn Fn(usize, &fs::File) -> io::Result<()>,
) -> Result<(), Rejection> {
    let changes = &Changes { changes, unsent: Vec::new() };
    let home = &author.path("work/node-home");
    let homecoming = Homecoming { home, changes, write, marks: Vec::new() };
    homecoming.in_run(run).map_err(|cause| homecoming.reject(cause))
}

/// Returns the paths because of which changes were refused.
fn refused(sent: Result<(), Rejection>) -> Vec<PathBuf> {
    match sent.unwrap_err().cause {
        Cause::Refused(paths) => paths,
        other => panic!("{other:?}"),
    }
}

fn conflicts(sent: Result<(), Rejection>) -> Vec<PathBuf> {
    match sent.unwrap_err().cause {
        Cause::Conflict(paths) => paths,
        other => panic!("{other:?}"),
    }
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
            let _ = send(&author, &mut run, vec![change(&author, name, after.clone())], "evil");
            assert_eq!(state(&author.home), before, "{name}, {after:?}");
        }
    }
}

#[test]
fn one_refused_change_stops_all_others_and_their_files_are_kept() {
    let author = Author::new();
    let (mut run, _) = author.begin(&["tool"]);
    let before = state(&author.home);
    let modified = Attributes::at(&author.path("work/src/a.txt")).unwrap().modified;
    let moved = Some(Left::File { mode: 0o600, time: Time::Set(modified) });
    for (name, after) in
        [("a.txt", FILE), (".profile", FILE), (".cache/a.txt", FILE), (".cache/of/a.txt", moved)]
    {
        let changes = vec![
            change(&author, name, after),
            change(&author, "work/src/a.txt", None),
            change(&author, "work/new", FILE),
        ];
        let Rejection { cause, unsaved } = send(&author, &mut run, changes, "text").unwrap_err();
        assert!(matches!(cause, Cause::Refused(paths) if paths == [author.path(name)]));
        assert_eq!(state(&author.home), before);
        let unsaved = below(&unsaved.unwrap().unwrap(), &author.home);
        assert_eq!(
            [name, "work/new"].map(|name| fs::read(unsaved.join(name)).unwrap()),
            [b"text"; 2]
        );
    }
    let harmless = [(".cache/of/font", FILE), (".config", FOLDER), ("work/src/.env", FILE)];
    send(&author, &mut run, harmless.map(|(name, after)| change(&author, name, after)).into(), "")
        .unwrap();
    assert!(author.path("work/src/.env").exists() && !author.path(".cache/of").exists());
}

#[test]
fn the_files_that_are_kept_stay_in_their_folder() {
    let author = Author::new();
    let (mut run, _) = author.begin(&["tool"]);
    let before = state(&author.home);
    let outside = author.path("data").display().to_string();
    let changes = [("way", link(&outside)), ("way/new", FILE), ("../../../../../../../new", FILE)];
    for changes in [&changes[..2], &changes[2..]] {
        let changes = changes.iter().map(|(name, after)| change(&author, name, after.clone()));
        assert!(send(&author, &mut run, changes.collect(), "evil").is_err());
        assert_eq!(state(&author.home), before);
    }
}

#[test]
fn no_change_passes_a_link() {
    let author = Author::new();
    let (mut run, _) = author.begin(&["tool"]);
    let outside = || ["data", ".ssh", "tools"].map(|name| state(&author.path(name)));
    let before = outside();
    for after in [FILE, None, FOLDER] {
        for name in ["work/keys/id_ed25519", "work/keys/new", "work/data/ref.fa", "work/data/new"] {
            let _ = send(&author, &mut run, vec![change(&author, name, after.clone())], "evil");
        }
        let planted = change(&author, "work/way", link("../tools/bin"));
        let behind = Change {
            before: Attributes::at(&author.path("tools/bin/tool")),
            ..change(&author, "work/way/tool", after.clone())
        };
        let _ = send(
            &author,
            &mut run,
            vec![planted, behind, change(&author, "work/way/new", after)],
            "evil",
        );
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
        let sent = send(&author, &mut run, vec![change(&author, "work/new", link(target))], "");
        assert_eq!(refused(sent), [author.path("work/new")], "{target}");
    }
    for target in ["src/a.txt", "missing", "/usr/bin/env", "../tools/bin/tool"] {
        send(&author, &mut run, vec![change(&author, "work/new", link(target))], "").unwrap();
    }
}

#[test]
fn nothing_changes_if_a_file_has_changed_here_too_and_both_versions_stay() {
    let author = Author::new();
    let (mut run, _) = author.begin(&[]);
    let changes = vec![
        change(&author, "work/src/a.txt", FILE),
        change(&author, "work/new", FILE),
        change(&author, "work/lab.txt", None),
    ];
    fs::write(author.path("work/src/a.txt"), "mine").unwrap();
    let before = state(&author.home);
    let Rejection { cause, unsaved } =
        send(&author, &mut run, changes.clone(), "theirs").unwrap_err();
    assert!(matches!(cause, Cause::Conflict(paths) if paths == [author.path("work/src/a.txt")]));
    assert_eq!(state(&author.home), before);
    let theirs = below(&unsaved.unwrap().unwrap(), &author.path("work/src/a.txt"));
    assert_eq!(fs::read_to_string(theirs).unwrap(), "theirs");
    for _two_chunks_agree in 0..2 {
        send(&author, &mut run, changes[1..2].into(), "theirs").unwrap();
    }
    assert_eq!(
        conflicts(send(&author, &mut run, changes[1..2].into(), "third")),
        [author.path("work/new")]
    );
}

#[test]
fn the_last_chunk_that_writes_to_a_cache_of_python_wins() {
    let author = Author::new();
    let (mut run, _) = author.begin(&[]);
    fs::create_dir(author.path("work/.pytest_cache")).unwrap();
    let changes = vec![change(&author, "work/.pytest_cache/nodeids", FILE)];
    for text in ["first", "last"] {
        send(&author, &mut run, changes.clone(), text).unwrap();
    }
    assert_eq!(fs::read_to_string(author.path("work/.pytest_cache/nodeids")).unwrap(), "last");
}

#[test]
fn a_file_that_was_edited_or_added_here_is_not_removed() {
    let author = Author::new();
    let (mut run, _) = author.begin(&[]);
    let removals =
        || vec![change(&author, "work/src", None), change(&author, "work/src/a.txt", None)];
    let early = removals();
    fs::write(author.path("work/src/a.txt"), "edited").unwrap();
    assert_eq!(conflicts(send(&author, &mut run, early, "")), [author.path("work/src/a.txt")]);
    fs::write(author.path("work/src/b.txt"), "added").unwrap();
    assert_eq!(conflicts(send(&author, &mut run, removals(), "")), [author.path("work/src")]);
    assert!(author.path("work/src/a.txt").exists());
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
    let changes = changes.map(|(name, after)| change(&author, name, after)).into();
    let write = |index, mut file: &fs::File| {
        if index == 0 { file.write_all(b"new") } else { Err(io::ErrorKind::StorageFull.into()) }
    };
    let Rejection { cause, unsaved } = send_with(&author, &mut run, changes, &write).unwrap_err();
    assert!(matches!(cause, Cause::NotWritten(path, _) if path == author.path("work/src/a.txt")));
    assert!(unsaved.is_err());
    assert_eq!(state(&author.home), before);
}
