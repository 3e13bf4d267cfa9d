//! GPUs of this machine that chunks can get, and the reasons why they cannot get others.

mod amd;
mod nvidia;

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use essaim_jobs::Diagnostic;
use essaim_os::native::{Support, can_use_device};
use serde::{Deserialize, Serialize};

/// Environment variable by which tests name a folder that stands for `/`, and has mock devices.
const MOCK_ROOT: &str = "ESSAIM_MOCK_DEVICES";
/// Variables by which the drivers of NVIDIA and AMD learn which devices a program is to use.
const CUDA: &str = "CUDA_VISIBLE_DEVICES";
const ROCR: &str = "ROCR_VISIBLE_DEVICES";
/// Device through which WSL2 reaches all GPUs of Windows.
const WSL: &str = "dev/dxg";
/// Bounds on the part of a GPU's memory that a desktop may use, in bytes. Between them, the part is one half.
const DESKTOP_LEAST: u64 = 1 << 30;
const DESKTOP_MOST: u64 = 3 << 30;

/// GPU of this machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gpu {
    /// Identifier that the driver accepts. Unlike an index, it does not depend on the other devices. Some GPUs have none.
    pub id: Option<String>,
    is_nvidia: bool,
    /// Folder in which the driver describes the GPU.
    folder: PathBuf,
    /// Its own device, and then those that all GPUs of its driver share.
    pub(super) files: Vec<PathBuf>,
}

impl Gpu {
    /// True if this machine seems to have a GPU. The check wakes no device.
    #[must_use]
    pub fn is_any_installed() -> bool {
        let root = root();
        !listed(&root).is_empty() || root.join(WSL).exists()
    }

    /// Returns the name of the GPU in messages.
    fn name(&self) -> String {
        self.id.clone().unwrap_or_else(|| self.files[0].display().to_string())
    }
}

/// GPUs that a machine offers.
#[derive(Debug, Default)]
pub(super) struct Offer {
    pub(super) gpus: Vec<Gpu>,
    /// Reasons why it does not offer more.
    pub(super) obstacles: Vec<Diagnostic>,
}

/// Use of one GPU by all programs of this machine, as its driver reports it.
#[derive(Debug, Default)]
struct Load {
    /// True if a program computes on the GPU, and is no part of a desktop.
    is_computing: bool,
    used_bytes: u64,
    total_bytes: u64,
}

impl Load {
    /// True if more than an idle desktop uses the GPU. The memory reveals games, and the processes of other containers.
    fn is_busy(&self) -> bool {
        let desktop_bytes = (self.total_bytes / 2).clamp(DESKTOP_LEAST, DESKTOP_MOST);
        self.is_computing || self.used_bytes > desktop_bytes
    }
}

fn mock_root() -> Option<PathBuf> {
    std::env::var_os(MOCK_ROOT).map(PathBuf::from)
}

fn root() -> PathBuf {
    mock_root().unwrap_or_else(|| "/".into())
}

/// Returns the entries of a folder, by name.
fn entries(folder: &Path) -> Vec<PathBuf> {
    let mut all: Vec<_> =
        fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    all.sort_unstable();
    all
}

/// Returns the rest of the line that begins with `name` in a file of a driver.
fn field(file: &Path, name: &str) -> Option<String> {
    let text = fs::read_to_string(file).ok()?;
    text.lines().find_map(|line| line.strip_prefix(name)).map(|value| value.trim().to_owned())
}

fn listed(root: &Path) -> Vec<Gpu> {
    let found = nvidia::listed(root);
    // Beside a card of NVIDIA, one of AMD is mostly a part of the processor.
    if found.is_empty() { amd::listed(root) } else { found }
}

/// Returns the GPUs that `chosen` names by index or identifier. If it is empty, the environment variables of this
/// process choose, as those of Slurm do. Programs get the protection `support`. Blocks, perhaps for seconds.
pub(super) fn find(chosen: &[String], support: Support) -> Offer {
    let root = root();
    let mut all = listed(&root);
    if all.is_empty() {
        let obstacles = Vec::from_iter(root.join(WSL).exists().then(only_wsl));
        return Offer { gpus: all, obstacles };
    }
    let cards = all.len();
    let is_nvidia = all[0].is_nvidia;
    if is_nvidia {
        nvidia::prepare(&root, &mut all);
    }
    // A container or an allocation lists all devices, but counts only those that it can open.
    let mut closed = Vec::new();
    all.retain(|gpu| {
        let opened = File::open(&gpu.files[0]);
        opened.map_err(|error| closed.push(cannot_open(&gpu.files[0], error.kind()))).is_ok()
    });
    if all.is_empty() {
        return Offer { gpus: all, obstacles: closed };
    }
    let mut offer = choose(&all, chosen, if is_nvidia { CUDA } else { ROCR });
    for mut gpu in std::mem::take(&mut offer.gpus) {
        match obstacle(&root, &gpu, cards, support) {
            Some(obstacle) if offer.obstacles.contains(&obstacle) => {}
            Some(obstacle) => offer.obstacles.push(obstacle),
            None => {
                gpu.files.retain(|file| file.exists());
                offer.gpus.push(gpu);
            }
        }
    }
    offer
}

/// Returns the GPUs that `chosen` names, or else the environment variable `variable`, or else all.
fn choose(all: &[Gpu], chosen: &[String], variable: &str) -> Offer {
    let (source, names) = match std::env::var(variable) {
        _ if !chosen.is_empty() => ("--gpus", chosen.join(",")),
        Ok(visible) => (variable, visible),
        Err(_) => return Offer { gpus: all.to_vec(), obstacles: Vec::new() },
    };
    let mut indices = Vec::new();
    let mut obstacles = Vec::new();
    for name in names.split(',').map(str::trim) {
        match index_of(all, name) {
            Some(index) => indices.push(index),
            None if name.starts_with("MIG-") => obstacles.push(nvidia::divided(name)),
            None => {
                let known: Vec<String> = all.iter().map(Gpu::name).collect();
                obstacles.push(Diagnostic::new(
                    format!("`{name}` in {source} does not name exactly one of its GPUs"),
                    format!("give indices from 0 on, or UUIDs; it has {}", known.join(", ")),
                ));
            }
        }
    }
    indices.sort_unstable();
    indices.dedup();
    Offer { gpus: indices.into_iter().map(|index| all[index].clone()).collect(), obstacles }
}

/// Returns the index of the GPU with an index, an identifier, or a beginning of one that no other GPU has.
fn index_of(all: &[Gpu], name: &str) -> Option<usize> {
    if let Ok(index) = name.parse::<usize>() {
        return (index < all.len()).then_some(index);
    }
    let has_prefix = |index: &usize| {
        name.starts_with("GPU-") && all[*index].id.as_ref().is_some_and(|id| id.starts_with(name))
    };
    match (0..all.len()).filter(has_prefix).collect::<Vec<_>>()[..] {
        [only] => Some(only),
        _ => all.iter().position(|gpu| gpu.id.as_deref() == Some(name)),
    }
}

/// Returns the reason why a program could not use a GPU, which is one of `cards`.
fn obstacle(root: &Path, gpu: &Gpu, cards: usize, support: Support) -> Option<Diagnostic> {
    if gpu.is_nvidia && nvidia::is_divided(root, gpu) {
        return Some(nvidia::divided(&gpu.name()));
    }
    let mut needed = gpu.files.iter().filter(|file| !file.ends_with(nvidia::TOOLS));
    if let Some(file) = needed.find(|file| !can_use_device(file)) {
        let kind = if file.exists() { ErrorKind::PermissionDenied } else { ErrorKind::NotFound };
        return Some(cannot_open(file, kind));
    }
    let is_confined = support.landlock > 0;
    if cards > 1 && !is_confined && gpu.id.is_none() {
        let message = format!("{} has no UUID by which a chunk could choose it", gpu.name());
        Some(Diagnostic::new(message, "leave out --allow-all there, so that it finds no other"))
    } else if cards > 1 && is_confined && !gpu.is_nvidia && !support.has_deputy {
        let message =
            "it lets essaim answer no system calls, so ROCm would fail at the other cards";
        Some(Diagnostic::new(message, "add --allow-all there, or see docs/sandbox.md"))
    } else {
        None
    }
}

fn cannot_open(device: &Path, kind: ErrorKind) -> Diagnostic {
    let shown = device.display();
    if kind != ErrorKind::NotFound {
        let hint = "give the device a group other than root's that may write to it, such as \
                    `render`, and add the user to that group";
        return Diagnostic::new(format!("chunks may not open {shown}"), hint);
    }
    let hint = match device.ends_with(nvidia::MEMORY) {
        true => "run `sudo nvidia-modprobe -u -c0` there; a container needs the device, too",
        false => "check the driver with `nvidia-smi` or `rocm-smi`; a container needs the device",
    };
    Diagnostic::new(format!("{shown} is missing"), hint)
}

fn only_wsl() -> Diagnostic {
    Diagnostic::new(
        "WSL2 has one device for all GPUs, which essaim cannot divide among chunks",
        "give all chunks that device with --allow-write /dev/dxg there, and leave out --gpus",
    )
}

/// Returns true for each GPU that a program is using. A GPU counts as free if its driver does not answer. Blocks.
pub(super) fn are_busy(gpus: &[Gpu]) -> Vec<bool> {
    let loads = match gpus.iter().any(|gpu| gpu.is_nvidia) {
        true => nvidia::loads(gpus),
        false => gpus.iter().map(|gpu| amd::load(&root(), gpu)).collect(),
    };
    loads.iter().map(Load::is_busy).collect()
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
        || ["/dev/nvidia", "/dev/kfd", "/dev/dxg"]
            .iter()
            .any(|prefix| path.to_string_lossy().starts_with(prefix))
}
