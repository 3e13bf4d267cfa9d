//! Output files of a native chunk whose processes have all ended. As in WebAssembly, a link stands
//! for a copy of its target. The caller is confined, so no link leads to what the program could not
//! have read.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use essaim_jobs::bounds;
use essaim_jobs::manifest::check_names;
use essaim_jobs::output::archive_path;

use super::scratch::Scratch;

/// Maximum number of written files that the message about a missing one names.
const NAMED: usize = 3;

/// Length of each file in bytes, by its path in the archive of the output.
pub(super) type Files = BTreeMap<String, u64>;

/// Finds the files at `paths`, and those that the program has written in the folders among them.
/// Returns a message for people if a file is missing or cannot be kept.
pub(super) fn find(scratch: &Scratch, paths: &[String]) -> Result<Files, String> {
    let mut files = Files::new();
    for path in paths {
        let plain = archive_path(path);
        if path.ends_with('/') {
            add_written(scratch, &plain, &mut files)?;
        } else if let Some(about) =
            fs::metadata(scratch.folder.join(&plain)).ok().filter(|it| it.is_file())
        {
            files.insert(plain, about.len());
        } else {
            let others: Vec<String> =
                written(scratch).into_keys().take(NAMED).map(|it| format!("`{it}`")).collect();
            let but = if others.is_empty() { "" } else { ", but " };
            return Err(format!(
                "the program has not written the file `{path}`{but}{}",
                others.join(", ")
            ));
        }
    }
    check_names(files.keys().map(String::as_str)).map_err(|path| bad_name(&path))?;
    Ok(files)
}

/// Returns the files that the program has written, as far as they could be kept.
pub(super) fn written(scratch: &Scratch) -> Files {
    let mut files = Files::new();
    let _ = add_written(scratch, "", &mut files);
    files
}

/// Adds the files that the program has written in a folder. Leaves out devices, links that lead
/// nowhere, and links to a folder that contains them.
fn add_written(scratch: &Scratch, folder: &str, files: &mut Files) -> Result<(), String> {
    let (mut left, mut seen) = (vec![PathBuf::from(folder)], 0);
    while let Some(folder) = left.pop() {
        let whole = scratch.folder.join(&folder);
        let Ok(real) = whole.canonicalize().map(|it| it.is_dir().then_some(it)) else { continue };
        let Some(real) = real else { continue };
        let unread = |error| format!("the folder `{}` cannot be read: {error}", folder.display());
        for entry in fs::read_dir(&whole).map_err(unread)? {
            let path = folder.join(entry.map_err(unread)?.file_name());
            let is_given = scratch.is_given(&path);
            seen += usize::from(!is_given);
            // The end of standard error needs an entry in the index, too.
            if seen.max(files.len()) + 1 >= bounds::DATA_FILES {
                return Err("the program has written too many files".to_owned());
            }
            let whole = scratch.folder.join(&path);
            let is_above = |whole: &Path| whole.canonicalize().is_ok_and(|it| real.starts_with(it));
            match fs::metadata(&whole) {
                Ok(about) if about.is_file() && !is_given => {
                    let name = path.to_str().ok_or_else(|| bad_name(&path.to_string_lossy()))?;
                    files.insert(name.to_owned(), about.len());
                }
                Ok(about) if about.is_dir() && !is_above(&whole) => left.push(path),
                _ => {}
            }
        }
    }
    Ok(())
}

fn bad_name(path: &str) -> String {
    format!("the file `{path}` cannot be kept because of its name")
}
