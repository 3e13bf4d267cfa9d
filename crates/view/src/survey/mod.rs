//! Beginning of a run on the author's machine: finds its project, its software, and the paths that its command names.

mod git;
mod software;
mod variables;
mod words;

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::{env, io};

use essaim_jobs::{BlobId, encode};
use essaim_os::file::umask;
use essaim_os::place::{self, Kind};

use crate::journal::{self, Journal, JournaledRun, Record};
use crate::places::{self, Trail, is_too_wide};
use crate::scope::{Grant, Role};
use crate::secrets::is_secret_file;
use crate::wire::{RawPath, Setting};

pub(crate) use self::software::{interpreter, needed_by, prefix_of};
pub use self::variables::job_server_files;
pub(crate) use self::words::paths_in;

/// Files that lie at the top of a project.
const MARKS: [&str; 8] = [
    "configure",
    "CMakeLists.txt",
    "meson.build",
    "pyproject.toml",
    "setup.py",
    "Cargo.toml",
    "go.mod",
    "package.json",
];

/// Command of a run, and its surroundings.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// Working folder, without links.
    pub folder: PathBuf,
    /// Folder in which the user has given a command that has started this one. The project is the one around it.
    pub origin: Option<PathBuf>,
    /// Environment variables of the command.
    pub variables: Vec<(std::ffi::OsString, std::ffi::OsString)>,
    /// Program and arguments, as far as all chunks share them.
    pub words: Vec<String>,
    /// Paths of the option `--serve`.
    pub served: Vec<PathBuf>,
    /// Files and folders that other options name. Any number of them is served in the same way.
    pub named: Vec<PathBuf>,
    /// Further folders with software.
    pub software: Vec<PathBuf>,
    /// Further paths that the run may read, and that no host keeps.
    pub private: Vec<PathBuf>,
    /// True if the run gets no project, but only the paths above, its program and the software.
    pub is_narrowed: bool,
    /// True if only other machines run the chunks.
    pub is_elsewhere: bool,
}

/// Returns the grants that let a run reach a path, and give it a role.
fn grants(path: &Path, role: Role) -> Vec<Grant> {
    let Some(Trail { end, passed }) = Trail::of(path) else { return Vec::new() };
    let passed =
        passed.iter().filter(|_| role != Role::Secret).map(|link| (link.into(), Role::Passage));
    passed.chain([((&end).into(), role)]).collect()
}

impl Survey {
    /// Describes a command that runs in the working folder of this process, with its variables.
    pub fn of_this_process(words: Vec<String>) -> io::Result<Survey> {
        let folder = env::current_dir()?.canonicalize()?;
        Ok(Survey { folder, variables: env::vars_os().collect(), words, ..Survey::default() })
    }

    pub(crate) fn variable(&self, name: &str) -> Option<&OsStr> {
        self.variables.iter().rfind(|(other, _)| other == name).map(|(_, value)| &**value)
    }

    /// Returns the paths in a variable such as `PATH`.
    pub(crate) fn listed(&self, name: &str) -> Vec<PathBuf> {
        self.variable(name).into_iter().flat_map(env::split_paths).collect()
    }

    /// Returns the words in a line for a shell, with the values of its variables.
    pub(crate) fn words_in(&self, line: &str) -> Vec<String> {
        let is_separator = |letter: char| letter.is_whitespace() || "'\"`|;&()".contains(letter);
        let line = words::with_variables(&line.replace("~/", "$HOME/"), |name| self.variable(name));
        line.split(is_separator).filter(|word| !word.is_empty()).map(str::to_owned).collect()
    }

    /// Returns the git work tree around the working folder, or else the nearest folder with a mark, or else the working folder.
    /// None of them may be too wide.
    pub fn project(&self, home: &Path) -> Option<&Path> {
        let folder = self.origin.as_ref().unwrap_or(&self.folder);
        let folders = folder.ancestors().take_while(|folder| !is_too_wide(folder, home));
        let nearest_with = |names: &[&str]| {
            folders.clone().find(|folder| names.iter().any(|name| folder.join(name).exists()))
        };
        nearest_with(&[".git"]).or_else(|| nearest_with(&MARKS)).or(folders.clone().next())
    }

    /// Returns the user's home folder, as it is typed and without links.
    pub fn home(&self) -> (PathBuf, PathBuf) {
        let typed = self.variable("HOME").map(PathBuf::from).filter(|home| home.is_absolute());
        let typed = typed.or_else(env::home_dir).unwrap_or("/nonexistent".into());
        let real = Trail::of(&typed).map_or(typed.clone(), |trail| trail.end);
        (typed, real)
    }

    /// Begins the journal of the run `id` in the home folder `of_essaim`.
    pub fn begin(&self, of_essaim: &Path, id: BlobId) -> io::Result<JournaledRun> {
        let (typed_home, home) = self.home();
        let project = self.project(&home).filter(|_| !self.is_narrowed);
        let mut all = grants(&typed_home, Role::Passage);
        all.extend(grants(&self.folder, Role::Passage));
        all.extend(project.map(|project| (project.into(), Role::Project)));
        let served =
            self.served.iter().flat_map(|path| grants(&self.folder.join(path), Role::Served));
        all.extend(served);
        // A host must not put its own files in the place of a project of which it gets only some.
        let served = all.iter().filter(|(_, role)| *role == Role::Served);
        let served = served.map(|(path, _)| path.clone());
        let own = self.project(&home).map(RawPath::from).into_iter().chain(served).collect();
        let typed_folder = self.variable("PWD").map(Path::new);
        let typed_folder = typed_folder.filter(|typed| {
            typed.is_absolute() && typed.canonicalize().is_ok_and(|real| real == self.folder)
        });
        all.extend(typed_folder.into_iter().flat_map(|typed| grants(typed, Role::Passage)));
        let kinds = [Kind::Data, Kind::Cache, Kind::Settings, Kind::Runtime];
        let secrets =
            kinds.into_iter().filter_map(place::of).chain([std::path::absolute(of_essaim)?]);
        all.extend(secrets.flat_map(|folder| grants(&folder, Role::Secret)));
        all.extend(software::of(self, &home));
        let of_git = git::needed(self, &home, project);
        all.extend(of_git.iter().flat_map(|path| grants(path, Role::Private)));
        let private = self.private.iter().flat_map(|path| grants(path, Role::Private));
        all.extend(
            private.filter(|(path, role)| *role == Role::Passage || !is_too_wide(path, &home)),
        );
        let setting = Setting {
            folder: (&self.folder).into(),
            home: (&home).into(),
            user: variables::user(self, &home),
            umask: umask(),
            variables: variables::of(self, typed_folder.unwrap_or(&self.folder)),
            own,
        };
        let mut records = vec![
            Record::Begun(Box::new(setting), self.kind()),
            Record::Granted(all),
            Record::Secrets(variables::secrets(self)),
            Record::Local(variables::local(self)),
        ];
        if self.is_narrowed {
            records.push(Record::Narrowed);
        }
        Journal::of_run(of_essaim, id).append(&records)?;
        // One in 64 runs pays for a look at the whole folder.
        if id.0[0] < 4 {
            journal::sweep(of_essaim);
        }
        let mut run = JournaledRun::open(of_essaim, id).ok_or(io::ErrorKind::InvalidData)?;
        run.serve(self.named.iter().map(PathBuf::as_path))?;
        if self.is_narrowed {
            let program = self.words.first().filter(|program| program.contains('/')).map(Path::new);
            let is_software = |program: &&Path| {
                Trail::of(&self.folder.join(program))
                    .is_some_and(|trail| run.scope.is_software(&trail.end))
            };
            let program = program.filter(|program| !is_software(program));
            run.serve(program)?;
        } else {
            run.name(self.words.iter().map(String::as_str))?;
        }
        Ok(run)
    }

    /// Returns a hash of all that a run gets beside its files. It is the same in another terminal.
    pub fn surroundings(&self) -> BlobId {
        let mut variables = variables::of(self, &self.folder);
        variables.retain(|(name, _)| !variables::is_of_terminal(name.0.as_encoded_bytes()));
        variables.sort_by(|(one, _), (other, _)| one.0.cmp(&other.0));
        let paths = [&self.served, &self.named, &self.software]
            .map(|paths| Vec::from_iter(paths.iter().map(|path| path.as_os_str())));
        BlobId::of(&encode(&(variables, umask(), &self.words, paths, self.is_narrowed)))
    }

    /// Returns a key that commands have in common if they are likely to need the same software.
    fn kind(&self) -> BlobId {
        let words = Vec::from_iter(self.words.iter().map(String::as_str));
        BlobId::of(&encode(&(
            Vec::from_iter(commands_of(&words)),
            self.variable("PATH").map(OsStr::as_encoded_bytes),
        )))
    }
}

/// Returns the project around the working folder of this process, or else that folder.
pub fn project_here() -> PathBuf {
    let survey = Survey::of_this_process(Vec::new()).unwrap_or_default();
    survey.project(&survey.home().1).unwrap_or(&survey.folder).to_owned()
}

/// Returns the program among the words of a command, and if that is a shell, the first word of its script.
pub(crate) fn commands_of<'a>(words: &[&'a str]) -> impl Iterator<Item = &'a str> {
    let script = words.windows(2).find(|pair| pair[0].starts_with('-') && pair[0].ends_with('c'));
    let first = match (words.first(), script) {
        (Some(program), Some(pair)) if program.ends_with("sh") => pair[1].split_whitespace().next(),
        _ => None,
    };
    words.first().copied().into_iter().chain(first)
}

/// Returns a hash of the folders and the variables of a setting, beside those of its terminal.
fn hash_of(Setting { folder, umask, mut variables, own, .. }: Setting) -> BlobId {
    variables.retain(|(name, _)| !variables::is_of_terminal(name.0.as_encoded_bytes()));
    variables.sort_by(|(one, _), (other, _)| one.0.cmp(&other.0));
    BlobId::of(&encode(&(folder, umask, variables, own)))
}

/// True if two runs of a home have the same folders and variables, beside their secrets and those of their terminals.
pub fn are_alike(home: &Path, runs: [BlobId; 2]) -> bool {
    let [one, other] = runs.map(|id| Some(hash_of(JournaledRun::open(home, id)?.setting)));
    one.is_some() && one == other
}

/// Returns a hash that the runs of a home share if they [are alike](are_alike), and have the same secrets.
pub fn likeness(home: &Path, id: BlobId) -> Option<BlobId> {
    let JournaledRun { mut setting, secrets, .. } = JournaledRun::open(home, id)?;
    setting.variables.extend(secrets);
    Some(hash_of(setting))
}

impl JournaledRun {
    /// Lets the run read and change exactly some paths, which may begin at its working folder.  Those of the system stay as they are.
    pub fn serve<'a>(&mut self, paths: impl IntoIterator<Item = &'a Path>) -> io::Result<()> {
        let mut all = Vec::new();
        for path in paths {
            let mut own = grants(&self.setting.folder.join(path), Role::Served);
            own.pop_if(|(end, _)| places::is_fixed(end));
            all.extend(own);
        }
        if all.is_empty() { Ok(()) } else { self.add(Record::Granted(all)) }
    }

    /// Lets the run read and change the paths among the words of a command.
    pub fn name<'a>(&mut self, words: impl Iterator<Item = &'a str>) -> io::Result<()> {
        let mut all = Vec::new();
        for path in words.flat_map(|word| words::paths_in(word, &self.setting)) {
            all.extend(self.naming_secret(&path));
            all.extend(words::with_matches(path).iter().flat_map(|path| self.naming(path)));
        }
        all.sort_unstable_by(|one, other| (&one.0, one.1 as u8).cmp(&(&other.0, other.1 as u8)));
        all.dedup();
        if all.is_empty() { Ok(()) } else { self.add(Record::Granted(all)) }
    }

    /// Returns the grants for a secret file that a command spells out. The hidden entries of the home folder need `--serve`.
    fn naming_secret(&self, path: &Path) -> Vec<Grant> {
        if !path.file_name().is_some_and(is_secret_file) || !path.is_file() {
            return Vec::new();
        }
        let all = grants(path, Role::Served);
        let is_own = |(end, _): &Grant| {
            self.scope.is_in_project(end) || self.naming(path).iter().any(|(named, _)| named == end)
        };
        if all.last().is_some_and(is_own) { all } else { Vec::new() }
    }

    /// Returns the grants for a path that a command names. A word such as `/` may mean something else.
    fn naming(&self, path: &Path) -> Vec<Grant> {
        let scope = &self.scope;
        let is_at_hand = path.parent() == Some(&self.setting.folder) && path.file_name().is_some();
        if is_at_hand && scope.is_in_project(path) && !path.is_symlink() {
            return Vec::new();
        }
        let mut all = grants(path, Role::Named);
        let Some((end, _)) = all.last() else { return all };
        let is_needless =
            scope.is_in_project(end) || scope.is_software(end) || places::is_fixed(end);
        let is_new_at_root = end.ancestors().find(|above| above.exists()) == Some(Path::new("/"));
        if is_new_at_root || places::is_hidden_in(end, &scope.home) && !is_needless {
            return Vec::new();
        } else if is_needless || is_too_wide(end, &scope.home) {
            all.pop();
        }
        all.retain(|(path, _): &(RawPath, Role)| !scope.is_in_project(path));
        all
    }
}
