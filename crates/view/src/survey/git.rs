//! Files outside the project without which git gives other answers: the user's settings, and the repository of a linked work tree.

use std::fs;
use std::path::{Path, PathBuf};

use super::Survey;
use crate::secrets::{SETTINGS_BYTES, has_secret_setting};

/// Returns those of the files that a run may read.
pub(super) fn needed(survey: &Survey, home: &Path, project: Option<&Path>) -> Vec<PathBuf> {
    let folder = survey.variable("XDG_CONFIG_HOME").map_or(home.join(".config"), PathBuf::from);
    let settings = ["config", "ignore", "attributes"].map(|name| folder.join("git").join(name));
    let settings = settings.into_iter().chain([home.join(".gitconfig")]);
    settings.filter(|file| is_harmless(file)).chain(project.and_then(repository_of)).collect()
}

fn text_of(file: &Path) -> Option<String> {
    file.metadata().ok().filter(|about| about.is_file() && about.len() <= SETTINGS_BYTES)?;
    Some(String::from_utf8_lossy(&fs::read(file).ok()?).into_owned())
}

/// True if a file with settings exists, and has no secret.
fn is_harmless(file: &Path) -> bool {
    text_of(file).is_some_and(|text| !has_secret_setting(&text))
}

/// Returns the repository of a project that is a linked work tree (gitrepository-layout(5)).
fn repository_of(project: &Path) -> Option<PathBuf> {
    let follow = |folder: &Path, name: &str| {
        let text = text_of(&folder.join(name))?;
        folder.join(text.trim_start_matches("gitdir: ").trim_end()).canonicalize().ok()
    };
    let own = follow(project, ".git")?;
    // A worker can change the project's file, so the repository must name the project, too.
    let is_linked = follow(&own, "gitdir")? == project.join(".git");
    let repository = follow(&own, "commondir")?;
    let is_its_own = is_linked && own.parent()? == repository.join("worktrees");
    (is_its_own && is_harmless(&repository.join("config"))).then_some(repository)
}
