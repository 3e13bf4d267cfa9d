//! Compiles a stored job's program for reducing the job's outputs to one result.

use std::io::Read;

use essaim_jobs::Manifest;
use essaim_worker::{Engine, EngineConfig, Mode, Program};

use crate::fail::Fail;
use crate::options::OutputOptions;
use crate::run::output::folded_in_order;
use essaim::node::{Fold, mounted, spec};
use essaim::sandbox;
use essaim::store::{Inputs, SavedJob};

/// True if the outputs of a stored job have to be reduced to one result. False if the job has no
/// reduce, or if each output is wanted by itself.
///
/// # Errors
/// Returns an error if the outputs are wanted unordered, although they have to be reduced.
pub fn is_reduced(saved: &SavedJob, output: &OutputOptions) -> Result<bool, Fail> {
    let manifest = &saved.row().manifest.body;
    let is_reduced = manifest.options.reduces && output.can_fold();
    if is_reduced && output.unordered {
        let other = "--results DIR writes each output to a file";
        return Err(folded_in_order(manifest.name.as_str(), other));
    }
    Ok(is_reduced)
}

/// Compiles a stored job's program if the outputs have to be reduced to one result. Blocks until
/// the program is compiled.
///
/// # Errors
/// Returns the error of [`is_reduced`], or an error if the program cannot be read or compiled.
pub fn compile_reducer(saved: &SavedJob, output: &OutputOptions) -> Result<Option<Program>, Fail> {
    is_reduced(saved, output)?.then(|| compile(saved)).transpose()
}

/// Prepares the program of a stored job to reduce the job's outputs to one result. Blocks until the
/// program is compiled.
///
/// # Errors
/// Returns an error if the program or its data files cannot be read, or if it does not compile.
pub fn stored_fold(saved: &SavedJob, inputs: &Inputs) -> Result<Fold, Fail> {
    with_data(compile(saved)?, &saved.row().manifest.body, inputs)
}

/// Adds the arguments and the data files of a job to its compiled program.
///
/// # Errors
/// Returns an error if a data file cannot be read, or has changed.
pub fn with_data(program: Program, manifest: &Manifest, inputs: &Inputs) -> Result<Fold, Fail> {
    let data = mounted(inputs, manifest, true).map_err(|e| Fail::of(&e, e.hint()))?;
    Ok(Fold { program, spec: spec(manifest, data) })
}

fn compile(saved: &SavedJob) -> Result<Program, Fail> {
    let manifest = &saved.row().manifest.body;
    let mode = Mode { metered: false, strict: manifest.options.strict };
    let config = EngineConfig { threads: 1, mode, ..EngineConfig::default() };
    let engine = Engine::new(config).map_err(|e| Fail::of(&e, e.hint()))?;
    let read = saved.program().and_then(|mut file| {
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).map(|_| bytes)
    });
    let bytes = read.map_err(|e| {
        Fail::new(format!("cannot read the job's program: {e}"), "cancel the job, and run it again")
    })?;
    let program = sandbox::load(&engine, &bytes.into(), || {});
    program.map_err(|e| Fail::of(&e, e.hint()))
}
