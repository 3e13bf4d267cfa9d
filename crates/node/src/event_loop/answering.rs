//! Way of each question of a peer to the part of this node that knows the answer.

use std::sync::Arc;

use essaim_jobs::{decode, encode};
use essaim_net as net;
use essaim_view::wire::INQUIRY_BYTES;
use tokio::sync::{mpsc, oneshot};

use super::command::Command;
use crate::questions::{MARK, Question};
use crate::running::checkpoints::Shelf;
use crate::views::Views;

/// Answers all questions of peers from now on.
pub(super) fn begin(
    net: &net::Handle,
    views: Arc<Views>,
    shelf: Arc<Shelf>,
    commands: mpsc::WeakSender<Command>,
) {
    let of_host = move |question| {
        let (reply, answer) = oneshot::channel();
        commands.upgrade()?.blocking_send(Command::Asked(question, reply)).ok()?;
        answer.blocking_recv().ok()
    };
    net.answer_questions(Arc::new(move |bytes| {
        let Some(question) = bytes.strip_prefix(&[MARK]) else { return views.answer_peer(bytes) };
        match decode(question, INQUIRY_BYTES) {
            Ok(Question::Checkpoint(job, chunk, question)) => shelf.answer(job, chunk, question),
            Ok(Question::Hello) => encode(&true),
            Ok(Question::Host(question)) => of_host(question).unwrap_or_default(),
            Err(_) => Vec::new(),
        }
    }));
}
