//! Typed description of a job, and its codec.
//!
//! The fields of a [`Manifest`] cannot change: its hash identifies the job, and the nodes of all
//! releases read it. So it has no field for a native program, or for the purpose of a job. Other code
//! uses the [`Description`], and does not know where the manifest has these facts.

use essaim_jobs::as_here::{self, AsHere};
use essaim_jobs::bounds::{Text, TooLong};
use essaim_jobs::extras::{self, Extras};
use essaim_jobs::lasting::{self, Lasting};
use essaim_jobs::manifest::{FIRST_PART, VERSION};
use essaim_jobs::native::{self, Native, Origin};
use essaim_jobs::{AuthorId, BlobId, BlobRef, JobOptions, Manifest, Mount, OutFile, Role, ability};
use serde::{Deserialize, Serialize};

/// Environment variable by which an author lets the members of a private swarm pass a job on to
/// their browsers. Its value is `1`.
pub const ALLOW_BROWSERS: &str = "ESSAIM_ALLOW_BROWSERS";
/// Beginning of the names under which a manifest with [`ability::ENV`] has the variables of
/// [`Description::chunk_env`]. No real name has an equals sign.
const OF_CHUNK: &str = "ESSAIM_EACH=";

/// Reason why a job exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// A user has asked for the job.
    #[default]
    User,
    /// The job runs the parts of another job's chunk. A manifest shows this only for parts that have the
    /// numbers of [`first_part`].
    Part,
    /// The job combines the outputs of another job.
    Combine,
    /// The job is open, and runs [steps](essaim_jobs::step).
    Steps,
}

/// Description of a job: its program, and all that the program gets beside the input of a chunk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// Name of the job for people, and of the program for itself (`argv[0]`).
    pub name: String,
    /// Description of the program if it is a native one; `None` for WebAssembly.
    pub native: Option<Native>,
    /// Facts about a native program that gets the author's files on demand.
    pub as_here: Option<AsHere>,
    /// Reason why the job exists. Peers keep only a user's job for an absent author.
    pub purpose: Purpose,
    /// Number of the job's first chunk, as the program sees it.
    pub first_chunk: u32,
    /// Arguments of the program.
    pub argv: Vec<String>,
    /// Maximum number of values per chunk for the placeholders in the arguments.
    pub values: u8,
    /// Exported function of the program that runs a chunk. `None` means the function `_start`.
    pub invoke: Option<String>,
    /// Environment variables that the program sees.
    pub env: Vec<(String, String)>,
    /// Further variables, whose values have placeholders as the arguments do.
    pub chunk_env: Vec<(String, String)>,
    /// Data files that the program may read.
    pub data: Vec<Mount>,
    /// Files written by the program that are part of each chunk's output.
    pub out_files: Vec<OutFile>,
    /// True if chunks may find trees of files, and leave their output files as one ([`essaim_jobs::tree`]).
    pub has_trees: bool,
    /// True if the files that a program writes beside its output files are not thrown away.
    pub keeps_rest: bool,
    pub extras: Extras,
    pub lasting: Lasting,
    pub options: JobOptions,
}

impl Description {
    /// Decodes the description in a manifest.
    #[must_use]
    pub fn of(manifest: &Manifest) -> Description {
        let native = manifest.native();
        let variables = manifest.variables().iter();
        let variables = variables.map(|(name, value)| (name.as_str(), value.as_str()));
        let extras = Extras::of(manifest).unwrap_or_default();
        let as_here = AsHere::of(manifest);
        let lasting = Lasting::of(manifest).unwrap_or_default();
        let hidden = [
            as_here.as_ref().map(|_| as_here::VARIABLE),
            native.as_ref().map(|_| native::VARIABLE),
            extras.variable().map(|_| extras::VARIABLE),
            lasting.variable().map(|_| lasting::VARIABLE),
        ];
        let is_seen = |(name, _): &(&str, &str)| !hidden.contains(&Some(name));
        let has_chunk_env = manifest.needs().contains(&ability::ENV);
        let mut env = Vec::new();
        let mut chunk_env = Vec::new();
        for (name, value) in variables.filter(is_seen) {
            match name.strip_prefix(OF_CHUNK) {
                Some(name) if has_chunk_env => chunk_env.push((name.into(), value.into())),
                _ => env.push((name.into(), value.into())),
            }
        }
        Description {
            name: manifest.program_name().to_owned(),
            purpose: match manifest.role {
                Role::Combine => Purpose::Combine,
                _ if manifest.is_open() => Purpose::Steps,
                _ if manifest.is_auxiliary() => Purpose::Part,
                _ => Purpose::User,
            },
            first_chunk: manifest.first_chunk,
            argv: manifest.arguments(),
            values: manifest.values,
            invoke: manifest.invoke.as_ref().map(|name| name.as_str().to_owned()),
            env,
            chunk_env,
            data: manifest.data.clone(),
            out_files: manifest.out_files.clone(),
            has_trees: manifest.needs().contains(&ability::TREES),
            keeps_rest: manifest.needs().contains(&ability::REST),
            options: manifest.options,
            extras,
            lasting,
            native,
            as_here,
        }
    }

    /// Encodes the description in a manifest, which still lacks its chunks, its author and its swarm.
    /// `needs` are the abilities that the program and the inputs require.
    ///
    /// # Errors
    /// Returns an error if a name, an argument or a variable is too long.
    pub fn manifest(self, program: BlobRef, needs: &[&str]) -> Result<Manifest, TooLong> {
        let variable = |(name, value)| Ok((Text::try_from(name)?, Text::try_from(value)?));
        let extras = self.extras.variable();
        let lasting = self.lasting.variable();
        let searches_path =
            self.native.as_ref().is_some_and(|native| native.origin == Origin::Worker)
                && self.env.iter().any(|(name, _)| name == "PATH");
        let optional = [
            self.has_trees.then_some(ability::TREES),
            extras.as_ref().map(|_| ability::EXTRAS),
            (self.purpose == Purpose::Steps).then_some(ability::OPEN),
            (searches_path || !self.chunk_env.is_empty()).then_some(ability::ENV),
            self.as_here.as_ref().map(|_| ability::VIEW),
            lasting.as_ref().map(|_| ability::LASTING),
            self.keeps_rest.then_some(ability::REST),
        ];
        let chunk_env =
            self.chunk_env.into_iter().map(|(name, value)| (format!("{OF_CHUNK}{name}"), value));
        let env = self
            .env
            .into_iter()
            .chain(chunk_env)
            .chain(self.native.as_ref().map(Native::variable))
            .chain(extras)
            .chain(lasting)
            .chain(self.as_here.as_ref().map(AsHere::variable));
        let keep_seconds =
            if self.purpose == Purpose::User { self.options.keep_seconds } else { 0 };
        let manifest = Manifest {
            version: VERSION,
            name: self.name.try_into()?,
            program,
            role: if self.purpose == Purpose::Combine { Role::Combine } else { Role::Map },
            argv: self.argv.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            values: self.values,
            invoke: self.invoke.map(TryInto::try_into).transpose()?,
            env: env.map(variable).collect::<Result<_, TooLong>>()?,
            data: self.data,
            out_files: self.out_files,
            chunks: 0,
            first_chunk: self.first_chunk,
            pages: Vec::new(),
            options: JobOptions { keep_seconds, ..self.options },
            author: AuthorId([0; 32]),
            swarm: [0; 32],
            created_ms: 0,
            nonce: 0,
        };
        let native = self.native.map(|_| ability::NATIVE).into_iter();
        manifest.needing(&Vec::from_iter(
            native.chain(needs.iter().copied()).chain(optional.into_iter().flatten()),
        ))
    }

    /// True if the author lets the members of a private swarm pass the job on to their browsers.
    #[must_use]
    pub fn allows_browsers(&self) -> bool {
        self.env.iter().any(|(name, value)| name == ALLOW_BROWSERS && value == "1")
    }
}

/// True if the command that a job stores is a command line, and does not describe a program's request.
#[must_use]
pub fn is_command_line(command: &str) -> bool {
    command.starts_with("cd ") || command.starts_with("essaim ")
}

/// Returns the number of the first part of the chunk or part with the number `whole`.
#[must_use]
pub fn first_part(whole: u32) -> u32 {
    let [a, b, c, d, ..] = BlobId::of(&whole.to_le_bytes()).0;
    FIRST_PART + (u32::from_le_bytes([a, b, c, d]) >> 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain() -> Description {
        let env = vec![("A".to_owned(), "1".to_owned())];
        Description {
            name: "p".into(),
            argv: vec!["{}".into()],
            values: 1,
            env,
            ..Description::default()
        }
    }

    fn encoded(description: &Description, needs: &[&str]) -> Manifest {
        description.clone().manifest(BlobRef::of(b"program"), needs).unwrap()
    }

    #[test]
    fn each_description_returns_from_its_manifest() {
        let options = JobOptions { keep_seconds: 0, ..JobOptions::default() };
        for description in [
            plain(),
            Description { has_trees: true, ..plain() },
            Description { keeps_rest: true, ..plain() },
            Description { chunk_env: vec![("B".into(), "{}".into())], ..plain() },
            Description { extras: Extras { gpus: 50, ..Extras::default() }, ..plain() },
            Description { native: Some(Native::new(Origin::Worker, "xz".into())), ..plain() },
            Description {
                native: Some(Native::new(Origin::Worker, "xz".into())),
                as_here: Some(AsHere { program: "./xz".into(), ..AsHere::default() }),
                ..plain()
            },
            Description {
                native: Some(Native::new(Origin::Worker, "xz".into())),
                lasting: Lasting { checkpoint: vec!["{}.ckpt".into()], ..Lasting::default() },
                ..plain()
            },
            Description { purpose: Purpose::Part, first_chunk: first_part(7), options, ..plain() },
            Description { purpose: Purpose::Combine, options, ..plain() },
            Description { purpose: Purpose::Steps, options, ..plain() },
        ] {
            for needs in [&[][..], &[ability::LONG_VALUES]] {
                assert_eq!(Description::of(&encoded(&description, needs)), description);
            }
        }
    }

    #[test]
    fn variables_that_the_releases_would_misread_need_an_ability() {
        let with_value = Description { chunk_env: vec![("B".into(), "{}".into())], ..plain() };
        assert_eq!(encoded(&with_value, &[]).needs(), ["env"]);
        let with_path = Description { env: vec![("PATH".into(), "/opt".into())], ..plain() };
        assert_eq!(encoded(&with_path, &[]).version, 7);
        let native = Some(Native::new(Origin::Worker, "xz".into()));
        assert_eq!(encoded(&Description { native, ..with_path }, &[]).needs(), ["exe", "env"]);
    }

    #[test]
    fn a_manifest_has_the_form_that_the_releases_read() {
        assert_eq!(encoded(&plain(), &[]).version, 7);
        let native = Native::new(Origin::Worker, "xz".into());
        let manifest = encoded(&Description { native: Some(native), ..plain() }, &["rows"]);
        let env: Vec<_> = manifest.env.iter().map(|(a, b)| (a.as_str(), b.as_str())).collect();
        let program = ("ESSAIM_NATIVE", "0002787a0102787a00000100");
        assert_eq!(
            (manifest.version, env),
            (8, vec![("ESSAIM_NEEDS", "exe,rows"), ("A", "1"), program])
        );
        let part = Description { purpose: Purpose::Part, first_chunk: first_part(7), ..plain() };
        assert!(encoded(&part, &[]).is_auxiliary());
    }
}
