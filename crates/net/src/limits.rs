//! Limits on the numbers and sizes of a node's networking. The timers are in `tuning`.

use std::num::NonZeroUsize;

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
/// Share of the machine's memory that the node may use before it refuses new connections.
pub(super) const MEMORY_SHARE: f64 = 0.8;
/// Number of connected members below which a node connects to more peers on its own.
pub const MEMBERS_LOW: usize = 8;
/// Number of connected members that a node has chosen itself. With fewer, it connects to more,
/// however many others have connected to it. Members at one public IP address count as one.
pub(super) const MEMBERS_CHOSEN: usize = 4;
/// Number of connected members above which an idle node closes connections.
pub const MEMBERS_HIGH: usize = 16;
/// Maximum number of searches for members of jobs in the DHT at once.
pub(super) const LOCATED_AT_ONCE: usize = 32;
/// Number of peers that such a search finds: the member itself, and those with the nearest
/// identities, in case that one of them does not know the member.
pub(super) const NEAREST: NonZeroUsize = NonZeroUsize::new(4).expect("not zero");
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
/// Maximum length of a machine's name, in bytes.
pub(super) const NAME_BYTES: usize = 32;
/// Maximum number of remembered names of peers. Names of peers that have left are remembered for
/// messages about them.
pub(super) const NAMED_PEERS: usize = 4_096;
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
/// `TRANSFERS.stall` fails.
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
/// Maximum number of greetings: messages sent to every newly connected peer. All must fit an empty
/// outbox.
pub const GREETINGS: usize = 64;
/// Maximum total size of the greetings for a newly connected peer, in bytes.
pub const GREETING_BYTES: usize = DIRECT_BYTES;

/// Maximum length of a gossip message, in bytes. Gossip is copied to many nodes, so larger data is
/// a blob.
pub const GOSSIP_BYTES: usize = 256 << 10;
/// Maximum number of gossip subscriptions per node.
pub const TOPICS: usize = 1_024;
/// Maximum length of the control data in one message of gossipsub, in bytes. A node sends all its
/// subscriptions in its first message. A peer that refuses a message hears no more gossip from the
/// sender.
pub(super) const CONTROL_BYTES: usize = TOPICS * SUBSCRIPTION_BYTES;
/// Maximum length of one encoded subscription, in bytes.
const SUBSCRIPTION_BYTES: usize = TOPIC_BYTES + 12;
/// Maximum number of gossip messages that a node offers or requests at once. The encoded identifier
/// of a message has up to 75 bytes, so a list fits [`CONTROL_BYTES`] many times.
pub(super) const GOSSIP_IDS: usize = 200;
/// Maximum length of a message of gossipsub, in bytes. Its check of the length also counts the
/// beginning of the next message, of which up to 8 KiB may have been read.
pub(super) const GOSSIP_FRAME_BYTES: usize = GOSSIP_BYTES + (16 << 10);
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
/// Maximum length of a question about the files of a run, in bytes.
pub(super) const QUESTION_BYTES: usize = 1 << 20;
/// Maximum length of its answer, in bytes.
pub(super) const ANSWER_BYTES: usize = 64 << 20;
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
/// Maximum number of peers waiting to be dialled as possible sources of one blob.
pub(super) const CANDIDATES: usize = 256;
/// Maximum number of peers dialled at once as possible sources of one blob.
pub(super) const PROPOSALS: usize = 16;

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

/// Maximum number of addresses at which a connected peer is dialled once more. libp2p names up to
/// 20 for hole punching.
pub(super) const DIALLED_AGAIN: usize = 20;
/// Maximum number of times that a peer can ask this node to punch, on one relayed connection.
/// libp2p tries three times, and remembers each attempt for ever.
pub(super) const PUNCHES: usize = 3;
/// Maximum number of peers that are asked to dial this node at one address.
pub(super) const DIAL_BACKS: usize = 3;
/// Number of addresses from which on a node forgets the results for those that it no longer has.
pub(super) const CHECKED: usize = 64;
/// Number of relays at which a node that peers cannot dial keeps a place.
pub(super) const RELAYS: usize = 2;
/// Maximum number of connections that a relay passes on at once.
pub(super) const CIRCUITS: usize = 64;
/// Maximum number of connections that a relay passes on for one peer at once.
pub(super) const CIRCUITS_PER_PEER: usize = 16;
/// Maximum number of bytes on a relayed connection, in both directions together. The largest
/// program has 256 MiB.
pub(super) const CIRCUIT_BYTES: u64 = 1 << 30;
/// Maximum number of members to which a node connects anew after its network has changed.
pub(super) const RECONNECTED: usize = 32;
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
/// Maximum number of descriptions that are read in one search for routers.
pub(super) const ROUTERS: usize = 16;
/// Maximum number of a router's services that are asked for their public address.
pub(super) const ROUTER_SERVICES: usize = 4;
/// Maximum number of the router's ports that are tried for one port of this node.
pub(super) const ROUTER_PORTS: usize = 5;

/// Number of neighbours above which the interval between the questions in a local network grows in proportion to them.
pub(super) const MDNS_CROWD: usize = 32;
/// Maximum number of questions from the local network that a node answers per second.
pub(super) const MDNS_ANSWERS: usize = 128;
/// Number of neighbours that a node that needs peers dials per `DISCOVERY.mdns_seek`, however many members it has.
pub(super) const MDNS_DIALS: usize = 8;
/// Maximum number of local nodes' address files found per scan. A node reads only as many as it
/// needs.
pub(super) const RENDEZVOUS_FILES: usize = 4_096;
/// Maximum number of bytes read from a local node's address file.
pub(super) const RENDEZVOUS_BYTES: u64 = 4_096;
/// Minimum length of a blob that is copied from a local node's file, in bytes. The network needs
/// about as much time for a smaller blob as the request for the file.
pub(super) const LOCAL_BYTES: u64 = 64 << 10;
/// Maximum length of a file's path inside a shared folder, in bytes.
pub(super) const PATH_BYTES: u64 = 4_096;
/// Maximum number of network events that a node keeps while it opens its listening sockets. With
/// more, it does not wait for the remaining sockets.
pub(super) const EARLY_EVENTS: usize = 1_024;

/// Number of connected members from which on a node does not search the internet for more.
/// Members at one public IP address count as one.
pub(super) const MEMBERS_SOUGHT: usize = 4;
/// Maximum number of addresses found on the internet that are dialled at once.
pub(super) const DIALS_AT_ONCE: usize = 32;
/// Maximum number of these addresses at one IP address. Several machines may share it.
pub(super) const DIALS_PER_ADDRESS: usize = 2;
/// Number of addresses tried after which a node forgets its earlier attempts.
pub(super) const ADDRESSES_TRIED: usize = 4_096;
/// Maximum number of peers whose addresses a node remembers for its next start.
pub(super) const REMEMBERED_PEERS: usize = 16;
/// Maximum length of the file with these addresses, in bytes.
pub(super) const REMEMBERED_BYTES: u64 = 16 << 10;
/// Maximum number of nodes that answer a lookup there. The crate `mainline` panics if an
/// announcement has more receivers.
pub(super) const MAINLINE_ANSWERS: usize = 255;
