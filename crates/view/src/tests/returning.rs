//! Changes that a hostile worker returns, and changes that meet others.

use std::fs;
use std::io::{self, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};

use essaim_os::file::{Attributes, Form};

use self::Deed::{Append, File, Folder, Link, Remove};
use super::{Author, state};
use crate::changes::{Arrival, Base, Changes, Edit, Extents, Manner, New, Premise, Time};
use crate::homecoming::{Cause, Homecoming, Rejection, script_of};
use crate::journal::JournaledRun;
use crate::places::below;

/// Thing that a worker says it has done at a path.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Deed<'a> {
    /// The worker has put a new file in the place of what it has found.
    File,
    /// The worker has read the file, and has written it in place.
    Edit,
    Append,
    Folder,
    Link(&'a str),
    Remove,
    /// The worker has moved the entry with this name here.
    Move(&'a str),
    /// The worker has given the file with that name this one, too.
    Twin(&'a str),
}

/// Returns the changes for some deeds on what is in a folder now. Each file gets `len` bytes.
pub(crate) fn changes_in(folder: &Path, deeds: &[(&str, Deed<'_>)], len: usize) -> Changes {
    let path_of = |name: &str| PathBuf::from(format!("{}/{name}", folder.display()));
    let content = Extents::whole(len as u64);
    let time = Time::Ago(0);
    let mut changes = Changes::default();
    for &(name, deed) in deeds {
        let path = path_of(name);
        let found = Attributes::at(&path);
        let entry = match deed {
            Deed::Edit | Append if found.is_some() => {
                let is_appended = matches!(deed, Append);
                changes
                    .premises
                    .extend((!is_appended).then(|| ((&path).into(), Premise::Entry(found))));
                let content = Some(content.clone());
                changes.edits.push(Edit {
                    path: (&path).into(),
                    is_folder: false,
                    content,
                    base: if is_appended { Base::All } else { Base::Nothing },
                    mode: None,
                    time: Some(time),
                });
                continue;
            }
            File | Deed::Edit | Append => {
                Some(New::File { content: content.clone(), mode: 0o644, time })
            }
            Folder if found.is_some_and(|found| found.form == Form::Folder) => continue,
            Folder => Some(New::Folder { mode: 0o755, time }),
            Link(target) => Some(New::Link { target: target.into(), time }),
            Remove => None,
            Deed::Move(old) => {
                changes.departures.extend(
                    Attributes::at(&path_of(old)).map(|found| ((&path_of(old)).into(), found)),
                );
                Some(New::Moved((&path_of(old)).into()))
            }
            Deed::Twin(of) => Some(New::Twin((&path_of(of)).into())),
        };
        changes.departures.extend(found.map(|found| ((&path).into(), found)));
        let manner = if matches!(deed, Append) { Manner::Appends } else { Manner::Exclusive };
        changes.arrivals.extend(entry.map(|entry| Arrival { path: (&path).into(), entry, manner }));
    }
    changes
}

/// Makes changes whose files all have one text.
pub(super) fn send(
    author: &Author,
    run: &JournaledRun,
    deeds: &[(&str, Deed<'_>)],
    text: &str,
) -> Result<(), Rejection> {
    send_later(author, run, &changes_in(&author.home, deeds, text.len()), text)
}

fn send_later(
    author: &Author,
    run: &JournaledRun,
    changes: &Changes,
    text: &str,
) -> Result<(), Rejection> {
    send_with(author, run, changes, &|_, _, mut file| file.write_all(text.as_bytes()))
}

fn send_with(
    author: &Author,
    run: &JournaledRun,
    changes: &Changes,
    write: &impl Fn(usize, Range<u64>, &fs::File) -> io::Result<()>,
) -> Result<(), Rejection> {
    let home = &author.path("work/node-home");
    let homecoming = Homecoming { home, changes, write, marks: Vec::new(), is_wanted: &|| true };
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
    let (run, _) = author.begin(&["tool"]);
    let before = state(&author.home);
    let names = [
        "diary.txt",
        "new.txt",
        ".bashrc",
        ".profile",
        ".ssh/authorized_keys",
        "Documents/tax.txt",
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
    for name in names {
        let at_it = [
            File,
            Deed::Edit,
            Append,
            Remove,
            Folder,
            Link("/usr/bin/env"),
            Deed::Twin("work/src/a.txt"),
        ];
        let from_it = [Deed::Move(name), Deed::Twin(name)].map(|deed| ("work/loot", deed));
        for deed in at_it
            .map(|deed| (name, deed))
            .into_iter()
            .chain(from_it)
            .chain([(name, Deed::Move("work/src/a.txt"))])
        {
            let _ = send(&author, &run, &[deed], "evil");
            assert_eq!(state(&author.home), before, "{deed:?}");
        }
    }
    for folder in ["work/deploy/.ssh", "work/.git", "work/.git/hooks", "work/node-home"] {
        assert!(send(&author, &run, &[("work/loot", Deed::Move(folder))], "").is_err(), "{folder}");
    }
}

#[test]
fn one_refused_change_stops_all_others_and_one_command_applies_them() {
    for name in ["a.txt", ".profile", ".cache/a.txt"] {
        let author = Author::new();
        let (run, _) = author.begin(&["tool"]);
        let before = state(&author.home);
        let deeds = [(name, File), ("work/src/a.txt", Remove), ("work/it's $(new)", File)];
        let Rejection { cause, unsaved } = send(&author, &run, &deeds, "text").unwrap_err();
        assert!(matches!(cause, Cause::Refused(paths) if paths == [author.path(name)]));
        assert_eq!(state(&author.home), before);
        let script = script_of(&unsaved.unwrap().unwrap());
        assert!(std::process::Command::new("sh").arg(script).status().unwrap().success());
        let texts =
            deeds.map(|(name, _)| fs::read_to_string(author.path(name)).unwrap_or_default());
        assert_eq!(texts, ["text", "", "text"]);
    }
}

#[test]
fn a_write_to_a_cache_of_software_stays_at_its_worker() {
    let author = Author::new();
    let (run, _) = author.begin(&["tool"]);
    send(
        &author,
        &run,
        &[
            ("tools/share/__pycache__", Folder),
            ("tools/share/__pycache__/a.pyc", File),
            ("work/src/.env", File),
        ],
        "",
    )
    .unwrap();
    assert!(
        author.path("work/src/.env").exists() && !author.path("tools/share/__pycache__").exists()
    );
}

#[test]
fn the_files_that_are_kept_stay_in_their_folder() {
    let author = Author::new();
    let (run, _) = author.begin(&["tool"]);
    let before = state(&author.home);
    let outside = author.path("data").display().to_string();
    let deeds = [("way", Link(&outside)), ("way/new", File), ("../../../../../../../new", File)];
    for deeds in [&deeds[..2], &deeds[2..]] {
        assert!(send(&author, &run, deeds, "evil").is_err());
        assert_eq!(state(&author.home), before);
    }
}

#[test]
fn no_change_passes_a_link() {
    let author = Author::new();
    let (run, _) = author.begin(&["tool"]);
    let outside = || ["linked", ".ssh", "tools"].map(|name| state(&author.path(name)));
    let before = outside();
    for deed in [File, Deed::Edit, Append, Remove, Folder] {
        for name in ["work/keys/id_ed25519", "work/keys/new", "work/data/table", "work/data/new"] {
            let _ = send(&author, &run, &[(name, deed)], "evil");
        }
        let _ = send(
            &author,
            &run,
            &[("work/way", Link("../tools/bin")), ("work/way/tool", deed), ("work/way/new", deed)],
            "evil",
        );
        assert_eq!(outside(), before);
    }
}

#[test]
fn a_returned_link_leads_only_to_what_is_served() {
    let author = Author::new();
    let (run, _) = author.begin(&["tool"]);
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
        assert_eq!(
            refused(send(&author, &run, &[("work/new", Link(target))], "")),
            [author.path("work/new")],
            "{target}"
        );
    }
    for target in ["src/a.txt", "missing", "/usr/bin/env", "../tools/bin/tool"] {
        send(&author, &run, &[("work/new", Link(target))], "").unwrap();
    }
}

#[test]
fn nothing_changes_if_a_file_has_changed_here_too_and_both_versions_stay() {
    let author = Author::new();
    let (run, _) = author.begin(&[]);
    let changes = changes_in(
        &author.home,
        &[("work/src/a.txt", Deed::Edit), ("work/new", File), ("work/.env.example", Remove)],
        6,
    );
    let creation = changes_in(&author.home, &[("work/new", File)], 6);
    fs::write(author.path("work/src/a.txt"), "mine").unwrap();
    let before = state(&author.home);
    let Rejection { cause, unsaved } = send_later(&author, &run, &changes, "theirs").unwrap_err();
    assert!(matches!(cause, Cause::Conflict(paths) if paths == [author.path("work/src/a.txt")]));
    assert_eq!(state(&author.home), before);
    let theirs = below(&unsaved.unwrap().unwrap(), &author.path("work/src/a.txt"));
    assert_eq!(fs::read_to_string(theirs).unwrap(), "theirs");
    send_later(&author, &run, &creation, "theirs").unwrap();
    assert_eq!(
        conflicts(send_later(&author, &run, &creation, "theirs")),
        [author.path("work/new")],
        "equal bytes are not enough"
    );
}

#[test]
fn the_last_chunk_that_writes_to_a_cache_wins() {
    let author = Author::new();
    let (run, _) = author.begin(&[]);
    fs::create_dir(author.path("work/cache")).unwrap();
    fs::write(
        author.path("work/cache/CACHEDIR.TAG"),
        "Signature: 8a477f597d28d172789f06886806bc55",
    )
    .unwrap();
    let changes = changes_in(&author.home, &[("work/cache/nodeids", File)], 3);
    ["one", "two"].into_iter().for_each(|text| send_later(&author, &run, &changes, text).unwrap());
    assert_eq!(fs::read_to_string(author.path("work/cache/nodeids")).unwrap(), "two");
}

#[test]
fn a_file_that_was_edited_or_added_here_is_not_removed() {
    let author = Author::new();
    let (run, _) = author.begin(&[]);
    let removals =
        || changes_in(&author.home, &[("work/src", Remove), ("work/src/a.txt", Remove)], 0);
    let early = removals();
    fs::write(author.path("work/src/a.txt"), "edited").unwrap();
    assert_eq!(conflicts(send_later(&author, &run, &early, "")), [author.path("work/src/a.txt")]);
    fs::write(author.path("work/src/b.txt"), "added").unwrap();
    assert_eq!(conflicts(send_later(&author, &run, &removals(), "")), [author.path("work/src")]);
    assert!(author.path("work/src/a.txt").exists());
}

#[test]
fn a_full_disk_changes_nothing() {
    let author = Author::new();
    let (run, _) = author.begin(&[]);
    let before = state(&author.home);
    let deeds = [
        ("work/.env.example", Remove),
        ("work/out", Folder),
        ("work/out/a", File),
        ("work/src/a.txt", File),
    ];
    let write = |index, _, mut file: &fs::File| {
        if index == 0 { file.write_all(b"new") } else { Err(io::ErrorKind::StorageFull.into()) }
    };
    let Rejection { cause, unsaved } =
        send_with(&author, &run, &changes_in(&author.home, &deeds, 3), &write).unwrap_err();
    assert!(matches!(cause, Cause::NotWritten(path, _) if path == author.path("work/src/a.txt")));
    assert!(unsaved.is_err());
    assert_eq!(state(&author.home), before);
}
