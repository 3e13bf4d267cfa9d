//! Writing of large files to the disk while more of them arrives. Otherwise the disk would idle during a transfer,
//! and a sync at its end would wait for all of it.

use std::fs::File;
use std::sync::LazyLock;
use std::sync::mpsc::{SyncSender, sync_channel};

/// Maximum number of the requests that wait for a slow disk. The system writes the bytes of others later.
const WAITING: usize = 4;

/// Lets the disk begin to write `len` bytes of a file, from offset `at` on. Returns at once.
pub(super) fn write_behind(file: File, at: u64, len: u64) {
    static REQUESTS: LazyLock<SyncSender<(File, u64, u64)>> = LazyLock::new(|| {
        let (sender, requests) = sync_channel(WAITING);
        let write = move || {
            requests.iter().for_each(|(file, at, len)| essaim_os::file::begin_sync(&file, at, len));
        };
        // Without the thread, all requests are dropped.
        let _ = std::thread::Builder::new().name("write-behind".into()).spawn(write);
        sender
    });
    let _ = REQUESTS.try_send((file, at, len));
}
