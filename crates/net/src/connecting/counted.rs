//! Connections whose streams are counted by their protocol. libp2p tells nobody what its own protocols send. But the
//! opener of each stream begins with two lines, the second of which names the protocol (multistream-select).

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::{AsyncRead, AsyncWrite};
use libp2p::core::muxing::{StreamMuxer, StreamMuxerBox, StreamMuxerEvent, SubstreamBox};

use super::streams::KINDS;
use crate::counters::{Counter, Counters, Direction};

/// Number of first bytes of a stream in which its protocol is searched.
const HEAD_BYTES: usize = 256;
/// Words in the names of the protocols that libp2p implements.
const OF_LIBP2P: [&str; 6] = ["dcutr", "gossip", "id", "kad", "ping", "relay"];

/// Connection whose streams are counted.
pub struct Counted {
    pub muxer: StreamMuxerBox,
    pub counters: Counters,
}

impl Counted {
    fn counted(&self, stream: SubstreamBox, opener: Direction) -> Substream {
        Substream { stream, tally: Tally::new(self.counters.clone(), opener) }
    }
}

impl StreamMuxer for Counted {
    type Substream = Substream;
    type Error = io::Error;

    fn poll_inbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Substream>> {
        let stream = Pin::new(&mut self.muxer).poll_inbound(cx);
        stream.map_ok(|stream| self.counted(stream, Direction::Received))
    }

    fn poll_outbound(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<Substream>> {
        let stream = Pin::new(&mut self.muxer).poll_outbound(cx);
        stream.map_ok(|stream| self.counted(stream, Direction::Sent))
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.muxer).poll_close(cx)
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
        Pin::new(&mut self.muxer).poll(cx)
    }
}

/// Count of one stream.
struct Tally {
    counters: Counters,
    /// Direction of the bytes of the stream's opener.
    opener: Direction,
    /// Counter of the protocol, once that is known.
    counter: Option<Arc<Counter>>,
    /// First bytes of the opener, until then.
    head: Vec<u8>,
    /// Numbers of bytes by [`Direction`], until then.
    early: [usize; 2],
}

impl Tally {
    fn new(counters: Counters, opener: Direction) -> Tally {
        Tally { counters, opener, counter: None, head: Vec::new(), early: [0; 2] }
    }

    fn add(&mut self, direction: Direction, bytes: &[u8]) {
        if let Some(counter) = &self.counter {
            return counter.add_bytes(direction, bytes.len());
        }
        self.early[direction as usize] += bytes.len();
        if direction == self.opener {
            self.head.extend(bytes.iter().take(HEAD_BYTES - self.head.len()));
            let lines = self.head.iter().filter(|byte| **byte == b'\n').count();
            if lines >= 2 || self.head.len() == HEAD_BYTES {
                self.choose_counter();
            }
        }
    }

    fn choose_counter(&mut self) {
        let counter = self.counters.of_streams(protocol_in(&std::mem::take(&mut self.head)));
        counter.add_item(self.opener);
        for direction in [Direction::Sent, Direction::Received] {
            counter.add_bytes(direction, self.early[direction as usize]);
        }
        self.counter = Some(counter);
    }
}

impl Drop for Tally {
    fn drop(&mut self) {
        if self.counter.is_none() {
            self.choose_counter();
        }
    }
}

/// Returns the word for the protocol that the first bytes of a stream name.
fn protocol_in(head: &[u8]) -> &'static str {
    let name = head.split(|byte| *byte == b'\n').nth(1).unwrap_or_default();
    let known = || KINDS.into_iter().map(|(_, word)| word).chain(OF_LIBP2P);
    // The name of the swarm comes first, and can be any word.
    let mut parts = name.rsplit(|byte| *byte == b'/');
    parts.find_map(|part| known().find(|word| word.as_bytes() == part)).unwrap_or("other")
}

/// Stream that is counted.
pub struct Substream {
    stream: SubstreamBox,
    tally: Tally,
}

impl AsyncRead for Substream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let len = ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        self.tally.add(Direction::Received, &buffer[..len]);
        Poll::Ready(Ok(len))
    }
}

impl AsyncWrite for Substream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let len = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes))?;
        self.tally.add(Direction::Sent, &bytes[..len]);
        Poll::Ready(Ok(len))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_close(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::counters::Count;

    #[test]
    fn all_bytes_of_a_stream_count_for_its_protocol_however_they_arrive() {
        let endless = "x".repeat(1_000);
        for (rest, protocol) in [
            ("\x14/essaim/ping/blob/1\nbody\n/kad/\n", "blob"),
            ("\x11/ipfs/ping/1.0.0\n", "ping"),
            ("\x09/unknown\n", "other"),
            ("", "other"),
            (&endless, "other"),
        ] {
            let bytes = format!("\x13/multistream/1.0.0\n{rest}").into_bytes();
            for piece in [1, 7, 2_000] {
                let counters = Counters::default();
                let mut tally = Tally::new(counters.clone(), Direction::Received);
                tally.add(Direction::Sent, b"\n/kad/\n");
                bytes.chunks(piece).for_each(|piece| tally.add(Direction::Received, piece));
                drop(tally);
                let count = Count {
                    sent: 0,
                    sent_bytes: 7,
                    received: 1,
                    received_bytes: bytes.len() as u64,
                };
                assert_eq!(counters.read().streams, [(protocol.to_owned(), count)].into());
            }
        }
    }
}
