//! Runs of a client whose calls are made by its own interpreter. Batches with the same surroundings share one.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use essaim_base::locking::Locking;
use essaim_run::{Survey, Trace};
use serde::Deserialize;

use crate::fail::Fail;

/// Number of the runs that stay open without a batch.
const IDLE_RUNS: usize = 8;
/// Number of the words from which on a run gets no further batch. Its journal grows with each.
const WORDS_PER_RUN: usize = 1_000;

/// Surroundings in which a batch runs as here.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Surroundings {
    /// Path of the interpreter.
    pub program: String,
    /// Working folder.
    folder: PathBuf,
    /// Environment variables, of which the secret ones stay here.
    variables: Vec<(String, String)>,
    /// Folders of the interpreter and of its packages.
    software: Vec<PathBuf>,
    /// Further paths that calls can read.
    read: Vec<PathBuf>,
    /// Paths that they can read and change.
    served: Vec<PathBuf>,
    /// True if they do not get the project.
    is_narrowed: bool,
}

/// Run whose journal exists as long as this value.
pub type Run = Arc<Mutex<Trace>>;

struct OpenRun {
    surroundings: Surroundings,
    run: Run,
    /// Number of the words that its batches have named.
    words: usize,
}

/// Latest runs of a client, the latest first.
#[derive(Default)]
pub struct Runs(VecDeque<OpenRun>);

impl Surroundings {
    fn survey(&self) -> Result<Survey, Fail> {
        let folder = self.folder.canonicalize().map_err(|error| {
            let message = format!("cannot find the working folder: {error}");
            Fail::new(message, "change to one that exists")
        })?;
        let variables = self.variables.iter().map(|(name, value)| (name.into(), value.into()));
        Ok(Survey {
            folder,
            variables: variables.collect(),
            words: vec![self.program.clone()],
            served: self.served.clone(),
            software: self.software.clone(),
            private: self.read.clone(),
            is_narrowed: self.is_narrowed,
            ..Survey::default()
        })
    }
}

impl Runs {
    /// Returns the run for a batch, which gets the paths among some `words`. `home` is that of the node. Blocks.
    pub fn for_batch(
        &mut self,
        home: &Path,
        surroundings: &Surroundings,
        words: &[String],
    ) -> Result<Run, Fail> {
        let known = self.0.iter().position(|open| open.surroundings == *surroundings);
        let mut open = match known.and_then(|index| self.0.remove(index)) {
            Some(open) if open.words < WORDS_PER_RUN => open,
            _ => {
                let run = Arc::new(Mutex::new(Trace::begin(home, &surroundings.survey()?)?));
                OpenRun { surroundings: surroundings.clone(), run, words: 0 }
            }
        };
        open.words += words.len();
        open.run.locked().name(words.iter().map(String::as_str))?;
        let run = Arc::clone(&open.run);
        self.0.truncate(IDLE_RUNS - 1);
        self.0.push_front(open);
        Ok(run)
    }
}
