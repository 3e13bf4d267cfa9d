//! Streams of a TCP or relayed connection (yamux), in which each write is one frame. libp2p's own adapter cuts
//! all writes into frames of 16 KiB, whose handling costs a fast transfer more than its encryption.

use std::collections::VecDeque;
use std::future::{Ready, ready};
use std::iter::{Once, once};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::{AsyncRead, AsyncWrite};
use libp2p::core::UpgradeInfo;
use libp2p::core::muxing::{StreamMuxer, StreamMuxerEvent};
use libp2p::core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade};
use yamux::{Config, Connection, ConnectionError, Mode, Stream};

use crate::limits;

/// Maximum length of a frame, in bytes. Every yamux accepts 1 MiB.
const FRAME_BYTES: usize = 512 << 10;

/// Makes a [`Multiplexer`] of an encrypted connection.
#[derive(Clone, Copy)]
pub struct Yamux;

/// Connection with streams.
pub struct Multiplexer<C> {
    connection: Connection<C>,
    /// Streams that the peer has opened, until the swarm accepts them.
    opened: VecDeque<Stream>,
}

type Upgraded<C> = Ready<Result<Multiplexer<C>, ConnectionError>>;

impl<C: AsyncRead + AsyncWrite + Unpin> Multiplexer<C> {
    fn begin(socket: C, mode: Mode) -> Upgraded<C> {
        let mut config = Config::default();
        config.set_max_num_streams(limits::STREAMS_PER_CONNECTION).set_split_send_size(FRAME_BYTES);
        let connection = Connection::new(socket, config, mode);
        ready(Ok(Multiplexer { connection, opened: VecDeque::new() }))
    }

    /// Moves the bytes of all streams, until the peer opens one.
    fn drive(&mut self, cx: &mut Context<'_>) -> Poll<Result<Stream, ConnectionError>> {
        self.connection
            .poll_next_inbound(cx)
            .map(|inbound| inbound.unwrap_or(Err(ConnectionError::Closed)))
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> StreamMuxer for Multiplexer<C> {
    type Substream = Stream;
    type Error = ConnectionError;

    fn poll_inbound(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Stream, ConnectionError>> {
        self.opened.pop_front().map_or_else(|| self.drive(cx), |stream| Poll::Ready(Ok(stream)))
    }

    fn poll_outbound(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Stream, ConnectionError>> {
        self.connection.poll_new_outbound(cx)
    }

    fn poll_close(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), ConnectionError>> {
        self.connection.poll_close(cx)
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<StreamMuxerEvent, ConnectionError>> {
        let stream = ready!(self.drive(cx))?;
        // This bounds the queue: yamux itself does not count the streams that the peer has reset.
        if self.opened.len() < limits::STREAMS_PER_CONNECTION {
            self.opened.push_back(stream);
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

impl UpgradeInfo for Yamux {
    type Info = &'static str;
    type InfoIter = Once<&'static str>;

    fn protocol_info(&self) -> Once<&'static str> {
        once("/yamux/1.0.0")
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> InboundConnectionUpgrade<C> for Yamux {
    type Output = Multiplexer<C>;
    type Error = ConnectionError;
    type Future = Upgraded<C>;

    fn upgrade_inbound(self, socket: C, _: &'static str) -> Upgraded<C> {
        Multiplexer::begin(socket, Mode::Server)
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> OutboundConnectionUpgrade<C> for Yamux {
    type Output = Multiplexer<C>;
    type Error = ConnectionError;
    type Future = Upgraded<C>;

    fn upgrade_outbound(self, socket: C, _: &'static str) -> Upgraded<C> {
        Multiplexer::begin(socket, Mode::Client)
    }
}
