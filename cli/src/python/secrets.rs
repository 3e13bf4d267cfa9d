//! `essaim find-secrets`: tells the Python package which variables and files are secrets. It reads a question in JSON from
//! standard input, and prints the names of those that are, as a list.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

use essaim_view::secrets::{is_secret_entry, is_secret_variable};
use serde::Deserialize;
use serde_json::json;

use crate::fail::Fail;

/// First argument of the command. It is not meant for users.
const ARGUMENT: &str = "find-secrets";

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Question {
    variables: BTreeMap<String, String>,
    paths: Vec<String>,
}

/// Answers the question, if the `words` of this process ask for that.
pub fn answer_if_asked(words: &[OsString]) -> Option<Result<(), Fail>> {
    words.get(1).filter(|first| *first == ARGUMENT).map(|_| answer())
}

fn answer() -> Result<(), Fail> {
    let Question { variables, paths } = serde_json::from_reader(std::io::stdin().lock())
        .map_err(|error| Fail::of(&error, "install the package and the command together"))?;
    let variables = variables.iter().filter(|(name, value)| is_secret_variable(name, value));
    let is_secret = |path: &&String| {
        Path::new(path).metadata().is_ok_and(|about| is_secret_entry(path.as_ref(), &about))
    };
    let names: Vec<_> =
        variables.map(|(name, _)| name).chain(paths.iter().filter(is_secret)).collect();
    crate::console::print(json!(names))
}
