//! Manifest: the immutable description of a job. The hash of its canonical encoding is the job's
//! identifier.

pub(crate) mod version_2;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::ability;
use crate::bounds::{self, TooLong};
use crate::chunk::Page;
use crate::extras::{self, Extras};
use crate::id::{AuthorId, BlobRef, JobId};
use crate::lasting::{self, Lasting};
pub use crate::names::{Arg, Name, check_names};
use crate::native::{self, Native};
use crate::options::JobOptions;
use crate::output::OutFile;
use crate::role::Role;
use crate::sign::{Signable, Signed, Verified};
use crate::tree::{self, TablePage};
use crate::wire::encode;

/// Version of the manifest of a job that needs no optional ability.
pub const VERSION: u16 = 7;
/// Version of the manifest of a job that needs optional abilities. The fields are the same, but the
/// first entry of [`Manifest::env`] lists the abilities. Nodes that do not know this refuse the job.
pub const VERSION_WITH_NEEDS: u16 = 8;
/// Lowest number of a chunk that is a part of another job's chunk.
pub const FIRST_PART: u32 = 1 << 31;
/// Name of the entry of [`Manifest::env`] that lists the needed abilities, separated by commas.
const NEEDS: &str = "ESSAIM_NEEDS";

/// Data file of a job, or archive of several.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// Path of the data file below the program's root folder, for example `model/weights.bin`. See
    /// [`check_names`]. It is empty for an archive, whose files have their own paths
    /// ([`crate::archive`]).
    pub name: Name,
    /// Content of the data file or of the archive.
    pub blob: BlobRef,
}

/// Immutable description of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Version of the manifest: [`VERSION`], [`VERSION_WITH_NEEDS`], or that of a converted one.
    pub version: u16,
    /// Name of the program, for display and as the program's `argv[0]`.
    pub name: Name,
    /// WebAssembly program of the job, unless the job is native ([`Manifest::native`]).
    pub program: BlobRef,
    /// Role of the program in this job, such as map. It is [`Role::Map`], or [`Role::Combine`] if
    /// each chunk is a sequence of another job's outputs.
    pub role: Role,
    /// Arguments of the program, without the program's own name.
    #[serde(deserialize_with = "bounds::seq::<_, _, { bounds::ARGV }>")]
    pub argv: Vec<Arg>,
    /// Maximum number of values per chunk for the placeholders in the program's arguments. The
    /// values come from the chunk's input, or are the name of its input file
    /// ([`crate::placeholder`]); 0 if the arguments have no placeholders.
    pub values: u8,
    /// Exported function of the program that runs a chunk. `None` means the function `_start` of a
    /// WASI command.
    pub invoke: Option<Name>,
    /// Environment variables of the program. See [`Manifest::variables`].
    #[serde(deserialize_with = "bounds::seq::<_, _, { bounds::ENV }>")]
    pub env: Vec<(Arg, Arg)>,
    /// Read-only data files that the program can open.
    #[serde(
        deserialize_with = "bounds::seq::<_, _, { bounds::MOUNTS + bounds::ENVIRONMENT_PARTS }>"
    )]
    pub data: Vec<Mount>,
    /// Files written by the program that are part of each chunk's output.
    #[serde(deserialize_with = "bounds::seq::<_, _, { bounds::OUT_FILES }>")]
    pub out_files: Vec<OutFile>,
    /// Number of chunks in the job. It is from 1 to [`bounds::PAGES`] × [`bounds::PAGE_CHUNKS`].
    pub chunks: u32,
    /// Chunk number passed to the program for the job's first chunk. It is not 0 if the job
    /// continues the input of another job.
    pub first_chunk: u32,
    /// Table of the chunks' inputs, divided into pages. The pages are encoded [`Page`]s of
    /// [`bounds::PAGE_CHUNKS`] chunks each; the last page may be shorter.
    #[serde(deserialize_with = "bounds::seq::<_, _, { bounds::PAGES }>")]
    pub pages: Vec<BlobRef>,
    /// Job options chosen by the author.
    pub options: JobOptions,
    /// Author of the job.
    pub author: AuthorId,
    /// Identifier of the swarm for which the author has signed the job. All messages about the job
    /// contain the job's identifier, so none of them is valid in another swarm.
    pub swarm: [u8; 32],
    /// Submission time of the job, in milliseconds since 1970. The time is by the author's clock,
    /// and for display only.
    pub created_ms: u64,
    /// Random number that distinguishes two submissions of the same work.
    pub nonce: u64,
}

/// Reason for rejecting a decoded manifest.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    /// The manifest was made by an incompatible version of essaim.
    #[error("the manifest has version {0}, but this essaim reads version {VERSION}")]
    Version(u16),
    /// The manifest was signed by someone other than the job's author.
    #[error("the manifest is not signed by its author")]
    NotTheAuthor,
    /// A field of the manifest is outside its allowed range.
    #[error("the manifest's {0} is out of bounds")]
    OutOfBounds(&'static str),
}

impl Manifest {
    /// Returns the job's identifier: the hash of the canonical manifest.
    #[must_use]
    pub fn id(&self) -> JobId {
        let encoded = if self.is_converted() { version_2::encoded(self) } else { encode(self) };
        JobId(*blake3::hash(&encoded).as_bytes())
    }

    /// True if the manifest was converted from an old form ([`crate::legacy`]).
    #[must_use]
    pub fn is_converted(&self) -> bool {
        self.version == version_2::VERSION
    }

    /// True if this version of essaim can read the manifest.
    #[must_use]
    pub fn has_known_version(&self) -> bool {
        self.version == VERSION || !self.needs().is_empty()
    }

    /// Returns a converted manifest for the swarm `swarm`. Its old form named none.
    ///
    /// # Errors
    /// Returns an error if today's placeholders cannot express the program's arguments.
    pub fn in_swarm(&self, swarm: [u8; 32]) -> Result<Manifest, ManifestError> {
        match self.converted_arguments() {
            Some(None) => Err(ManifestError::OutOfBounds("use of placeholders")),
            _ => Ok(Manifest { swarm, ..self.clone() }),
        }
    }

    /// Adds the optional abilities that the job needs to a manifest of [`VERSION`]. Without any,
    /// the version stays, so that older nodes can work on the job.
    ///
    /// # Errors
    /// Returns an error if the names are too long.
    pub fn needing(mut self, abilities: &[&str]) -> Result<Manifest, TooLong> {
        if !abilities.is_empty() {
            self.version = VERSION_WITH_NEEDS;
            self.env.insert(0, (NEEDS.to_owned().try_into()?, abilities.join(",").try_into()?));
        }
        Ok(self)
    }

    /// True if the job only serves another one: it combines its outputs, or runs the parts of one
    /// of its chunks. No list shows such a job, and nobody continues it.
    #[must_use]
    pub fn is_auxiliary(&self) -> bool {
        self.role == Role::Combine
            || self.is_open()
            || self.needs().contains(&ability::STEPS)
            || (self.first_chunk >= FIRST_PART && self.options.keep_seconds == 0)
    }

    /// True if the job's chunks are [steps](crate::step), which its author appends while it runs.
    #[doc(hidden)]
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.needs().contains(&ability::OPEN)
    }

    /// Returns the names of the optional abilities that a node needs to work on the job.
    #[must_use]
    pub fn needs(&self) -> Vec<&str> {
        match self.listed_needs() {
            Some(names) => names.split(',').collect(),
            None if self.is_converted() => vec![ability::MANIFEST_2],
            None => Vec::new(),
        }
    }

    /// True if the job has a native program.
    #[must_use]
    pub fn is_native(&self) -> bool {
        self.listed_needs().is_some_and(|all| all.split(',').any(|need| need == ability::NATIVE))
    }

    /// Returns the description of the job's native program, if it has one.
    #[must_use]
    pub fn native(&self) -> Option<Native> {
        if !self.is_native() {
            return None;
        }
        let (_, value) =
            self.variables().iter().find(|(name, _)| name.as_str() == native::VARIABLE)?;
        Native::parse(value.as_str())
    }

    /// Decodes the facts that are stored in an environment variable. Returns `None` if they are missing or malformed.
    pub(crate) fn facts_in<T: DeserializeOwned>(&self, variable: &str) -> Option<T> {
        let (_, digits) = self.variables().iter().rfind(|(name, _)| name.as_str() == variable)?;
        native::from_digits(digits.as_str())
    }

    fn listed_needs(&self) -> Option<&str> {
        let (name, value) = self.env.first()?;
        (self.version == VERSION_WITH_NEEDS && name.as_str() == NEEDS).then(|| value.as_str())
    }

    /// Returns the environment variables that the program sees.
    #[must_use]
    pub fn variables(&self) -> &[(Arg, Arg)] {
        &self.env[usize::from(self.listed_needs().is_some())..]
    }

    /// Returns the name that the program sees (`argv[0]`).
    #[must_use]
    pub fn program_name(&self) -> &str {
        if self.is_converted() { version_2::PROGRAM_NAME } else { self.name.as_str() }
    }

    /// Returns the arguments of the program, with their placeholders.
    #[must_use]
    pub fn arguments(&self) -> Vec<String> {
        let plain = || self.argv.iter().map(|argument| argument.as_str().to_owned()).collect();
        self.converted_arguments().flatten().unwrap_or_else(plain)
    }

    /// Returns the result of converting the arguments, if their placeholders have an old form.
    fn converted_arguments(&self) -> Option<Option<Vec<String>>> {
        let is_old = self.is_converted() && self.values > 0;
        is_old.then(|| version_2::arguments(&self.argv, self.values))
    }

    /// Checks that all fields of the manifest are within their bounds and agree with one another.
    /// The author's node checks the lengths of the lists, too: peers could not decode longer ones.
    ///
    /// # Errors
    /// Returns [`ManifestError`] for the first field that is out of bounds.
    pub fn check(&self) -> Result<(), ManifestError> {
        if !self.has_known_version() {
            return Err(ManifestError::Version(self.version));
        }
        let pages = (self.chunks as usize).div_ceil(bounds::PAGE_CHUNKS);
        let names =
            self.data.iter().map(|mount| mount.name.as_str()).filter(|name| !name.is_empty());
        let is_native = self.is_native();
        let has_trees = self.needs().contains(&ability::TREES);
        let is_part = |name: &&str| {
            is_native && native::layer_of(name).is_some()
                || has_trees && name.starts_with(tree::MOUNTS)
        };
        let page_bytes = if has_trees { TablePage::MAX_BYTES } else { Page::MAX_BYTES };
        let parts = names.clone().filter(is_part).count().min(bounds::ENVIRONMENT_PARTS);
        let fits = [
            ("native program", !is_native || self.native().is_some()),
            ("extras", Extras::of(self).is_some()),
            ("needs of long work", Lasting::of(self).is_some()),
            ("number of chunks", self.chunks > 0 && pages <= bounds::PAGES),
            ("first chunk's number", self.first_chunk.checked_add(self.chunks).is_some()),
            ("number of pages", self.pages.len() == pages),
            ("role", matches!(self.role, Role::Map | Role::Combine)),
            ("number of arguments", self.argv.len() <= bounds::ARGV),
            ("number of environment variables", self.env.len() <= bounds::ENV),
            ("number of data files", self.data.len() - parts <= bounds::MOUNTS),
            ("number of output files", self.out_files.len() <= bounds::OUT_FILES),
            ("program's length", self.program.len <= bounds::PROGRAM_BYTES),
            ("length of a page", self.pages.iter().all(|page| page.len <= page_bytes as u64)),
            ("length of a data file", self.data.iter().all(|m| m.blob.len <= bounds::FILE_BYTES)),
            ("data names", check_names(names).is_ok()),
        ];
        let wrong = fits.iter().find(|(_, fits)| !fits).map(|(field, _)| *field);
        wrong
            .or_else(|| self.options.out_of_bounds(is_native))
            .map_or(Ok(()), |field| Err(ManifestError::OutOfBounds(field)))
    }
}

impl Extras {
    /// Returns the extras of a job, or `None` if they are malformed.
    #[must_use]
    pub fn of(manifest: &Manifest) -> Option<Extras> {
        if !manifest.needs().contains(&ability::EXTRAS) {
            return Some(Extras::default());
        }
        let extras: Extras = manifest.facts_in(extras::VARIABLE)?;
        let is_plain = |folder: &String| check_names([folder.as_str()].into_iter()).is_ok();
        extras.software.iter().all(is_plain).then_some(extras)
    }
}

impl Lasting {
    /// Returns the needs in a manifest, or `None` if they are malformed.
    #[must_use]
    pub fn of(manifest: &Manifest) -> Option<Lasting> {
        if !manifest.needs().contains(&ability::LASTING) {
            return Some(Lasting::default());
        }
        manifest.facts_in(lasting::VARIABLE).filter(|_| manifest.is_native())
    }
}

impl Signable for Manifest {
    const DOMAIN: &'static str = "essaim 2026 manifest v2";
}

impl Signed<Manifest> {
    /// Checks the manifest, and that its author signed it.
    ///
    /// # Errors
    /// Returns [`ManifestError`] for the first check that fails.
    pub fn into_checked(self) -> Result<Verified<Manifest>, ManifestError> {
        self.body.check()?;
        if self.signer != self.body.author.0 {
            return Err(ManifestError::NotTheAuthor);
        }
        self.into_verified().map_err(|_| ManifestError::NotTheAuthor)
    }
}
