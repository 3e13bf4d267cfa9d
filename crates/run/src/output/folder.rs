//! Writes each chunk's output to a separate file in a folder (`--results DIR`).
//!
//! The name of a file is the chunk's number, so that names sort as the chunks do, and the label of
//! the chunk's input: `000007-0.25`, `000012-photo.jpg`. The message of a failed chunk is in a file
//! with the extension `.err`, and the end of standard error in one with the extension `.stderr`. If
//! the job has output files, the name is that of a folder with them, and what the program has
//! printed is in a file with the extension `.stdout`. The outputs of a divided chunk's parts have their
//! numbers as extensions: `000007.0001`. Files that no option names are in a folder with the extension `.files`.
//!
//! Results of an earlier run are replaced if they have the same names. Any others are an error, and stay.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use essaim_base::blob::Blob;
use essaim_jobs::bounds;
use essaim_node::Segment;
use essaim_os::file::refusal;
use essaim_service::report::Error;
use essaim_store::SealedOutput;

use super::files::{ChunkFiles, Contents, files_below};
use super::labels::Labels;
use super::sink::new_beside;
use super::{OutputError, unreadable};
use crate::earlier_results::{DIGITS, Earlier, REST, mixed};

/// Maximum length of the chunk label in a file name, in bytes. File systems allow 255 bytes for the
/// whole name.
const MAX_LABEL_BYTES: usize = 200;

/// Folder with a separate file for each chunk's output.
pub struct Folder {
    dir: PathBuf,
    files: ChunkFiles,
    labels: Labels,
    earlier: Earlier,
}

/// Returns a file below the folder of a chunk that is none of its `own`.
fn other_file(folder: &Path, own: &BTreeSet<PathBuf>) -> Option<PathBuf> {
    files_below(folder).find(|path| !own.contains(path))
}

impl Folder {
    /// Checks that the folder for the outputs can be written or created, and creates nothing.
    ///
    /// # Errors
    /// Returns an error if the folder, or the nearest existing one above it, refuses a file.
    pub fn check(dir: &Path) -> Result<(), Error> {
        let existing = dir.ancestors().find(|above| above.exists()).unwrap_or(Path::new("."));
        new_beside(&existing.join("any")).map(drop).map_err(|error| refused(dir, &error))
    }

    /// Opens the folder for the outputs, or creates it.
    ///
    /// # Errors
    /// Returns an error if the folder cannot be created.
    pub fn open(dir: &Path, files: ChunkFiles) -> Result<Folder, Error> {
        fs::create_dir_all(dir).map_err(|error| refused(dir, &error))?;
        let earlier = Earlier::in_folder(dir, &files.used);
        Ok(Folder { dir: dir.to_owned(), files, labels: Labels::default(), earlier })
    }

    /// Writes the output of a chunk to the folder. Files with the same content stay as they are.
    pub fn write(
        &mut self,
        segment: &Segment,
        chunk: u32,
        sealed: &SealedOutput,
    ) -> Result<(), OutputError> {
        let label = self.labels.of(segment).short_name(chunk);
        let files = &self.files;
        let names = result_names(segment.number(chunk), label.as_deref());
        self.earlier
            .replace(segment.number(chunk), Some(&names), sealed.failure().is_some())
            .map_err(OutputError::Refused)?;
        let [plain, stdout, stderr, message] = names.map(|name| self.dir.join(name));
        let has_files = !segment.manifest.description.out_files.is_empty();
        let output = if has_files { &stdout } else { &plain };
        if let Some(failure) = sealed.failure() {
            let parts = if segment.outputs.divided().contains(chunk) {
                files.remove(&message)?;
                segment.outputs.standing_for(chunk, sealed.clone())
            } else {
                files.write(&message, &Blob::Memory(failure.diagnostic().indented(0).into()))?;
                segment.outputs.saved_of(chunk)
            };
            let parts = parts.map_err(|e| unreadable(&e))?;
            let digits = parts.len().to_string().len().max(4);
            for (number, part) in (1..).zip(parts) {
                let path = plain.with_added_extension(format!("{number:0digits$}"));
                files.write(&path, &part.printed().map_err(|e| unreadable(&e))?)?;
            }
            return files.remove(output).and_then(|()| files.remove(&stderr));
        }
        let printed = sealed.printed().map_err(|e| unreadable(&e))?;
        if has_files {
            // An earlier job without output files may have left a file with the name of the folder.
            files.remove(&plain)?;
            write_files(files, &plain, segment, sealed)?;
        } else {
            files.remove(&stdout)?;
            if segment.manifest.is_native() {
                write_files(files, &plain.with_added_extension(REST), segment, sealed)?;
            }
        }
        files.remove(&message)?;
        // An empty file would say nothing beside the others.
        if has_files && printed.is_empty() {
            files.remove(output)?;
        } else {
            files.write(output, &printed)?;
        }
        let errors = sealed.stderr();
        if errors.is_empty() {
            files.remove(&stderr)
        } else {
            files.write(&stderr, &Blob::Memory(errors.into()))
        }
    }
}

/// Writes the files in the output of a chunk to a folder, which must have no others.
fn write_files(
    to: &ChunkFiles,
    folder: &Path,
    segment: &Segment,
    sealed: &SealedOutput,
) -> Result<(), OutputError> {
    let Contents { files, tree, modes } = Contents::of(sealed, segment.manifest.is_native())?;
    let entries = tree.entries.iter().map(|entry| entry.path.as_str());
    let own = files.iter().map(|(path, _)| path.as_str()).chain(entries);
    if let Some(other) = other_file(folder, &own.map(|path| folder.join(path)).collect()) {
        return Err(OutputError::Refused(mixed(&other)));
    }
    let to = to.with_modes(&modes, "", folder);
    to.write_tree(folder, "", &files, &tree, std::time::SystemTime::now())?;
    to.set_modes();
    Ok(())
}

fn refused(dir: &Path, error: &io::Error) -> Error {
    let hint = "--results takes a folder that you can write to; it is created if it does not exist";
    Error::new(format!("cannot write into {}: {error}", dir.display()), hint)
}

/// Returns all names that the files of a chunk can have: without an extension, and with `.stdout`,
/// `.stderr` and `.err`. Each special character of the chunk's label becomes `_`.
pub fn result_names(number: u32, label: Option<&str>) -> [String; 4] {
    let mut name = format!("{number:0DIGITS$}");
    if let Some(label) = label.filter(|label| !label.is_empty()) {
        let is_plain = |c: char| c.is_alphanumeric() || ".,-+=@%~".contains(c);
        let label = label.chars().map(|c| if is_plain(c) { c } else { '_' }).collect();
        name = format!("{name}-{}", bounds::cut(label, MAX_LABEL_BYTES));
        // Windows allows no dot at the end.
        name.extend(refusal(&name).map(|_| '_'));
    }
    ["", ".stdout", ".stderr", ".err"].map(|extension| format!("{name}{extension}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_in_a_file_name_has_no_special_characters() {
        let name = |label| result_names(7, Some(label))[0].clone();
        assert_eq!(name("0..10"), "000007-0..10");
        assert_eq!(name("a\tb c/../d*é"), "000007-a_b_c_.._d_é");
        assert_eq!(name(""), "000007");
    }
}
