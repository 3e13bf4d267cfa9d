//! `essaim pair`: puts two machines into a private swarm, with a short code.

use std::path::Path;

use essaim_net::SwarmName;
use essaim_net::pairing::{self, Code, Offer, PairError};
use essaim_node::outdated_key;
use essaim_store::Home;
use serde_json::json;

use super::console::Console;
use super::fail::{Fail, with_hint};
use super::node::NodeOptions;
use super::node_reports;
use super::swarm_change;

/// Name of the private swarm that the first pairing creates.
const NAME: &str = "own";

/// Shows a code, or uses the code of another machine. Afterwards, the shared private swarm is the
/// default swarm of both machines.
///
/// # Errors
/// Returns an error if the machines were not paired, or if the key cannot be saved.
pub async fn pair(
    console: Console,
    options: &NodeOptions,
    code: Option<&Code>,
) -> Result<(), Fail> {
    let file = Home::swarm_file().map_err(with_hint)?;
    let shares_own = code.is_none() && SwarmName::read(&file).as_ref() == Ok(&options.swarm);
    // A key that admits nobody may be replaced, and is not passed on.
    let is_outdated = SwarmName::read(&file).is_ok_and(|own| options.keys().is_outdated(&own));
    if code.is_none() && options.keys().is_outdated(&options.swarm) {
        return Err(outdated_key().into());
    } else if file.exists() && !shares_own && !is_outdated {
        let message = "this machine already belongs to a private swarm";
        let hint = "if `essaim swarm show` prints the same first line on both machines, they are paired; to \
                    leave that swarm, run `essaim swarm leave`; to add another machine to it, run \
                    `essaim pair` here without further words, and use the code there";
        return Err(Fail::new(message, hint));
    }
    let paired = match code {
        Some(code) => {
            console.report("essaim: looking for the other machine", "searching", json!({}));
            pairing::take(code, &options.peers, &file).await.map_err(failed)
        }
        None => give(console, options, &file).await,
    };
    if let Ok(swarm) = &paired {
        if swarm.removals() > 0 {
            // Nodes that are started with an earlier key file of this swarm find the pass there.
            let _ = options.keys().save(swarm);
        }
        let message = format!(
            "essaim: paired: the private swarm `{swarm}` is the default on both machines, for each \
             `essaim join` and `essaim run` that starts from now on\n  `essaim swarm leave` ends this"
        );
        let fields = json!({ "swarm": swarm.as_str(), "fingerprint": swarm.fingerprint() });
        console.report(message, "paired", fields);
    }
    // The key may be saved although the other machine has not confirmed it.
    if let Ok(default) = SwarmName::read(&file) {
        swarm_change::report_default(console, options, Some(&default)).await;
    }
    paired.map(drop)
}

/// Shows a code, and gives the key of the current private swarm to the machine that uses the code.
/// Without a current private swarm, creates one. The key is saved in `file`.
async fn give(console: Console, options: &NodeOptions, file: &Path) -> Result<SwarmName, Fail> {
    let swarm = if options.swarm.is_private() {
        options.keys().latest(&options.swarm)
    } else {
        options.create_swarm(console, &NAME.parse().map_err(with_hint)?)
    };
    let offer = Offer::new(&options.listen, options.mdns).await.map_err(with_hint)?;
    let code = offer.code().to_string();
    let addresses: Vec<String> = offer.addresses().iter().map(ToString::to_string).collect();
    let message = format!(
        "essaim: run this command on the other machine, within ten minutes:\n    essaim pair {code}\n  \
         if it does not find this machine:\n    essaim pair {code} {}{}",
        node_reports::peer_option(offer.addresses()),
        node_reports::address_list(console, &addresses)
    );
    console.report(message, "code", json!({ "code": code, "addresses": addresses }));
    offer.give(&swarm, file).await.map_err(failed)?;
    Ok(swarm)
}

fn failed(error: PairError) -> Fail {
    Fail::new(&error, error.hint())
}
