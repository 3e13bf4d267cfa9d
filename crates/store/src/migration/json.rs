//! Records in JSON to which the releases have added fields: the outcomes of jobs, and the journals of Python's maps.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use essaim_base::saved::whole::{self, TABLE_BYTES};
use essaim_os::file::try_lock;
use essaim_os::place::{self, Kind};
use serde_json::{Value, json};

use super::Disk;

/// Returns the outcome of a job with all fields, or `None` if it is damaged.
pub(super) fn outcome(old: &[u8]) -> Option<Vec<u8>> {
    let mut outcome: Value = serde_json::from_slice(old).ok()?;
    complete(&mut outcome, &json!({ "first_chunk": 0, "failed": 0, "is_handed_over": false }));
    let plain =
        json!({ "peers": [], "names": [], "here": false, "passed": false, "given_up": false });
    for finding in outcome.get_mut("findings")?.as_array_mut()? {
        complete(finding, &plain);
    }
    serde_json::to_vec(&outcome).ok()
}

/// Completes the journals of the user's maps, which belong to no single home.
pub(super) fn convert_journals(disk: &mut Disk) {
    let folder = place::of(Kind::Cache).map(|cache| cache.join("python/maps"));
    for entry in folder.into_iter().flat_map(fs::read_dir).flatten().flatten() {
        if let Err(error) = convert_journal(&entry.path(), disk) {
            tracing::warn!(%error, "the journal of a map is not converted");
        }
    }
}

/// Completes the first line of a journal, unless a process follows its map. That process has a home, which is converted later.
fn convert_journal(path: &Path, disk: &mut Disk) -> io::Result<()> {
    let old = whole::read(path, TABLE_BYTES)?;
    // A lock would disturb the process that is just creating the journal.
    if journal(&old).is_none() {
        return Ok(());
    }
    let mut file = File::open(path)?;
    if try_lock(&file).is_err() {
        return Ok(());
    }
    let mut old = Vec::new();
    io::Read::read_to_end(&mut file, &mut old)?;
    journal(&old).map_or(Ok(()), |new| disk.replace(path, &new))
}

/// Returns a journal with all fields, or `None` if it has them already, or is damaged.
fn journal(old: &[u8]) -> Option<Vec<u8>> {
    let (first, rest) = old.split_at(memchr::memchr(b'\n', old)?);
    let before: Value = serde_json::from_slice(first).ok()?;
    let mut about = before.clone();
    let plain = json!({ "native": false, "files": [], "outputs": [], "graphs": false, "keeps_files": false });
    complete(&mut about, &plain);
    (about != before).then(|| [about.to_string().as_bytes(), rest].concat())
}

/// Gives an object the `fields` that it lacks.
fn complete(object: &mut Value, fields: &Value) {
    let (Some(object), Some(fields)) = (object.as_object_mut(), fields.as_object()) else { return };
    for (name, value) in fields {
        object.entry(name).or_insert_with(|| value.clone());
    }
}
