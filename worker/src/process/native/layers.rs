//! Layers of environments: archives that a machine unpacks once, for all jobs of its user's nodes.
//! Their files are linked into trees, so a layer can be removed at any time. A file of software that a view has fetched is
//! a layer of its own.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use essaim_jobs::archive::{ArchiveEntry, Index, malformed};
use essaim_jobs::manifest::check_names;
use essaim_jobs::{BlobId, BlobRef, decode, encode};
use essaim_os::native::{create_folder, scratch_path};
use essaim_os::private::{is_own_folder, new_folder, temporary_folder};
use essaim_wasi::{DataFile, Input, Layer, Stretch};
use rayon::prelude::*;

use super::scratch::{is_old, sweep_trees, write_file};

/// Folder with the unpacked layers. In the folder of each, the files are named by their numbers.
const LAYERS: &str = "layers";
/// File that lists the files of a layer. Its time is that of the layer's latest use.
const INDEX: &str = "index";

/// Returns the pieces of the parts that have `len` bytes from offset `at` on.
fn pieces(layer: &Layer, mut at: u64, mut len: u64) -> Vec<Input> {
    let piece = |part: &DataFile| {
        let piece = Input::File(Stretch::of(part.file.clone(), part.len)).part(at, len);
        at = at.saturating_sub(part.len);
        len -= piece.len();
        piece
    };
    layer.parts.iter().map(piece).filter(|piece| !piece.is_empty()).collect()
}

fn len_of(layer: &Layer) -> u64 {
    layer.parts.iter().map(|part| part.len).sum()
}

fn unpack_one(layer: &Layer, layers: &Path, folder: &Path) -> io::Result<()> {
    let index = Index::read(len_of(layer), |at, len| {
        let mut bytes = Vec::new();
        pieces(layer, at, len).iter().try_for_each(|piece| piece.write_to(&mut bytes))?;
        Ok(bytes.into())
    })?;
    let names = index.0.iter().map(|entry| entry.path.as_str().trim_end_matches('/'));
    // In software, an entry that is gone may have the name of a folder.
    { names }
        .try_for_each(|name| check_names([name].into_iter()).map(drop))
        .map_err(|_| malformed())?;
    write(&index, layers, folder, |at, len| pieces(layer, at, len))
}

/// Creates the `folder` of a layer in `layers`. `content` returns some bytes of its files, which follow each other.
fn write(
    index: &Index,
    layers: &Path,
    folder: &Path,
    content: impl Fn(u64, u64) -> Vec<Input>,
) -> io::Result<()> {
    let draft = temporary_folder(layers, "draft")?;
    let mut at = 0;
    for (number, entry) in index.0.iter().enumerate() {
        write_file(&draft.path().join(number.to_string()), &content(at, entry.len), true, 0)?;
        at += entry.len;
    }
    fs::write(draft.path().join(INDEX), encode(index))?;
    // A cleaner of temporary files may have removed the index alone. A new folder appears with its index.
    if folder.exists() && !folder.join(INDEX).exists() {
        let _ = fs::remove_dir_all(folder);
    }
    // Another node may have been faster.
    fs::rename(draft.path(), folder).or_else(|error| read_index(folder).map(drop).or(Err(error)))
}

fn read_index(folder: &Path) -> io::Result<Index> {
    decode(&fs::read(folder.join(INDEX))?, usize::MAX).map_err(|_| malformed())
}

/// Returns the index of an unpacked layer that has all its files. Otherwise removes the layer, and returns
/// [`ErrorKind::NotFound`].
pub(super) fn read_whole_index(layer: &Path) -> io::Result<Index> {
    // After a loss of power, a file may be shorter.
    let is_there = |(number, entry): (usize, &ArchiveEntry)| {
        fs::metadata(layer.join(number.to_string())).is_ok_and(|about| about.len() == entry.len)
    };
    read_index(layer).ok().filter(|index| index.0.iter().enumerate().all(is_there)).ok_or_else(
        || {
            let _ = fs::remove_dir_all(layer);
            io::Error::new(ErrorKind::NotFound, "its environment is damaged")
        },
    )
}

/// True if `scratch` has an unpacked layer, which is then the last to be removed. If it `is_checked`, all its files
/// must be there.
pub(super) fn has(scratch: &Path, layer: BlobId, is_checked: bool) -> bool {
    let folder = scratch.join(LAYERS).join(layer.to_string());
    let index = File::options().append(true).open(folder.join(INDEX));
    index.and_then(|index| index.set_modified(SystemTime::now())).is_ok()
        && (!is_checked || read_whole_index(&folder).is_ok())
}

/// Opens the file with the content `name`, if `scratch` keeps it.
pub(super) fn open_file(scratch: &Path, name: BlobRef) -> Option<File> {
    let path = scratch.join(LAYERS).join(name.id.to_string()).join("0");
    // After a loss of power, a file may be shorter.
    let is_whole = |file: &File| file.metadata().is_ok_and(|about| about.len() == name.len);
    File::open(path).ok().filter(|file| is_whole(file) && has(scratch, name.id, false))
}

/// Keeps a file with the content `name`. From time to time, removes layers until all have at most `most` bytes.
pub(super) fn keep_file(
    scratch: &Path,
    name: BlobRef,
    content: &Input,
    most: u64,
) -> io::Result<()> {
    let layers = scratch.join(LAYERS);
    let folder = layers.join(name.id.to_string());
    if name.len > most || has(scratch, name.id, true) {
        return Ok(());
    }
    new_folder(&layers)?;
    // A look at all layers takes long. It is the more likely the longer the file is: about once per 64th of the room.
    let chance = u64::from(name.id.0[0]) << 8 | u64::from(name.id.0[1]);
    if name.len.saturating_mul(64 << 16) > chance.saturating_mul(most) {
        evict(&layers, &[], most - name.len, false);
    }
    let entry = ArchiveEntry {
        path: "file".to_owned().try_into().map_err(|_| malformed())?,
        len: name.len,
    };
    write(&Index(vec![entry]), &layers, &folder, |_, _| vec![content.clone()])
}

/// Unpacks the layers that `scratch` lacks, and returns the folders of all. Removes those that were
/// used longest ago until the rest have at most `most` bytes. Only a job of this node's user
/// (`is_own`) may need more.
pub(super) fn unpack(
    scratch: &Path,
    wanted: &[Layer],
    most: u64,
    is_own: bool,
) -> io::Result<Vec<PathBuf>> {
    let layers = scratch.join(LAYERS);
    let bytes = wanted.iter().map(len_of).sum::<u64>();
    if bytes > most && !is_own {
        return Err(io::Error::other(format!("it has {bytes} bytes, and --disk allows {most}")));
    }
    let folders: Vec<PathBuf> =
        wanted.iter().map(|layer| layers.join(layer.id.to_string())).collect();
    let missing: Vec<_> =
        wanted.iter().zip(&folders).filter(|(layer, _)| !has(scratch, layer.id, false)).collect();
    if !missing.is_empty() {
        new_folder(&layers)?;
        if evict(&layers, &folders, most.saturating_sub(bytes), false) > 0 {
            sweep_trees(scratch, None, 0);
        }
    }
    missing.into_par_iter().try_for_each(|(layer, folder)| unpack_one(layer, &layers, folder))?;
    Ok(folders)
}

/// Removes layers other than `kept`, until the others have at most `most` bytes. Returns the number
/// of bytes that are freed, or would be (`is_dry`).
fn evict(layers: &Path, kept: &[PathBuf], mut most: u64, is_dry: bool) -> u64 {
    let others = fs::read_dir(layers).into_iter().flatten().flatten().map(|entry| entry.path());
    let used =
        |folder: &Path| fs::metadata(folder.join(INDEX)).and_then(|about| about.modified()).ok();
    let mut others: Vec<_> = others
        .filter(|folder| !kept.contains(folder))
        .map(|folder| (used(&folder), folder))
        .collect();
    others.sort_unstable();
    let mut freed = 0;
    for (used, folder) in others.into_iter().rev() {
        let bytes =
            read_index(&folder).map_or(0, |index| index.0.iter().map(|entry| entry.len).sum());
        // Another node may be writing a folder without an index.
        let is_abandoned = used.is_none() && is_old(&folder);
        if is_abandoned || bytes > most {
            let is_gone = is_dry || fs::remove_dir_all(&folder).is_ok();
            freed += if is_gone { bytes } else { 0 };
        }
        most = most.saturating_sub(bytes);
    }
    freed
}

/// Removes all unpacked layers from the folder for native programs in `parent`. Returns the number
/// of bytes that are freed, or would be (`is_dry`).
#[must_use]
pub fn remove_layers(parent: Option<&Path>, is_dry: bool) -> u64 {
    let scratch = scratch_path(parent).ok().filter(|scratch| is_own_folder(scratch));
    let Some(scratch) = scratch else { return 0 };
    if !is_dry {
        sweep_trees(&scratch, None, 0);
    }
    evict(&scratch.join(LAYERS), &[], 0, is_dry)
}

/// Creates a folder, and those between it and one that is `known`, to which it adds them.
pub(super) fn create_folders(folder: &Path, known: &mut HashSet<PathBuf>) -> io::Result<()> {
    let new: Vec<_> =
        folder.ancestors().take_while(|above| known.insert((*above).to_owned())).collect();
    new.into_iter().rev().try_for_each(|folder| create_folder(folder, false))
}

/// Links the files of unpacked layers into the folder `tree`. Of two with one path, the first counts.
///
/// # Errors
/// Returns [`ErrorKind::NotFound`] if a layer has to be unpacked again.
pub(super) fn link(layers: &[PathBuf], tree: &Path) -> io::Result<()> {
    let mut folders = HashSet::from([tree.to_owned()]);
    create_folder(tree, false)?;
    for layer in layers {
        for (number, entry) in read_whole_index(layer)?.0.iter().enumerate() {
            let (folder, name) =
                entry.path.as_str().rsplit_once('/').unwrap_or(("", entry.path.as_str()));
            create_folders(&tree.join(folder), &mut folders)?;
            match fs::hard_link(layer.join(number.to_string()), tree.join(folder).join(name)) {
                Err(error) if name.is_empty() || error.kind() == ErrorKind::AlreadyExists => {}
                linked => linked?,
            }
        }
    }
    Ok(())
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::io::Write;

    use super::*;

    /// Returns a layer whose parts have five bytes each.
    fn layer(files: &[(&str, &str)]) -> Layer {
        let entry = |(path, text): &(&str, &str)| ArchiveEntry {
            path: (*path).to_owned().try_into().unwrap(),
            len: text.len() as u64,
        };
        let mut bytes: Vec<u8> = files.iter().flat_map(|(_, text)| text.bytes()).collect();
        bytes.extend(Index(files.iter().map(entry).collect()).to_end());
        let part = |bytes: &[u8]| {
            let mut file = tempfile::tempfile().unwrap();
            file.write_all(bytes).unwrap();
            DataFile::of(essaim_jobs::MountKind::Archive, file.into()).unwrap()
        };
        Layer { id: BlobId::of(&bytes), parts: bytes.chunks(5).map(part).collect() }
    }

    #[test]
    fn layers_are_joined_from_their_parts_and_merged() {
        let scratch = tempfile::tempdir().unwrap();
        let first = layer(&[("bin/tool", "a long first file"), ("empty/", ""), ("top", "one")]);
        let layers = [first, layer(&[("top", "two"), ("bin/other", "")])];
        let folders = unpack(scratch.path(), &layers, 999, false).unwrap();
        let tree = scratch.path().join("tree");
        link(&folders, &tree).unwrap();
        let read = |name| fs::read_to_string(tree.join(name)).unwrap();
        assert_eq!(["bin/tool", "top", "bin/other"].map(read), ["a long first file", "one", ""]);
        assert!(tree.join("empty").is_dir());

        fs::write(folders[0].join("0"), "short").unwrap();
        let again = scratch.path().join("again");
        assert_eq!(link(&folders, &again).unwrap_err().kind(), ErrorKind::NotFound);
        link(&unpack(scratch.path(), &layers, 999, false).unwrap(), &again).unwrap();
        assert_eq!(fs::read(again.join("bin/tool")).unwrap(), b"a long first file");
    }

    #[test]
    fn layers_keep_to_their_folder_and_to_the_disk() {
        let scratch = tempfile::tempdir().unwrap();
        let unpack = |layer: Layer, most| unpack(scratch.path(), &[layer], most, false);
        for path in ["../out", "/etc/out", "a/../../out"] {
            assert_eq!(
                unpack(layer(&[(path, "x")]), 999).unwrap_err().kind(),
                ErrorKind::InvalidData
            );
        }
        let large = |letter: &str| layer(&[("file", &letter.repeat(100))]);
        assert!(unpack(large("a"), 99).unwrap_err().to_string().contains("--disk"));
        let folders = ["a", "b"].map(|letter| unpack(large(letter), 250).unwrap().remove(0));
        File::open(folders[1].join(INDEX)).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        unpack(large("c"), 250).unwrap();
        assert_eq!(folders.map(|folder| folder.exists()), [true, false]);
    }
}
