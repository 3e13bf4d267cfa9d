//! Commands for stored jobs: `essaim jobs`, `attach`, `results` and `cancel`.

mod attach;
mod cancel;
pub mod catalog;
mod ended;
mod find;
mod list;
mod results;

pub use attach::attach;
pub use cancel::cancel;
pub use ended::{ending, remedy, result};
pub use find::{ambiguous, job_prefix};
pub use list::list;
pub use results::results;
