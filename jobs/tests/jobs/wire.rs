//! Tests of encoding and decoding. Encoded values decode to themselves, and no bytes make decoding
//! panic or use more memory than its bound allows.
#![allow(unsafe_code, reason = "a counting allocator is what measures the bound")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::fmt::Debug;

use bytes::Bytes;

use essaim_jobs::bounds::{self, Text};
use essaim_jobs::halt::Threshold;
use essaim_jobs::manifest::Former;
use essaim_jobs::native::Native;
use essaim_jobs::wire::decode_canonical;
use essaim_jobs::{
    AuthorId, BlobId, BlobRef, ChunkIndex, ChunkInput, Description, FailureKind, FailureNote, Halt,
    IntervalSet, JobId, JobOptions, Keypair, Leaf, Limit, Limits, Manifest, ManifestError, Mount,
    MountKind, OutFile, Page, Program, Purpose, Receipt, Resource, Results, Signed, Trust, Wasm,
    WireError, decode, encode,
};
use proptest::prelude::*;
use serde::Serialize;
use serde::de::DeserializeOwned;

struct Counting;

thread_local! {
    static LIVE: Cell<usize> = const { Cell::new(0) };
    static PEAK: Cell<usize> = const { Cell::new(0) };
}

// SAFETY: forwards every call to the system allocator, and only counts bytes.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let live = LIVE.get() + layout.size();
        LIVE.set(live);
        PEAK.set(PEAK.get().max(live));
        unsafe { System.alloc(layout) }
    }
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        LIVE.set(LIVE.get().saturating_sub(layout.size()));
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Returns the result of `work` and the peak number of bytes that this thread allocates in it.
fn peak<T>(work: impl FnOnce() -> T) -> (T, usize) {
    LIVE.set(0);
    PEAK.set(0);
    let out = work();
    (out, PEAK.get())
}

fn bytes(max: usize) -> impl Strategy<Value = Bytes> {
    prop::collection::vec(any::<u8>(), 0..=max).prop_map(Bytes::from)
}

fn blob() -> impl Strategy<Value = BlobRef> {
    blob_up_to(bounds::FILE_BYTES)
}

fn blob_up_to(max: u64) -> impl Strategy<Value = BlobRef> {
    (any::<[u8; 32]>(), 0..=max).prop_map(|(id, len)| BlobRef { id: BlobId(id), len })
}

fn text<const N: usize>() -> impl Strategy<Value = Text<N>> {
    "[ -~é漢]{0,20}".prop_map(|text| Text::try_from(text).unwrap())
}

fn input() -> impl Strategy<Value = ChunkInput> {
    prop_oneof![
        bytes(bounds::INLINE_INPUT).prop_map(ChunkInput::Inline),
        blob().prop_map(ChunkInput::Blob),
        (text(), blob()).prop_map(|(name, blob)| ChunkInput::File { name, blob })
    ]
}

fn leaf() -> impl Strategy<Value = Leaf> {
    prop_oneof![
        bytes(bounds::INLINE_OUTPUT).prop_map(Leaf::Inline),
        blob().prop_map(Leaf::Blob),
        note().prop_map(Leaf::Failed),
    ]
}

fn note() -> impl Strategy<Value = FailureNote> {
    let limit =
        (prop_oneof![0..4_u8, Just(u8::MAX)], any::<u64>()).prop_map(|(resource, value)| Limit {
            resource: Resource::try_from(resource).unwrap(),
            value,
        });
    let texts = ("[ -~é]{0,60}", "[ -~é]{0,20}");
    (any::<bool>(), 0..11_u8, prop::option::of(limit), texts).prop_map(
        |(deterministic, kind, limit, (message, hint))| {
            let kind = FailureKind::try_from(kind).unwrap();
            FailureNote { deterministic, kind, limit, message, hint }
        },
    )
}

fn key() -> Keypair {
    Keypair::from_seed(&[7; 32])
}

fn word() -> impl Strategy<Value = String> {
    "[ -~é漢]{0,20}"
}

prop_compose! {
    fn manifest()(
        name in word(), code in blob_up_to(bounds::PROGRAM_BYTES), argv in prop::collection::vec(word(), 0..4),
        env in prop::collection::vec((word(), word()), 0..3), data in prop::collection::vec(blob(), 0..3),
        out_files in prop::collection::vec((text(), prop::option::of(text())), 0..3),
        chunks in 1_u32..10_000, page in blob_up_to(Page::MAX_BYTES as u64), copies in 1..=bounds::COPIES, millis in 1_u64..100_000, fuel: Option<u64>, strict: bool, nonce: u64,
        retries in 0..u32::MAX / 2, reduces: bool, keep_seconds in prop::option::of(0..bounds::KEEP_SECONDS),
    ) -> Manifest {
        let options = JobOptions {
            limits: Limits { millis: Some(millis), fuel, ..Limits::default() },
            strict, ok: (0..copies).map(|number| number * 31).collect(), trust: [Trust::Own, Trust::Audit, Trust::Quorum][retries as usize % 3], copies, retries,
            halt: [Halt::Now, Halt::Soon, |_| Halt::Never][retries as usize % 3](Threshold::failures(retries)),
            reduces, parts_may_grow: strict, keep_seconds,
        };
        let program = if options.are_results_checked() {
            Program::Wasm(Wasm { invoke: reduces.then(|| format!("run{copies}")), argv0: strict.then(|| name.clone()), seed: u64::from(retries).into() })
        } else {
            Native { logs: argv.clone(), checkpoint: argv.clone(), requires: argv.clone(), has_own_folder: strict, ..Native::new("run".into()) }.into()
        };
        let description = Description {
            name, program, purpose: if strict { Purpose::Combine(JobId([copies; 32])) } else { Purpose::User },
            argv, values: copies - 1, chunk_env: env.clone(), env, first_chunk: retries, options,
            data: (0_u8..).zip(data).map(|(number, blob)| Mount { kind: MountKind::file(&format!("data/{number}")).unwrap(), blob }).collect(),
            out_files: out_files.into_iter().map(|(path, destination)| OutFile { path, destination }).collect(),
            ..Description::default()
        };
        Manifest {
            description, code, chunks, pages: vec![page; (chunks as usize).div_ceil(bounds::PAGE_CHUNKS)], input_bytes: nonce,
            former: None, author: AuthorId(key().public()), swarm: [copies; 32], created_ms: nonce / 2, nonce,
        }
    }
}

prop_compose! {
    fn results()(leaves in prop::collection::vec(leaf(), 0..20), gap in 1_u32..5, job: [u8; 32], cpu_micros: u64) -> Results {
        let chunks = (0..leaves.len() as u32).map(|i| ChunkIndex(i * gap)).collect();
        let receipt = Receipt { job: JobId(job), chunks, root: Receipt::root(&leaves), engine: "e".into(), cpu_micros };
        Results { receipt: Signed::sign(receipt, &key()), leaves }
    }
}

fn round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
    let bytes = encode(value);
    assert_eq!(&decode_canonical::<T>(&bytes, bytes.len()).unwrap(), value);
    assert_eq!(
        decode::<T>(&bytes, bytes.len() - 1).unwrap_err(),
        WireError::TooLarge { len: bytes.len(), max: bytes.len() - 1 }
    );
    let mut longer = bytes.clone();
    longer.push(0);
    assert_eq!(decode::<T>(&longer, longer.len()).unwrap_err(), WireError::Trailing(1));
}

/// Checks that decoding `bytes` allocates at most a small constant, plus a fixed number of bytes
/// per byte of the message.
fn bounded<T: DeserializeOwned>(bytes: &[u8], max: usize) {
    let (_, peak) = peak(|| decode::<T>(bytes, max).is_ok());
    // On the wire an element has at least one byte; in memory the largest has 160, and a vector
    // doubles.
    assert!(
        peak <= 16_384 + bytes.len() * 320,
        "{} bytes made {peak} bytes of memory",
        bytes.len()
    );
}

proptest! {
    #[test]
    fn manifests_round_trip_and_are_checked(manifest in manifest()) {
        round_trip(&manifest);
        let signed = Signed::sign(manifest.clone(), &key());
        round_trip(&signed);
        let verified = signed.clone().into_checked();
        prop_assert_eq!(verified.as_ref().map(|verified| &**verified), Ok(&manifest));
        prop_assert_eq!(verified.map(|verified| encode(&verified)), Ok(encode(&signed)));
        let mut other = signed;
        other.body.nonce ^= 1;
        prop_assert_ne!(other.body.id(), manifest.id());
        prop_assert_eq!(other.into_checked(), Err(ManifestError::NotTheAuthor));
    }

    #[test]
    fn pages_round_trip(inputs in prop::collection::vec(input(), 0..50)) {
        let pages = Page::paginate(inputs.clone());
        pages.iter().for_each(round_trip);
        let back: Vec<_> = pages.into_iter().flat_map(|page| page.0).collect();
        prop_assert_eq!(back, inputs);
    }

    #[test]
    fn results_round_trip_and_any_change_is_detected(results in results(), at: prop::sample::Index) {
        round_trip(&results);
        prop_assert_eq!(results.verify(), Ok(()));
        let mut wrong = results.clone();
        wrong.receipt.body.cpu_micros ^= 1;
        prop_assert!(wrong.verify().is_err());
        if !results.leaves.is_empty() {
            let mut wrong = results;
            let at = at.index(wrong.leaves.len());
            wrong.leaves[at] = Leaf::Inline(Bytes::from_static(b"a wrong output"));
            prop_assert!(wrong.verify().is_err());
        }
    }

    #[test]
    fn no_bytes_make_decoding_panic_or_allocate_too_much(bytes in prop::collection::vec(any::<u8>(), 0..600)) {
        bounded::<Signed<Manifest>>(&bytes, bounds::MANIFEST_BYTES);
        bounded::<Page>(&bytes, Page::MAX_BYTES);
        bounded::<Results>(&bytes, 1 << 20);
        bounded::<IntervalSet>(&bytes, 1 << 20);
        bounded::<FailureNote>(&bytes, bounds::FAILURE_BYTES);
    }

    #[test]
    fn failures_come_back_even_of_an_unknown_kind(note in note()) {
        round_trip(&note);
        prop_assert!(encode(&note).len() <= bounds::FAILURE_BYTES);
    }

    #[test]
    fn a_damaged_failure_is_decoded_within_its_bounds_or_refused(note in note(), at: prop::sample::Index, byte: u8) {
        let mut bytes = encode(&note);
        let i = at.index(bytes.len());
        bytes[i] = byte;
        bounded::<FailureNote>(&bytes, bounds::FAILURE_BYTES);
        if let Ok(note) = decode::<FailureNote>(&bytes, bounds::FAILURE_BYTES) {
            prop_assert!(note.message.len() <= bounds::FAILURE_MESSAGE_BYTES && note.hint.len() <= bounds::HINT_BYTES);
        }
    }

    #[test]
    fn no_damaged_message_makes_decoding_panic(results in results(), manifest in manifest(), at: prop::sample::Index, byte: u8) {
        let mut bytes = encode(&results);
        let i = at.index(bytes.len());
        bytes[i] = byte;
        bounded::<Results>(&bytes, 1 << 20);
        let mut bytes = encode(&Signed::sign(manifest, &key()));
        let i = at.index(bytes.len());
        bytes[i] = byte;
        bounded::<Signed<Manifest>>(&bytes, bounds::MANIFEST_BYTES);
    }
}

#[test]
fn a_claimed_length_allocates_nothing() {
    // One page claims 4,096 chunks and ends there; another claims 2^32 chunks.
    for claim in [vec![0x80, 0x20], vec![0xff, 0xff, 0xff, 0xff, 0x0f]] {
        let (ok, peak) = peak(|| decode::<Page>(&claim, 64).is_ok());
        assert!(!ok && peak < 16_384, "{peak} bytes for {claim:?}");
    }
}

#[test]
fn a_signature_is_valid_for_one_kind_of_statement() {
    #[derive(Serialize, Clone)]
    struct Twin(Receipt);
    impl essaim_jobs::Signable for Twin {
        const DOMAIN: &'static str = "essaim test twin of a receipt";
    }
    let receipt = Receipt {
        job: JobId([1; 32]),
        chunks: IntervalSet::new(),
        root: [0; 32],
        engine: "e".into(),
        cpu_micros: 0,
    };
    let twin = Signed::sign(Twin(receipt.clone()), &key());
    assert_eq!(encode(&twin.body), encode(&receipt), "the same bytes are signed");
    let bytes = encode(&twin);
    let forged: Signed<Receipt> = decode(&bytes, bytes.len()).unwrap();
    assert!(twin.verify().is_ok());
    assert!(forged.verify().is_err());
}

#[test]
fn lists_and_texts_beyond_their_bounds_are_refused() {
    let page = Page(vec![ChunkInput::Inline(Bytes::new()); bounds::PAGE_CHUNKS + 1]);
    assert!(decode::<Page>(&encode(&page), usize::MAX).is_err());
    let long = Page(vec![ChunkInput::Inline(Bytes::from(vec![0; bounds::INLINE_INPUT + 1]))]);
    assert!(decode::<Page>(&encode(&long), usize::MAX).is_err());
    assert!(Text::<3>::try_from("four".to_owned()).is_err());
    assert!(decode::<Text<3>>(&encode(&"four"), 64).is_err());
    let long = "m".repeat(bounds::FAILURE_MESSAGE_BYTES + 1);
    let note = FailureNote { message: long, ..FailureNote::new(FailureKind::Exit, "", "") };
    assert!(decode::<FailureNote>(&encode(&note), usize::MAX).is_err());
    let long = "h".repeat(bounds::HINT_BYTES + 1);
    let note = FailureNote { hint: long, ..FailureNote::new(FailureKind::Exit, "", "") };
    assert!(decode::<FailureNote>(&encode(&note), usize::MAX).is_err());
    let leaf = Leaf::Inline(Bytes::from(vec![0; bounds::INLINE_OUTPUT + 1]));
    assert!(decode::<Leaf>(&encode(&leaf), usize::MAX).is_err());
}

#[test]
fn a_reference_to_a_blob_that_is_too_long_is_refused() {
    let name = |len| BlobRef { id: BlobId([1; 32]), len };
    let longest = name(bounds::FILE_BYTES);
    assert_eq!(decode(&encode(&longest), 64), Ok(longest));
    for len in [bounds::FILE_BYTES + 1, 1 << 50, u64::MAX] {
        assert!(decode::<BlobRef>(&encode(&name(len)), 64).is_err(), "{len}");
    }
}

fn plain_manifest() -> Manifest {
    let blob = BlobRef { id: BlobId([0; 32]), len: 1 };
    let author = AuthorId(key().public());
    Manifest { chunks: 1, pages: vec![blob], author, ..Manifest::new(Description::default(), blob) }
}

fn mount(kind: MountKind) -> Mount {
    Mount { kind, blob: BlobRef::of(b"data") }
}

/// Makes a job a native one, and returns its program.
fn native(job: &mut Description) -> &mut Native {
    job.options.trust = Trust::Own;
    job.program = Native::new("xz".into()).into();
    job.program.native_mut().unwrap()
}

#[test]
fn the_error_for_a_manifest_names_the_field() {
    let good = plain_manifest();
    assert_eq!(good.check(), Ok(()));
    type Spoil = fn(&mut Manifest);
    let cases: [(&str, Spoil); 7] = [
        ("number of chunks", |m| m.chunks = 0),
        ("number of chunks", |m| m.description.purpose = Purpose::Steps),
        ("first chunk's number", |m| m.description.first_chunk = u32::MAX),
        ("number of pages", |m| m.chunks = 5_000),
        ("program's length", |m| m.code.len = bounds::PROGRAM_BYTES + 1),
        ("length of a page", |m| m.pages[0].len = Page::MAX_BYTES as u64 + 1),
        ("former identifier", |m| {
            m.former = Some(Former { before: Bytes::new(), after: vec![0; 65].into() });
        }),
    ];
    for (field, spoil) in cases {
        let mut bad = good.clone();
        spoil(&mut bad);
        assert_eq!(bad.check(), Err(ManifestError::OutOfBounds(field)));
    }
}

#[test]
fn the_error_for_a_description_names_the_field() {
    type Spoil = fn(&mut Description);
    let cases: &[(&str, Spoil)] = &[
        ("number of environment variables", |job| {
            job.env = vec![Default::default(); bounds::ENV];
            job.chunk_env = vec![Default::default()];
        }),
        ("number of data files", |job| {
            job.data = vec![mount(MountKind::Archive); bounds::MOUNTS + 1];
        }),
        ("kind of a data file", |job| job.data = vec![mount(MountKind::Tree)]),
        ("kind of a data file", |job| job.data = vec![mount(MountKind::Pack)]),
        ("kind of a data file", |job| job.data = vec![mount(MountKind::Pack)]),
        ("length of a data file", |job| {
            job.data = vec![mount(MountKind::Archive)];
            job.data[0].blob.len = bounds::FILE_BYTES + 1;
        }),
        ("data names", |job| job.data = vec![mount(MountKind::file("../up").unwrap())]),
        ("data names", |job| job.data = vec![mount(MountKind::file("").unwrap())]),
        ("program", |job| native(job).program.clear()),
        ("program", |job| native(job).cores = 0),
        ("trust", |job| job.program = Native::new("xz".into()).into()),
        ("copies", |job| job.options.copies = 0),
        ("copies", |job| job.options.copies = bounds::COPIES + 1),
        ("keep time", |job| job.options.keep_seconds = Some(u32::MAX)),
        ("memory limit", |job| job.options.limits.memory_bytes = (4 << 30) + 1),
        ("first memory", |job| job.options.limits = job.options.limits.with_growth(false)),
        ("first memory", |job| {
            native(job);
            job.options.limits.first_memory_bytes = Some(u64::MAX);
        }),
        ("time limit", |job| job.options.limits.millis = Some(0)),
        ("time limit", |job| job.options.limits.millis = None),
    ];
    for (field, spoil) in cases {
        let mut bad = plain_manifest();
        spoil(&mut bad.description);
        assert_eq!(bad.check(), Err(ManifestError::OutOfBounds(field)));
    }
}

#[test]
fn a_description_with_too_much_is_neither_sent_nor_decoded() {
    fn long(bytes: usize) -> String {
        "x".repeat(bytes + 1)
    }
    fn many(most: usize) -> Vec<String> {
        vec!["x".to_owned(); most + 1]
    }
    let cases: &[fn(&mut Description)] = &[
        |job| job.name = long(bounds::NAME_BYTES),
        |job| job.argv = many(bounds::ARGV),
        |job| job.argv = vec![long(bounds::ARG_BYTES)],
        |job| job.env = vec![Default::default(); bounds::ENV + 1],
        |job| job.env = vec![(long(bounds::ARG_BYTES), String::new())],
        |job| job.chunk_env = vec![(String::new(), long(bounds::ARG_BYTES))],
        |job| job.chunk_memory = Some(long(bounds::ARG_BYTES)),
        |job| {
            let file = OutFile { path: Text::default(), destination: None };
            job.out_files = vec![file; bounds::OUT_FILES + 1];
        },
        |job| {
            job.program =
                Program::Wasm(Wasm { invoke: Some(long(bounds::NAME_BYTES)), ..Wasm::default() });
        },
        |job| native(job).requires = many(bounds::TAGS),
        |job| native(job).tags = vec![long(bounds::ARG_BYTES)],
        |job| native(job).platform = long(bounds::ARG_BYTES),
        |job| native(job).program = long(bounds::ARG_BYTES),
        |job| native(job).logs = many(essaim_jobs::logs::LOG_FILES),
        |job| native(job).checkpoint = many(essaim_jobs::checkpoint::CHECKPOINT_PATHS),
    ];
    for (number, spoil) in cases.iter().enumerate() {
        let mut job = Description::default();
        spoil(&mut job);
        assert!(job.check().is_err(), "case {number}");
        assert!(decode::<Description>(&encode(&job), usize::MAX).is_err(), "case {number}");
    }
}

#[test]
fn only_its_author_can_claim_the_former_identifier_of_a_job() {
    let stored = [&b"an older form"[..], &key().public(), b"its end"].concat();
    let noted = JobId(BlobId::of(&stored).0);
    let former = Some(Former { before: "an older form".into(), after: "its end".into() });
    let converted = Manifest { former, ..plain_manifest() };
    round_trip(&converted);
    assert_eq!(Signed::sign(converted.clone(), &key()).into_checked().unwrap().id(), noted);

    let stranger = Keypair::from_seed(&[8; 32]);
    let copied = Signed::sign(converted.clone(), &stranger).into_checked();
    assert_eq!(copied, Err(ManifestError::NotTheAuthor));
    let author = AuthorId(stranger.public());
    let whole = Some(Former { before: stored.into(), after: Bytes::new() });
    for former in [converted.former.clone(), whole] {
        let own = Signed::sign(Manifest { author, former, ..plain_manifest() }, &stranger);
        assert_ne!(own.into_checked().unwrap().id(), noted);
    }
}
