//! Ends a command with an error if its node fails.
//!
//! Every command starts its node through one function, which calls [`watch`]; `main` stops waiting
//! for the command then.

use std::sync::OnceLock;

use essaim_node::{Node, NodeFailure};
use tokio::sync::Notify;

use crate::fail::Fail;

static FAILURE: OnceLock<NodeFailure> = OnceLock::new();
static REPORT: Notify = Notify::const_new();

/// Watches a node, and ends the running command if the node fails.
pub fn watch(node: &Node) {
    let failure = node.failure();
    tokio::spawn(async move {
        let _ = FAILURE.set(failure.await);
        REPORT.notify_one();
    });
}

/// Runs a command until the command ends or its node fails.
///
/// # Errors
/// Returns the command's error, or the failure of the node.
pub async fn unless_failed(command: impl Future<Output = Result<(), Fail>>) -> Result<(), Fail> {
    tokio::select! {
        biased;
        failure = reported() => Err(Fail::of(&failure, failure.hint())),
        done = command => done,
    }
}

async fn reported() -> NodeFailure {
    loop {
        if let Some(failure) = FAILURE.get() {
            return *failure;
        }
        REPORT.notified().await;
    }
}
