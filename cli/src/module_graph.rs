//! Tests that there are no import cycles between the modules of the command, the library, the
//! worker and the core.
//!
//! A module and its children may use each other, as a folder is one unit. A name that a module only
//! passes on counts for the module that defines it. Tests may use anything.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// Path of a module in its crate, as a list of names without the leading `crate`.
type Module = Vec<String>;

/// Reads the source code of all modules in a folder.
fn read(dir: &Path, parent: &Module, modules: &mut BTreeMap<Module, String>) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
        let module = match &*name {
            _ if name.ends_with("tests") => continue,
            "lib" | "main" | "mod" => parent.clone(),
            _ => [parent.clone(), vec![name]].concat(),
        };
        if path.is_dir() {
            read(&path, &module, modules);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            modules.insert(module, fs::read_to_string(path).unwrap());
        }
    }
}

/// Splits source code into identifiers and single characters, and omits comments and tests.
fn tokens(source: &str) -> Vec<String> {
    let mut tokens: Vec<String> = Vec::new();
    let source = source.split("mod tests {").next().unwrap_or_default();
    for line in source.lines().filter(|line| !line.trim_start().starts_with("//")) {
        let mut is_word = false;
        for c in line.chars() {
            let is_letter = c.is_alphanumeric() || c == '_';
            match tokens.last_mut() {
                Some(word) if is_letter && is_word => word.push(c),
                _ if !c.is_whitespace() => tokens.push(c.to_string()),
                _ => {}
            }
            is_word = is_letter;
        }
    }
    tokens
}

/// Parses the import paths starting at token number `at`, and adds them to `paths`. Returns the
/// token behind them.
fn paths(tokens: &[String], mut at: usize, mut prefix: Module, paths: &mut Vec<Module>) -> usize {
    loop {
        let token = tokens.get(at).map_or("", String::as_str);
        if token == "{" {
            at += 1;
            while tokens.get(at).is_some_and(|token| token != "}") {
                at = self::paths(tokens, at, prefix.clone(), paths);
                at += usize::from(tokens.get(at).is_some_and(|token| token == ","));
            }
            return at + 1;
        }
        match token {
            "super" => drop(prefix.pop()),
            "crate" => prefix.clear(),
            "self" => {}
            _ => prefix.push(token.to_owned()),
        }
        at += 1;
        if tokens.get(at..at + 2).is_none_or(|next| next != [":", ":"]) {
            paths.push(prefix);
            return at;
        }
        at += 2;
    }
}

/// Returns the module that defines the item at `path`, following the imports of other modules.
fn definer(path: &[String], modules: &BTreeMap<Module, String>) -> Option<Module> {
    let len = (0..=path.len()).rfind(|len| modules.contains_key(&path[..*len]))?;
    let module = &path[..len];
    let name = path.get(len);
    let tokens = tokens(&modules[module]);
    let mut imports = Vec::new();
    for at in (0..tokens.len()).filter(|at| tokens[*at] == "use") {
        paths(&tokens, at + 1, module.to_vec(), &mut imports);
    }
    // The path of another crate looks like that of an unknown child.
    let is_here = |import: &Module| {
        !import.starts_with(module)
            || import.get(..=len).is_some_and(|child| modules.contains_key(child))
    };
    match imports.into_iter().find(|import| import.last() == name && is_here(import)) {
        Some(import) => definer(&import, modules),
        None => Some(module.to_vec()),
    }
}

/// Returns the modules of its crate that are used by the given module.
fn uses(module: &Module, source: &str, modules: &BTreeMap<Module, String>) -> BTreeSet<Module> {
    let tokens = tokens(source);
    let mut found = Vec::new();
    let mut at = 0;
    while at < tokens.len() {
        let is_start = at < 2 || tokens[at - 2..at] != [":", ":"];
        at = match tokens[at].as_str() {
            "crate" if is_start => paths(&tokens, at, Vec::new(), &mut found),
            "super" if is_start => paths(&tokens, at, module.clone(), &mut found),
            _ => at + 1,
        };
    }
    found.iter().filter_map(|path| definer(path, modules)).collect()
}

/// Searches for an import cycle, starting from the last module in `path`.
fn circle(
    edges: &BTreeMap<String, BTreeSet<String>>,
    path: &mut Vec<String>,
    done: &mut BTreeSet<String>,
) -> Option<Vec<String>> {
    let last = path.last()?.clone();
    for next in edges.get(&last).into_iter().flatten() {
        if let Some(begin) = path.iter().position(|module| module == next) {
            return Some(path[begin..].to_vec());
        }
        if !done.contains(next) {
            path.push(next.clone());
            if let Some(circle) = circle(edges, path, done) {
                return Some(circle);
            }
            path.pop();
        }
    }
    done.insert(last);
    None
}

/// Returns the import cycles between modules in the same folder, each as `folder/one -> two`.
fn circles(modules: &BTreeMap<Module, String>) -> Vec<String> {
    // For each folder, the modules of the folder that each of them uses.
    let mut folders: BTreeMap<Module, BTreeMap<String, BTreeSet<String>>> = BTreeMap::new();
    for (module, source) in modules {
        for used in uses(module, source, modules) {
            let common = module.iter().zip(&used).take_while(|(one, two)| one == two).count();
            if let (Some(from), Some(to)) = (module.get(common), used.get(common)) {
                let edges = folders.entry(module[..common].to_vec()).or_default();
                edges.entry(from.clone()).or_default().insert(to.clone());
            }
        }
    }
    let mut circles = Vec::new();
    for (folder, edges) in &folders {
        let mut done = BTreeSet::new();
        for module in edges.keys() {
            if done.contains(module) {
                continue;
            }
            if let Some(circle) = circle(edges, &mut vec![module.clone()], &mut done) {
                done.extend(circle.iter().cloned());
                circles.push([&folder[..], &[circle.join(" -> ")]].concat().join("/"));
            }
        }
    }
    circles
}

#[test]
fn modules_have_no_circle_of_imports() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut found = Vec::new();
    for dir in [
        "cli/src",
        "crates/base/src",
        "crates/net/src",
        "crates/node/src",
        "crates/run/src",
        "crates/service/src",
        "crates/store/src",
        "src/swarm",
        "worker/src",
        "worker/wasi/src",
        "coordinator-free/src",
        "coordinator-free/exchange/src",
    ] {
        let mut modules = BTreeMap::new();
        read(&root.join(dir), &Vec::new(), &mut modules);
        assert!(modules.len() > 9, "{dir} has {} modules", modules.len());
        found.extend(circles(&modules).iter().map(|circle| format!("{dir}/{circle}")));
    }
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn a_circle_of_imports_is_found() {
    let module = |path: &str, source: &str| {
        let path: Module =
            path.split("::").filter(|name| !name.is_empty()).map(Into::into).collect();
        (path, source.to_owned())
    };
    let mut modules: BTreeMap<_, _> = [
        module("", "mod a; mod b; use crate::a::A;"),
        module("a", "mod c;\nuse super::{d::D, b::{self, B}};"),
        module("a::c", "// use crate::d::D;\nuse super::A; fn f() { crate::b::g() }"),
        module("b", "use crate::d;"),
        module("d", "use std::super_power;"),
    ]
    .into();
    assert_eq!(circles(&modules), Vec::<String>::new());
    modules.insert(vec!["d".to_owned()], "fn f(x: crate::a::c::X) {}".to_owned());
    assert_eq!(circles(&modules), ["a -> b -> d"]);
    modules.extend([module("d", "use crate::A;")]);
    assert_eq!(circles(&modules), ["a -> b -> d"], "the root only passes `A` on");
}
