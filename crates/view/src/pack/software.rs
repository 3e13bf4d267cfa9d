//! Search for the software that the commands of a detached job are likely to need: their files and libraries, their
//! environments, and their packages. A file that it overlooks costs time, and no result: the chunk then waits for its author.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use essaim_os::file::{Attributes, Form};

use super::packages::{DATABASE, Packages, Plain};
use crate::elf::{Needs, SYSTEM_LIBRARIES, behind_origin};
use crate::journal::JournaledRun;
use crate::places::{self, Trail};
use crate::scope::Judge;
use crate::survey::{Survey, needed_by, prefix_of};

/// Files that the loader, the C library and OpenSSL read for any program.
const BASE: [&str; 13] = [
    "/etc/ld.so.cache",
    "/etc/ld.so.preload",
    "/etc/localtime",
    "/etc/timezone",
    "/etc/os-release",
    "/etc/services",
    "/etc/protocols",
    "/etc/selinux/config",
    "/etc/ssl/certs/ca-certificates.crt",
    "/usr/lib/locale",
    "/usr/lib/ssl",
    "/usr/share/locale/locale.alias",
    "/usr/share/zoneinfo",
];
/// Folders with a folder of translations for each language.
const TRANSLATIONS: [&str; 2] = ["/usr/share/locale", "/usr/share/locale-langpack"];
/// Folders in which a command may have a folder with its name, as `python3.11` and `git-core` are.
const SHELVES: [&str; 9] = [
    "/etc",
    "/usr/libexec",
    "/usr/share",
    "/usr/local/lib",
    "/usr/local/lib64",
    "/usr/local/libexec",
    "/usr/local/share",
    "~/.local/lib",
    "~",
];
/// Folders of packages that are for people, or for other languages. Only the attributes of their files travel.
const UNREAD: [&str; 9] =
    ["doc", "man", "info", "locale", "lintian", "bug", "icons", "bash-completion", "doc-base"];
/// Folders of a prefix with downloads, or with other environments.
const PILES: [&str; 6] = ["pkgs", "envs", "registry", "git", "pkg", ".git"];
/// Packages, each with the folders to which other packages and the user add.
const ADD_ONS: [(&str, &[&str]); 6] = [
    ("binutils", &["/usr/lib/bfd-plugins"]),
    ("libc6-dev", &["/usr/include", "/usr/local/include"]),
    ("r-base-core", &["/usr/lib/R", "/usr/local/lib/R", "/etc/R", "~/R"]),
    ("ghostscript", &["/var/lib/ghostscript", "/etc/papersize"]),
    ("tex-common", &["/var/lib/texmf", "/usr/share/texmf", "/usr/share/texlive", "~/texmf"]),
    (
        "libfontconfig1",
        &[
            "/etc/fonts",
            "/usr/share/fonts",
            "/usr/local/share/fonts",
            "/var/cache/fontconfig",
            "~/.cache/fontconfig",
            "~/.config/fontconfig",
            "~/.fontconfig",
            "~/.fonts",
            "~/.local/share/fonts",
        ],
    ),
];
/// Small folders of the user's that programs read at their start.
const SETTINGS: [&str; 2] = ["~/.config/matplotlib", "~/.cache/matplotlib"];
/// Variables with the folders or files in which interpreters find further modules.
const MODULES: [&str; 6] =
    ["PYTHONPATH", "R_LIBS", "R_LIBS_USER", "PERL5LIB", "NODE_PATH", "CLASSPATH"];
/// Extensions of the scripts that need no `#!`, beside those for a shell.
const SCRIPTS: [&str; 6] = ["py", "R", "pl", "rb", "js", "jl"];
/// Files that `make` reads by default.
const MAKEFILES: [&str; 3] = ["GNUmakefile", "makefile", "Makefile"];
/// Commands of the built-in rules of `make`, each with the endings of the words that call for it.
const BUILT_IN: [(&str, &[&str]); 2] = [("cc", &["CC", ".o"]), ("g++", &["CXX", ".cc", ".cpp"])];
/// Number of the first bytes of a script in which commands are searched.
const SCRIPT_BYTES: u64 = 256 << 10;
/// Maximum length of the data files that a snapshot has only because earlier commands have used them. Those commands may have
/// asked for no more than their attributes.
const USED_DATA_BYTES: u64 = 1 << 30;

/// Paths that a snapshot should have, as far as its run may see them. None leads through a link.
#[derive(Debug, Default)]
pub(super) struct Needed {
    pub(super) files: BTreeSet<PathBuf>,
    /// Folders in which programs look for something.
    pub(super) folders: BTreeSet<PathBuf>,
    /// Scripts outside the system that have been searched for commands.
    pub(super) scripts: Vec<PathBuf>,
}

struct Search<'a> {
    survey: &'a Survey,
    home: &'a Path,
    judge: Judge<'a>,
    needed: Needed,
    /// First command with each name in the folders of `PATH`.
    commands: HashMap<OsString, PathBuf>,
    /// Words that have been tried, and the folders that have been taken whole.
    words: HashSet<String>,
    trees: HashSet<PathBuf>,
    plain: Plain,
    /// Files on the ways to the commands that may need more than their libraries.
    programs: BTreeSet<PathBuf>,
    /// Files whose libraries have not been found yet.
    unread: Vec<PathBuf>,
    /// Paths at which libraries have been looked for, and the libraries whose packages have not been taken yet.
    tried: HashSet<PathBuf>,
    libraries: Vec<PathBuf>,
}

fn is_shell(word: &str) -> bool {
    ["sh", "bash", "dash", "ksh", "zsh", "source", "."]
        .contains(&word.rsplit('/').next().unwrap_or(word))
}

/// True if a file may be machine code, to judge by its name and its permissions.
fn may_be_code(path: &Path, found: Attributes) -> bool {
    found.mode & 0o111 != 0
        || path.file_name().is_some_and(|name| name.to_string_lossy().contains(".so"))
}

/// True if a path leads to an executable file.
fn is_command(path: &Path) -> bool {
    path.metadata().is_ok_and(|about| about.is_file() && essaim_os::file::is_executable(&about))
}

/// Returns `gnutls` for `libgnutls.so.30`.
fn name_of_library(file: &Path) -> Option<&str> {
    let (name, _) = file.file_name()?.to_str()?.strip_prefix("lib")?.split_once(".so")?;
    Some(name).filter(|name| name.starts_with(char::is_alphanumeric))
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

impl Needed {
    /// Searches for the needs of the words of a `survey`, of further `lines`, and of the user's `own` files. Adds the paths that
    /// earlier commands have `used`.
    pub(super) fn of<'a>(
        run: &JournaledRun,
        survey: &Survey,
        lines: &[&str],
        used: &BTreeSet<PathBuf>,
        own: impl Iterator<Item = (&'a Path, Attributes)>,
    ) -> Needed {
        let own = own.filter(|(path, found)| may_be_code(path, *found));
        let mut search = Search {
            survey,
            home: &run.scope.home,
            judge: Judge::new(&run.scope),
            needed: Needed::default(),
            commands: HashMap::new(),
            words: HashSet::new(),
            trees: HashSet::new(),
            plain: Plain::of(Path::new(DATABASE)),
            programs: BTreeSet::new(),
            unread: own.map(|(path, _)| path.to_owned()).collect(),
            tried: HashSet::new(),
            libraries: Vec::new(),
        };
        for goal in run.scope.goals() {
            if !run.scope.is_private(goal) {
                search.reach(goal);
            } else if goal.is_file() && !used.contains(goal) {
                search.take(goal);
            }
        }
        search.take_used(used);
        search.take_base();
        let functions = survey
            .variables
            .iter()
            .filter(|(name, _)| name.to_string_lossy().starts_with("BASH_FUNC_"));
        functions.for_each(|(_, body)| search.read_line(&body.to_string_lossy()));
        search.read_line(&survey.words.join(" "));
        lines.iter().for_each(|line| search.read_line(line));
        for named in &survey.software {
            search.take_named(named);
        }
        search.take_programs();
        search.needed
    }
}

impl Search<'_> {
    /// Returns a path in which `~` stands for the home folder.
    fn at(&self, path: &str) -> PathBuf {
        match path.strip_prefix('~') {
            Some(inner) => self.home.join(inner.trim_start_matches('/')),
            None => path.into(),
        }
    }

    /// Notes the folders on the way to a path, and returns that without links.
    fn reach(&mut self, path: &Path) -> Option<PathBuf> {
        let Trail { end, passed } = Trail::of(path)?;
        for folder in passed.iter().chain([&end]).flat_map(|way| way.ancestors().skip(1)) {
            if !self.needed.folders.contains(folder) {
                self.needed.folders.insert(folder.to_owned());
            }
        }
        if end.is_dir() {
            self.needed.folders.insert(end.clone());
        }
        Some(end)
    }

    /// Notes all folders at and below `top`, so that the snapshot knows which files they lack.
    fn reach_all(&mut self, top: &Path) {
        let mut left = vec![top.to_owned()];
        while let Some(folder) = left.pop() {
            left.extend(entries(&folder).filter(|path| !path.is_symlink() && path.is_dir()));
            self.reach(&folder);
        }
    }

    /// Takes the file to which a path leads. Returns its path without links, if there is one.
    fn take(&mut self, path: &Path) -> Option<PathBuf> {
        let file = self.reach(path)?;
        let found = Attributes::at(&file).filter(|found| found.form == Form::File)?;
        self.add(&file, found);
        Some(file)
    }

    fn add(&mut self, file: &Path, found: Attributes) {
        if self.needed.files.insert(file.to_owned()) && may_be_code(file, found) {
            self.unread.push(file.to_owned());
        }
    }

    /// Takes a file, or all in a folder except the [`PILES`]. A link in it brings a file, but no folder.
    fn take_whole(&mut self, top: &Path) {
        self.take(top);
        let Some(top) = self.reach(top) else { return };
        let is_pile = |path: &Path| {
            path.parent() == Some(&top) && PILES.iter().any(|name| path.ends_with(name))
        };
        let mut left = vec![top.clone()];
        while let Some(folder) = left.pop() {
            let can_read = self.judge.folder(&folder).is_some_and(|access| access.can_read());
            if !can_read || !self.trees.insert(folder.clone()) {
                continue;
            }
            for path in entries(&folder).filter(|path| !is_pile(path)) {
                match Attributes::at(&path) {
                    Some(Attributes { form: Form::Folder, .. }) => left.push(path),
                    Some(Attributes { form: Form::Link, .. }) => drop(self.take(&path)),
                    Some(found) => self.add(&path, found),
                    None => {}
                }
            }
            self.needed.folders.insert(folder);
        }
    }

    /// Takes the folders in a `shelf` whose names are a word, perhaps with a version or a further word behind it.
    fn take_namesakes(&mut self, shelf: &Path, word: &str) {
        self.reach(shelf);
        for path in entries(shelf) {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let rest = name.strip_prefix(word);
            if rest.is_some_and(|rest| !rest.starts_with(char::is_alphabetic)) && path.is_dir() {
                self.take_whole(&path);
            }
        }
    }

    /// Takes what any program needs, and finds the commands.
    fn take_base(&mut self) {
        // Most settings that programs look for do not exist.
        self.reach_all(Path::new("/etc"));
        BASE.iter().for_each(|path| self.take_whole(Path::new(path)));
        for folder in SYSTEM_LIBRARIES.iter() {
            self.take(&folder.join("gconv/gconv-modules.cache"));
        }
        let locales =
            ["LANG", "LANGUAGE", "LC_ALL", "LC_MESSAGES"].map(|name| self.survey.variable(name));
        for locale in locales.into_iter().flatten().filter_map(|locales| locales.to_str()) {
            let languages = locale.split(':').filter_map(|locale| locale.split(['_', '.']).next());
            for language in languages.filter(|language| !language.is_empty()) {
                TRANSLATIONS
                    .iter()
                    .for_each(|shelf| self.take_namesakes(Path::new(shelf), language));
            }
        }
        for folder in self.survey.listed("PATH") {
            let folder = self.survey.folder.join(folder);
            self.reach(&folder);
            for file in entries(&folder).filter(|file| is_command(file)) {
                let name = file.file_name().unwrap_or_default().to_owned();
                self.commands.entry(name).or_insert(file);
            }
        }
    }

    /// Takes the commands among the words of a line for a shell. Any word may be one, as behind `timeout` or `xargs`.
    fn read_line(&mut self, line: &str) {
        let mut is_for_shell = false;
        for word in self.survey.words_in(line) {
            self.try_word(&word, is_for_shell);
            is_for_shell = is_shell(&word) || is_for_shell && word.starts_with('-');
        }
    }

    /// Takes the command or the script that a word names. If it `is_for_shell`, any file is a script.
    fn try_word(&mut self, word: &str, is_for_shell: bool) {
        if !self.words.insert(word.to_owned()) && !is_for_shell {
            return;
        }
        if let Some(command) = self.commands.get(&OsString::from(word)).cloned() {
            self.take_command(&command);
        }
        if word == "make" {
            MAKEFILES.iter().for_each(|name| self.read_makefile(&self.survey.folder.join(name)));
        }
        let path = self.survey.folder.join(word);
        let extension = path.extension().unwrap_or_default();
        if !path.is_file() {
            return;
        }
        if word.contains('/') && is_command(&path) {
            self.take_command(&path);
        } else if is_for_shell || extension == "sh" {
            self.read_script(&path, true);
        } else if SCRIPTS.iter().any(|known| extension == *known) {
            self.read_script(&path, false);
        }
    }

    /// Takes what `--with` names: a command, or else a file or a folder.
    fn take_named(&mut self, named: &Path) {
        let path = self.survey.folder.join(named);
        if let Some(command) = self.commands.get(named.as_os_str()).cloned() {
            self.take_command(&command);
        } else if path.is_dir() {
            self.take_prefix(&path);
        } else if is_command(&path) {
            self.take_command(&path);
        } else {
            self.take(&path);
        }
    }

    /// Takes the paths that earlier commands have used. Of the user's data among them, takes at most [`USED_DATA_BYTES`].
    fn take_used(&mut self, used: &BTreeSet<PathBuf>) {
        let mut room = USED_DATA_BYTES;
        for path in used {
            let Some(end) = self.reach(path) else { continue };
            let Some(found) = Attributes::at(&end).filter(|found| found.form == Form::File) else {
                continue;
            };
            let data_bytes = if self.judge.scope.is_private(&end) { found.len } else { 0 };
            if data_bytes <= room {
                room -= data_bytes;
                self.add(&end, found);
            }
        }
    }

    fn take_prefix(&mut self, prefix: &Path) {
        self.take_whole(prefix);
        // A venv of the system's Python names the folder of all the system's commands.
        let further =
            needed_by(prefix, self.home).into_iter().filter(|path| !path.ends_with("bin"));
        further.for_each(|path| self.take_whole(&path));
    }

    fn take_command(&mut self, command: &Path) {
        let Some((file, Trail { passed, .. })) = self.take(command).zip(Trail::of(command)) else {
            return;
        };
        let mut start = [0; 256];
        let len = File::open(&file).and_then(|mut file| file.read(&mut start)).unwrap_or(0);
        let start = String::from_utf8_lossy(&start[..len]);
        let first_line = start.strip_prefix("#!").and_then(|script| script.lines().next());
        let is_in_system = places::is_fixed(&file);
        let links = passed.into_iter().filter(|link| !link.is_dir());
        let way = Vec::from_iter(links.chain([file.clone()]));
        for folder in way.iter().filter_map(|step| step.parent()) {
            let prefix = prefix_of(folder, self.home);
            if prefix != folder && prefix != Path::new("/usr/local") {
                self.take_prefix(&prefix);
            }
        }
        let is_plain = match first_line {
            Some(_) => !is_in_system,
            None => self.plain.has(&file),
        };
        if !is_plain {
            self.programs.extend(way);
        }
        if let Some(line) = first_line {
            line.split_whitespace().for_each(|word| self.try_word(word, false));
            // The package of a system's script says what that needs.
            if !is_in_system {
                self.read_script(&file, line.split_whitespace().any(is_shell));
            }
        }
    }

    /// Takes a script, and returns its first lines without comments. Returns none if it has been taken, or is no text.
    fn take_script(&mut self, path: &Path) -> Vec<String> {
        let Some(file) = self.take(path).filter(|file| !self.needed.scripts.contains(file)) else {
            return Vec::new();
        };
        let mut bytes = Vec::new();
        let read =
            File::open(&file).and_then(|file| file.take(SCRIPT_BYTES).read_to_end(&mut bytes));
        if read.is_err() || bytes.contains(&0) {
            return Vec::new();
        }
        self.needed.scripts.push(file);
        let text = String::from_utf8_lossy(&bytes);
        text.lines().filter(|line| !line.trim_start().starts_with('#')).map(str::to_owned).collect()
    }

    /// Takes the commands in the recipes and the variables of a makefile, and those of the built-in rules that it uses.
    fn read_makefile(&mut self, path: &Path) {
        for line in self.take_script(path) {
            let line = line.replace(['=', '@', ':'], " ");
            self.read_line(&line);
            let words = self.survey.words_in(&line);
            let is_used = |ending: &&str| words.iter().any(|word| word.ends_with(ending));
            for (command, _) in BUILT_IN.iter().filter(|(_, endings)| endings.iter().any(is_used)) {
                self.try_word(command, false);
            }
        }
    }

    /// Takes the commands in a script. Unless that `is_for_shell`, a command is the first word in quotes.
    fn read_script(&mut self, path: &Path, is_for_shell: bool) {
        for line in &self.take_script(path) {
            if is_for_shell {
                self.read_line(line);
            } else {
                let quoted = line.split(['"', '\'']).skip(1).step_by(2);
                let first_words = quoted.filter_map(|text| text.split_whitespace().next());
                first_words.for_each(|word| self.try_word(word, false));
            }
        }
    }

    /// Takes the libraries of all files. If a command is not plain, also takes the packages, and the folders with its name.
    fn take_programs(&mut self) {
        let programs = std::mem::take(&mut self.programs);
        if programs.is_empty() {
            return self.take_libraries();
        }
        // A program may look for translations in any language: for the locale `C.UTF-8`, Python tries `en_US`.
        TRANSLATIONS.iter().for_each(|shelf| self.reach_all(Path::new(shelf)));
        let mut packages = Packages::of(Path::new(DATABASE));
        let mut listed = packages.take_essential();
        listed.extend(programs.iter().flat_map(|file| packages.take_owner(file, true)));
        let names = programs.iter().filter_map(|file| file.file_name()?.to_str());
        let words = names.map(|name| {
            name.trim_end_matches(|last: char| last.is_ascii_digit() || ".-".contains(last))
        });
        let shelves = Vec::from_iter(
            SHELVES.iter().map(|shelf| self.at(shelf)).chain(SYSTEM_LIBRARIES.clone()),
        );
        for word in BTreeSet::from_iter(words.filter(|word| !word.is_empty())) {
            shelves.iter().for_each(|shelf| self.take_namesakes(shelf, word));
        }
        let modules = MODULES.iter().flat_map(|name| self.survey.listed(name));
        let further = Vec::from_iter(
            modules.filter(|path| path.is_absolute()).chain(SETTINGS.map(|path| self.at(path))),
        );
        further.iter().for_each(|path| self.take_whole(path));
        loop {
            self.take_listed(&listed);
            for (_, paths) in ADD_ONS.iter().filter(|(package, _)| packages.has_taken(package)) {
                paths.iter().for_each(|path| self.take_whole(&self.at(path)));
            }
            self.take_libraries();
            let libraries = std::mem::take(&mut self.libraries);
            for library in &libraries {
                let Some(name) = name_of_library(library) else { continue };
                // These have its settings and its plug-ins, whose packages it does not depend on.
                self.take_whole(&Path::new("/etc").join(name));
                self.take_whole(&library.with_file_name(name));
            }
            listed = libraries.iter().flat_map(|file| packages.take_owner(file, false)).collect();
            if listed.is_empty() && self.unread.is_empty() {
                break;
            }
        }
        self.take_listed(&packages.data_for(&self.needed.files));
    }

    /// Takes the files of packages, except those in the [`UNREAD`] folders.
    fn take_listed(&mut self, files: &[PathBuf]) {
        for file in files {
            if file.strip_prefix("/usr/share").is_ok_and(|inner| places::is_in(inner, &UNREAD)) {
                self.reach(file);
            } else {
                self.take(file);
            }
        }
    }

    /// Takes the loaders and the libraries of the unread files, from each folder in which the loader may look.
    fn take_libraries(&mut self) {
        let of_user = self.survey.listed("LD_LIBRARY_PATH");
        while let Some(file) = self.unread.pop() {
            let Some(needs) = File::open(&file).ok().and_then(|file| Needs::of(&file)) else {
                continue;
            };
            let own = needs.folders.iter().map(|text| match behind_origin(text) {
                Some(inner) => file.with_file_name(inner),
                None => text.into(),
            });
            let folders =
                Vec::from_iter(own.chain(of_user.clone()).chain(SYSTEM_LIBRARIES.clone()));
            let paths = needs
                .libraries
                .iter()
                .flat_map(|name| folders.iter().map(move |folder| folder.join(name)));
            for path in paths.chain(needs.loader.iter().map(PathBuf::from)) {
                let path = self.survey.folder.join(path);
                if self.tried.insert(path.clone())
                    && let Some(library) = self.take(&path)
                {
                    self.libraries.push(library);
                }
            }
        }
    }
}
