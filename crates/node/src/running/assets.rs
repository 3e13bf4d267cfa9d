//! Assets of a job: the program and the data files needed to run its chunks.

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_jobs::{BlobRef, Manifest, MountKind, encode};
use essaim_store::CachedBlob;
use essaim_view::pack::Pack;
use essaim_view::sight::Pass;

use essaim_worker::{
    Author, DataFile, Held, Input, Mode, PROGRAM_BYTES, ProgramId, ProgramSpec, Stretch,
};

use super::source::{BlobError, BlobSource, Form};

/// Program and data files of one job.
#[derive(Clone, Debug)]
pub struct Assets {
    /// WebAssembly program that runs the chunks.
    pub program: Input,
    /// Data files that the program may read.
    pub data: Arc<[DataFile]>,
    /// References that keep the program and the data files in this node's cache.
    pub held: Vec<Arc<CachedBlob>>,
}

impl Assets {
    /// Fetches the program and the data files of a job. The data files come first, one after
    /// another. `program` is the program, if this node has it in memory.
    ///
    /// # Errors
    /// Returns an error if a blob cannot be fetched or stored, or exceeds its size limit.
    pub async fn fetch(
        source: &BlobSource,
        manifest: &Manifest,
        program: Option<Bytes>,
    ) -> Result<Assets, BlobError> {
        let missing = |text: String| BlobError::Missing(text);
        let cache = source.blobs.cache();
        let mut held = Vec::new();
        let absent = manifest
            .description
            .data
            .iter()
            .map(|file| file.blob)
            .filter(|blob| !cache.has_for(manifest.author, *blob));
        let absent: BTreeSet<BlobRef> = absent.collect();
        cache
            .check(source.payer, absent.iter().map(|blob| blob.len).sum())
            .map_err(BlobError::Disk)?;
        let mut data = Vec::with_capacity(manifest.description.data.len());
        for mount in &manifest.description.data {
            let (partial, blob) = source.download(mount.blob).await?;
            let Blob::File { file, .. } = blob else {
                return Err(missing("its data is not in a file".into()));
            };
            let file = DataFile::of(mount.kind.clone(), file);
            data.push(
                file.map_err(|error| missing(format!("cannot read its data: {}", error.kind())))?,
            );
            held.push(partial);
        }
        if manifest.code.len > PROGRAM_BYTES {
            return Err(missing(format!("its program has {} bytes", manifest.code.len)));
        }
        // The program comes last, so that it does not occupy memory while the data files are
        // fetched.
        let found = match program {
            Some(bytes) => (Blob::Memory(bytes), None),
            None => source.get(manifest.code, Form::BySize).await?,
        };
        let program = match found {
            (Blob::Memory(bytes), _) => bytes.into(),
            (Blob::File { file, offset, len }, partial) => {
                held.extend(partial.clone());
                let partial = partial.map(|partial| partial as Arc<dyn Any + Send + Sync>);
                Input::File(Stretch::new(file, offset, len, partial))
            }
        };
        Ok(Assets { program, data: data.into(), held })
    }
}

/// Returns the identifier of a job's program in the worker pool.
pub fn program_of(manifest: &Manifest) -> ProgramId {
    let job = &manifest.description;
    let Some(native) = job.program.native() else {
        let mode = Mode { metered: job.options.limits.fuel.is_some(), strict: job.options.strict };
        return ProgramId { hash: manifest.code.id.0, mode };
    };
    // No WebAssembly program can have this hash.
    let all = encode(&(manifest.code, native.preparation()));
    ProgramId::plain(blake3::derive_key("essaim 2026 native program v2", &all))
}

/// Returns the view that the chunks of a job get of the pack among its data files. Without one, that is empty.
pub fn packed_view(data: &[DataFile]) -> Held {
    let parts = data.iter().filter(|file| file.kind == MountKind::Pack);
    let parts = parts.filter_map(|part| part.file.clone().into_file()).collect();
    Held(Some(Arc::new(Pass { view: Arc::default(), link: Arc::new(Pack::new(parts)) })))
}

/// Returns the part of a job's manifest needed by the worker pool. The author counts as a stranger.
pub fn spec(manifest: &Manifest, data: &[DataFile]) -> ProgramSpec {
    let spec = ProgramSpec::of(&manifest.description, data);
    ProgramSpec { author: Author::Other(manifest.author), ..spec }
}
