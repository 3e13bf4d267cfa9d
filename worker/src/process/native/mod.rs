//! Native programs ([`essaim_jobs::native`]). They use the queue of the sandbox processes, like
//! WebAssembly. In place of a compiler, `Host::prepare` writes their order; in place of
//! an engine, a sandbox process runs commands `as_here`.

mod advice;
pub(super) mod as_here;
mod checkpoint;
mod command;
mod ending;
mod gpus;
mod host;
mod lookup;
mod own_folder;
mod pieces;
mod scratch;
mod site;
mod terms;
pub(super) mod viewing;
mod watch;

use crate::error::Failure;

pub use checkpoint::{Saved, saved_in};

pub use gpus::Gpu;

pub use host::{Host, remedy_for_namespaces};
pub use lookup::{folder_to_allow, in_path, in_path_of, path_among};
pub use pieces::remove_software;
pub use scratch::is_executable;
pub(super) use terms::Standing;
pub use terms::{Allowance, Terms};

/// Exit status by which a shell reports a program that SIGTERM has ended.
const TERMINATED: i32 = 143;

/// Returns the failure of a chunk whose processes have all got SIGTERM.
fn terminated() -> Failure {
    Failure::Internal { message: "its processes have got SIGTERM".to_owned() }
}
