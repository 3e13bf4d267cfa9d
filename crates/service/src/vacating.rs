//! Vacating a home, which has room for one node. A node that a step has started stays for a while after the last step, and gives
//! way to any command that needs this very home: one that the user has named, or the one that has a job.

use std::path::Path;
use std::time::{Duration, Instant};

use essaim_store::{Home, HomeError};
use tokio::time::sleep;

use crate::{About, Service};

/// Beginning of the word by which a node that a step has started describes itself.
pub const LABEL: &str = "steps-";
/// Time in which a node notices that its last step has ended, or frees its home after it has ceased to answer.
const NOTICE: Duration = Duration::from_secs(2);
/// Time in which a node ends after it has agreed to.
const LEAVE: Duration = Duration::from_secs(30);
/// Interval between two looks at the home.
const POLL: Duration = Duration::from_millis(10);

/// Returns the label of a node, if a step has started it.
#[must_use]
pub fn label_of(about: &About) -> Option<&String> {
    about.network.iter().flatten().find(|word| word.starts_with(LABEL))
}

/// Ends the node in a home if steps have started it and none needs it, and waits until the home is free.
pub async fn vacate(home: &Path) {
    let began = Instant::now();
    let mut is_leaving = false;
    while Home::check_free(home).is_err()
        && began.elapsed() < if is_leaving { LEAVE } else { NOTICE }
    {
        if !is_leaving && let Some(node) = Service::connect(home).await {
            if label_of(node.about()).is_none() {
                return;
            }
            is_leaving = node.give_way().await;
        }
        sleep(POLL).await;
    }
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
