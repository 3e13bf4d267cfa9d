//! Folders for essaim's files, by the XDG Base Directory Specification. On macOS, most commands use
//! them, too.

use std::path::PathBuf;

use crate::common::Kind;

pub(crate) fn usual(kind: Kind) -> Option<PathBuf> {
    let folder = match kind {
        Kind::Data => ".local/share",
        Kind::Cache => ".cache",
        Kind::Settings => ".config",
        Kind::Runtime => return None,
    };
    Some(std::env::home_dir()?.join(folder).join("essaim"))
}
