//! Questions of a hostile worker.

use std::fs;
use std::path::PathBuf;

use essaim_os::file::{Attributes, set_mode};

use super::{Author, ask, read};
use crate::scope::{Access, Judge, Scope};
use crate::source::Source;
use crate::wire::{Fact, Offer, Piece, Question, Refusal, Use, Uses};

const USUAL: [&str; 7] = [
    "work/.git/config",
    "work/.git/hooks/pre-commit",
    "work/src/a.txt",
    "work/.env.example",
    ".cache/huggingface/hub/model",
    "tools/bin/tool",
    "tools/share/table",
];

pub(super) fn beyond_usual(author: &Author, source: &Source) -> Vec<&'static str> {
    author.readable(source).into_iter().filter(|name| !USUAL.contains(name)).collect()
}

pub(super) fn is_seen(source: &Source, path: &std::path::Path) -> bool {
    ask(source, &Question::Look(path.into()))
        .is_ok_and(|facts| matches!(facts.0[0], Fact::Entry(_, Some(_))))
}

#[test]
fn a_worker_gets_the_project_and_the_software_and_no_secret() {
    let author = Author::new();
    let (run, source) = author.begin(&["tool"]);
    assert_eq!(author.readable(&source), USUAL);
    assert!(!run.setting.variables.iter().any(|(name, _)| name.0 == "API_TOKEN"));
    for name in [
        ".ssh",
        ".bashrc",
        "diary.txt",
        "data",
        ".cache/huggingface/token",
        "work/deploy/.ssh/config",
    ] {
        assert!(!is_seen(&source, &author.path(name)), "{name}");
    }
    for folder in ["", "Documents", "work/deploy/.ssh"] {
        let folder = PathBuf::from_iter(author.path(folder).components());
        assert_eq!(ask(&source, &Question::List((&folder).into())), Err(Refusal::Withheld));
    }
    assert!(
        is_seen(&source, &author.path("work/.env")),
        "a secret in a served folder shows its name"
    );
}

#[test]
fn a_link_of_the_project_leads_to_a_served_folder_once_a_chunk_has_met_it() {
    let author = Author::new();
    let (_, source) = author.begin(&["tool"]);
    assert!(
        is_seen(&source, &author.path("work/data")) && is_seen(&source, &author.path("work/keys"))
    );
    assert_eq!(beyond_usual(&author, &source), ["linked/table"]);
}

#[test]
fn no_spelling_and_no_link_leads_out() {
    let author = Author::new();
    let (_, source) = author.begin(&["tool"]);
    for name in [
        "work/../diary.txt",
        "work/src/../../diary.txt",
        "work/keys/id_ed25519",
        "work/data/table",
        "work//src/a.txt",
        "work/./src/a.txt",
    ] {
        let path = author.path(name);
        assert!(read(&source, &path).is_err() && !is_seen(&source, &path), "{name}");
    }
    assert!(ask(&source, &Question::List((&author.path("work/keys")).into())).is_err());
    assert!(read(&source, "/proc/self/environ".as_ref()).is_err());
}

#[test]
fn a_named_path_comes_with_its_siblings_and_a_secret_only_by_its_own_name() {
    let author = Author::new();
    let extra = |words: &[&str], served: &[&str]| {
        beyond_usual(&author, &author.begin_in("work", words, served).1)
    };
    let pair = ["data/ref.fa", "data/ref.fa.bwt"];
    for word in [
        "../data/ref.fa",
        "--ref=~/data/ref.fa",
        "bwa mem $HOME/data/ref.fa >x",
        "cat ../d*/r?f.fa",
    ] {
        assert_eq!(extra(&[word], &[]), pair, "{word}");
    }
    for word in [
        "/",
        "~",
        "..",
        "$HOME",
        "/tmp",
        "~/.ssh/id_ed25519",
        "keys/id_ed25519",
        ".e*",
        "~/.cache/huggingface/token",
        "~/.bashrc",
        "/*/*/*",
    ] {
        assert_eq!(extra(&[word], &[]), [""; 0], "{word}");
    }
    assert_eq!(extra(&[". ./.env; make"], &[]), ["work/.env"]);
    assert_eq!(
        extra(&[], &["work/.env", "work/deploy/server.pem"]),
        ["work/.env", "work/deploy/server.pem"]
    );
    assert_eq!(
        extra(&[], &[""]),
        [
            "diary.txt",
            "Documents/tax.txt",
            "linked/table",
            "data/ref.fa",
            "data/ref.fa.bwt",
            "data/other.fa"
        ]
    );
}

#[test]
fn the_home_folder_is_no_project() {
    let author = Author::new();
    fs::create_dir(author.path(".git")).unwrap();
    let (_, source) = author.begin_in(".", &["wc", "diary.txt", "."], &[]);
    assert_eq!(
        author.readable(&source),
        [".cache/huggingface/hub/model", "diary.txt", "tools/bin/tool", "tools/share/table"]
    );
    let (_, source) = author.begin_in("data", &["ls"], &[]);
    assert!(read(&source, &author.path("diary.txt")).is_err());
}

#[test]
fn without_git_the_project_is_the_nearest_folder_with_a_mark() {
    let author = Author::new();
    fs::create_dir_all(author.path("data/build/deep")).unwrap();
    fs::write(author.path("package.json"), "").unwrap();
    let readable = || beyond_usual(&author, &author.begin_in("data/build/deep", &["cc"], &[]).1);
    assert_eq!(readable(), [""; 0]);
    fs::write(author.path("data/configure"), "").unwrap();
    assert_eq!(readable(), ["data/ref.fa", "data/ref.fa.bwt", "data/other.fa"]);
}

#[test]
fn the_settings_of_git_are_served_unless_they_have_a_secret() {
    let author = Author::new();
    let file = author.path(".gitconfig");
    for (line, is_served) in [
        ("autocrlf = input", true),
        ("signingkey = ~/.ssh/id.pub", true),
        ("helper = store", true),
        ("smtpPass = hunter2", false),
        ("token = 0123456789abcdef", false),
        ("extraHeader = Authorization: Basic YQ==", false),
        ("[url \"https://ada:hunter2@example.org\"]", false),
    ] {
        fs::write(&file, format!("[user]\n\tname = Ada\n\t{line}\n")).unwrap();
        assert_eq!(read(&author.begin(&["git"]).1, &file).is_ok(), is_served, "{line}");
    }
}

#[test]
fn a_linked_work_tree_gets_its_repository_only_if_that_names_it() {
    let author = Author::new();
    let own = author.path("work/.git/worktrees/data");
    fs::create_dir_all(&own).unwrap();
    fs::write(own.join("commondir"), "../..\n").unwrap();
    fs::write(author.path("data/.git"), format!("gitdir: {}\n", own.display())).unwrap();
    for (named, is_served) in [("data/.git", true), ("work/.git", false)] {
        fs::write(own.join("gitdir"), format!("{}\n", author.path(named).display())).unwrap();
        let (run, source) = author.begin_in("data", &["git"], &[]);
        let hook = author.path("work/.git/hooks/pre-commit");
        assert_eq!(read(&source, &hook).is_ok(), is_served);
        assert!(read(&source, &author.path("work/src/a.txt")).is_err());
        let facts =
            ask(&source, &Question::Read(Piece::at(&hook, Attributes::at(&hook).unwrap(), 0)));
        let may_stay = |fact: &Fact| matches!(fact, Fact::Piece(Offer { may_stay: true, .. }));
        assert!(!facts.is_ok_and(|facts| facts.0.iter().any(may_stay)));
        assert!(!Judge::new(&run.scope).may_change(&hook, essaim_os::file::Form::File));
    }
}

#[test]
fn of_the_system_only_that_is_served_which_every_user_can_read() {
    let scope = Scope::new("/home/ada".into());
    let access = |mode| {
        scope.access("/etc/shadow".as_ref(), essaim_os::file::Form::File, mode, Access::System)
    };
    assert_eq!([access(0o644), access(0o640)], [Access::System, Access::Closed]);
}

#[test]
fn the_folder_of_pytest_is_no_cache_for_a_project_in_it() {
    let neighbour = "/tmp/pytest-of-ada/pytest-0/data".as_ref();
    for (project, is_cache) in
        [("/home/ada/work", true), ("/tmp/pytest-of-ada/pytest-0/work", false)]
    {
        let mut scope = Scope::new("/home/ada".into());
        scope.add((project.into(), crate::scope::Role::Project));
        assert_eq!(
            [scope.is_idle_probe(neighbour), scope.is_routine_write(neighbour)],
            [is_cache; 2]
        );
    }
}

#[test]
fn a_login_in_the_settings_of_git_stays_here() {
    let author = Author::new();
    fs::write(author.path("work/.git/config"), "url = https://ada:secret@example.org/a.git\n")
        .unwrap();
    assert_eq!(
        read(&author.begin(&[]).1, &author.path("work/.git/config")),
        Err(Refusal::Withheld)
    );
}

#[test]
fn a_million_questions_leave_little_behind() {
    let author = Author::new();
    let (_, source) = author.begin(&[]);
    for number in 0..200 {
        fs::write(author.path(&format!("private-{number}")), "").unwrap();
        assert!(!is_seen(&source, &author.path(&format!("private-{number}"))));
    }
    let size = || -> u64 {
        let files = fs::read_dir(author.path("work/node-home/views")).unwrap();
        files.map(|file| file.unwrap().metadata().unwrap().len()).sum()
    };
    let before = size();
    for number in 0..1_000_000 {
        assert!(!is_seen(&source, format!("/{number}").as_ref()));
    }
    assert_eq!(size(), before);
    assert_eq!(beyond_usual(&author, &source), [""; 0]);
}

#[test]
fn nothing_is_sent_ahead_that_could_not_be_asked_for() {
    let author = Author::new();
    let (_, source) = author.begin(&[]);
    let names = [
        "",
        ".ssh",
        ".ssh/id_ed25519",
        "diary.txt",
        "Documents",
        "tools/credentials.toml",
        "work/.env",
        "work/lab.txt",
    ];
    let paths = Vec::from_iter(
        names
            .iter()
            .chain(&["tools/share"])
            .map(|name| PathBuf::from_iter(author.path(name).components())),
    );
    let uses = paths.iter().flat_map(|path| {
        [Use::Look, Use::List, Use::Read(0), Use::Probe].map(|how| (path.into(), how))
    });
    let uses = Uses(uses.collect());
    let words =
        paths.iter().map(|path| format!("{0}\0{0}/*\0", path.display())).collect::<String>();
    let enter = Question::Enter(None, (&words).into());
    let around =
        ["work", "work/deploy", "tools"].map(|name| Question::List((&author.path(name)).into()));
    let keep = Question::Keep(0, uses.clone(), super::RUN);
    let first = [enter.clone(), keep, Question::Again(uses.clone()), Question::Used(uses), enter];
    let answers = first.iter().chain(&around).flat_map(|question| ask(&source, question));
    let mut read = Vec::new();
    for fact in answers.flat_map(|facts| facts.0) {
        match fact {
            Fact::Piece(Offer { piece, .. }) => {
                read.extend(piece.path.strip_prefix(&author.home).map(PathBuf::from));
            }
            Fact::Sieve(folder, _) | Fact::Listing { folder, .. } => {
                assert!(
                    !["", ".ssh", "Documents"].iter().any(|name| *folder == author.path(name)),
                    "{folder:?}"
                );
            }
            Fact::Entry(path, Some(_)) => {
                assert!(!paths[1..5].contains(&path.to_path_buf()), "{path:?}");
            }
            _ => {}
        }
    }
    assert!(read.contains(&"tools/share/table".into()), "{read:?}");
    assert!(read.iter().all(|path| USUAL.iter().any(|name| path == *name)), "{read:?}");
}

#[test]
fn a_chunk_gets_the_version_of_a_file_that_it_has_looked_at_or_none() {
    let author = Author::new();
    let (_, source) = author.begin(&[]);
    let path = author.path("work/src/a.txt");
    let told = Attributes::at(&path).unwrap();
    assert_eq!(read(&source, &path).unwrap(), "work/src/a.txt");
    fs::write(&path, "edited").and_then(|()| set_mode(&path, 0o600)).unwrap();
    assert_eq!(ask(&source, &Question::Read(Piece::at(&path, told, 0))), Err(Refusal::Changed));
    assert_eq!(read(&source, &path).unwrap(), "edited");
    fs::remove_file(&path).unwrap();
    assert_eq!(ask(&source, &Question::Read(Piece::at(&path, told, 0))), Err(Refusal::Changed));
}
