//! Folders with the user's software, beside those of the system.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::{Survey, grants};
use crate::places::{self, Trail, is_too_wide};
use crate::scope::{Grant, Role};

/// Names of the folders for commands in a prefix.
const COMMANDS: [&str; 5] = ["bin", "sbin", "shims", "condabin", "libexec"];
/// Variables with lists of the folders or files in which programs find their parts.
const SEARCHED: [&str; 24] = [
    "CONDA_PREFIX",
    "CONDA_ENVS_PATH",
    "MAMBA_ROOT_PREFIX",
    "VIRTUAL_ENV",
    "PYTHONPATH",
    "PYTHONHOME",
    "LD_LIBRARY_PATH",
    "LIBRARY_PATH",
    "CPATH",
    "PKG_CONFIG_PATH",
    "R_LIBS",
    "R_LIBS_USER",
    "PERL5LIB",
    "NODE_PATH",
    "CLASSPATH",
    "JAVA_HOME",
    "RUSTUP_HOME",
    "MODULEPATH",
    "MODULESHOME",
    "LMOD_PKG",
    "HF_HUB_CACHE",
    "TORCH_HOME",
    "TESSDATA_PREFIX",
    "NLTK_DATA",
];
/// Variables with the path of a command.
const PROGRAMS: [&str; 2] = ["CONDA_EXE", "MAMBA_EXE"];
/// Software and data for it in the home folder.
const AT_HOME: [&str; 21] = [
    ".local/lib",
    ".local/pipx",
    ".local/share/pipx",
    ".local/share/uv/python",
    ".local/share/uv/tools",
    ".local/share/fonts",
    ".fontconfig",
    ".fonts",
    ".config/fontconfig",
    ".config/matplotlib",
    ".conda/envs",
    ".conda/environments.txt",
    ".npm/_npx",
    ".rustup",
    ".cargo/registry/src",
    ".cargo/git/checkouts",
    ".julia/packages",
    ".texlive",
    "R",
    "nltk_data",
    "texmf",
];
/// Caches of such data, in the user's folder for caches.
const CACHES: [&str; 7] = [
    "huggingface/hub",
    "huggingface/modules",
    "torch",
    "whisper",
    "fontconfig",
    "matplotlib",
    "snakemake",
];

/// Returns the grants for the software that a command may use.
pub(super) fn of(survey: &Survey, home: &Path) -> Vec<Grant> {
    let listed = |name: &str| survey.listed(name);
    let mut path = listed("PATH");
    path.retain(|folder| folder.is_absolute());
    let commands = commands(survey, &path).into_iter().chain(PROGRAMS.into_iter().flat_map(listed));
    let mut ways = path.clone();
    let prefix = |folder: &Path| {
        Some(prefix_of(folder, home)).filter(|prefix| !is_part_of_denied(survey, home, prefix))
    };
    let of_path = |folder: &PathBuf| prefix(folder).unwrap_or_else(|| folder.clone());
    let mut folders: BTreeSet<PathBuf> = path.iter().map(of_path).collect();
    for Trail { end, passed } in commands.filter_map(|command| Trail::of(&command)) {
        let homes = passed.iter().chain([&end]).filter_map(|file| file.parent());
        let homes = homes.filter(|folder| COMMANDS.iter().any(|name| folder.ends_with(name)));
        folders.extend(homes.filter_map(prefix));
        ways.extend(passed);
    }
    folders.extend(SEARCHED.into_iter().flat_map(listed).filter(|folder| folder.is_absolute()));
    let named = Vec::from_iter(survey.software.iter().map(|folder| survey.folder.join(folder)));
    let further: Vec<PathBuf> =
        folders.iter().chain(&named).flat_map(|prefix| needed_by(prefix, home)).collect();
    let caches = survey.variable("XDG_CACHE_HOME").map_or(home.join(".cache"), PathBuf::from);
    let models = survey.variable("HF_HOME").map(|folder| Path::new(folder).join("hub"));
    let data =
        AT_HOME.map(|name| home.join(name)).into_iter().chain(CACHES.map(|name| caches.join(name)));
    folders.extend(data.chain(models).chain(further));
    // `PYTHONPATH` or an editable package may lead to the project itself.
    let has_work =
        |folder: &Path| folder.canonicalize().is_ok_and(|real| survey.folder.starts_with(real));
    folders.retain(|folder| !survey.is_narrowed || !has_work(folder));
    folders.extend(named);
    // A search also passes the folders above one that is missing.
    let existing = ways.iter().filter_map(|way| way.ancestors().find(|above| above.exists()));
    let mut all: Vec<Grant> = existing.flat_map(|way| grants(way, Role::Passage)).collect();
    all.extend(
        folders
            .iter()
            .filter(|folder| folder.exists())
            .flat_map(|folder| grants(folder, Role::Software)),
    );
    // A program's lookup then reaches its own settings, which are learned instead of their folder.
    all.extend(
        [".config", ".local/share"]
            .iter()
            .flat_map(|folder| grants(&home.join(folder), Role::Passage)),
    );
    // In the system's folders, only what every user can read is served.
    all.retain(|(path, role)| {
        *role != Role::Software || !is_too_wide(path, home) && !places::is_fixed(path)
    });
    all
}

/// True if a run is denied its project, and a prefix is only a part of that with a folder `bin`. An environment is no such part.
fn is_part_of_denied(survey: &Survey, home: &Path, prefix: &Path) -> bool {
    let is_part = |real: PathBuf| {
        survey.folder.starts_with(&real)
            || survey.project(home).is_some_and(|top| real.starts_with(top))
                && !real.ancestors().any(is_environment)
    };
    survey.is_narrowed && prefix.canonicalize().is_ok_and(is_part)
}

/// True if a folder is a venv, or an environment of conda or pixi.
fn is_environment(prefix: &Path) -> bool {
    prefix.join("pyvenv.cfg").is_file() || prefix.join("conda-meta").is_dir()
}

/// Returns the files of the commands among the words of a run.
fn commands(survey: &Survey, path: &[PathBuf]) -> Vec<PathBuf> {
    const MOST: usize = 64;
    let words = survey.words.iter().flat_map(|line| survey.words_in(line));
    let words = words.filter(|word| {
        word.starts_with(|first: char| first.is_ascii_alphabetic() || "./".contains(first))
    });
    let file = |word: &str| match word.contains('/') {
        true => Some(survey.folder.join(word)).filter(|file| file.is_file()),
        false => path.iter().map(|folder| folder.join(word)).find(|file| file.is_file()),
    };
    let files: Vec<PathBuf> = words.take(MOST).filter_map(|word| file(&word)).collect();
    let interpreters: Vec<PathBuf> = files.iter().filter_map(|file| interpreter(file)).collect();
    [files, interpreters].concat()
}

/// Returns the interpreter of a script.
pub(crate) fn interpreter(file: &Path) -> Option<PathBuf> {
    let mut start = [0; 256];
    let len = std::io::Read::read(&mut fs::File::open(file).ok()?, &mut start).ok()?;
    let line = String::from_utf8_lossy(start[..len].strip_prefix(b"#!")?).into_owned();
    line.split_whitespace().next().map(PathBuf::from).filter(|path| path.is_absolute())
}

/// Returns the prefix whose commands are in a folder, or else this folder.
pub(crate) fn prefix_of(folder: &Path, home: &Path) -> PathBuf {
    let is_prefix = |above: &&Path| {
        let real = above.canonicalize().unwrap_or_default();
        COMMANDS.iter().any(|name| folder.ends_with(name))
            && !is_too_wide(&real, home)
            && real != home.join(".local")
    };
    folder.parent().filter(is_prefix).unwrap_or(folder).to_owned()
}

/// Returns the folders that an environment of Python needs: the installation of a venv, and the editable packages.
pub(crate) fn needed_by(prefix: &Path, home: &Path) -> Vec<PathBuf> {
    if !is_environment(prefix) {
        return Vec::new();
    }
    let settings = fs::read_to_string(prefix.join("pyvenv.cfg")).unwrap_or_default();
    let base =
        settings.lines().find_map(|line| line.strip_prefix("home")?.trim().strip_prefix('='));
    let base = base.map(|commands| prefix_of(Path::new(commands.trim()), home));
    let entries = |folder: PathBuf| fs::read_dir(folder).into_iter().flatten().flatten();
    let versions = entries(prefix.join("lib"))
        .filter(|entry| entry.file_name().to_string_lossy().starts_with("python"));
    let hooks = versions.flat_map(|version| entries(version.path().join("site-packages"))).filter(
        |entry| {
            let name = entry.file_name().to_string_lossy().into_owned();
            name.ends_with(".pth") || name.starts_with("__editable__") && name.ends_with(".py")
        },
    );
    let texts = hooks.filter_map(|hook| fs::read_to_string(hook.path()).ok());
    let packages = texts.flat_map(|text| {
        let paths =
            text.split(['\n', '\'', '"']).filter(|part| part.starts_with('/')).map(PathBuf::from);
        // The finder of a single module names it without its ending.
        paths.flat_map(|path| [path.with_extension("py"), path]).collect::<Vec<_>>()
    });
    base.into_iter().chain(packages).collect()
}
