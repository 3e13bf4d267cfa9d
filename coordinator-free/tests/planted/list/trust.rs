//! Planted mistakes in the verification of results, in bans, and in the storage of outputs.

use crate::plant::{Edit, Plant, SIM};

#[rustfmt::skip]
pub fn plants() -> Vec<Plant> {
    vec![
        Plant {
            name: "anyone-may-answer",
            what: "a result counts although its worker was not given the chunk",
            edits: &[Edit {
                file: "coordinator-free/src/verification/leases.rs",
                old: "|| (is_own_run && self.was_given(worker, chunk))",
                new: "|| true",
            }],
            sim: "attacks",
        },
        Plant {
            name: "claims-widen-the-window",
            what: "the number of threads that a newcomer claims decides how much it gets",
            edits: &[Edit {
                file: "coordinator-free/src/verification/auditor.rs",
                old: "u64::from(threads).min(THREADS << doubled)",
                new: "u64::from(threads)",
            }],
            sim: "attacks",
        },
        Plant {
            name: "newcomers-unchecked",
            what: "the first results of a newcomer are not checked more often than others",
            edits: &[Edit {
                file: "coordinator-free/src/verification/auditor.rs",
                old: "let batch = match credibility.checks() {",
                new: "let batch = match credibility.checks() + KNOWN {",
            }],
            sim: "attacks",
        },
        Plant {
            name: "believed-out-of-order",
            what: "results are believed while earlier ones are being checked",
            edits: &[Edit {
                file: "coordinator-free/src/verification/auditor.rs",
                old: "&& !credibility.checking.contains_key(first.key())",
                new: "",
            }],
            sim: "--seeds 1000 --with attack",
        },
        Plant {
            name: "lies-cost-no-round",
            what: "a drawn result that is wrong does not void the sample",
            edits: &[Edit {
                file: "coordinator-free/src/verification/sample.rs",
                old: "if is_lost {",
                new: "if is_lost && false {",
            }],
            sim: SIM,
        },
        Plant {
            name: "no-sample",
            what: "nothing is drawn for the runs of the author",
            edits: &[Edit {
                file: "coordinator-free/src/verification/sample.rs",
                old: "f64::from(*ticket) < rate * TICKETS",
                new: "f64::from(*ticket) < rate * 0.0",
            }],
            sim: "attacks keys",
        },
        Plant {
            name: "liar-stays-printed",
            what: "final results of a member that is caught do not run again",
            edits: &[Edit {
                file: "coordinator-free/src/verification/strikes.rs",
                old: "self.suspect(Stranger::Member(node));",
                new: "let _ = Stranger::Member(node);",
            }],
            sim: SIM,
        },
        Plant {
            name: "votes-before-the-author",
            what: "peers outvote one another although the author's node could decide",
            edits: &[Edit {
                file: "coordinator-free/src/verification/votes.rs",
                old: "if self.can_decide(chunk) || (early && may_wait) {",
                new: "if early && may_wait {",
            }],
            sim: SIM,
        },
        Plant {
            name: "worker-checks-itself",
            what: "a chunk is given to be checked to the member that ran it",
            edits: &[Edit {
                file: "coordinator-free/src/verification/checks.rs",
                old: "&& ballot.vote_of(node).is_none_or(|vote| !vote.is_own_run)",
                new: "",
            }],
            sim: "--seeds 200 --only attack",
        },
        Plant {
            name: "failure-without-witness",
            what: "the word of one peer ends a job",
            edits: &[Edit {
                file: "coordinator-free/src/member/results.rs",
                old: "!is_own && author.verification.can_decide(chunk);",
                new: "false;",
            }],
            sim: SIM,
        },
        Plant {
            name: "liar-keeps-its-results",
            what: "the other results of a member that was caught are not checked again",
            edits: &[Edit {
                file: "coordinator-free/src/verification/auditor.rs",
                old: "for serial in credibility.unchecked(0, credibility.serial) {",
                new: "for serial in credibility.unchecked(0, 0) {",
            }],
            sim: "--seeds 400 --only attack",
        },
        Plant {
            name: "liar-never-banned",
            what: "a member that lies again and again is not banned",
            edits: &[Edit {
                file: "coordinator-free/src/verification/credibility.rs",
                old: "self.wrong >= 2 && self.right < RIGHT_PER_WRONG * self.wrong",
                new: "self.wrong == RIGHT_PER_WRONG << 20",
            }],
            sim: "--seeds 400 --only attack",
        },
        Plant {
            name: "honest-struck",
            what: "members that returned the right result are blamed",
            edits: &[Edit {
                file: "coordinator-free/src/verification/votes.rs",
                old: "for node in blamed.into_iter().filter(|node| *node != me) {",
                new: "for node in self.voters(chunk).into_iter().filter(|node| *node != me) {",
            }],
            sim: "attacks",
        },
        Plant {
            name: "check-awaited-for-ever",
            what: "a check that is not answered is not given to another member",
            edits: &[Edit {
                file: "coordinator-free/src/verification/checks.rs",
                old: "&& (ctx.now >= check.since + patience(check.chunks) || ctx.now >= answered + patience(LEAST_CHUNKS))",
                new: "&& ctx.now > 1_000 * (answered + patience(check.chunks))",
            }],
            sim: "--seeds 400 --only attack",
        },
        Plant {
            name: "lease-never-overdue",
            what: "chunks stay with a member that does not answer",
            edits: &[Edit {
                file: "coordinator-free/src/verification/leases.rs",
                old: "(ctx.now >= member.progress + patience).then_some(*node)",
                new: "(ctx.now >= member.progress + 1_000 * patience).then_some(*node)",
            }],
            sim: "attacks",
        },
        Plant {
            name: "made-up-members",
            what: "a member takes any peer's word for it that others exist",
            edits: &[Edit {
                file: "coordinator-free/src/member/messages.rs",
                old: "!self.ctx.config.are_results_checked() || from",
                new: "true || from",
            }],
            sim: "--seeds 600 --only attack",
        },
        Plant {
            name: "chunks-beyond-the-job",
            what: "messages may name chunks that the job does not have",
            edits: &[Edit {
                file: "coordinator-free/src/member/messages.rs",
                old: "if message.chunks().is_some_and(|chunks| chunks.end() > self.ctx.config.chunks) {",
                new: "if message.chunks().is_some_and(|chunks| chunks.end() == 0) {",
            }],
            sim: "attacks",
        },
        Plant {
            name: "kept-results-confirm",
            what: "two members that have kept one result confirm it",
            edits: &[Edit {
                file: "coordinator-free/src/verification/ballot.rs",
                old: "self.votes.iter().filter(|vote| vote.is_own_run).count()",
                new: "self.votes.len()",
            }],
            sim: "--seeds 400 --with detached,liar",
        },
        Plant {
            name: "one-voice-too-few",
            what: "one vote less than the number of copies is enough",
            edits: &[Edit {
                file: "coordinator-free/src/verification/mod.rs",
                old: "matches!(self.rule, Rule::Copies(copies) if votes >= copies as f64)",
                new: "matches!(self.rule, Rule::Copies(copies) if votes + 1.0 >= copies as f64)",
            }],
            sim: "--seeds 400 --only liar",
        },
        Plant {
            name: "sealed-before-safe",
            what: "a chunk is sealed though its output could not be fetched",
            edits: &[Edit {
                file: "coordinator-free/src/verification/votes.rs",
                old: "ballot.collecting.extract_if(.., |asked| *asked == worker).next()?; if safe {",
                new: "ballot.collecting.extract_if(.., |asked| *asked == worker).next()?; if safe || self.chunks > 0 {",
            }],
            sim: SIM,
        },
        Plant {
            name: "late-checks-alone",
            what: "the members at hand decide about a result although others could check it",
            edits: &[Edit {
                file: "coordinator-free/src/verification/checks.rs",
                old: "ctx.now >= since + ALONE && !self.is_anyone_left(ctx, chunk);",
                new: "ctx.now >= since + ALONE;",
            }],
            sim: "--seeds 400 --only attack",
        },
        Plant {
            name: "any-failure-refutes",
            what: "a failure on one machine outweighs the results of others",
            edits: &[Edit {
                file: "coordinator-free/src/verification/checks.rs",
                old: "if is_everywhere && !ballot",
                new: "if !ballot",
            }],
            sim: SIM,
        },
        Plant {
            name: "banned-and-heard",
            what: "messages of banned members are accepted",
            edits: &[Edit {
                file: "coordinator-free/src/member/messages.rs",
                old: "if self.is_banned(&from) { return Err(Rejection::Banned); }",
                new: "",
            }],
            sim: SIM,
        },
        Plant {
            name: "dropped-before-sealed",
            what: "a worker drops an output when it has sent its receipt",
            edits: &[Edit {
                file: "coordinator-free/src/member/mod.rs",
                old: "self.ctx.send(self.ctx.config.author_node, Message::Results(results));",
                new: "self.ctx.emit(Output::Release(results.receipt.body.chunks.clone()));\
                      self.ctx.send(self.ctx.config.author_node, Message::Results(results));",
            }],
            sim: SIM,
        },
        Plant {
            name: "window-out-of-order",
            what: "a passed check widens a member's limit while earlier results are being checked",
            edits: &[Edit {
                file: "coordinator-free/src/verification/credibility.rs",
                old: "self.unsettled.extract_if(..first, |_| true)",
                new: "self.unsettled.extract_if(.., |_| first > 0)",
            }],
            sim: "attacks",
        },
        Plant {
            name: "pace-of-the-fastest",
            what: "the member that answers soonest sets the deadlines of all",
            edits: &[Edit {
                file: "coordinator-free/src/verification/pace.rs",
                old: "paces.get(paces.len() / FASTER).copied()",
                new: "paces.first().copied()",
            }],
            sim: SIM,
        },
        Plant {
            name: "majority-at-once",
            what: "the members at hand decide a dispute before others have had time to join",
            edits: &[Edit {
                file: "coordinator-free/src/verification/checks.rs",
                old: "ctx.now >= since + ALONE && !self.is_anyone_left(ctx, chunk);",
                new: "ctx.now >= since && !self.is_anyone_left(ctx, chunk);",
            }],
            sim: "--seeds 400 --only attack",
        },
        Plant {
            name: "idle-liars-check",
            what: "members that never work are asked for most checks",
            edits: &[Edit {
                file: "coordinator-free/src/verification/checks.rs",
                old: "if self.is_long() { Conduct::awaited } else { Conduct::checks }",
                new: "if self.is_long() { Conduct::checks } else { Conduct::awaited }",
            }],
            sim: "--seeds 1000 --only attack",
        },
        Plant {
            name: "first-takes-all",
            what: "the first member to ask gets as many chunks as it claims to have threads",
            edits: &[Edit {
                file: "coordinator-free/src/member/assigning.rs",
                old: "if is_known { part.max(least).ceil() as u64 } else { first };",
                new: "if is_known || first > 0 { part.max(least).ceil() as u64 } else { first };",
            }],
            sim: "attacks",
        },
        Plant {
            name: "answers-of-the-banned",
            what: "results that follow the lie that gets a member banned are lost with their chunks",
            edits: &[Edit {
                file: "coordinator-free/src/member/results.rs",
                old: "self.end_answers(&receipt.chunks);",
                new: "",
            }],
            sim: SIM,
        },
        Plant {
            name: "unacknowledged-grants",
            what: "a member that acknowledges no grant gets the same chunks again at once",
            edits: &[Edit {
                file: "coordinator-free/src/member/stealing.rs",
                old: "author.verification.ignored(self.ctx.now, to);",
                new: "",
            }],
            sim: "attacks",
        },
        Plant {
            name: "claims-beat-measurements",
            what: "a member that claims to be fast gets most of the queue",
            edits: &[
                Edit {
                    file: "coordinator-free/src/verification/leases.rs",
                    old: "claimed.min(self.measured_rate(node).map_or(unproven, |rate| GROWTH * rate))",
                    new: "claimed.max(self.measured_rate(node).map_or(unproven, |rate| GROWTH * rate))",
                },
                Edit {
                    file: "coordinator-free/src/verification/leases.rs",
                    old: "claimed.min(THREADS.max(seen as u16))",
                    new: "claimed.max(THREADS.max(seen as u16))",
                },
            ],
            sim: "attacks",
        },
        Plant {
            name: "unproven-without-limit",
            what: "a member that has passed some checks may answer all chunks of the job at once",
            edits: &[Edit {
                file: "coordinator-free/src/verification/leases.rs",
                old: "self.auditor.until_believed() + (f64::from",
                new: "u64::from(u32::MAX) + (f64::from",
            }],
            sim: "attacks",
        },
        Plant {
            name: "blame-without-proof",
            what: "members that reported a failure are blamed although the chunk's output is unchecked",
            edits: &[Edit {
                file: "coordinator-free/src/member/results.rs",
                old: "if !provers.is_empty() &&",
                new: "if !matches!(notice, Notice::GivenUp { .. }) &&",
            }],
            sim: SIM,
        },
        Plant {
            name: "lone-lie-stands",
            what: "the only output of a chunk is kept although the chunk fails at all others",
            edits: &[Edit {
                file: "coordinator-free/src/verification/checks.rs",
                old: "if is_alone && self.is_refuted(chunk) {",
                new: "if false && self.is_refuted(chunk) {",
            }],
            sim: "--from 400 --seeds 10 --with doomed",
        },
        Plant {
            name: "failures-fill-the-window",
            what: "members that reported many failures get no further chunks, though others confirm them",
            edits: &[Edit {
                file: "coordinator-free/src/verification/checks.rs",
                old: "is_everywhere || failed.iter().any(|(other, is_credible)| *is_credible && other != node)",
                new: "is_everywhere && failed.is_empty()",
            }],
            sim: "--from 290 --seeds 10 --with doomed",
        },
        Plant {
            name: "silence-sets-the-pace",
            what: "members that never answer decide how long a chunk may take",
            edits: &[Edit {
                file: "coordinator-free/src/verification/pace.rs",
                old: "if own > 0.0 { longest.min(SLOWER * own) } else { longest }",
                new: "longest",
            }],
            sim: SIM,
        },
        Plant {
            name: "banned-word-counts",
            what: "a chunk is given up on the word of a member that was banned since",
            edits: &[Edit {
                file: "coordinator-free/src/member/results.rs",
                old: "author.failures.drop_reports(&node);",
                new: "let _ = &author.failures;",
            }],
            sim: "--seeds 40 --with leave",
        },
    ]
}
