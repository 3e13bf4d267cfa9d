//! Command line of `essaim parallel`, divided before clap could take one of its words for an option.

use std::ffi::OsString;
use std::path::Path;

use clap::FromArgMatches;

use super::{Global, definition};
use crate::console::Console;

/// Command line with this verb.
#[derive(Debug)]
pub struct Line {
    pub console: Console,
    /// Options for all commands, which stand before the verb.
    pub global: Vec<OsString>,
    /// Words behind the verb.
    pub words: Vec<OsString>,
}

impl Line {
    /// Divides a command line, if it has this verb, or if the command has its name.
    pub fn of(all: &[OsString]) -> Option<Line> {
        let is_link = Path::new(all.first()?).file_name().is_some_and(|name| name == "parallel");
        let at = if is_link { 0 } else { all.iter().position(|word| word == "parallel")? };
        let mut console = Console::new(false, false, 0);
        if at > 1 {
            let verbs = definition::with_verbs(|verb| verb == "parallel");
            let matches = verbs.try_get_matches_from(&all[..=at]).ok()?;
            console = Global::from_arg_matches(&matches).ok()?.console();
        }
        Some(Line { console, global: all[1..at.max(1)].to_vec(), words: all[at + 1..].to_vec() })
    }
}
