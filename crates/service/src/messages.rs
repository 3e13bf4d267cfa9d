//! Messages between a client and the user's node. On the control socket, each is its length in four
//! bytes (little-endian) and its encoding. Only processes with the same
//! [protocol number](essaim_jobs::PROTOCOL) exchange them.

use std::ffi::OsString;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use coordinator_free::io::Notice;
use essaim_jobs::step::Step;
use essaim_jobs::{BlobId, BlobRef, Description, FailureNote, JobId, NodeId, decode, encode};
use essaim_node::{End, JobQuery, LogReader, NewJob, Progress, StepEnd, StepNews, SubmitError};
use essaim_store::{
    ChunkSizeKey, Code, Draft, DraftParcel, Home, IndexPart, JobFiles, StoreError, StoredChunkSize,
};
use serde::de::{self, DeserializeOwned};
use serde::{Deserialize, Deserializer, Serialize, Serializer, ser};
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::report::{Error, ErrorKind};

/// Description of a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct About {
    /// Absolute path of the node's home folder.
    pub home: OsString,
    /// Identifier of the node.
    pub me: NodeId,
    /// Name of the node's machine; empty if it has none.
    pub name: String,
    /// Identifier of the node's swarm.
    pub swarm: [u8; 32],
    /// Maximum number of cores that the node lends.
    pub cpus: u16,
    /// Memory that the node lends, in bytes.
    pub memory_bytes: u64,
    /// True if the node runs other people's jobs.
    pub lends: bool,
    /// True if browsers can work for the node through a link.
    pub invites: bool,
    /// Options with which the node finds and serves peers, in a form that clients compare with
    /// their own. `None` if the node accepts no clients.
    pub network: Option<Vec<String>>,
}

/// Peer that lends cores.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Lender {
    /// Short identifier of the peer, with the name of its machine.
    pub name: String,
    /// Number of cores that the peer lends.
    pub cores: u64,
    /// Number of these cores that have no work.
    pub idle_cores: u64,
    /// Memory that the peer lends, in bytes.
    pub memory: u64,
    /// Time for a message to the peer and back, in seconds.
    pub round_trip: f64,
    /// True if another peer passes the connection on.
    pub is_relayed: bool,
}

/// Rule for continuing an unfinished job that does the same work as a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Continuing {
    /// The job is a new one in any case.
    Never,
    /// As `Never`, and the job is cancelled if its client disappears.
    Transient,
    /// Nobody must be able to tell the continued job from a new one. So it has the same options,
    /// reads its input from the same paths, and has taken results from the cache only if the new
    /// one may. It also comes from a command line: the jobs of programs remain theirs.
    IfSame,
    /// The options may differ.
    Always,
}

/// Request to query or control the lending of a node's cores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LendingRequest {
    /// Changes nothing.
    Status,
    /// Stops lending cores until the next `Resume`. Running chunks are suspended.
    Pause,
    /// Lends cores again after a pause.
    Resume,
    /// Leaves the swarm once the running chunks have finished. The waiting chunks are returned to
    /// the swarm.
    Stop,
}

/// Value that travels as a text of JSON. Types that are made for `--json` need that, because they
/// flatten or omit fields, which the binary encoding cannot.
#[derive(Debug)]
pub struct Json<T>(pub T);

impl<T: Serialize> Serialize for Json<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serde_json::to_string(&self.0).map_err(ser::Error::custom)?.serialize(serializer)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Json<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Json<T>, D::Error> {
        let text = String::deserialize(deserializer)?;
        serde_json::from_str(&text).map(Json).map_err(de::Error::custom)
    }
}

/// Request to a node. The method of [`Service`](super::Service) with the same name describes it, or
/// the function in [`control`](super::control).
#[derive(Debug, Serialize, Deserialize)]
pub enum Call {
    About,
    Lending(LendingRequest),
    Snapshot(JobQuery),
    /// Cancels a job that another command may follow. The reply is false if the node does not work on it.
    CancelFollowed(JobId),
    Home(HomeCall),
    /// Opens a job with the given number of cores. [`Update`]s follow the reply, [`OpenedJob`].
    Open(Opening, u16),
    Cancel(JobId),
    Discard(JobId),
    Bottleneck(JobId),
    PeerCores,
    HasDistantPeers,
    Lenders,
    Work,
    Logs(LogReader),
    /// Runs a step with the given number of cores. [`StepUpdate`]s follow the reply, unless that is false: the node is leaving.
    Step(Box<Parcel>, Box<StepOrder>, u16),
    Timeline,
    People,
    /// Keeps the node from leaving for lack of work until the connection closes. The reply is false if it is leaving.
    Reserve,
    Traffic,
    /// Request for the page. The command that runs the node answers it.
    Page(Json<Value>),
    /// Request about the link for volunteers, which that command answers likewise.
    Invitation(Json<Value>),
    /// Ends a node that is leaving, without waiting for its chunks.
    Hurry,
    /// Asks for the home of the node, as [`vacate`](super::vacating::vacate) does.
    GiveWay,
    /// Leaves the job of another person with this name, or with these first digits.
    StopJob(String),
}

impl Call {
    /// True if the node of a single command answers the call, too. It runs no jobs for others.
    pub fn concerns_any_node(&self) -> bool {
        matches!(
            self,
            Call::Lending(_)
                | Call::Snapshot(_)
                | Call::CancelFollowed(_)
                | Call::Home(_)
                | Call::Logs(_)
                | Call::Invitation(_)
                | Call::GiveWay
        )
    }
}

/// Part of a step that is not in its [`NewJob`]. That has one chunk, with a tree, and neither arguments nor output files.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct StepOrder {
    /// Name of the step for people.
    pub name: String,
    pub step: Step,
    /// File of the step that is the output of another one, and will have this path once it has arrived.
    pub awaited: Option<(BlobRef, PathBuf)>,
    /// Identifier under which the home has the journal of a native step.
    pub run: Option<BlobId>,
    /// Record that the changes of such a step have been made.
    pub receipt: Option<essaim_node::Receipt>,
    /// True if this machine runs the step only if it is dropped.
    pub is_for_others: bool,
    /// True if no other machine gets the step, provided that this one can run it.
    pub stays_here: bool,
    /// With a claim, a long step outlives a client that dies without a last word.
    pub claim: Option<Claim>,
}

/// Hashes that a client must have in common with one that has died, to take up its step.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Claim {
    /// Hash of the command line and of the working folder.
    pub command: BlobId,
    /// Hash of the variables of a native step.
    pub surroundings: Option<BlobId>,
}

/// Message to a client that waits for a step.
#[derive(Debug, Serialize, Deserialize)]
pub enum StepUpdate {
    News(StepNews),
    /// The step has ended. The file with its output stays until the client closes the connection.
    Ended(Result<StepEnd, Error>),
}

/// Request that needs only a home. The method of [`Storage`](super::Storage) describes it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum HomeCall {
    Me,
    Notes,
    ChunkSize(ChunkSizeKey),
    PutChunkSize(ChunkSizeKey, StoredChunkSize),
    Reputations,
    Forgive(NodeId),
    OwnPeers,
    SetOwn(NodeId, bool),
    Job(JobId),
    Forget(JobId),
    Clean(Option<JobId>),
    RecordFold(JobId, Option<FailureNote>),
}

/// Job that a client wants to follow.
#[derive(Debug, Serialize, Deserialize)]
pub enum Opening {
    Submit(Box<Parcel>, Continuing),
    Attach(JobId),
}

/// Job that a node has opened for a client. The fields are those of [`Job`](essaim_node::Job).
#[derive(Debug, Serialize, Deserialize)]
pub struct OpenedJob {
    pub files: JobFiles,
    pub progress: Progress,
    pub again: bool,
    pub reused: u32,
    pub distrusted: usize,
}

/// News about a job that a client follows.
#[derive(Debug, Serialize, Deserialize)]
pub enum Update {
    /// Name of a machine that later updates mention.
    Name(NodeId, String),
    Outputs(IndexPart),
    Notice(Notice),
    Progress(Box<Progress>),
    /// Another command has cancelled the job.
    Cancelled,
    Ended(Box<End>),
}

/// [`NewJob`] on its way to the node of another process.
#[derive(Debug, Serialize, Deserialize)]
pub struct Parcel {
    description: Description,
    program: Result<Vec<u8>, (OsString, BlobRef)>,
    draft: DraftParcel,
    reuse: bool,
    is_fresh: bool,
}

/// Packs a job. Its draft must live until the node has answered. Blocks.
pub fn pack(
    NewJob { description, program, mut draft, reuse, is_fresh }: NewJob,
) -> Result<(Parcel, Draft), Error> {
    // The node could not decode a description that is out of bounds.
    description.check().map_err(SubmitError::from)?;
    let program = match program {
        Code::Bytes(bytes) => Ok(bytes.into()),
        Code::File(path, blob) => Err((std::path::absolute(&path).unwrap_or(path).into(), blob)),
    };
    let packed = draft.parcel().map_err(StoreError::from)?;
    Ok((Parcel { description, program, draft: packed, reuse, is_fresh }, draft))
}

/// Unpacks a job in the node with the given home. Blocks.
pub fn unpack(
    Parcel { description, program, draft, reuse, is_fresh }: Parcel,
    home: &Home,
) -> Result<NewJob, Error> {
    let hint = "with --home DIR, the command does without the running essaim";
    let draft = Draft::of_parcel(home, draft).map_err(|error| Error::of(&error, hint))?;
    let program = program.map_or_else(|(path, blob)| Code::File(path.into(), blob), Code::from);
    Ok(NewJob { description, program, draft, reuse, is_fresh })
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Error {
        Error::of(&error, error.hint())
    }
}

impl From<SubmitError> for Error {
    fn from(error: SubmitError) -> Error {
        let is_of_disk = matches!(error, SubmitError::Store(_) | SubmitError::Home(_));
        let kind = if is_of_disk { ErrorKind::NotStored } else { ErrorKind::Failed };
        Error::of(&error, error.hint()).of_kind(kind)
    }
}

/// Encodes the reply to a call.
pub fn reply<T: Serialize>(reply: Result<T, Error>) -> Vec<u8> {
    encode(&reply)
}

/// Encodes the reply to a call of [`control`](super::control). It is `None` if the call does not concern the node.
pub fn reply_in_json<T: Serialize>(answer: Option<T>) -> Vec<u8> {
    reply(Ok(answer.map(Json)))
}

/// Decodes the reply to a call.
pub fn reply_of<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    let hint = "end the running essaim with `essaim stop`, and start it again";
    decode(bytes, bytes.len()).map_err(|error| Error::of(&error, hint))?
}

/// Sends an encoded message.
pub async fn send(to: &mut (impl AsyncWrite + Unpin), message: &[u8]) -> io::Result<()> {
    let len = u32::try_from(message.len()).map_err(io::Error::other)?;
    to.write_all(&[&len.to_le_bytes(), message].concat()).await
}

/// Receives an encoded message. Memory is reserved only as its bytes arrive.
pub async fn receive(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let len = from.read_u32_le().await?;
    let mut message = Vec::new();
    from.take(len.into()).read_to_end(&mut message).await?;
    if message.len() < len as usize {
        Err(io::ErrorKind::UnexpectedEof.into())
    } else {
        Ok(message)
    }
}

/// Time for which a client waits until a node has described itself. The node may be stopped.
pub const GREETING: Duration = Duration::from_secs(2);
