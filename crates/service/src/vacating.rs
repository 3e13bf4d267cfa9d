//! Vacating a home, which has room for one node. A node that a step has started stays for a while after the last step, and gives
//! way to any command that needs this very home: one that the user has named, or the one that has a job.

use std::path::Path;

use essaim_store::{Home, HomeError};
use serde::{Deserialize, Serialize};

use crate::messages::{Call, reply_of};
use crate::{About, socket, waiting};

/// Beginning of the word by which a node that a step has started describes itself.
pub const LABEL: &str = "steps-";
/// Number of refusals within which a node notices that its last client has gone, however slowly it runs.
const REFUSALS: u32 = 200;

/// Returns the label of a node, if a step has started it.
#[must_use]
pub fn label_of(about: &About) -> Option<&String> {
    about.network.iter().flatten().find(|word| word.starts_with(LABEL))
}

/// Answer of a node to the request for its home.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Tenure {
    /// No step has started the node.
    Lasting,
    /// A client needs the node, or has only just gone.
    Needed,
    Ending,
}

/// Ends the node in a home if steps have started it and none needs it, and waits until the home is free.
pub async fn vacate(home: &Path) {
    let mut refusals = 0;
    let ask = async || {
        let is_over = Home::check_free(home).is_ok()
            || match waiting::exchange(home, &Call::GiveWay).await {
                Ok((reply, _)) => match reply_of(&reply) {
                    Ok(Tenure::Ending) => false,
                    Ok(Tenure::Needed) => {
                        refusals += 1;
                        refusals == REFUSALS
                    }
                    Ok(Tenure::Lasting) | Err(_) => true,
                },
                Err(error) => socket::refusal(&error).is_some(),
            };
        is_over.then_some(())
    };
    // If the node stays, the caller finds the home in use.
    waiting::until(ask).await;
}

/// Opens a home as [`Home::open`] does, after an idle node for steps has left it. Blocks, also within a runtime.
///
/// # Errors
/// Returns the errors of [`Home::open`].
pub fn open_vacated(home: &Path) -> Result<Home, HomeError> {
    match Home::open(home) {
        Err(HomeError::InUse(_)) => {}
        opened => return opened,
    }
    let ask = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.map(|runtime| runtime.block_on(vacate(home)))
    };
    // Without a thread, the home stays in use.
    std::thread::scope(|scope| {
        let _ = std::thread::Builder::new().spawn_scoped(scope, ask);
    });
    Home::open(home)
}
