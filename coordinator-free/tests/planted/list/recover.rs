//! Planted mistakes in the takeover of chunks from members that are gone.

use crate::plant::{Edit, Plant, SIM};

#[rustfmt::skip]
pub fn plants() -> Vec<Plant> {
    vec![
        Plant {
            name: "given-up-unwritten",
            what: "a chunk is given up before its failure would survive a crash of the author",
            edits: &[Edit {
                file: "coordinator-free/src/member/results.rs",
                old: "author.failures.give_up(chunk, worker, &note); self.write_off(chunk, worker, note);",
                new: "author.failures.give_up(chunk, worker, &note); self.seal(chunk, Notice::GivenUp { chunk, worker, note }, &[]);",
            }],
            sim: "--seeds 100 --with doomed",
        },
        Plant {
            name: "given-up-forgotten",
            what: "an author that has restarted does not count the chunks that it had given up",
            edits: &[Edit {
                file: "coordinator-free/src/failures.rs",
                old: "failures: BTreeMap::new(), given_up,",
                new: "failures: BTreeMap::new(), given_up: 0 * given_up,",
            }],
            sim: "--seeds 100 --with doomed",
        },
        Plant {
            name: "failure-not-forgiven",
            what: "a failed chunk is for others, even if the author has forgotten where it failed",
            edits: &[Edit {
                file: "coordinator-free/src/member/messages.rs",
                old: "self.chunks.forgive_failures();",
                new: "",
            }],
            sim: "--seeds 400 --with flaky",
        },
        Plant {
            name: "late-chunk-copied-again",
            what: "every idle member gets a copy of the same late chunk",
            edits: &[Edit {
                file: "coordinator-free/src/endgame.rs",
                old: "left = left.difference(&chunks);",
                new: "left = left.difference(&ChunkSet::new());",
            }],
            sim: SIM,
        },
        Plant {
            name: "copied-before-due",
            what: "the last chunks of a job are copied although it is not late",
            edits: &[Edit {
                file: "coordinator-free/src/endgame.rs",
                old: "Endgame::Near { due } if now >= due",
                new: "Endgame::Near { due } if now <= due",
            }],
            sim: SIM,
        },
        Plant {
            name: "dead-not-inherited",
            what: "the chunks of a dead member are not taken over",
            edits: &[Edit {
                file: "coordinator-free/src/member/pulse.rs",
                old: "self.take_over(left, true);",
                new: "let _ = left;",
            }],
            sim: SIM,
        },
        Plant {
            name: "inherited-run-at-once",
            what: "an heir runs inherited chunks before the author has sent its seals",
            edits: &[Edit {
                file: "coordinator-free/src/takeover.rs",
                old: "chunks.has_deferred() && ctx.now >= self.wait_until && !last",
                new: "chunks.has_deferred() && !last",
            }],
            sim: SIM,
        },
        Plant {
            name: "inherited-never-run",
            what: "if the author does not answer, an heir waits for ever",
            edits: &[Edit {
                file: "coordinator-free/src/member/pulse.rs",
                old: "self.takeover.wait_until(self.ctx.now + self.stealing.patience(&self.ctx));",
                new: "self.takeover.wait_until(Duration::MAX);",
            }],
            sim: SIM,
        },
        Plant {
            name: "no-second-heir",
            what: "if the first heir does nothing, the second does not take over",
            edits: &[Edit {
                file: "coordinator-free/src/takeover.rs",
                old: "let before = usize::from(waited >= SECOND_HEIR);",
                new: "let before = 0 * usize::from(waited >= SECOND_HEIR);",
            }],
            sim: SIM,
        },
        Plant {
            name: "sleeper-blames-others",
            what: "a node that was asleep takes the others' silence for death",
            edits: &[Edit {
                file: "coordinator-free/src/member/pulse.rs",
                old: "self.excuse(slept);",
                new: "let _ = slept;",
            }],
            sim: SIM,
        },
        Plant {
            name: "rumours-stay-fresh",
            what: "contacts that are passed on look new each time",
            edits: &[Edit {
                file: "coordinator-free/src/contacts.rs",
                old: ".map(move |(contact, at)| contact.aged(now.saturating_sub(*at)))",
                new: ".map(move |(contact, _)| { let _ = now; *contact })",
            }],
            sim: SIM,
        },
        Plant {
            name: "end-not-told-late",
            what: "a node that still speaks of the job is not told that it has ended",
            edits: &[Edit {
                file: "coordinator-free/sim/src/drive.rs",
                old: "Ok(message) if self.nodes[to].ended.is_some() => { self.answer_late(to, from, &message); }",
                new: "Ok(_) if self.nodes[to].ended.is_some() => {}",
            }],
            sim: "--seeds 100 --from 500 --with loss",
        },
        Plant {
            name: "dead-for-ever",
            what: "a member that was taken for dead stays dead, whatever it sends",
            edits: &[Edit {
                file: "coordinator-free/src/peer/liveness.rs",
                old: "self.down = None; self.dead = None;",
                new: "self.down = None;",
            }],
            sim: SIM,
        },
        Plant {
            name: "silence-is-life",
            what: "no member is ever found dead by its silence",
            edits: &[Edit {
                file: "coordinator-free/src/peer/liveness.rs",
                old: "self.is_alive() && (down || (now >= self.heard + self.limit + more && !asked))",
                new: "{ let _ = (more, asked); self.is_alive() && down }",
            }],
            sim: SIM,
        },
        Plant {
            name: "orphans-left-alone",
            what: "orphaned chunks are not adopted",
            edits: &[Edit {
                file: "coordinator-free/src/takeover.rs",
                old: "if !enough || ripe.is_empty() {",
                new: "if true || !enough || ripe.is_empty() {",
            }],
            sim: "--seeds 40 --with author-restart",
        },
        Plant {
            name: "everybody-an-heir",
            what: "each member takes itself for the heir of a dead one",
            edits: &[Edit {
                file: "coordinator-free/src/takeover.rs",
                old: "others.filter(|hash| *hash < mine).count() <= before",
                new: "others.filter(|hash| *hash < mine).count() <= before + 999",
            }],
            sim: "--seeds 100 --with crash",
        },
        Plant {
            name: "conflicts-stand",
            what: "if two members hold one chunk, neither yields",
            edits: &[Edit {
                file: "coordinator-free/src/member/pulse.rs",
                old: "self.yield_chunks(&lost);",
                new: "let _ = lost;",
            }],
            sim: "--seeds 100 --with partition",
        },
        Plant {
            name: "hogs-left-alone",
            what: "a member that holds chunks and does not run them keeps them",
            edits: &[Edit {
                file: "coordinator-free/src/failure_detector.rs",
                old: "liveness.set_stalled(true); found = true;",
                new: "found = true;",
            }],
            sim: "--seeds 40 --with hog",
        },
        Plant {
            name: "leaver-keeps-its-queue",
            what: "a leaving member goes on holding the chunks that it has not started",
            edits: &[Edit {
                file: "coordinator-free/src/member/mod.rs",
                old: "self.chunks.leave(); self.hand_back();",
                new: "self.chunks.leave();",
            }],
            sim: "--seeds 40 --with leave",
        },
        Plant {
            name: "leaver-not-inherited",
            what: "chunks that a leaving member hands back are not taken over at once",
            edits: &[Edit {
                file: "coordinator-free/src/member/pulse.rs",
                old: "self.take_over(&freed, false);",
                new: "drop(freed);",
            }],
            sim: "--seeds 40 --with leave",
        },
    ]
}
