//! Conversion of a client's request into a job. A client submits many short jobs with the same
//! large files, so each file is read only once.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use essaim_base::blob::Blob;
use essaim_base::saved::whole;
use essaim_jobs::tree::{BLOBS, Kind};
use essaim_jobs::{BlobRef, Description, Mount, MountKind, bounds};
use essaim_net::SwarmName;
use essaim_node::NewJob;
use essaim_os::file::{Stamp, stamp};
use essaim_run::{Given, JobSpec, RunOptions, Settings, TreeWriter};
use essaim_service::Storage;
use essaim_store::{Code, Draft, StoreError};
use essaim_worker::{Engine, EngineConfig};

use super::frames::{JobRequest, NativeRequest, ValueFacts};
use crate::fail::Fail;
use crate::format::size;

/// Time after which peers drop a job without `keep` if this node disappears.
const UNKEPT: Duration = Duration::from_secs(60);
/// Maximum number of files whose hashes are remembered.
const REMEMBERED: usize = 1_024;

/// Hashes of the files that the client has named.
#[derive(Debug, Default)]
pub struct KnownFiles {
    /// Hash of each data file, by its path, with the state in which the file has it.
    data: HashMap<PathBuf, (Stamp, BlobRef)>,
    /// Hash of each large value, by its path and position. A lasting record is not worth writing its file to the disk.
    values: HashMap<(PathBuf, u64), BlobRef>,
    /// Hash of each checked program.
    programs: HashMap<PathBuf, BlobRef>,
}

impl KnownFiles {
    /// Writes the inputs of a job to the disk, and returns the job. Blocks. The job continues after
    /// failed chunks.
    ///
    /// # Errors
    /// Returns an error if an option is wrong, if a file cannot be used, or if the disk is full.
    pub fn submission(
        &mut self,
        home: &Storage,
        swarm: &SwarmName,
        job: JobRequest,
        inputs: &[Vec<u8>],
    ) -> Result<NewJob, Fail> {
        let mut run = run_options(&job, swarm)?;
        let mut draft = home.draft().map_err(unwritten)?;
        let mut trees = job.trees.iter();
        for input in inputs {
            trees.next().map_or(Ok(()), |files| self.add_tree(files, &job.values, &mut draft))?;
            draft.push_copy(input).map_err(unwritten)?;
        }
        let named = |(name, path): (String, _)| kind_of(&name).map(|kind| (kind, path));
        let files: Vec<_> = job.data.into_iter().map(named).collect::<Result<_, _>>()?;
        let native = job.native.as_ref().map(NativeRequest::program);
        let program = match job.native {
            Some(native) => {
                run.env.extend(native.variables);
                // A call that has run on the real files has done its work, however it has ended.
                run.retries.get_or_insert(0);
                Code::Bytes(native.kind.into())
            }
            None => Code::File(job.program.clone(), self.program(&job.program)?),
        };
        let data = files.into_iter().map(|(kind, path)| self.mount(kind, &path, &mut draft));
        let description = Description {
            data: data.collect::<Result<_, _>>()?,
            has_trees: !job.trees.is_empty(),
            ..run.describe(job.name, native)
        };
        Ok(run.job(description, program, draft))
    }

    /// Gives the next chunk of a draft some files of its own.
    fn add_tree(
        &mut self,
        files: &[(String, PathBuf)],
        values: &HashMap<String, ValueFacts>,
        draft: &mut Draft,
    ) -> Result<(), Fail> {
        let packed = draft.begin_tree().map_err(unwritten)?;
        let folder = draft.folder().to_owned();
        let names = files.iter().map(|(name, _)| name.as_str());
        let mut writer = TreeWriter::new(&packed, &folder, names)?;
        draft.expect_transient_files();
        for (name, path) in files {
            let has_room = writer.blobs() < BLOBS;
            let content = match values.get(name) {
                Some(value) if has_room => writer.refer(self.add_value(value, path, draft)?),
                Some(value) => writer.copy(path, value.offset, value.len)?,
                None if has_room => writer.refer(self.mount(MountKind::Tree, path, draft)?.blob),
                None => {
                    let about = path.metadata().map_err(|error| unread(path, &error))?;
                    writer.copy(path, 0, about.len())?
                }
            };
            writer.add(name, 0, Kind::File(content, false))?;
        }
        draft.end_tree(&writer.finish()?.blobs).map_err(unwritten)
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

    /// Adds a large value to the draft of a job, unless its file is still awaited.
    fn add_value(
        &mut self,
        value: &ValueFacts,
        path: &Path,
        draft: &mut Draft,
    ) -> Result<BlobRef, Fail> {
        if let Some(name) = value.name()
            && value.is_awaited
        {
            return Ok(name);
        }
        let unread = |error| unread(path, &error);
        let file = Arc::new(File::open(path).map_err(unread)?);
        let ValueFacts { offset, len, .. } = *value;
        let place = (path.to_owned(), offset);
        let known = value.name().or_else(|| self.values.get(&place).copied());
        let hashed = || Blob::File { file: Arc::clone(&file), offset, len }.name();
        let name = known.filter(|name| name.len == len).map_or_else(hashed, Ok).map_err(unread)?;
        if self.values.len() == REMEMBERED {
            self.values.clear();
        }
        self.values.insert(place, name);
        let number = draft.file(path, file).map_err(unread)?;
        draft.data_at(name, number, offset);
        Ok(name)
    }

    /// Adds a data file to the draft of a job.
    fn mount(&mut self, kind: MountKind, path: &Path, draft: &mut Draft) -> Result<Mount, Fail> {
        let unread = |error| unread(path, &error);
        let file = Arc::new(File::open(path).map_err(unread)?);
        let about = file.metadata().map_err(unread)?;
        if about.len() > bounds::FILE_BYTES {
            let len = size(about.len());
            let most = size(bounds::FILE_BYTES);
            let message =
                format!("the data file {} has {len}; the maximum is {most}", path.display());
            return Err(Fail::new(message, "split it into several files"));
        }
        if self.data.len() == REMEMBERED {
            self.data.clear();
        }
        let known =
            self.data.get(path).filter(|(then, _)| *then == stamp(&about)).map(|entry| entry.1);
        let blob = known.map_or_else(|| draft.name_of(&file, about.len()), Ok).map_err(unread)?;
        self.data.insert(path.to_owned(), (stamp(&about), blob));
        let number = draft.file(path, file).map_err(unread)?;
        draft.data(blob, number);
        Ok(Mount { kind, blob })
    }
}

/// Returns the meaning of a data file, by the name that the client has given it.
fn kind_of(name: &str) -> Result<MountKind, Fail> {
    match name {
        "" => Ok(MountKind::Archive),
        "essaim/image" => Ok(MountKind::Image),
        _ => MountKind::file(name).map_err(|error| Fail::of(&error, "choose a shorter name")),
    }
}

/// Returns all options of a job.
fn run_options(job: &JobRequest, swarm: &SwarmName) -> Result<RunOptions, Fail> {
    let mut spec = JobSpec::default().args(&job.argv).option("halt", "never");
    spec.options.extend(job.options.clone());
    let mut run = Settings::default().choose(spec, Given::default(), swarm)?;
    run.limits.output_bytes = bounds::BLOB_BYTES;
    run.limits_memory = !job.grows;
    if !job.keep {
        run.keep = UNKEPT;
    }
    Ok(run)
}

fn unwritten(error: io::Error) -> Fail {
    StoreError::from(error).into()
}

fn unread(path: &Path, error: &io::Error) -> Fail {
    let hint = "check that the file exists and can be read";
    Fail::new(format!("cannot read {}: {error}", path.display()), hint)
}
