//! Commands for stored jobs: `essaim jobs`, `attach`, `results` and `cancel`.

mod attach;
mod cancel;
mod ended;
mod find;
mod list;
mod reducer;
mod results;

pub use attach::attach;
pub use cancel::cancel;
pub use ended::{counts, ending, remedy, result};
pub use find::{JobSource, KnownJob, job_prefix, over};
pub use list::list;
pub use reducer::stored_fold;
pub use results::results;
