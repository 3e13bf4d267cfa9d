//! Defaults of a run with a native program, and the options that only one kind of program has.

use essaim_jobs::{Trust, bounds};
use essaim_service::report::Error;
use essaim_service::report::format::size;

use super::options::RunOptions;

/// Makes the program of a run a native one. Its results are not checked.
pub(super) fn set_defaults(run: &mut RunOptions) {
    run.is_native = true;
    run.trust = Trust::Own;
    run.limits.millis = None;
}

/// Checks that the options of a run fit the kind of its program.
pub(super) fn check(run: &RunOptions) -> Result<(), Error> {
    let (message, hint) = if !run.is_native {
        if run.cores != 1 || !run.tags.is_empty() || run.speculates || run.reuses {
            (
                "only native programs have --cores, --needs, --speculate and --cache".to_owned(),
                "add --native",
            )
        } else if run.keeps_project || !run.served.is_empty() {
            (
                "only native programs have --as-here and --serve".to_owned(),
                "name the files of WebAssembly with --in",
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
    } else {
        return Ok(());
    };
    Err(Error::new(message, hint).wrong_use())
}
