//! Names under which chunks know their input files (`--per-file` with placeholders). No path leads
//! out of a chunk's folder, so a chunk knows `../a` as `a`. That must confuse no two files.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use essaim_jobs::Diagnostic;
use essaim_jobs::manifest::Arg;
use essaim_jobs::output::archive_path;
use essaim_os::file::identify;
use essaim_service::report::{Error, Reporter};

use super::data::own_name;
use super::files::{name_for_program, namesakes, shown};
use super::options::RunOptions;

/// Checks the names of a run's input files, and warns if the program gets other ones.
///
/// # Errors
/// Returns an error if an input has the name of another one or of a data file, or if its output files
/// are meant to lie beside it, and would not.
pub fn check(run: &RunOptions, files: &[OsString], reporter: &Reporter) -> Result<(), Error> {
    let wrong = |message: String, hint| Err(Error::new(message, hint).wrong_use());
    let inner = |file: &OsStr| archive_path(&name_for_program(file));
    let differ = |one: &Path, other: &Path| {
        identify(one).ok().zip(identify(other).ok()).is_some_and(|(one, other)| one.0 != other.0)
    };
    if let Some([one, other]) =
        namesakes(files, inner).filter(|[a, b]| differ(a.as_ref(), b.as_ref()))
    {
        let message = format!(
            "the program would know both {} and {} as {}",
            shown(one),
            shown(other),
            inner(one)
        );
        return wrong(message, "give their paths without `..`");
    }
    for data in &run.data {
        let name = data.name.clone().map_or_else(|| own_name(&data.file), Ok)?;
        for file in files {
            let inner = inner(file);
            let Ok(rest) = Path::new(&inner).strip_prefix(&name) else { continue };
            let hidden: std::path::PathBuf = data.file.join(rest).components().collect();
            if differ(&hidden, file.as_ref()) {
                let file = shown(file);
                let hidden = hidden.display();
                let message = format!(
                    "the program would know both the input {file} and the data file {hidden} as {inner}"
                );
                return wrong(message, "give the data another name with --data NAME=FILE");
            }
        }
    }
    let mut destinations = run.out_files.iter().filter_map(|file| file.destination.as_ref());
    let is_beside = |path: &Arg| {
        ["{}", "{.}", "{//}"].iter().any(|placeholder| path.as_str().starts_with(placeholder))
    };
    let is_shortened = |file: &&OsString| {
        Path::new(&name_for_program(file)) != Path::new(&*file.to_string_lossy())
    };
    if let Some(file) = files.iter().find(is_shortened)
        && destinations.any(is_beside)
    {
        let message = format!("the output files for {} would not lie beside it", shown(file));
        return wrong(message, "give its path without `..`, or name a folder, as in out/{/}");
    }
    let is_other =
        |file: &&OsString| is_shortened(file) || run.is_native && Path::new(file).has_root();
    let has_folder = |arg: &String| {
        ["{}", "{.}", "{//}", "{1}"].iter().any(|placeholder| arg.contains(placeholder))
    };
    if let Some(file) = files.iter().find(is_other)
        && run.args.iter().any(has_folder)
    {
        let message =
            format!("the program gets {} as {}, inside its own folder", shown(file), inner(file));
        let hint =
            "if it prints such names, run essaim in a folder above the files, with relative paths";
        reporter.warn(&Diagnostic::new(message, hint), "other-name");
    }
    Ok(())
}
