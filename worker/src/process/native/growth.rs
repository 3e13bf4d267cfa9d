//! Growth of the environment of a running program. If a job has the same layers and further ones behind them, the node
//! adds their files, so that an interpreter keeps what it has loaded. The sandbox process itself cannot write there.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use essaim_jobs::native::Origin;
use essaim_os::file::{FileId, identify, identify_open};
use essaim_os::native::path_of;

use super::command::Commands;
use super::host::Order;
use super::layers;
use crate::process::child::Folders;

/// Temporary file by which a program says that it has missed a part of its environment, and so must start anew.
const LACKING: &str = ".essaim-lacking";

impl Folders {
    /// Returns the folders, unless the program ends with each chunk.
    pub(super) fn of(commands: &Commands) -> io::Result<Option<Folders>> {
        let (FileId { disk, number }, _) = identify(&commands.tree)?;
        let tree = commands.tree.clone().into();
        let temporary = commands.temporary.clone().into();
        let serves = commands.native.origin == Origin::Environment;
        Ok(serves.then_some(Folders { tree, identity: (disk, number), temporary }))
    }
}

/// Environment of a sandbox process, as its node sees it.
pub(in crate::process) struct Environment {
    order: Order,
    tree: File,
    lacking: PathBuf,
}

impl Environment {
    /// Opens the environment of a process that was started with the file `order`.
    pub(in crate::process) fn open(folders: &Folders, order: &File) -> Option<Environment> {
        let tree = File::open(&folders.tree).ok()?;
        let order = Order::read(order).ok()?;
        let (id, _) = identify_open(&tree).ok()?;
        let lacking = Path::new(&folders.temporary).join(LACKING);
        ((id.disk, id.number) == folders.identity).then_some(Environment { order, tree, lacking })
    }

    /// Adds the layers of another order. Returns `None` if that needs a new process.
    pub(in crate::process) fn grown(self, order: &File) -> Option<Environment> {
        let old = &self.order;
        let order = Order::read(order).ok()?;
        let is_alike = (old.native.preparation(), &old.software, &old.host)
            == (order.native.preparation(), &order.software, &order.host);
        let more = order.layers.strip_prefix(&old.layers[..])?;
        if !is_alike || self.lacking.exists() {
            return None;
        }
        layers::link(more, path_of(&self.tree).as_ref()).ok()?;
        Some(Environment { order, ..self })
    }
}
