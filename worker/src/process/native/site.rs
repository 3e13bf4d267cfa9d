//! Folders and rights of one sandbox process for native programs.

use std::fs::{self, File};
use std::io;

use bytes::Bytes;
use essaim_os::file::try_lock;
use essaim_os::native::{self as system, Rules};
use essaim_os::private;

use super::command::Commands;
use super::host::Order;
use super::terms::Standing;
use super::watch::THREADS;
use super::{gpus, scratch};

/// Place of a sandbox process that is not confined yet.
pub(super) struct Site {
    pub(super) commands: Commands,
    pub(super) rules: Rules,
    /// Program, if it has come with the job.
    pub(super) executable: Bytes,
    /// Lock that keeps [`scratch::sweep`] from the folder.
    _lock: File,
}

impl Site {
    /// Creates the folders, and makes this process their keeper. Only its child returns.
    pub(super) fn new(order: Order, standing: Standing) -> io::Result<Site> {
        let Order { native, executable, host } = order;
        let host = host.for_job(&native, standing);
        let support = host.support;
        system::open_scratch(&host.scratch)?;
        let folder = private::temporary_folder(&host.scratch, scratch::PROCESS_FOLDER)?;
        let lock = File::open(folder.path())?;
        try_lock(&lock)?;
        let [work, temporary] = ["own/work", "own/tmp"].map(|name| folder.path().join(name));
        system::share_new_files();
        [&work, &temporary].into_iter().try_for_each(fs::create_dir_all)?;
        let rules = Rules {
            folder: folder.keep(),
            work,
            temporary,
            devices: host.gpus.iter().flat_map(|gpu| gpu.files.clone()).collect(),
            has_gpu: !host.gpus.is_empty()
                || host.allowance.write.iter().any(|path| gpus::is_device(path)),
            read: host.allowance.read.clone(),
            write: host.allowance.write.clone(),
            hidden: host.secrets.clone(),
            has_network: host.allowance.has_network,
            is_confined: !host.allowance.is_unconfined,
            is_login: standing == Standing::Login,
            file_bytes: host.disk_bytes,
            // The watch ends a chunk earlier, with a better message.
            threads: 4 * THREADS,
        };
        system::keep(&rules.folder, support)?;
        Ok(Site { commands: Commands { native, host }, rules, executable, _lock: lock })
    }
}
