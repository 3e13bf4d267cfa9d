//! Native programs on Linux.

mod confinement;
mod deeds;
mod deputy;
mod devices;
mod files;
mod filter;
mod fuse;
mod holdings;
mod keeper;
mod landlock_calls;
mod leaving;
mod namespaces;
mod refusals;

mod running;
mod tracer;
mod tree;
mod view;

pub use confinement::Confined;
pub use devices::can_use_device;
pub use files::{
    create_file, hold_inode, is_private, open_scratch, path_of, remove_all, scratch_path,
    send_file, set_mode_without_links, set_umask, share_new_files, socket_pair,
};
pub use fuse::Server;
pub use holdings::holdings;
pub use keeper::{dismiss, in_copy, keep, split, support, was_terminated};
pub use landlock_calls::why_no_landlock;
pub use leaving::{announce_leaving, expect_leaving, is_leaving};
pub use running::{Running, limit_stack, open_terminal, redirect};
pub use tracer::Follower;
pub use tree::{
    end_descendants, files_being_written, is_any_listening, reaped_cpu, suspend_descendants,
    terminate_descendants, usage,
};
pub use view::{account_number, mount_view, own_mounts};
