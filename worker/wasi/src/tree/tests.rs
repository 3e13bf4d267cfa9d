//! Tests of the tree. `descriptors/tests.rs` compares it with the file system of this machine.

use std::io::Write;
use std::sync::Arc;

use super::*;
use crate::content::BLOCK_BYTES;
use crate::input::{Input, Stretch};

#[test]
fn no_path_leads_out_of_the_tree() {
    let mut tree = Tree::new(0);
    let file = tree.add("folder/file", NodeData::File(Content::default())).unwrap();
    let folder = tree.find(ROOT, "folder").unwrap();
    for (path, found) in [
        ("folder/file", Ok(file)),
        ("./folder/../folder/./file", Ok(file)),
        ("folder//", Ok(folder)),
        ("fold", Err(errno::NOENT)),
        ("folder/file/", Err(errno::NOTDIR)),
        ("folder/file/..", Err(errno::NOTDIR)),
        ("", Err(errno::NOENT)),
        ("..", Err(errno::NOTCAPABLE)),
        ("folder/../..", Err(errno::NOTCAPABLE)),
        ("../../../etc/passwd", Err(errno::NOTCAPABLE)),
        ("/etc/passwd", Err(errno::NOTCAPABLE)),
        ("/folder", Err(errno::NOTCAPABLE)),
    ] {
        assert_eq!(tree.find(ROOT, path), found, "{path:?}");
    }
    assert_eq!(tree.find(folder, "../folder/file"), Err(errno::NOTCAPABLE));
    assert_eq!(tree.find(file, "."), Err(errno::NOTDIR));
    let create = Mode { create: true, ..Mode::default() };
    for path in ["../new", "/new"] {
        assert_eq!(tree.open(ROOT, path, create), Err(errno::NOTCAPABLE));
        assert_eq!(tree.create_folder(ROOT, path), Err(errno::NOTCAPABLE));
        let renamed = tree.rename(ROOT, "folder", ROOT, path);
        assert_eq!(renamed, Err(errno::NOTCAPABLE));
    }
    assert_eq!(tree.open(ROOT, "a\0", create), Err(errno::INVAL));
    assert_eq!(tree.rename(ROOT, "folder", ROOT, "a\0"), Err(errno::INVAL));
}

#[test]
fn no_link_leads_out_of_the_folder_at_which_a_path_begins() {
    let mut tree = Tree::new(0);
    let file = tree.add("file", NodeData::File(Content::default())).unwrap();
    let folder = tree.create_folder(ROOT, "folder").unwrap();
    tree.create_link("../file", folder, "up").unwrap();
    assert_eq!(tree.find(ROOT, "folder/up"), Ok(file));
    assert_eq!(tree.find(folder, "up"), Err(errno::NOTCAPABLE));
    // A link that is moved leads elsewhere.
    tree.rename(folder, "up", ROOT, "up").unwrap();
    tree.create_link(".", ROOT, "here").unwrap();
    let create = Mode { create: true, follow: true, ..Mode::default() };
    for path in ["up", "up/file", "here/..", "here/here/../file"] {
        assert_eq!(tree.find(ROOT, path), Err(errno::NOTCAPABLE), "{path}");
        assert_eq!(tree.open(ROOT, path, create), Err(errno::NOTCAPABLE), "{path}");
    }
    assert_eq!(tree.create_link("/file", ROOT, "new"), Err(errno::PERM));
    assert_eq!(tree.create_link("file", ROOT, "../new"), Err(errno::NOTCAPABLE));
    assert_eq!(tree.create_alias(file, folder, "../new"), Err(errno::NOTCAPABLE));
}

#[test]
fn a_path_leads_through_at_most_forty_links() {
    let mut tree = Tree::new(0);
    tree.create_link(".", ROOT, "0").unwrap();
    assert_eq!(tree.find(ROOT, &"0/".repeat(40)), Ok(ROOT));
    assert_eq!(tree.find(ROOT, &"0/".repeat(41)), Err(errno::LOOP));
    // Each link leads twice through the one before.
    for number in 1..100 {
        tree.create_link(&format!("{0}/{0}", number - 1), ROOT, &number.to_string()).unwrap();
    }
    assert_eq!(tree.find(ROOT, "4"), Ok(ROOT));
    assert_eq!(tree.find(ROOT, "99"), Err(errno::LOOP));
}

#[test]
fn links_need_memory_and_keep_their_file() {
    let mut tree = Tree::new(0);
    let file = tree.add("file", NodeData::File(Content::default())).unwrap();
    let shared = tree.share();
    let mut tree = shared.clone();
    // Room for copies of the root and the file, and for two links.
    tree.max_bytes = 4 * NODE_BYTES + 100;
    tree.create_alias(file, ROOT, "hard").unwrap();
    assert_eq!(tree.create_link(&"a".repeat(101), ROOT, "soft"), Err(errno::NOSPC));
    tree.create_link(&"a".repeat(100), ROOT, "soft").unwrap();
    assert_eq!(tree.create_alias(file, ROOT, "third"), Err(errno::NOSPC));
    assert_eq!([&tree, &shared].map(|tree| tree.status(file).unwrap().names), [2, 1]);
    let mut remove = |name| {
        let removed = tree.remove_file(ROOT, name).unwrap();
        tree.forget(removed);
        tree.used_bytes()
    };
    assert_eq!(["soft", "file", "hard"].map(&mut remove), [3, 3, 1].map(|n| n * NODE_BYTES));
}

#[test]
fn memory_is_limited_and_freed() {
    let mut tree = Tree::new(0).share();
    tree.max_bytes = 4 * NODE_BYTES + 2 * BLOCK_BYTES as u64;
    let write = Mode { create: true, write: true, ..Mode::default() };
    let file = tree.open(ROOT, "file", write).unwrap();
    // The root was copied, and the file has a node.
    assert_eq!(tree.used_bytes(), 2 * NODE_BYTES);
    // A long file needs memory only for the written blocks.
    tree.set_len(file, 1 << 50).unwrap();
    assert_eq!(tree.write(file, &[1; 10], 1 << 49), Ok(10));
    assert_eq!(tree.write(file, &[1; 3 * BLOCK_BYTES], 0), Ok(BLOCK_BYTES));
    assert_eq!(tree.write(file, &[1; 1], BLOCK_BYTES as u64), Err(errno::NOSPC));
    assert_eq!(tree.write(file, &[2; 9], 5), Ok(9), "a written block can be written again");
    tree.create_folder(ROOT, "one").unwrap();
    tree.create_folder(ROOT, "two").unwrap();
    assert_eq!(tree.create_folder(ROOT, "three"), Err(errno::NOSPC));
    assert_eq!(tree.open(ROOT, "three", write), Err(errno::NOSPC));
    assert_eq!(tree.used_bytes(), tree.max_bytes);
    // The memory of a removed file is free when nobody has it open.
    assert_eq!(tree.remove_file(ROOT, "file"), Ok(file));
    assert_eq!(tree.used_bytes(), tree.max_bytes);
    assert_eq!(tree.read(file, &mut [0; 9], 0), Ok(9));
    tree.forget(file);
    assert_eq!(tree.used_bytes(), 3 * NODE_BYTES);
    assert_eq!(tree.read(file, &mut [0; 9], 0), Err(errno::BADF));
    assert_eq!(tree.write(ROOT, &[1], 0), Err(errno::INVAL));
}

#[test]
fn a_change_of_shared_files_needs_memory_for_the_copies() {
    let mut tree = Tree::new(0);
    for number in 0..100 {
        tree.add(&format!("large/{number}"), NodeData::File(Content::default())).unwrap();
    }
    let file = tree.add("small/file", NodeData::File(Content::default())).unwrap();
    let mut tree = tree.share();
    let large = tree.find(ROOT, "large").unwrap();
    // Room for some nodes, but not for a copy of all entries of the large folder.
    tree.max_bytes = 4 * NODE_BYTES;
    assert_eq!(tree.set_times(large, Times::both(1)), Err(errno::NOSPC));
    assert_eq!(tree.create_folder(large, "new"), Err(errno::NOSPC));
    assert_eq!(tree.remove_file(large, "0"), Err(errno::NOSPC));
    assert_eq!(tree.rename(ROOT, "small/file", large, "0"), Err(errno::NOSPC));
    // A refused change leaves everything as it was.
    assert_eq!(tree.list(large, 0).unwrap().count(), 100);
    assert_eq!(tree.find(ROOT, "small/file"), Ok(file));
    assert!(tree.used_bytes() <= tree.max_bytes);
    assert_eq!(tree.set_times(file, Times::both(1)), Ok(()));
    tree.max_bytes = 20 * NODE_BYTES;
    assert_eq!(tree.set_times(large, Times::both(1)), Ok(()));
    assert!(tree.used_bytes() > 12 * NODE_BYTES, "100 entries of 128 bytes");
}

#[test]
fn a_list_continues_after_entries_that_were_removed() {
    let mut tree = Tree::new(0);
    for name in ["c", "a", "d", "b"] {
        tree.create_folder(ROOT, name).unwrap();
    }
    let mut names = Vec::new();
    let mut last = 0;
    loop {
        let next =
            tree.list(ROOT, last).unwrap().next().map(|(inode, name)| (inode, name.to_owned()));
        let Some((inode, name)) = next else { break };
        tree.remove_folder(ROOT, &name).unwrap();
        names.push(name);
        last = inode;
    }
    assert_eq!(names, ["c", "a", "d", "b"]);
}

#[test]
fn changes_stay_in_the_copy_of_a_shared_tree() {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(b"data of the job").unwrap();
    let data = Content::of(Input::File(Stretch::new(Arc::new(file), 0, 15, None)));
    let mut tree = Tree::new(7);
    let file = tree.add("folder/data", NodeData::File(data)).unwrap();
    let shared = tree.share();
    let mut copy = shared.clone();
    copy.now = 9;
    copy.write(file, b"note", 0).unwrap();
    copy.create_folder(ROOT, "new").unwrap();
    copy.rename(ROOT, "folder", ROOT, "new/folder").unwrap();
    let read = |tree: &Tree, path| {
        let mut bytes = [0; 20];
        let file = tree.find(ROOT, path)?;
        let len = tree.read(file, &mut bytes, 0)?;
        Ok((bytes[..len].to_vec(), tree.status(file)?.times.modified))
    };
    assert_eq!(read(&copy, "new/folder/data"), Ok((b"note of the job".to_vec(), 9)));
    assert_eq!(read(&copy, "folder/data"), Err(errno::NOENT));
    assert_eq!(read(&shared, "folder/data"), Ok((b"data of the job".to_vec(), 7)));
    assert_eq!(shared.used_bytes(), 0);
}
