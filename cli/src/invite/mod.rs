//! Link with which volunteers lend their cores to one person, in a browser or with `essaim join`.
//! docs/browsers.md describes it.
//!
//! The link is saved in the user's home (`record`). Each node's command answers requests about it on the control
//! socket (`inviter`). The option `--invite`, the verb `essaim invite` and the owner's page all send such requests.
//! The link has a server of its own (`server`), which knows nothing but the node's tabs, and a view of one job (`showcase`).

mod consent;
mod inviter;
mod link;
mod notices;
mod record;
mod server;
mod showcase;
mod thanks;
pub mod volunteer;

use std::path::{Path, PathBuf};

use essaim_service::{Service, control};
use essaim_store::PeopleFiles;
use serde_json::json;

use self::link::ANSWER_TIMEOUT;
use self::record::Record;
use crate::console::Console;
use crate::fail::{Fail, cannot};
use crate::format::count;

pub use self::consent::may_search;
pub use self::inviter::start;
pub use self::link::{Invitation, Link, Listening, Terms, Wish};
pub use self::notices::{report, report_work, time_left};

/// Sends a request to the node in a home. Returns `None` if no node there can invite volunteers.
///
/// # Errors
/// Returns an error if the node cannot make the link.
pub async fn ask(home: &Path, wish: &Wish) -> Result<Option<Invitation>, Fail> {
    let answer = tokio::time::timeout(ANSWER_TIMEOUT, control::invitation(home, wish)).await;
    answer.ok().and_then(Result::ok).flatten().transpose()
}

/// Has the node in a home serve the link, after any question to the user, and returns the link.
async fn serve(console: Console, home: &Path, terms: Terms) -> Result<Option<Link>, Fail> {
    let terms = consent::agreed(console, home, terms).await?;
    Ok(ask(home, &Wish::Open(terms)).await?.and_then(|invitation| invitation.link))
}

/// Lets a node serve the link if there are `terms` for one. Returns it if the caller is to [`report`] it, after its
/// other messages, which would push the QR code out of a terminal.
///
/// # Errors
/// Returns an error if the node cannot make the link.
pub async fn open(
    console: Console,
    service: &Service,
    terms: Option<Terms>,
) -> Result<Option<Link>, Fail> {
    let Some(terms) = terms else { return Ok(None) };
    let link = serve(console, service.home().dir(), terms).await?;
    let link = link.ok_or_else(|| Fail::new("essaim has made no link", "start it again"))?;
    if !console.shows_bar() {
        report(console, &link);
    }
    Ok(console.shows_bar().then_some(link))
}

/// Has a node stop serving its link, which stays valid.
pub async fn rest(service: &Service) {
    // A node that has ended serves nothing.
    let _ = ask(service.home().dir(), &Wish::Rest).await;
}

/// Returns the valid link in the first of some homes that has one.
pub fn saved(homes: &[PathBuf]) -> Option<Link> {
    homes
        .iter()
        .find_map(|home| Record::read(&PeopleFiles::of(home)).ok()?.filter(Record::is_valid))
        .map(|record| record.link())
}

/// Runs `essaim invite` for the first node in `homes` that serves a link, or else for the first one that runs, or
/// else for the saved link. Without `terms`, it revokes all links.
///
/// # Errors
/// Returns an error if there is neither a node nor a link, or if the link cannot be made.
pub async fn invite(console: Console, homes: &[PathBuf], terms: Option<Terms>) -> Result<(), Fail> {
    let mut nodes = Vec::new();
    for home in homes {
        nodes.extend(ask(home, &Wish::Show).await?.map(|answer| (home, answer.link.is_some())));
    }
    let none = || {
        let hint = "start `essaim serve --invite`, or add --invite to `essaim run`; if essaim runs \
                    with --home DIR, give the same option here";
        Fail::new("essaim is not running on this machine", hint)
    };
    let change = |how: &dyn Fn(&mut Record)| {
        homes
            .iter()
            .find_map(|home| Record::change(&PeopleFiles::of(home), how).transpose())
            .transpose()
    };
    if let Some(terms) = terms {
        let link = match nodes.iter().find(|(_, has_link)| *has_link).or(nodes.first()) {
            Some((home, _)) => serve(console, home, terms).await?,
            None if terms.is_trusted || terms.at.is_some() => None,
            None => change(&|record| _ = record.apply(&terms))?.map(|record| record.link()),
        };
        let link = link.ok_or_else(none)?;
        report(console, &link);
        if nodes.is_empty() {
            console.report(
                "essaim: it opens only while a command with --invite runs",
                "link-idle",
                json!({}),
            );
        }
        return console.print(json!(link), link.url);
    }
    let serving: Vec<_> = nodes.iter().filter(|(_, has_link)| *has_link).collect();
    for (home, _) in &serving {
        ask(home, &Wish::Revoke).await?.ok_or_else(|| {
            Fail::new(format!("essaim in {} does not answer", home.display()), "try again")
        })?;
    }
    let idle = change(&Record::end)?;
    if nodes.is_empty() && idle.is_none() {
        return Err(none());
    }
    let links = serving.len() + usize::from(idle.is_some());
    let untold = idle.map_or(
        "",
        |_| "; essaim was not serving it, so its volunteers are not told, but they get nothing more",
    );
    console.report(
        format!("essaim: {} revoked{untold}", count(links as u64, "link")),
        "revoked",
        json!({ "links": links }),
    );
    Ok(())
}

/// Returns the page of thanks for the latest link in the first of some homes that has had one.
///
/// # Errors
/// Returns an error if there is no such link.
pub async fn page_of_thanks(homes: &[PathBuf]) -> Result<String, Fail> {
    for home in homes {
        // A node saves its latest counts before it answers.
        ask(home, &Wish::Show).await?;
    }
    for files in homes.iter().map(|home| PeopleFiles::of(home)) {
        if let Some(record) = Record::read(&files)? {
            let hint = format!(
                "run a job first; the pages of earlier links are in {}",
                files.folder().display()
            );
            return record
                .thanks(&files)?
                .ok_or_else(|| Fail::new("nobody has helped through your latest link", hint));
        }
    }
    Err(Fail::new(
        "you have not invited anybody yet",
        "add --invite to `essaim run` or `essaim serve`",
    ))
}

/// Runs `essaim invite --thanks FILE`.
///
/// # Errors
/// Returns an error if there is no link, or if the file cannot be written.
pub async fn thank(console: Console, homes: &[PathBuf], file: &Path) -> Result<(), Fail> {
    if file.is_file()
        && !file.extension().is_some_and(|extension| extension == "html" || extension == "htm")
    {
        let message = format!("{} exists, and is no web page", file.display());
        return Err(Fail::new(message, "name a file such as thanks.html").wrong_use());
    }
    let written = std::fs::write(file, page_of_thanks(homes).await?);
    written.map_err(|error| {
        cannot("write", file, error, "name a file in a folder that you can write")
    })?;
    let file = file.to_string_lossy();
    console.report(
        format!("essaim: saved the page of thanks as {file}"),
        "thanked",
        json!({ "file": file }),
    );
    Ok(())
}
