//! Folder in a home with the files of a chunk whose changes were rejected, and beside it a script that makes these changes after all.
//! Only the user deletes them.

use std::fs;
use std::io;
use std::path::{Component, Path, PathBuf};

use essaim_os::file::{Attributes, bytes_of_name};
use essaim_os::private;
use tempfile::TempDir;

use crate::changes::{BLOCK_BYTES, Extents};
use crate::spelling::shell_word;

/// Name of the folder in a home that has all such folders.
const FOLDER: &str = "unsaved";
/// Ending of the name of a file that has only the bytes which a chunk has appended.
const TAIL: &str = "appended";
/// Ending of the name of one that has only the ranges which a chunk has changed.
const RANGES: &str = "ranges";

/// Beginning of the script. `spare` copies a file that is about to be replaced or removed, and `unlocked` checks that no program has
/// locked one.
const BEGINNING: &str = r#"set -e
spare() {
    [ -f "$1" ] || return 0
    mkdir -p "${0%.sh}.replaced${1%/*}"
    [ -e "${0%.sh}.replaced$1" ] || cp -p -- "$1" "${0%.sh}.replaced$1"
    printf '%s\n' "the earlier $1 is kept in ${0%.sh}.replaced" >&2
}
unlocked() {
    [ -e "$1" ] && grep -qs ":$(ls -di -- "$1" | awk '{ print $1; exit }') " /proc/locks || return 0
    printf '%s\n' "a program has locked $1, so nothing is changed" "  hint: end that program first" >&2
    exit 1
}
"#;

/// Returns the path of the script for such a folder.
pub fn script_of(folder: &Path) -> PathBuf {
    folder.with_extension("sh")
}

/// Returns the lines of a message that say where the files of rejected changes are, and how to apply them.
pub fn kept(unsaved: &io::Result<Option<PathBuf>>) -> String {
    match unsaved {
        Ok(None) => String::new(),
        Ok(Some(folder)) => {
            format!(
                "\n  what it has written is kept in {}\n  `sh {}` applies it",
                shell_word(folder),
                shell_word(&script_of(folder))
            )
        }
        Err(error) => format!("\n  what it has written cannot be kept: {error}"),
    }
}

/// Such a folder, which is created when it is first needed. It is removed unless it is kept.
pub(super) struct Unsaved {
    parent: PathBuf,
    folder: Option<TempDir>,
    script: Vec<u8>,
}

impl Unsaved {
    pub(super) fn new(home: &Path) -> Unsaved {
        Unsaved { parent: home.join(FOLDER), folder: None, script: Vec::new() }
    }

    pub(super) fn folder(&mut self) -> io::Result<&Path> {
        Ok(match &mut self.folder {
            Some(folder) => folder.path(),
            none => {
                private::new_folder(&self.parent)?;
                none.insert(private::temporary_folder(&self.parent, "")?).path()
            }
        })
    }

    /// Adds a line to the script. Each `{}` in it stands for one of the `paths`, which a worker has chosen.
    pub(super) fn add_line(&mut self, line: &str, paths: &[&Path]) {
        let mut paths = paths.iter();
        for part in line.split("{}") {
            self.script.extend(part.as_bytes());
            if let Some(path) = paths.next() {
                let pieces =
                    Vec::from_iter(bytes_of_name(path.as_os_str()).split(|byte| *byte == b'\''));
                self.script.extend([&b"'"[..], &pieces.join(&br"'\''"[..]), b"'"].concat());
            }
        }
        self.script.push(b'\n');
    }

    /// Returns the place for the content of the file at a path, or for its tail.
    pub(super) fn add_file(&mut self, path: &Path, is_tail: bool) -> io::Result<PathBuf> {
        let place =
            self.place(path, (is_tail && path.symlink_metadata().is_ok()).then_some(TAIL))?;
        if is_tail {
            self.add_line("cat -- {} >>{}", &[&place, path]);
        } else {
            self.add_line("spare {}; cp -- {} {}", &[path, &place, path]);
        }
        Ok(place)
    }

    /// Returns the place for the changed ranges of the file at a path, which was `found`, and keeps the others of its first `kept` bytes.
    pub(super) fn add_patch(
        &mut self,
        path: &Path,
        (found, kept): (Attributes, u64),
        content: &Extents,
    ) -> io::Result<PathBuf> {
        let place = self.place(path, Some(RANGES))?;
        let cut = |len: u64| format!("dd if=/dev/null of={{}} bs=1 seek={len} 2>/dev/null");
        self.add_line("spare {}", &[path]);
        // The file may have grown here.
        if kept < found.len {
            self.add_line(&cut(kept), &[path]);
        }
        for range in &content.data {
            let first = range.start / BLOCK_BYTES;
            let count = range.end.div_ceil(BLOCK_BYTES).saturating_sub(first);
            let blocks = format!("bs={BLOCK_BYTES} skip={first} seek={first} count={count}");
            self.add_line(
                &format!("dd if={{}} of={{}} {blocks} conv=notrunc 2>/dev/null"),
                &[&place, path],
            );
        }
        if content.len > content.data.last().map_or(0, |last| last.end).max(kept) {
            self.add_line(&cut(content.len), &[path]);
        }
        Ok(place)
    }

    /// Returns a free place for the file at a path, perhaps with a further ending, and creates the folders above it.
    fn place(&mut self, path: &Path, ending: Option<&str>) -> io::Result<PathBuf> {
        let folder = std::path::absolute(self.folder()?)?;
        let mut place = folder.clone();
        place.extend(path.components().filter(|part| matches!(part, Component::Normal(_))));
        if place == folder {
            return Err(io::ErrorKind::InvalidFilename.into());
        } else if let Some(ending) = ending {
            place.add_extension(ending);
        }
        // An old path may be a new one, too.
        while place.exists() {
            place.add_extension("new");
        }
        place.parent().map_or(Ok(()), fs::create_dir_all)?;
        Ok(place)
    }

    /// Lets the script check first that no program has locked any of some files, unless it does nothing.
    pub(super) fn add_guards<'a>(&mut self, locked: impl Iterator<Item = &'a Path>) {
        let rest = std::mem::take(&mut self.script);
        if !rest.is_empty() {
            locked.for_each(|path| self.add_line("unlocked {}", &[path]));
        }
        self.script.extend(rest);
    }

    /// Returns the path of the folder, if there are any changes.
    pub(super) fn keep(mut self) -> io::Result<Option<PathBuf>> {
        if self.script.is_empty() {
            return Ok(None);
        }
        let script = script_of(self.folder()?);
        fs::write(script, [BEGINNING.as_bytes(), &self.script].concat())?;
        Ok(self.folder.map(TempDir::keep))
    }
}
