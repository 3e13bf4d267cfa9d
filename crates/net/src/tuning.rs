//! Timers of a node's networking, by job. Each struct is followed by its values.

use std::num::NonZeroU32;
use std::sync::LazyLock;
use std::time::Duration;

use essaim_base::timers;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

const fn mins(minutes: u64) -> Duration {
    Duration::from_mins(minutes)
}

/// Bounds of an interval whose length varies.
#[derive(Clone, Copy)]
pub struct Interval {
    pub shortest: Duration,
    pub longest: Duration,
}

/// Timers of connections, and of the task that owns them.
pub struct Connections {
    /// Timeout for opening the listening sockets when a node starts.
    pub listen: Duration,
    /// Maximum time to wait for the address of a host name before a node starts.
    pub resolve: Duration,
    /// Time in which an incoming connection must be established. Silent connections use places of
    /// others meanwhile.
    pub handshake: Duration,
    /// Timeout for the proof of a private swarm's key, which begins each connection.
    pub proof: Duration,
    /// Timeout for a peer to prove its membership in the swarm.
    pub probation: Duration,
    /// Timeout for opening a stream to a peer, including the time to connect.
    pub open: Duration,
    /// Timeout for negotiating a stream on an established connection.
    pub negotiate: Duration,
    /// Time after which an idle connection is closed. Streams in use keep their connections open.
    pub idle_connection: Duration,
    /// Time without a packet after which a QUIC connection is dead. When a home gets another public
    /// address, all of its connections fall silent, and nothing else tells the two ends. During a
    /// job, [`Connections::probe`] finds that out sooner.
    pub silence: Duration,
    /// Time without a packet after which a node sends one to keep a QUIC connection alive. Many
    /// routers forget a connection over UDP after 30 s.
    pub keep_alive: Duration,
    /// Interval between pings on a connection.
    pub ping: Duration,
    /// Timeout of a ping. The connection is closed after two unanswered pings in a row.
    pub ping_answer: Duration,
    /// Interval at which a node asks each peer again for its addresses and protocols. A peer also
    /// reports changes of its addresses at once.
    pub identify: Duration,
    /// Duration of a peer's silence after which it is asked if it is still there, while both take
    /// part in a job. The heartbeats of a job's members and of its author come sooner.
    pub probe: Duration,
    /// Time in which the peer has to answer. Otherwise, its connections are closed.
    pub probe_answer: Duration,
    /// Time within which two nodes that dial each other at once get all of their connections.
    pub simultaneous: Duration,
    /// Time, beyond four round trips, in which a peer that has connected anew has to answer on its
    /// earlier connections.
    pub doubt: Duration,
    /// Time for which a node keeps each new connection.
    pub new_link: Duration,
    /// Interval at which a node looks after its connections, and adapts its DHT keys to the size of
    /// the swarm.
    pub check: Duration,
    /// The same interval for a node that takes part in no job, and has had its addresses for at
    /// least [`Connections::settled`].
    pub idle_check: Duration,
    /// Time in which a node finds out how other networks can reach it at its addresses.
    pub settled: Duration,
    /// Time in which a connection over TCP or through a relay must close. Then it is simply
    /// dropped.
    pub close: Duration,
    /// Maximum time to wait for connections to close when a node shuts down.
    pub farewell: Duration,
    /// Pause after the connections have closed. QUIC sends its last packets from tasks of its own.
    pub last_packets: Duration,
}

pub static CONNECTIONS: LazyLock<Connections> = timers!(Connections {
    listen: secs(5),
    resolve: secs(5),
    handshake: secs(8),
    proof: secs(5),
    probation: secs(10),
    open: secs(10),
    negotiate: secs(8),
    idle_connection: secs(120),
    silence: secs(65),
    keep_alive: secs(20),
    ping: secs(120),
    ping_answer: secs(10),
    identify: mins(60),
    probe: ms(3_500),
    probe_answer: secs(5),
    simultaneous: secs(1),
    doubt: ms(500),
    new_link: secs(60),
    check: ms(500),
    idle_check: secs(2),
    settled: secs(60),
    close: secs(1),
    farewell: ms(200),
    last_packets: ms(1),
});

/// Timers of the roll call before a machine is removed from a private swarm.
pub struct Removal {
    /// Time without a further member after which all that are online count as found.
    pub quiet: Duration,
    /// Interval between two looks at the connected peers.
    pub poll: Duration,
}

pub static REMOVAL: LazyLock<Removal> = timers!(Removal { quiet: secs(3), poll: ms(100) });

/// Timers of NAT traversal: dial-backs, relays and the home router.
pub struct Nat {
    /// Time in which a peer that was asked to dial this node has to succeed. Then another one is
    /// asked.
    pub dial_back: Duration,
    /// Time after which peers are asked again to dial this node at an address where all have
    /// failed.
    pub dial_back_again: Duration,
    /// Time in which a relay has to answer a request for a place.
    pub relay_answer: Duration,
    /// Time after which a relay that has refused a place is asked again.
    pub relay_again: Duration,
    /// Duration of a place at a relay, unless the connection ends before.
    pub place: Duration,
    /// Number of connections that one peer can begin through a relay at once, and the time after
    /// which it can begin another one. The same rate applies to its requests for a place.
    pub circuit_rate: (NonZeroU32, Duration),
    /// Maximum duration of a relayed connection. Its peers connect again if they need to.
    pub circuit: Duration,
    /// Time for which a relayed connection is kept beside a direct one. Transfers on it may finish.
    pub relayed_kept: Duration,
    /// Time without any activity of this process after which its connections are taken for dead.
    /// The machine has probably slept.
    pub slept: Duration,
    /// Time for which a node tries to connect anew to its members after its network has changed.
    pub reconnect: Duration,
    /// Time after the start of a node, or after a change of its addresses, at which it asks the
    /// router to forward its ports.
    pub forward_after: Duration,
    /// Time for which the router forwards ports. It is asked again in between.
    pub forwarded_for: Duration,
    /// Maximum time for one answer of the router.
    pub router: Duration,
    /// Pause between two searches for routers.
    pub router_search_again: Duration,
    /// Maximum duration of a search for routers, with the requests that choose one. A router may
    /// leave each of the three requests open for [`Nat::router`].
    pub router_search: Duration,
    /// Maximum time to wait for the router to close the forwarded ports when a node shuts down.
    pub router_farewell: Duration,
}

pub static NAT: LazyLock<Nat> = timers!(Nat {
    dial_back: secs(8),
    dial_back_again: mins(30),
    relay_answer: secs(10),
    relay_again: secs(60),
    place: mins(30 * 24 * 60),
    circuit_rate: (NonZeroU32::new(64).expect("not zero"), secs(10)),
    circuit: mins(12 * 60),
    relayed_kept: secs(30),
    slept: secs(15),
    reconnect: secs(20),
    forward_after: secs(10),
    forwarded_for: secs(1_200),
    router: secs(5),
    router_search_again: secs(1),
    router_search: secs(20),
    router_farewell: secs(2),
});

/// Timers of the search for peers: at given addresses, nearby, and on the internet.
pub struct Discovery {
    /// Initial and maximum delay between attempts to reach the peers named by the user. The delay
    /// doubles after each attempt.
    pub redial: Interval,
    /// Time after which a peer named by the user counts as unreached if it has not answered.
    pub answer: Duration,
    /// Time for which a newly connected peer can prove that it belongs to the swarm, before a
    /// message says that it does not.
    pub newcomer: Duration,
    /// Interval between scans of the folder in which local nodes publish their addresses.
    pub rendezvous: Duration,
    /// Time in which a neighbour answers a question by multicast DNS.
    pub neighbour_answer: Duration,
    /// Time for which a node gathers the answers of its neighbours, or its own new addresses.
    pub gathering: Duration,
    /// Interval between the questions to a local network in which a node needs peers.
    pub mdns_seek: Duration,
    /// Time for which a node needs peers after a search for spare CPU. A node searches every 15 s
    /// while a job of its user is unfinished.
    pub needs_peers: Duration,
    /// Shortest pause between two searches of the internet, and the longest for a node without
    /// members. Behind a router, such a node is found by nobody until it has searched.
    pub search_pause: Interval,
    /// Interval at which a node with few members dials the addresses of its latest search. A router
    /// lets a peer's packets in for about 30 seconds after this node has sent some to the peer. So
    /// two nodes behind such routers connect only if one of them dials at least that often.
    pub dial_again: Duration,
    /// Maximum difference between the clocks of two nodes that find each other on the internet at
    /// any time of the day.
    pub clock_difference: Duration,
    /// Time that remembered peers have to answer before the search of the internet begins.
    pub remembered_first: Duration,
    /// Longest pause between two announcements in BitTorrent's DHT (Mainline). They are forgotten
    /// after about half an hour.
    pub mainline_announce: Duration,
    /// Maximum duration of a lookup there, with the announcement.
    pub mainline_lookup: Duration,
    /// Time after which the client of that DHT is replaced. After 15 minutes, it would begin to
    /// answer the queries of others.
    pub mainline_client: Duration,
    /// Longest pause between two lookups during which the client keeps running.
    pub mainline_idle: Duration,
}

pub static DISCOVERY: LazyLock<Discovery> = timers!(Discovery {
    redial: Interval { shortest: ms(250), longest: secs(15) },
    answer: secs(3),
    newcomer: secs(1),
    rendezvous: secs(2),
    neighbour_answer: ms(300),
    gathering: ms(10),
    mdns_seek: secs(8),
    needs_peers: secs(20),
    search_pause: Interval { shortest: secs(5), longest: mins(5) },
    dial_again: secs(25),
    clock_difference: mins(60),
    remembered_first: secs(2),
    mainline_announce: mins(15),
    mainline_lookup: secs(15),
    mainline_client: mins(10),
    mainline_idle: mins(2),
});

/// Timers of the swarm's distributed hash table (DHT).
pub struct Dht {
    /// Age at which a node with enough peers joins the DHT, unless it lends cores or searches for
    /// something sooner. It must be far less than [`Dht::query`], because early queries wait for
    /// it.
    pub delay: Duration,
    /// Interval between a node's searches for new peers in the DHT. Each costs tens of connections.
    pub refresh: Duration,
    /// Maximum time to wait for a first peer before searching for spare CPU. The search then waits
    /// as long for the DHT.
    pub join: Duration,
    /// Timeout for asking a peer about its spare CPU.
    pub ask: Duration,
    /// Time after which a DHT query ends with the peers that have answered so far.
    pub query: Duration,
    /// Time after which a DHT query fails. It is never reached, because [`Dht::query`] is shorter.
    pub query_fails: Duration,
    /// Shortest and longest pause between two searches of the DHT's routing table for more members.
    /// The pause doubles after each search, until this node loses a member.
    pub seek_pause: Interval,
    /// Shortest and longest pause before a failed announcement on the DHT is repeated. The pause
    /// doubles after each failure.
    pub announce_again: Interval,
    /// Shortest and longest interval between a node's repeated announcements on the DHT. Each costs
    /// tens of connections. A node draws its interval, so that nodes that start together fall out
    /// of step.
    pub provide: Interval,
    /// Pause after which a node repeats its announcements because the swarm has grown. The longest
    /// one applies while it takes part in a job.
    pub grown_pause: Interval,
    /// Lifetime of an announcement on the DHT. A vanished worker is forgotten after this time.
    pub provided_for: Duration,
}

pub static DHT: LazyLock<Dht> = timers!(Dht {
    delay: secs(2),
    refresh: mins(60),
    join: secs(2),
    ask: secs(3),
    query: secs(10),
    query_fails: secs(30),
    seek_pause: Interval { shortest: secs(5), longest: secs(600) },
    announce_again: Interval { shortest: secs(5), longest: secs(240) },
    provide: Interval { shortest: mins(10), longest: mins(20) },
    grown_pause: Interval { shortest: mins(1), longest: mins(10) },
    provided_for: mins(45),
});

/// Timers of gossip.
pub struct Gossip {
    /// Time until the first heartbeat of gossipsub.
    pub first_heartbeat: Duration,
    /// Interval at which gossipsub mends its mesh, and offers recent messages to other peers.
    pub heartbeat: Duration,
    /// Time for which a gossip message is recognised as a repetition.
    pub duplicates: Duration,
    /// Interval at which invalid messages of a peer are partly forgotten.
    pub score_decay: Duration,
}

pub static GOSSIP: LazyLock<Gossip> = timers!(Gossip {
    first_heartbeat: ms(100),
    heartbeat: secs(1),
    duplicates: secs(60),
    score_decay: secs(10),
});

/// Timers of direct messages and blobs.
pub struct Transfers {
    /// Maximum time without progress during a transfer.
    pub stall: Duration,
    /// Time after which an idle stream for direct messages is closed.
    pub outbox_idle: Duration,
    /// Maximum time to wait until the peer has read all messages on a connection that is replaced
    /// by a better one.
    pub moving: Duration,
    /// The same time if no message is [`Transfers::recent`]. The end of the stream should still reach
    /// the peer before the new stream does.
    pub moving_idle: Duration,
    /// Time for which a message may be on its way.
    pub recent: Duration,
    /// Maximum time that a peer's new message stream waits for the previous one to end.
    pub take_over: Duration,
    /// Maximum time to wait for sent messages to arrive when a node shuts down.
    pub flush: Duration,
    /// Time after the start of a blob's transfer in which the minimum rate does not apply yet.
    pub grace: Duration,
    /// Maximum pause in a blob's transfer while all places are taken, however fast the transfer was
    /// before. It is more than the 33 s between two acknowledgements on a line of 256 kbit/s: yamux
    /// acknowledges 128 KiB at once.
    pub patience: Duration,
    /// Time after which an idle stream for blob requests is closed. It is less than
    /// [`Transfers::stall`], after which the other side closes the stream.
    pub idle_blob: Duration,
    /// Time whose part for compression a node may use in advance.
    pub pack_ahead: Duration,
    /// Interval between progress reports while a piece of a blob arrives.
    pub progress_interval: Duration,
    /// Time without any event after which an exchange is checked less often.
    pub quiet: Duration,
    /// Interval between the checks of an exchange without events.
    pub quiet_check: Duration,
    /// Time after which an idle blob exchange is removed from memory.
    pub linger: Duration,
    /// Interval between checks for abandoned blob downloads.
    pub waiting_check: Duration,
    /// Maximum duration of a request for a local node's file, without the copying.
    pub local_request: Duration,
    /// Pause after an error before further requests of local nodes are accepted.
    pub local_pause: Duration,
}

pub static TRANSFERS: LazyLock<Transfers> = timers!(Transfers {
    stall: secs(30),
    outbox_idle: secs(120),
    moving: secs(5),
    moving_idle: ms(200),
    recent: secs(1),
    take_over: secs(1),
    flush: ms(500),
    grace: secs(10),
    patience: secs(40),
    idle_blob: secs(5),
    pack_ahead: secs(1),
    progress_interval: ms(50),
    quiet: secs(5),
    quiet_check: secs(1),
    linger: secs(30),
    waiting_check: secs(1),
    local_request: secs(5),
    local_pause: ms(100),
});

/// Timers of the pairing of two machines.
pub struct Pairing {
    /// Time for which a code is valid.
    pub valid: Duration,
    /// Maximum time to search for the machine that shows the code.
    pub search: Duration,
    /// Interval at which this search begins anew in the local network.
    pub ask_again: Duration,
    /// Maximum duration of each half of an exchange: before and after the key is saved.
    pub exchange: Duration,
}

pub static PAIRING: LazyLock<Pairing> =
    timers!(Pairing { valid: secs(600), search: secs(30), ask_again: secs(3), exchange: secs(20) });
