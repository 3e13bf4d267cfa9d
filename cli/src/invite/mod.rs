//! Invitation of browsers: a link with which any browser lends its cores to a node.
//! docs/browsers.md describes it.
//!
//! Each node's command answers requests about the link on the control socket (`inviter`). The
//! option `--invite`, the verb `essaim invite` and the owner's page all send such requests. The link
//! has a server of its own (`server`), which knows nothing but the node's tabs.

mod inviter;
mod link;
mod server;

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::Duration;

use essaim_jobs::Diagnostic;
use essaim_node::TabReport;
use essaim_service::{Service, control};
use serde_json::json;

use crate::console::Console;
use crate::fail::Fail;
use crate::format::{coarse_duration, count};

pub use self::inviter::start;
pub use self::link::{Invitation, Link, Place, Terms, Wish};

/// Maximum time until a node's answer arrives.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends a request to the node in a home. Returns `None` if no node there can invite browsers.
///
/// # Errors
/// Returns an error if the node cannot make the link.
pub async fn ask(home: &Path, wish: &Wish) -> Result<Option<Invitation>, Fail> {
    let line = json!({ "invite": wish });
    let answer = tokio::time::timeout(ANSWER_TIMEOUT, control::exchange(home, &line)).await;
    answer.ok().and_then(Result::ok).map(|(invitation, _)| invitation).transpose()
}

/// Makes a link to a node if there are `terms` for one, and shows it. Returns true if the link
/// is a new one.
///
/// # Errors
/// Returns an error if the node cannot make the link.
pub async fn open(console: Console, service: &Service, terms: Option<Terms>) -> Result<bool, Fail> {
    let Some(terms) = terms else { return Ok(false) };
    let home = service.home().dir().to_owned();
    let is_new = ask(&home, &Wish::Show).await?.is_none_or(|it| it.link.is_none());
    let link = ask(&home, &Wish::Open(terms)).await?.and_then(|it| it.link);
    let link = link.ok_or_else(|| Fail::new("the node has made no link", "start it again"))?;
    report(console, &link);
    Ok(is_new)
}

/// Runs `essaim invite` for the first node in `homes` that has a link, or else for the first one that
/// runs. Without `terms`, it revokes the links of all nodes.
///
/// # Errors
/// Returns an error if no node runs, or if it cannot make the link.
pub async fn invite(console: Console, homes: &[PathBuf], terms: Option<Terms>) -> Result<(), Fail> {
    let mut nodes = Vec::new();
    for home in homes {
        nodes.extend(ask(home, &Wish::Show).await?.map(|it| (home, it.link.is_some())));
    }
    let none = || {
        let hint = "start `essaim serve --invite`, or add --invite to `essaim run`; if a node runs \
                    with --home DIR, give the same option here";
        Fail::new("none of your nodes is running", hint)
    };
    let (home, _) =
        nodes.iter().find(|(_, has_link)| *has_link).or(nodes.first()).ok_or_else(none)?;
    if let Some(terms) = terms {
        let link = ask(home, &Wish::Open(terms)).await?.and_then(|it| it.link);
        let link = link.ok_or_else(none)?;
        report(console, &link);
        return console.print(json!(link), link.url);
    }
    nodes.retain(|(_, has_link)| *has_link);
    for (home, _) in &nodes {
        ask(home, &Wish::Revoke).await?.ok_or_else(|| {
            let message = format!("the node in {} does not answer", home.display());
            Fail::new(message, "try again; its link also ends with the node")
        })?;
    }
    let message = format!("essaim: {} revoked", count(nodes.len() as u64, "link"));
    console.report(message, "revoked", json!({ "links": nodes.len() }));
    Ok(())
}

/// Shows a link, and says what its holders can see.
fn report(console: Console, link: &Link) {
    let is_seen = std::io::stderr().is_terminal() && !console.is_json();
    let code = if is_seen { format!("\n{}\n", link.qr_text()) } else { String::new() };
    let message = format!(
        "essaim: browsers can lend their cores with this link, for {}:\n{code}  {}\n  whoever has it \
         can read the programs and the inputs of your jobs; `essaim invite --revoke` ends it",
        coarse_duration(Duration::from_secs(link.seconds_left)),
        link.url
    );
    console.report(message, "invited", json!({ "url": link.url, "seconds": link.seconds_left }));
    if link.is_local {
        let hint =
            "connect this machine to a network, or name its address with --invite-at IP:PORT";
        console.warn(&Diagnostic::new("only this machine can open the link", hint), "local-link");
    }
}

/// Reports what browsers have done for a node.
pub fn report_work(console: Console, tabs: &[TabReport]) {
    let sum = |of: fn(&TabReport) -> u64| tabs.iter().map(of).sum::<u64>();
    let (accepted, right) = (sum(|tab| tab.accepted), sum(|tab| tab.right.into()));
    let wrong = match sum(|tab| tab.wrong.into()) {
        0 => String::new(),
        wrong => format!(", and rejected {}", count(wrong, "wrong result")),
    };
    if !tabs.is_empty() {
        let message = format!(
            "essaim: {} ran {}; this machine checked {right} of them{wrong}",
            count(tabs.len() as u64, "browser"),
            count(accepted, "chunk")
        );
        console.report(message, "browsers", json!({ "tabs": tabs }));
    }
}
