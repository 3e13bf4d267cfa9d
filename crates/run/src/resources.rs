//! Options for the resources of each chunk: its slot, its GPUs, its memory, its logs and its checkpoint.

use std::ffi::OsString;

use essaim_jobs::checkpoint::CHECKPOINT_PATHS;
use essaim_jobs::logs::LOG_FILES;
use essaim_jobs::native::SLOT;
use essaim_jobs::printable_line;
use essaim_service::report::Error;

use crate::input::{InPaths, Method};
use crate::options::RunOptions;
use crate::{native, values};

/// Makes plain text of each placeholder for the slot in the arguments and variables of a native program, which
/// only its worker can replace. Returns true if there is one.
///
/// # Errors
/// Returns an error if the arguments have the plain text, too.
pub fn hide_slots(options: &mut RunOptions) -> Result<bool, Error> {
    let plain = format!("\\{SLOT}");
    let variables = options.env.iter_mut().map(|(_, value)| value);
    let words: Vec<&mut String> = options.args.iter_mut().chain(variables).collect();
    let count = |text: &str| words.iter().map(|word| word.matches(text).count()).sum::<usize>();
    if !options.is_native || count(SLOT) == count(&plain) {
        return Ok(false);
    } else if count(&plain) > 0 {
        let message = format!("the arguments have both {SLOT} and {plain}");
        return Err(Error::new(message, "the variable ESSAIM_SLOT has the slot, too").wrong_use());
    }
    words.into_iter().for_each(|word| *word = word.replace(SLOT, &plain));
    Ok(true)
}

/// Checks the options. If each chunk has a memory limit of its own, gives the job the highest one.
///
/// # Errors
/// Returns an error if the options do not fit the program, or if the limit of a chunk is no size.
pub fn check(options: &mut RunOptions, method: &Method, files: &[OsString]) -> Result<(), Error> {
    let wrong = |message: &str, hint: &str| Err(Error::new(message, hint).wrong_use());
    if !options.is_native
        && (options.gpus > 0
            || !options.with.is_empty()
            || !options.logs.is_empty()
            || options.repeated.is_some())
    {
        return wrong(
            "only native programs have --gpus, --with, --log and --repeat",
            "add --native",
        );
    } else if options.logs.len() > LOG_FILES {
        return wrong(
            &format!("a job can have at most {LOG_FILES} log files"),
            "save the others with --return",
        );
    }
    check_checkpoint(options)?;
    if let Some(template) = &options.chunk_memory {
        let sizes = InPaths::of(std::slice::from_ref(template), method, files)?.own;
        let parse = |(chunk, size): (usize, &Vec<String>)| {
            let size = size.join(" ");
            values::chunk_memory(&size).map_err(|error| {
                let message = format!(
                    "--memory is `{}` for chunk {chunk}: {}",
                    printable_line(&size),
                    error.parts().0
                );
                Error::new(message, "let it name one value, as in --memory {2} or --memory {2}GiB")
                    .wrong_use()
            })
        };
        let Some(most) =
            sizes.iter().enumerate().map(parse).collect::<Result<Vec<_>, _>>()?.into_iter().max()
        else {
            return wrong(
                &format!("--memory {} names no value", printable_line(template)),
                "give the sizes after `:::`, or in a table",
            );
        };
        options.limits.memory_bytes = most;
        native::check(options)?;
    }
    Ok(())
}

/// Returns the paths of the log files of a run.
pub fn logs(options: &RunOptions) -> Vec<String> {
    let files = options.logs.iter().filter_map(|at| options.out_files.get(*at));
    files.map(|file| file.path.as_str().to_owned()).collect()
}

/// Checks the paths of `--checkpoint`.
pub fn check_checkpoint(options: &RunOptions) -> Result<(), Error> {
    let is_outside = |path: &&String| {
        let mut parts = path.split('/');
        path.starts_with('/')
            || parts.clone().any(|part| part == "..")
            || parts.all(|part| ["", "."].contains(&part))
    };
    let (message, hint) = if options.checkpoint.is_empty() {
        return Ok(());
    } else if !options.is_native {
        ("only native programs have --checkpoint".to_owned(), "add --native")
    } else if options.checkpoint.len() > CHECKPOINT_PATHS {
        (
            format!("a job can have at most {CHECKPOINT_PATHS} paths for its checkpoint"),
            "name their folder instead",
        )
    } else if let Some(path) = options.checkpoint.iter().find(is_outside) {
        (
            format!("`{}` cannot be a checkpoint", printable_line(path)),
            "name a file or a folder below the working folder, such as state.ckpt",
        )
    } else {
        return Ok(());
    };
    Err(Error::new(message, hint).wrong_use())
}
