//! Assets of a job: the program and the data files needed to run its chunks.

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_base::description::Description;
use essaim_jobs::native::{Native, layer_of};
use essaim_jobs::{BlobId, BlobRef, Manifest, encode};
use essaim_store::{BlobCacheExt, CachedBlob};
use essaim_worker::native::{Layer, has_common_data};
use essaim_worker::{
    Author, DataFile, Input, Mode, PROGRAM_BYTES, ProgramId, ProgramSpec, Stretch,
};

use super::source::{Lack, Source};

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
        source: &Source,
        manifest: &Manifest,
        program: Option<Bytes>,
    ) -> Result<Assets, Lack> {
        let missing = |text: String| Lack::Missing(text);
        let (cache, mut held) = (source.blobs.cache(), Vec::new());
        let absent = manifest
            .data
            .iter()
            .map(|it| it.blob)
            .filter(|it| !cache.has_for(manifest.author, *it));
        let absent: BTreeSet<BlobRef> = absent.collect();
        cache.check(source.payer, absent.iter().map(|it| it.len).sum()).map_err(Lack::Disk)?;
        let mut data = Vec::with_capacity(manifest.data.len());
        for mount in &manifest.data {
            let (partial, blob) = source.download(mount.blob).await?;
            let Blob::File { file, .. } = blob else {
                return Err(missing("its data is not in a file".into()));
            };
            let file = DataFile::of(mount.name.as_str().to_owned(), file);
            data.push(
                file.map_err(|error| missing(format!("cannot read its data: {}", error.kind())))?,
            );
            held.push(partial);
        }
        if manifest.program.len > PROGRAM_BYTES {
            return Err(missing(format!("its program has {} bytes", manifest.program.len)));
        }
        // The program comes last, so that it does not occupy memory while the data files are
        // fetched.
        let found = match program {
            Some(bytes) => (Blob::Memory(bytes), None),
            None => source.find(manifest.program).await?,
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
pub fn program_of(manifest: &Manifest, native: Option<&Native>) -> ProgramId {
    let mode =
        Mode { metered: manifest.options.limits.fuel.is_some(), strict: manifest.options.strict };
    let Some(native) = native else {
        return ProgramId { hash: manifest.program.id.0, mode };
    };
    let (mut parts, data): (Vec<_>, Vec<_>) =
        manifest.data.iter().partition(|it| layer_of(it.name.as_str()).is_some());
    if has_common_data(native, data.iter().map(|it| it.blob.len).sum()) {
        parts.extend(data);
    }
    // No WebAssembly program can have this hash.
    let hash = blake3::derive_key(
        "essaim 2026 native program v1",
        &encode(&(manifest.program, native, parts)),
    );
    ProgramId::plain(hash)
}

/// Returns the layers of a native job's environment. `data` are all data files of the job.
fn environment(manifest: &Manifest, data: &[DataFile]) -> Arc<[Layer]> {
    let all = manifest.data.iter().map(|mount| mount.blob).zip(data);
    let parts: Vec<_> = all.filter(|(_, file)| layer_of(&file.name).is_some()).collect();
    let layers =
        parts.chunk_by(|(_, one), (_, other)| layer_of(&one.name) == layer_of(&other.name));
    let layer = |parts: &[(BlobRef, &DataFile)]| {
        let (blobs, parts): (Vec<_>, _) =
            parts.iter().map(|(blob, it)| (*blob, (*it).clone())).unzip();
        Layer { id: BlobId::of(&encode(&blobs)), parts }
    };
    layers.map(layer).collect()
}

/// Returns the part of a job's manifest needed by the worker pool. The author counts as a stranger.
pub fn spec(manifest: &Manifest, data: Arc<[DataFile]>) -> ProgramSpec {
    spec_of(manifest, Description::of(manifest), data)
}

/// Works as [`spec`] does, with the decoded description of the job.
pub fn spec_of(
    manifest: &Manifest,
    description: Description,
    data: Arc<[DataFile]>,
) -> ProgramSpec {
    let Description { name, native, argv, values, invoke, env, has_trees, .. } = description;
    let (environment, data) = match native {
        Some(_) => {
            let others = data.iter().filter(|file| layer_of(&file.name).is_none());
            (environment(manifest, &data), others.cloned().collect())
        }
        None => (Arc::default(), data),
    };
    ProgramSpec {
        native,
        environment,
        name,
        argv,
        values,
        invoke,
        ok: manifest.options.ok,
        env,
        data: data.into(),
        out_files: manifest.out_files.iter().map(|file| file.path.as_str().to_owned()).collect(),
        // The seed depends on the program alone, so that the same chunk gives the same output in
        // every job.
        seed: manifest.program.id.0,
        limits: manifest.options.limits,
        has_trees,
        has_disk: false,
        author: Author::Other(manifest.author),
    }
}
