//! Examples that are built into the command, and run by their names.

use std::io::{self, Write};
use std::path::PathBuf;

use essaim_base::machine::{cache_place, meeting_place};
use essaim_base::saved::whole;
use essaim_embedded::EXAMPLES;
use essaim_jobs::BlobId;

use crate::fail::Fail;

/// Returns the path of a file with the example `name`, if there is such an example.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub fn file(name: &str) -> Result<Option<PathBuf>, Fail> {
    let Some((_, code)) = EXAMPLES.iter().find(|(other, _)| *other == name) else {
        return Ok(None);
    };
    let write = || {
        let place = cache_place().or_else(meeting_place).ok_or(io::ErrorKind::PermissionDenied)?;
        // Several versions of essaim may be in use.
        let folder = place.join("examples").join(BlobId::of(code).short());
        let file = folder.join(format!("{name}.wasm"));
        if whole::read(&file, code.len() as u64).ok().as_deref() != Some(code) {
            essaim_os::private::new_folder(&folder)?;
            let mut draft = tempfile::NamedTempFile::new_in(&folder)?;
            draft.write_all(code)?;
            essaim_os::file::persist(draft, &file)?;
        }
        io::Result::Ok(Some(file))
    };
    let hint = "make room in your cache folder, or name another one with XDG_CACHE_HOME";
    write().map_err(|error| Fail::new(format!("cannot save the example {name}: {error}"), hint))
}
