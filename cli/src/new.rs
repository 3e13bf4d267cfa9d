//! `essaim new`: creates a folder with a small example job in Rust.
//!
//! The guest kit is not published on crates.io. The command contains the kit's sources, and copies
//! them into the folder.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde_json::json;
use toml::{Table, Value};

use super::console::Console;
use super::fail::Fail;

/// Name of the folder for the crate `essaim-guest`, which is copied into each new job.
const KIT: &str = "essaim-guest";

/// Lists the given source files of the crate `essaim-guest`, with their contents.
macro_rules! sources {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("../../jobs/guest/src/", $name)))),*]
    };
}

const SOURCES: &[(&str, &str)] = sources![
    "codec.rs",
    "failure.rs",
    "input.rs",
    "job.rs",
    "lib.rs",
    "output.rs",
    "parts.rs",
    "progress.rs",
    "roles.rs",
    "stdin.rs",
    "step.rs",
    "testing.rs",
];
const KIT_MANIFEST: &str = include_str!("../../jobs/guest/Cargo.toml");
const WORKSPACE: &str = include_str!("../../Cargo.toml");

/// Creates a new job in the folder `path`. The last component of the path is the name of the job.
///
/// # Errors
/// Returns an error if the folder exists, if cargo does not accept its name, or if a file cannot be
/// written.
pub fn new(console: Console, path: &Path) -> Result<(), Fail> {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    check(name, path)?;
    fs::create_dir_all(path.parent().unwrap_or(path)).and_then(|()| fs::create_dir(path)).map_err(
        |error| {
            let hint = match error.kind() {
                io::ErrorKind::AlreadyExists => "choose another name, or remove the folder first",
                _ => "choose a folder in which you may write",
            };
            Fail::new(format!("cannot create the folder {}: {error}", path.display()), hint)
        },
    )?;
    for (file, content) in files(name)? {
        let file = path.join(file);
        let parent = file.parent().unwrap_or(path);
        fs::create_dir_all(parent).and_then(|()| fs::write(&file, content)).map_err(|error| {
            Fail::new(
                format!("cannot write {}: {error}", file.display()),
                "free some disk space, remove the folder, and try again",
            )
        })?;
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
fn files(name: &str) -> Result<Vec<(PathBuf, String)>, Fail> {
    let named = |template: &str| template.replace("{name}", name);
    let kit = standalone(KIT_MANIFEST, WORKSPACE).map_err(|error| {
        Fail::new(
            format!("the kit's manifest is invalid: {error}"),
            "please report this as a bug of essaim",
        )
    })?;
    let mut files = vec![
        (PathBuf::from("Cargo.toml"), named(include_str!("new/manifest.toml"))),
        (PathBuf::from(".gitignore"), "/target\n".to_owned()),
        (PathBuf::from("README.md"), named(include_str!("new/readme.md"))),
        (PathBuf::from("src/main.rs"), named(include_str!("new/job.rs"))),
        (Path::new(KIT).join("Cargo.toml"), kit),
    ];
    let source = |(name, source): &(&str, &str)| {
        (Path::new(KIT).join("src").join(name), (*source).to_owned())
    };
    files.extend(SOURCES.iter().map(source));
    Ok(files)
}

/// Makes the `Cargo.toml` of a crate independent of its workspace. Every inherited value is
/// replaced by the workspace's value.
fn standalone(manifest: &str, workspace: &str) -> Result<String, toml::de::Error> {
    let mut manifest: Table = manifest.parse()?;
    let workspace: Table = workspace.parse()?;
    manifest.remove("lints");
    for section in ["package", "dependencies"] {
        let Some(Value::Table(own)) = manifest.get_mut(section) else { continue };
        for (key, value) in own.iter_mut().filter(|(_, value)| value.get("workspace").is_some()) {
            if let Some(inherited) =
                workspace["workspace"].get(section).and_then(|section| section.get(key))
            {
                *value = inherited.clone();
            }
        }
    }
    Ok(manifest.to_string())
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
        let taken: BTreeSet<_> = SOURCES.iter().map(|(name, _)| (*name).into()).collect();
        assert_eq!(taken, there);
    }

    #[test]
    fn the_copied_manifest_inherits_nothing() {
        let kit: Table = standalone(KIT_MANIFEST, WORKSPACE).unwrap().parse().unwrap();
        assert!(!kit.to_string().contains("workspace"), "{kit}");
        assert_eq!(kit["package"]["edition"].as_str(), Some("2024"));
        assert_eq!(kit["dependencies"]["serde"]["version"].as_str(), Some("1"));
        assert!(kit.get("lints").is_none());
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
