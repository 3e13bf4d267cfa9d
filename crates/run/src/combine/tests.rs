//! Tests for combining outputs in a simulated swarm. A simulated chunk concatenates strings.
#![allow(clippy::unwrap_used, reason = "tests")]

use bytes::Bytes;
use essaim_jobs::{
    AuthorId, BlobRef, ChunkInput, Description, Keypair, Manifest, NodeId, Page, Purpose, Role,
    Signed, decode,
};
use essaim_node::Ordered;
use essaim_store::{Home, Inputs, JobRow, Output};
use tempfile::TempDir;
use tokio::sync::mpsc;

use super::level::MAX_CHUNKS;
use super::*;

/// Request of a thread to the simulated swarm.
enum Request {
    Draft(threads::SyncSender<Draft>),
    Run(Box<Draft>, u32, threads::SyncSender<Arc<Outputs>>),
}

impl super::Swarm for mpsc::Sender<Request> {
    fn draft(&self) -> io::Result<Draft> {
        let (reply, draft) = threads::sync_channel(1);
        self.blocking_send(Request::Draft(reply)).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(draft.recv().unwrap())
    }

    fn submit(&self, draft: Draft, first: u32) -> Result<Arc<Outputs>, Lost> {
        let (reply, outputs) = threads::sync_channel(1);
        self.blocking_send(Request::Run(Box::new(draft), first, reply)).unwrap();
        outputs.recv().map_err(|_| Lost)
    }

    fn fail(&self, error: &io::Error) {
        assert!(self.is_closed(), "{error}");
    }
}

/// Maximum length of a group of outputs, in bytes, chosen so that no test reaches it.
const ROOM: u64 = 1 << 20;

/// Simulated swarm for jobs that combine outputs.
struct Swarm {
    dir: TempDir,
    home: Home,
    /// Submitted jobs. Each entry has the number of the first chunk, and the number of outputs that
    /// each chunk combines.
    jobs: Vec<(u32, Vec<usize>)>,
    /// Jobs that the simulation finishes late: after the last request, and in reverse order.
    late: Option<Vec<(Arc<Outputs>, u32)>>,
}

/// Creates a test job in the given home folder.
fn job(home: &Home, mut draft: Draft, role: Role) -> (Arc<Manifest>, Arc<Inputs>, Arc<Outputs>) {
    let author = Keypair::from_seed(&[7; 32]);
    let chunks = draft.chunks() as u32;
    let purpose = if role == Role::Combine {
        Purpose::Combine(essaim_jobs::JobId([1; 32]))
    } else {
        Purpose::User
    };
    let job = Description { name: "test".into(), purpose, ..Description::default() };
    let pages = draft.pages().unwrap();
    let nonce = rand::random();
    let manifest = Manifest::new(job, BlobRef::of(b"program"));
    let manifest = Manifest { chunks, pages, author: AuthorId(author.public()), nonce, ..manifest };
    let saved =
        draft.save(home, JobRow::new(Signed::sign(manifest, &author)), "program", None).unwrap();
    let (row, inputs, outputs) = saved.open().unwrap();
    (Arc::new(row.manifest.body), Arc::new(inputs), Arc::new(outputs))
}

fn give(outputs: &Outputs, chunk: u32, bytes: Vec<u8>, failed: bool) {
    let worker = NodeId([1; 32]);
    let bytes = Blob::Memory(bytes.into());
    let output =
        Output { chunk, worker, bytes, failed, cpu_micros: 0, cacheable: false, permit: None };
    outputs.take(&[output]).unwrap();
}

fn frames(mut stream: &[u8]) -> Vec<Vec<u8>> {
    let mut frames = Vec::new();
    while let Some((len, rest)) = stream.split_first_chunk() {
        let (frame, rest) = rest.split_at(u32::from_le_bytes(*len) as usize);
        frames.push(frame.to_vec());
        stream = rest;
    }
    assert!(stream.is_empty());
    frames
}

fn all(blob: &Blob) -> Vec<u8> {
    blob.read(0, blob.len() as usize).unwrap().to_vec()
}

impl Swarm {
    fn new() -> Swarm {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::open(&dir.path().join("home")).unwrap();
        Swarm { dir, home, jobs: Vec::new(), late: None }
    }

    /// Carries out a request from a thread that combines outputs.
    fn fulfil(&mut self, request: Request) {
        match request {
            Request::Draft(reply) => reply.send(Draft::new(&self.home).unwrap()).unwrap(),
            Request::Run(draft, first, reply) => {
                let (manifest, inputs, outputs) = job(&self.home, *draft, Role::Combine);
                let mut chunks = Vec::new();
                let pages = manifest.pages.iter().map(|page| all(&inputs.find(&page.id).unwrap()));
                for input in
                    pages.flat_map(|page| decode::<Page>(&page, Page::MAX_BYTES).unwrap().0)
                {
                    let parts = frames(&match input {
                        ChunkInput::Inline(bytes) => bytes.to_vec(),
                        ChunkInput::Blob(name) | ChunkInput::File { blob: name, .. } => {
                            let blob = inputs.find(&name.id).unwrap();
                            assert!(blob.is(&name).unwrap());
                            all(&blob)
                        }
                    });
                    give(&outputs, chunks.len() as u32, parts.concat(), false);
                    chunks.push(parts.len());
                }
                match &mut self.late {
                    Some(late) => late.push((Arc::clone(&outputs), manifest.chunks)),
                    None => (0..manifest.chunks).for_each(|chunk| outputs.seal(chunk)),
                }
                self.jobs.push((first, chunks));
                // The level may have stopped.
                let _ = reply.send(outputs);
            }
        }
    }

    /// Combines `outputs` in the simulated swarm. Returns `None` if an output is lost.
    fn combine(
        &mut self,
        levels: u8,
        max_bytes: u64,
        estimate: Option<Estimate>,
        outputs: Vec<Result<Vec<u8>, Lost>>,
    ) -> Option<Vec<Vec<u8>>> {
        let (requests, mut requested) = mpsc::channel(1);
        let combiner = Combiner {
            levels,
            policy: CombinePolicy::Always,
            max_bytes,
            swarm: Arc::new(requests),
        };
        let outputs =
            outputs.into_iter().map(|output| output.map(|bytes| Blob::Memory(Bytes::from(bytes))));
        let combined = combiner.combine_outputs(outputs, estimate).unwrap();
        let reader = std::thread::spawn(move || {
            combined
                .outputs()
                .map(|output| output.map(|blob| all(&blob)))
                .collect::<Result<Vec<_>, _>>()
        });
        while let Some(request) = requested.blocking_recv() {
            self.fulfil(request);
        }
        for (outputs, chunks) in self.late.take().unwrap_or_default().iter().rev() {
            (0..*chunks).rev().for_each(|chunk| outputs.seal(chunk));
        }
        reader.join().unwrap().ok()
    }
}

/// Returns `count` test outputs, each containing its own index.
fn outputs(count: usize) -> Vec<Result<Vec<u8>, Lost>> {
    (0..count).map(|n| Ok(format!("[{n}]").into_bytes())).collect()
}

fn concat(outputs: &[Result<Vec<u8>, Lost>]) -> Vec<u8> {
    outputs.iter().flatten().flatten().copied().collect()
}

/// Returns the number of outputs combined by each chunk.
fn groups(swarm: &Swarm) -> Vec<usize> {
    let mut next = 0;
    for (first, chunks) in &swarm.jobs {
        assert_eq!(
            (*first, chunks.len() as u64 <= MAX_CHUNKS),
            (next, true),
            "numbers are consecutive"
        );
        next += chunks.len() as u32;
    }
    swarm.jobs.iter().flat_map(|(_, chunks)| chunks.clone()).collect()
}

#[test]
fn each_32_consecutive_outputs_become_one() {
    for (count, shape, left) in [
        (0, vec![], 0),
        (1, vec![], 1),
        (2, vec![2], 1),
        (31, vec![31], 1),
        (32, vec![32], 1),
        (33, vec![32], 2),
        (34, vec![32, 2], 2),
        (1025, vec![32; 32], 33),
    ] {
        let mut swarm = Swarm::new();
        let all = outputs(count);
        let expected = concat(&all);
        let combined = swarm.combine(1, ROOM, None, all).unwrap();
        assert_eq!(combined.concat(), expected, "{count}: in order, and all");
        assert_eq!((groups(&swarm), combined.len()), (shape, left), "{count}");
    }
}

#[test]
fn many_outputs_are_combined_in_two_levels() {
    assert_eq!(
        [Some(1), Some(1024), Some(32 * 1024), Some(32 * 1024 + 1), Some(1 << 20), None]
            .map(levels),
        [1, 1, 1, 2, 2, 2]
    );
    let mut swarm = Swarm::new();
    let all = outputs(32 * 32 * 2 + 33);
    let expected = concat(&all);
    let combined = swarm.combine(2, ROOM, None, all).unwrap();
    assert_eq!(combined.concat(), expected);
    // Two parts of 1,024 outputs each, one part of 32, and one single output.
    assert_eq!(combined.len(), 4);
    let all: Vec<usize> = swarm.jobs.iter().flat_map(|(_, chunks)| chunks.clone()).collect();
    assert_eq!((all.len(), all.iter().filter(|group| **group == 32).count()), (65 + 2, 65 + 2));
}

#[test]
fn the_order_of_the_outputs_is_kept() {
    let mut swarm = Swarm { late: Some(Vec::new()), ..Swarm::new() };
    let all = outputs(10 * GROUP + 5);
    let expected = concat(&all);
    assert_eq!(swarm.combine(1, ROOM, None, all).unwrap().concat(), expected);
    // The first group is submitted at once; the others wait together while it runs.
    let jobs: Vec<usize> = swarm.jobs.iter().map(|(_, chunks)| chunks.len()).collect();
    assert_eq!(jobs, [1, 10]);
}

#[test]
fn the_input_of_a_combine_chunk_is_bounded() {
    // A frame has a header of four bytes.
    let sizes = [10, 20, 96, 97, 200, 6, 6, 40, 40, 8, 99, 5, 5];
    let all: Vec<_> = sizes.iter().zip(b'a'..).map(|(size, byte)| Ok(vec![byte; *size])).collect();
    let expected = concat(&all);
    // Jobs are sealed at once, or after the last request.
    for late in [None, Some(Vec::new())] {
        let mut swarm = Swarm { late, ..Swarm::new() };
        let combined = swarm.combine(1, 100, None, all.clone()).unwrap();
        assert_eq!(combined.concat(), expected);
        assert_eq!(groups(&swarm), [2, 3, 2, 2]);
        assert_eq!(
            combined.iter().map(Vec::len).collect::<Vec<_>>(),
            [30, 96, 97, 200, 52, 48, 99, 10]
        );
    }
}

#[test]
fn long_inputs_are_blobs_and_short_ones_inline() {
    let mut swarm = Swarm::new();
    let all: Vec<_> = (0..200_u32)
        .map(|n| Ok(vec![n as u8; if n < 64 { 1 } else { 3_000 + n as usize }]))
        .collect();
    let expected = concat(&all);
    assert_eq!(swarm.combine(1, ROOM, None, all).unwrap().concat(), expected);
    assert_eq!(groups(&swarm), [32, 32, 32, 32, 32, 32, 8]);
}

#[test]
fn incomplete_outputs_are_an_error() {
    for count in [0, 1, 40, 100] {
        let mut all = outputs(count);
        all.push(Err(Lost));
        assert_eq!(Swarm::new().combine(1, ROOM, None, all.clone()), None, "{count}");
        assert_eq!(Swarm::new().combine(2, ROOM, None, all), None, "{count}");
    }
    // The follower of the run has gone.
    let (requests, requested) = mpsc::channel(1);
    let combiner = Combiner {
        levels: 1,
        policy: CombinePolicy::Always,
        max_bytes: ROOM,
        swarm: Arc::new(requests),
    };
    drop(requested);
    let blobs =
        outputs(40).into_iter().map(|output| output.map(|bytes| Blob::Memory(bytes.into())));
    let combined: Vec<_> = combiner.combine_outputs(blobs, None).unwrap().outputs().collect();
    assert!(matches!(&combined[..], [Err(Lost)]));
}

#[test]
fn a_failed_combine_job_is_an_error() {
    let swarm = Swarm::new();
    for failed in [false, true] {
        let mut draft = Draft::new(&swarm.home).unwrap();
        draft.push_inline(b"a").unwrap();
        let (_, _, of) = job(&swarm.home, draft, Role::Combine);
        if failed {
            give(&of, 0, b"exit status 3".to_vec(), true);
            of.seal(0);
        }
        of.close();
        let (to, items) = threads::sync_channel(2);
        to.send(Item::Pending(of, 0)).unwrap();
        to.send(Item::End).unwrap();
        let combined: Vec<_> = Combined { items, rank: 1, is_over: false }.outputs().collect();
        assert!(matches!(&combined[..], [Err(Lost)]), "{failed}");
    }
}

#[test]
fn only_many_long_outputs_are_combined() {
    let position = |chunks: u64, outputs: usize, bytes: u64| {
        let mut estimate = Estimate::new(Arc::new(AtomicU64::new(chunks)));
        let file = Arc::new(tempfile::tempfile().unwrap());
        let output = Blob::File { file, offset: 0, len: bytes };
        (0..outputs).position(|_| estimate.add(&output))
    };
    assert_eq!(position(63, 63, 64 << 20), None, "few chunks");
    assert_eq!(position(64, 64, (4 << 20) - 1), None, "small outputs");
    assert_eq!(position(64, 64, 4 << 20), Some(31), "after the first group");
    assert_eq!(position(64, 64, 100 << 20), Some(2), "three outputs have the minimum length");
    assert_eq!(position(1 << 20, 1_000, 256), Some(31));

    let mut swarm = Swarm::new();
    let all = outputs(100);
    let expected = concat(&all);
    let estimate = Estimate::new(Arc::new(AtomicU64::new(MIN_BYTES)));
    let combined = swarm.combine(2, ROOM, Some(estimate), all).unwrap();
    assert_eq!(
        (combined.concat(), combined.len()),
        (expected, 31 + 1),
        "outputs before the estimate are passed on unchanged"
    );
    let mut groups: Vec<usize> = swarm.jobs.into_iter().flat_map(|(_, chunks)| chunks).collect();
    groups.sort_unstable();
    assert_eq!(groups, [3, 5, 32, 32], "three parts of the first level are combined in the second");
}

#[test]
fn failed_chunks_have_no_output() {
    let swarm = Swarm::new();
    let segment = |count: u32, missing: u32| {
        let mut draft = Draft::new(&swarm.home).unwrap();
        (0..count).for_each(|_| draft.push_inline(b"x").unwrap());
        let (manifest, inputs, outputs) = job(&swarm.home, draft, Role::Map);
        for chunk in (0..count).rev().filter(|chunk| *chunk != missing) {
            give(&outputs, chunk, vec![chunk as u8], chunk % 7 == 3);
            outputs.seal(chunk);
        }
        outputs.close();
        Segment { manifest, inputs, outputs }
    };
    let read = |segments: Vec<Segment>| {
        Ordered::new(segments.into_iter()).map(|blob| blob.map(|blob| all(&blob)[0])).collect()
    };
    let good = |count: u8| (0..count).filter(|chunk| chunk % 7 != 3);
    let whole: Result<Vec<u8>, Lost> = read(vec![segment(40, 99), segment(10, 99)]);
    assert_eq!(whole, Ok(good(40).chain(good(10)).collect()));
    let broken: Result<Vec<u8>, Lost> = read(vec![segment(40, 39), segment(10, 99)]);
    assert_eq!(broken, Err(Lost));
}

#[test]
fn a_combine_job_is_removed_after_a_crash() {
    let Swarm { dir, home, .. } = Swarm::new();
    for role in [Role::Combine, Role::Map] {
        let mut draft = Draft::new(&home).unwrap();
        draft.push_inline(b"a").unwrap();
        job(&home, draft, role);
    }
    drop(home);
    let home = Home::open(&dir.path().join("home")).unwrap();
    let left = essaim_store::SavedJob::all(&home).unwrap();
    assert_eq!(
        left.iter()
            .map(|saved| saved.row().manifest.body.description.purpose.role())
            .collect::<Vec<_>>(),
        [Role::Map]
    );
    assert_eq!(std::fs::read_dir(dir.path().join("home/jobs")).unwrap().count(), 1);
}
