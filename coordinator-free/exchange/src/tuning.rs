//! Limits and time constants of a blob exchange.

use std::time::Duration;

/// Limits and time constants of a blob exchange. The defaults gave the best results in the
/// simulator's tables, where they made a difference.
#[derive(Clone, Debug)]
pub struct Tuning {
    /// Maximum number of peer sessions per blob.
    pub sessions: usize,
    /// Maximum number of banned peers to remember.
    pub banned: usize,
    /// Minimum number of open requests to one peer.
    pub min_window: u32,
    /// Maximum number of open requests to one peer, for pieces of the usual size.
    pub max_window: u32,
    /// Amount of data to request from each peer in advance, expressed as transfer time, and at most
    /// half the largest window. The peer's latency is added. Too little leaves the source idle; too
    /// much queues pieces at one source that another could send.
    pub pipeline: Duration,
    /// Time constant for averaging a peer's throughput.
    pub meter_time: Duration,
    /// Duration of silence after which a peer with open requests counts as unreliable (*degraded*).
    /// The limit is a minimum, or a multiple of the recent time per piece if that is longer, in
    /// addition to twice the peer's latency. The source's pieces are requested from others.
    pub min_silence: Duration,
    /// Limit of a peer's silence, as a multiple of the recent time per piece.
    pub silence_factor: u32,
    /// Conditions under which a slow peer counts as unreliable (*degraded*). The peer was measured
    /// for at least the first value, and the fastest peer is faster by the second value, a factor.
    pub slow: (Duration, f64),
    /// Minimum delay before a degraded (slow or silent) peer is tried again. The time doubles with
    /// each failure.
    pub min_retry: Duration,
    /// Maximum delay before a degraded peer is tried again.
    pub max_retry: Duration,
    /// Minimum time saving that justifies requesting a piece from a second peer as well (endgame).
    /// The time expected of the first peer must exceed that of the second by a factor and an
    /// additional time.
    pub endgame: (f64, Duration),
    /// Maximum number of peers asked for the same piece at the end of a download (endgame).
    /// Degraded peers do not count.
    pub endgame_sources: usize,
    /// Expected wait for a piece above which it is also requested from an idle peer of unknown speed.
    pub stuck: Duration,
    /// Maximum number of concurrent uploads, in total and per peer. Few, because a piece that is
    /// complete sooner is passed on sooner; more than one, because of latency and slow disks.
    pub upload_slots: (usize, usize),
    /// Age at which a slow upload no longer counts against the maximum number of uploads. The age
    /// is a minimum, or a multiple of the usual time if that is longer.
    pub slow_upload: (Duration, u32),
    /// Minimum interval between announcements to the same peer. Each message costs its sender and
    /// receiver more than the wait costs the peers.
    pub announce_interval: Duration,
    /// Minimum interval between announcements of pieces that the peer already has.
    pub needless_announce_interval: Duration,
    /// Interval between checks for silent and slow peers.
    pub check_interval: Duration,
    /// Time after which a session is closed if the peer requests no piece and this node downloads
    /// none. It exceeds `max_retry`, since a peer that has found this node slow
    /// requests nothing for that long.
    pub idle_session: Duration,
    /// Minimum interval between announcements by a super-seeding node (BEP 16) to the same peer.
    pub offer_interval: Duration,
    /// Minimum number of unrequested pieces that a super-seeding node keeps on offer to each peer.
    /// A peer that requests more pieces gets as many announcements as requests. So no peer waits
    /// for an announcement.
    pub offers: usize,
    /// Time allowed for a peer to fetch an offered piece before a super-seeding node offers it to
    /// others. If uploads are running, the second value is the number of uploads per session that
    /// must have started since, too.
    pub offer_patience: (Duration, u64),
}

impl Default for Tuning {
    fn default() -> Tuning {
        let ms = Duration::from_millis;
        Tuning {
            sessions: 64,
            banned: 1_024,
            min_window: 2,
            max_window: 32,
            pipeline: ms(150),
            meter_time: ms(1_000),
            min_silence: ms(2_000),
            silence_factor: 3,
            slow: (ms(2_000), 32.0),
            min_retry: ms(10_000),
            max_retry: ms(160_000),
            endgame: (3.0, ms(300)),
            endgame_sources: 2,
            stuck: ms(30_000),
            upload_slots: (3, 2),
            slow_upload: (ms(1_000), 4),
            announce_interval: ms(100),
            needless_announce_interval: ms(300),
            check_interval: ms(100),
            idle_session: ms(180_000),
            offer_interval: ms(20),
            offers: 2,
            offer_patience: (ms(2_000), 8),
        }
    }
}
