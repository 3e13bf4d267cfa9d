//! Storage of the chunk sizes used by earlier jobs. Equal work is split into equal chunks again, so
//! that the result cache applies.

use essaim_jobs::{decode, encode};
use redb::{ReadableTable, TableDefinition};
use serde::{Deserialize, Serialize};

use super::database::{all_rows, keep_latest, open_if_any};
use super::{Store, StoreError};

/// Database table of the chunk sizes used by earlier jobs. Maps a [`ChunkSizeKey`] to an encoded
/// [`Row`].
const SIZES: TableDefinition<[u8; 32], &[u8]> = TableDefinition::new("sizes");
/// Maximum number of remembered chunk sizes. The earliest chosen are removed first.
pub(super) const SIZES_KEPT: usize = 1_024;
/// Maximum length of a database row for a chunk size, in bytes.
const ROW_BYTES: usize = 64;

/// Database key of a chunk size. It is a hash of the work and of the size of its input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkSizeKey([u8; 32]);

impl ChunkSizeKey {
    /// Returns the database key for the chunk size of `work`. The input has `total` units, and is
    /// split in the manner `way`.
    #[must_use]
    pub fn of(work: &[u8], way: &str, total: u64) -> ChunkSizeKey {
        ChunkSizeKey(blake3::derive_key(
            "essaim 2026 sizes of chunks v1",
            &encode(&(work, way, total)),
        ))
    }
}

/// Database row of a chunk size. The second field is a sequence number that is higher for later
/// rows.
type Row = (StoredChunkSize, u64);

/// Size of a job's chunks, and the running time of one chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredChunkSize {
    /// Size of a chunk in bytes, lines or numbers, depending on the input.
    pub block: u64,
    /// Running time per chunk in nanoseconds, if known.
    pub nanos: Option<u64>,
}

impl Store {
    /// Returns the chunk size stored under `key`, if there is one.
    ///
    /// # Errors
    /// Returns an error if the database cannot be read.
    pub fn chunk_size(&self, key: ChunkSizeKey) -> Result<Option<StoredChunkSize>, StoreError> {
        let Some(sizes) = open_if_any(&self.read()?, SIZES)? else { return Ok(None) };
        let row: Option<Row> =
            sizes.get(key.0)?.map(|row| decode(row.value(), ROW_BYTES)).transpose()?;
        Ok(row.map(|(size, _)| size))
    }

    /// Stores the chunk size chosen for a program and its input, for use by later jobs.
    ///
    /// # Errors
    /// Returns an error if the database cannot be written.
    pub fn put_chunk_size(
        &self,
        key: ChunkSizeKey,
        size: StoredChunkSize,
    ) -> Result<(), StoreError> {
        self.change(|change| {
            let mut sizes = change.open_table(SIZES)?;
            sizes.remove(key.0)?;
            let number = |_, row: &[u8]| Ok(decode::<Row>(row, ROW_BYTES)?.1);
            let next = all_rows(&sizes, number)?.into_iter().max().map_or(0, |last| last + 1);
            sizes.insert(key.0, encode::<Row>(&(size, next)).as_slice())?;
            keep_latest(&mut sizes, SIZES_KEPT, number)
        })
    }
}
