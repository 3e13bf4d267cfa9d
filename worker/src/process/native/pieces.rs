//! Pieces of software that views have fetched. A machine keeps each as a file that is named by its content, for all
//! nodes of its user. The time of a file is that of its latest use.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use essaim_jobs::BlobRef;
use essaim_os::native::{remove_all, scratch_path};
use essaim_os::private::{is_own_folder, new_folder};
use essaim_wasi::Input;
use tempfile::NamedTempFile;

/// Name of their folder, in the one for native programs.
const FOLDER: &str = "pieces";
/// Names of the folders there that nothing reads.
const LEFTOVERS: [&str; 2] = ["layers", "software"];

fn path(scratch: &Path, name: BlobRef) -> PathBuf {
    scratch.join(FOLDER).join(name.id.to_string())
}

/// Opens the piece with the content `name`, if `scratch` has it. It is then the last to be removed.
pub(super) fn open(scratch: &Path, name: BlobRef) -> Option<File> {
    let file = File::open(path(scratch, name)).ok()?;
    // After a loss of power, a file may be shorter.
    let is_whole = file.metadata().ok()?.len() == name.len;
    (is_whole && file.set_modified(SystemTime::now()).is_ok()).then_some(file)
}

/// Keeps a piece with the content `name`. From time to time, removes others until all have at most `most` bytes.
pub(super) fn keep(scratch: &Path, name: BlobRef, content: &Input, most: u64) -> io::Result<()> {
    if name.len > most || open(scratch, name).is_some() {
        return Ok(());
    }
    let folder = scratch.join(FOLDER);
    new_folder(&folder)?;
    // A look at all pieces takes long. It is the more likely the longer this one is: about once per 64th of the room.
    let chance = u64::from(name.id.0[0]) << 8 | u64::from(name.id.0[1]);
    if name.len.saturating_mul(64 << 16) > chance.saturating_mul(most) {
        evict(&folder, most - name.len, false);
    }
    let draft = NamedTempFile::new_in(&folder)?;
    content.copy_to(draft.as_file())?;
    essaim_os::file::persist(draft, &path(scratch, name))
}

/// Removes the pieces that were used longest ago, until the others have at most `most` bytes. Returns the number of
/// bytes that are freed, or would be (`is_dry`).
fn evict(folder: &Path, mut most: u64, is_dry: bool) -> u64 {
    let describe = |entry: fs::DirEntry| {
        let about = entry.metadata().ok()?;
        Some((about.modified().ok()?, about.len(), entry.path()))
    };
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut pieces: Vec<_> = entries.filter_map(describe).collect();
    pieces.sort_unstable();
    let mut freed = 0;
    for (_, bytes, path) in pieces.into_iter().rev() {
        if bytes > most && (is_dry || fs::remove_file(path).is_ok()) {
            freed += bytes;
        }
        most = most.saturating_sub(bytes);
    }
    freed
}

/// Removes the folders in `scratch` that nothing reads.
pub(super) fn remove_leftovers(scratch: &Path) {
    for folder in LEFTOVERS.map(|name| scratch.join(name)).iter().filter(|path| path.exists()) {
        // The next start tries again.
        let _ = remove_all(folder);
    }
}

/// Removes all software from the folder for native programs in `parent`. Returns the number of bytes that are freed, or
/// would be (`is_dry`).
#[must_use]
pub fn remove_software(parent: Option<&Path>, is_dry: bool) -> u64 {
    let scratch = scratch_path(parent).ok().filter(|scratch| is_own_folder(scratch));
    scratch.map_or(0, |scratch| evict(&scratch.join(FOLDER), 0, is_dry))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    fn keep_text(scratch: &Path, text: &'static str, most: u64) -> BlobRef {
        let name = BlobRef::of(text.as_bytes());
        keep(scratch, name, &Input::from(text), most).unwrap();
        name
    }

    #[test]
    fn a_piece_that_has_lost_its_end_is_kept_anew() {
        let scratch = tempfile::tempdir().unwrap();
        let name = keep_text(scratch.path(), "a whole piece", 99);
        fs::write(path(scratch.path(), name), "a whole").unwrap();
        assert!(open(scratch.path(), name).is_none());
        keep_text(scratch.path(), "a whole piece", 99);
        let file = open(scratch.path(), name).unwrap();
        assert_eq!(io::read_to_string(file).unwrap(), "a whole piece");
    }

    #[test]
    fn the_piece_that_was_used_longest_ago_gives_way() {
        let scratch = tempfile::tempdir().unwrap();
        let [first, second] =
            ["first piece", "other piece"].map(|text| keep_text(scratch.path(), text, 25));
        open(scratch.path(), second).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        let third = keep_text(scratch.path(), "third piece", 25);
        let long = keep_text(scratch.path(), "a piece that is longer than all the room", 25);
        let is_kept = |name| open(scratch.path(), name).is_some();
        assert_eq!([first, second, third, long].map(is_kept), [true, false, true, false]);
    }
}
