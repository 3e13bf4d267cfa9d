//! Questions before a link is announced or searched on BitTorrent's DHT. No answer is a no. The author's saved link
//! remembers the answer.

use std::path::Path;

use essaim_service::control;
use serde_json::json;
use tokio::time::timeout;

use super::link::{ANSWER_TIMEOUT, Terms};
use super::volunteer::Held;
use crate::console::Console;
use crate::fail::Fail;
use crate::interrupts::unless_stopped;
use crate::terminal;

/// Name of the request that has [`Terms`], and whose answer is true if they need the user's consent.
pub const REQUEST: &str = "needs-consent";

const EXPLANATION: &str = "essaim: computers in other networks can find your link if it is announced on BitTorrent's \
    public DHT. Strangers there then see your IP address, your router is asked to open a port, and some networks forbid \
    BitTorrent. Volunteers in this network need none of that.";
const TO_VOLUNTEER: &str = "essaim: the author of the link does not answer at its address. In another network, it can be \
    found on BitTorrent's public DHT. Strangers there then see your IP address, your router is asked to open a port, and \
    some networks forbid BitTorrent.";

/// Returns the conditions with which the node in `home` is to serve its link. A person at a terminal
/// can agree to the DHT, or keep the link local.
///
/// # Errors
/// Returns an error if a signal comes before the answer.
pub async fn agreed(console: Console, home: &Path, mut terms: Terms) -> Result<Terms, Fail> {
    if terms.is_local || !can_ask(console) {
        return Ok(terms);
    }
    let request = json!({ REQUEST: terms });
    let answer = timeout(ANSWER_TIMEOUT, control::invitation(home, &request)).await;
    let is_needed: Option<Result<bool, Fail>> = answer.ok().and_then(Result::ok).flatten();
    if is_needed.and_then(Result::ok).unwrap_or(true) {
        terms.is_agreed = ask(EXPLANATION, "Announce this link?").await?;
        terms.is_local = !terms.is_agreed;
    }
    Ok(terms)
}

/// True if a volunteer agrees to look for the author of a link on the DHT. A person at a terminal is asked, unless the
/// author answers at the link's address.
///
/// # Errors
/// Returns an error if a signal comes before the answer.
pub async fn may_search(console: Console, link: Held) -> Result<bool, Fail> {
    Ok(can_ask(console) && !link.is_near().await && ask(TO_VOLUNTEER, "Search there?").await?)
}

fn can_ask(console: Console) -> bool {
    !console.is_json() && terminal::can_ask()
}

async fn ask(explanation: &str, question: &'static str) -> Result<bool, Fail> {
    terminal::print_prose(explanation);
    let answer = tokio::task::spawn_blocking(|| terminal::confirm(question));
    unless_stopped(async { Ok(answer.await.unwrap_or(false)) }).await
}
