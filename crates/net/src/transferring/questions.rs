//! Questions to an author's node about the files of a run, in a private swarm. The application knows their meaning.
//!
//! A question follows its length (u32, big-endian). An answer follows its length, and its length on the stream. If that is
//! less, the answer is compressed. Further questions may follow on the same stream.

use std::io;
use std::sync::{Arc, OnceLock};

use essaim_jobs::NodeId;
use futures::io::AsyncWriteExt;
use libp2p::Stream;
use tokio::task::spawn_blocking;

use super::blob_fetch::Idle;
use super::packing::{Packer, unpack};
use super::quotas::PeerPlaces;
use super::upload_limit::UploadLimit;
use crate::callbacks::Answerer;
use crate::connecting::commands::Client;
use crate::connecting::framing::{read_body, read_head, send, with_stall_timeout, write_all};
use crate::connecting::streams::Kind;
use crate::limits::{ANSWER_BYTES, PART, QUESTION_BYTES};
use crate::naming::addr;

/// Both ends of the questions at one node. Cheap to clone.
#[derive(Clone, Default)]
pub struct Questions {
    /// Function that answers, once the application has set it.
    pub answerer: Arc<OnceLock<Answerer>>,
    idle: Idle,
}

impl std::fmt::Debug for Questions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Questions")
    }
}

impl Questions {
    /// Asks a node, and returns its answer.
    pub async fn ask(&self, client: &Client, node: NodeId, question: &[u8]) -> io::Result<Vec<u8>> {
        loop {
            let kept = self.idle.take(node);
            let is_kept = kept.is_some();
            let mut stream = match kept {
                Some(stream) => stream,
                None => {
                    client.open(addr::peer_id(node), Kind::Files).await.map_err(io::Error::other)?
                }
            };
            match exchange(&mut stream, question).await {
                // The idle stream was closed meanwhile.
                Err(_) if is_kept => {}
                answer => return answer.inspect(|_| self.idle.keep(node, stream)),
            }
        }
    }

    /// Answers the questions of a peer on a stream. Each answer takes one of the peer's places.
    pub async fn answer(
        self,
        peer: NodeId,
        mut stream: Stream,
        places: PeerPlaces,
        upload: UploadLimit,
        packer: Packer,
    ) -> io::Result<()> {
        let answerer = self.answerer.get().ok_or(io::ErrorKind::Unsupported)?;
        while let Some(len) = with_stall_timeout(read_head(&mut stream)).await? {
            let _permits = places.take().await?;
            let question = read_body(&mut stream, u32::from_be_bytes(len), QUESTION_BYTES).await?;
            let answerer = Arc::clone(answerer);
            let packer = packer.clone();
            let framed = spawn_blocking(move || {
                let answer = answerer(peer, &question);
                let packed = packer.pack(&answer);
                let sent = packed.as_deref().unwrap_or(&answer);
                [&(answer.len() as u32).to_be_bytes()[..], &(sent.len() as u32).to_be_bytes(), sent]
                    .concat()
            });
            for part in framed.await.map_err(io::Error::other)?.chunks(PART) {
                upload.acquire(part.len()).await;
                write_all(&mut stream, part).await?;
            }
            with_stall_timeout(stream.flush()).await?;
        }
        with_stall_timeout(stream.close()).await
    }
}

async fn exchange(stream: &mut Stream, question: &[u8]) -> io::Result<Vec<u8>> {
    send(stream, &[&(question.len() as u32).to_be_bytes()[..], question].concat()).await?;
    // The other node may have to read a long file first.
    let [a, b, c, d, sent @ ..] =
        read_head::<8>(stream).await?.ok_or(io::ErrorKind::UnexpectedEof)?;
    let len = u32::from_be_bytes([a, b, c, d]) as usize;
    if len > ANSWER_BYTES {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let sent = read_body(stream, u32::from_be_bytes(sent), len).await?;
    if sent.len() == len {
        return Ok(sent);
    }
    let mut answer = vec![0; len];
    if unpack(&sent, &mut answer)? == len {
        Ok(answer)
    } else {
        Err(io::ErrorKind::InvalidData.into())
    }
}
