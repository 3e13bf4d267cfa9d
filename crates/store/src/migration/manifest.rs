//! Conversion of a manifest. It depends on nothing but the old one and its [`Markers`].

use std::path::Path;

use essaim_base::saved::whole;

use essaim_jobs::halt::Threshold;
use essaim_jobs::manifest::Former;
use essaim_jobs::native::{Files, Native, Software};
use essaim_jobs::step::Step;
use essaim_jobs::{
    AuthorId, BlobId, BlobRef, Description, Halt, JobId, JobOptions, Keypair, Limits, Manifest,
    Mount, MountKind, OutFile, Program, Purpose, Seed, Signed, Trust, Wasm, bounds, decode,
};

use super::old_manifest::{
    OldHalt, OldLimits, OldManifest, OldOptions, OldOrigin, OldRole, OldStep, OldTrust, Variables,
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

/// Beginning of the name of a data file that is a part of the job's software.
const LAYER: &str = "essaim/environment/";
/// Beginning of the name of one that is a part of its pack.
const PACK: &str = "essaim-pack/";
/// Text that stands for the root folder of that software in a variable.
const ENVIRONMENT_FOLDER: &str = "{environment}";
/// Folders with the commands of any system.
const SYSTEM_PATH: &str = "/usr/local/bin:/usr/bin:/bin";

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
    // The software of a job is its author's own now, and comes on demand, with all other files.
    let is_needed = |(name, _): &&(String, BlobRef)| {
        !program.is_native()
            || !name.starts_with(LAYER) && (program.has_pack() || !name.starts_with(PACK))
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
        env: with_software(variables.plain, &variables.extras.software),
        chunk_env: variables.of_chunk,
        chunk_memory: variables.extras.memory,
        data: old.data.iter().filter(is_needed).map(mount).collect::<Option<_>>()?,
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
    let has_software = old.data.iter().any(|(name, _)| name.starts_with(LAYER));
    let is_sent = as_here.is_none() && matches!(native.origin, OldOrigin::Job);
    let (files, software) = match as_here {
        _ if has_software => (Files::Live, Software::Authors),
        None => (Files::Nothing, Software::Workers),
        Some(_) if lasting.has_pack => (Files::Packed, Software::Workers),
        Some(view) if view.unsent.is_some() => (Files::Live, Software::Authors),
        Some(_) => (Files::Live, Software::Preferred),
    };
    // The author begins this run when it continues the job.
    let new_run = has_software
        .then(|| BlobId::of(&essaim_jobs::encode(&(old.author, old.created_ms, old.nonce))));
    let of_view = as_here.iter().flat_map(|view| &view.requires);
    let platform = as_here.as_ref().map(|view| &view.platform).or(native.platform.as_ref());
    Program::from(Native {
        program: as_here.as_ref().map_or(&native.command, |view| &view.program).clone(),
        platform: platform.cloned().unwrap_or_else(essaim_jobs::native::platform),
        files,
        software,
        requires: native.requires.iter().chain(of_view).cloned().collect(),
        run: as_here.as_ref().map_or(new_run, |view| view.run),
        has_own_folder: as_here.is_none(),
        is_sent,
        serves: matches!(native.origin, OldOrigin::Environment),
        tags: native.tags.clone(),
        cores: native.cores,
        speculates: native.speculates,
        gpus: extras.gpus,

        has_slot: extras.has_slot,
        logs: extras.logs.clone(),
        checkpoint: lasting.checkpoint.clone(),
        step: lasting.step.clone().map(step),
    })
}

fn step(OldStep { argv, outputs, logs, folder, returns_rest }: OldStep) -> Step {
    Step { argv, outputs, logs, folder, returns_rest, ..Step::default() }
}

/// Returns the variables with which a job finds its software on its author's machine. The `folders` with its commands
/// begin at the root, except for a hidden one with single commands of the system.
fn with_software(
    mut variables: Vec<(String, String)>,
    folders: &[String],
) -> Vec<(String, String)> {
    if folders.is_empty() {
        return variables;
    }
    for (_, value) in &mut variables {
        *value = value.replace(ENVIRONMENT_FOLDER, "");
    }
    let real = folders.iter().filter(|folder| !folder.starts_with(".essaim"));
    let start: String = real.map(|folder| format!("/{folder}:")).collect();
    match variables.iter_mut().find(|(name, _)| name == "PATH") {
        Some((_, path)) => path.insert_str(0, &start),
        None if start.is_empty() => {}
        None => variables.push(("PATH".to_owned(), start + SYSTEM_PATH)),
    }
    variables
}

/// Returns the kind of a data file, which format 1 has in the beginning of its name.
fn mount_kind(name: &str, program: &Program, has_trees: bool) -> Option<MountKind> {
    if name.is_empty() {
        Some(MountKind::Archive)
    } else if has_trees && name.starts_with("essaim/tree/") {
        Some(MountKind::Tree)
    } else if !program.is_native() && name == "essaim/image" {
        Some(MountKind::Image)
    } else if program.has_pack() && name.starts_with(PACK) {
        Some(MountKind::Pack)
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
            OldHalt::Now(failures) => Halt::Now(Threshold::failures(failures)),
            OldHalt::Soon(failures) => Halt::Soon(Threshold::failures(failures)),
            OldHalt::Never => Halt::Never,
        },
        reduces: old.reduces,
        parts_may_grow: markers.grows && markers.has_cutting,
        keep_seconds: Some(old.keep_seconds).filter(|seconds| *seconds != KEEP_ENDLESS),
    }
}
