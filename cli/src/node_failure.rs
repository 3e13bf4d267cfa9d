//! Ends a command with an error if its node fails.
//!
//! Every command starts its node through one function, which calls [`watch`]; `main` stops waiting
//! for the command then.

use essaim_node::{Node, NodeFailure};
use tokio::sync::SetOnce;

use crate::fail::Fail;

/// First failure of a node of this command.
static FAILURE: SetOnce<NodeFailure> = SetOnce::const_new();

/// Watches a node, and ends the running command if the node fails.
pub fn watch(node: &Node) {
    let failure = node.failure();
    tokio::spawn(async move { FAILURE.set(failure.await).ok() });
}

/// Runs a command until the command ends or its node fails.
///
/// # Errors
/// Returns the command's error, or the failure of the node.
pub async fn unless_failed(command: impl Future<Output = Result<(), Fail>>) -> Result<(), Fail> {
    tokio::select! {
        biased;
        failure = FAILURE.wait() => Err(Fail::of(failure, failure.hint())),
        done = command => done,
    }
}
