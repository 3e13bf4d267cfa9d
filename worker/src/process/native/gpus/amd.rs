//! GPUs of AMD, as the kernel describes them in `/sys`.

use std::path::{Path, PathBuf};

use super::{Gpu, Load, entries, field};

/// Number of AMD among the makers of PCI devices.
const VENDOR: &str = "0x1002";
/// Beginning of the name of a card's device. Its minor number follows.
const RENDER: &str = "renderD";
/// Folder of the driver for computing (KFD). Desktops do not use that driver.
const COMPUTING: &str = "sys/class/kfd/kfd";

pub(super) fn listed(root: &Path) -> Vec<Gpu> {
    let gpu = |card: PathBuf| {
        let name = card.file_name()?.to_str().filter(|name| name.starts_with(RENDER))?;
        let folder = card.join("device");
        field(&folder.join("vendor"), "").filter(|vendor| vendor == VENDOR)?;
        let id = field(&folder.join("unique_id"), "").map(|id| format!("GPU-{id}"));
        let files = vec![root.join("dev/dri").join(name), root.join("dev/kfd")];
        Some(Gpu { id, is_nvidia: false, folder, files })
    };
    entries(&root.join("sys/class/drm")).into_iter().filter_map(gpu).collect()
}

pub(super) fn load(root: &Path, gpu: &Gpu) -> Load {
    let bytes = |file: PathBuf| field(&file, "").and_then(|it| it.parse::<u64>().ok()).unwrap_or(0);
    let is_computing = number_of(root, gpu).is_some_and(|number| {
        let processes = entries(&root.join(COMPUTING).join("proc"));
        processes.iter().any(|process| bytes(process.join(format!("vram_{number}"))) > 0)
    });
    Load {
        is_computing,
        used_bytes: bytes(gpu.folder.join("mem_info_vram_used")),
        total_bytes: bytes(gpu.folder.join("mem_info_vram_total")),
    }
}

/// Returns the number by which the driver for computing knows a GPU.
fn number_of(root: &Path, gpu: &Gpu) -> Option<String> {
    let minor = gpu.files[0].file_name()?.to_str()?.strip_prefix(RENDER)?;
    let is_same = |node: &PathBuf| {
        field(&node.join("properties"), "drm_render_minor").is_some_and(|other| other == minor)
    };
    let node = entries(&root.join(COMPUTING).join("topology/nodes")).into_iter().find(is_same)?;
    field(&node.join("gpu_id"), "")
}
