//! Reasons why essaim cannot vouch for a chunk on another machine, and their words.

use std::path::Path;

use essaim_jobs::{Diagnostic, bounds, printable_line};
use serde::{Deserialize, Serialize};

use crate::places::{is_fixed, is_wide};
use crate::raw::RawPath;
use crate::spelling::{shell_word, spelled};

/// Maximum length of a text in a reason, in bytes.
const TEXT_BYTES: usize = 512;

/// Short text from a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Text(#[serde(deserialize_with = "bounds::text::<_, TEXT_BYTES>")] String);

impl Text {
    pub fn of(text: impl std::fmt::Display) -> Text {
        Text(bounds::cut(text.to_string(), TEXT_BYTES))
    }
}

impl std::fmt::Display for Text {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&printable_line(&self.0))
    }
}

/// Reason why a chunk is dropped. It has changed nothing on its author's machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    /// The chunk needs an entry that is not served, or all that is in it.
    Missed(RawPath),
    /// The chunk has changed a path that the run may not change.
    Wrote(RawPath),
    /// The chunk has left an entry that cannot travel, such as a pipe.
    Unsendable(RawPath),
    /// The chunk has relied on an entry that has changed meanwhile.
    Changed(RawPath),
    /// The chunk has locked a file that a process of the author's has locked, too.
    Locked(RawPath),
    /// The chunk connects to this address of the machine on which it runs.
    Local(Text),
    /// The chunk needs this call, which its host refuses.
    Call(Text),
    /// The chunk needs the network, which its host refuses.
    Offline,
    /// The host has failed the chunk in this way.
    Host(Text),
    /// The author's machine cannot change a path as the chunk has, for this reason.
    Unwritten(RawPath, Text),
    /// An earlier run of the chunk has connected to another machine, and has not come to its end.
    Repeated,
    /// An earlier chunk of the command has failed for lack of a file, and essaim is to learn from this one.
    Learning,
    /// The chunk reads a long file that is being changed in place.
    Rewritten(RawPath),
    /// The program of the chunk goes on, and could change this file between two chunks.
    Held(RawPath),
}

/// Returns the narrowest path with which `--serve` allows the use of `path`, if there is one.
fn to_serve(path: &Path) -> Option<&Path> {
    let has_folder = |entry: &&Path| entry.parent().is_some_and(Path::exists);
    path.ancestors().find(has_folder)
}

impl Reason {
    /// Returns what the chunk of a command in `folder` has done, and what would let it run on other machines.
    pub fn explain(&self, folder: &Path) -> Diagnostic {
        self.explain_for(folder, &std::env::home_dir().unwrap_or_default())
    }

    /// Works as [`Reason::explain`] does, on any machine. `home` is the home folder of the command's user.
    pub fn explain_for(&self, folder: &Path, home: &Path) -> Diagnostic {
        let name = |path: &Path| spelled(path, folder);
        let serve = |path: &Path| match to_serve(path) {
            Some(path) => {
                format!("if you trust the other machines, add `--serve {}`", shell_word(path))
            }
            None => String::new(),
        };
        let (message, hint) = match self {
            Reason::Missed(path) if is_wide(path, home) => (
                format!("it lists {}, which is not served whole", name(path)),
                "let it work in a folder of its own".to_owned(),
            ),
            Reason::Missed(path) => {
                (format!("it needs {}, which was not served", name(path)), serve(path))
            }
            Reason::Wrote(path) if path.starts_with("/dev/shm") => (
                format!("it leaves {}, which each machine has for itself", name(path)),
                "let it remove that file".to_owned(),
            ),
            Reason::Wrote(path) if is_fixed(path) => (
                format!("it changes {}, which belongs to the system", name(path)),
                "let it write into your project".to_owned(),
            ),
            Reason::Wrote(path) => {
                (format!("it changes {}, which other machines may not", name(path)), serve(path))
            }
            Reason::Unsendable(path) => (
                format!("it leaves {}, which cannot travel", name(path)),
                "let it leave only files, folders and links with the usual permissions".to_owned(),
            ),
            Reason::Changed(path) => (
                format!("it relies on {}, which has changed here meanwhile", name(path)),
                "let commands that run at once each change files of their own, or only append"
                    .to_owned(),
            ),
            Reason::Rewritten(path) => (
                format!("it reads {}, which is being changed here", name(path)),
                "run it when that file is complete, or give it a copy".to_owned(),
            ),
            Reason::Held(path) => (
                format!("it leaves {} locked, or open or mapped for writing", name(path)),
                "let it close that file".to_owned(),
            ),
            Reason::Locked(path) => (
                format!("it locks {}, which a program here has locked, too", name(path)),
                "give each command a file of its own, or end that program".to_owned(),
            ),
            Reason::Local(address) => (
                format!("it connects to {address}, a server on this machine"),
                "give it an address at which the other machines reach that server".to_owned(),
            ),
            Reason::Call(call) => (
                format!("it needs the system call {call}, which the other machine refuses"),
                "name a host that allows user namespaces with -S".to_owned(),
            ),
            Reason::Offline => (
                "it needs the network, which the other machine refuses".to_owned(),
                "add --allow-network to `essaim join` there".to_owned(),
            ),
            Reason::Host(text) => (
                format!("the other machine has failed it: {text}"),
                "check that machine and its disk".to_owned(),
            ),
            Reason::Unwritten(path, text) => (
                format!("its change of {} cannot be made here: {text}", name(path)),
                "check this path and its folder".to_owned(),
            ),
            Reason::Repeated => (
                "an earlier run of it has not come to its end".to_owned(),
                "if its effects may happen twice, run it again, or add --retries".to_owned(),
            ),
            Reason::Learning => {
                ("an earlier run of it has lacked a file".to_owned(), String::new())
            }
        };
        Diagnostic::new(message, hint)
    }
}
