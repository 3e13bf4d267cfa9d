//! Inputs of a job's chunks at a member: their places in the chunk table, the memory and the disk space that
//! they may take, and their transfer. Inputs of more than 1 MiB, and the large files of trees, go to the worker
//! pool as files.

use std::sync::Arc;

use bytes::Bytes;
use essaim_base::blob::{Blob, HEAVY_BYTES};
use essaim_jobs::step::{Step, StepEntry};
use essaim_jobs::tree::{TablePage, Tree, TreeRef};
use essaim_jobs::{BlobRef, ChunkIndex, ChunkInput, Manifest, bounds};
use essaim_worker::{Input, Stretch};
use futures::{StreamExt, TryStreamExt, stream};
use tokio::sync::{Mutex, Semaphore};

use super::budget::{Budget, Permit};
use super::input_watch::WatchedBlob;
use super::source::{BlobError, BlobSource, Form, LARGE_BYTES};

/// Maximum number of inputs, or of a tree's blobs, that are fetched at the same time.
pub const FETCHES: usize = 8;
/// Number of the heavy blobs that one job fetches at the same time. The sooner the first is here, the sooner
/// a chunk begins. One of eight times that weight is fetched alone.
const HEAVY_FETCHES: u32 = 2;
/// Maximum total size of all prefetched inputs in memory, in bytes. One author gets at most half of
/// it. An input in memory has at most 1 MiB.
const MEMORY_BYTES: u64 = 128 << 20;
/// Maximum number of prefetched inputs stored in files. Each of them has up to two open files.
const FILES: u64 = 256;

/// Limits on memory, files and disk space for all prefetched inputs. Each author has a share, since
/// an input is in use until its chunk ends, which can take days.
#[derive(Clone, Debug)]
pub struct InputBudgets {
    memory: Arc<Budget>,
    files: Arc<Budget>,
    disk: Arc<Budget>,
}

impl InputBudgets {
    /// Creates the limits on prefetched inputs for a node with a blob cache of `disk_bytes` bytes.
    /// An author's inputs in use take at most a quarter of the cache. If the author's share of the
    /// disk is smaller, further inputs wait for space.
    #[must_use]
    pub fn new(disk_bytes: u64) -> InputBudgets {
        InputBudgets {
            memory: Arc::new(Budget::new(MEMORY_BYTES)),
            files: Arc::new(Budget::new(FILES)),
            disk: Arc::new(Budget::new(disk_bytes / 2)),
        }
    }
}

/// Permits for the inputs of one chunk.
type Permits = Arc<Vec<Permit>>;

/// Prefetched input in memory, with the permit for its memory.
struct Guarded(Bytes, #[allow(dead_code, reason = "to be dropped with the bytes")] Permits);

impl AsRef<[u8]> for Guarded {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// Table that lists the inputs of a job's chunks. One page is kept in memory, because chunks mostly
/// come in rising order.
pub struct Table {
    manifest: Arc<Manifest>,
    source: BlobSource,
    budgets: InputBudgets,
    page: Mutex<Option<(usize, Arc<TablePage>)>>,
    heavy: Semaphore,
}

/// Inputs of a chunk that are to be fetched, with the memory and the disk space reserved for them.
pub struct Reserved {
    input: ChunkInput,
    tree: Option<TreeRef>,
    step: Option<Box<Step>>,
    /// Length of the inputs that become files, in bytes.
    pub disk: u64,
    permits: Permits,
}

/// Inputs of a chunk, as [`essaim_worker::Chunk`] has them.
pub struct Fetched {
    pub file: Option<String>,
    pub input: Input,
    pub tree: Vec<Input>,
    pub step: Option<Box<Step>>,
    /// Files of this node's user among them.
    pub watched: Vec<WatchedBlob>,
}

impl Table {
    pub fn new(manifest: Arc<Manifest>, source: BlobSource, budgets: InputBudgets) -> Table {
        let heavy = Semaphore::new(HEAVY_FETCHES as usize);
        Table { manifest, source, budgets, page: Mutex::default(), heavy }
    }

    /// Looks up the inputs of a chunk, unless it is a `step`, and waits until there is enough memory and disk space for them.
    pub async fn reserve(
        &self,
        chunk: ChunkIndex,
        step: Option<StepEntry>,
    ) -> Result<Reserved, BlobError> {
        let chunk = chunk.index();
        let at = chunk % bounds::PAGE_CHUNKS;
        let (page, at, step) = match step {
            Some(StepEntry { step, input, tree }) => (
                Arc::new(TablePage { inputs: vec![input], trees: vec![tree] }),
                0,
                Some(Box::new(step)),
            ),
            None => (self.page(chunk / bounds::PAGE_CHUNKS).await?, at, None),
        };
        let missing =
            || BlobError::Missing(format!("the job's table has no input for chunk {chunk}"));
        let input = page.inputs.get(at).ok_or_else(missing)?;
        let tree = page.trees.get(at);
        let mut memory = None;
        let (mut files, mut disk) = tree.map_or((0, 0), |tree| (tree.blobs.into(), tree.bytes));
        for name in input.blob().into_iter().chain(tree.and_then(|files| files.tree.blob())) {
            if name.len <= LARGE_BYTES {
                *memory.get_or_insert(0) += name.len;
            } else {
                files += 1;
                disk = disk.saturating_add(name.len);
            }
        }
        // The files of this node's user are read in place, and not copied to the cache.
        let is_own = || {
            self.source.payer.is_none()
                && self
                    .manifest
                    .pages
                    .first()
                    .is_none_or(|page| self.source.blobs.find(&page.id).is_some())
        };
        let wanted = [
            (&self.budgets.memory, memory),
            (&self.budgets.files, Some(files).filter(|files| *files > 0)),
            (&self.budgets.disk, (files > 0 && !is_own()).then_some(disk)),
        ];
        let mut permits = Vec::new();
        for (budget, amount) in wanted {
            if let Some(amount) = amount {
                permits.push(budget.take(self.source.payer, amount).await);
            }
        }
        Ok(Reserved {
            input: input.clone(),
            tree: tree.cloned(),
            step,
            disk,
            permits: Arc::new(permits),
        })
    }

    pub async fn fetch(
        &self,
        Reserved { input, tree, step, permits, .. }: Reserved,
    ) -> Result<Fetched, BlobError> {
        let file = if let ChunkInput::File { name, .. } = &input {
            Some(name.as_str().to_owned())
        } else {
            None
        };
        let (input, watched) = self.input(input, &permits).await?;
        let mut fetched =
            Fetched { file, input, tree: Vec::new(), step, watched: watched.into_iter().collect() };
        let Some(TreeRef { tree, blobs, bytes }) = tree else { return Ok(fetched) };
        fetched.tree.push(self.input(tree, &permits).await?.0);
        if blobs == 0 {
            return Ok(fetched);
        }
        let whole = fetched.tree[0].clone();
        let read = move || Tree::read(whole.len(), |at, len| whole.part(at, len).bytes()).ok();
        let names = tokio::task::spawn_blocking(read).await.ok().flatten().map(|tree| tree.blobs);
        let is_promised = |names: &Vec<BlobRef>| {
            names.len() == usize::from(blobs)
                && names.iter().map(|name| name.len).sum::<u64>() == bytes
        };
        let names = names
            .filter(is_promised)
            .ok_or_else(|| BlobError::Missing("its tree is corrupt".into()))?;
        let permits = &permits;
        let files = stream::iter(names).map(|name| self.file(name, permits)).buffered(FETCHES);
        for (file, watched) in files.try_collect::<Vec<_>>().await? {
            fetched.tree.push(file);
            fetched.watched.extend(watched);
        }
        Ok(fetched)
    }

    async fn input(
        &self,
        input: ChunkInput,
        permits: &Permits,
    ) -> Result<(Input, Option<WatchedBlob>), BlobError> {
        match input {
            ChunkInput::Inline(bytes) => Ok((bytes.into(), None)),
            ChunkInput::Blob(name) | ChunkInput::File { blob: name, .. }
                if name.len <= LARGE_BYTES =>
            {
                let guarded = Guarded(self.source.fetch(name).await?, Arc::clone(permits));
                Ok((Bytes::from_owner(guarded).into(), None))
            }
            ChunkInput::Blob(name) | ChunkInput::File { blob: name, .. } => {
                self.file(name, permits).await
            }
        }
    }

    async fn file(
        &self,
        name: BlobRef,
        permits: &Permits,
    ) -> Result<(Input, Option<WatchedBlob>), BlobError> {
        let watched = self.source.blobs.find(&name.id).map(|blob| WatchedBlob::new(name, blob));
        let weight = match name.len / HEAVY_BYTES {
            _ if watched.is_some() => 0,
            0 => 0,
            1..8 => 1,
            _ => HEAVY_FETCHES,
        };
        // The semaphore is never closed.
        let _turn = self.heavy.acquire_many(weight).await;
        let is_fetched = weight > 0 && !self.source.blobs.cache().contains(name);
        let input = match self.source.get(name, Form::File).await? {
            (Blob::Memory(bytes), _) => bytes.into(),
            (Blob::File { file, offset, len }, held) => {
                let mut stretch =
                    Stretch::new(file, offset, len, Some(Arc::new((Arc::clone(permits), held))));
                stretch.is_fetched = is_fetched;
                Input::File(stretch)
            }
        };
        Ok((input, watched))
    }

    pub async fn page(&self, number: usize) -> Result<Arc<TablePage>, BlobError> {
        let mut kept = self.page.lock().await;
        if let Some((at, page)) = &*kept
            && *at == number
        {
            return Ok(Arc::clone(page));
        }
        let name = self.manifest.pages[number];
        let bytes = self.source.fetch(name).await?;
        let page = TablePage::decode(&bytes)
            .map_err(|e| BlobError::Missing(format!("the job's table is corrupt: {e}")))?;
        let page = Arc::new(page);
        *kept = Some((number, Arc::clone(&page)));
        Ok(page)
    }
}
