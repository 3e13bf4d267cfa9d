//! Way of each question of a peer to the part of this node that knows the answer.

use std::sync::Arc;

use essaim_jobs::{decode, encode};
use essaim_net as net;
use essaim_store::Blobs;
use essaim_view::wire::INQUIRY_BYTES;
use essaim_worker::native::Host;
use tokio::sync::{mpsc, oneshot};

use super::command::Command;
use crate::questions::{MARK, Question};
use crate::running::checkpoints::Shelf;
use crate::running::view_link;
use crate::views::Views;

/// Waits for the event loop's answer to a command.
fn ask<T>(
    commands: &mpsc::WeakSender<Command>,
    command: impl FnOnce(oneshot::Sender<T>) -> Command,
) -> Option<T> {
    let (reply, answer) = oneshot::channel();
    commands.upgrade()?.blocking_send(command(reply)).ok()?;
    answer.blocking_recv().ok()
}

/// Answers all questions of peers from now on.
pub(super) fn begin(
    net: &net::Handle,
    views: Arc<Views>,
    shelf: Arc<Shelf>,
    blobs: Arc<Blobs>,
    native: Option<Arc<Host>>,
    commands: mpsc::WeakSender<Command>,
) {
    net.answer_questions(Arc::new(move |peer, bytes| {
        let holds =
            |job, step| ask(&commands, |reply| Command::Holds(peer, job, step, reply)).flatten();
        let of_host = |question| ask(&commands, |reply| Command::Asked(question, reply));
        let Some(question) = bytes.strip_prefix(&[MARK]) else {
            return views.answer_peer(peer, bytes, holds);
        };
        match decode(question, INQUIRY_BYTES) {
            Ok(Question::Checkpoint(job, chunk, question)) => shelf.answer(job, chunk, question),
            Ok(Question::Hello) => encode(&true),
            Ok(Question::Host(question)) => of_host(question).unwrap_or_default(),
            Ok(Question::Piece(author, name)) => {
                encode(&view_link::lend(&views, native.as_deref(), &blobs, author, name))
            }
            Err(_) => Vec::new(),
        }
    }));
}
