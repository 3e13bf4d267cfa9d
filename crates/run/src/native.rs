//! Native program of a run: its options and defaults, and its description for the workers.

use std::io::Read;
use std::path::Path;

use essaim_jobs::manifest::check_names;
use essaim_jobs::native::{Native, Origin};
use essaim_jobs::{Trust, bounds, printable_line};
use essaim_service::report::Error;
use essaim_service::report::format::size;
use essaim_worker::native::is_executable;

use super::options::RunOptions;

/// Maximum length of the first line of a script, in bytes, as in Linux.
const FIRST_LINE: u64 = 256;

/// Makes the program of a run a native one. Its results are not checked.
pub(super) fn set_defaults(run: &mut RunOptions) {
    run.is_native = true;
    run.trust = Trust::Own;
    run.limits.millis = None;
}

/// Checks that the options of a run fit the kind of its program.
pub(super) fn check(run: &RunOptions) -> Result<(), Error> {
    let mut paths = run.out_files.iter().map(|file| file.path.as_str());
    let (message, hint) = if !run.is_native {
        if run.cores != 1 || !run.tags.is_empty() || run.speculates || run.reuses {
            (
                "only native programs have --cores, --needs, --speculate and --cache".to_owned(),
                "add --native",
            )
        } else if run.limits.memory_bytes > bounds::CHUNK_MEMORY_BYTES {
            let message = format!(
                "WebAssembly can have at most {} of memory",
                size(bounds::CHUNK_MEMORY_BYTES)
            );
            (message, "lower --memory")
        } else {
            return Ok(());
        }
    } else if run.trust != Trust::Own || run.copies > 1 {
        let message = "the results of a native program cannot be compared".to_owned();
        (message, "leave out --trust and --copies")
    } else if run.strict || run.limits.fuel.is_some() || run.invoke.is_some() || run.seed.is_some()
    {
        ("only WebAssembly has --strict, --fuel, --invoke and --seed".to_owned(), "leave them out")
    } else if run.tags.len() > bounds::TAGS {
        (format!("a job can need at most {} tags", bounds::TAGS), "leave some out")
    } else if let Some(path) =
        paths.find(|path| path.starts_with('/') || path.split('/').any(|part| part == ".."))
    {
        let message = format!("a native program cannot write `{}`", printable_line(path));
        (message, "give the program and --out-file a path in its working folder, such as out.png")
    } else {
        return Ok(());
    };
    Err(Error::new(message, hint).wrong_use())
}

/// Describes the program of a run. A name stands for a command of each worker, and a path for a
/// file that is sent to them.
pub(super) fn describe(run: &RunOptions) -> Result<Native, Error> {
    let path = &run.program;
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default().to_owned();
    let is_name = path.as_os_str() == name.as_str();
    if check_names([name.as_str()].into_iter()).is_err()
        || path.to_string_lossy().contains(char::is_whitespace) && (is_name || !path.exists())
    {
        let hint = "COMMAND is one word, and no shell runs it; its arguments go after `--`, as in \
                    `essaim run --native sh -- -c 'sort | uniq'`";
        let message = format!("there is no command `{}`", printable_line(&path.to_string_lossy()));
        return Err(Error::new(message, hint).wrong_use());
    }
    let mut native = Native::new(if is_name { Origin::Worker } else { Origin::Job }, name);
    if !is_name {
        native.requires = interpreter(path)?.into_iter().collect();
    }
    Ok(Native { cores: run.cores, tags: run.tags.clone(), speculates: run.speculates, ..native })
}

/// Checks that a file is an executable or a script, and returns the interpreter of a script.
fn interpreter(path: &Path) -> Result<Option<String>, Error> {
    let wrong =
        |what: &str, hint: &str| Err(Error::new(format!("{} {what}", path.display()), hint));
    let mut start = Vec::new();
    let read =
        std::fs::File::open(path).and_then(|file| file.take(FIRST_LINE).read_to_end(&mut start));
    if let Err(error) = read {
        return wrong(
            &format!("cannot be read: {error}"),
            "a name without a slash is looked up on each machine",
        );
    } else if !is_executable(&start) {
        let hint = "begin a script with a line such as #!/bin/sh, without a byte order mark; \
                    WebAssembly needs no --native";
        return wrong("is neither an executable nor a script", hint);
    }
    let start = String::from_utf8_lossy(&start);
    let Some(line) = start.strip_prefix("#!").and_then(|rest| rest.split('\n').next()) else {
        return Ok(None);
    };
    if line.ends_with('\r') {
        return wrong("has the line ends of Windows", "convert it, for example with dos2unix");
    }
    let is_command =
        |word: &&str| !word.ends_with("/env") && !word.starts_with('-') && !word.contains('=');
    Ok(line.split_ascii_whitespace().find(is_command).map(str::to_owned))
}
