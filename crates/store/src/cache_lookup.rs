//! Searches the result cache for outputs that a new job can reuse. A new job reuses the outputs of
//! chunks that have the same number and input in a cached job.
//!
//! A chunk that has stayed within its limits does the same with higher ones. A chunk that was
//! refused memory and went on may not, nor one whose standard error was too long to be kept. So the
//! outputs of such chunks are reused only with the same limits on memory and output.
//!
//! The outputs of a native program can change from job to job. So only the latest job that has had an
//! input counts for it, even if it has no output: no gap is filled from an older one. The input may
//! have had another number there, unless the job uses the numbers. Such a program also reads files that no
//! manifest names, so the caller gets each [`EarlierJob`], and keeps only the chunks whose files are unchanged.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{iter, mem};

use essaim_base::private_files;
use essaim_jobs::tree::TablePage;
use essaim_jobs::{
    BlobId, Description, IntervalSet, JobId, Limits, Manifest, NodeId, bounds, encode,
};
use essaim_os::file::AtOffset;

use super::inputs::{PROGRAM, Table};
use super::layout::OUTPUTS;
use super::output_index::Workers;
use super::outputs::{Disk, PIECE};
use super::result_cache::find;
use super::rows::{Batch, BatchDigest, CachedJob, Placed};
use super::runs::{self, Origin};
use super::{Store, StoreError};

/// Maximum number of cached jobs compared with a new job. The latest are compared first.
const COMPARED: usize = 16;
/// Number and total size (in bytes) of reused outputs at which a batch is complete. A batch that
/// reaches either is recorded in the database.
const BATCH_OUTPUTS: usize = 1 << 16;
const BATCH_BYTES: u64 = 256 << 20;

/// Number of first bytes of a native program in which a script would mention the number of its chunk.
const SCRIPT_BYTES: u64 = 1 << 20;

/// Number of the new job's chunk with the same input, for each chunk of a cached job.
type Places = Vec<Option<u32>>;

/// Cached job whose outputs a new job is about to take.
#[derive(Debug)]
pub struct EarlierJob<'a> {
    /// Manifest of the cached job.
    pub manifest: &'a Manifest,
    /// Path of its file with the premises of its chunks, which it need not have.
    pub footprints: PathBuf,
    /// Number of the new job's chunk that gets the output, for each of its chunks.
    pub places: &'a mut [Option<u32>],
}

/// Returns the hash of all inputs of each chunk in a page.
fn page_hashes(table: &Table, number: usize) -> io::Result<Vec<BlobId>> {
    let TablePage { inputs, trees } = table.page(number)?;
    let hash = |(at, input)| BlobId::of(&encode(&(input, trees.get::<usize>(at))));
    Ok(inputs.iter().enumerate().map(hash).collect())
}

/// Returns the hash of all inputs of each chunk.
fn input_hashes(table: &Table) -> io::Result<Vec<BlobId>> {
    let pages = (0..table.pages.len()).map(|number| page_hashes(table, number));
    Ok(pages.collect::<io::Result<Vec<_>>>()?.concat())
}

/// Returns the places of a cached job's chunks among the `chunks` of the new one. If they `may_move`,
/// equal inputs are paired in their order, so that no output is used twice.
fn places(ours: &Table, theirs: &Table, chunks: u32, may_move: bool) -> io::Result<Places> {
    if may_move && ours.pages != theirs.pages {
        let mut unpaired = HashMap::<BlobId, Vec<u32>>::new();
        for (chunk, input) in (0..chunks).zip(input_hashes(ours)?).rev() {
            unpaired.entry(input).or_default().push(chunk);
        }
        let place = |input| unpaired.get_mut(&input)?.pop();
        return Ok(input_hashes(theirs)?.into_iter().map(place).collect());
    }
    let mut places = vec![None; chunks as usize];
    for (number, (one, other)) in ours.pages.iter().zip(&theirs.pages).enumerate() {
        let are_same = if one == other {
            vec![true; bounds::PAGE_CHUNKS]
        } else {
            iter::zip(page_hashes(ours, number)?, page_hashes(theirs, number)?)
                .map(|(a, b)| a == b)
                .collect()
        };
        for (chunk, is_same) in (number * bounds::PAGE_CHUNKS..places.len()).zip(are_same) {
            places[chunk] = is_same.then_some(chunk as u32);
        }
    }
    Ok(places)
}

/// Copies cached outputs into a new job. The outputs are written to the job's file, and then
/// recorded in the database.
pub(super) struct CacheLookup<'a> {
    store: &'a Store,
    job: JobId,
    disk: &'a dyn Disk,
    /// True for each chunk that has no output yet, and may get one.
    missing: Vec<bool>,
    /// Nodes that were banned for wrong results. Their cached outputs are not reused.
    banned: HashSet<NodeId>,
    taken: u32,
    /// Copied outputs that are not recorded in the database yet.
    batch: Batch,
    workers: Workers,
    end: u64,
    hasher: blake3::Hasher,
    number: u32,
}

impl<'a> CacheLookup<'a> {
    pub(super) fn new(
        store: &'a Store,
        job: JobId,
        disk: &'a dyn Disk,
        chunks: u32,
    ) -> Result<CacheLookup<'a>, StoreError> {
        let batch = Batch::default();
        let missing = vec![true; chunks as usize];
        let hasher = blake3::Hasher::new();
        // The end of a ban does not make earlier outputs right.
        let banned = store.peers()?.into_iter().filter(|(_, repute)| repute.banned_ms.is_some());
        Ok(CacheLookup {
            store,
            job,
            disk,
            missing,
            banned: banned.map(|(node, _)| node).collect(),
            taken: 0,
            batch,
            workers: Workers::default(),
            end: 0,
            hasher,
            number: 0,
        })
    }

    /// Copies outputs of one batch from a cached job to the new job. Only the outputs with a
    /// place that is still missing are copied; `file` contains them. Returns false, and copies nothing, if
    /// the batch does not match its digest.
    fn take(
        &mut self,
        file: &File,
        batch: &Batch,
        sum: &BatchDigest,
        places: &[Option<u32>],
    ) -> Result<bool, StoreError> {
        let place = |good: Placed| {
            let chunk = places.get(good.chunk as usize).copied().flatten()?;
            self.missing[chunk as usize].then_some(Placed { chunk, ..good })
        };
        let is_banned = |good: &Placed| {
            let worker = batch.workers.get(good.worker as usize);
            worker.is_some_and(|worker| self.banned.contains(worker))
        };
        let mut chosen: Vec<Placed> =
            batch.reusable(sum).filter(|good| !is_banned(good)).filter_map(place).collect();
        if chosen.is_empty() {
            return Ok(true);
        }
        let mut seen = HashSet::new();
        chosen.reverse();
        chosen.retain(|good| seen.insert(good.chunk));
        chosen.reverse();
        let mut hasher = blake3::Hasher::new();
        let mut ours = self.hasher.clone();
        let mut end = self.end;
        let all_end = batch.end();
        let mut piece = Vec::new();
        let mut out = Vec::new();
        let mut at = batch.offset;
        let mut next = 0;
        while at < all_end {
            piece.resize((all_end - at).min(PIECE as u64) as usize, 0);
            if file.read_exact_at(&mut piece, at).is_err() {
                return Ok(false);
            }
            hasher.update(&piece);
            let piece_end = at + piece.len() as u64;
            out.clear();
            next += chosen[next..].iter().take_while(|good| good.end() <= at).count();
            for good in chosen[next..].iter().take_while(|good| good.offset < piece_end) {
                let from = good.offset.max(at);
                let to = good.end().min(piece_end);
                out.extend_from_slice(&piece[(from - at) as usize..(to - at) as usize]);
            }
            ours.update(&out);
            self.disk.write(&out, end)?;
            end += out.len() as u64;
            at = piece_end;
        }
        let is_known = |good: &Placed| batch.workers.get(good.worker as usize).is_some();
        if *hasher.finalize().as_bytes() != sum.hash || !chosen.iter().all(is_known) {
            return Ok(false);
        }
        for good in chosen {
            let worker = self.workers.number(batch.workers[good.worker as usize]);
            self.batch.outputs.push((good.chunk, good.len, worker));
            self.missing[good.chunk as usize] = false;
        }
        self.hasher = ours;
        self.end = end;
        if self.batch.outputs.len() >= BATCH_OUTPUTS || self.end - self.batch.offset >= BATCH_BYTES
        {
            self.list()?;
        }
        Ok(true)
    }

    fn count_missing(&self) -> u32 {
        self.missing.iter().filter(|missing| **missing).count() as u32
    }

    /// Records the copied outputs in the database as outputs of the new job.
    pub(super) fn list(&mut self) -> Result<(), StoreError> {
        if self.batch.outputs.is_empty() {
            return Ok(());
        }
        self.disk.sync()?;
        let sum = BatchDigest {
            hash: *self.hasher.finalize().as_bytes(),
            excluded: Vec::new(),
            from_cache: true,
        };
        self.batch.workers = mem::take(&mut self.workers).all;
        self.store.put_outputs(self.job, self.number, &self.batch, Some(&sum))?;
        self.taken += self.batch.outputs.len() as u32;
        self.number += 1;
        self.batch = Batch { offset: self.end, ..Batch::default() };
        self.hasher.reset();
        Ok(())
    }

    /// Copies the outputs of a cached job to their `places` in the new job. `file` contains the outputs of
    /// the cached `job`. A corrupt batch counts as missing.
    pub(super) fn take_all(
        &mut self,
        job: JobId,
        file: &File,
        places: &[Option<u32>],
    ) -> Result<(), StoreError> {
        let store = self.store;
        // A chunk may occur twice: the last occurrence counts.
        store.outputs_back(job, |batch, sum| {
            if !self.take(file, &batch, &sum, places)? {
                tracing::warn!(job = %job.short(), "outputs of a cached job are corrupt");
            }
            Ok(())
        })
    }
}

/// True if the outputs of the job with the folder `dir` may depend on the numbers of its chunks.
fn uses_numbers(dir: &Path, manifest: &Manifest) -> bool {
    if !manifest.is_native() {
        return true;
    }
    let mut script = Vec::new();
    let read = File::open(dir.join(PROGRAM))
        .and_then(|file| file.take(SCRIPT_BYTES).read_to_end(&mut script));
    let paths = manifest.description.out_files.iter().map(|file| file.path.as_str());
    let Description { env, chunk_env, .. } = &manifest.description;
    let variables = env.iter().chain(chunk_env).map(|(_, value)| value);
    let mut words =
        manifest.description.argv.iter().chain(variables).map(String::as_str).chain(paths);
    read.is_err()
        || memchr::memmem::find(&script, b"ESSAIM_CHUNK").is_some()
        || words.any(|word| word.contains("{#}") || word.contains("ESSAIM_CHUNK"))
}

/// Cached job with the cache key of a new one.
struct Candidate {
    job: JobId,
    dir: PathBuf,
    manifest: Manifest,
}

/// Returns the cached jobs from which a new one may take outputs, in the order in which it does. A job
/// that `is_fresh` only continues the latest one with the same inputs, if its time limit has stopped that.
fn candidates(
    store: &Store,
    home: &Path,
    mut cached: Vec<(JobId, CachedJob)>,
    manifest: &Manifest,
    is_fresh: bool,
) -> Vec<Candidate> {
    cached.retain(|(_, past)| past.copies >= manifest.description.options.assurance());
    cached.retain(|(_, past)| !is_fresh || past.pages == manifest.pages);
    cached.sort_by_key(|(_, past)| Reverse(past.used));
    let open = |(job, _)| {
        find(store, home, job).map(|(dir, row)| Candidate { job, dir, manifest: row.manifest.body })
    };
    let candidates = cached.into_iter().filter_map(open);
    if !manifest.is_native() {
        let is_within = |cached: &Candidate| {
            cached
                .manifest
                .description
                .options
                .limits
                .are_within(&manifest.description.options.limits)
        };
        return candidates.filter(is_within).take(COMPARED).collect();
    }
    let mut candidates: Vec<Candidate> = candidates.collect();
    candidates.sort_by_key(|cached| Reverse(cached.manifest.created_ms));
    candidates.truncate(if is_fresh { 1 } else { COMPARED });
    candidates.retain(|cached| !is_fresh || runs::is_stopped(&cached.dir));
    candidates
}

/// Removes the places of a cached job's chunks whose outputs may differ with the new job's limits.
/// Returns the chunks of the new job that have met a limit if they take the other outputs.
fn apply_limits(places: &mut Places, theirs: &Candidate, ours: Limits) -> IntervalSet {
    let limits = theirs.manifest.description.options.limits;
    if !limits.are_within(&ours) {
        places.clear();
    }
    let is_raised = Limits { millis: ours.millis, fuel: ours.fuel, ..limits } != ours;
    let limited = runs::limited(&theirs.dir);
    let len = places.len();
    let limited = limited.iter().map(|chunk| chunk as usize).take_while(|chunk| *chunk < len);
    if is_raised {
        limited.for_each(|chunk| places[chunk] = None);
        return IntervalSet::new();
    }
    limited.filter_map(|chunk| places[chunk]).collect()
}

/// Copies outputs of cached jobs into a new job, and returns the number of copied outputs. Searches
/// the jobs with the same cache key. [`candidates`] explains `is_fresh`. `sift` removes the places of outdated outputs.
///
/// # Errors
/// Returns an error if the database cannot be used. Any other fault counts as a cache miss.
pub(super) fn look_up(
    home: &Path,
    store: &Store,
    id: JobId,
    dir: &Path,
    manifest: &Manifest,
    is_fresh: bool,
    mut sift: impl FnMut(EarlierJob<'_>),
) -> Result<u32, StoreError> {
    let Some(key) = store.cache_key(id)? else { return Ok(0) };
    let mut cached = store.cached_jobs()?;
    let newest = cached.iter().map(|(_, past)| past.used).max().unwrap_or(0);
    cached.retain(|(_, past)| past.key == key);
    let candidates = candidates(store, home, cached, manifest, is_fresh);
    if candidates.is_empty() {
        return Ok(0);
    }
    let path = dir.join(OUTPUTS);
    let file = Arc::new(private_files::options().create(true).truncate(true).open(path)?);
    let table = Table::open(dir, manifest)?;
    let mut taking = CacheLookup::new(store, id, &file, manifest.chunks)?;
    let may_move = !uses_numbers(dir, manifest);
    let mut origins = Vec::new();
    for theirs in candidates {
        let job = theirs.job;
        let before = taking.count_missing();
        if before == 0 {
            break;
        }
        let opened = Table::open(&theirs.dir, &theirs.manifest).and_then(|other| {
            let places = places(&table, &other, manifest.chunks, may_move)?;
            Ok((places, File::open(theirs.dir.join(OUTPUTS))?))
        });
        let warn = |error: &io::Error| tracing::warn!(job = %job.short(), %error, "a cached job cannot be read");
        let Ok((mut places, outputs)) = opened.inspect_err(warn) else { continue };
        for place in &mut places {
            place.take_if(|chunk| !taking.missing[*chunk as usize]);
        }
        let has_moved =
            (0..).zip(&places).any(|(chunk, place)| place.is_some_and(|place| place != chunk));
        let decided = if manifest.is_native() { places.clone() } else { Vec::new() };
        let footprints = theirs.dir.join(runs::FOOTPRINTS);
        sift(EarlierJob { manifest: &theirs.manifest, footprints, places: &mut places });
        runs::add_limited(
            dir,
            &apply_limits(&mut places, &theirs, manifest.description.options.limits),
        )?;
        taking.take_all(job, &outputs, &places)?;
        let chunks = before - taking.count_missing();
        let created_ms = theirs.manifest.created_ms;
        if chunks > 0 {
            runs::inherit_evidence(dir, &theirs.dir)?;
        }
        origins.extend((chunks > 0).then_some(Origin { job, created_ms, chunks, has_moved }));
        decided.into_iter().flatten().for_each(|chunk| taking.missing[chunk as usize] = false);
    }
    taking.list()?;
    if !origins.is_empty() {
        let jobs: Vec<JobId> = origins.iter().map(|origin| origin.job).collect();
        store.touch_cached(&jobs, newest + 1)?;
        runs::set_origins(dir, &origins)?;
    }
    Ok(taking.taken)
}
