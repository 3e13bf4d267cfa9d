//! Kinds of programs, as far as their files and their command lines tell.

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use essaim_base::saved::whole;
use essaim_os::file::AtOffset;
use essaim_view::elf::Needs;

const SHELLS: [&str; 9] = ["sh", "dash", "bash", "zsh", "ksh", "mksh", "tcsh", "fish", "busybox"];
/// Programs whose work is to start others. Any other is known as such once it has done so.
const DRIVERS: [&str; 13] = [
    "make", "gmake", "bmake", "ninja", "samu", "cmake", "ctest", "cargo", "rustup", "go", "xargs",
    "find", "ccache",
];
/// Compilers, whose names may begin with that of a target, as in `arm-none-eabi-gcc`.
const COMPILERS: [&str; 16] = [
    "cc",
    "c++",
    "gcc",
    "g++",
    "clang",
    "clang++",
    "gfortran",
    "flang",
    "gdc",
    "ldc",
    "icx",
    "icpx",
    "ifx",
    "nvcc",
    "rustc",
    "clippy-driver",
];
/// Programs whose speed depends on their script.
const INTERPRETERS: [&str; 14] = [
    "python", "pypy", "perl", "ruby", "node", "php", "lua", "luajit", "tclsh", "java", "julia",
    "R", "gawk", "mawk",
];
/// Parts of the symbols of debuggers, and of programs with the leak check of a sanitizer. Both trace processes themselves.
const TRACING: [&str; 6] =
    ["\0ptrace\0", "libasan.", "liblsan.", "__asan_", "__lsan_", "__hwasan_"];
/// Maximum length of the symbols that are searched, and of a file with further arguments, in bytes.
const SEARCHED_BYTES: u64 = 16 << 20;

/// Kind of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Shell,
    Driver,
    Compiler,
    /// The program works only if no tracer follows it.
    Tracing,
    Other,
}

/// Returns the name of a program without its version, as `gcc` for `/usr/bin/gcc-14`.
fn stem(executable: &Path) -> &str {
    let name = executable.file_name().and_then(OsStr::to_str).unwrap_or_default();
    name.trim_end_matches(|letter: char| letter.is_ascii_digit() || ".-".contains(letter))
}

/// Kinds of the executables of one build.
#[derive(Default)]
pub struct Kinds {
    /// Executables whose symbols have been read, each with its time then, and true if it traces.
    read: HashMap<PathBuf, (Option<SystemTime>, bool)>,
}

impl Kinds {
    pub fn of(&mut self, executable: &Path) -> Kind {
        let stem = stem(executable);
        let is_compiler = |name: &&str| {
            stem.strip_suffix(name).is_some_and(|target| target.is_empty() || target.ends_with('-'))
        };
        if SHELLS.contains(&stem) {
            Kind::Shell
        } else if DRIVERS.contains(&stem) {
            Kind::Driver
        } else if COMPILERS.iter().any(is_compiler) {
            Kind::Compiler
        } else if stem == "essaim" || self.traces(executable) {
            Kind::Tracing
        } else {
            Kind::Other
        }
    }

    fn traces(&mut self, executable: &Path) -> bool {
        // The build may have made the file anew.
        let time = fs::metadata(executable).and_then(|about| about.modified()).ok();
        if let Some((_, traces)) = self.read.get(executable).filter(|(then, _)| *then == time) {
            return *traces;
        }
        let symbols = symbols(executable).unwrap_or_default();
        let traces = TRACING.iter().any(|part| symbols.contains(part));
        self.read.insert(executable.to_owned(), (time, traces));
        traces
    }
}

/// Returns the names of the libraries and of the symbols that the loader sees in an executable.
fn symbols(executable: &Path) -> Option<String> {
    let file = File::open(executable).ok()?;
    let names = Needs::of(&file)?.names;
    let mut bytes = vec![0; (names.end - names.start).min(SEARCHED_BYTES) as usize];
    file.read_exact_at(&mut bytes, names.start).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the word of a command line that names its script, if the program is a shell or an interpreter.
pub fn script<'a>(executable: &Path, words: &'a [OsString]) -> Option<&'a str> {
    let stem = stem(executable);
    let script =
        |word: &'a str| word.strip_prefix("--file=").or((!word.starts_with('-')).then_some(word));
    let mut arguments = words.iter().skip(1).filter_map(|word| word.to_str());
    let has_script = INTERPRETERS.contains(&stem) || SHELLS.contains(&stem);
    has_script.then(|| arguments.find_map(script))?
}

/// Returns the length of the last file that a compiler in a folder is given. Without any, it is only asked about itself.
pub fn source_bytes(words: &[OsString], folder: &Path) -> Option<u64> {
    let bytes = |word: &OsString| match word.as_encoded_bytes() {
        [b'-', ..] => None,
        // These files name the others.
        [b'@', ..] | [.., b'.', b'r', b's'] => Some(0),
        _ => folder
            .join(word)
            .metadata()
            .ok()
            .filter(|about| about.is_file())
            .map(|about| about.len()),
    };
    words.iter().skip(1).rev().find_map(bytes)
}

/// True if a compiler in a folder is to make code for the processor that it runs on, as with `-march=native`.
pub fn names_processor(words: &[OsString], folder: &Path) -> bool {
    let arguments = Vec::from_iter(words.iter().map(|word| word.to_string_lossy()));
    let names = |text: &str| {
        let mut words = text.split(|letter: char| letter.is_whitespace() || "'\"".contains(letter));
        words.any(|word| word == "-xHost" || word.contains("=native"))
    };
    let listed = arguments.iter().filter_map(|word| Some(folder.join(word.strip_prefix('@')?)));
    let mut lists = listed.flat_map(|list| whole::read(list, SEARCHED_BYTES));
    arguments.iter().any(|word| names(word))
        || lists.any(|list| names(&String::from_utf8_lossy(&list)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_tells_the_kind_with_any_target_and_version() {
        let kinds = [
            (Kind::Compiler, "x86_64-linux-gnu-gcc-12 clang++-19 arm-none-eabi-g++ rustc ldc2 cc1"),
            (Kind::Shell, "dash bash ksh93"),
            (Kind::Driver, "make ninja cargo"),
            (Kind::Other, "gcc-ar-12 javacc yacc python3.13 test_make"),
        ];
        for (kind, names) in kinds {
            for name in names.split(' ') {
                assert_eq!(Kinds::default().of(&Path::new("/nowhere").join(name)), kind, "{name}");
            }
        }
    }

    #[test]
    fn only_an_interpreter_has_a_script() {
        for (line, expected) in [
            ("python3.13 -u train.py a", Some("train.py")),
            ("R --no-echo --file=fit.R --args a", Some("fit.R")),
            ("gzip -9 a", None),
        ] {
            let words = Vec::from_iter(line.split(' ').map(OsString::from));
            assert_eq!(script(words[0].as_ref(), &words), expected);
        }
    }
}
