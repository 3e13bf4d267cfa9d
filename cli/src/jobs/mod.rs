//! Commands for stored jobs: `essaim jobs`, `attach`, `results` and `cancel`.

mod attach;
mod cancel;
mod ended;
mod find;
mod list;
mod results;

pub use attach::attach;
pub use cancel::cancel;
pub use ended::{ending, remedy, result};
pub use find::{HomeJobs, KnownJob, job_prefix, over};
pub use list::list;
pub use results::results;
