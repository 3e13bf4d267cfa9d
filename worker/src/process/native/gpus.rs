//! GPUs of this machine, as the drivers of NVIDIA and AMD list them.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// Environment variable by which tests name a folder that stands for `/`, and has mock devices.
const MOCK_ROOT: &str = "ESSAIM_MOCK_DEVICES";
/// Variables by which the drivers of NVIDIA and AMD learn which devices a program is to use.
const CUDA: &str = "CUDA_VISIBLE_DEVICES";
const ROCR: &str = "ROCR_VISIBLE_DEVICES";
/// Number of AMD among the makers of PCI devices.
const AMD: &str = "0x1002";

/// GPU of this machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gpu {
    /// Identifier that the driver accepts. Unlike an index, it does not depend on the other devices. Some of AMD's have none.
    pub id: Option<String>,
    is_nvidia: bool,
    /// Its own device, and then those that all GPUs of its driver share.
    pub(super) files: Vec<PathBuf>,
}

/// Returns the entries of a folder, by name.
fn entries(folder: &Path) -> Vec<PathBuf> {
    let mut all: Vec<_> =
        fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    all.sort_unstable();
    all
}

fn listed(root: &Path) -> Vec<Gpu> {
    let device = |name: &str| root.join("dev").join(name);
    let nvidia = |folder: PathBuf| {
        let about = fs::read_to_string(folder.join("information")).ok()?;
        let field = |name| about.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
        let own = format!("nvidia{}", field("Device Minor:")?);
        let files = [&own, "nvidiactl", "nvidia-uvm", "nvidia-uvm-tools"].map(device).to_vec();
        Some(Gpu { id: Some(field("GPU UUID:")?.to_owned()), is_nvidia: true, files })
    };
    let amd = |folder: PathBuf| {
        let read = |name| fs::read_to_string(folder.join("device").join(name)).ok();
        let name = folder.file_name()?.to_str().filter(|name| name.starts_with("renderD"))?;
        let id = read("unique_id").map(|id| format!("GPU-{}", id.trim()));
        let files = vec![device("dri").join(name), device("kfd")];
        (read("vendor")?.trim() == AMD).then_some(Gpu { id, is_nvidia: false, files })
    };
    let found: Vec<_> =
        entries(&root.join("proc/driver/nvidia/gpus")).into_iter().filter_map(nvidia).collect();
    // Beside a card of NVIDIA, one of AMD is mostly a part of the processor.
    if found.is_empty() {
        entries(&root.join("sys/class/drm")).into_iter().filter_map(amd).collect()
    } else {
        found
    }
}

/// Returns the GPUs that `chosen` names by index or identifier. If it is empty, the environment variables of this
/// process choose, as those of Slurm do.
pub(super) fn find(chosen: &[String]) -> Vec<Gpu> {
    let mut all = listed(&std::env::var_os(MOCK_ROOT).map_or_else(|| "/".into(), PathBuf::from));
    // A container or an allocation lists all devices, but counts only those that it can open.
    all.retain(|gpu| File::open(&gpu.files[0]).is_ok());
    let visible =
        all.first().and_then(|gpu| std::env::var(if gpu.is_nvidia { CUDA } else { ROCR }).ok());
    let names: Vec<&str> = match &visible {
        _ if !chosen.is_empty() => chosen.iter().map(String::as_str).collect(),
        Some(visible) => visible.split(',').map(str::trim).collect(),
        None => return all,
    };
    let is_named = |(index, gpu): &(usize, Gpu)| {
        names.iter().any(|name| name.parse() == Ok(*index) || gpu.id.as_deref() == Some(name))
    };
    all.into_iter().enumerate().filter(is_named).map(|(_, gpu)| gpu).collect()
}

/// Returns the environment variables that tell a program to use these GPUs.
pub(super) fn variables(gpus: &[&Gpu]) -> Vec<(&'static str, String)> {
    let Some((first, ids)) =
        gpus.first().zip(gpus.iter().map(|gpu| gpu.id.as_deref()).collect::<Option<Vec<_>>>())
    else {
        return Vec::new();
    };
    let names: &[&str] = if first.is_nvidia { &[CUDA, "NVIDIA_VISIBLE_DEVICES"] } else { &[ROCR] };
    names.iter().map(|name| (*name, ids.join(","))).collect()
}

/// True if the owner allows a GPU by allowing this path.
pub(super) fn is_device(path: &Path) -> bool {
    path == Path::new("/dev")
        || ["/dev/nvidia", "/dev/kfd"]
            .iter()
            .any(|prefix| path.to_string_lossy().starts_with(prefix))
}
