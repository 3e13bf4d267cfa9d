//! Planted mistakes in the transfer of chunks between members.

use crate::plant::{Edit, Plant, SIM};

#[rustfmt::skip]
pub fn plants() -> Vec<Plant> {
    vec![
        Plant {
            name: "granted-and-run",
            what: "a member that grants chunks runs them too",
            edits: &[Edit {
                file: "coordinator-free/src/chunks/split.rs",
                old: "let mut given = intervals::last_spans(&given, GRANT_SPANS); self.queue = self.queue.difference(&given);",
                new: "let mut given = intervals::last_spans(&given, GRANT_SPANS);",
            }],
            sim: SIM,
        },
        Plant {
            name: "share-loses-its-last",
            what: "the last chunk of a share leaves the queue and is not given",
            edits: &[Edit {
                file: "coordinator-free/src/chunks/split.rs",
                old: "let mut stop = Vec::new();",
                new: "let mut stop = Vec::new(); if given.len() > 1 { given.take_back(1); }",
            }],
            sim: SIM,
        },
        Plant {
            name: "grant-taken-and-still-held",
            what: "a member whose grant is acknowledged goes on holding the chunks",
            edits: &[Edit {
                file: "coordinator-free/src/chunks/mod.rs",
                old: "self.release(&grant.chunks);",
                new: "drop(grant);",
            }],
            sim: SIM,
        },
        Plant {
            name: "grant-taken-and-taken-back",
            what: "a grant is taken back though it was acknowledged",
            edits: &[Edit {
                file: "coordinator-free/src/member/stealing.rs",
                old: "is_some_and(|grant| grant.ask == ask) { self.grant_taken(from);",
                new: "is_some_and(|grant| grant.ask == ask) { self.grant_failed(from);",
            }],
            sim: SIM,
        },
        Plant {
            name: "grant-dropped",
            what: "a grant that is not acknowledged is forgotten",
            edits: &[Edit {
                file: "coordinator-free/src/chunks/mod.rs",
                old: "self.requeue(&grant.chunks);",
                new: "self.held = self.held.difference(&grant.chunks);",
            }],
            sim: SIM,
        },
        Plant {
            name: "any-asking-acknowledges",
            what: "the acknowledgement of an earlier grant acknowledges the last one",
            edits: &[Edit {
                file: "coordinator-free/src/member/stealing.rs",
                old: "is_some_and(|grant| grant.ask == ask) { self.grant_taken(from);",
                new: "is_some_and(|_| ask > 0) { self.grant_taken(from);",
            }],
            sim: SIM,
        },
        Plant {
            name: "grant-nobody-asked-for",
            what: "chunks are taken from a member that was not asked",
            edits: &[Edit {
                file: "coordinator-free/src/member/stealing.rs",
                old: "self.stealing.on_answer(&mut self.ctx, from, ask)?; self.stealing.note_grant",
                new: "drop(self.stealing.on_answer(&mut self.ctx, from, ask)); self.stealing.note_grant",
            }],
            sim: SIM,
        },
        Plant {
            name: "acknowledged-once",
            what: "an acknowledgement that was lost is not repeated",
            edits: &[Edit {
                file: "coordinator-free/src/member/stealing.rs",
                old: "self.ctx.send(from, Message::Taken { ask }); return Ok(());",
                new: "return Ok(());",
            }],
            sim: SIM,
        },
        Plant {
            name: "results-sent-once",
            what: "results that were lost on the way are not sent again",
            edits: &[Edit {
                file: "coordinator-free/src/outbox.rs",
                old: "self.remember(now + delay, results.receipt.body.chunks.clone(), attempt);",
                new: "let _ = (now + delay, attempt);",
            }],
            sim: SIM,
        },
    ]
}
