//! Runs a job from its description to its last output. The command, the HTTP API, the Python
//! package, the control socket and the module `essaim::swarm` are doors to this crate: they translate
//! requests and events, and follow no job by themselves.
//!
//! The user's settings complete a [`JobSpec`]. The files are checked (`invocation`), the input is
//! split (`plan`), and the job is submitted (`start`). `follow` then waits for the end of the run's
//! `lanes`, while a thread writes the outputs (`output`).

#![cfg_attr(not(test), warn(clippy::disallowed_types))]

mod archive;

mod combine;
mod command;
pub mod compile;
mod cutting;
mod data;
mod delays;
mod describe;
mod divide;
mod earlier_results;
mod exec;
mod failures;
mod files;
mod finished;
mod follow;
mod handle;
mod inner_names;
mod input;
mod invocation;
mod lanes;
mod lines;
pub mod log_file;

mod named_paths;
mod native;
mod options;
mod output;
mod piece_writer;
mod plan;
mod program;
mod queue;
mod remembered;
mod resources;
mod row;
mod settings;
mod socket;

mod spec;
mod start;
pub mod stored;
mod table;
mod template;
mod tree_writer;
mod trees;
mod trial;
mod used_files;
pub mod values;
mod variables;
mod view;
mod writes;

pub use essaim_service::report::{Error, ErrorKind, Event};
pub use essaim_view::homecoming::end_homecomings;
pub use essaim_view::survey::Survey;

pub use self::command::{Drops, Trace};
pub use self::delays::{Delays, preparation, summary};
pub use self::exec::{
    Exec, ExecFiles, Series, SeriesCommand, SeriesEnd, SeriesProcess, SeriesStep, StepOutput,
    replay,
};
pub use self::finished::Finished;
pub use self::follow::{Ended, Orders, Reader};
pub use self::handle::{DoorRun, News, Run};
pub use self::input::Lists;
pub use self::invocation::Invocation;
pub use self::lanes::{Held, JobEnd, Jobs, Lane};
pub use self::lines::{Lines, stream_name};
pub use self::options::{DataOption, Header, InputOptions, OutputOptions, ReducePlace, RunOptions};
pub use self::output::{OutputError, complete_killed, fold_failure, not_folded};
pub use self::plan::Plan;
pub use self::program::{find as find_program, read as read_program};
pub use self::queue::SegmentQueue;
pub use self::remembered::chosen_block;
pub use self::row::{Change, Given, OptionKind, Row};
pub use self::settings::{Settings, words};
pub use self::socket::answer;
pub use self::spec::{JobSpec, Options};
pub use self::start::{follow, start};
pub use self::table::TABLE;
pub use self::tree_writer::TreeWriter;
pub use self::used_files::{Purpose, UsedFiles, check_writable};
pub use self::view::JobView;
pub use self::writes::read_files;
