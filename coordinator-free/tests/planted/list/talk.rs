//! Planted mistakes in the number and the recipients of messages.

use crate::plant::{Edit, Plant, SIM};

#[rustfmt::skip]
pub fn plants() -> Vec<Plant> {
    vec![
        Plant {
            name: "flood-heard",
            what: "the rate of messages from a peer is not limited",
            edits: &[Edit {
                file: "coordinator-free/src/peer/mod.rs",
                old: "let may = left >= 1.0;",
                new: "let may = true;",
            }],
            sim: "--seeds 40 --with spam",
        },
        Plant {
            name: "digests-answered-at-once",
            what: "the rate of answers to digests is not limited",
            edits: &[Edit {
                file: "coordinator-free/src/peer/mod.rs",
                old: "self.compared.is_some_and(|at| now < at + gap)",
                new: "self.compared.is_some_and(|at| now < at)",
            }],
            sim: "--seeds 40 --with spam",
        },
        Plant {
            name: "gossip-without-pause",
            what: "a record is announced whenever it changes",
            edits: &[Edit {
                file: "coordinator-free/src/gossip.rs",
                old: "self.announced.map_or(Duration::ZERO, |announced| announced + gap)",
                new: "self.announced.map_or(Duration::ZERO, |announced| announced + gap / 20)",
            }],
            sim: "--seeds 1000",
        },
        Plant {
            name: "never-compared",
            what: "members compare ledgers with the author only",
            edits: &[Edit {
                file: "coordinator-free/src/gossip.rs",
                old: "self.send_digest(ctx, chunks, chosen);",
                new: "let _ = chosen;",
            }],
            sim: SIM,
        },
    ]
}
