//! `--onall` and `--nonall`: one login on each host, which runs all jobs there, with its own files and software.
//!
//! The host reads a script for `sh` from its standard input, and behind it an archive with the files of `--basefile`.
//! That keeps the values of variables out of command lines.

use std::collections::BTreeSet;
use std::env;
use std::ffi::OsStr;
use std::path::{Component, Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

use essaim_base::blob::Blob;
use essaim_os::file::{bytes_of_name, name_of_bytes};

use super::hosts::Host;
use super::jobs::{Job, Visit};
use super::options::{Options, Word, path, shown};
use super::shell::{Dialect, Shell};
use super::template::{Facts, Template};
use crate::fail::{Fail, cannot};

/// Maker of the logins of a command line.
pub struct Visits<'a> {
    pub options: &'a Options,
    pub shell: &'a Shell,
    pub command: &'a Template,
    /// Folder of `--wd`, unless that is `.`.
    pub folder: Option<&'a Template>,
}

/// Job as each host runs it.
struct Turn {
    command: Word,
    folder: Option<PathBuf>,
}

/// File or folder of `--basefile`.
struct BaseFile {
    /// Absolute path on this machine.
    here: PathBuf,
    /// Path on a host. A relative one begins in the folder of the job.
    there: PathBuf,
}

fn quoted(word: &[u8]) -> Word {
    let mut quoted = Vec::new();
    Dialect::Posix.quote(word, &mut quoted);
    quoted
}

/// Returns a path as a word of the script. `~` is the home on the host.
fn place(path: &Path) -> Word {
    match path.strip_prefix("~") {
        Ok(rest) => [b"\"$HOME\"/", &quoted(bytes_of_name(rest.as_os_str()))[..]].concat(),
        Err(_) => quoted(bytes_of_name(Path::new(".").join(path).as_os_str())),
    }
}

/// Appends a line to a script. Each `@` in its `form` stands for the next of the `words`.
fn add_line(script: &mut Word, form: &str, words: &[&[u8]]) {
    let mut words = words.iter();
    for text in form.split('@') {
        script.extend(text.as_bytes());
        script.extend(words.next().copied().unwrap_or_default());
    }
    script.push(b'\n');
}

/// Returns the folder that `--wd .` means on a host: the one at the same place in its home, or at the same path.
fn same_folder() -> Result<PathBuf, Fail> {
    let here = env::current_dir()
        .map_err(|error| cannot("find", Path::new("."), error, "give --wd a path"))?;
    let home = env::home_dir().and_then(|home| home.canonicalize().ok());
    let inner = home.and_then(|home| here.strip_prefix(home).ok());
    Ok(inner.map_or(here.clone(), |inner| Path::new("~").join(inner)))
}

impl BaseFile {
    fn new(word: &[u8], cleans_up: bool) -> Result<BaseFile, Fail> {
        let typed = path(word);
        let unread = |error| cannot("read", &typed, error, "check the name after --basefile");
        let is_folder = typed.metadata().map_err(unread)?.is_dir();
        // As for rsync, the path on the host begins behind `/./`.
        let mark = word.windows(3).position(|three| three == b"/./");
        let there = path(&word[mark.map_or(0, |at| at + 3)..]);
        let there: PathBuf = there.components().filter(|part| *part != Component::CurDir).collect();
        let (Some(name), false) = (there.file_name(), there.iter().any(|part| part == "..")) else {
            let hint =
                "write `/./` before the part of the path that the hosts get, as in .././data";
            return Err(Fail::new(
                format!("--basefile {} has no place on a host", shown(word)),
                hint,
            ));
        };
        if is_folder && cleans_up {
            let message = format!("--cleanup removes no folder, such as {}", shown(word));
            return Err(Fail::new(message, "name its files, or leave out --cleanup"));
        }
        let above = Path::new(".").join(typed.parent().unwrap_or(&typed));
        Ok(BaseFile { here: above.canonicalize().map_err(unread)?.join(name), there })
    }

    /// Returns the path of the file in the archive.
    fn member(&self) -> &OsStr {
        self.here.strip_prefix("/").unwrap_or(&self.here).as_os_str()
    }
}

/// Packs the files of `--basefile`. A link travels as its target.
fn archive(files: &[BaseFile], temporary: &Path) -> Result<Blob, Fail> {
    let pack = || {
        let file = tempfile::tempfile_in(temporary)?;
        let mut tar = Command::new("tar");
        tar.args(["-chf", "-", "-C", "/", "--"]).args(files.iter().map(BaseFile::member));
        let packed = tar.stdin(Stdio::null()).stdout(file.try_clone()?).output()?;
        if !packed.status.success() {
            return Err(std::io::Error::other(shown(packed.stderr.trim_ascii())));
        }
        Ok(Blob::File { len: file.metadata()?.len(), offset: 0, file: Arc::new(file) })
    };
    pack().map_err(|error| {
        let hint = "it needs the command tar, readable files, and room in TMPDIR or --tmpdir";
        Fail::new(format!("cannot pack the files of --basefile: {error}"), hint)
    })
}

/// Returns the commands that put the files into the folders of the jobs, and those that remove the new ones again.
fn copies(files: &[BaseFile], turns: &[Turn]) -> [Word; 2] {
    let mut targets = BTreeSet::new();
    for Turn { folder, .. } in turns {
        let folder = folder.as_deref().unwrap_or(Path::new("."));
        targets.extend(files.iter().map(|file| (folder.join(&file.there), file.member())));
    }
    let [mut copying, mut removing] = [Word::new(), Word::new()];
    add_line(&mut copying, "essaim_sent=$(mktemp -d) || exit 255", &[]);
    add_line(&mut copying, r#"trap 'rm -rf "$essaim_sent"' EXIT"#, &[]);
    add_line(&mut copying, r#"tar -xof - -C "$essaim_sent" || exit 255"#, &[]);
    for (number, (target, member)) in targets.into_iter().enumerate() {
        let from = [b"\"$essaim_sent\"/", &quoted(bytes_of_name(member))[..]].concat();
        let to = place(&target);
        let above = place(target.parent().unwrap_or(&target));
        // A host that shares this machine's disk finds the original there, which has to stay.
        let is_old = format!("essaim_old{number}").into_bytes();
        add_line(
            &mut copying,
            "@=; { [ -e @ ] || [ -L @ ]; } && @=1",
            &[&is_old, &to, &to, &is_old],
        );
        let copy = "cmp -s @ @ 2>/dev/null || { mkdir -p @ && cp -pRf @ @; } || exit 255";
        add_line(&mut copying, copy, &[&from, &to, &above, &from, &above]);
        add_line(&mut removing, r#"[ "${@}" ] || rm -f @"#, &[&is_old, &to]);
    }
    [copying, removing]
}

/// Returns the command that starts a shell on a host, with the variables and functions that `--env` names.
fn shell_with(names: &[Word]) -> Result<Word, Fail> {
    let mut exports = Word::new();
    let mut functions = Word::new();
    for name in names.iter().flat_map(|list| list.split(|byte| *byte == b',')) {
        let function = [b"BASH_FUNC_", name, b"%%"].concat();
        let setting = |name: &[u8]| {
            let value = env::var_os(name_of_bytes(name))?;
            Some(quoted(&[name, b"=", bytes_of_name(&value)].concat()))
        };
        if name == b"_" {
            let message = "essaim parallel has no --env _ with --onall or --nonall";
            return Err(Fail::new(message, "name the variables"));
        }
        let [variable, function] = [name, &function].map(setting);
        if variable.is_none() && function.is_none() {
            let message = format!("--env names `{}`, which is not set", shown(name));
            return Err(Fail::new(
                message,
                "export it first; a function of bash needs `export -f`",
            ));
        }
        exports.extend(variable.iter().flat_map(|name| [b"export ", &name[..], b"; "].concat()));
        functions.extend(function.iter().flat_map(|name| [&name[..], b" "].concat()));
    }
    Ok(match functions.is_empty() {
        true => [&exports[..], b"exec \"${SHELL:-sh}\""].concat(),
        false => [&exports[..], b"exec env ", &functions, b"bash"].concat(),
    })
}

/// Returns the command that starts the user's shell on this machine, with the functions of bash, which `sh` drops.
fn own_shell(shell: &Shell) -> Word {
    let mut command = b"exec env ".to_vec();
    for (name, value) in env::vars_os() {
        let name = bytes_of_name(&name);
        if name.starts_with(b"BASH_FUNC_") {
            command.extend(quoted(&[name, b"=", bytes_of_name(&value)].concat()));
            command.push(b' ');
        }
    }
    [command, quoted(bytes_of_name(shell.path.as_os_str()))].concat()
}

/// Returns the commands that run the jobs one after the other. `shell` starts a shell.
fn runs(turns: &[Turn], shell: &[u8]) -> Word {
    let mut script = Word::new();
    add_line(&mut script, r#"essaim_run() { @ -c "$1" </dev/null; }"#, &[shell]);
    for (number, Turn { command, folder }) in (1..).zip(turns) {
        add_line(&mut script, &format!("(export PARALLEL_SEQ={number} PARALLEL_JOBSLOT=1"), &[]);
        let mut command = command.clone();
        if let Some(folder) = folder.as_deref().map(place) {
            let enter = r#"mkdir -p @ && cd @ && export ESSAIM_WD="$PWD" || exit 255"#;
            add_line(&mut script, enter, &[&folder, &folder]);
            // The files that a shell reads at its start can change the folder.
            command.splice(0..0, br#"cd "$ESSAIM_WD" || exit 255; "#.iter().copied());
        }
        add_line(&mut script, "essaim_run @) || essaim_status=$?", &[&quoted(&command)]);
    }
    script
}

impl Visits<'_> {
    /// Returns one job per host, which logs in there, and runs all `jobs` one after the other.
    ///
    /// # Errors
    /// Returns an error if an option cannot be obeyed.
    pub fn to(&self, hosts: &[Host], jobs: &[Job]) -> Result<Vec<Job>, Fail> {
        let Visits { options, shell, .. } = *self;
        self.check(jobs)?;
        let at_home = self.turns(jobs, None)?;
        let is_same = options.folder.as_deref() == Some(b".");
        let away = self.turns(jobs, is_same.then(same_folder).transpose()?)?;
        let files = options.base_files.iter().map(|word| BaseFile::new(word, options.cleans_up));
        let files: Vec<BaseFile> = files.collect::<Result<_, _>>()?;

        let script_here = runs(&at_home, &own_shell(shell));
        let mut script_there = runs(&away, &shell_with(&options.variables)?);
        let mut sent = None;
        if !files.is_empty() {
            let [copying, removing] = copies(&files, &away);
            let removing = if options.cleans_up { removing } else { Word::new() };
            script_there = [copying, script_there, removing].concat();
            sent = Some(archive(&files, &options.temporary.clone().unwrap_or_else(env::temp_dir))?);
        }

        let commands: Vec<&[u8]> = away.iter().map(|turn| &turn.command[..]).collect();
        let command = commands.join(&b"; "[..]);
        let mut names = BTreeSet::new();
        let visit = |host: &Host| {
            let is_here = host.login.is_none();
            let body = if is_here { &script_here } else { &script_there };
            // The braces keep a shell from running a part of the script, if the connection breaks.
            let script = [b"{ essaim_status=0\n", &body[..], b"exit $essaim_status; }"].concat();
            let line = self.login(host, script.len());
            let archive = sent.clone().filter(|_| !is_here);
            Job {
                input: [Blob::Memory(script.into())].into_iter().chain(archive).collect(),
                visit: Some(Visit { host: host.name.clone(), command: command.clone(), line }),
                ..Job::default()
            }
        };
        Ok(hosts.iter().filter(|host| names.insert(&host.name)).map(visit).collect())
    }

    /// Checks that no option is meant for each of several jobs. To the schedule, those of a host are one.
    fn check(&self, jobs: &[Job]) -> Result<(), Fail> {
        let options = self.options;
        let for_each = [
            (options.attempts.is_some_and(|attempts| attempts != 1), "--retries"),
            (options.timeout.is_some(), "--timeout"),
            (options.halt.is_some(), "--halt"),
            (!options.delay.is_zero(), "--delay"),
            (options.resumes, "--resume"),
        ];
        match for_each.into_iter().find(|(is_given, _)| *is_given && jobs.len() > 1) {
            Some((_, option)) => Err(Fail::new(
                format!("essaim parallel has no {option} with --onall and several values"),
                "leave it out, or use --nonall once for each value",
            )),
            None => Ok(()),
        }
    }

    /// Fills the placeholders of the jobs. They run in the `usual` folder, unless `--wd` names one.
    fn turns(&self, jobs: &[Job], usual: Option<PathBuf>) -> Result<Vec<Turn>, Fail> {
        let total = jobs.len() as u64;
        let turn = |(number, job): (u64, &Job)| {
            let facts = Facts { values: &job.values, number, slot: 1, total, slots: 1 };
            let folder = self.folder.map(|folder| path(&folder.fill(facts)));
            if folder.as_ref().is_some_and(|folder| folder.as_os_str().is_empty()) {
                let message = format!("the folder of --wd is empty for job {number}");
                return Err(Fail::new(message, "give its placeholder a value"));
            }
            Ok(Turn { command: self.command.fill(facts), folder: folder.or(usual.clone()) })
        };
        (1..).zip(jobs).map(turn).collect()
    }

    /// Returns the line for the user's shell that makes a host run a script of `len` bytes from standard input.
    fn login(&self, host: &Host, len: usize) -> Word {
        // dd leaves the archive behind the script unread.
        let reader =
            format!(r#"sh -c 'eval "$(dd bs=1 count={len} 2>/dev/null || echo exit 255)"'"#);
        let Some(login) = &host.login else { return reader.into() };
        let ssh = |command: &str| {
            let mut line = b"ssh".to_vec();
            for word in login.arguments().iter().map(String::as_str).chain([command]) {
                line.push(b' ');
                self.shell.dialect.quote(word.as_bytes(), &mut line);
            }
            line
        };
        match self.options.filters_hosts {
            true => [&ssh("true")[..], b" </dev/null || exit 0; ", &ssh(&reader)].concat(),
            false => ssh(&reader),
        }
    }
}
