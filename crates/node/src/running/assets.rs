//! Assets of a job: the program and the data files needed to run its chunks.

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_base::description::Description;
use essaim_jobs::lasting::PACK;
use essaim_jobs::native::layer_of;
use essaim_jobs::{BlobId, BlobRef, Manifest, encode};
use essaim_store::CachedBlob;
use essaim_view::pack::Pack;
use essaim_view::sight::View;
use essaim_worker::native::{Host, Layer, has_common_data};
use essaim_worker::{
    Author, DataFile, Held, Input, Mode, PROGRAM_BYTES, ProgramId, ProgramSpec, Stretch,
};
use tokio::task::spawn_blocking;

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
    /// another. `program` is the program, if this node has it in memory. The parts of the layers that `host` has
    /// stay without a file.
    ///
    /// # Errors
    /// Returns an error if a blob cannot be fetched or stored, or exceeds its size limit.
    pub async fn fetch(
        source: &BlobSource,
        manifest: &Manifest,
        program: Option<Bytes>,
        host: Option<Arc<Host>>,
    ) -> Result<Assets, BlobError> {
        let missing = |text: String| BlobError::Missing(text);
        let cache = source.blobs.cache();
        let mut held = Vec::new();
        let mut spared = BTreeSet::new();
        if has_software(manifest) {
            let manifest = manifest.clone();
            spared = spawn_blocking(move || unpacked(&manifest, host.as_deref(), true))
                .await
                .unwrap_or_default();
        }
        let absent = manifest
            .data
            .iter()
            .map(|file| file.blob)
            .filter(|blob| !spared.contains(blob) && !cache.has_for(manifest.author, *blob));
        let absent: BTreeSet<BlobRef> = absent.collect();
        cache
            .check(source.payer, absent.iter().map(|blob| blob.len).sum())
            .map_err(BlobError::Disk)?;
        let mut data = Vec::with_capacity(manifest.data.len());
        for mount in &manifest.data {
            if spared.contains(&mount.blob) && layer_of(mount.name.as_str()).is_some() {
                data.push(DataFile {
                    name: mount.name.as_str().to_owned(),
                    len: mount.blob.len,
                    file: Default::default(),
                });
                continue;
            }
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
            None => source.get(manifest.program, Form::BySize).await?,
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
pub fn program_of(manifest: &Manifest, description: Option<&Description>) -> ProgramId {
    let mode =
        Mode { metered: manifest.options.limits.fuel.is_some(), strict: manifest.options.strict };
    let Some(Description { native: Some(native), extras, as_here, lasting, .. }) = description
    else {
        return ProgramId { hash: manifest.program.id.0, mode };
    };
    let (mut parts, data): (Vec<_>, Vec<_>) =
        manifest.data.iter().partition(|file| layer_of(file.name.as_str()).is_some());
    if as_here.is_none() && has_common_data(native, data.iter().map(|file| file.blob.len).sum()) {
        parts.extend(data);
    }
    let platform = as_here.as_ref().map(|as_here| (&as_here.platform, lasting.has_pack));
    // No WebAssembly program can have this hash.
    let hash = blake3::derive_key(
        "essaim 2026 native program v1",
        &encode(&(manifest.program, native, parts, &extras.software, extras.gpus > 0, platform)),
    );
    ProgramId::plain(hash)
}

/// Returns the identifier of each layer of a native job's environment, and the indices of its parts among the data files.
fn layers(manifest: &Manifest) -> Vec<(BlobId, Vec<usize>)> {
    let layer = |at: &usize| layer_of(manifest.data[*at].name.as_str());
    let parts: Vec<usize> = (0..manifest.data.len()).filter(|at| layer(at).is_some()).collect();
    let named = |parts: &[usize]| {
        let blobs: Vec<BlobRef> = parts.iter().map(|at| manifest.data[*at].blob).collect();
        (BlobId::of(&encode(&blobs)), parts.to_vec())
    };
    parts.chunk_by(|one, other| layer(one) == layer(other)).map(named).collect()
}

/// Returns the parts of a job's software that need no transfer, because this machine has unpacked their layers for an
/// earlier job, or shows the author's own. `is_checked` is as in [`Host::has_layer`].
pub fn unpacked(manifest: &Manifest, host: Option<&Host>, is_checked: bool) -> BTreeSet<BlobRef> {
    let Some(host) = host else { return BTreeSet::new() };
    if !has_software(manifest) {
        return BTreeSet::new();
    }
    let Description { as_here, lasting, .. } = Description::of(manifest);
    let are_needless = !lasting.has_pack && as_here.is_some_and(|job| host.shows_all(&job));
    let here = layers(manifest)
        .into_iter()
        .filter(|(id, _)| are_needless || host.has_layer(*id, is_checked));
    here.flat_map(|(_, parts)| parts).map(|at| manifest.data[at].blob).collect()
}

/// Returns the view that the chunks of a job get of the pack among its data files.
pub fn packed_view(data: &[DataFile]) -> Held {
    let parts = data.iter().filter(|file| file.name.starts_with(PACK));
    let parts = parts.filter_map(|part| part.file.clone().into_file()).collect();
    Held(Some(Arc::new(View::new(Arc::new(Pack::new(parts))))))
}

fn has_software(manifest: &Manifest) -> bool {
    !Description::of(manifest).extras.software.is_empty()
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
    let Description {
        name,
        native,
        as_here,
        argv,
        values,
        invoke,
        env,
        chunk_env,
        has_trees,
        keeps_rest,
        extras,
        lasting,
        ..
    } = description;
    let (environment, data) = match native {
        Some(_) => {
            let is_packed = |file: &DataFile| lasting.has_pack && file.name.starts_with(PACK);
            let others =
                data.iter().filter(|file| layer_of(&file.name).is_none() && !is_packed(file));
            let layer = |(id, parts): (_, Vec<usize>)| Layer {
                id,
                parts: parts.into_iter().filter_map(|at| data.get(at).cloned()).collect(),
            };
            (layers(manifest).into_iter().map(layer).collect(), others.cloned().collect())
        }
        None => (Arc::default(), data),
    };
    ProgramSpec {
        native,
        as_here,
        lasting,
        environment,
        name,
        argv,
        values,
        invoke,
        ok: manifest.options.ok,
        env,
        chunk_env,
        data: data.into(),
        out_files: manifest.out_files.iter().map(|file| file.path.as_str().to_owned()).collect(),
        // The seed depends on the program alone, so that the same chunk gives the same output in
        // every job.
        seed: manifest.program.id.0,
        limits: manifest.options.limits,
        has_trees,
        keeps_rest,
        first_memory: None,
        extras,
        has_disk: false,
        author: Author::Other(manifest.author),
    }
}
