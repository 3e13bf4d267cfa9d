//! `essaim new`: creates a folder with a small example job in Rust.
//!
//! The guest kit is not published on crates.io. The command contains the kit's sources, and copies
//! them into the folder.

use std::path::{Path, PathBuf};
use std::{fs, io};

use essaim_embedded::{KIT_MANIFEST, KIT_SOURCES};
use serde_json::json;

use super::console::Console;
use super::fail::{Fail, cannot};

/// Name of the folder for the crate `essaim-guest`, which is copied into each new job.
const KIT: &str = "essaim-guest";

/// Creates a new job in the folder `path`. The last component of the path is the name of the job.
///
/// # Errors
/// Returns an error if the folder exists, if cargo does not accept its name, or if a file cannot be
/// written.
pub fn new(console: Console, path: &Path) -> Result<(), Fail> {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    check(name, path)?;
    let created = fs::create_dir_all(path.parent().unwrap_or(path));
    created.and_then(|()| fs::create_dir(path)).map_err(|error| {
        let hint = match error.kind() {
            io::ErrorKind::AlreadyExists => "choose another name, or remove the folder first",
            _ => "choose a folder in which you may write",
        };
        cannot("create the folder", path, error, hint)
    })?;
    for (file, content) in files(name) {
        let file = path.join(file);
        let created = fs::create_dir_all(file.parent().unwrap_or(path));
        let written = created.and_then(|()| fs::write(&file, content));
        let hint = "free some disk space, remove the folder, and try again";
        written.map_err(|error| cannot("write", &file, error, hint))?;
    }
    let shown = path.display();
    let message =
        format!("essaim: created the program {shown}; run it with: essaim run {shown} 0..1000");
    console.report(message, "made", json!({ "folder": path.to_string_lossy() }));
    Ok(())
}

/// Checks that cargo accepts `name` as the name of a program.
fn check(name: &str, path: &Path) -> Result<(), Fail> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    // Folders of a build, and libraries of a job, have these names.
    let reserved =
        [KIT, "test", "core", "std", "alloc", "build", "deps", "examples", "incremental"];
    if name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(is_allowed)
        && !reserved.contains(&name)
    {
        return Ok(());
    }
    let hint = "use a name that begins with a letter and consists of letters, digits, - and _: \
                essaim new my-job";
    Err(Fail::new(format!("{} cannot be the name of a Rust program", path.display()), hint)
        .wrong_use())
}

/// Returns the paths and contents of all files in a new job.
fn files(name: &str) -> Vec<(PathBuf, String)> {
    let named = |template: &str| template.replace("{name}", name);
    let mut files = vec![
        (PathBuf::from("Cargo.toml"), named(include_str!("new/manifest.toml"))),
        (PathBuf::from(".gitignore"), "/target\n".to_owned()),
        (PathBuf::from("README.md"), named(include_str!("new/readme.md"))),
        (PathBuf::from("src/main.rs"), named(include_str!("new/job.rs"))),
        (Path::new(KIT).join("Cargo.toml"), KIT_MANIFEST.to_owned()),
    ];
    let source = |(name, source): &(&str, &str)| {
        (Path::new(KIT).join("src").join(name), (*source).to_owned())
    };
    files.extend(KIT_SOURCES.iter().map(source));
    files
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn all_sources_of_the_kit_are_copied() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join("jobs/guest/src");
        let there: BTreeSet<_> =
            fs::read_dir(folder).unwrap().map(|file| file.unwrap().file_name()).collect();
        let taken: BTreeSet<_> = KIT_SOURCES.iter().map(|(name, _)| (*name).into()).collect();
        assert_eq!(taken, there);
    }

    #[test]
    fn the_copied_manifests_have_the_values_of_the_workspace() {
        let table = |text: &str| text.parse::<toml::Table>().unwrap();
        let workspace = &table(include_str!("../../Cargo.toml"))["workspace"];
        let kit = table(KIT_MANIFEST);
        let original = table(include_str!("../../jobs/guest/Cargo.toml"));
        for section in ["package", "dependencies"] {
            for (key, value) in original[section].as_table().unwrap() {
                let value =
                    if value.get("workspace").is_some() { &workspace[section][key] } else { value };
                assert_eq!(kit[section].get(key), Some(value), "{key}");
            }
        }
        let examples = table(include_str!("../embedded/modules/modules.toml"));
        for name in ["png", "rustc-hash"] {
            assert_eq!(examples["dependencies"][name], workspace["dependencies"][name]);
        }
    }

    #[test]
    fn only_names_that_cargo_accepts_are_allowed() {
        for name in ["hello", "my-job_2", "X"] {
            assert!(check(name, Path::new(name)).is_ok(), "{name}");
        }
        for name in ["", "2nd", "-x", "a b", "é", "a.b", "test", "essaim-guest"] {
            assert!(check(name, Path::new(name)).is_err(), "{name}");
        }
    }
}
