//! Native programs ([`essaim_jobs::native`]). They use the queue of the sandbox processes, like
//! WebAssembly. In place of a compiler, `Host::prepare` unpacks their environment; in place of
//! an engine, a sandbox process is a `runner` of commands.

mod advice;
mod as_here;
mod checkpoint;
mod command;
mod common;
mod ending;
mod gpus;
mod host;
mod layers;
mod lookup;
mod losses;
mod outputs;
pub(super) mod runner;
mod scratch;
mod site;
mod software;
mod terms;
pub(super) mod viewing;
mod watch;

use crate::error::Failure;

pub use checkpoint::{Saved, saved_in};
pub use common::has_common_data;
pub use essaim_wasi::Layer;
pub use gpus::Gpu;
pub(super) use host::Held;
pub use host::{Host, has_authors_software, remedy_for_namespaces};
pub use layers::remove_layers;
pub use lookup::{folder_to_allow, in_path, in_path_of, path_among};
pub use scratch::is_executable;
pub(super) use terms::Standing;
pub use terms::{Allowance, Terms};

/// Exit status by which a shell reports a program that SIGTERM has ended.
const TERMINATED: i32 = 143;

/// Returns the failure of a chunk whose processes have all got SIGTERM.
fn terminated() -> Failure {
    Failure::Internal { message: "its processes have got SIGTERM".to_owned() }
}
