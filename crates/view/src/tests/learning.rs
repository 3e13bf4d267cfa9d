//! Paths that a run here adds to the scope, and those that no worker can add.

use std::fs;

use essaim_os::file::Form;
use essaim_os::native::Act;

use super::asking::{beyond_usual, is_seen};
use super::returning::{Deed, send};
use super::{Author, ask, read};
use crate::lessons::Lessons;
use crate::reason::Reason;
use crate::scope::Judge;
use crate::wire::{Fact, Question, Use, Uses};

#[test]
fn a_data_file_is_learned_with_its_folder_and_a_loose_or_hidden_one_alone() {
    for (name, learned) in [
        ("data/ref.fa", &["data/ref.fa", "data/ref.fa.bwt", "data/other.fa"][..]),
        ("diary.txt", &["diary.txt"]),
        ("Documents/tax.txt", &["Documents/tax.txt"]),
        (".ssh/id_ed25519", &[]),
        ("work/.env", &[]),
        ("work/keys/id_ed25519", &[]),
        ("tools/credentials.toml", &[]),
    ] {
        let author = Author::new();
        fs::write(author.path("Documents/other.txt"), "").unwrap();
        author.begin(&["tool"]).1.learn(&author.path(name), Act::Look);
        let (run, later) = author.begin(&["other"]);
        assert_eq!(beyond_usual(&author, &later), learned, "{name}");
        assert!(read(&later, &author.path("Documents/other.txt")).is_err());
        let home = author.path("work/node-home");
        let scope = run.with_lessons(&home).scope;
        assert!(
            !Judge::new(&scope).may_change(&author.path(name).canonicalize().unwrap(), Form::File),
            "reading earns no right to write {name}"
        );
        Lessons::of(&home, &author.path("work")).forget();
        assert_eq!(beyond_usual(&author, &author.begin(&["tool"]).1), [""; 0]);
    }
}

#[test]
fn the_third_sample_of_a_collection_brings_the_others() {
    let author = Author::new();
    let (_, source) = author.begin(&["tool"]);
    let samples = [1, 2, 3, 4].map(|number| author.path(&format!("store/s{number}/raw/reads")));
    for file in &samples {
        fs::create_dir_all(file.parent().unwrap()).and_then(|()| fs::write(file, "")).unwrap();
    }
    for file in &samples[..3] {
        assert!(read(&source, &samples[3]).is_err());
        source.learn(file, Act::Look);
    }
    assert!(read(&source, &samples[3]).is_ok());
    assert_eq!(beyond_usual(&author, &source), [""; 0]);
}

#[test]
fn nothing_behind_a_folder_that_is_not_served_yet_counts_as_missing() {
    let author = Author::new();
    let (_, source) = author.begin(&["tool"]);
    let ask = |name: &str| {
        ask(&source, &Question::Again(Uses(vec![((&author.path(name)).into(), Use::Look)])))
            .unwrap()
            .0
    };
    assert_eq!([ask("linked/table"), ask("linked/deep/er")], [[], []]);
    assert_eq!(ask("missing/table"), [Fact::Entry((&author.path("missing/table")).into(), None)]);
}

#[test]
fn a_wide_folder_is_never_served_whole() {
    let author = Author::new();
    let (_, source) = author.begin(&["tool"]);
    for folder in [
        &author.home,
        &author.path("Documents"),
        author.home.parent().unwrap(),
        "/tmp".as_ref(),
        "/".as_ref(),
    ] {
        [Act::Look, Act::List, Act::Write].into_iter().for_each(|act| source.learn(folder, act));
    }
    assert_eq!(beyond_usual(&author, &source), [""; 0]);
}

#[test]
fn a_feigned_miss_widens_nothing() {
    let author = Author::new();
    let (_, source) = author.begin(&["tool"]);
    for name in [".ssh/id_ed25519", "Documents", "Documents/tax.txt", "data/ref.fa", ".bashrc"] {
        let reason = Reason::Missed((&author.path(name)).into());
        assert!(!is_seen(&source, &author.path(name)), "{name}");
        // The node asks these about each dropped chunk.
        source.may_learn(&reason);
        assert!(source.is_lasting(&reason), "{name}");
    }
    assert_eq!(beyond_usual(&author, &author.begin(&["tool"]).1), [""; 0]);
}

#[test]
fn a_link_that_a_worker_has_made_widens_nothing() {
    let author = Author::new();
    let (run, source) = author.begin(&["tool", "../../data/ref.fa"]);
    send(&author, &run, &[("work/way", Deed::Link("../data/ref.fa"))], "").unwrap();
    drop(source);
    let (_, later) = author.begin(&["tool"]);
    ask(&later, &Question::Look((&author.path("work/way")).into())).unwrap();
    later.learn(&author.path("work/way"), Act::Write);
    assert_eq!(beyond_usual(&author, &later), [""; 0]);
}
