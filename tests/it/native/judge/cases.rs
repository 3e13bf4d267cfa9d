//! Generator of folders and of shell commands that act on them. A seed gives the same case on each run.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, PermissionsExt, symlink};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use essaim_test_support::noise;
use fastrand::Rng;

/// Time of the entries of a new folder, in seconds since 1970.
const WRITTEN: u64 = 1_500_000_000;
/// Names that a folder may have at first, or may get. `out` and `far` are links that leave the project.
const FILES: &[&str] = &[
    "a", "a", "b", "twin", "link", "big", "holes", "d/x", "d/y", "d/e/z", "dlink/x", "out/o",
    "far", "new", "new", "d/new", "n/new", "out/new", "'a b'",
];
const FOLDERS: &[&str] = &["d", "d/e", "empty", "n", "n/m", "d/n", "dlink/", "out/", "out/n"];
/// Targets of new links.
const TARGETS: &[&str] = &["a", "d", "x", "new", "missing", "e/z"];

/// Commands in which `F` and `G` stand for files, `D` and `E` for folders, `T` for a target, and `N` for a number.
const ACTS: &[&str] = &[
    "cksum <F",
    "cat F G | cksum",
    "ls -A D",
    "find . | sort",
    "echo D/* [a-n]*",
    "test -e F; echo $?",
    "test -f F && stat -Lc '%h %s %a' F",
    "test F -ef G; echo $?",
    "find F G -newermt 2020-01-01 ! -type l",
    "readlink F",
    "echo N >F",
    "echo N >>F",
    "echo N >>F; cksum <F",
    "{ echo N; echo N; } >>F",
    ": >F",
    "printf N | dd of=F bs=1 seek=N conv=notrunc status=none",
    "printf N | dd of=F bs=1 seek=N000 conv=notrunc status=none",
    "echo N 1<>F",
    "truncate -s N F",
    "truncate -s N000 F",
    "sed -i s/1/N/ F",
    "cp F G",
    "cp -p F G",
    "cp -R D copy",
    "ln F G",
    "ln -f F G",
    "ln -s T F",
    "ln -sfn T F",
    "mv F G",
    "mv F D",
    "mv -T D E",
    "mv D E",
    "mv F tmp && mv G F && mv tmp G",
    "mv -T D tmp && mkdir D && echo N >D/x",
    "echo N >tmp && mv tmp F",
    "rm F",
    "rm -f F; echo N >F",
    "rm -r D",
    "rm -r D; mkdir D",
    "rmdir D",
    "mkdir D",
    "mkdir -p D/deep/er",
    "chmod 600 F",
    "chmod +x F",
    "chmod 750 D",
    "touch F",
    "touch -d @N000000 F",
    "touch -d @N000000 D",
    "flock F sh -c 'echo N >>G'",
    "(exec 3>>F && rm F && echo N >&3)",
    "(exec 3<>F && mv F G && echo N >&3)",
    "(exec 3<F && echo N >F && cksum <&3)",
    "(set -C; echo N >F)",
];
/// Commands that take effect at one moment, so that some order of them gives each outcome that they can have together.
const ATOMS: &[&str] = &[
    "echo N >>log",
    "echo N >>a",
    "echo N >>twin",
    "flock lock sh -c 'n=$(cat count); sleep 0.05; echo $((n + N)) >count; echo $n'",
    "flock lock sh -c 'wc -l <tickets; echo N >>tickets'",
    "mkdir turn 2>/dev/null; echo $?",
    "mkdir -p n/m && echo N >n/m/N",
    "(set -C; echo N >first) 2>/dev/null; echo $?",
    "mv -T token taken-N 2>/dev/null; echo $?",
    "unlink token 2>/dev/null; echo $?",
    "link token held 2>/dev/null; echo $?",
    "ln -s N pointer 2>/dev/null; echo $?",
    "echo N >part-N && mv part-N whole",
    "printf N | dd of=big bs=8 seek=N conv=notrunc status=none",
    "mv -T empty renamed-N 2>/dev/null; echo $?",
    "rmdir empty 2>/dev/null; echo $?",
    "mkdir empty/N 2>/dev/null; echo $?",
    "chmod 600 a",
];

/// Folder, with commands for it.
#[derive(Debug)]
pub struct Case {
    pub seed: u64,
    /// Scripts that run in turn, or else at once.
    pub scripts: Vec<String>,
    /// Index of the script that the user runs by hand, if any.
    pub by_hand: Option<usize>,
    pub is_overlapping: bool,
    /// True if the scripts use a folder that nothing in the project leads to.
    pub is_straying: bool,
}

fn pick<'a>(rng: &mut Rng, all: &[&'a str]) -> &'a str {
    all[rng.usize(..all.len())]
}

/// Fills in the capital letters of a command that are words of their own.
fn filled(command: &str, of: impl Fn(char) -> Option<String>) -> String {
    let mut before = [' '; 2];
    let fill = |letter: char| {
        let is_option = before == [' ', '-'];
        before = [before[1], letter];
        of(letter).filter(|_| !is_option).unwrap_or(letter.into())
    };
    command.chars().map(fill).collect()
}

impl Case {
    pub fn of(seed: u64) -> Case {
        let rng = &mut Rng::with_seed(seed);
        let is_overlapping = rng.u8(..4) == 0;
        let is_straying = !is_overlapping && rng.u8(..8) == 0;
        let stray = format!("../../outside/{seed}/plain");
        let [old, new] = ["o", "new"].map(|name| format!("{stray}/{name}"));
        let (mut files, mut folders) = (FILES.to_vec(), FOLDERS.to_vec());
        if is_straying {
            files.extend([&*old, &old, &new, &new]);
            folders.push(&stray);
        }
        // Commands that meet have to be about the same files.
        let kindred = rng.usize(..ATOMS.len());
        let mut script = |index: usize| {
            let count = if is_overlapping { 1 } else { rng.usize(1..7) };
            let commands = (0..count).map(|_| {
                let command = if is_overlapping {
                    ATOMS[(kindred + rng.usize(..3)) % ATOMS.len()]
                } else {
                    pick(rng, ACTS)
                };
                let [f, g, d, e] =
                    [&files, &files, &folders, &folders].map(|names| pick(rng, names));
                let (target, number) =
                    (pick(rng, TARGETS), (3 * rng.usize(1..300) + index).to_string());
                let words = [('F', f), ('G', g), ('D', d), ('E', e), ('T', target), ('N', &number)];
                filled(command, |letter| {
                    Some(words.iter().find(|(name, _)| *name == letter)?.1.to_owned())
                })
            });
            commands.collect::<Vec<_>>().join("\n")
        };
        let scripts = Vec::from_iter((0..3).map(&mut script));
        let by_hand = Some(rng.usize(..9)).filter(|index| *index < scripts.len());
        Case { seed, scripts, by_hand, is_overlapping, is_straying }
    }

    /// Creates the case's folders in `root/work` and `root/outside`.
    pub fn create(&self, root: &Path) {
        let rng = &mut Rng::with_seed(!self.seed);
        let [inside, outside] =
            ["work", "outside"].map(|name| root.join(name).join(self.seed.to_string()));
        let folders = [
            inside.join("d/e"),
            inside.join("empty"),
            outside.join("linked"),
            outside.join("plain"),
        ];
        folders.iter().for_each(|folder| fs::create_dir_all(folder).unwrap());
        let texts =
            ["a", "b", "d/x", "d/y", "d/e/z", "token", "tickets"].map(|name| inside.join(name));
        for path in
            texts.into_iter().chain(["linked/o", "plain/o", "file"].map(|name| outside.join(name)))
        {
            fs::write(&path, format!("1 {}\n", rng.u32(..)).repeat(rng.usize(..3))).unwrap();
            fs::set_permissions(
                path,
                fs::Permissions::from_mode([0o644, 0o600, 0o755][rng.usize(..3)]),
            )
            .unwrap();
        }
        fs::write(inside.join("count"), "0\n").unwrap();
        fs::write(inside.join("big"), noise([70_000, 300_000, 1_200_000][rng.usize(..3)])).unwrap();
        let holes = File::create(inside.join("holes")).unwrap();
        holes.set_len(2 << 20).and_then(|()| holes.write_all_at(b"1 data", 1 << 20)).unwrap();
        fs::hard_link(
            inside.join("a"),
            inside.join(if rng.u8(..4) > 0 { "twin" } else { "d/twin" }),
        )
        .unwrap();
        let [linked, file] =
            ["linked", "file"].map(|name| format!("../../outside/{}/{name}", self.seed));
        for (target, link) in [("b", "link"), ("d", "dlink"), (&linked, "out"), (&file, "far")] {
            symlink(target, inside.join(link)).unwrap();
        }
        [inside, outside].iter().for_each(|folder| age(folder));
    }
}

fn age(path: &Path) {
    if !path.is_symlink() {
        fs::read_dir(path).into_iter().flatten().for_each(|entry| age(&entry.unwrap().path()));
        File::open(path).unwrap().set_modified(UNIX_EPOCH + Duration::from_secs(WRITTEN)).unwrap();
    }
}
