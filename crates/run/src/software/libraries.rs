//! Shared libraries that machine code of the system needs. They travel with their loader, so a worker's own do not matter.
//!
//! A library that travels anyway, and that a file finds from its own folder (`$ORIGIN`) on, stays in its place. The
//! others share one folder. The loader searches that before a file's RUNPATH, but after its RPATH. So where the shared
//! folder would hide a file's own library, the RUNPATH of the file becomes an RPATH.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::process::Command;

use essaim_jobs::native::ENVIRONMENT_FOLDER;
use essaim_jobs::software::Kind;
use essaim_service::report::Error;
use essaim_view::elf::{Needs, behind_origin};
use rayon::prelude::*;
use serde::{Deserialize, Serialize};

use super::item::{Content, Item, hash};

/// Beginnings of the names of the libraries that must fit the worker's GPU.
const OF_WORKER: [&str; 2] = ["libcuda.so", "libnvidia-"];
/// Parts of glibc that a program may load later. Those of another version would crash it.
const OF_GLIBC: [&str; 9] = [
    "libdl.so.2",
    "libm.so.6",
    "libpthread.so.0",
    "libresolv.so.2",
    "librt.so.1",
    "libutil.so.1",
    "libnss_dns.so.2",
    "libnss_files.so.2",
    "libgcc_s.so.1",
];
/// Option of the loader that gives a program another name. It came with glibc 2.33.
const NAMING: &str = "--argv0";
/// Number of the files for one run of `ldd`.
const AT_ONCE: usize = 64;

/// Latest answer of `ldd`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Libraries {
    /// Hash of all that the answer depends on.
    question: u64,
    /// Paths of the libraries in the shared folder, by the names under which they are needed.
    found: BTreeMap<String, PathBuf>,
    /// True if the loader has the option [`NAMING`].
    can_name: bool,
    /// Offsets of the tags of the RUNPATHs that become RPATHs, by the paths of their files in the tree.
    runpaths: BTreeMap<String, u64>,
    /// Names of the libraries in the shared folder that are needed at a certain path in the tree, by that path.
    linked: BTreeMap<String, String>,
    /// Libraries that a file gets here and not on a worker, each with the one that it gets instead.
    pub replaced: BTreeMap<PathBuf, PathBuf>,
}

/// File with machine code.
struct Code<'a> {
    /// Path in the tree.
    path: &'a str,
    /// Path here.
    file: &'a Path,
    /// Its needs, with only the paths from its own folder on, and relative to that.
    nearby: Needs,
    /// Names and paths of its libraries, in the order in which they are loaded.
    needed: Vec<(String, PathBuf)>,
}

impl Code<'_> {
    fn of(item: &Item) -> Option<Code<'_>> {
        let Content::File(file, _) = &item.content else { return None };
        let needs = std::fs::File::open(file).ok().and_then(|file| Needs::of(&file));
        let mut nearby = needs.unwrap_or_default();
        for paths in [&mut nearby.folders, &mut nearby.libraries] {
            *paths = paths.iter().filter_map(|path| behind_origin(path)).map(Into::into).collect();
        }
        Some(Code { path: &item.path, file, nearby, needed: Vec::new() })
    }

    /// True if the file has the same path in the tree as here.
    fn is_in_place(&self) -> bool {
        Path::new("/").join(self.path) == self.file
    }

    /// Returns the real paths of the folders that the file searches both here and in the tree.
    fn folders(&self) -> Vec<PathBuf> {
        if !self.is_in_place() {
            return Vec::new();
        }
        let real = |folder: &String| self.file.parent()?.join(folder).canonicalize().ok();
        self.nearby.folders.iter().filter_map(real).collect()
    }
}

/// Asks `ldd` for the libraries that each file needs.
fn find_needed(code: &mut [Code<'_>]) -> std::io::Result<()> {
    // The status is not 0 if a file is a script, or only has the name of a library.
    let files = code.iter().map(|one| one.file);
    let answer = Command::new("ldd").args(files).env_remove("LD_PRELOAD").output()?.stdout;
    // A single file gets no heading.
    let mut nth = 0;
    for line in String::from_utf8_lossy(&answer).lines() {
        if let Some(heading) = line.strip_suffix(':') {
            nth = code.iter().position(|one| one.file == Path::new(heading)).unwrap_or(nth);
        }
        code[nth].needed.extend(library(line));
    }
    Ok(())
}

/// Returns the folders in the user's `LD_LIBRARY_PATH`.
fn folders_of_shell() -> Vec<PathBuf> {
    std::env::var_os("LD_LIBRARY_PATH").iter().flat_map(std::env::split_paths).collect()
}

fn real(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

/// Returns the path in the tree that is `relative` to the folder of the entry at `path`, unless it leaves the tree.
fn beside(path: &str, relative: &str) -> Option<String> {
    let mut names: Vec<&str> = path.split('/').collect();
    names.pop();
    for name in relative.split('/') {
        match name {
            "" | "." => {}
            ".." => _ = names.pop()?,
            _ => names.push(name),
        }
    }
    Some(names.join("/"))
}

/// Returns the name and the path of the library in a line of `ldd`.
fn library(line: &str) -> Option<(String, PathBuf)> {
    let (words, _) = line.strip_prefix('\t')?.rsplit_once(" (0x")?;
    let (name, path) = words.split_once(" => ").unwrap_or((words, words));
    let name = Path::new(name)
        .file_name()?
        .to_str()
        .filter(|name| !OF_WORKER.iter().any(|prefix| name.starts_with(prefix)))?;
    path.starts_with('/').then(|| (name.to_owned(), path.into()))
}

impl Libraries {
    /// Returns the entries that `code` needs beside the folders `sent`. The shared folder is below `own`. The first of
    /// `code` is the program.
    ///
    /// # Errors
    /// Returns an error if `ldd` cannot be run.
    pub fn of(&mut self, code: &[&Item], own: &str, sent: &[String]) -> Result<Vec<Item>, Error> {
        let system =
            Item::file(String::new(), Path::new("/etc/ld.so.cache")).map(|item| item.version);
        let question = hash((
            Vec::from_iter(code.iter().map(|item| (&item.path, item.version))),
            sent,
            system,
            std::env::var_os("LD_LIBRARY_PATH"),
        ));
        if question != self.question {
            self.ask(code, sent).map_err(|error| {
                Error::new(format!("cannot run ldd: {error}"), "install it, or add --no-software")
            })?;
            self.question = question;
        }
        let shared = |(name, file): (&String, &PathBuf)| {
            let path = format!("{own}/lib/{name}");
            let file = real(file);
            if sent.iter().any(|prefix| file.starts_with(prefix)) {
                Some(Item::text(
                    path,
                    Kind::Link,
                    format!("{ENVIRONMENT_FOLDER}{}", file.display()),
                ))
            } else {
                Item::file(path, &file)
            }
        };
        let link = |(path, name): (&String, &String)| {
            Item::text(path.clone(), Kind::Link, format!("{ENVIRONMENT_FOLDER}/{own}/lib/{name}"))
        };
        // The links come last: one may have the path of its own target, and then must not count.
        Ok(self.found.iter().filter_map(shared).chain(self.linked.iter().map(link)).collect())
    }

    /// Notes in an entry if its RUNPATH becomes an RPATH.
    pub fn adapt(&self, item: &mut Item) {
        item.runpath_at = self.runpaths.get(&item.path).copied();
    }

    /// Adds the libraries in another shared folder.
    pub fn include(&mut self, other: &Libraries) {
        self.found.extend(other.found.clone());
    }

    /// [Adapts](Libraries::adapt) the entries of a further folder among those `sent`, whose modules the program may load.
    pub fn adapt_further(&mut self, items: &mut [Item], sent: &[String]) {
        if self.found.is_empty() {
            return;
        }
        let travels =
            |file: &Path| sent.iter().any(|prefix| file.starts_with(prefix)) && file.is_file();
        let of_shell = folders_of_shell();
        let is_chosen = |name: &&String| of_shell.iter().any(|folder| folder.join(name).exists());
        let chosen: Vec<_> = self.found.keys().filter(is_chosen).cloned().collect();
        for item in items.iter_mut().filter(|item| item.is_library()) {
            if let Some(code) = Code::of(item) {
                self.keep_own(&code, &chosen.iter().collect(), &travels);
            }
            self.adapt(item);
        }
    }

    fn ask(&mut self, code: &[&Item], sent: &[String]) -> std::io::Result<()> {
        *self = Libraries::default();
        let mut code: Vec<_> = code.par_iter().filter_map(|item| Code::of(item)).collect();
        code.par_chunks_mut(AT_ONCE).try_for_each(find_needed)?;
        let folders: HashMap<_, _> =
            code.iter().map(|one| (real(one.file), one.folders())).collect();
        let is_sent = |path: &Path| sent.iter().any(|prefix| path.starts_with(prefix));
        let travels = |file: &Path| folders.contains_key(file) || (is_sent(file) && file.is_file());
        // `LD_LIBRARY_PATH` travels if it leads into the software.
        let of_shell = folders_of_shell().into_iter().filter(|folder| is_sent(folder));
        let of_shell: Vec<_> = of_shell.map(|folder| real(&folder)).collect();
        let mut shared = Vec::<BTreeSet<&String>>::new();
        for one in &code {
            let mut searched = [one.folders(), of_shell.clone()].concat();
            let mut names = BTreeSet::new();
            for (name, file) in &one.needed {
                let folder = real(file.parent().unwrap_or(file));
                let is_needed_by_path =
                    one.nearby.libraries.iter().any(|path| one.file.with_file_name(path) == *file);
                let is_found =
                    searched.contains(&folder) || (is_needed_by_path && one.is_in_place());
                if is_found && travels(&folder.join(name)) {
                    searched.extend(folders.get(&real(file)).into_iter().flatten().cloned());
                    continue;
                }
                let given = self.found.entry(name.clone()).or_insert_with(|| file.clone());
                // A process loads one library per name, so those of the program serve all files here, too.
                let is_loaded = shared.first().is_some_and(|of_program| of_program.contains(name));
                if !is_loaded && given != file && real(given) != real(file) {
                    self.replaced.insert(file.clone(), given.clone());
                }
                names.insert(name);
            }
            shared.push(names);
        }
        self.complete_glibc();
        for (one, names) in code.iter().zip(&shared) {
            self.keep_own(one, names, &travels);
            self.link(one);
        }
        Ok(())
    }

    /// Keeps the shared folder from hiding the libraries in a file's RUNPATH, also those that the file opens later.
    /// `shared` has the names of those that it needs from the shared folder.
    fn keep_own(
        &mut self,
        code: &Code<'_>,
        shared: &BTreeSet<&String>,
        travels: &dyn Fn(&Path) -> bool,
    ) {
        let Some(at) = code.nearby.runpath_at else { return };
        let folders = code.folders();
        let mut is_any_hidden = false;
        let mut replaced = Vec::new();
        for (name, other) in &self.found {
            let own = folders.iter().map(|folder| folder.join(name)).find(|own| travels(own));
            let Some(own) = own.filter(|own| real(own) != real(other)) else { continue };
            // Here, too, `LD_LIBRARY_PATH` may hide a library.
            if shared.contains(name) {
                replaced.push((other.clone(), own));
            } else {
                is_any_hidden = true;
            }
        }
        if is_any_hidden {
            self.runpaths.insert(code.path.to_owned(), at);
            self.replaced.extend(replaced);
        }
    }

    /// Notes the paths at which a file needs libraries of the shared folder, such as `$ORIGIN/../lib/libpython3.so`.
    fn link(&mut self, code: &Code<'_>) {
        for relative in &code.nearby.libraries {
            let name = relative.rsplit('/').next().filter(|name| self.found.contains_key(*name));
            self.linked.extend(beside(code.path, relative).zip(name.map(str::to_owned)));
        }
    }

    fn complete_glibc(&mut self) {
        if let Some(glibc) = self.found.get("libc.so.6").cloned() {
            OF_GLIBC.into_iter().for_each(|name| {
                _ = self.found.entry(name.to_owned()).or_insert_with(|| glibc.with_file_name(name));
            });
        }
        let loader = self.loader().and_then(|(_, file)| {
            essaim_base::saved::whole::read(file, essaim_jobs::bounds::BLOB_BYTES).ok()
        });
        self.can_name =
            loader.is_some_and(|bytes| memchr::memmem::find(&bytes, NAMING.as_bytes()).is_some());
    }

    fn loader(&self) -> Option<(&String, &PathBuf)> {
        self.found.iter().find(|(name, _)| name.starts_with("ld-") || name.starts_with("ld64."))
    }

    /// Returns the entry at `path` that starts the program at `real` with the libraries below `own`. `name` is
    /// the word of a shell for the name that the program gets.
    pub fn starter(&self, path: String, real: &str, own: &str, name: &str) -> Item {
        let Some((loader, _)) = self.loader() else {
            return Item::text(path, Kind::Link, format!("{ENVIRONMENT_FOLDER}/{real}"));
        };
        let [loader, folder, real] = [&format!("{own}/lib/{loader}"), &format!("{own}/lib"), real]
            .map(|path| format!("'{ENVIRONMENT_FOLDER}/{}'", path.replace('\'', r"'\''")));
        let name = if self.can_name { format!(" {NAMING} \"{name}\"") } else { String::new() };
        let folders = format!("{folder}\"${{LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}}\"");
        Item::text(
            path,
            Kind::Program,
            format!("#!/bin/sh\nexec {loader} --library-path {folders}{name} {real} \"$@\"\n"),
        )
    }
}
