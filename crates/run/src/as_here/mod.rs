//! The author's command in a run whose chunks get its files on demand (`--as-here`).

mod drops;
mod pack;
pub mod secrets;
mod trace;

use std::path::{Path, PathBuf};

use essaim_jobs::as_here::{AsHere, Files};
use essaim_jobs::native::{Native, Origin, platform};
use essaim_jobs::{BlobId, printable_line};
use essaim_os::file::{IS_LIKE_WORKERS, is_executable};
use essaim_service::report::Error;
use essaim_view::journal::JournaledRun;
use essaim_view::survey::Survey;
use essaim_worker::native::in_path_of;

use crate::files::not_stored;
use crate::native;
use crate::options::RunOptions;
use crate::output::complete_killed;
use crate::software::Software;

pub use self::drops::Drops;
pub use self::pack::Packing;
pub use self::trace::Trace;

/// Checks that the other options of a run fit `--as-here`, and that nothing but a command line has started it.
pub fn check(options: &RunOptions) -> Result<(), Error> {
    let (message, hint) = if !options.is_as_here {
        if options.served.is_empty() {
            return Ok(());
        }
        ("--serve needs --as-here", "add it, or name the files with --in")
    } else if !options.is_of_command {
        ("only the command can give chunks the files of this machine", "leave out as-here")
    } else if !options.is_native {
        ("only native programs have --as-here", "name the files of WebAssembly with --in")
    } else if !IS_LIKE_WORKERS {
        (
            "no other machine can have the paths of Windows",
            "leave out --as-here, and name the files with --in",
        )
    } else if options.reuses {
        ("with --as-here, essaim cannot tell if an earlier result still holds", "leave out --cache")
    } else if options.input.per_file || !options.data.is_empty() {
        (
            "with --as-here, the program opens your files itself",
            "leave out --per-file and --data, as in `-- {} ::: *.txt`",
        )
    } else if !options.out_files.is_empty() {
        (
            "with --as-here, files come home to where the program writes them",
            "leave out --out-file, --collect, --return and --log",
        )
    } else {
        return Ok(());
    };
    Err(Error::new(message, hint).wrong_use())
}

/// Describes the program of a run. Its software is what `--with` names, which the variables of the run then lead to.
pub fn describe(options: &RunOptions) -> Result<(Software, Native), Error> {
    let program = options.program.to_string_lossy().into_owned();
    let file = if program.contains('/') {
        Some(options.program.clone())
    } else {
        in_path_of(&options.env, &program)
    };
    let Some(about) = file.and_then(|file| file.metadata().ok()).filter(|about| about.is_file())
    else {
        let hint =
            "with --as-here, COMMAND is one of this machine; it is one word, and no shell runs it";
        return Err(Error::new(
            format!("there is no command `{}`", printable_line(&program)),
            hint,
        )
        .wrong_use());
    };
    if !is_executable(&about) {
        return Err(Error::new(
            format!("{} is not executable", printable_line(&program)),
            "run `chmod +x` on it",
        )
        .wrong_use());
    }
    let is_in_system = essaim_view::places::is_fixed(&options.program);
    let mut found = options.clone();
    if is_in_system {
        found.program = options.program.file_name().unwrap_or_default().into();
    }
    // Only Linux shows a view, so no other system's software could run there.
    let sends_software =
        platform().starts_with("linux") && options.finds_software_in(Path::new("/"));
    if options.detach && !sends_software {
        return describe_project(found);
    }
    let mut all = Software::named(&mut found.clone())?;
    let mut named_only = RunOptions { installed: vec!["/".into()], ..found.clone() };
    let mut software = Software::named(&mut named_only)?;
    let mut native = native::describe(&named_only)?;
    found.program.clone_from(&named_only.program);
    all.complete(&found, &mut native.clone())?;
    software.complete(&named_only, &mut native)?;
    software.is_in_view = true;
    let requires = std::mem::take(&mut native.requires);
    let as_here = AsHere {
        program,
        platform: platform(),
        requires,
        unsent: all.first_part(),
        files: if options.detach { Files::Snapshot } else { Files::Live },
        ..AsHere::default()
    };
    Ok((
        software,
        Native { origin: Origin::Worker, platform: None, as_here: Some(as_here), ..native },
    ))
}

/// Describes the program of a detached run that uses the software of its workers, beside what `--with` names.
fn describe_project(mut options: RunOptions) -> Result<(Software, Native), Error> {
    let mut software = Software::named(&mut options)?;
    let mut native = native::describe(&options)?;
    software.complete(&options, &mut native)?;
    let program = options.program.to_string_lossy().into_owned();
    let as_here =
        AsHere { program, platform: platform(), files: Files::Project, ..AsHere::default() };
    Ok((software, Native { origin: Origin::Worker, as_here: Some(as_here), ..native }))
}

/// Returns an identifier that no other run has.
pub fn new_id() -> BlobId {
    BlobId(rand::random())
}

/// Describes a run of this process. `words` are those of its command that are the same for all chunks.
pub fn survey(words: Vec<String>, options: &RunOptions) -> Result<Survey, Error> {
    // The command may create the path itself.
    let has_folder = |path: &Path| path.parent().is_none_or(|up| Path::new(".").join(up).is_dir());
    if let Some(path) = options.served.iter().find(|path| !has_folder(path)) {
        let message = format!(
            "--serve {}: there is no such file or folder",
            printable_line(&path.to_string_lossy())
        );
        return Err(Error::new(message, "name one in a folder that exists here").wrong_use());
    }
    let mut survey = Survey::of_this_process(words, options.served.clone()).map_err(|error| {
        Error::new(format!("cannot find the working folder: {error}"), "change to one that exists")
    })?;
    let placed = |value: &str| value.replace(essaim_jobs::native::ENVIRONMENT_FOLDER, "").into();
    survey.variables.extend(options.env.iter().map(|(name, value)| (name.into(), placed(value))));
    survey.software.extend(options.with.iter().map(PathBuf::from));
    Ok(survey)
}

/// Begins the journal of the run `id` in a home.
pub fn begin(home: &Path, id: BlobId, survey: &Survey) -> Result<JournaledRun, Error> {
    complete_killed(home)?;
    survey.begin(home, id).map_err(|error| not_stored(home, &error))
}
