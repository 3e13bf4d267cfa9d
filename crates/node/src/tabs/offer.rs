//! Decides which jobs browsers can run faithfully, and prepares the files that they download.

use bytes::Bytes;
use essaim_jobs::{BlobId, Description, Diagnostic, Limits, Manifest, NodeId, bounds, encode};
use essaim_worker::{Input, ProgramSpec, Stretch, for_browsers};

use super::messages::Order;

/// Identifier that stands for all tabs of a node. No node has it.
pub const BROWSERS: NodeId = NodeId([0; 32]);
/// Maximum memory limit of a job for tabs, and maximum length of its data files, in bytes.
const MEMORY_BYTES: u64 = 1 << 30;

/// Worker that the progress of a job, or a finding, names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Worker {
    /// All tabs of the author's node.
    Tabs,
    Node(NodeId),
}

impl From<NodeId> for Worker {
    fn from(id: NodeId) -> Worker {
        if id == BROWSERS { Worker::Tabs } else { Worker::Node(id) }
    }
}

/// Returns the reason why the options of a job keep it away from tabs, if there is one.
pub fn obstacle(job: &Description) -> Option<Diagnostic> {
    let options = &job.options;
    let data = job.data.iter().fold(0, |sum: u64, mount| sum.saturating_add(mount.blob.len));
    let (message, hint) = if job.is_native() {
        ("a volunteer cannot run a native program", "run `essaim join --native` on other machines")
    } else if job.has_trees {
        (
            "a volunteer gets and returns no trees of files",
            "use --data and --out-file instead of --in and --return",
        )
    } else if job.chunk_memory.is_some() {
        (
            "a volunteer gives all chunks the same memory",
            "give --memory a size without placeholders",
        )
    } else if options.limits.fuel.is_some() {
        ("a volunteer cannot count instructions", "leave out --fuel")
    } else if options.strict {
        ("a volunteer cannot give all NaN values the same bits", "leave out --strict")
    } else if options.assurance() > 1 {
        ("only a sample of the volunteers' results is checked", "leave out --copies and --trust")
    } else if options.limits.assured_memory_bytes() > MEMORY_BYTES {
        ("a volunteer gives a chunk at most 1 GiB of memory", "lower the limit: --memory 1GiB")
    } else if data > MEMORY_BYTES {
        ("a volunteer keeps at most 1 GiB of data files", "give the job less --data")
    } else {
        return None;
    };
    Some(Diagnostic::new(message, hint))
}

/// Lowers the limits of a job to what a volunteer can give: memory that does not grow, and outputs that fit into memory.
/// A chunk that fails there runs again at the node.
pub fn for_volunteers(spec: ProgramSpec) -> ProgramSpec {
    let output_bytes = spec.limits.output_bytes.min(bounds::BLOB_BYTES);
    ProgramSpec { limits: Limits { output_bytes, ..spec.limits.without_growth() }, ..spec }
}

/// Program in the form for browsers, with the name under which they download it.
#[derive(Clone, Debug)]
pub struct Prepared {
    pub name: BlobId,
    pub bytes: Bytes,
}

impl Prepared {
    /// Returns the name of a job's program in the form for browsers.
    pub fn name_of(manifest: &Manifest) -> BlobId {
        BlobId::of(&encode(&(
            manifest.code,
            manifest.description.options.limits.assured_memory_bytes(),
        )))
    }

    /// Converts the program of a job. Blocks.
    pub fn new(manifest: &Manifest, program: &Input) -> Result<Prepared, Diagnostic> {
        let bytes =
            for_browsers(program, manifest.description.options.limits.assured_memory_bytes());
        let hint = "compile the program without that feature, or add machines with `essaim join`";
        let bytes = bytes.map_err(|error| Diagnostic::new(error, hint))?.into();
        Ok(Prepared { name: Prepared::name_of(manifest), bytes })
    }
}

/// Job as tabs receive it.
#[derive(Debug)]
pub struct Offer {
    /// Order that introduces the job to a tab.
    pub order: Order,
    /// Program and data files by name.
    files: Vec<(BlobId, Input)>,
}

impl Offer {
    /// Describes the job with the number `job` in the worker pool.
    pub fn new(job: u32, manifest: &Manifest, spec: &ProgramSpec, program: Prepared) -> Offer {
        let names = manifest.description.data.iter().map(|mount| mount.blob.id);
        let data = spec.data.files().iter().map(|file| Stretch::of(file.file.clone(), file.len));
        let mut files: Vec<_> = names.zip(data.map(Input::File)).collect();
        let order = Order::Job {
            job,
            entry: spec.program.invoke().map(str::to_owned),
            program: program.name.to_string(),
            data: files.iter().map(|(name, _)| name.to_string()).collect(),
            millis: spec.limits.millis.unwrap_or(bounds::CHUNK_MILLIS),
            payload: encode(&(spec, manifest.description.purpose.role())).into(),
            manifest: encode(manifest).into(),
        };
        files.push((program.name, Input::Bytes(program.bytes)));
        Offer { order, files }
    }

    /// Returns the program or a data file.
    pub fn file(&self, name: BlobId) -> Option<Input> {
        self.files.iter().find(|(other, _)| *other == name).map(|(_, file)| file.clone())
    }
}
