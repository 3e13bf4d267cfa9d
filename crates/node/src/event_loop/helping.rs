//! Volunteer's side of a link: finds the link's gate, checks its card, and begins and ends the [`Visit`]s there. Such a
//! node takes no other job. Its peers are other holders of the link, who share files and pass the card on.

use essaim_jobs::{AuthorId, NodeId, Signed, printable_line};
use essaim_net::Event;

use super::context::Context;
use super::history::WorkLog;
use super::programs::Programs;
use super::visit::Visit;
use crate::config::Volunteering;
use crate::observing::status::{Plea, PleaState};
use crate::running::reports::QuotaOwners;
use crate::tabs::card::{AT_WORK, Card, Word, is_genuine};
use crate::tabs::messages::Farewell;

/// Number of the calls of [`Helping::search`] without an answer after which only one in [`SELDOM`] does something.
const EAGER: u64 = 300;
const SELDOM: u64 = 10;

/// State of a node that has joined by a link.
pub(super) struct Helping {
    terms: Volunteering,
    quota_owners: QuotaOwners,
    card: Option<Signed<Card>>,
    state: PleaState,
    /// True if the gate itself has shown the card. Another holder may not know that the link was extended.
    has_met: bool,
    /// True if the gate has shown its card since the latest look.
    is_answered: bool,
    searches: u64,
    pub(super) visit: Option<Visit>,
}

impl Helping {
    pub(super) fn new(terms: Volunteering, quota_owners: QuotaOwners) -> Helping {
        Helping {
            terms,
            quota_owners,
            card: None,
            state: PleaState::default(),
            has_met: false,
            is_answered: false,
            searches: 0,
            visit: None,
        }
    }

    fn gate(&self) -> Option<NodeId> {
        self.card.as_ref().map(|card| card.body.gate)
    }

    pub(super) fn plea(&self, ctx: &Context, work: &WorkLog) -> Plea {
        let Some(Signed { body, signer, .. }) = &self.card else { return Plea::default() };
        let person = work.people.label(AuthorId(*signer));
        let about = printable_line(&body.about);
        let is_blocked =
            self.state == PleaState::Connected && !ctx.node.admission.serves(&AuthorId(*signer));
        Plea {
            person,
            about,
            until: body.until,
            state: if is_blocked { PleaState::Blocked } else { self.state },
        }
    }

    /// Searches for the gate, unless this node is working there.
    pub(super) async fn search(&mut self, ctx: &Context, programs: &mut Programs) {
        if self.visit.as_ref().is_some_and(Visit::is_silent) {
            self.leave(ctx, programs, PleaState::Searching);
        }
        match self.visit {
            Some(_) => ctx.node.net.subscribe(AT_WORK).await,
            None => ctx.node.net.unsubscribe(AT_WORK).await,
        }
        let is_searching = self.state == PleaState::Searching;
        ctx.node.net.seek_member(is_searching);
        self.searches = if is_searching { self.searches + 1 } else { 0 };
        if self.visit.is_some() || self.searches > EAGER && !self.searches.is_multiple_of(SELDOM) {
            return;
        } else if is_searching
            && self.has_met
            && self.card.as_ref().is_some_and(|card| card.body.left().is_zero())
        {
            self.state = PleaState::Ended;
        } else if is_searching {
            ctx.node.net.try_addresses(self.terms.addresses.clone()).await;
        }
        match self.gate() {
            Some(gate) => say(ctx, gate, Word::Knock),
            None => ctx.peers.connected().iter().for_each(|peer| say(ctx, *peer, Word::Knock)),
        }
    }

    /// Begins a visit if the gate has answered, or ends it, as the node lends `cores` cores.
    pub(super) fn follow(&mut self, ctx: &Context, programs: &mut Programs, cores: u16) {
        let Some(Signed { body, signer, .. }) = &self.card else { return };
        let gate = body.gate;
        let author = AuthorId(*signer);
        let may_begin = std::mem::take(&mut self.is_answered) && self.visit.is_none();
        if cores == 0 || !ctx.node.admission.serves(&author) {
            self.leave(ctx, programs, self.state);
        } else if may_begin && matches!(self.state, PleaState::Connected | PleaState::Full) {
            let visit =
                self.visit.insert(Visit::new(ctx, gate, author, self.quota_owners.clone())).number;
            let Volunteering { name, is_named, .. } = self.terms.clone();
            say(ctx, gate, Word::Hello { visit, name, is_named, cores: ctx.node.cpus });
        }
    }

    /// Ends the visit, if there is one.
    pub(super) fn leave(&mut self, ctx: &Context, programs: &mut Programs, state: PleaState) {
        if let Some((visit, gate)) = self.visit.take().zip(self.gate()) {
            say(ctx, gate, Word::Farewell(visit.number, Farewell::Lost));
            visit.end(ctx, programs);
        }
        if !matches!(self.state, PleaState::Ended | PleaState::Banned) {
            self.state = state;
        }
    }

    pub(super) fn on_event(
        &mut self,
        ctx: &mut Context,
        programs: &mut Programs,
        work: &mut WorkLog,
        event: &Event,
    ) {
        let (from, message) = match event {
            Event::Direct { from, message } => (*from, message),
            Event::Up(peer) if self.visit.is_none() => return say(ctx, *peer, Word::Knock),
            Event::Down(peer) | Event::Unreachable(peer) if Some(*peer) == self.gate() => {
                return self.leave(ctx, programs, PleaState::Searching);
            }
            _ => return,
        };
        let is_gate = Some(from) == self.gate();
        let visit = if is_gate { self.visit.as_mut() } else { None };
        match (Word::read(message), visit) {
            (Some(Word::Knock), _) => {
                self.card.iter().for_each(|card| say(ctx, from, Word::Card(card.clone().into())));
            }
            (Some(Word::Card(card)), _) if is_genuine(&card, self.terms.secret) => {
                self.on_card(ctx, programs, work, from, *card);
            }
            (Some(Word::Tab(number, order)), Some(visit)) if number == visit.number => {
                self.state = PleaState::Connected;
                visit.on_order(ctx, programs, &order);
            }
            (Some(Word::Farewell(number, farewell)), Some(visit)) if number == visit.number => {
                let state = match farewell {
                    Farewell::Ended => PleaState::Ended,
                    Farewell::Banned => PleaState::Banned,
                    Farewell::Full => PleaState::Full,
                    _ => PleaState::Searching,
                };
                self.leave(ctx, programs, state);
            }
            _ => {}
        }
    }

    fn on_card(
        &mut self,
        ctx: &mut Context,
        programs: &mut Programs,
        work: &mut WorkLog,
        from: NodeId,
        card: Signed<Card>,
    ) {
        let author = AuthorId(card.signer);
        let is_gate = from == card.body.gate;
        if !is_gate && self.card.as_ref().is_some_and(|old| old.body.edition >= card.body.edition) {
            return;
        }
        work.meet(author, Some(card.body.name.clone()));
        ctx.node.admission.only_authors = vec![author];
        if card.body.until == 0 {
            ctx.peers
                .connected()
                .iter()
                .for_each(|peer| say(ctx, *peer, Word::Card(card.clone().into())));
            self.leave(ctx, programs, PleaState::Ended);
        } else if !is_gate {
            say(ctx, card.body.gate, Word::Knock);
        } else if self.state == PleaState::Searching {
            self.state = PleaState::Connected;
        }
        self.card = Some(card);
        self.has_met = self.has_met || is_gate;
        self.is_answered = is_gate;
    }
}

fn say(ctx: &Context, to: NodeId, word: Word) {
    ctx.node.post_bytes(to, essaim_jobs::encode(&word));
}
