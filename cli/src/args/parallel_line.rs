//! Command line of `essaim parallel`, divided before clap could take one of its words for an option.

use std::ffi::OsString;
use std::path::Path;

use clap::FromArgMatches;

use super::{Cli, Global, definition};
use crate::console::Console;
use crate::fail::Fail;

/// Command line with this verb.
#[derive(Debug)]
pub struct Line {
    pub console: Console,
    /// Options for all commands, which stand before the verb.
    global: Vec<OsString>,
    /// Words behind the verb.
    pub words: Vec<OsString>,
}

impl Line {
    /// True if options stand before the verb.
    pub fn has_options(&self) -> bool {
        !self.global.is_empty()
    }

    /// Parses those options, with the user's settings. A line that `has_hosts` and names no swarm gets one for the occasion,
    /// so that no other machine gets its jobs and its variables.
    ///
    /// # Errors
    /// Returns an error if the settings are wrong.
    pub fn options(&self, has_hosts: bool) -> Result<Cli, Fail> {
        let mut words = [&["essaim".into()], &self.global[..]].concat();
        if has_hosts
            && !self.global.iter().any(|word| word.to_string_lossy().starts_with("--swarm"))
        {
            words.push("--swarm=public".into());
        }
        words.push("parallel".into());
        super::parse(words).map_err(|error| {
            Fail::new(error.to_string().trim_start_matches("error: ").trim_end(), "")
        })
    }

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
