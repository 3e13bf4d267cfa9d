//! Folders and rights of one sandbox process for native programs.

use std::fs::{self, File};
use std::io;

use essaim_jobs::BlobId;
use essaim_jobs::native::Origin;
use essaim_os::file::try_lock;
use essaim_os::native::{self as system, Rules};
use essaim_os::private;

use super::command::Commands;
use super::host::Order;
use super::terms::Standing;
use super::watch::THREADS;
use super::{gpus, layers, scratch};

/// Place of a sandbox process that is not confined yet.
pub(super) struct Site {
    pub(super) commands: Commands,
    pub(super) rules: Rules,
    /// [Sources](scratch::Scratch::sources) of the files that the working folder shows at first.
    pub(super) found: Option<BlobId>,
    /// Lock that keeps [`scratch::sweep`] from the folder.
    pub(super) lock: File,
}

impl Site {
    /// Creates the folders, and makes this process their keeper. Only its child returns.
    pub(super) fn new(order: Order, standing: Standing) -> io::Result<Site> {
        let Order { native, executable, layers, software, common, host } = order;
        let host = host.for_job(&native, standing);
        let support = host.support;
        system::open_scratch(&host.scratch)?;
        let folder = private::temporary_folder(&host.scratch, scratch::PROCESS_FOLDER)?;
        let lock = File::open(folder.path())?;
        try_lock(&lock)?;
        let [tree, work, temporary] =
            ["program", "own/work", "own/tmp"].map(|name| folder.path().join(name));
        system::share_new_files();
        [&tree, &work, &temporary].into_iter().try_for_each(fs::create_dir_all)?;
        layers::link(&layers, &tree)?;
        if native.origin == Origin::Job {
            scratch::write_file(&tree.join(&native.command), &[executable.into()], true, 0)?;
        }
        let (beneath, found) = common.map(|common| (common.folder, common.sources)).unzip();
        let rules = Rules {
            folder: folder.keep(),
            work: host.kept.clone().unwrap_or(work),
            beneath,
            temporary,
            software: software.clone(),
            has_own_root: native.origin == Origin::Environment
                && host.is_plain
                && software.is_none(),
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
        let temporary = rules.temporary.clone();
        let commands = Commands { user: String::new(), native, host, tree, software, temporary };
        Ok(Site { commands, rules, found, lock })
    }
}
