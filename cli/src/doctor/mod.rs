//! `essaim doctor`: checks this machine, and suggests a fix for each problem.

mod barrier;
mod home;
mod machine;
mod network;
mod sandbox;

use essaim_jobs::Diagnostic;
use serde::Serialize;
use serde_json::json;

use super::console::Console;
use super::fail::Fail;
use super::format::count;
use super::node::NodeOptions;

/// Result of a check: no problem, a warning, or a serious problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
enum State {
    /// The check found no problem.
    Ok,
    /// A node can run on this machine, but with restrictions.
    Warning,
    /// A node cannot run on this machine, or cannot run safely.
    Bad,
}

/// Result of checking one part of this machine, such as its disk.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Check {
    /// Name of the checked part of this machine, such as `disk`.
    name: &'static str,
    state: State,
    /// Description of the check's result.
    message: String,
    /// Suggested fix; empty if there is no problem.
    hint: String,
}

impl Check {
    fn ok(name: &'static str, message: impl Into<String>) -> Check {
        Check { name, state: State::Ok, message: message.into(), hint: String::new() }
    }

    fn warning(name: &'static str, message: impl Into<String>, hint: impl Into<String>) -> Check {
        Check { name, state: State::Warning, message: message.into(), hint: hint.into() }
    }

    /// Returns a warning if there is a hint, and otherwise a result without a problem.
    fn advised(name: &'static str, message: String, hint: &str) -> Check {
        if hint.is_empty() { Check::ok(name, message) } else { Check::warning(name, message, hint) }
    }

    fn bad(name: &'static str, message: impl Into<String>, hint: impl Into<String>) -> Check {
        Check { name, state: State::Bad, message: message.into(), hint: hint.into() }
    }

    /// Prints the result to standard output.
    fn print(&self, console: Console) -> Result<(), Fail> {
        let Check { name, state, message, hint } = self;
        let word = match state {
            State::Ok => "ok",
            State::Warning => "warning",
            State::Bad => "BAD",
        };
        let text = Diagnostic::new(format!("{word:<8}{name:<10}{message}"), hint).indented(18);
        let hint = (!hint.is_empty()).then_some(hint);
        let fields = json!({ "check": name, "state": state, "words": message, "hint": hint });
        console.print(fields, text)
    }
}

/// Checks this machine, and prints one line per check. With `repair`, repairs the homes first.
///
/// # Errors
/// Returns an error if a check found a serious problem.
pub async fn doctor(console: Console, options: &NodeOptions, repair: bool) -> Result<(), Fail> {
    let clock = machine::Clock::now();
    let mut bad = 0;
    let mut printed = Ok(());
    let mut print = |checks: Vec<Check>| {
        for check in checks {
            bad += u64::from(check.state == State::Bad);
            // On a closed pipe, the exit status still reports the problem.
            if printed.is_ok() {
                printed = check.print(console);
            }
        }
    };
    if repair {
        print(tokio::task::block_in_place(|| home::repair(options))?);
    }
    let (dir, replaced) = home::dir(options)?;
    print(replaced.into_iter().collect());
    print(tokio::task::block_in_place(|| home::checks(&dir, options.disk_bytes_in(&dir))));
    print(machine::checks(&dir).await);
    print(tokio::task::block_in_place(|| vec![sandbox::check(&dir)]));
    print(network::checks(console, options, &dir).await);
    if !options.is_offline() {
        print(barrier::check(options.mdns).into_iter().collect());
    }
    print(vec![clock.check()]);
    if bad > 0 {
        let keep = if bad == 1 { "keeps" } else { "keep" };
        let message = format!("found {} that {keep} essaim from working", count(bad, "problem"));
        return Err(Fail::new(message, "follow the hint of each problem"));
    }
    printed
}
