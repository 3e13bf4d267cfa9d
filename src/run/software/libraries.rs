//! Shared libraries that machine code of the system needs. They travel with their loader, so a worker's own do not matter.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use essaim_jobs::native::ENVIRONMENT_FOLDER;
use essaim_jobs::software::Kind;
use essaim_service::report::Error;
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
    /// Paths of the libraries, by the names under which they are needed.
    found: BTreeMap<String, PathBuf>,
    /// True if the loader has the option [`NAMING`].
    can_name: bool,
}

/// Returns the name and the path of the library in a line of `ldd`.
fn library(line: &str) -> Option<(String, PathBuf)> {
    let (words, _) = line.strip_prefix('\t')?.rsplit_once(" (0x")?;
    let (name, path) = words.split_once(" => ").unwrap_or((words, words));
    let name = Path::new(name)
        .file_name()?
        .to_str()
        .filter(|name| !OF_WORKER.iter().any(|it| name.starts_with(it)))?;
    path.starts_with('/').then(|| (name.to_owned(), path.into()))
}

impl Libraries {
    /// Returns the libraries that `code` needs outside the folders `sent`, as entries below the folder `own`.
    ///
    /// # Errors
    /// Returns an error if `ldd` cannot be run.
    pub fn of(&mut self, code: &[&Item], own: &str, sent: &[String]) -> Result<Vec<Item>, Error> {
        let system = Item::file(String::new(), Path::new("/etc/ld.so.cache")).map(|it| it.version);
        let question = hash((
            Vec::from_iter(code.iter().map(|it| it.version)),
            system,
            std::env::var_os("LD_LIBRARY_PATH"),
        ));
        if question != self.question {
            self.ask(code, sent).map_err(|it| {
                Error::new(format!("cannot run ldd: {it}"), "install it, or add --no-software")
            })?;
            self.question = question;
        }
        Ok(self
            .found
            .iter()
            .filter_map(|(name, file)| Item::file(format!("{own}/lib/{name}"), file))
            .collect())
    }

    fn ask(&mut self, code: &[&Item], sent: &[String]) -> std::io::Result<()> {
        let files = code.iter().filter_map(|item| {
            if let Content::File(file, _) = &item.content { Some(file) } else { None }
        });
        // The status is not 0 if a file is a script, or only has the name of a library.
        let ldd = |files: &[&PathBuf]| {
            Command::new("ldd").args(files).env_remove("LD_PRELOAD").output().map(|it| it.stdout)
        };
        let answer = Vec::from_iter(files)
            .par_chunks(AT_ONCE)
            .map(ldd)
            .collect::<Result<Vec<_>, _>>()?
            .concat();
        let is_sent = |file: &Path| {
            file.canonicalize().is_ok_and(|real| sent.iter().any(|it| real.starts_with(it)))
        };
        self.found = String::from_utf8_lossy(&answer).lines().rev().filter_map(library).collect();
        self.found.retain(|_, file| !is_sent(file));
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
        Ok(())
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
