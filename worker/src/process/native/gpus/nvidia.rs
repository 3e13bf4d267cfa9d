//! GPUs of NVIDIA, as its driver describes them in `/proc`, and through the command `nvidia-smi`.

use std::fs::File;
use std::io::{Read, Seek};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use essaim_jobs::Diagnostic;

use super::{Gpu, Load, entries, field, mock_root};

/// Device for unified memory, without which CUDA does not start, and one that only profilers need.
pub(super) const MEMORY: &str = "nvidia-uvm";
pub(super) const TOOLS: &str = "nvidia-uvm-tools";
/// Time after which a command of the driver counts as stuck. It may first have to wake each GPU.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Beginnings of the names of a desktop's programs that the driver may list among those that compute.
const DESKTOP: [&str; 11] = [
    "Xorg",
    "Xwayland",
    "chrome",
    "chromium",
    "firefox",
    "gnome-",
    "kwin_",
    "nautilus",
    "plasmashell",
    "snapd-desktop-integration",
    "xdg-desktop-portal",
];

pub(super) fn listed(root: &Path) -> Vec<Gpu> {
    let gpu = |folder: PathBuf| {
        let own = format!("nvidia{}", minor(&folder)?);
        let files = [&own, "nvidiactl", MEMORY, TOOLS].map(|name| root.join("dev").join(name));
        Some(Gpu { id: uuid(&folder), is_nvidia: true, folder, files: files.to_vec() })
    };
    entries(&root.join("proc/driver/nvidia/gpus")).into_iter().filter_map(gpu).collect()
}

fn minor(folder: &Path) -> Option<String> {
    field(&folder.join("information"), "Device Minor:")
}

/// Returns the UUID in the description of a GPU. Before the GPU's first use, it consists of question marks, or is missing.
fn uuid(folder: &Path) -> Option<String> {
    field(&folder.join("information"), "GPU UUID:").filter(|id| !id.contains('?'))
}

/// Lets the driver create its missing devices, and completes the identifiers of the GPUs. CUDA would do the former
/// through the setuid command `nvidia-modprobe`, which gains no rights in a chunk.
pub(super) fn prepare(root: &Path, gpus: &mut [Gpu]) {
    if !root.join("dev").join(MEMORY).exists() {
        output("nvidia-modprobe", &["-u", "-c0"]);
    }
    if gpus.iter().all(|gpu| gpu.id.is_some() && gpu.files[0].exists()) {
        return;
    }
    let rows = query("--query-gpu=pci.bus_id,uuid");
    for gpu in gpus.iter_mut().filter(|gpu| gpu.id.is_none()) {
        let told = about(&rows, gpu).find(|id| id.starts_with("GPU-")).map(str::to_owned);
        // The driver learns the UUID when the device is opened.
        gpu.id =
            told.or_else(|| File::open(&gpu.files[0]).ok().and_then(|_open| uuid(&gpu.folder)));
    }
}

/// True if a GPU is divided into instances (Multi-Instance GPU, MIG). CUDA then cannot use it as a whole.
pub(super) fn is_divided(root: &Path, gpu: &Gpu) -> bool {
    let Some(minor) = minor(&gpu.folder) else { return false };
    let parts = entries(&root.join(format!("proc/driver/nvidia/capabilities/gpu{minor}/mig")));
    parts.iter().any(|part| part.is_dir())
}

pub(super) fn divided(name: &str) -> Diagnostic {
    Diagnostic::new(
        format!("{name} uses MIG, and essaim gives chunks no instances of MIG"),
        "turn it off with `sudo nvidia-smi -mig 0` there; jobs can share a GPU with --gpus 0.5",
    )
}

pub(super) fn loads(gpus: &[Gpu]) -> Vec<Load> {
    let memory = query("--query-gpu=pci.bus_id,memory.used,memory.total");
    let programs = query("--query-compute-apps=gpu_bus_id,process_name");
    // A value that the driver does not know reads `[N/A]`.
    let bytes = |mebibytes: &str| mebibytes.trim().parse::<u64>().map_or(0, |count| count << 20);
    let load = |gpu: &Gpu| {
        let (used, total) = about(&memory, gpu).find_map(|row| row.split_once(',')).unzip();
        Load {
            is_computing: about(&programs, gpu).any(|command| !is_of_desktop(command)),
            used_bytes: used.map_or(0, bytes),
            total_bytes: total.map_or(0, bytes),
        }
    };
    gpus.iter().map(load).collect()
}

/// True if a command, which may have arguments, belongs to a desktop.
fn is_of_desktop(command: &str) -> bool {
    let file = command.split(' ').next().unwrap_or_default();
    let name = file.rsplit('/').next().unwrap_or_default();
    DESKTOP.iter().any(|start| name.starts_with(start))
}

/// Returns a table of `nvidia-smi`. It is empty if the command fails.
fn query(fields: &str) -> String {
    output("nvidia-smi", &[fields, "--format=csv,noheader,nounits"]).unwrap_or_default()
}

/// Returns the rest of the rows that begin with the PCI address of a GPU. The table has more leading zeros than `/proc`.
fn about<'a>(table: &'a str, gpu: &Gpu) -> impl Iterator<Item = &'a str> + use<'a> {
    let address = gpu.folder.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let rows = table.lines().filter_map(|line| line.split_once(','));
    rows.filter(move |(first, _)| first.to_lowercase().ends_with(&address))
        .map(|(_, rest)| rest.trim())
}

/// Runs a command of the driver, and returns what it has printed. Its status does not count, because one broken GPU
/// makes it fail for all.
fn output(name: &str, arguments: &[&str]) -> Option<String> {
    let program = mock_root().map_or_else(|| name.into(), |root| root.join("usr/bin").join(name));
    let mut printed = tempfile::tempfile().ok()?;
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stderr(Stdio::null());
    let mut child = command.stdout(printed.try_clone().ok()?).spawn().ok()?;
    let began = Instant::now();
    while child.try_wait().ok()?.is_none() {
        if began.elapsed() >= ANSWER_WITHIN {
            let _ = child.kill();
            // A process that is stuck in the driver does not end at once.
            let _ = thread::Builder::new().spawn(move || child.wait());
            return None;
        }
        thread::sleep(POLL_INTERVAL);
    }
    let mut bytes = Vec::new();
    printed.rewind().and_then(|()| printed.read_to_end(&mut bytes)).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}
