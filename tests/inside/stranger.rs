//! Stranger that takes part in a job in order to harm it, over real connections. Also creates the
//! announcements of strangers' jobs.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use coordinator_free::Invitation;
use coordinator_free::message::{Load, Message, Record};
use essaim_jobs::{
    AuthorId, BlobRef, ChunkSet, Description, FailureKind, FailureNote, JobId, Keypair, Leaf,
    Manifest, Mount, MountKind, NodeId, Receipt, Results, Signed, decode, encode,
};
use essaim_net::{self as net, Config, Event, Events, Handle, SwarmName, Topic};
use essaim_node::wire::{ANNOUNCEMENT_BYTES, Announcement, AuthorLocation, Direct};
use tokio::time::interval;

/// Creates the first announcement of a job. Its author is at the node `node`, which has the given
/// addresses. The job has one chunk, and needs the files `program` and `data`.
pub fn announcement(
    swarm: &str,
    author: &Keypair,
    (node, addresses): (NodeId, Vec<String>),
    program: BlobRef,
    data: Option<BlobRef>,
) -> Announcement {
    let mount = |blob| Mount { kind: MountKind::file("stranger").unwrap(), blob };
    let data = data.into_iter().map(mount).collect();
    let description = Description { name: "stranger".into(), data, ..Description::default() };
    let manifest = Manifest {
        chunks: 1,
        pages: vec![BlobRef::of(b"page")],
        author: AuthorId(author.public()),
        swarm: swarm.parse::<SwarmName>().unwrap().id(),
        ..Manifest::new(description, program)
    };
    let location = AuthorLocation {
        job: manifest.id(),
        node,
        addresses: addresses.into_iter().map(|text| text.try_into().unwrap()).collect(),
        term: 0,
        seq: 1,
        until_ms: u64::MAX,
        left: false,
        collected: None,
        invitation: Invitation { needed: u32::MAX, ..Invitation::default() },
    };
    Announcement {
        manifest: Signed::sign(manifest, author),
        location: Signed::sign(location, author),
    }
}

/// Answer of a stranger to an author who has given it chunks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(dead_code, reason = "only the benchmark `soak` gives all of them")]
pub enum Answer {
    /// Wrong outputs that begin with this word. The stranger also sends results that nobody has
    /// requested, and reports failures that are none.
    Lies(String),
    /// The name of a blob, as the output of every chunk.
    Blob(BlobRef),
    /// No results. The stranger has accepted the chunks, and keeps them.
    Silence,
}

/// A hostile node with a key of its own.
pub struct Stranger {
    pub net: Handle,
    key: Keypair,
    events: Events,
    answer: Answer,
    /// Attacked job, once it is known.
    target: Option<Target>,
    /// Number of chunks that authors have assigned to the stranger.
    given: Arc<AtomicU64>,
    ask: u64,
}

#[derive(Clone, Copy)]
struct Target {
    job: JobId,
    chunks: u32,
    author: NodeId,
}

impl Stranger {
    pub async fn join(config: Config, answer: Answer, given: Arc<AtomicU64>) -> Stranger {
        let key = Keypair::from_seed(&config.seed);
        let (net, events) = net::start(config).await.unwrap();
        net.subscribe(Topic::Jobs).await;
        Stranger { net, key, events, answer, target: None, given, ask: 0 }
    }

    /// Attacks the latest announced job, until the future is dropped. `gap` is the time between two
    /// bursts of messages.
    pub async fn attack(mut self, gap: Duration) {
        let mut volleys = interval(gap);
        loop {
            tokio::select! {
                event = self.events.recv() => {
                    let Some(event) = event else { return };
                    self.on_event(event).await;
                }
                _ = volleys.tick() => self.fire(),
            }
        }
    }

    async fn on_event(&mut self, event: Event) {
        match event {
            Event::Gossip { topic: Topic::Jobs, message, .. } => {
                if let Ok(announced) = decode(&message, ANNOUNCEMENT_BYTES) {
                    self.aim(announced).await;
                }
            }
            Event::Direct { message, .. } => match decode(&message, message.len()) {
                Ok(Direct::Announce(announced)) => self.aim(*announced).await,
                Ok(Direct::Member { message, .. }) => self.on_message(*message),
                _ => {}
            },
            Event::Down(node) if self.target.is_some_and(|target| target.author == node) => {
                self.target = None;
            }
            _ => {}
        }
    }

    async fn aim(&mut self, announced: Announcement) {
        let location = announced.location.body;
        let chunks = announced.manifest.body.chunks;
        let addresses = location.addresses.iter().filter_map(|text| text.as_str().parse().ok());
        self.net.add_address(location.node, addresses.collect()).await;
        self.target = Some(Target { job: location.job, chunks, author: location.node });
    }

    fn on_message(&mut self, message: Message) {
        let (Message::Grant { ask, chunks }
        | Message::Assign { ask, chunks }
        | Message::Duplicate { ask, chunks }) = message
        else {
            return;
        };
        self.given.fetch_add(chunks.len(), Ordering::Relaxed);
        self.say(Message::Taken { ask });
        let results = match &self.answer {
            Answer::Lies(word) => self.lies(word, &chunks),
            Answer::Blob(blob) => self.results(&chunks, |_| Leaf::Blob(*blob)),
            Answer::Silence => return,
        };
        self.say(Message::Results(results));
    }

    /// Claims to have run everything, and requests more. A stranger that lies also sends one
    /// unsolicited message of each other kind.
    fn fire(&mut self) {
        let Some(Target { job, chunks, .. }) = self.target else { return };
        self.ask += 1;
        let all: ChunkSet = (0..chunks).into();
        let load = Load { threads: 4_096, chunk_micros: 1, ..Load::default() };
        let done = if self.answer == Answer::Silence { ChunkSet::new() } else { all.clone() };
        let held = all.clone();
        let record = Record { job, seq: self.ask, group: 0, held, done, load, leaving: None };
        self.say(Message::Record(Signed::sign(record, &self.key)));
        self.say(Message::Split { ask: self.ask, taken: None, load });
        let Answer::Lies(word) = &self.answer else { return };
        let note = FailureNote::new(FailureKind::Trap, "\x1b[2Jit fails everywhere", "");
        let note = FailureNote { deterministic: true, ..note };
        self.say(Message::Results(self.results(&all, |_| Leaf::Failed(note.clone()))));
        self.say(Message::Results(self.lies(word, &all)));
        self.say(Message::Counted { chunks: (0..u32::MAX).into() });
    }

    fn lies(&self, word: &str, chunks: &ChunkSet) -> Results {
        self.results(chunks, |chunk| Leaf::Inline(format!("{word} {chunk}\n").into()))
    }

    fn results(&self, chunks: &ChunkSet, leaf: impl Fn(u32) -> Leaf) -> Results {
        let leaves: Vec<Leaf> = chunks.iter().map(|chunk| leaf(chunk.0)).collect();
        let job = self.target.map_or(JobId([0; 32]), |target| target.job);
        let root = Receipt::root(&leaves);
        let engine = essaim_worker::tag();
        let receipt = Receipt { job, chunks: chunks.clone(), root, engine, cpu_micros: 1 };
        Results { receipt: Signed::sign(receipt, &self.key), leaves }
    }

    fn say(&self, message: Message) {
        if let Some(Target { job, author, .. }) = self.target {
            let message = Direct::Member { job, message: Box::new(message) };
            // The author may refuse to listen.
            let _ = self.net.post(author, encode(&message).into());
        }
    }
}
