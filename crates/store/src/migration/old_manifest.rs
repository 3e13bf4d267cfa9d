//! Manifests of format 1, as they are encoded. These types never change.
//!
//! | version | form |
//! | --- | --- |
//! | 2 | [`FirstManifest`], from the first release. Later ones have stored it as an [`OldManifest`] with this version. |
//! | 7 | [`OldManifest`] |
//! | 8 | the same. Its first variable lists the *abilities* that the job needs, and these say which others hide further facts. |

use data_encoding::HEXLOWER;
use essaim_jobs::{BlobId, BlobRef, JobId, decode, encode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const FIRST_VERSION: u16 = 2;
const PLAIN_VERSION: u16 = 7;
const VERSION_WITH_NEEDS: u16 = 8;
/// Name of the variable that lists the abilities, separated by commas.
const NEEDS: &str = "ESSAIM_NEEDS";
/// Length of a signer and a signature, which follow a manifest.
const SIGNATURE_BYTES: usize = 32 + 64;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct OldManifest {
    version: u16,
    pub name: String,
    pub program: BlobRef,
    pub role: OldRole,
    pub argv: Vec<String>,
    pub values: u8,
    pub invoke: Option<String>,
    env: Vec<(String, String)>,
    pub data: Vec<(String, BlobRef)>,
    /// Path of each output file, and its destination.
    pub out_files: Vec<(String, Option<String>)>,
    pub chunks: u32,
    pub first_chunk: u32,
    pub pages: Vec<BlobRef>,
    pub options: OldOptions,
    pub author: [u8; 32],
    pub swarm: [u8; 32],
    pub created_ms: u64,
    pub nonce: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum OldRole {
    Map,
    Reduce,
    Split,
    Combine,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct OldOptions {
    pub limits: OldLimits,
    pub strict: bool,
    /// One bit per exit status that counts as success.
    pub ok: [u64; 4],
    pub trust: OldTrust,
    pub copies: u8,
    pub retries: u32,
    pub halt: OldHalt,
    pub reduces: bool,
    pub keep_seconds: u32,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct OldLimits {
    pub memory_bytes: u64,
    pub output_bytes: u64,
    pub millis: u64,
    pub fuel: Option<u64>,
}

impl OldLimits {
    /// Limits of a WebAssembly program whose user has set none.
    pub(super) const USUAL: OldLimits =
        OldLimits { memory_bytes: 512 << 20, output_bytes: 64 << 20, millis: 60_000, fuel: None };
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum OldTrust {
    Own,
    Audit,
    Quorum,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum OldHalt {
    Now(u32),
    Soon(u32),
    Never,
}

/// Native program, in the variable `ESSAIM_NATIVE` of a job with the ability `exe`.
#[derive(Deserialize)]
pub(super) struct OldNative {
    pub origin: OldOrigin,
    pub command: String,
    pub requires: Vec<String>,
    pub platform: Option<String>,
    pub tags: Vec<String>,
    pub cores: u16,
    pub speculates: bool,
}

#[derive(Clone, Copy, Deserialize)]
pub(super) enum OldOrigin {
    Worker,
    Job,
    Environment,
}

/// Further needs of chunks, in the variable `ESSAIM_EXTRAS` of a job with the ability `extras`.
#[derive(Default, Deserialize)]
pub(super) struct OldExtras {
    pub software: Vec<String>,
    pub gpus: u16,
    pub memory: Option<String>,
    pub has_slot: bool,
    pub logs: Vec<String>,
}

/// Needs of long work, in the variable `ESSAIM_LASTING` of a job with the ability `lasting`.
#[derive(Default, Deserialize)]
pub(super) struct OldLasting {
    pub checkpoint: Vec<String>,
    pub step: Option<OldStep>,
    pub has_pack: bool,
}

#[derive(Clone, Deserialize)]
pub(super) struct OldStep {
    pub argv: Vec<String>,
    pub outputs: Vec<String>,
    pub logs: Vec<String>,
    pub folder: String,
    pub returns_rest: bool,
}

/// Facts for `--as-here`, in the variable `ESSAIM_AS_HERE` of a job with the ability `view`.
#[derive(Clone, Deserialize)]
pub(super) struct OldAsHere {
    pub program: String,
    pub platform: String,
    pub requires: Vec<String>,
    pub unsent: Option<String>,
    pub run: Option<BlobId>,
}

/// Variables of a manifest, sorted by what they are.
pub(super) struct Variables {
    /// Variables that the program sees.
    pub plain: Vec<(String, String)>,
    /// Variables whose values have placeholders. Their names begin with `ESSAIM_EACH=` in a job with the ability `env`.
    pub of_chunk: Vec<(String, String)>,
    pub native: Option<OldNative>,
    pub extras: OldExtras,
    pub lasting: OldLasting,
    pub as_here: Option<OldAsHere>,
}

/// Manifest of version 2.
#[derive(Serialize, Deserialize)]
struct FirstManifest {
    version: u16,
    name: String,
    program: BlobRef,
    role: OldRole,
    argv: Vec<String>,
    values: u8,
    env: Vec<(String, String)>,
    data: Vec<(String, BlobRef)>,
    chunks: u32,
    first_chunk: u32,
    pages: Vec<BlobRef>,
    limits: OldLimits,
    strict: bool,
    copies: u8,
    retries: u32,
    halt: OldHalt,
    folds: bool,
    keep_seconds: u32,
    author: [u8; 32],
    created_ms: u64,
    nonce: u64,
}

impl OldManifest {
    /// Decodes the signed manifest of the job `job` at the beginning of `bytes`. Also returns the bytes behind its signature.
    pub(super) fn take_signed(job: JobId, bytes: &[u8]) -> Option<(OldManifest, &[u8])> {
        let first = postcard::take_from_bytes::<FirstManifest>(bytes).ok();
        let first = first.filter(|(first, _)| BlobId::of(&encode(first)).0 == job.0);
        let (manifest, rest) = match first {
            Some((first, rest)) => (first.into(), rest),
            None => postcard::take_from_bytes::<OldManifest>(bytes).ok()?,
        };
        let is_known =
            [FIRST_VERSION, PLAIN_VERSION, VERSION_WITH_NEEDS].contains(&manifest.version);
        is_known.then_some((manifest, rest.get(SIGNATURE_BYTES..)?))
    }

    /// Decodes a manifest of version 7 or 8 without its signature.
    pub(super) fn decode(bytes: &[u8]) -> Option<OldManifest> {
        decode(bytes, bytes.len()).ok().filter(|old: &OldManifest| !old.is_of_first_release())
    }

    /// Returns a manifest for an ended job of the first release, which has kept none.
    pub(super) fn without_program(
        name: String,
        chunks: u32,
        pages: Vec<BlobRef>,
        created_ms: u64,
    ) -> OldManifest {
        OldManifest::from(FirstManifest {
            version: FIRST_VERSION,
            name,
            program: BlobRef::of(b""),
            role: OldRole::Map,
            argv: Vec::new(),
            values: 0,
            env: Vec::new(),
            data: Vec::new(),
            chunks,
            first_chunk: 0,
            pages,
            limits: OldLimits::USUAL,
            strict: false,
            copies: 1,
            retries: 1,
            halt: OldHalt::Now(1),
            folds: false,
            keep_seconds: 0,
            author: [0; 32],
            created_ms,
            nonce: 0,
        })
    }

    pub(super) fn is_of_first_release(&self) -> bool {
        self.version == FIRST_VERSION
    }

    /// Returns the bytes before and behind the author's key in the encoding whose hash is the job's identifier.
    pub(super) fn around_author(&self) -> (Vec<u8>, Vec<u8>) {
        let (mut before, behind) = if self.is_of_first_release() {
            (encode(&FirstManifest::from(self.clone())), encode(&(self.created_ms, self.nonce)))
        } else {
            (encode(self), encode(&(self.swarm, self.created_ms, self.nonce)))
        };
        before.truncate(before.len() - behind.len() - self.author.len());
        (before, behind)
    }

    /// True if the job needs an ability.
    pub(super) fn needs(&self, ability: &str) -> bool {
        self.abilities().is_some_and(|all| all.split(',').any(|other| other == ability))
    }

    fn abilities(&self) -> Option<&str> {
        let (name, value) = self.env.first()?;
        (self.version == VERSION_WITH_NEEDS && name == NEEDS).then_some(value)
    }

    /// Sorts the variables. Returns `None` if one that an ability calls for is missing or malformed.
    pub(super) fn variables(&self) -> Option<Variables> {
        let mut rest = self.env[usize::from(self.abilities().is_some())..].to_vec();
        let native = self.take_hidden(&mut rest, "exe", "ESSAIM_NATIVE")?;
        let extras = self.take_hidden(&mut rest, "extras", "ESSAIM_EXTRAS")?.unwrap_or_default();
        let lasting = self.take_hidden(&mut rest, "lasting", "ESSAIM_LASTING")?.unwrap_or_default();
        let as_here = self.take_hidden(&mut rest, "view", "ESSAIM_AS_HERE")?;
        let mut plain = Vec::new();
        let mut of_chunk = Vec::new();
        for (name, value) in rest {
            match name.strip_prefix("ESSAIM_EACH=") {
                Some(name) if self.needs("env") => of_chunk.push((name.to_owned(), value)),
                _ => plain.push((name, value)),
            }
        }
        Some(Variables { plain, of_chunk, native, extras, lasting, as_here })
    }

    /// Removes the variable `name`, and decodes its hexadecimal digits, if the job needs `ability`. The outer `None` is an error.
    fn take_hidden<T: DeserializeOwned>(
        &self,
        variables: &mut Vec<(String, String)>,
        ability: &str,
        name: &str,
    ) -> Option<Option<T>> {
        if !self.needs(ability) {
            return Some(None);
        }
        let (_, digits) = variables.extract_if(.., |(other, _)| other == name).last()?;
        let bytes = HEXLOWER.decode(digits.as_bytes()).ok()?;
        decode(&bytes, bytes.len()).ok().map(Some)
    }
}

impl From<FirstManifest> for OldManifest {
    fn from(first: FirstManifest) -> OldManifest {
        let options = OldOptions {
            limits: first.limits,
            strict: first.strict,
            ok: [0; 4],
            trust: OldTrust::Audit,
            copies: first.copies,
            retries: first.retries,
            halt: first.halt,
            reduces: first.folds,
            keep_seconds: first.keep_seconds,
        };
        OldManifest {
            version: first.version,
            name: first.name,
            program: first.program,
            role: first.role,
            argv: first.argv,
            values: first.values,
            invoke: None,
            env: first.env,
            data: first.data,
            out_files: Vec::new(),
            chunks: first.chunks,
            first_chunk: first.first_chunk,
            pages: first.pages,
            options,
            author: first.author,
            swarm: [0; 32],
            created_ms: first.created_ms,
            nonce: first.nonce,
        }
    }
}

impl From<OldManifest> for FirstManifest {
    fn from(old: OldManifest) -> FirstManifest {
        FirstManifest {
            version: old.version,
            name: old.name,
            program: old.program,
            role: old.role,
            argv: old.argv,
            values: old.values,
            env: old.env,
            data: old.data,
            chunks: old.chunks,
            first_chunk: old.first_chunk,
            pages: old.pages,
            limits: old.options.limits,
            strict: old.options.strict,
            copies: old.options.copies,
            retries: old.options.retries,
            halt: old.options.halt,
            folds: old.options.reduces,
            keep_seconds: old.options.keep_seconds,
            author: old.author,
            created_ms: old.created_ms,
            nonce: old.nonce,
        }
    }
}

#[cfg(test)]
mod tests {
    use essaim_jobs::native::{Files, Software};
    use essaim_jobs::{MountKind, encode};

    use super::super::manifest::{Markers, convert};
    use super::*;

    /// Returns the manifest of `run --native python --data table.csv`, with some folders of software in layers.
    fn with_layers(folders: &[&str]) -> OldManifest {
        let none: Vec<String> = Vec::new();
        let native = (0_u8, "python", &none, Some("linux-x86_64"), &none, 1_u16, false);
        let extras = (folders, 0_u16, None::<String>, false, &none);
        let env = [
            (NEEDS, "exe,extras".to_owned()),
            ("VIRTUAL_ENV", "{environment}/home/ada/venv".to_owned()),
            ("ESSAIM_NATIVE", HEXLOWER.encode(&encode(&native))),
            ("ESSAIM_EXTRAS", HEXLOWER.encode(&encode(&extras))),
        ];
        let layers = (0..folders.len()).map(|number| format!("essaim/environment/{number}/0"));
        let names = layers.chain(["table.csv".to_owned()]);
        OldManifest {
            version: VERSION_WITH_NEEDS,
            name: "python".to_owned(),
            program: BlobRef::of(b"python"),
            role: OldRole::Map,
            argv: Vec::new(),
            values: 0,
            invoke: None,
            env: env.map(|(name, value)| (name.to_owned(), value)).into(),
            data: names.map(|name| (name.clone(), BlobRef::of(name.as_bytes()))).collect(),
            out_files: Vec::new(),
            chunks: 1,
            first_chunk: 0,
            pages: Vec::new(),
            options: OldOptions {
                limits: OldLimits::USUAL,
                strict: false,
                ok: [1, 0, 0, 0],
                trust: OldTrust::Own,
                copies: 1,
                retries: 1,
                halt: OldHalt::Now(1),
                reduces: false,
                keep_seconds: 60,
            },
            author: [1; 32],
            swarm: [2; 32],
            created_ms: 3,
            nonce: 4,
        }
    }

    #[test]
    fn a_job_with_layers_gets_the_same_software_on_demand() {
        let old = with_layers(&["home/ada/venv/bin", ".essaim/bin"]);
        let job = convert(&old, &Markers::default()).unwrap().description;
        job.check().unwrap();
        let native = job.program.native().unwrap();
        assert_eq!((native.files, native.software), (Files::Live, Software::Authors));
        assert!(native.has_own_folder && native.run.is_some());
        let kinds: Vec<_> = job.data.iter().map(|mount| &mount.kind).collect();
        assert_eq!(kinds, [&MountKind::file("table.csv").unwrap()]);
        let env: Vec<_> = job.env.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let path = "PATH=/home/ada/venv/bin:/usr/local/bin:/usr/bin:/bin";
        assert_eq!(env, ["VIRTUAL_ENV=/home/ada/venv", path]);
    }

    #[test]
    fn a_job_without_layers_needs_no_author() {
        let job = convert(&with_layers(&[]), &Markers::default()).unwrap().description;
        let native = job.program.native().unwrap();
        assert_eq!((native.files, native.software), (Files::Nothing, Software::Workers));
        assert!(native.has_own_folder && native.run.is_none());
    }
}
