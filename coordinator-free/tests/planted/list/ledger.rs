//! Planted mistakes in the ledger (replicated state) of a job: accepted statements, and merging.

use crate::plant::{Edit, Plant, SIM};

#[rustfmt::skip]
pub fn plants() -> Vec<Plant> {
    vec![
        Plant {
            name: "seal-unverified",
            what: "anyone seals under the author's name",
            edits: &[Edit {
                file: "coordinator-free/src/ledger.rs",
                old: "new.verify().map_err(|_| Rejection::Signature)?; if new.body.term > self.term {",
                new: "if new.body.term > self.term {",
            }],
            sim: SIM,
        },
        Plant {
            name: "ban-unverified",
            what: "anyone bans under the author's name",
            edits: &[Edit {
                file: "coordinator-free/src/ledger.rs",
                old: "new.verify().map_err(|_| Rejection::Signature)?; self.bans.insert",
                new: "self.bans.insert",
            }],
            sim: SIM,
        },
        Plant {
            name: "record-unverified",
            what: "anyone writes anyone's record",
            edits: &[Edit {
                file: "coordinator-free/src/ledger.rs",
                old: "record.verify().map_err(|_| Rejection::Signature)",
                new: "Ok(())",
            }],
            sim: SIM,
        },
        Plant {
            name: "own-record-unverified",
            what: "anyone sets the version of a member's own record, up to the highest number",
            edits: &[Edit {
                file: "coordinator-free/src/gossip.rs",
                old: "record.verify().map_err(|_| Rejection::Signature)?; self.seq",
                new: "self.seq",
            }],
            sim: SIM,
        },
        Plant {
            name: "close-unverified",
            what: "anyone ends the job under the author's name",
            edits: &[Edit {
                file: "coordinator-free/src/member/messages.rs",
                old: "close.verify().map_err(|_| Rejection::Signature)?;",
                new: "",
            }],
            sim: SIM,
        },
        Plant {
            name: "results-unverified",
            what: "anyone reports results under a worker's name",
            edits: &[Edit {
                file: "coordinator-free/src/context.rs",
                old: "results.verify().map_err(|_| Rejection::Signature)",
                new: "Ok(())",
            }],
            sim: SIM,
        },
        Plant {
            name: "older-record-wins",
            what: "of two records the older one wins",
            edits: &[Edit {
                file: "coordinator-free/src/ledger.rs",
                old: "known.body.seq > new.body.seq",
                new: "known.body.seq < new.body.seq",
            }],
            sim: SIM,
        },
        Plant {
            name: "last-of-two-equals-wins",
            what: "of two records of one version the one that came last wins",
            edits: &[Edit {
                file: "coordinator-free/src/ledger.rs",
                old: "if known.is_some_and(stands) { return Ok(None); }",
                new: "let _ = stands;",
            }],
            sim: SIM,
        },
        Plant {
            name: "sealed-replaced",
            what: "a seal replaces what was sealed before it",
            edits: &[Edit {
                file: "coordinator-free/src/ledger.rs",
                old: "self.sealed = intervals::union([&self.sealed, &new.body.chunks]);",
                new: "self.sealed = new.body.chunks.clone();",
            }],
            sim: SIM,
        },
        Plant {
            name: "answer-without-seals",
            what: "the answer to a digest lacks the seals",
            edits: &[Edit {
                file: "coordinator-free/src/member/messages.rs",
                old: "(self.ctx.group == FIRST_GROUP && is_behind);",
                new: "(is_behind && false);",
            }],
            sim: SIM,
        },
        Plant {
            name: "answer-without-bans",
            what: "the answer to a digest lacks the bans",
            edits: &[Edit {
                file: "coordinator-free/src/gossip.rs",
                old: "usize::from(banned) < ctx.ledger.bans().len()",
                new: "usize::from(banned) > ctx.ledger.bans().len()",
            }],
            sim: SIM,
        },
        Plant {
            name: "author-forgets-its-seals",
            what: "an author that was restarted does not know what it had sealed",
            edits: &[Edit {
                file: "coordinator-free/src/member/mod.rs",
                old: "self.ctx.ledger.seal(&sealed);",
                new: "drop(sealed);",
            }],
            sim: "--seeds 40 --with author-restart",
        },
    ]
}
