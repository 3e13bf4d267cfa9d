//! Generated folders, sent to a chunk and back in each way. They keep their bytes, the order of their times, their
//! executable bits, their links and their empty folders, as with `cp -a`.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use essaim_test_support::cases::seeds;
use essaim_test_support::{World, noise, run};
use fastrand::Rng;

use super::{private, worker};

#[derive(Debug, PartialEq)]
enum Fact {
    File { len: usize, is_intact: bool, is_executable: bool, older_files: usize },
    Link(PathBuf),
    Folder,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Leaving {
    Common,
    Own,
    DataFolder,
    DataFiles,
    InputAndData,
    InputAndCommon,
    Step,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Returning {
    Folder,
    Everything,
    Files,
    OutFiles,
    Collected,
    Results,
}

/// Creates a folder, and returns the paths of its files. Only a `whole` one has links and empty folders.
fn generate(rng: &mut Rng, folder: &Path, is_whole: bool) -> Vec<&'static str> {
    let mut names = vec!["a.bam", "a.bai", "z", ".hidden", "é b", "sub/-x", "sub/deep/y"];
    rng.shuffle(&mut names);
    names.truncate(rng.usize(3..=names.len()));
    for name in &names {
        let path = folder.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        let len = rng.choice([0, 1, 300, 70_000]).unwrap() * rng.usize(1..5);
        fs::write(&path, noise(len)).unwrap();
        let file = File::open(&path).unwrap();
        let time = Duration::new(rng.u64(1..4) * 700_000_000, rng.u32(..2));
        file.set_modified(UNIX_EPOCH + time).unwrap();
        let mode = if rng.bool() { 0o755 } else { 0o644 };
        file.set_permissions(Permissions::from_mode(mode)).unwrap();
    }
    if is_whole {
        fs::create_dir_all(folder.join("more/empty")).unwrap();
        let target = rng.choice([names[0], "more/empty", "missing", "."]).unwrap();
        symlink(target, folder.join("link")).unwrap();
        symlink(format!("../{}", rng.choice([names[1], "link"]).unwrap()), folder.join("more/up"))
            .unwrap();
    }
    names
}

fn facts(folder: &Path) -> BTreeMap<PathBuf, Fact> {
    let mut entries = Vec::new();
    let mut left = vec![folder.to_owned()];
    while let Some(inner) = left.pop() {
        for entry in fs::read_dir(inner).into_iter().flatten().map(Result::unwrap) {
            let about = entry.metadata().unwrap();
            left.extend(about.is_dir().then(|| entry.path()));
            entries.push((entry.path(), about));
        }
    }
    let files = entries.iter().filter(|(_, about)| about.is_file());
    let times: Vec<_> = files.map(|(_, about)| about.modified().unwrap()).collect();
    let mut facts = BTreeMap::new();
    for (path, about) in entries {
        let fact = if about.is_file() {
            let bytes = fs::read(&path).unwrap();
            Fact::File {
                len: bytes.len(),
                is_intact: bytes == noise(bytes.len()),
                is_executable: about.permissions().mode() & 0o100 != 0,
                older_files: times.iter().filter(|time| **time < about.modified().unwrap()).count(),
            }
        } else {
            fs::read_link(&path).map_or(Fact::Folder, Fact::Link)
        };
        facts.insert(path.strip_prefix(folder).unwrap().to_owned(), fact);
    }
    facts
}

/// Returns the words of a command that copies the folder `sent` to `back` in a chunk.
fn words(leaving: Leaving, returning: Returning, files: &[&str]) -> Vec<String> {
    let each = |files: &[&str], option: &str| -> Vec<String> {
        files.iter().map(|file| option.replace('%', file)).collect()
    };
    let once = |option: &str| vec![option.to_owned()];
    let mut words = match leaving {
        Leaving::Common | Leaving::Step => once("--in=sent"),
        Leaving::Own => once("--in={}"),
        Leaving::DataFolder => once("--data=sent"),
        Leaving::DataFiles => each(files, "--data=sent/%=sent/%"),
        Leaving::InputAndData => each(&files[1..], "--data=sent/%=sent/%"),
        Leaving::InputAndCommon => each(&files[1..], "--in=sent/%"),
    };
    words.extend(match (leaving, returning) {
        (Leaving::Step, Returning::Files | Returning::OutFiles) => each(files, "--out=back/%"),
        (Leaving::Step, _) => once("--out=back"),
        (_, Returning::Folder) => once("--return=back"),
        (_, Returning::Everything) => once("--return=."),
        (_, Returning::Files) => each(files, "--return=back/%"),
        (_, Returning::OutFiles) => each(files, "--out-file=back/%=back/%"),
        (_, Returning::Collected) => once("--collect=back=back"),
        (_, Returning::Results) => [once("--collect=back"), once("--results=all")].concat(),
    });
    // A chunk that is denied its project may not change the folders around its files.
    let script = match returning {
        Returning::Files | Returning::OutFiles => {
            r#"cd sent; find . -type f | while read -r it; do cp -a "$it" "../back/$it"; done"#
        }
        _ => "cp -a sent/. back",
    };
    let input = format!("sent/{}", files[0]);
    let command = match leaving {
        Leaving::Step => vec!["--", "sh", "-c", script],
        Leaving::InputAndData | Leaving::InputAndCommon => {
            vec!["--native", "--per-file", "sh", &input, "--", "-c", script, "{}"]
        }
        _ => vec!["--native", "sh", "--", "-c", script, "{}", ":::", "sent"],
    };
    words.extend(command.into_iter().map(str::to_owned));
    words
}

/// Sends a folder to a peer and back, and returns what has changed.
fn fault(world: &World, peer: &str, seed: u64) -> Option<String> {
    use Leaving::{Common, DataFiles, DataFolder, InputAndCommon, InputAndData, Own, Step};
    use Returning::{Collected, Everything, Files, Folder, OutFiles, Results};
    // Any 42 seeds in a row have all pairs.
    let leaving =
        [Common, Own, DataFolder, DataFiles, InputAndData, InputAndCommon, Step][seed as usize % 7];
    let returning = [Collected, Results, Folder, Everything, Files, OutFiles][seed as usize % 6];
    let is_whole = matches!(leaving, Common | Own | DataFolder | Step)
        && !matches!(returning, Files | OutFiles);
    let work = tempfile::tempdir_in(world.dir.path()).unwrap();
    let sent = work.path().join("sent");
    let files = generate(&mut Rng::with_seed(seed), &sent, is_whole);
    let home = work.path().join("home");
    let mut command = world.at(&home, if leaving == Step { "exec" } else { "run" });
    command.current_dir(work.path()).args(["--cpus", "0", "--peer", peer]);
    let ran = run(command.args(words(leaving, returning, &files)), b"");
    if leaving == Step {
        run(&mut world.at(&home, "stop"), b"");
    }
    let mut results = fs::read_dir(work.path().join("all")).into_iter().flatten().flatten();
    let above = results.find(|entry| entry.path().is_dir());
    let back = above.map_or(work.path().to_owned(), |entry| entry.path()).join("back");
    let expected = facts(&sent);
    let found = facts(&back);
    (ran.status != 0 || found != expected).then(|| {
        format!(
            "ESSAIM_SEED={seed}: {leaving:?}, {returning:?}\n{expected:?}\n{found:?}\n{}",
            ran.stderr
        )
    })
}

#[test]
fn generated_folders_keep_their_facts_on_each_way_there_and_back() {
    let world = private();
    let peer = worker(&world, &[]);
    let faults: Vec<_> = seeds(14).filter_map(|seed| fault(&world, &peer.address, seed)).collect();
    assert!(faults.is_empty(), "{} faults:\n{}", faults.len(), faults.join("\n"));
}
