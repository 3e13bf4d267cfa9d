//! Invitation of idle peers by the author's node, as long as chunks wait for one.

use std::time::Duration;

use essaim_jobs::Trust;

use super::Member;
use crate::author::Author;
use crate::invitation::{HANDFUL, Invitation, Progress, VOTERS};
use crate::io::Output;

/// Time in which the author's node can usually load the program. If it needs longer, peers begin
/// without it.
const LOADING: Duration = Duration::from_secs(1);
/// Age from which on a job looks for members even if its author's node can run all chunks. They
/// continue the job if the user interrupts the command.
const LONG: Duration = Duration::from_secs(5);
/// Number of such members.
const KEEPERS: u32 = 2;

impl Member {
    /// Returns the latest invitation to idle peers. Only the author's member invites any.
    #[must_use]
    pub fn invitation(&self) -> Invitation {
        self.author.as_ref().map(|author| author.invitations.latest()).unwrap_or_default()
    }

    /// Invites peers to which the author can hand the job over.
    pub(super) fn will_leave(&mut self) {
        if let Some(author) = &mut self.author {
            author.invitations.on_leaving(self.ctx.now);
        }
    }

    /// Calculates the invitation anew if it is time to. Has it announced at once if it is for many
    /// more peers than before.
    pub(super) fn invite(&mut self) {
        let now = self.ctx.now;
        let is_due = |author: &&Author| now >= author.invitations.look_at();
        let Some(author) = self.author.as_ref().filter(|author| is_due(author) && !self.ended)
        else {
            return;
        };
        let progress = self.progress(author.invitations.open(now), author.invitations.is_leaving());
        let Some(author) = &mut self.author else { return };
        if author.invitations.look(now, &progress) {
            self.ctx.emit(Output::Invite);
        }
    }

    /// Returns the progress of the job, which was opened the time `open` ago. The claims of other
    /// members about their speed count only if this node runs no chunks. Then the slowest member
    /// counts, so that liars cannot keep honest peers out by making the job look short.
    fn progress(&self, open: Duration, is_leaving: bool) -> Progress {
        let now = self.ctx.now;
        let config = &self.ctx.config;
        let mine = self.chunks.load();
        let living = || self.ctx.peers.values().filter(|peer| peer.alive());
        let waiting = if self.ctx.is_supervised() {
            mine.queued
        } else {
            living().map(|peer| peer.queued(now)).fold(mine.queued, u32::saturating_add)
        };
        let is_loading = config.will_run && mine.chunk_micros == 0 && open < LOADING;
        let runs_chunks = mine.threads > 0 || is_loading;
        let micros = |micros: u32| Duration::from_micros(micros.into());
        let chunk = if mine.chunk_micros > 0 {
            Some(micros(mine.chunk_micros))
        } else if runs_chunks {
            Some(self.chunks.longest_run(now))
        } else {
            let longest = living().map(|peer| peer.load.chunk_micros).max();
            longest.filter(|known| *known > 0).map(|known| micros(known).min(open))
        };
        let needed = if config.has_unchecked_steps() {
            // Nobody knows how many steps will come.
            u16::MAX.into()
        } else if !runs_chunks && (config.trust == Trust::Quorum || config.copies > 1) {
            VOTERS
        } else if !runs_chunks || config.copies > 1 || mine.blocked > 0 || is_leaving {
            HANDFUL
        } else {
            0
        };
        // The number of peers at the head of the line is random, and some of them lend nothing.
        let least = match needed {
            0 if open < LONG => 0,
            0 => KEEPERS,
            _ => (needed / 2).max(config.copies.into()),
        };
        // Only the members would know how long the chunks take, and each round trip to learn it leaves machines idle.
        let needs_all = !runs_chunks && !config.will_run && !config.are_results_checked();
        Progress {
            waiting,
            sealed: self.ctx.ledger.sealed().len(),
            chunk,
            needed: if needs_all { needed.max(waiting) } else { needed },
            members: living().filter(|peer| peer.runs_chunks()).count() as u32,
            least,
        }
    }
}
