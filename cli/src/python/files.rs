//! Conversion of a client's request into a job. A client submits many short jobs with the same
//! large files, so each file is read only once.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use essaim_base::blob::Blob;
use essaim_base::description::Description;
use essaim_base::saved::whole;
use essaim_jobs::extras::Extras;
use essaim_jobs::native::ENVIRONMENT;
use essaim_jobs::tree::{BLOBS, Content, Entry, Kind, Tree};
use essaim_jobs::{BlobRef, Halt, JobOptions, Limits, Mount, bounds};
use essaim_node::NewJob;
use essaim_os::file::{Stamp, stamp};
use essaim_service::Storage;
use essaim_store::{Code, Demands, Draft, StoreError};
use essaim_worker::{Engine, EngineConfig};

use super::frames::{JobRequest, NativeRequest};
use crate::fail::Fail;
use crate::format::size;

/// Number of seconds after which peers drop a job without `keep` if this node disappears.
const UNKEPT_SECONDS: u32 = 60;
/// Maximum number of files whose hashes are remembered.
const REMEMBERED: usize = 1_024;
/// Beginning of the names of large values. A lasting record of such a hash is not worth writing its file to the disk.
const VALUES: &str = "essaim/values/";

/// Hashes of the files that the client has named.
#[derive(Debug, Default)]
pub struct KnownFiles {
    /// Hash of each data file, by its path, with the state in which the file has it.
    data: HashMap<PathBuf, (Stamp, BlobRef)>,
    /// Hash of each checked program.
    programs: HashMap<PathBuf, BlobRef>,
}

impl KnownFiles {
    /// Writes the inputs of a job to the disk, and returns the job. Blocks. The job continues after
    /// failed chunks.
    ///
    /// # Errors
    /// Returns an error if a file cannot be used, or if the disk is full.
    pub fn submission(
        &mut self,
        home: &Storage,
        job: JobRequest,
        inputs: &[Vec<u8>],
    ) -> Result<NewJob, Fail> {
        let mut draft = home.draft().map_err(unwritten)?;
        let mut trees = job.trees.iter();
        for input in inputs {
            trees.next().map_or(Ok(()), |files| self.add_tree(files, &mut draft))?;
            draft.push_copy(input).map_err(unwritten)?;
        }
        let gpus = job.native.as_ref().map_or(0, |native| native.gpus);
        let mut files = job.data;
        let mut env = Vec::new();
        let native = job.native.as_ref().map(NativeRequest::described);
        let program = match job.native {
            Some(native) => {
                env.extend(native.variables);
                for (layer, parts) in native.environment.into_iter().enumerate() {
                    let name = |part| format!("{ENVIRONMENT}{layer}/{part}");
                    files.extend((0..).map(name).zip(parts));
                }
                Code::Bytes(native.command.into())
            }
            None => Code::File(job.program.clone(), self.program(&job.program)?),
        };
        let data = files.into_iter().map(|(name, path)| self.mount(name, &path, &mut draft));
        let data = data.collect::<Result<_, _>>()?;
        let JobRequest { memory, millis, retries, copies, trust, .. } = job;
        let output_bytes = bounds::BLOB_BYTES;
        let limits = Limits { memory_bytes: memory, millis, output_bytes, fuel: None };
        let usual = JobOptions { halt: Halt::Never, ..JobOptions::default() };
        let keep_seconds = if job.keep { usual.keep_seconds } else { UNKEPT_SECONDS };
        let description = Description {
            name: job.name,
            native,
            argv: job.argv,
            invoke: job.invoke,
            env,
            data,
            options: JobOptions { limits, retries, copies, trust, keep_seconds, ..usual },
            has_trees: !job.trees.is_empty(),
            extras: Extras { gpus, ..Extras::default() },
            ..Description::default()
        };
        let is_unbounded = !description.options.are_results_checked();
        let wrong_below = job.wrong_below;
        let grows = job.grows && is_unbounded;
        draft.set_demands(Demands { wrong_below, is_unbounded, grows, ..Demands::default() });
        Ok(NewJob { description, program, draft, reuse: job.cache })
    }

    /// Gives the next chunk of a draft some files of its own.
    fn add_tree(&mut self, files: &[(String, PathBuf)], draft: &mut Draft) -> Result<(), Fail> {
        let mut tree = Tree::default();
        let packed = draft.begin_tree().map_err(unwritten)?;
        draft.expect_transient_files();
        for (name, path) in files {
            let content = if tree.blobs.len() < BLOBS {
                tree.blobs.push(self.mount(name.clone(), path, draft)?.blob);
                Content::Blob(tree.blobs.len() as u16 - 1)
            } else {
                let mut file = File::open(path).map_err(|error| unread(path, &error))?;
                Content::Packed(io::copy(&mut file, &mut &*packed).map_err(unwritten)?)
            };
            let path = name
                .clone()
                .try_into()
                .map_err(|error| Fail::of(&error, "choose a shorter name"))?;
            tree.entries.push(Entry { path, age: 0, kind: Kind::File(content, false) });
        }
        (&*packed)
            .write_all(&tree.to_end())
            .and_then(|()| draft.end_tree(&tree.blobs))
            .map_err(unwritten)
    }

    /// Returns the hash of a program. Checks the program when it is named for the first time.
    fn program(&mut self, path: &Path) -> Result<BlobRef, Fail> {
        if let Some(blob) = self.programs.get(path) {
            return Ok(*blob);
        }
        let bytes =
            whole::read(path, bounds::PROGRAM_BYTES).map_err(|error| unread(path, &error))?;
        let engine = Engine::new(EngineConfig { threads: 1, ..EngineConfig::default() });
        let checked = engine.map_err(|e| Fail::of(&e, e.hint()))?.inspect(&bytes);
        checked.map_err(|e| Fail::of(&e, e.hint()).in_context(path.display()))?;
        Ok(*self.programs.entry(path.to_owned()).or_insert(BlobRef::of(&bytes)))
    }

    /// Adds a data file to the draft of a job.
    fn mount(&mut self, name: String, path: &Path, draft: &mut Draft) -> Result<Mount, Fail> {
        let unread = |error| unread(path, &error);
        let file = Arc::new(File::open(path).map_err(unread)?);
        let about = file.metadata().map_err(unread)?;
        if about.len() > bounds::FILE_BYTES {
            let len = size(about.len());
            let most = size(bounds::FILE_BYTES);
            let message = format!("the data file {name} has {len}; the maximum is {most}");
            return Err(Fail::new(message, "split it into several files"));
        }
        if self.data.len() == REMEMBERED {
            self.data.clear();
        }
        let known =
            self.data.get(path).filter(|(then, _)| *then == stamp(&about)).map(|entry| entry.1);
        let hashed = || match name.starts_with(VALUES) {
            true => Blob::File { file: Arc::clone(&file), offset: 0, len: about.len() }.name(),
            false => draft.name_of(&file, about.len()),
        };
        let blob = known.map_or_else(hashed, Ok).map_err(unread)?;
        self.data.insert(path.to_owned(), (stamp(&about), blob));
        let number = draft.file(path, file).map_err(unread)?;
        draft.data(blob, number);
        let name = name.try_into().map_err(|error| Fail::of(&error, "choose a shorter name"))?;
        Ok(Mount { name, blob })
    }
}

fn unwritten(error: io::Error) -> Fail {
    StoreError::from(error).into()
}

fn unread(path: &Path, error: &io::Error) -> Fail {
    let hint = "check that the file exists and can be read";
    Fail::new(format!("cannot read {}: {error}", path.display()), hint)
}
