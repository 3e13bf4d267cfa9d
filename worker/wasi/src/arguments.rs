//! Arguments of a program and paths of its output files, with the values of one chunk in place of
//! the placeholders.

use std::borrow::Cow;
use std::mem::take;

use essaim_jobs::placeholder::{PlaceholderError, replace_in_path, replace_placeholders};
use essaim_jobs::{Limits, Role, bounds};

use crate::error::ChunkError;
use crate::given::{self, Given};
use crate::input::{Input, Stretch};
use crate::spec::{Chunk, ProgramSpec};

/// Returns the data of a job with the values of one chunk in place of the placeholders, in the
/// arguments, the variables and the paths of output files. Only a map has such values, and perhaps a
/// memory limit of its own.
///
/// # Errors
/// Returns an error if the values cannot be read, or cannot stand in an argument.
pub fn with_values<'a>(
    job: &'a ProgramSpec,
    role: Role,
    chunk: &Chunk,
) -> Result<Cow<'a, ProgramSpec>, ChunkError> {
    let Some(step) = &chunk.step else { return filled(job, role, chunk) };
    let mut own = job.clone();
    if job.program.step().is_some() {
        // The checkpoint of a step has no placeholders.
        let checkpoint = own.program.native_mut().map(|native| take(&mut native.checkpoint));
        own = filled(&own, role, chunk)?.into_owned();
        if let Some((native, checkpoint)) = own.program.native_mut().zip(checkpoint) {
            native.checkpoint = checkpoint;
        }
    } else {
        own.argv.clone_from(&step.argv);
    }
    if let Some(seed) = step.seed {
        own.program.set_seed(seed);
    }
    own.out_files = [&step.outputs[..], &step.logs].concat();
    Ok(Cow::Owned(own))
}

/// Replaces the placeholders of a job with the values of a chunk.
fn filled<'a>(
    job: &'a ProgramSpec,
    role: Role,
    chunk: &Chunk,
) -> Result<Cow<'a, ProgramSpec>, ChunkError> {
    let has_paths = !job.out_files.is_empty() || !job.program.checkpoint().is_empty();
    if role != Role::Map || job.values == 0 && !has_paths && job.chunk_env.is_empty() {
        return Ok(Cow::Borrowed(job));
    }
    let number = chunk.chunk;
    let stored = match &chunk.input {
        Input::File(file) if job.values > 0 && chunk.file.is_none() => read(file)?,
        Input::File(_) | Input::Bytes(_) => Vec::new(),
    };
    let replaced = || {
        let (values, input) = match (&chunk.file, &chunk.input) {
            (Some(name), _) => (1, name.as_bytes()),
            (None, Input::Bytes(input)) => (job.values, &input[..]),
            (None, Input::File(_)) => (job.values, &stored[..]),
        };
        // Without values, the arguments are as the user has written them.
        let filled = |words: &[String]| match job.values {
            0 => Ok(words.to_vec()),
            _ => replace_placeholders(words, values, input, number),
        };
        let argv = filled(&job.argv)?;
        let mut env = job.env.clone();
        for (name, value) in &job.chunk_env {
            let text = filled(std::slice::from_ref(value))?.into_iter().next();
            env.push((name.clone(), text.unwrap_or_default()));
        }
        let replace = |path: &String| replace_in_path(path, values, input, number);
        let out_files: Result<Vec<String>, _> = job.out_files.iter().map(replace).collect();
        let logs: Result<Vec<String>, _> = job.program.logs().iter().map(replace).collect();
        let checkpoint: Result<Vec<String>, _> =
            job.program.checkpoint().iter().map(replace).collect();
        Ok::<_, PlaceholderError>((argv, env, out_files?, logs?, checkpoint?))
    };
    let (argv, env, out_files, logs, checkpoint) =
        replaced().map_err(|error| ChunkError::Arguments(error.to_string()))?;
    let limits = Limits { memory_bytes: job.memory_of(chunk), ..job.limits };
    let mut own = ProgramSpec { argv, env, out_files, limits, ..job.clone() };
    if let Some(native) = own.program.native_mut() {
        native.logs = logs;
        native.checkpoint = checkpoint;
    }
    Ok(Cow::Owned(own))
}

/// Reads the values of a chunk from a file. Of values that are too long, it reads just enough for
/// them to be refused.
fn read(file: &Stretch) -> Result<Vec<u8>, ChunkError> {
    let mut values = vec![0; file.left(0).min(bounds::VALUES_BYTES as u64 + 1) as usize];
    let mut at = 0;
    while at < values.len() {
        let read = file.read_at(&mut values[at..], at as u64);
        at += read.map_err(|error| ChunkError::Unreadable(error.to_string()))?;
    }
    Ok(values)
}

impl Given {
    /// Returns the entries of a chunk's tree, and lets the values in `job` lead to them. `parts` are
    /// those of [`Chunk::tree`](crate::Chunk::tree).
    ///
    /// # Errors
    /// Returns an error if the tree cannot be read or is malformed, or if an argument becomes too long.
    pub fn of_chunk(
        parts: &[Input],
        job: &mut Cow<'_, ProgramSpec>,
    ) -> Result<Vec<Given>, ChunkError> {
        let unread = |error| ChunkError::Unreadable(format!("its files cannot be read: {error}"));
        let tree = given::read(parts).map_err(unread)?;
        if !tree.moved.is_empty() {
            let ProgramSpec { argv, env, chunk_env, .. } = job.to_mut();
            let filled = env.iter_mut().rev().take(chunk_env.len()).map(|(_, value)| value);
            for word in argv.iter_mut().chain(filled) {
                let too_long = || ChunkError::Arguments("an argument is too long".into());
                *word = tree.relocate(word).ok_or_else(too_long)?;
            }
        }
        Ok(given::entries(tree, parts).collect())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use essaim_jobs::native::Native;

    use super::*;

    #[test]
    fn the_name_of_the_input_file_or_else_the_input_replaces_placeholders() {
        let argv = vec!["{#}".to_owned(), "{/.}".to_owned()];
        let job = ProgramSpec { argv, values: 2, ..ProgramSpec::default() };
        let argv = |role, chunk: &Chunk| with_values(&job, role, chunk).map(|job| job.argv.clone());
        let chunk = Chunk::new(0, 6, Bytes::from_static(b"a/b.c\td"));
        assert_eq!(argv(Role::Map, &chunk).unwrap(), ["7", "b", "d"]);
        assert_eq!(argv(Role::Combine, &chunk).unwrap(), job.argv);
        let file = Chunk { file: Some("bees/queen of bees.jpg".into()), ..chunk };
        assert_eq!(argv(Role::Map, &file).unwrap(), ["7", "queen of bees"]);
        let wrong = Chunk::new(0, 6, Bytes::from_static(b"\xff"));
        assert!(matches!(argv(Role::Map, &wrong), Err(ChunkError::Arguments(_))));
    }

    #[test]
    fn the_paths_of_output_files_are_replaced_even_if_the_chunks_have_no_values() {
        let job = |values, path: &str| {
            let argv = vec!["{}".to_owned()];
            let out_files = vec![path.to_owned()];
            ProgramSpec { argv, out_files, values, ..ProgramSpec::default() }
        };
        let chunk = Chunk::new(0, 6, Bytes::from(vec![b'x'; 1_000]));
        let text = with_values(&job(0, "/{#}.txt"), Role::Map, &chunk).unwrap().into_owned();
        assert_eq!(text.argv, ["{}"]);
        assert_eq!(text.out_files, ["/7.txt"]);
        let file = Chunk { file: Some("bees/queen.jpg".into()), ..chunk };
        let named = with_values(&job(1, "/{/.}.png"), Role::Map, &file).unwrap().into_owned();
        assert_eq!(named.argv, ["bees/queen.jpg"]);
        assert_eq!(named.out_files, ["/queen.png"]);
    }

    #[test]
    fn each_chunk_has_a_checkpoint_of_its_own() {
        let checkpoint = vec!["{.}-{#}.state".to_owned()];
        let program = Native { checkpoint, ..Native::new("sh".into()) }.into();
        let job = ProgramSpec { program, values: 1, ..ProgramSpec::default() };
        let chunk = Chunk::new(0, 6, Bytes::from_static(b"a/b.c"));
        let own = with_values(&job, Role::Map, &chunk).unwrap();
        assert_eq!(own.program.checkpoint(), ["a/b-7.state"]);
    }
}
