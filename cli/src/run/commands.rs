//! Commands of a native job that are others in a chunk than in the user's shell.

use std::path::{Path, PathBuf};

use essaim_jobs::{Diagnostic, printable_line};
use essaim_run::Invocation;
use essaim_service::Service;
use essaim_worker::native::{folder_to_allow, in_path_of};

use crate::console::Console;

/// Folders whose commands count as those of the system, which each machine has by itself.
const SYSTEM: [&str; 7] = [
    "/bin",
    "/sbin",
    "/usr/bin",
    "/usr/sbin",
    "/usr/local/bin",
    "/usr/local/sbin",
    "/run/current-system/sw/bin",
];

/// Returns the file that the user's shell runs for a name, unless it is one of the system.
fn of_shell(variables: &[(String, String)], name: &str) -> Option<PathBuf> {
    in_path_of(variables, name)
        .filter(|file| SYSTEM.iter().all(|system| file.parent() != Some(Path::new(system))))
}

/// Warns of the commands of a job that chunks do not take from where the user's shell does. The job
/// `is_alone` if no other machine can take part.
pub fn report(console: Console, service: &Service, invocation: &Invocation, is_alone: bool) {
    let host = service.node().filter(|node| node.terms().cpus > 0).and_then(|node| node.native());
    let variables = &invocation.options.env;
    let mut required = invocation.native.iter().flat_map(|native| &native.requires);
    if let Some(name) = required.find(|name| in_path_of(variables, name).is_none()) {
        let message = format!(
            "your shell has no command `{}`; the job waits for a machine that has one",
            printable_line(name)
        );
        console.warn(
            &Diagnostic::new(message, "if the name is misspelt, press Ctrl-C twice"),
            "no-command",
        );
    }
    for name in invocation.installed_commands() {
        let Some(file) = of_shell(variables, &name) else { continue };
        let here = host.map(|host| host.find(&name, variables));
        let mut places = match &here {
            Some(Some(here)) if *here == file => Vec::new(),
            Some(Some(here)) => vec![format!("{} on this machine", here.display())],
            Some(None) => vec!["none on this machine".to_owned()],
            None if service.node().is_none() => vec!["that of your running essaim here".to_owned()],
            None => Vec::new(),
        };
        places.extend((!is_alone).then(|| "each other machine's own".to_owned()));
        if places.is_empty() {
            continue;
        }
        let shown = file.display();
        let whole = folder_to_allow(&file).display();
        let message = format!(
            "your shell runs {shown} as `{name}`, but chunks run {}",
            places.join(", and ")
        );
        let hint = format!(
            "--with {name} sends it; or chunks can use it where a machine has it in its PATH, and --allow-read {whole}"
        );
        console.warn(&Diagnostic::new(message, hint), "other-command");
    }
}
