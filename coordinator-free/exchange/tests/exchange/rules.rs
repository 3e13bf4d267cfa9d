//! Rules of a single exchange, driven by hand.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use blob_exchange::{
    DisconnectReason, Exchange, Input, Layout, Message, Output, PIECE_BYTES, Tuning,
};
use essaim_jobs::{IntervalSet, NodeId};
use proptest::prelude::*;

use crate::node::{exchange, id};

fn layout(pieces: u32) -> Layout {
    Layout::of(u64::from(pieces) * PIECE_BYTES).unwrap()
}

fn downloader(pieces: u32) -> Exchange {
    exchange(0, 0, layout(pieces), IntervalSet::new(), Tuning::default())
}

fn has(from: NodeId, pieces: impl Into<IntervalSet>) -> Input {
    Input::Message { from, message: Message::Have(pieces.into()) }
}

fn outputs(exchange: &mut Exchange) -> Vec<Output> {
    std::iter::from_fn(|| exchange.poll()).collect()
}

/// Returns the pieces that are now requested from a peer.
fn wants(exchange: &mut Exchange, of: NodeId) -> Vec<u32> {
    let want = |output| match output {
        Output::Send { to, message: Message::Request(list) } if to == of => list,
        _ => Vec::new(),
    };
    outputs(exchange).into_iter().flat_map(want).collect()
}

#[test]
fn the_rarest_pieces_are_requested_first_and_ties_are_broken_at_random() {
    let [many, some, all] = [1, 2, 3].map(id);
    let mut firsts = IntervalSet::<u32>::new();
    for life in 0..20 {
        let mut downloader = exchange(0, life, layout(32), IntervalSet::new(), Tuning::default());
        for peer in [many, some, all] {
            downloader.handle(Duration::ZERO, Input::Connected(peer));
        }
        // Three sources announce in turn; only the last has the pieces from 28 on.
        downloader.handle(Duration::ZERO, has(many, 0..28));
        downloader.handle(Duration::ZERO, has(some, 0..28));
        outputs(&mut downloader);
        downloader.handle(Duration::ZERO, has(all, 0..32));
        let wanted = wants(&mut downloader, all);
        assert!(wanted.len() == 2 && wanted.iter().all(|piece| *piece >= 28), "{wanted:?}");
        firsts.insert(wanted[0]..wanted[0] + 1);
    }
    assert!(firsts.len() > 1, "always {firsts:?}");
}

/// Returns all offers of a complete node to a lone peer that requests each of them at once. The clock stands still.
fn offers_to_lone_peer(life: u64, pieces: u32) -> Vec<u32> {
    let mut seed = exchange(0, life, layout(pieces), (0..pieces).into(), Tuning::default());
    let from = id(1);
    seed.handle(Duration::ZERO, Input::Connected(from));
    let mut offered = Vec::new();
    while let Some(output) = seed.poll() {
        if let Output::Send { message: Message::Have(pieces), .. } = output {
            offered.extend(pieces.iter());
            // The first piece arrives after two offers of two pieces.
            if offered.len() == 4 {
                seed.handle(Duration::ZERO, has(from, offered[0]..offered[0] + 1));
            }
            let message = Message::Request(pieces.iter().collect());
            seed.handle(Duration::ZERO, Input::Message { from, message });
        }
    }
    offered
}

#[test]
fn a_lone_peer_gets_the_pieces_in_order_and_never_waits_for_an_offer() {
    let mut beginnings = BTreeSet::new();
    for life in 0..20 {
        let offered = offers_to_lone_peer(life, 16);
        // Until a piece has arrived, the node cannot know that it is the only source, and draws its offers.
        let (drawn, further) = offered.split_at(4);
        let others: Vec<u32> = (0..16).filter(|piece| !drawn.contains(piece)).collect();
        assert_eq!(others.len(), 12, "life {life}: {offered:?}");
        assert_eq!(further, others, "life {life}: {offered:?}");
        beginnings.insert(drawn.to_vec());
    }
    assert!(beginnings.len() > 10, "several sources would offer the same: {beginnings:?}");
}

#[test]
fn unverified_bytes_do_not_win_a_source_more_requests() {
    let source = id(1);
    let mut downloader = downloader(40);
    downloader.handle(Duration::ZERO, Input::Connected(source));
    downloader.handle(Duration::ZERO, has(source, 0..39));
    let wanted = wants(&mut downloader, source);
    assert_eq!(wanted.len(), 2);
    // The bytes arrive fast, but nobody knows yet whether they are right.
    let now = Duration::from_millis(5);
    downloader.handle(now, Input::BytesReceived { from: source, bytes: 2 * PIECE_BYTES });
    downloader.handle(now, has(source, 39..40));
    assert_eq!(wants(&mut downloader, source), []);
    downloader.handle(now, Input::PieceReceived { from: source, piece: wanted[0], valid: true });
    assert!(wants(&mut downloader, source).len() > 1, "the source is fast");
}

#[test]
fn only_a_distant_source_gets_the_largest_window() {
    // The source sends one piece per millisecond.
    let most_open = |latency: u64| {
        let from = id(1);
        let mut downloader = downloader(4_000);
        downloader.handle(Duration::ZERO, Input::Connected(from));
        downloader.handle(Duration::ZERO, has(from, 0..4_000));
        let mut open = VecDeque::new();
        let mut most = 0;
        for ms in 0..3_000 {
            open.extend(wants(&mut downloader, from).into_iter().map(|it| (ms + latency, it)));
            most = most.max(open.len());
            if let Some((_, piece)) = open.pop_front_if(|(due, _)| *due <= ms + 1) {
                let now = Duration::from_millis(ms + 1);
                downloader.handle(now, Input::BytesReceived { from, bytes: PIECE_BYTES });
                downloader.handle(now, Input::PieceReceived { from, piece, valid: true });
            }
        }
        most
    };
    assert!((17..=19).contains(&most_open(1)), "{}", most_open(1));
    assert_eq!(most_open(50), 32);
}

#[test]
fn requests_to_a_vanished_peer_go_to_others_at_once() {
    let [one, other] = [1, 2].map(id);
    let mut downloader = downloader(2);
    for peer in [one, other] {
        downloader.handle(Duration::ZERO, Input::Connected(peer));
        downloader.handle(Duration::ZERO, has(peer, 0..2));
    }
    outputs(&mut downloader);
    downloader.handle(Duration::from_millis(1), Input::Disconnected(one));
    assert_eq!(wants(&mut downloader, other).len(), 2);
}

#[test]
fn requests_to_a_silent_peer_go_to_others_and_it_gets_no_more() {
    let [silent, other] = [1, 2].map(id);
    let mut downloader = downloader(4);
    downloader.handle(Duration::ZERO, Input::Connected(silent));
    downloader.handle(Duration::ZERO, has(silent, 0..2));
    assert_eq!(wants(&mut downloader, silent).len(), 2);
    let patience = Tuning::default().min_silence;
    downloader.handle(patience / 2, Input::Connected(other));
    downloader.handle(patience / 2, has(other, 0..2));
    assert_eq!(wants(&mut downloader, other), [], "the piece may still arrive");
    downloader.handle(patience * 2, Input::Tick);
    assert_eq!(wants(&mut downloader, other).len(), 2);
    downloader.handle(patience * 2, has(other, 2..4));
    downloader.handle(patience * 2, has(silent, 2..4));
    assert_eq!(wants(&mut downloader, silent), []);
}

#[test]
fn a_degraded_source_is_asked_at_once_for_pieces_that_only_it_has() {
    let [poor, other] = [1, 2].map(id);
    let mut downloader = downloader(4);
    for peer in [poor, other] {
        downloader.handle(Duration::ZERO, Input::Connected(peer));
        downloader.handle(Duration::ZERO, has(peer, 0..2));
    }
    let now = Tuning::default().min_silence * 2;
    downloader.handle(now, Input::Tick);
    assert_eq!(wants(&mut downloader, other).len(), 2);
    downloader.handle(now, has(poor, 2..4));
    for piece in 0..2 {
        downloader.handle(now, Input::PieceReceived { from: other, piece, valid: true });
    }
    assert!(downloader.sources().iter().any(|source| source.node == poor && source.degraded));
    let wanted = wants(&mut downloader, poor);
    assert!(wanted.len() == 1 && wanted[0] >= 2, "{wanted:?}");
}

#[test]
fn a_degraded_source_is_tried_again() {
    let silent = id(1);
    let mut downloader = downloader(4);
    downloader.handle(Duration::ZERO, Input::Connected(silent));
    downloader.handle(Duration::ZERO, has(silent, 0..4));
    let tuning = Tuning::default();
    downloader.handle(tuning.min_silence * 2, Input::Tick);
    assert!(downloader.sources()[0].degraded);
    downloader.handle(tuning.min_silence * 2 + tuning.min_retry, Input::Tick);
    assert!(!downloader.sources()[0].degraded);
}

#[test]
fn pieces_announced_to_a_vanished_peer_are_announced_to_others_at_once() {
    let mut uploader = exchange(0, 0, layout(2), (0..2).into(), Tuning::default());
    let [one, other] = [1, 2].map(id);
    uploader.handle(Duration::ZERO, Input::Connected(one));
    uploader.handle(Duration::ZERO, Input::Connected(other));
    let told = |uploader: &mut Exchange, whom| {
        let have = |output| match output {
            Output::Send { to, message: Message::Have(set) } if to == whom => set.len(),
            _ => 0,
        };
        outputs(uploader).into_iter().map(have).sum::<u64>()
    };
    assert_eq!(told(&mut uploader, other), 0, "both pieces were announced to the first peer");
    uploader.handle(Duration::from_millis(1), Input::Disconnected(one));
    assert_eq!(told(&mut uploader, other), 2);
}

#[test]
fn stopping_a_download_cancels_its_requests_and_makes_no_more() {
    let peer = id(1);
    let mut downloader = downloader(8);
    downloader.handle(Duration::ZERO, Input::Connected(peer));
    downloader.handle(Duration::ZERO, has(peer, 0..8));
    let asked = wants(&mut downloader, peer);
    downloader.handle(Duration::ZERO, Input::SetDownloading(false));
    let cancelled = outputs(&mut downloader).into_iter().filter(
        |output| matches!(output, Output::Send { message: Message::Cancel(list), .. } if asked.contains(&list[0])),
    );
    assert_eq!(cancelled.count(), asked.len());
    for second in 1..30 {
        downloader.handle(Duration::from_secs(second), Input::Tick);
        assert_eq!(outputs(&mut downloader), []);
    }
    downloader.handle(Duration::from_secs(30), Input::SetDownloading(true));
    assert!(!wants(&mut downloader, peer).is_empty());
}

#[test]
fn a_protocol_violation_bans_the_peer() {
    let far = IntervalSet::from(8..9);
    let rude = [
        Input::PieceReceived { from: id(1), piece: 3, valid: true },
        has(id(1), far),
        Input::Message { from: id(1), message: Message::Request(vec![u32::MAX]) },
        Input::Message { from: id(1), message: Message::Reject(vec![8]) },
    ];
    for input in rude {
        let mut downloader = downloader(8);
        downloader.handle(Duration::ZERO, Input::Connected(id(1)));
        downloader.handle(Duration::ZERO, input);
        assert_eq!(
            outputs(&mut downloader),
            [Output::Disconnect { peer: id(1), reason: DisconnectReason::ProtocolViolation }]
        );
        downloader.handle(Duration::ZERO, Input::Connected(id(1)));
        assert!(
            matches!(outputs(&mut downloader)[..], [Output::Disconnect { peer, .. }] if peer == id(1))
        );
        assert_eq!(downloader.count(), 0);
    }
}

#[test]
fn a_peer_that_does_not_read_delays_no_other_peer() {
    let mut uploader = exchange(0, 0, layout(8), (0..8).into(), Tuning::default());
    let want = |from| Input::Message { from, message: Message::Request(vec![0, 1, 2, 3]) };
    let gives = |uploader: &mut Exchange, of| {
        outputs(uploader)
            .into_iter()
            .filter(|output| matches!(output, Output::SendPiece { to, .. } if *to == of))
            .count()
    };
    for deaf in [1, 2, 3].map(id) {
        uploader.handle(Duration::ZERO, Input::Connected(deaf));
        uploader.handle(Duration::ZERO, want(deaf));
    }
    let reader = id(4);
    uploader.handle(Duration::ZERO, Input::Connected(reader));
    uploader.handle(Duration::ZERO, want(reader));
    assert_eq!(gives(&mut uploader, reader), 0, "all upload slots are taken");
    // In each interval further uploads start, until the reading peer has all requested pieces.
    let mut sent = 0;
    for pulse in 1..100 {
        let now = Duration::from_millis(100) * pulse;
        uploader.handle(now, Input::Tick);
        let more = gives(&mut uploader, reader) as u32;
        for piece in sent..sent + more {
            uploader.handle(now, Input::PieceSent { to: reader, piece, sent: true });
        }
        sent += more;
    }
    assert_eq!(sent + gives(&mut uploader, reader) as u32, 4);
}

#[test]
fn pieces_announced_to_a_peer_that_does_not_read_are_announced_to_others() {
    let mut uploader = exchange(0, 0, layout(8), (0..8).into(), Tuning::default());
    let [deaf, reader] = [1, 2].map(id);
    uploader.handle(Duration::ZERO, Input::Connected(deaf));
    uploader.handle(Duration::ZERO, Input::Connected(reader));
    let mut got = IntervalSet::<u32>::new();
    for pulse in 1..200 {
        let now = Duration::from_millis(100) * pulse;
        uploader.handle(now, Input::Tick);
        for output in outputs(&mut uploader) {
            match output {
                Output::Send { to, message: Message::Have(set) } => {
                    let message = Message::Request(set.iter().collect());
                    uploader.handle(now, Input::Message { from: to, message });
                }
                Output::SendPiece { to, piece } if to == reader => {
                    uploader.handle(now, Input::PieceSent { to, piece, sent: true });
                    uploader.handle(now, has(reader, piece..piece + 1));
                    got.insert(piece..piece + 1);
                }
                _ => {}
            }
        }
    }
    assert_eq!(got, IntervalSet::from(0..8));
}

#[test]
fn the_number_of_sessions_is_bounded() {
    let mut downloader = downloader(8);
    let most = Tuning::default().sessions;
    for peer in 0..2 * most {
        downloader.handle(Duration::ZERO, Input::Connected(id(peer + 1)));
    }
    assert_eq!(downloader.sources().len(), most);
    let full = |output: &Output| {
        matches!(output, Output::Disconnect { reason: DisconnectReason::TooManySessions, .. })
    };
    assert_eq!(outputs(&mut downloader).iter().filter(|output| full(output)).count(), most);
}

#[test]
fn a_silent_peer_is_left_once_this_node_downloads_nothing() {
    let mut uploader = exchange(0, 0, layout(8), (0..8).into(), Tuning::default());
    let [silent, slow] = [1, 2].map(id);
    for peer in [silent, slow] {
        uploader.handle(Duration::ZERO, Input::Connected(peer));
    }
    let message = Message::Request(vec![0]);
    uploader.handle(Duration::ZERO, Input::Message { from: slow, message });
    let mut left = |now, input| {
        uploader.handle(now, input);
        let left = |output| match output {
            Output::Disconnect { peer, reason } => Some((peer, reason)),
            _ => None,
        };
        outputs(&mut uploader).into_iter().filter_map(left).collect::<Vec<_>>()
    };
    let patience = Tuning::default().idle_session;
    assert_eq!(left(2 * patience, Input::Tick), []);
    assert_eq!(left(2 * patience, Input::SetDownloading(false)), []);
    assert_eq!(left(3 * patience, Input::Tick), [(silent, DisconnectReason::Idle)]);
    let sent = Input::PieceSent { to: slow, piece: 0, sent: true };
    assert_eq!(left(3 * patience, sent), [], "its piece has just arrived");
    assert_eq!(left(4 * patience, Input::Tick), [(slow, DisconnectReason::Idle)]);
}

#[test]
fn a_source_that_stays_silent_after_the_download_is_left() {
    let source = id(1);
    let mut downloader = downloader(1);
    downloader.handle(Duration::ZERO, Input::Connected(source));
    downloader.handle(Duration::ZERO, has(source, 0..1));
    downloader.handle(Duration::ZERO, Input::PieceReceived { from: source, piece: 0, valid: true });
    downloader.handle(Duration::ZERO, Input::SetDownloading(false));
    outputs(&mut downloader);
    assert!(downloader.deadline().is_some(), "no check is planned");
    downloader.handle(Tuning::default().idle_session, Input::Tick);
    let left = Output::Disconnect { peer: source, reason: DisconnectReason::Idle };
    assert_eq!(outputs(&mut downloader), [left]);
}

fn any_input() -> impl Strategy<Value = Input> {
    let peer = (1_usize..5).prop_map(id);
    let list = prop::collection::vec(0_u32..20, 0..64);
    let set = prop::collection::vec(0_u32..20, 0..20)
        .prop_map(|list| list.into_iter().collect::<IntervalSet>());
    let message = prop_oneof![
        set.prop_map(Message::Have),
        list.clone().prop_map(Message::Request),
        list.clone().prop_map(Message::Cancel),
        list.prop_map(Message::Reject),
    ];
    prop_oneof![
        2 => peer.clone().prop_map(Input::Connected),
        1 => peer.clone().prop_map(Input::Disconnected),
        9 => (peer.clone(), message).prop_map(|(from, message)| Input::Message { from, message }),
        2 => (peer.clone(), any::<u64>()).prop_map(|(from, bytes)| Input::BytesReceived { from, bytes }),
        4 => (peer.clone(), 0_u32..20, prop::bool::weighted(0.9))
            .prop_map(|(from, piece, valid)| Input::PieceReceived { from, piece, valid }),
        2 => (peer, 0_u32..20, any::<bool>()).prop_map(|(to, piece, sent)| Input::PieceSent { to, piece, sent }),
        1 => any::<bool>().prop_map(Input::SetDownloading),
        2 => Just(Input::Tick),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    /// No sequence of inputs causes a panic, or exceeds a bound of requests, uploads or state.
    #[test]
    fn no_input_breaks_a_bound(
        have in prop::collection::vec(0_u32..18, 0..20),
        steps in prop::collection::vec((0_u64..3_000, any_input()), 1..200),
    ) {
        let mut exchange = exchange(0, 0, layout(18), have.into_iter().collect(), Tuning::default());
        let (mut now, mut giving) = (Duration::ZERO, Vec::new());
        for (ms, input) in steps {
            now += Duration::from_millis(ms);
            if let Input::PieceSent { to, piece, .. } = &input {
                giving.retain(|given| *given != (*to, *piece));
            }
            exchange.handle(now, input);
            for output in outputs(&mut exchange) {
                match output {
                    Output::SendPiece { to, piece } => {
                        prop_assert!(exchange.has(piece));
                        giving.push((to, piece));
                    }
                    Output::Disconnect { peer, .. } => giving.retain(|(to, _)| *to != peer),
                    Output::Send { message: Message::Have(set), .. } => {
                        prop_assert!(set.iter().all(|piece| exchange.has(piece)));
                    }
                    Output::Send { .. } | Output::Complete => {}
                }
            }
            let sources = exchange.sources();
            giving.retain(|(to, _)| sources.iter().any(|source| source.node == *to));
            prop_assert!(sources.len() <= 4 && sources.iter().all(|source| source.requested <= 32));
            if let Some(due) = exchange.deadline() {
                prop_assert!(due <= now + Duration::from_secs(1), "{due:?} at {now:?}");
            }
        }
    }
}
