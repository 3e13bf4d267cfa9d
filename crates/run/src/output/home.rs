//! End of the chunks of a run with `--as-here`: their changes come home, and the user hears what they have lacked.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use essaim_base::blob::{Blob, PIECE};
use essaim_jobs::archive::{INDEX_BYTES, malformed};
use essaim_jobs::{BlobId, Diagnostic, decode};
use essaim_os::file::copy_range;
use essaim_service::report::{Error, Reporter};
use essaim_store::SealedOutput;
use essaim_view::changes::Changes;
use essaim_view::homecoming::{NotWritten, bring};
use essaim_view::journal::{Record, Run};

use super::missed::{NAMED, listed, report_missed, spelled};
use super::{OutputError, not_written, unreadable};
use crate::files::{not_stored, shell_word};

/// Run whose chunks come home.
#[derive(Debug)]
pub struct Home {
    /// Home folder of the node.
    folder: PathBuf,
    pub id: BlobId,
    run: Run,
    /// Paths whose changes have not come home. One more than are named.
    refused: BTreeSet<PathBuf>,
    /// Withheld paths of which the user has been told.
    told: BTreeSet<PathBuf>,
}

/// Copies a file of an output.
fn copy(content: &Blob, mut to: &File) -> io::Result<()> {
    let copied = match content {
        Blob::File { file, offset, len } => copy_range(file, *offset, to, *len),
        Blob::Memory(_) => 0,
    };
    (copied..content.len())
        .step_by(PIECE)
        .try_for_each(|at| to.write_all(&content.read(at, PIECE)?))
}

/// Returns the changes in an output, and the contents of their files.
fn changes_in(output: &SealedOutput) -> io::Result<(Changes, Vec<Blob>)> {
    let Some((list, files)) = output.changes()? else { return Ok(Default::default()) };
    let changes: Changes =
        decode(&list.read(0, INDEX_BYTES + 1)?, INDEX_BYTES).map_err(|_| malformed())?;
    let count = changes.changes.iter().filter(|change| change.has_content()).count();
    if count == files.len() { Ok((changes, files)) } else { Err(malformed()) }
}

impl Home {
    /// Takes over a run that has just begun in the home folder of a node.
    pub fn new(folder: &Path, id: BlobId, run: Run) -> Home {
        Home { folder: folder.to_owned(), id, run, refused: BTreeSet::new(), told: BTreeSet::new() }
    }

    /// Opens a run in the home folder of a node.
    pub fn open(folder: &Path, id: BlobId) -> Result<Home, Error> {
        let run = Run::open(folder, id).ok_or_else(|| {
            Error::new(
                "this machine has no record of the folder in which the job runs",
                "run its command again",
            )
        })?;
        Ok(Home::new(folder, id, run))
    }

    pub fn has_brought(&self, chunk: u32) -> bool {
        self.run.settled.contains(&chunk)
    }

    /// Makes the changes of the chunk with a number, unless an earlier command has. With `only`, makes none but those at
    /// and below these paths.
    pub fn bring(
        &mut self,
        chunk: u32,
        output: &SealedOutput,
        only: Option<&[PathBuf]>,
    ) -> Result<(), OutputError> {
        if self.has_brought(chunk) {
            return Ok(());
        }
        let (changes, files) = changes_in(output).map_err(|error| unreadable(&error))?;
        let is_wanted = |path: &Path| {
            only.is_none_or(|only| {
                only.iter().any(|log| path.starts_with(log) || log.starts_with(path))
            })
        };
        if !changes.changes.iter().all(|change| is_wanted(&change.path)) {
            return Err(unreadable(&malformed()));
        } else if changes == Changes::default() {
            return Ok(());
        }
        let outcome = bring(&mut self.run, &changes, &|index, to| copy(&files[index], to))
            .map_err(refusal)?;
        let room = (NAMED + 1).saturating_sub(self.refused.len());
        self.refused.extend(outcome.refused.into_iter().take(room));
        // Without this record, a later command finds the same files there.
        let _ = self.run.add(Record::Settled(chunk));
        let Some((_, other)) = outcome.conflicts.first() else { return Ok(()) };
        let folder = &*self.run.setting.folder;
        let paths = listed(outcome.conflicts.iter().map(|(path, _)| spelled(path, folder)));
        let message = format!(
            "{paths} changed here, or by another chunk, while a chunk changed it, too; nothing was overwritten"
        );
        let hint = match other {
            Some(other) => format!(
                "the chunk's version is {}: keep the one that you want, and let only one command change a file",
                spelled(other, folder)
            ),
            None => "nothing was removed either; let only one command change a file".to_owned(),
        };
        Err(OutputError::Failed(Error::new(message, hint)))
    }

    /// Lets the run have the paths among some words.
    pub fn name<'a>(&mut self, words: impl Iterator<Item = &'a str>) -> Result<(), Error> {
        self.run.name(words).map_err(|error| not_stored(&self.folder, &error))
    }

    /// Warns of the files that chunks have not got since the last call.
    pub fn report_withheld(&mut self, reporter: &Reporter) {
        self.run.refresh();
        let new: Vec<&PathBuf> = self.run.withheld.difference(&self.told).collect();
        let Some(first) = new.first() else { return };
        let paths = listed(new.iter().map(|path| spelled(path, &self.run.setting.folder)));
        let message = format!(
            "the program has looked for files of yours that essaim does not serve: {paths}"
        );
        let hint = format!(
            "if it needs them, and you trust the machines, add `--serve {}`",
            shell_word(first)
        );
        reporter.warn(&Diagnostic::new(message, hint), "not-served");
        self.told.clone_from(&self.run.withheld);
    }

    /// Warns of all that the chunks have lacked or lost.
    pub fn report(&mut self, reporter: &Reporter) {
        self.report_withheld(reporter);
        report_missed(&self.folder, self.id, reporter);
        let refused = std::mem::take(&mut self.refused);
        if let Some(first) = refused.first() {
            let paths = listed(refused.iter().map(|path| spelled(path, &self.run.setting.folder)));
            let message = format!("the program has changed files that do not come home: {paths}");
            let existing = first.ancestors().find(|path| path.exists()).unwrap_or(first);
            let hint = format!(
                "let it write into your project, or add `--serve {}`",
                shell_word(existing)
            );
            reporter.warn(&Diagnostic::new(message, hint), "not-returned");
        }
    }

    /// Deletes the journal of a run that has ended.
    pub fn forget(&self) {
        self.run.journal.remove();
    }
}

fn refusal(error: NotWritten) -> OutputError {
    if essaim_store::is_full(&error.error) {
        return not_written(error.error.kind().into());
    }
    OutputError::Refused(Error::new(
        essaim_jobs::printable_line(&error.to_string()),
        "check this path and its folder",
    ))
}
