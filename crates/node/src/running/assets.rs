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
use essaim_worker::native::{Host, has_authors_software, has_common_data};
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
            .description
            .data
            .iter()
            .map(|file| file.blob)
            .filter(|blob| !spared.contains(blob) && !cache.has_for(manifest.author, *blob));
        let absent: BTreeSet<BlobRef> = absent.collect();
        cache
            .check(source.payer, absent.iter().map(|blob| blob.len).sum())
            .map_err(BlobError::Disk)?;
        let mut data = Vec::with_capacity(manifest.description.data.len());
        for mount in &manifest.description.data {
            if spared.contains(&mount.blob) && mount.kind.layer().is_some() {
                data.push(DataFile {
                    kind: mount.kind.clone(),
                    len: mount.blob.len,
                    file: Default::default(),
                });
                continue;
            }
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
    let (mut parts, data): (Vec<_>, Vec<_>) =
        job.data.iter().partition(|file| file.kind.layer().is_some());
    let data_bytes = data.iter().map(|file| file.blob.len).sum();
    if native.as_here.is_none() && has_common_data(native, data_bytes) {
        parts.extend(data);
    }
    // No WebAssembly program can have this hash.
    let all = encode(&(manifest.code, native.preparation(), parts));
    ProgramId::plain(blake3::derive_key("essaim 2026 native program v2", &all))
}

/// Returns the parts of a job's software that need no transfer, because this machine has unpacked their layers for an
/// earlier job, or shows the author's own. `is_checked` is as in [`Host::has_layer`].
pub fn unpacked(manifest: &Manifest, host: Option<&Host>, is_checked: bool) -> BTreeSet<BlobRef> {
    let Some(host) = host else { return BTreeSet::new() };
    if !has_software(manifest) {
        return BTreeSet::new();
    }
    let as_here = manifest.description.program.as_here();
    let are_needless = as_here.is_some_and(has_authors_software);
    let here = manifest
        .description
        .layers()
        .into_iter()
        .filter(|(id, _)| are_needless || host.has_layer(*id, is_checked));
    here.flat_map(|(_, parts)| parts).map(|at| manifest.description.data[at].blob).collect()
}

/// Returns the view that the chunks of a job get of the pack among its data files.
pub fn packed_view(data: &[DataFile]) -> Held {
    let parts = data.iter().filter(|file| file.kind == MountKind::Pack);
    let parts = parts.filter_map(|part| part.file.clone().into_file()).collect();
    Held(Some(Arc::new(Pass { view: Arc::default(), link: Arc::new(Pack::new(parts)) })))
}

fn has_software(manifest: &Manifest) -> bool {
    !manifest.description.program.software().is_empty()
}

/// Returns the part of a job's manifest needed by the worker pool. The author counts as a stranger.
pub fn spec(manifest: &Manifest, data: &[DataFile]) -> ProgramSpec {
    let spec = ProgramSpec::of(&manifest.description, data);
    ProgramSpec { author: Author::Other(manifest.author), ..spec }
}
