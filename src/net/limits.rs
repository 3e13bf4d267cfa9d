//! Limits and timeouts of a node's networking.

use std::num::{NonZeroU32, NonZeroUsize};
use std::time::Duration;

/// Maximum number of connections per node, incoming and outgoing combined. A group has 32 members,
/// so the limit has space for many groups, the DHT and guests.
pub(super) const CONNECTIONS: usize = 512;
/// Maximum number of established incoming connections. The rest is reserved for connections that
/// this node dials, so that no crowd of strangers can cut the node off from the peers it knows.
pub(super) const INBOUND: usize = CONNECTIONS / 4 * 3;
/// Maximum number of connections with one IP address while less than half of [`INBOUND`] or of
/// [`CONNECTIONS`] is free.
pub(super) const INBOUND_PER_ADDRESS: usize = 32;
/// Maximum number of connections to one peer. Both sides may dial at once, over TCP and QUIC. They
/// dial again to find out if others can dial a node, and to replace a relayed connection.
pub(super) const CONNECTIONS_PER_PEER: usize = 8;
/// Maximum number of connections being established at once, per direction. A handshake costs
/// milliseconds of processor time.
pub(super) const CONNECTIONS_PENDING: usize = 96;
/// Maximum number of incoming connections being established from one IP address while less than
/// half of [`CONNECTIONS_PENDING`] is free.
pub(super) const CONNECTIONS_PENDING_PER_ADDRESS: usize = 8;
/// Time in which an incoming connection must be established. Silent connections use places of
/// others meanwhile.
pub(super) const HANDSHAKE: Duration = Duration::from_secs(8);
/// Share of the machine's memory that the node may use before it refuses new connections.
pub(super) const MEMORY_SHARE: f64 = 0.8;
/// Time after which an idle connection is closed. Streams in use keep their connections open.
pub(super) const IDLE_CONNECTION: Duration = Duration::from_secs(120);
/// Time without a packet after which a QUIC connection is dead. When a home gets another public
/// address, all of its connections fall silent, and nothing else tells the two ends. During a job,
/// [`PROBE`] finds that out sooner.
pub(super) const SILENCE: Duration = Duration::from_secs(65);
/// Time without a packet after which a node sends one to keep a QUIC connection alive. Many routers
/// forget a connection over UDP after 30 s.
pub(super) const KEEP_ALIVE: Duration = Duration::from_secs(20);
/// Interval between pings on a connection.
pub(super) const PING: Duration = Duration::from_secs(120);
/// Timeout of a ping. The connection is closed after two unanswered pings in a row.
pub(super) const PING_ANSWER: Duration = Duration::from_secs(10);
/// Interval at which a node asks each peer again for its addresses and protocols. A peer also
/// reports changes of its addresses at once.
pub(super) const IDENTIFY: Duration = Duration::from_hours(1);
/// Interval between the questions to a peer if it is still there, while both take part in a job.
pub(super) const PROBE: Duration = Duration::from_secs(2);
/// Time in which the peer has to answer. Otherwise, its connections are closed.
pub(super) const PROBE_ANSWER: Duration = Duration::from_secs(5);
/// Time in which a connection over TCP or through a relay must close. Then it is simply dropped.
pub(super) const CLOSE: Duration = Duration::from_secs(1);
/// Number of connected members below which a node connects to more peers on its own.
pub const MEMBERS_LOW: usize = 8;
/// Number of connected members that a node has chosen itself. With fewer, it connects to more,
/// however many others have connected to it. Members at one public IP address count as one.
pub(super) const MEMBERS_CHOSEN: usize = 4;
/// Number of connected members above which an idle node closes connections.
pub const MEMBERS_HIGH: usize = 16;
/// Time for which a node keeps each new connection.
pub(super) const NEW_LINK: Duration = Duration::from_secs(60);
/// Shortest and longest pause between two searches of the DHT's routing table for more members. The
/// pause doubles after each search, until this node loses a member.
pub(super) const SEEK_PAUSE: (Duration, Duration) =
    (Duration::from_secs(5), Duration::from_secs(600));
/// Maximum number of searches for members of jobs in the DHT at once.
pub(super) const LOCATED_AT_ONCE: usize = 32;
/// Number of peers that such a search finds: the member itself, and those with the nearest
/// identities, in case that one of them does not know the member.
pub(super) const NEAREST: NonZeroUsize = NonZeroUsize::new(4).expect("not zero");
/// Timeout for opening a stream to a peer, including the time to connect.
pub(super) const OPEN: Duration = Duration::from_secs(10);
/// Timeout for negotiating a stream on an established connection.
pub(super) const NEGOTIATE: Duration = Duration::from_secs(8);
/// Maximum number of streams per peer that are waiting for a connection.
pub(super) const OPENS_WAITING: usize = 64;
/// Maximum number of incoming streams per connection that are waiting to be accepted. Further
/// streams are dropped.
pub(super) const INBOUND_WAITING: usize = 2 * FETCHES;
/// Maximum number of peers whose addresses are remembered for later dials.
pub(super) const HINTED_PEERS: usize = 4_096;
/// Maximum number of remembered addresses per peer.
pub(super) const HINTS_PER_PEER: usize = 8;
/// Maximum number of addresses that are read from one list in a peer's message. A machine may have
/// many network interfaces.
pub(super) const CLAIMED: usize = 64;
/// Maximum length of a remembered address, in bytes. An IPv6 address with a QUIC port and a peer's
/// identity has 67.
pub(super) const ADDRESS_BYTES: usize = 128;
/// Maximum length of the software version reported by a peer, in characters. The text also contains
/// the name of the peer's machine.
pub(super) const AGENT_CHARS: usize = 96;
/// Maximum length of a machine's name, in bytes.
pub(super) const NAME_BYTES: usize = 32;
/// Maximum number of remembered names of peers. Names of peers that have left are remembered for
/// messages about them.
pub(super) const NAMED_PEERS: usize = 4_096;
/// Maximum time to wait until the peer has read all messages on a connection that is replaced by a
/// better one.
pub(super) const MOVE: Duration = Duration::from_secs(5);
/// Timeout for the proof of a private swarm's key, which begins each connection.
pub(super) const PROOF: Duration = Duration::from_secs(5);
/// Timeout for a peer to prove its membership in the swarm.
pub(super) const PROBATION: Duration = Duration::from_secs(10);
/// Maximum number of remembered peers that belong to other swarms. These peers are not dialled
/// again.
pub(super) const STRANGERS: usize = 1_024;

/// Maximum number of queued commands to the task that owns the libp2p swarm.
pub(super) const COMMANDS: usize = 256;
/// Maximum number of queued events for the application. Once the queue is full, direct messages
/// wait in their streams.
pub(super) const EVENTS: usize = 1_024;
/// Maximum total size of the direct messages in the event queue, in bytes.
pub(super) const EVENT_BYTES: usize = 64 << 20;
/// Number of waiting network events at which the node starts to drop gossip messages. The events
/// wait outside of the full event queue. At twice this number, the task stops polling the network.
pub(super) const EVENTS_HELD: usize = 1_024;

/// Maximum total size of the direct messages that are arriving, in bytes. The first
/// [`SMALL_BYTES`] of each message do not count.
pub(super) const ARRIVING_BYTES: usize = 128 << 20;
/// Length of a small message, in bytes. A small message does not wait for the space that large ones
/// use.
pub(super) const SMALL_BYTES: usize = 64 << 10;
/// Minimum average rate of a direct message, in bytes per second. A transfer that is slower after
/// [`STALL`] fails.
pub(super) const SLOWEST_MESSAGE: usize = 16 << 10;

/// Maximum length of a direct message, in bytes. The content has at most 4 MiB; the rest is space
/// for its envelope.
pub const DIRECT_BYTES: usize = (4 << 20) + (64 << 10);
/// Maximum number of queued messages to one peer.
pub(super) const OUTBOX_MESSAGES: usize = 1_024;
/// Maximum total size of the queued messages to one peer, in bytes. At least one message must fit.
pub(super) const OUTBOX_BYTES: usize = 2 * DIRECT_BYTES;
/// Maximum total size of the queued messages to all peers, in bytes. A queue of at most
/// [`SMALL_BYTES`] does not count, so that peers that do not read delay no others.
pub(super) const OUTBOXES_BYTES: usize = 128 << 20;
/// Maximum number of peers with a queue of outgoing messages.
pub(super) const OUTBOXES: usize = 4_096;
/// Time after which an idle stream for direct messages is closed.
pub(super) const OUTBOX_IDLE: Duration = Duration::from_secs(120);
/// Maximum time without progress during a transfer.
pub(super) const STALL: Duration = Duration::from_secs(30);
/// Maximum number of greetings: messages sent to every newly connected peer. All must fit an empty
/// outbox.
pub const GREETINGS: usize = 64;
/// Maximum total size of the greetings for a newly connected peer, in bytes.
pub const GREETING_BYTES: usize = DIRECT_BYTES;
/// Maximum time to wait for sent messages to arrive when a node shuts down.
pub(super) const FLUSH: Duration = Duration::from_millis(500);
/// Maximum time to wait for connections to close when a node shuts down.
pub(super) const FAREWELL: Duration = Duration::from_millis(200);

/// Maximum length of a gossip message, in bytes. Gossip is copied to many nodes, so larger data is
/// a blob.
pub const GOSSIP_BYTES: usize = 256 << 10;
/// Maximum number of gossip subscriptions per node.
pub const TOPICS: usize = 1_024;
/// Maximum length of the control data in one message of gossipsub, in bytes. A node sends all its
/// subscriptions in its first message. A peer that refuses a message hears no more gossip from the
/// sender.
pub(super) const CONTROL_BYTES: usize = TOPICS * SUBSCRIPTION_BYTES;
/// Value of [`CONTROL_BYTES`] at peers that keep the default of gossipsub, as release 81c17053 does.
pub(super) const PORTABLE_CONTROL_BYTES: usize = 16 << 10;
/// Maximum length of one encoded subscription, in bytes.
const SUBSCRIPTION_BYTES: usize = TOPIC_BYTES + 12;
/// Maximum number of subscriptions that all peers accept.
pub const PORTABLE_TOPICS: usize = PORTABLE_CONTROL_BYTES / SUBSCRIPTION_BYTES;
/// Maximum number of gossip messages that a node offers or requests at once, such that all peers
/// accept the list. The encoded identifier of a message has up to 75 bytes.
pub(super) const GOSSIP_IDS: usize = (PORTABLE_CONTROL_BYTES - SUBSCRIPTION_BYTES) / 75;
/// Maximum length of a message of gossipsub, in bytes. Its check of the length also counts the
/// beginning of the next message, of which up to 8 KiB may have been read.
pub(super) const GOSSIP_FRAME_BYTES: usize = GOSSIP_BYTES + (16 << 10);
/// Interval at which invalid messages of a peer are partly forgotten.
pub(super) const SCORE_DECAY: Duration = Duration::from_secs(10);
/// Maximum length of a gossip topic's name, in bytes. The name consists of the swarm's name (64
/// bytes), 64 hexadecimal digits of a job, and separators.
pub(super) const TOPIC_BYTES: usize = 192;

/// Maximum number of blobs that a node serves at once. Further requests wait.
pub(super) const SERVES: usize = 64;
/// Maximum number of blobs served to one peer at once.
pub(super) const SERVES_PER_PEER: usize = 16;
/// Maximum number of blobs served at once to all peers at one IP address.
pub(super) const SERVES_PER_ADDRESS: usize = 24;
/// Minimum average rate of a blob's transfer while all places for transfers are taken, in bytes per
/// second. A line of 256 kbit/s carries 32,000. A worker on such a line fetches eight inputs at
/// once, so each of them has 4,000, and the minimum is half of that.
pub const SLOWEST: u64 = 2 << 10;
/// Time after the start of a blob's transfer in which the minimum rate does not apply yet.
pub(super) const GRACE: Duration = Duration::from_secs(10);
/// Maximum pause in a blob's transfer while all places are taken, however fast the transfer was
/// before. It is more than the 33 s between two acknowledgements on the line above: yamux
/// acknowledges 128 KiB at once.
pub(super) const PATIENCE: Duration = Duration::from_secs(40);
/// Maximum number of open streams per peer. Further streams are dropped. An honest peer has at most
/// [`FETCHES_PER_PEER`], as many whose close has not arrived yet, one per large blob that it is
/// exchanging, and a few others.
pub(super) const STREAMS_PER_PEER: usize = 2 * FETCHES_PER_PEER + 128;
/// Maximum number of streams on one TCP connection, in both directions together. The connection is
/// closed if a peer opens more, so there is space for the streams of the DHT and for some that are
/// about to be dropped. A stream that this node does not read occupies up to 256 KiB of memory.
pub(super) const STREAMS_PER_CONNECTION: usize = 2 * STREAMS_PER_PEER + 64;
/// Maximum number of blobs that a node fetches at once.
pub(super) const FETCHES: usize = 64;
/// Maximum number of blobs that a node fetches from one peer at once. The peer serves no more.
pub(super) const FETCHES_PER_PEER: usize = SERVES_PER_PEER;
/// Maximum number of idle streams kept open for further blob requests.
pub(super) const IDLE_BLOBS: usize = FETCHES;
/// Time after which an idle stream for blob requests is closed. It is less than [`STALL`], after
/// which the other side closes the stream.
pub(super) const IDLE_BLOB: Duration = Duration::from_secs(5);
/// Maximum total size of the blobs being fetched into memory, in KiB. One blob of the maximum size
/// fits. Most blobs larger than 1 MiB are fetched into files instead.
pub(super) const FETCH_KIB: usize = 256 << 10;
/// Number of bytes of a blob read from disk and sent in one step.
pub(super) const PIECE: usize = 256 << 10;

/// Maximum number of blobs that a node exchanges in pieces at once. These downloads fit at the same
/// time: 448 input files, and one blob for each of 64 announced jobs, of 64 chunk tables, and of 64
/// absent authors. Downloads that make no progress thus leave a place to every other.
pub(super) const EXCHANGES: usize = 640;
/// Maximum number of queued events for the task that exchanges one blob with peers. Beyond the
/// limit, the blob's sessions wait.
pub(super) const EXCHANGE_INPUTS: usize = 256;
/// Maximum number of queued messages per peer and blob. Messages are small, and a peer that reads
/// takes them at once: a session with a full queue is closed.
pub(super) const SESSION_MESSAGES: usize = 1_024;
/// Maximum number of encoded blob pieces queued for one peer. The exchange sends no more to one
/// peer at once.
pub(super) const SESSION_PIECES: usize = 4;
/// Maximum number of blob bytes in one network frame. Messages are sent between frames.
pub(super) const PART: usize = 32 << 10;
/// Interval between progress reports while a piece of a blob arrives.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);
/// Time without any event after which an exchange is checked less often.
pub(super) const QUIET: Duration = Duration::from_secs(5);
/// Interval between the checks of an exchange without events.
pub(super) const QUIET_CHECK: Duration = Duration::from_secs(1);
/// Maximum number of peers waiting to be dialled as possible sources of one blob.
pub(super) const CANDIDATES: usize = 256;
/// Maximum number of peers dialled at once as possible sources of one blob.
pub(super) const PROPOSALS: usize = 16;
/// Time after which an idle blob exchange is removed from memory.
pub(super) const LINGER: Duration = Duration::from_secs(30);
/// Interval between checks for abandoned blob downloads.
pub(super) const WAITING_CHECK: Duration = Duration::from_secs(1);

/// Maximum length of the encoded description of a node's spare CPU, in bytes.
pub(super) const ADVERT_BYTES: usize = 256;
/// Maximum prefix length of the DHT keys for spare CPU, in bits. The maximum suffices for 16 · 2^20
/// peers.
pub(super) const LEVELS: u8 = 20;
/// Maximum number of DHT keys per prefix length in one search for spare CPU.
pub(super) const LOOKUPS_PER_LEVEL: u64 = 32;
/// Maximum number of concurrent DHT lookups in a search for spare CPU.
pub(super) const LOOKUPS_AT_ONCE: usize = 8;
/// Maximum number of peers asked in one search for spare CPU.
pub(super) const ASKED: usize = 512;
/// Maximum number of peers asked at once in a search for spare CPU.
pub(super) const ASKED_AT_ONCE: usize = 16;
/// Timeout for asking a peer about its spare CPU.
pub(super) const ASK: Duration = Duration::from_secs(3);
/// Maximum time to wait for a first peer before searching for spare CPU. The search then waits as
/// long for the DHT.
pub(super) const JOIN: Duration = Duration::from_secs(2);
/// Time after which a DHT query ends with the peers that have answered so far.
pub(super) const QUERY: Duration = Duration::from_secs(10);
/// Time after which a DHT query fails. It is never reached, because [`QUERY`] is shorter.
pub(super) const QUERY_FAILS: Duration = Duration::from_secs(30);
/// Maximum number of DHT queries with callers waiting for a result.
pub(super) const QUERIES: usize = 256;
/// Maximum number of peers' announcements (provider records) stored by one node. On average, a node
/// stores as many as it makes: 35 keys at twenty peers each are 700.
pub(super) const PROVIDER_RECORDS: usize = 8_192;
/// Maximum number of a single peer's announcements stored by one node. An honest peer has up to
/// three keys for its spare CPU, and [`BLOBS_PROVIDED`].
pub(super) const KEYS_PER_PROVIDER: usize = BLOBS_PROVIDED + 8;
/// Maximum number of announcements stored by one node for all peers at one IP address.
pub(super) const RECORDS_PER_ADDRESS: usize = 512;
/// Maximum length of a DHT message, in bytes. The longest answer names forty peers, each with
/// [`HINTS_PER_PEER`] addresses of [`ADDRESS_BYTES`].
pub(super) const DHT_MESSAGE_BYTES: usize = 64 << 10;
/// Maximum number of providers stored by one node per DHT key.
pub(super) const PROVIDERS_PER_KEY: usize = 20;
/// Maximum number of large blobs announced by a node on the DHT. Each is announced to twenty peers,
/// about every quarter of an hour.
pub const BLOBS_PROVIDED: usize = 32;
/// Maximum number of blob providers returned by one lookup. All are dialled.
pub(super) const BLOB_PROVIDERS: usize = 8;
/// Shortest and longest pause before a failed announcement on the DHT is repeated. The pause
/// doubles after each failure.
pub(super) const ANNOUNCE_AGAIN: (Duration, Duration) =
    (Duration::from_secs(5), Duration::from_secs(240));
/// Shortest and longest interval between a node's repeated announcements on the DHT. Each costs
/// tens of connections. A node draws its interval, so that nodes that start together fall out of
/// step.
pub(super) const PROVIDE: (Duration, Duration) = (Duration::from_mins(10), Duration::from_mins(20));
/// Lifetime of an announcement on the DHT. A vanished worker is forgotten after this time.
pub(super) const PROVIDED_FOR: Duration = Duration::from_mins(45);
/// Age at which a node with enough peers joins the DHT, unless it lends cores or searches for
/// something sooner. It must be far less than [`QUERY`], because early queries wait for it.
pub(super) const DHT_DELAY: Duration = Duration::from_secs(2);
/// Interval between a node's searches for new peers in the DHT. Each costs tens of connections.
pub(super) const DHT_REFRESH: Duration = Duration::from_hours(1);
/// Interval at which a node looks after its connections, and adapts its DHT keys to the size of the
/// swarm.
pub(super) const CHECK: Duration = Duration::from_millis(500);
/// The same interval for a node that takes part in no job, and has had its addresses for at least
/// [`SETTLED`].
pub(super) const IDLE_CHECK: Duration = Duration::from_secs(2);
/// Time in which a node finds out how other networks can reach it at its addresses.
pub(super) const SETTLED: Duration = Duration::from_secs(60);

/// Maximum number of addresses at which a connected peer is dialled once more. libp2p names up to
/// 20 for hole punching.
pub(super) const DIALLED_AGAIN: usize = 20;
/// Maximum number of times that a peer can ask this node to punch, on one relayed connection.
/// libp2p tries three times, and remembers each attempt for ever.
pub(super) const PUNCHES: usize = 3;
/// Time in which a peer that was asked to dial this node has to succeed. Then another one is asked.
pub(super) const DIAL_BACK: Duration = Duration::from_secs(8);
/// Maximum number of peers that are asked to dial this node at one address.
pub(super) const DIAL_BACKS: usize = 3;
/// Time after which peers are asked again to dial this node at an address where all have failed.
pub(super) const DIAL_BACK_AGAIN: Duration = Duration::from_mins(30);
/// Number of addresses from which on a node forgets the results for those that it no longer has.
pub(super) const CHECKED: usize = 64;
/// Number of relays at which a node that peers cannot dial keeps a place.
pub(super) const RELAYS: usize = 2;
/// Time in which a relay has to answer a request for a place.
pub(super) const RELAY_ANSWER: Duration = Duration::from_secs(10);
/// Time after which a relay that has refused a place is asked again.
pub(super) const RELAY_AGAIN: Duration = Duration::from_secs(60);
/// Duration of a place at a relay, unless the connection ends before.
pub(super) const PLACE: Duration = Duration::from_secs(30 * 24 * 3_600);
/// Maximum number of connections that a relay passes on at once.
pub(super) const CIRCUITS: usize = 64;
/// Maximum number of connections that a relay passes on for one peer at once.
pub(super) const CIRCUITS_PER_PEER: usize = 16;
/// Number of connections that one peer can begin through a relay at once, and the time after which
/// it can begin another one. The same rate applies to its requests for a place.
pub(super) const CIRCUIT_RATE: (NonZeroU32, Duration) =
    (NonZeroU32::new(64).expect("not zero"), Duration::from_secs(10));
/// Maximum duration of a relayed connection. Its peers connect again if they need to.
pub(super) const CIRCUIT: Duration = Duration::from_secs(12 * 3_600);
/// Maximum number of bytes on a relayed connection, in both directions together. The largest
/// program has 256 MiB.
pub(super) const CIRCUIT_BYTES: u64 = 1 << 30;
/// Time for which a relayed connection is kept beside a direct one. Transfers on it may finish.
pub(super) const RELAYED_KEPT: Duration = Duration::from_secs(30);
/// Time without any activity of this process after which its connections are taken for dead. The
/// machine has probably slept.
pub(super) const SLEPT: Duration = Duration::from_secs(15);
/// Maximum number of members to which a node connects anew after its network has changed.
pub(super) const RECONNECTED: usize = 32;
/// Time for which it tries to.
pub(super) const RECONNECT: Duration = Duration::from_secs(20);
/// Time after the start of a node, or after a change of its addresses, at which it asks the router
/// to forward its ports.
pub(super) const FORWARD_AFTER: Duration = Duration::from_secs(10);
/// Time for which the router forwards ports. It is asked again in between.
pub(super) const FORWARDED_FOR: Duration = Duration::from_secs(1_200);
/// Maximum time for one answer of the router.
pub(super) const ROUTER: Duration = Duration::from_secs(5);
/// Maximum number of bytes that are read of the head, and of the body, of an answer of the router.
/// Descriptions of routers have up to 20 KiB.
pub(super) const ROUTER_BYTES: usize = 64 << 10;
/// Maximum number of elements and texts in an answer of the router, which also limits their depth.
pub(super) const ROUTER_NODES: u32 = 4_096;
/// Maximum number of attributes in an answer of the router. The parser compares each attribute of
/// an element with all others.
pub(super) const ROUTER_ATTRIBUTES: usize = 1_024;
/// Number of times that a search for routers is sent, as packets may be lost.
pub(super) const ROUTER_SEARCHES: usize = 3;
/// Pause between two of them.
pub(super) const ROUTER_SEARCH_AGAIN: Duration = Duration::from_secs(1);
/// Maximum duration of a search for routers, with the requests that choose one. A router may leave
/// each of the three requests open for [`ROUTER`].
pub(super) const ROUTER_SEARCH: Duration = Duration::from_secs(20);
/// Maximum number of descriptions that are read in one search for routers.
pub(super) const ROUTERS: usize = 16;
/// Maximum number of a router's services that are asked for their public address.
pub(super) const ROUTER_SERVICES: usize = 4;
/// Maximum number of the router's ports that are tried for one port of this node.
pub(super) const ROUTER_PORTS: usize = 5;
/// Maximum time to wait for the router to close the forwarded ports when a node shuts down.
pub(super) const ROUTER_FAREWELL: Duration = Duration::from_secs(2);

/// Interval between a node's questions to the local network (multicast DNS), once a peer has
/// answered. A new node asks at once. All nodes answer each question, and all of them receive each
/// answer, so a node's cost grows with the square of their number.
pub(super) const MDNS_QUERY: Duration = Duration::from_mins(30);
/// Interval between the questions to a local network in which a node needs peers.
pub(super) const MDNS_SEEK: Duration = Duration::from_secs(8);
/// Number of neighbours above which that interval grows in proportion to them.
pub(super) const MDNS_CROWD: usize = 32;
/// Maximum number of packets that are read at once in the search for the questions of others.
pub(super) const MDNS_PACKETS: usize = 1_024;
/// Number of lost neighbours, and of new ones, that a node that needs peers dials per
/// [`MDNS_SEEK`], however many members it has.
pub(super) const MDNS_DIALS: usize = 4;
/// Time for which a node needs peers after a search for spare CPU. A node searches every 15 s while
/// a job of its user is unfinished.
pub(super) const NEEDS_PEERS: Duration = Duration::from_secs(20);
/// Interval between scans of the folder in which local nodes publish their addresses.
pub(super) const RENDEZVOUS: Duration = Duration::from_secs(2);
/// Maximum number of local nodes' address files found per scan. A node reads only as many as it
/// needs.
pub(super) const RENDEZVOUS_FILES: usize = 4_096;
/// Maximum number of bytes read from a local node's address file.
pub(super) const RENDEZVOUS_BYTES: u64 = 4_096;
/// Minimum length of a blob that is copied from a local node's file, in bytes. The network needs
/// about as much time for a smaller blob as the request for the file.
pub(super) const LOCAL_BYTES: u64 = 64 << 10;
/// Maximum duration of a request for a local node's file, without the copying.
pub(super) const LOCAL_REQUEST: Duration = Duration::from_secs(5);
/// Maximum length of a file's path inside a shared folder, in bytes.
pub(super) const PATH_BYTES: u64 = 4_096;
/// Pause after an error before further requests of local nodes are accepted.
pub(super) const LOCAL_PAUSE: Duration = Duration::from_millis(100);
/// Initial and maximum delay between attempts to reach the peers named by the user. The delay
/// doubles after each attempt.
pub(super) const REDIAL: (Duration, Duration) =
    (Duration::from_millis(250), Duration::from_secs(15));
/// Time after which a peer named by the user counts as unreached if it has not answered.
pub(super) const ANSWER: Duration = Duration::from_secs(3);
/// Time for which a newly connected peer can prove that it belongs to the swarm, before a message
/// says that it does not.
pub(super) const NEWCOMER: Duration = Duration::from_secs(1);
/// Maximum time to wait for the address of a host name before a node starts.
pub(super) const RESOLVE: Duration = Duration::from_secs(5);
/// Timeout for opening the listening sockets when a node starts.
pub(super) const LISTEN: Duration = Duration::from_secs(5);
/// Maximum number of network events that a node keeps while it opens its listening sockets. With
/// more, it does not wait for the remaining sockets.
pub(super) const EARLY_EVENTS: usize = 1_024;

/// Number of connected members from which on a node does not search the internet for more.
/// Members at one public IP address count as one.
pub(super) const MEMBERS_SOUGHT: usize = 4;
/// Shortest pause between two searches of the internet, and the longest for a node without members.
/// Behind a router, such a node is found by nobody until it has searched.
pub(super) const SEARCH_PAUSE: (Duration, Duration) =
    (Duration::from_secs(5), Duration::from_mins(5));
/// Interval at which a node with few members dials the addresses of its latest search. A router
/// lets a peer's packets in for about 30 seconds after this node has sent some to the peer. So two
/// nodes behind such routers connect only if one of them dials at least that often.
pub(super) const DIAL_AGAIN: Duration = Duration::from_secs(25);
/// Maximum number of addresses found on the internet that are dialled at once.
pub(super) const DIALS_AT_ONCE: usize = 32;
/// Maximum number of these addresses at one IP address. Several machines may share it.
pub(super) const DIALS_PER_ADDRESS: usize = 2;
/// Number of addresses tried after which a node forgets its earlier attempts.
pub(super) const ADDRESSES_TRIED: usize = 4_096;
/// Maximum difference between the clocks of two nodes that find each other on the internet at any
/// time of the day.
pub(super) const CLOCK_DIFFERENCE: Duration = Duration::from_hours(1);
/// Maximum number of peers whose addresses a node remembers for its next start.
pub(super) const REMEMBERED_PEERS: usize = 16;
/// Maximum length of the file with these addresses, in bytes.
pub(super) const REMEMBERED_BYTES: u64 = 16 << 10;
/// Time that remembered peers have to answer before the search of the internet begins.
pub(super) const REMEMBERED_FIRST: Duration = Duration::from_secs(2);
/// Longest pause between two announcements in BitTorrent's DHT (Mainline). They are forgotten after
/// about half an hour.
pub(super) const MAINLINE_ANNOUNCE: Duration = Duration::from_mins(15);
/// Maximum duration of a lookup there, with the announcement.
pub(super) const MAINLINE_LOOKUP: Duration = Duration::from_secs(15);
/// Maximum number of nodes that answer a lookup there. The crate `mainline` panics if an
/// announcement has more receivers.
pub(super) const MAINLINE_ANSWERS: usize = 255;
/// Time after which the client of that DHT is replaced. After 15 minutes, it would begin to answer
/// the queries of others.
pub(super) const MAINLINE_CLIENT: Duration = Duration::from_mins(10);
/// Longest pause between two lookups during which the client keeps running.
pub(super) const MAINLINE_IDLE: Duration = Duration::from_mins(2);
