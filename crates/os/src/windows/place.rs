//! Folders for essaim's files. Only the settings follow a roaming user to other machines.

use std::path::PathBuf;

use crate::common::{Kind, variable};

pub(crate) fn usual(kind: Kind) -> Option<PathBuf> {
    let folder = |name: &str, usual: &str| {
        let base =
            variable(name).or_else(|| Some(std::env::home_dir()?.join("AppData").join(usual)));
        Some(base?.join("essaim"))
    };
    match kind {
        Kind::Data => Some(folder("LOCALAPPDATA", "Local")?.join("data")),
        Kind::Cache => Some(folder("LOCALAPPDATA", "Local")?.join("cache")),
        Kind::Settings => folder("APPDATA", "Roaming"),
        Kind::Runtime => None,
    }
}
