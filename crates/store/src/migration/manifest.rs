//! Conversion of a manifest. It depends on nothing but the old one and its [`Markers`].

use std::path::Path;

use essaim_base::saved::whole;
use essaim_jobs::as_here::{AsHere, Files};
use essaim_jobs::manifest::Former;
use essaim_jobs::native::{Native, Origin};
use essaim_jobs::step::Step;
use essaim_jobs::{
    AuthorId, BlobRef, Description, Halt, JobId, JobOptions, Keypair, Limits, Manifest, Mount,
    MountKind, OutFile, Program, Purpose, Seed, Signed, Trust, Wasm, bounds, decode,
};

use super::old_manifest::{
    OldAsHere, OldHalt, OldLimits, OldManifest, OldOptions, OldOrigin, OldRole, OldStep, OldTrust,
    Variables,
};
use super::old_placeholders;
use crate::inputs::{COMMAND, CUTTING};

/// Names of the files in a job's folder whose facts are in the manifest now.
pub(super) const MARKERS: [&str; 4] = [UNBOUNDED, GROWS, ENDLESS, SERVES];
const UNBOUNDED: &str = "unbounded";
const GROWS: &str = "grows";
const ENDLESS: &str = "endless";
const SERVES: &str = "serves";
/// Lowest number of a chunk that is a part of another job's chunk.
const FIRST_PART: u32 = 1 << 31;
/// Time limit in the manifest of a native job that has none, in milliseconds.
const ENDLESS_MILLIS: u64 = 7 * 24 * 3_600_000;
/// Time for which a job is kept that stands for no limit, in seconds.
const KEEP_ENDLESS: u32 = u32::MAX;
/// Swarm of a manifest of the first release, which names none.
const NO_SWARM: [u8; 32] = [0; 32];
/// Name that a program of the first release sees.
const FIRST_ARGV0: &str = "essaim";

/// Facts about a job that format 1 has in files beside its manifest.
#[derive(Default)]
pub(super) struct Markers {
    /// True if the limit on outputs, on memory or on time is only a default, which does not count in a private swarm.
    is_unbounded: bool,
    grows: bool,
    is_endless: bool,
    /// True if the author divides a chunk that needs more memory.
    has_cutting: bool,
    serves: Option<JobId>,
    is_of_command: bool,
}

impl Markers {
    /// Reads the markers in the folder of a job.
    pub(super) fn in_folder(dir: &Path) -> Markers {
        let has = |name| dir.join(name).exists();
        let serves = whole::read(dir.join(SERVES), whole::SHORT_BYTES).unwrap_or_default();
        let command = whole::text(dir.join(COMMAND)).unwrap_or_default();
        Markers {
            is_unbounded: has(UNBOUNDED),
            grows: has(GROWS),
            is_endless: has(ENDLESS),
            has_cutting: has(CUTTING),
            serves: decode(&serves, serves.len()).ok(),
            is_of_command: command.starts_with("cd ") || command.starts_with("essaim "),
        }
    }

    /// Returns the markers that the author has, unless the user has typed the very value of a default. A peer has never stored
    /// them. `is_private` is true of the job's swarm.
    pub(super) fn guessed(old: &OldManifest, is_private: bool) -> Markers {
        let OldOptions { limits, trust, copies, reduces, .. } = old.options;
        let is_free = is_private && matches!(trust, OldTrust::Own) && copies == 1;
        Markers {
            is_unbounded: is_free
                && !reduces
                && limits.output_bytes == OldLimits::USUAL.output_bytes,
            grows: is_free && limits.memory_bytes == OldLimits::USUAL.memory_bytes,
            is_endless: old.needs("exe") && limits.millis == ENDLESS_MILLIS,
            ..Markers::default()
        }
    }
}

/// Converts a manifest. Returns `None` if it is malformed, or if today's placeholders cannot express its arguments.
pub(super) fn convert(old: &OldManifest, markers: &Markers) -> Option<Manifest> {
    let argv = match old.is_of_first_release() && old.values > 0 {
        true => old_placeholders::arguments(&old.argv, old.values)?,
        false => old.argv.clone(),
    };
    with_arguments(old, argv, markers)
}

/// Converts the manifest of an ended job, whose chunks never run again.
pub(super) fn of_ended(old: &OldManifest) -> Option<Manifest> {
    let markers = Markers::default();
    convert(old, &markers).or_else(|| with_arguments(old, old.argv.clone(), &markers))
}

/// Signs a converted manifest with a key that is no secret. Only its author's node can sign it for others.
pub(super) fn unsigned(manifest: Manifest) -> Signed<Manifest> {
    Signed::sign(manifest, &Keypair::from_seed(&[0; 32]))
}

/// Completes a converted manifest with what its home did not know: the swarm in which its job goes on.
pub(crate) fn settle(manifest: &mut Manifest, swarm: [u8; 32], is_private: bool) {
    let Some(Former { before, after }) = &manifest.former else { return };
    if manifest.swarm == NO_SWARM {
        manifest.swarm = swarm;
    }
    if !is_private
        && let Some(old) = OldManifest::decode(&[before, &manifest.author.0[..], after].concat())
    {
        manifest.description.options = options(&old.options, &Markers::default(), false);
    }
}

fn with_arguments(old: &OldManifest, argv: Vec<String>, markers: &Markers) -> Option<Manifest> {
    let variables = old.variables()?;
    let program = program(old, &variables);
    let has_trees = old.needs("trees");
    let mount = |(name, blob): &(String, BlobRef)| {
        Some(Mount { kind: mount_kind(name, &program, has_trees)?, blob: *blob })
    };
    let out_file = |(path, destination): &(String, Option<String>)| {
        let destination = destination.clone().map(TryInto::try_into).transpose().ok()?;
        Some(OutFile { path: path.clone().try_into().ok()?, destination })
    };
    let is_allowing =
        |(name, value): &(String, String)| name == "ESSAIM_ALLOW_BROWSERS" && value == "1";
    let description = Description {
        name: bounds::cut(old.name.clone(), bounds::NAME_BYTES),
        purpose: purpose(old, markers),
        first_chunk: old.first_chunk,
        argv,
        values: old.values,
        allows_browsers: variables.plain.iter().any(is_allowing),
        env: variables.plain,
        chunk_env: variables.of_chunk,
        chunk_memory: variables.extras.memory,
        data: old.data.iter().map(mount).collect::<Option<_>>()?,
        out_files: old.out_files.iter().map(out_file).collect::<Option<_>>()?,
        has_trees,
        keeps_rest: old.needs("rest"),
        is_of_command: markers.is_of_command,
        options: options(&old.options, markers, program.is_native()),
        program,
    };
    // The table of an open job had one chunk, which meant nothing.
    let (chunks, pages) =
        if description.is_open() { (0, Vec::new()) } else { (old.chunks, old.pages.clone()) };
    let (before, after) = old.around_author();
    Some(Manifest {
        description,
        code: old.program,
        chunks,
        pages,
        input_bytes: 0,
        former: Some(Former { before: before.into(), after: after.into() }),
        author: AuthorId(old.author),
        swarm: old.swarm,
        created_ms: old.created_ms,
        nonce: old.nonce,
    })
}

fn purpose(old: &OldManifest, markers: &Markers) -> Purpose {
    // Only the author knows the job that is served, and deletes one that serves when it opens its home.
    let served = markers.serves.unwrap_or(JobId([0; 32]));
    let has_numbers_of_parts = old.first_chunk >= FIRST_PART && old.options.keep_seconds == 0;
    if old.needs("open") || old.needs("steps") {
        Purpose::Steps
    } else if old.role == OldRole::Combine {
        Purpose::Combine(served)
    } else if markers.serves.is_some() || has_numbers_of_parts {
        Purpose::Part(served)
    } else {
        Purpose::User
    }
}

fn program(old: &OldManifest, variables: &Variables) -> Program {
    let Variables { native, extras, lasting, as_here, .. } = variables;
    let Some(native) = native else {
        let argv0 = old.is_of_first_release().then(|| FIRST_ARGV0.to_owned());
        // Checks must find the bytes of the stored outputs, whose seed was the hash of the program.
        let seed = Seed { key: old.program.id.0, ..Seed::default() };
        return Program::Wasm(Wasm { invoke: old.invoke.clone(), argv0, seed });
    };
    let origin = match native.origin {
        OldOrigin::Worker => Origin::Worker,
        OldOrigin::Job => Origin::Job,
        OldOrigin::Environment => Origin::Environment,
    };
    Program::from(Native {
        origin,
        command: native.command.clone(),
        requires: native.requires.clone(),
        platform: native.platform.clone(),
        tags: native.tags.clone(),
        cores: native.cores,
        speculates: native.speculates,
        gpus: extras.gpus,
        software: extras.software.clone(),
        has_slot: extras.has_slot,
        logs: extras.logs.clone(),
        checkpoint: lasting.checkpoint.clone(),
        step: lasting.step.clone().map(step),
        as_here: as_here.clone().map(|old| view(old, lasting.has_pack)),
    })
}

fn step(OldStep { argv, outputs, logs, folder, returns_rest }: OldStep) -> Step {
    Step { argv, outputs, logs, folder, returns_rest, seed: None }
}

fn view(
    OldAsHere { program, platform, requires, unsent, run }: OldAsHere,
    has_pack: bool,
) -> AsHere {
    let needs_view = unsent.as_deref() == Some("software");
    let unsent = unsent.filter(|_| !needs_view);
    let files = if has_pack { Files::Project } else { Files::Live };
    AsHere { program, platform, requires, unsent, needs_view, files, run }
}

/// Returns the kind of a data file, which format 1 has in the beginning of its name.
fn mount_kind(name: &str, program: &Program, has_trees: bool) -> Option<MountKind> {
    let layer = name.strip_prefix("essaim/environment/").and_then(|rest| rest.split_once('/'));
    if name.is_empty() {
        Some(MountKind::Archive)
    } else if has_trees && name.starts_with("essaim/tree/") {
        Some(MountKind::Tree)
    } else if !program.is_native() && name == "essaim/image" {
        Some(MountKind::Image)
    } else if program.has_pack() && name.starts_with("essaim-pack/") {
        Some(MountKind::Pack)
    } else if let Some((number, _)) = layer.filter(|_| program.is_native()) {
        number.parse().ok().map(MountKind::Layer)
    } else {
        MountKind::file(name).ok()
    }
}

fn options(old: &OldOptions, markers: &Markers, is_native: bool) -> JobOptions {
    let OldLimits { memory_bytes, output_bytes, millis, fuel } = old.limits;
    let mut limits = Limits {
        memory_bytes,
        first_memory_bytes: None,
        output_bytes: if markers.is_unbounded { bounds::FILE_BYTES } else { output_bytes },
        millis: if markers.is_endless { None } else { Some(millis) },
        fuel,
    };
    if markers.grows && !markers.has_cutting {
        limits = limits.with_growth(is_native);
    }
    let is_ok = |status: &u8| (old.ok[usize::from(status / 64)] >> (status % 64)) & 1 == 1;
    JobOptions {
        limits,
        strict: old.strict,
        ok: (0..=u8::MAX).filter(is_ok).collect(),
        trust: match old.trust {
            OldTrust::Own => Trust::Own,
            OldTrust::Audit => Trust::Audit,
            OldTrust::Quorum => Trust::Quorum,
        },
        copies: old.copies,
        retries: old.retries,
        halt: match old.halt {
            OldHalt::Now(failures) => Halt::Now(failures),
            OldHalt::Soon(failures) => Halt::Soon(failures),
            OldHalt::Never => Halt::Never,
        },
        reduces: old.reduces,
        parts_may_grow: markers.grows && markers.has_cutting,
        keep_seconds: Some(old.keep_seconds).filter(|seconds| *seconds != KEEP_ENDLESS),
    }
}
