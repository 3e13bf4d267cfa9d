//! Description of a job: its program, and all that the program gets beside the input of a chunk.
//!
//! Every door fills one in, and the job's [`Manifest`](crate::Manifest) contains it as it is.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::bounds::{self, TooLong};
use crate::id::{BlobId, BlobRef, JobId};
use crate::manifest_error::ManifestError;
use crate::names::{Name, check_names};
use crate::native::{Files, Native};
use crate::options::JobOptions;
use crate::output::OutFile;
use crate::role::Role;
use crate::seed::Seed;

/// Description of a job, without its code and its chunks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// Name of the job for people. It is also the name that the program sees (`argv[0]`), unless
    /// [`Wasm::argv0`] has another.
    #[serde(deserialize_with = "bounds::text::<_, { bounds::NAME_BYTES }>")]
    pub name: String,
    /// Kind of the program, with all that only this kind has.
    pub program: Program,
    /// Reason why the job exists.
    pub purpose: Purpose,
    /// Number of the job's first chunk, as the program sees it. It is not 0 if the job continues
    /// the input of another job.
    pub first_chunk: u32,
    /// Arguments of the program, without the program's own name.
    #[serde(deserialize_with = "bounds::words::<_, { bounds::ARGV }>")]
    pub argv: Vec<String>,
    /// Maximum number of values per chunk for the placeholders in the program's arguments. The
    /// values come from the chunk's input, or are the name of its input file
    /// ([`crate::placeholder`]); 0 if the arguments have no placeholders.
    pub values: u8,
    /// Environment variables that the program sees.
    #[serde(deserialize_with = "bounds::variables")]
    pub env: Vec<(String, String)>,
    /// Further variables, whose values have placeholders as the arguments do.
    #[serde(deserialize_with = "bounds::variables")]
    pub chunk_env: Vec<(String, String)>,
    /// Text with placeholders that stands for the memory limit of each chunk. The job's limit is
    /// the highest one.
    #[serde(deserialize_with = "bounds::optional_text::<_, { bounds::ARG_BYTES }>")]
    pub chunk_memory: Option<String>,
    /// Blobs that all chunks need, beside the code.
    #[serde(deserialize_with = "bounds::seq::<_, _, { bounds::MOUNTS + bounds::DATA_PARTS }>")]
    pub data: Vec<Mount>,
    /// Files written by the program that are part of each chunk's output.
    #[serde(deserialize_with = "bounds::seq::<_, _, { bounds::OUT_FILES }>")]
    pub out_files: Vec<OutFile>,
    /// True if chunks may find trees of files, and leave their output files as one ([`crate::tree`]).
    pub has_trees: bool,
    /// True if the files that a program writes beside its output files are not thrown away. A native
    /// program with a folder of its own returns them, and WebAssembly fails.
    pub keeps_rest: bool,
    /// True if the members of a private swarm may pass the job on to their volunteers.
    pub allows_browsers: bool,
    /// True if a command line has submitted the job. The same line then continues it. Only the
    /// author reads this field.
    pub is_of_command: bool,
    /// Limits of the chunks, and rules for checks and failures.
    pub options: JobOptions,
}

/// Kind of a job's program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Program {
    /// WebAssembly module, which is the job's code.
    Wasm(Wasm),
    /// Command of the operating system.
    Native(Box<Native>),
}

/// Way to start a WebAssembly module.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wasm {
    /// Exported function that runs a chunk. It has no parameters. If it returns a number, this is
    /// the exit status. `None` means the function `_start` of a WASI command.
    #[serde(deserialize_with = "bounds::optional_text::<_, { bounds::NAME_BYTES }>")]
    pub invoke: Option<String>,
    /// Name that the program sees, if that is not the name of its job.
    #[serde(deserialize_with = "bounds::optional_text::<_, { bounds::NAME_BYTES }>")]
    pub argv0: Option<String>,
    /// Source of the random bytes and of the clock.
    pub seed: Seed,
}

/// Reason why a job exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// A user has asked for the job. Peers keep only such a job for an absent author.
    #[default]
    User,
    /// The job runs the parts of a chunk of the given job.
    Part(JobId),
    /// The job combines the outputs of the given job.
    Combine(JobId),
    /// The job is open, and runs [steps](crate::step).
    Steps,
}

/// Blob that all chunks of a job need.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// Meaning of the blob.
    pub kind: MountKind,
    /// Hash and length of the blob.
    pub blob: BlobRef,
}

/// Meaning of a blob that all chunks need. Blobs that belong together are listed in their order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MountKind {
    /// Data file, with its path below the program's root folder, for example `model/weights.bin`.
    /// See [`check_names`].
    File(Name),
    /// Archive of data files, which have their own paths ([`crate::archive`]).
    Archive,
    /// Blob of the [tree](crate::tree) for all chunks if it is the first; else one of the tree's files.
    Tree,
    /// Part of the *pack*, which has the author's files for a detached native job.
    Pack,
    /// Memory from which a WebAssembly program starts, from address 0 on (*image*).
    Image,
}

impl Default for Program {
    fn default() -> Program {
        Program::Wasm(Wasm::default())
    }
}

impl From<Native> for Program {
    fn from(native: Native) -> Program {
        Program::Native(Box::new(native))
    }
}

impl Program {
    /// Returns the program if it is a native one.
    #[must_use]
    pub fn native(&self) -> Option<&Native> {
        match self {
            Program::Wasm(_) => None,
            Program::Native(native) => Some(native),
        }
    }

    /// Returns the program if it is a native one, to change it.
    pub fn native_mut(&mut self) -> Option<&mut Native> {
        match self {
            Program::Wasm(_) => None,
            Program::Native(native) => Some(native),
        }
    }

    /// True if the program is a native one.
    #[must_use]
    pub fn is_native(&self) -> bool {
        self.native().is_some()
    }

    /// Returns [`Wasm::invoke`]. A native program has no such function.
    #[must_use]
    pub fn invoke(&self) -> Option<&str> {
        match self {
            Program::Wasm(wasm) => wasm.invoke.as_deref(),
            Program::Native(_) => None,
        }
    }

    /// Returns [`Wasm::seed`]. A native program has the random bytes and the clock of its machine.
    #[must_use]
    pub fn seed(&self) -> Option<Seed> {
        match self {
            Program::Wasm(wasm) => Some(wasm.seed),
            Program::Native(_) => None,
        }
    }

    /// Returns the same seed, to change it.
    pub fn seed_mut(&mut self) -> Option<&mut Seed> {
        match self {
            Program::Wasm(wasm) => Some(&mut wasm.seed),
            Program::Native(_) => None,
        }
    }

    /// Gives the program another seed, unless it is a native one.
    pub fn set_seed(&mut self, seed: Seed) {
        if let Some(own) = self.seed_mut() {
            *own = seed;
        }
    }

    /// Returns [`Native::run`]. WebAssembly has none.
    #[must_use]
    pub fn run(&self) -> Option<BlobId> {
        self.native()?.run
    }

    /// True if the chunks [ask their author](Files::Live) for its files.
    #[must_use]
    pub fn is_live(&self) -> bool {
        self.native().is_some_and(Native::is_live)
    }

    /// True if each chunk has a folder of its own, as all of WebAssembly do.
    #[must_use]
    pub fn has_own_folder(&self) -> bool {
        self.native().is_none_or(|native| native.has_own_folder)
    }

    /// True if the author's files are in a [pack](MountKind::Pack).
    #[must_use]
    pub fn has_pack(&self) -> bool {
        self.native().is_some_and(|native| native.files == Files::Packed)
    }

    /// True if that pack is a [snapshot](Native::has_snapshot).
    #[must_use]
    pub fn has_snapshot(&self) -> bool {
        self.native().is_some_and(Native::has_snapshot)
    }

    /// Returns [`Native::gpus`]. WebAssembly has none.
    #[must_use]
    pub fn gpus(&self) -> u16 {
        self.native().map_or(0, |native| native.gpus)
    }

    /// Returns [`Native::logs`]. WebAssembly has none.
    #[must_use]
    pub fn logs(&self) -> &[String] {
        self.native().map_or(&[], |native| &native.logs)
    }

    /// Returns [`Native::checkpoint`]. WebAssembly has none.
    #[must_use]
    pub fn checkpoint(&self) -> &[String] {
        self.native().map_or(&[], |native| &native.checkpoint)
    }

    /// Returns [`Native::step`]. WebAssembly has none.
    #[must_use]
    pub fn step(&self) -> Option<&crate::step::Step> {
        self.native()?.step.as_ref()
    }

    fn is_valid(&self) -> bool {
        match self {
            Program::Wasm(Wasm { invoke, argv0, seed: _ }) => {
                invoke.iter().chain(argv0).all(|name| name.len() <= bounds::NAME_BYTES)
            }
            Program::Native(native) => native.is_valid(),
        }
    }
}

impl Purpose {
    /// Returns the role of the program in a job with this purpose.
    #[must_use]
    pub fn role(self) -> Role {
        match self {
            Purpose::Combine(_) => Role::Combine,
            Purpose::User | Purpose::Part(_) | Purpose::Steps => Role::Map,
        }
    }

    /// Returns the job whose chunks a job with this purpose divides, or whose outputs it combines.
    #[must_use]
    pub fn serves(self) -> Option<JobId> {
        match self {
            Purpose::Part(job) | Purpose::Combine(job) => Some(job),
            Purpose::User | Purpose::Steps => None,
        }
    }
}

impl MountKind {
    /// Returns the kind of a single data file with the given path.
    ///
    /// # Errors
    /// Returns an error if the path is too long.
    pub fn file(path: &str) -> Result<MountKind, TooLong> {
        Ok(MountKind::File(path.to_owned().try_into()?))
    }

    /// Returns the path of a single data file.
    #[must_use]
    pub fn path(&self) -> Option<&str> {
        match self {
            MountKind::File(path) => Some(path.as_str()),
            _ => None,
        }
    }
}

impl fmt::Display for MountKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MountKind::File(path) => write!(f, "the data file `{}`", path.as_str()),
            MountKind::Archive => f.write_str("an archive of data files"),
            MountKind::Tree => f.write_str("a file for all chunks"),

            MountKind::Image => f.write_str("the image of the program's memory"),
            MountKind::Pack => f.write_str("a part of the packed files"),
        }
    }
}

impl Description {
    /// Gives the job another purpose than that of a user. Peers do not keep it while its author is away.
    #[must_use]
    pub fn for_purpose(self, purpose: Purpose) -> Description {
        let options = JobOptions { keep_seconds: Some(0), ..self.options };
        Description { purpose, options, ..self }
    }

    /// True if the job only serves another one, or is open.
    #[must_use]
    pub fn is_auxiliary(&self) -> bool {
        self.purpose != Purpose::User
    }

    /// True if the job's chunks are [steps](crate::step), which its author appends while it runs.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.purpose == Purpose::Steps
    }

    /// True if the job has a native program.
    #[must_use]
    pub fn is_native(&self) -> bool {
        self.program.is_native()
    }

    /// Returns the value of `--seed` that repeats the job. A native program has none, and each step of an open job its own.
    #[must_use]
    pub fn seed_text(&self) -> Option<String> {
        self.program.seed().filter(|_| !self.is_open()).map(|seed| seed.to_string())
    }

    /// Returns the name that the program sees (`argv[0]`).
    #[must_use]
    pub fn argv0(&self) -> &str {
        match &self.program {
            Program::Wasm(Wasm { argv0: Some(name), .. }) => name,
            _ => &self.name,
        }
    }

    /// Checks that all fields are within their bounds and agree with one another. That includes
    /// the lengths of lists and texts: peers could not decode longer ones.
    ///
    /// # Errors
    /// Returns [`ManifestError`] for the first field that is out of bounds.
    pub fn check(&self) -> Result<(), ManifestError> {
        let variables = self.env.iter().chain(&self.chunk_env);
        let mut words = variables
            .clone()
            .flat_map(|(name, value)| [name, value])
            .chain(&self.argv)
            .chain(&self.chunk_memory);
        let may_have = |mount: &Mount| match mount.kind {
            MountKind::File(_) | MountKind::Archive => true,
            MountKind::Tree => self.has_trees,

            MountKind::Image => !self.is_native(),
            MountKind::Pack => self.program.has_pack(),
        };
        let is_part = |mount: &&Mount| matches!(mount.kind, MountKind::Tree | MountKind::Pack);
        let parts = self.data.iter().filter(is_part).count().min(bounds::DATA_PARTS);
        let paths = self.data.iter().filter_map(|mount| mount.kind.path());
        ManifestError::unless_all(&[
            ("name", self.name.len() <= bounds::NAME_BYTES),
            ("program", self.program.is_valid()),
            ("number of arguments", self.argv.len() <= bounds::ARGV),
            ("number of environment variables", variables.count() <= bounds::ENV),
            ("longest argument or variable", words.all(|word| word.len() <= bounds::ARG_BYTES)),
            ("kind of a data file", self.data.iter().all(may_have)),
            ("number of data files", self.data.len() - parts <= bounds::MOUNTS),
            ("number of output files", self.out_files.len() <= bounds::OUT_FILES),
            ("length of a data file", self.data.iter().all(|m| m.blob.len <= bounds::FILE_BYTES)),
            ("data names", check_names(paths).is_ok()),
        ])?;
        self.options.check(self.is_native())
    }
}
