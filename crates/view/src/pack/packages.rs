//! Packages that dpkg has installed on this machine. See `deb-control(5)`.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs;
use std::path::{Path, PathBuf};

use crate::places::is_in;

/// Folder of dpkg's database.
pub(super) const DATABASE: &str = "/var/lib/dpkg";
/// Packages whose commands need nothing beside their libraries.
const PLAIN: [&str; 10] = [
    "bash",
    "coreutils",
    "dash",
    "diffutils",
    "findutils",
    "grep",
    "gzip",
    "hostname",
    "mawk",
    "sed",
];
/// Folders in which packages have their data and their settings.
const DATA: [&str; 2] = ["/usr/share", "/etc"];

#[derive(Debug, Default)]
struct Package {
    /// True if the package has no machine code.
    is_portable: bool,
    /// Names of the packages that it depends on, with all alternatives.
    depends: Vec<String>,
    recommends: Vec<String>,
    files: Vec<PathBuf>,
}

/// Database, with the packages that have been taken from it. A machine without dpkg has none.
#[derive(Debug, Default)]
pub(super) struct Packages {
    all: HashMap<String, Package>,
    /// Packages that stand for a virtual one.
    providers: HashMap<String, Vec<String>>,
    /// Package of each path, by its [`key`].
    owners: HashMap<PathBuf, String>,
    /// Packages that all others may need without saying so.
    essential: Vec<String>,
    taken: HashSet<String>,
}

/// Returns a path without a leading `/usr`. A package may list `/bin/ls` where `/bin` is a link to `/usr/bin`.
fn key(path: &Path) -> &Path {
    path.strip_prefix("/usr").or_else(|_| path.strip_prefix("/")).unwrap_or(path)
}

/// Returns the paths in the list of a package.
fn listed(database: &Path, package: &str) -> Option<Vec<PathBuf>> {
    let list = fs::read(database.join(format!("info/{package}.list"))).ok()?;
    Some(String::from_utf8_lossy(&list).lines().map(PathBuf::from).collect())
}

/// Returns the names in a field such as `libc6 (>= 2.34), awk | perl:any`.
fn names_in(field: &str) -> Vec<String> {
    let names = field.split([',', '|']).filter_map(|item| item.trim().split([' ', ':']).next());
    names.filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// Files of the [`PLAIN`] packages.
#[derive(Debug)]
pub(super) struct Plain(HashSet<PathBuf>);

impl Plain {
    pub(super) fn of(database: &Path) -> Plain {
        let files = PLAIN.iter().filter_map(|package| listed(database, package)).flatten();
        Plain(files.map(|file| key(&file).to_owned()).collect())
    }

    pub(super) fn has(&self, file: &Path) -> bool {
        self.0.contains(key(file))
    }
}

impl Packages {
    pub(super) fn of(database: &Path) -> Packages {
        let mut packages = Packages::default();
        let status = fs::read(database.join("status")).unwrap_or_default();
        for stanza in String::from_utf8_lossy(&status).split("\n\n") {
            let fields: HashMap<&str, &str> =
                stanza.lines().filter_map(|line| line.split_once(": ")).collect();
            let field = |name| fields.get(name).copied().unwrap_or_default();
            if !field("Status").ends_with(" installed") {
                continue;
            }
            let name = field("Package");
            let files = listed(database, name)
                .or_else(|| listed(database, &format!("{name}:{}", field("Architecture"))))
                .unwrap_or_default();
            packages.owners.extend(files.iter().map(|file| (key(file).to_owned(), name.into())));
            for provided in names_in(field("Provides")) {
                packages.providers.entry(provided).or_default().push(name.into());
            }
            if field("Essential") == "yes" {
                packages.essential.push(name.into());
            }
            let package = packages.all.entry(name.into()).or_default();
            package.depends.extend(names_in(field("Pre-Depends")));
            package.depends.extend(names_in(field("Depends")));
            package.recommends.extend(names_in(field("Recommends")));
            package.is_portable = field("Architecture") == "all";
            package.files.extend(files);
        }
        packages
    }

    /// True if a package has been taken.
    pub(super) fn has_taken(&self, package: &str) -> bool {
        self.taken.contains(package)
    }

    /// Takes the essential packages. Returns the paths of those that were not taken before.
    pub(super) fn take_essential(&mut self) -> Vec<PathBuf> {
        self.take(self.essential.clone())
    }

    /// Does the same for the package of a file. If that `is_command`, what the package recommends is taken, too.
    pub(super) fn take_owner(&mut self, file: &Path, is_command: bool) -> Vec<PathBuf> {
        let Some(owner) = self.owners.get(key(file)) else { return Vec::new() };
        let mut wanted = vec![owner.clone()];
        if is_command {
            wanted.extend(self.all.get(owner).into_iter().flat_map(|own| own.recommends.clone()));
        }
        self.take(wanted)
    }

    /// Returns the [`DATA`] for some files whose packages have not been taken, as for the modules of an interpreter: that of
    /// these packages, and of the portable ones that they depend on. Whole packages would bring compilers, and their headers.
    pub(super) fn data_for(&self, files: &BTreeSet<PathBuf>) -> Vec<PathBuf> {
        let mut found: HashSet<&String> =
            files.iter().filter_map(|file| self.owners.get(key(file))).collect();
        let mut left = Vec::from_iter(found.iter().copied());
        let is_portable = |name: &&String| self.all.get(*name).is_some_and(|it| it.is_portable);
        let mut data = Vec::new();
        while let Some(name) = left.pop() {
            let Some(package) = self.all.get(name).filter(|_| !self.has_taken(name)) else {
                continue;
            };
            data.extend(package.files.iter().filter(|file| is_in(file, &DATA)).cloned());
            let needed = package.depends.iter().filter(is_portable);
            left.extend(needed.filter(|name| found.insert(name)));
        }
        data
    }

    /// Takes some packages with all that they depend on.
    fn take(&mut self, mut left: Vec<String>) -> Vec<PathBuf> {
        let mut files = Vec::new();
        while let Some(name) = left.pop() {
            match self.all.get(&name) {
                _ if self.taken.contains(&name) => continue,
                Some(package) => {
                    files.extend_from_slice(&package.files);
                    left.extend_from_slice(&package.depends);
                }
                None => left.extend(self.providers.get(&name).into_iter().flatten().cloned()),
            }
            self.taken.insert(name);
        }
        files
    }
}

#[cfg(all(test, unix))]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::*;

    const STATUS: &str = "\
Package: base\nStatus: install ok installed\nEssential: yes\nPre-Depends: awk\n\n\
Package: mawk\nStatus: install ok installed\nProvides: awk\n\n\
Package: draw\nStatus: install ok installed\nDepends: libdraw (>= 2), gone | lang:any\nRecommends: fonts\n\
Description: draws\n Depends: other\n\n\
Package: libdraw\nStatus: install ok installed\nArchitecture: amd64\nDepends: draw\nRecommends: other\n\n\
Package: gone\nStatus: deinstall ok config-files\n\n\
Package: lang\nStatus: install ok installed\n\n\
Package: fonts\nStatus: install ok installed\n\n\
Package: other\nStatus: install ok installed\n";

    fn database() -> tempfile::TempDir {
        let database = tempfile::tempdir().unwrap();
        fs::create_dir(database.path().join("info")).unwrap();
        fs::write(database.path().join("status"), STATUS).unwrap();
        for name in ["base", "mawk", "draw", "libdraw:amd64", "gone", "lang", "fonts", "other"] {
            let list = database.path().join(format!("info/{name}.list"));
            fs::write(list, format!("/bin/{name}\n")).unwrap();
        }
        database
    }

    fn names(files: Vec<PathBuf>) -> String {
        let mut names = Vec::from_iter(files.iter().map(|file| file.display().to_string()));
        names.sort_unstable();
        names.join(" ").replace("/bin/", "")
    }

    #[test]
    fn a_module_brings_the_data_of_its_package_and_of_portable_ones() {
        let database = tempfile::tempdir().unwrap();
        fs::create_dir(database.path().join("info")).unwrap();
        let mut status = String::new();
        for (name, fields) in [
            ("plot", "amd64\nDepends: styles, compiler"),
            ("styles", "all\nDepends: fonts, plot"),
            ("fonts", "all"),
            ("compiler", "amd64\nDepends: headers"),
            ("headers", "all"),
        ] {
            status += &format!(
                "Package: {name}\nStatus: install ok installed\nArchitecture: {fields}\n\n"
            );
            let list = database.path().join(format!("info/{name}.list"));
            fs::write(list, format!("/bin/{name}\n/etc/{name}\n")).unwrap();
        }
        fs::write(database.path().join("status"), status).unwrap();
        let data = Packages::of(database.path()).data_for(&["/bin/plot".into()].into());
        assert_eq!(names(data), "/etc/fonts /etc/plot /etc/styles");
    }

    #[test]
    fn a_command_takes_what_its_package_needs_and_recommends_once() {
        let database = database();
        let mut packages = Packages::of(database.path());
        let command = Path::new("/usr/bin/draw");
        assert_eq!(names(packages.take_owner(command, true)), "draw fonts lang libdraw:amd64");
        assert_eq!(names(packages.take_owner(command, true)), "");
        assert_eq!(names(packages.take_essential()), "base mawk");
        let plain = Plain::of(database.path());
        assert!(plain.has(Path::new("/usr/bin/mawk")) && !plain.has(command));
    }
}
