//! Tests that the product's dependencies point in one direction: between the crates of the
//! workspace, and between the modules of each crate.
//!
//! A module and its children may use each other, as a folder is one unit. A name that a module only
//! passes on counts for the module that defines it. Tests may use anything.
//!
//! This file needs only the standard library, so it also builds alone:
//! `CARGO_MANIFEST_DIR=$PWD/cli rustc --edition 2024 --test cli/src/module_graph.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Component, Path, PathBuf};

/// Folders of the product's crates in the order of ARCHITECTURE.md, from the top. A crate may depend
/// only on those in later rows.
const LAYERS: &[&[&str]] = &[
    &["cli", "."],
    &["crates/run", "crates/bench"],
    &["crates/service", "coordinator-free/sim", "cli/embedded"],
    &["crates/node"],
    &["crates/net", "crates/store", "worker", "worker/tab", "coordinator-free"],
    &["crates/base", "crates/view", "worker/wasi"],
    &["coordinator-free/exchange"],
    &["jobs", "jobs/guest", "crates/os"],
];
/// Folders whose crates are no part of the product.
const OUTSIDE: [&str; 3] = ["benches", "examples", "tests"];
/// Systems by which `#[cfg_attr(system, path = "file")]` chooses the file of a module.
const SYSTEMS: [&str; 2] = ["unix", "windows"];

/// Path of a module in its crate, as a list of names without the leading `crate`.
type Module = Vec<String>;
/// Tokens of each module of a crate, without those of its children.
type Modules = BTreeMap<Module, Vec<String>>;

/// Returns the folder of the workspace. All other paths in this file are relative to it.
fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

fn read(file: &Path) -> String {
    fs::read_to_string(root().join(file)).unwrap_or_else(|error| panic!("{file:?}: {error}"))
}

/// Returns the lines of the `Cargo.toml` in a folder, without spaces and comments.
fn manifest(folder: &Path) -> Vec<String> {
    let bare = |line: &str| line.split('#').next().unwrap().replace(' ', "");
    read(&folder.join("Cargo.toml")).lines().map(bare).collect()
}

/// Returns the folders of the workspace's crates that belong to the product.
fn product() -> Vec<PathBuf> {
    let workspace = manifest(Path::new(".")).join("\n");
    let (_, rest) = workspace.split_once("\nmembers=[").unwrap();
    let (members, _) = rest.split_once(']').unwrap();
    let mut folders = vec![PathBuf::from(".")];
    for member in members.split('"').skip(1).step_by(2) {
        if let Some(parent) = member.strip_suffix("/*") {
            let entries = fs::read_dir(root().join(parent)).unwrap().map(Result::unwrap);
            let crates = entries.filter(|entry| entry.path().join("Cargo.toml").exists());
            folders.extend(crates.map(|entry| Path::new(parent).join(entry.file_name())));
        } else {
            folders.push(member.into());
        }
    }
    folders.retain(|folder| !OUTSIDE.iter().any(|outside| folder.starts_with(outside)));
    folders
}

/// Returns each line in the tables of a manifest, behind the name of its table: `table.key=value`.
fn settings(folder: &Path) -> Vec<String> {
    let mut table = String::new();
    let mut settings = Vec::new();
    for line in manifest(folder) {
        if line.starts_with('[') {
            table = line.trim_matches(['[', ']']).to_owned();
        } else {
            settings.push(format!("{table}.{line}"));
        }
    }
    settings
}

/// Returns the name of the dependency with which a setting begins.
fn name_in(setting: &str) -> &str {
    setting.split(['.', '=']).next().unwrap()
}

/// Returns the folder that a setting of the manifest in `folder` names as its `path`.
fn path_in(setting: &str, folder: &Path) -> Option<PathBuf> {
    let (_, rest) = setting.split_once("path=")?;
    let mut plain = PathBuf::new();
    for part in folder.join(rest.split(['"', '\'']).nth(1)?).components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir => drop(plain.pop()),
            _ => plain.push(part),
        }
    }
    Some(if plain.as_os_str().is_empty() { ".".into() } else { plain })
}

/// Returns the folders of this repository's crates on which a crate depends, except in its tests.
fn dependencies(folder: &Path) -> BTreeSet<PathBuf> {
    let workspace = settings(Path::new("."));
    let inherited: BTreeMap<&str, PathBuf> = workspace
        .iter()
        .filter_map(|setting| setting.strip_prefix("workspace.dependencies."))
        .filter_map(|setting| Some((name_in(setting), path_in(setting, Path::new("."))?)))
        .collect();
    settings(folder)
        .iter()
        .filter_map(|setting| setting.split_once("dependencies."))
        .filter(|(table, _)| *table != "workspace." && !table.ends_with("dev-"))
        .filter_map(|(_, setting)| {
            path_in(setting, folder).or_else(|| inherited.get(name_in(setting)).cloned())
        })
        .collect()
}

/// Returns the length of the comment, literal, word or single character with which `code` begins.
fn token_len(code: &str) -> usize {
    let behind = |from: usize, end: &str| {
        code[from..].find(end).map_or(code.len(), |at| from + at + end.len())
    };
    let word = code.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(code.len());
    let quote = code.len() - code[word..].trim_start_matches('#').len();
    let is_raw = matches!(&code[..word], "r" | "br" | "cr") && code[quote..].starts_with('"');
    match code.as_bytes() {
        _ if is_raw => behind(quote + 1, &format!("\"{}", &code[word..quote])),
        _ if word > 0 => word,
        [b'/', b'/', ..] => behind(2, "\n"),
        [b'/', b'*', ..] => behind(2, "*/"),
        [b'\'', b'\\', ..] => behind(3, "'"),
        [b'\'', ..] if code.chars().nth(2) == Some('\'') => behind(1, "'"),
        bytes @ [b'"', ..] => {
            let mut at = 1;
            while bytes[at] != b'"' {
                at += if bytes[at] == b'\\' { 2 } else { 1 };
            }
            at + 1
        }
        _ => code.chars().next().unwrap().len_utf8(),
    }
}

/// Splits source code into words, literals and single characters, and omits comments.
fn tokens(source: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut code = source.trim_start();
    while !code.is_empty() {
        let (token, rest) = code.split_at(token_len(code));
        if token.starts_with("\"crate::") || token.starts_with("\"super::") {
            // The attributes of serde have their paths in quotes.
            found.extend(tokens(token.trim_matches('"')));
        } else if !token.starts_with("//") && !token.starts_with("/*") {
            found.push(token.to_owned());
        }
        code = rest.trim_start();
    }
    found
}

/// Splits the tokens behind an opening brace into those before and those behind its closing brace.
fn split_block(tokens: &[String]) -> (&[String], &[String]) {
    let mut depth = 1;
    for (at, token) in tokens.iter().enumerate() {
        depth += i32::from(token == "{") - i32::from(token == "}");
        if depth == 0 {
            return (&tokens[..at], &tokens[at + 1..]);
        }
    }
    panic!("a brace is not closed");
}

/// Returns the file of the module `name`, whose parent has its children in `folder`.
fn file_of(name: &str, attributes: &str, folder: &Path, system: &str) -> PathBuf {
    let openings = ["#[path=\"".to_owned(), format!("#[cfg_attr({system},path=\"")];
    if let Some((_, rest)) = openings.iter().find_map(|opening| attributes.split_once(opening)) {
        return folder.join(rest.split('"').next().unwrap());
    }
    let file = folder.join(name).with_extension("rs");
    if root().join(&file).exists() { file } else { folder.join(name).join("mod.rs") }
}

/// Returns the module in a file with its descendants, as they are on `system`.
fn load(file: &Path, module: Module, system: &str) -> Modules {
    let has_folder = module.is_empty() || file.ends_with("mod.rs");
    let folder = if has_folder { file.with_file_name("") } else { file.with_extension("") };
    parse(&tokens(&read(file)), &folder, module, system)
}

/// Returns a module with its descendants, except tests. Its children are inline, or in `folder`.
fn parse(mut tokens: &[String], folder: &Path, module: Module, system: &str) -> Modules {
    let mut modules = Modules::new();
    let mut own = Vec::new();
    let is_declaration = |three: &[String]| three[0] == "mod" && matches!(&*three[2], ";" | "{");
    while let Some(at) = tokens.windows(3).position(is_declaration) {
        let before = &tokens[..at];
        let name = &tokens[at + 1];
        let is_inline = tokens[at + 2] == "{";
        let mut body = &[][..];
        tokens = &tokens[at + 3..];
        if is_inline {
            (body, tokens) = split_block(tokens);
        }
        own.extend_from_slice(before);
        let attributes =
            before.rsplit(|token| token == ";" || token == "}").next().unwrap().concat();
        if attributes.contains("#[cfg(test)]") || attributes.contains("#[cfg(all(test,") {
            continue;
        }
        let child = [module.clone(), vec![name.clone()]].concat();
        modules.extend(if is_inline {
            parse(body, &folder.join(name), child, system)
        } else {
            load(&file_of(name, &attributes, folder, system), child, system)
        });
    }
    own.extend_from_slice(tokens);
    modules.insert(module, own);
    modules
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
fn definer(path: &[String], modules: &Modules) -> Option<Module> {
    let len = (0..=path.len()).rfind(|len| modules.contains_key(&path[..*len]))?;
    let module = &path[..len];
    let name = path.get(len);
    let tokens = &modules[module];
    let mut imports = Vec::new();
    for at in (0..tokens.len()).filter(|at| tokens[*at] == "use") {
        paths(tokens, at + 1, module.to_vec(), &mut imports);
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
fn uses(module: &Module, tokens: &[String], modules: &Modules) -> BTreeSet<Module> {
    let mut found = Vec::new();
    let mut at = 0;
    while at < tokens.len() {
        let is_start = at < 2 || tokens[at - 2..at] != [":", ":"];
        at = match tokens[at].as_str() {
            "crate" if is_start => paths(tokens, at, Vec::new(), &mut found),
            "super" if is_start => paths(tokens, at, module.clone(), &mut found),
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
fn circles(modules: &Modules) -> Vec<String> {
    // For each folder, the modules of the folder that each of them uses.
    let mut folders: BTreeMap<Module, BTreeMap<String, BTreeSet<String>>> = BTreeMap::new();
    for (module, tokens) in modules {
        for used in uses(module, tokens, modules) {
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
fn crates_depend_only_on_those_below_them() {
    let layer = |folder: &Path| {
        LAYERS.iter().position(|row| row.iter().any(|listed| folder == Path::new(listed)))
    };
    let mut wrong = Vec::new();
    for folder in product() {
        let own = layer(&folder).unwrap_or_else(|| panic!("{folder:?} needs a place in LAYERS"));
        for used in dependencies(&folder) {
            // Benchmarks, examples and tests have no layer.
            if layer(&used).is_none_or(|other| other <= own) {
                wrong.push(format!("{} -> {}", folder.display(), used.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert_eq!(product().len(), LAYERS.concat().len(), "a crate in LAYERS is no member");
    assert!(dependencies(Path::new("cli")).contains(Path::new("jobs")), "manifests are misread");
}

#[test]
fn modules_have_no_circle_of_imports() {
    let mut found = BTreeSet::new();
    for folder in product() {
        let mut files = vec![folder.join("src/lib.rs"), folder.join("src/main.rs")];
        files.retain(|file| root().join(file).exists());
        assert!(!files.is_empty(), "{folder:?} has neither src/lib.rs nor src/main.rs");
        for file in files {
            // Most crates are the same on all systems.
            for modules in BTreeSet::from(SYSTEMS.map(|system| load(&file, Vec::new(), system))) {
                let named = |circle| format!("{}: {circle}", folder.display());
                found.extend(circles(&modules).into_iter().map(named));
            }
        }
    }
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn inline_modules_count_and_tests_and_literals_do_not() {
    let circles_with = |code: &str| {
        let source = format!("mod a {{ use crate::b::B; }} pub mod b {{ {code} }}");
        circles(&parse(&tokens(&source), Path::new("."), Vec::new(), "unix"))
    };
    let harmless = r##"
        fn f<'a>() { ('}', '"', '\'', "\" } crate::a::A", r#"" }\"#); /* } */ } // crate::a::A
        #[cfg(test)] mod tests { use crate::a::A; }
    "##;
    assert_eq!(circles_with(harmless), Vec::<String>::new());
    assert_eq!(circles_with(&format!("{harmless} use super::a::A;")), ["a -> b"]);
    assert_eq!(circles_with(r#"#[serde(with = "crate::a")] struct B;"#), ["a -> b"]);
}

#[test]
fn a_circle_of_imports_is_found() {
    let module = |path: &str, source: &str| {
        let path: Module =
            path.split("::").filter(|name| !name.is_empty()).map(Into::into).collect();
        (path, tokens(source))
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
    modules.extend([module("d", "fn f(x: crate::a::c::X) {}")]);
    assert_eq!(circles(&modules), ["a -> b -> d"]);
    modules.extend([module("d", "use crate::A;")]);
    assert_eq!(circles(&modules), ["a -> b -> d"], "the root only passes `A` on");
}
