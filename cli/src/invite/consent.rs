//! Question before a link first appears on BitTorrent's DHT. The saved link remembers the answer.

use std::path::Path;

use essaim_service::control;
use serde_json::json;
use tokio::time::timeout;

use super::link::{ANSWER_TIMEOUT, Terms};
use crate::console::Console;
use crate::fail::Fail;
use crate::interrupts::unless_stopped;
use crate::terminal;

/// Name of the request that has [`Terms`], and whose answer is true if they need the user's consent.
pub const REQUEST: &str = "needs-consent";

const EXPLANATION: &str = "essaim: computers in other networks can find your link if it is announced on BitTorrent's \
    public DHT. Strangers there then see your IP address, your router is asked to open a port, and some networks forbid \
    BitTorrent. Volunteers in this network need none of that.";

/// Returns the conditions with which the node in `home` is to serve its link. A person at a terminal
/// can keep the link local.
///
/// # Errors
/// Returns an error if a signal comes before the answer.
pub async fn agreed(console: Console, home: &Path, mut terms: Terms) -> Result<Terms, Fail> {
    if console.is_json() || terms.is_local || !terminal::can_ask() {
        return Ok(terms);
    }
    let request = json!({ "invite": { REQUEST: terms } });
    let answer = timeout(ANSWER_TIMEOUT, control::exchange(home, &request)).await;
    let is_needed: Option<Result<bool, Fail>> =
        answer.ok().and_then(Result::ok).map(|(answer, _)| answer);
    // A node of an earlier version cannot tell, and would announce the link.
    if is_needed.and_then(Result::ok).unwrap_or(true) {
        terminal::print_prose(EXPLANATION);
        let question = async {
            let answer = tokio::task::spawn_blocking(|| terminal::confirm("Announce this link?"));
            Ok(answer.await.unwrap_or(false))
        };
        terms.is_local = !unless_stopped(question).await?;
    }
    Ok(terms)
}
