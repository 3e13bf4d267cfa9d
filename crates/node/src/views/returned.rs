//! Transaction in the output of a chunk with a view, and the bytes of its files.

use std::fs::File;
use std::io::{self, Write};
use std::ops::Range;
use std::path::Path;

use essaim_base::blob::{Blob, PIECE};
use essaim_jobs::archive::{INDEX_BYTES, malformed};
use essaim_jobs::as_here::{EARLIER_CHANGES, TRANSACTION};
use essaim_jobs::decode;
use essaim_os::file::copy_range;
use essaim_store::SealedOutput;
use essaim_view::changes::{Extents, TRANSACTION_BYTES, Transaction, earlier};
use essaim_view::homecoming::{Homecoming, Mark};

/// Transaction, with the bytes of its contents.
#[derive(Debug, Default)]
pub struct Returned {
    pub transaction: Transaction,
    pub files: Vec<Blob>,
}

/// Copies a blob to the position of a file.
pub(crate) fn copy(content: &Blob, mut to: &File) -> io::Result<()> {
    let copied = match content {
        Blob::File { file, offset, len } => copy_range(file, *offset, to, *len),
        Blob::Memory(_) => 0,
    };
    (copied..content.len())
        .step_by(PIECE)
        .try_for_each(|at| to.write_all(&content.read(at, PIECE)?))
}

impl Returned {
    /// Reads the transaction of an output, if it has one. Blocks.
    ///
    /// # Errors
    /// Returns the system's error, or [`io::ErrorKind::InvalidData`] if no worker can have made the output.
    pub fn in_output(output: &SealedOutput) -> io::Result<Option<Returned>> {
        let mut files = output.changed();
        let transaction: Transaction = if let Some(encoded) = output.entry(TRANSACTION)? {
            decode(&encoded.read(0, TRANSACTION_BYTES + 1)?, TRANSACTION_BYTES)
                .map_err(|_| malformed())?
        } else if let Some(encoded) = output.entry(EARLIER_CHANGES)? {
            let list: earlier::List =
                decode(&encoded.read(0, INDEX_BYTES + 1)?, INDEX_BYTES).map_err(|_| malformed())?;
            let transaction = list.convert(files.iter().map(Blob::len));
            files.retain(|file| !file.is_empty());
            transaction
        } else {
            return Ok(None);
        };
        let is_whole = transaction
            .changes
            .contents()
            .map(Extents::bytes)
            .eq(files.iter().map(|file| Some(file.len())));
        if is_whole { Ok(Some(Returned { transaction, files })) } else { Err(malformed()) }
    }

    /// Calls a function with the changes on their way to the user's folders. The other arguments are those of a [`Homecoming`].
    pub fn on_its_way<T>(
        &self,
        home: &Path,
        marks: Vec<Mark>,
        is_wanted: &dyn Fn() -> bool,
        act: impl FnOnce(&Homecoming<'_>) -> T,
    ) -> T {
        let write = &|index: usize, range: Range<u64>, to: &File| {
            copy(&self.files[index].part(range.start, range.end - range.start), to)
        };
        act(&Homecoming { home, changes: &self.transaction.changes, write, marks, is_wanted })
    }
}
