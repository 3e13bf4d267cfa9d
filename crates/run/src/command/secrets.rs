//! Secret variables that a run sends or withholds. [`essaim_view::secrets`] decides what is one.

use std::env;
use std::path::Path;

use essaim_jobs::Description;
use essaim_jobs::{BlobId, Diagnostic, printable_line};
use essaim_service::report::Reporter;
use essaim_service::{Opened, Service};
use essaim_view::journal::JournaledRun;
use essaim_view::secrets::{is_secret_variable, names_variable};

/// Secret variables of the user's shell that a job does not have yet.
#[derive(Debug, Default)]
pub struct Secrets {
    variables: Vec<(String, String)>,
    /// Names and bodies of the functions that bash has exported.
    functions: Vec<(String, String)>,
}

impl Secrets {
    /// Finds those that are not among the variables `given`.
    pub fn beside(given: &[(String, String)]) -> Secrets {
        let mut secrets = Secrets::default();
        for (name, value) in env::vars_os() {
            let (Ok(name), Ok(value)) = (name.into_string(), value.into_string()) else { continue };
            let is_open =
                !name.starts_with("ESSAIM_") && given.iter().all(|(other, _)| *other != name);
            if let Some(function) = name.strip_prefix("BASH_FUNC_") {
                secrets
                    .functions
                    .push((function.trim_end_matches(['%', '(', ')']).to_owned(), value));
            } else if is_open && is_secret_variable(&name, &value) {
                secrets.variables.push((name, value));
            }
        }
        secrets
    }

    /// Returns those that some words of a command name, also within the functions that these call. They travel as if `--env`
    /// had named them.
    pub fn named_in(&self, words: &[impl AsRef<str>]) -> Vec<(String, String)> {
        if self.variables.is_empty() {
            return Vec::new();
        }
        let is_named =
            |texts: &[&str], name: &str| texts.iter().any(|text| names_variable(text, name));
        let mut texts: Vec<&str> = words.iter().map(AsRef::as_ref).collect();
        let mut uncalled: Vec<_> = self.functions.iter().collect();
        while let Some(at) = uncalled.iter().position(|(name, _)| is_named(&texts, name)) {
            texts.push(&uncalled.swap_remove(at).1);
        }
        self.variables.iter().filter(|(name, _)| is_named(&texts, name)).cloned().collect()
    }
}

/// Names the variables that a command of the run `id` has lacked, because it has failed on another machine. It has had the
/// variables `sent`. Blocks.
pub fn report_variables(home: &Path, id: BlobId, sent: &[(String, String)], reporter: &Reporter) {
    let secrets = JournaledRun::open(home, id).map(|run| run.secrets).unwrap_or_default();
    let names = secrets.iter().map(|(name, _)| name.0.to_string_lossy());
    let withheld = names.filter(|name| sent.iter().all(|(other, _)| other != name));
    let mut names: Vec<String> = withheld.map(|name| printable_line(&name)).collect();
    names.sort_unstable();
    let Some(first) = names.first() else { return };
    let message = format!(
        "a command has failed on another machine, which gets none of these secret variables: {}",
        names.join(", ")
    );
    let hint =
        format!("if it needs one, and you trust the machines, name it, as in `--env {first}`");
    reporter.warn(&Diagnostic::new(message, hint), "secrets-withheld");
}

/// Works as [`report_variables`] does, for a job that may be a native one.
pub fn report_of_job(job: &Opened, service: &Service, reporter: &Reporter) {
    let Description { program, env, .. } = &job.manifest.description;
    if let Some(id) = program.run() {
        report_variables(service.home().dir(), id, env, reporter);
    }
}
