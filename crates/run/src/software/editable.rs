//! Python packages that are installed as editable: their code lies outside the environment.

use std::path::{Path, PathBuf};

use essaim_base::saved::whole;
use serde_json::Value;

use super::item::{Content, Item};

/// Returns the folders with the code of the editable package that `item` describes, if it describes one.
pub fn folders(item: &Item) -> Option<Vec<PathBuf>> {
    let Content::File(file, _) = &item.content else { return None };
    if item.path.ends_with(".egg-link") {
        return Some(named_in(file));
    } else if !item.path.ends_with(".dist-info/direct_url.json") {
        return None;
    }
    // PEP 610 defines this file, which installers write whatever has built the package.
    let origin: Value = serde_json::from_str(&whole::text(file)?).ok()?;
    if origin["dir_info"]["editable"] != true {
        return None;
    }
    let packages = file.parent()?.parent()?;
    let record = whole::text(file.with_file_name("RECORD")).unwrap_or_default();
    let names = record.lines().filter_map(|line| line.split(',').next());
    let lists = names.filter(|name| name.ends_with(".pth"));
    let mut folders: Vec<_> = lists.flat_map(|name| named_in(&packages.join(name))).collect();
    if folders.is_empty() {
        // A hook finds the code, somewhere in the project.
        folders.push(unescaped(origin["url"].as_str()?.strip_prefix("file://")?)?.into());
    }
    Some(folders)
}

/// Returns the lines of a file that are absolute paths.
fn named_in(file: &Path) -> Vec<PathBuf> {
    let text = whole::text(file).unwrap_or_default();
    text.lines().map(PathBuf::from).filter(|path| path.is_absolute()).collect()
}

/// Decodes the path of a URL, in which `%20` is a space.
fn unescaped(path: &str) -> Option<String> {
    let mut parts = path.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend(rest.bytes());
    }
    String::from_utf8(bytes).ok()
}
