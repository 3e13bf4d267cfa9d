//! Reads and writes messages (frames) on the byte streams between nodes. The head of a message has
//! a fixed size, the length of a body is checked before memory is allocated, and every read and
//! write has a stall timeout, unless its name says that it is untimed.
//!
//! All integers on a stream are big-endian.

use std::future::Future;
use std::io;

use essaim_jobs::{BlobId, BlobRef};
use futures::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use crate::tuning::TRANSFERS;

/// Number of bytes read from a stream in one step. The memory of an arriving body grows by this number.
const STEP: usize = 64 << 10;
/// Number of bytes written in one step. The peer gets nothing of them before the last has arrived, which
/// takes half a second at 256 kbit/s.
const WRITTEN: usize = 16 << 10;

/// Total size of a blob's encoded hash and length, in bytes.
pub const BLOB_REF_BYTES: usize = 40;

/// Runs the I/O operation `work` with a timeout of `TRANSFERS.stall`.
pub async fn with_stall_timeout<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(TRANSFERS.stall, work).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Reads the first `N` bytes (the head) of a message from a stream. Returns none if the stream ends
/// before the head. The first byte may take any time, the rest must not stall.
pub async fn read_head<const N: usize>(
    stream: &mut (impl AsyncRead + Unpin),
) -> io::Result<Option<[u8; N]>> {
    let mut head = [0; N];
    if stream.read(&mut head[..1]).await? == 0 {
        return Ok(None);
    }
    read_exact(stream, &mut head[1..]).await?;
    Ok(Some(head))
}

/// Fills `bytes` from a stream, and fails if the stream stalls. A slow stream is no error as long
/// as no read exceeds the stall timeout.
pub async fn read_exact(stream: &mut (impl AsyncRead + Unpin), bytes: &mut [u8]) -> io::Result<()> {
    let mut at = 0;
    while at < bytes.len() {
        match with_stall_timeout(stream.read(&mut bytes[at..])).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            n => at += n,
        }
    }
    Ok(())
}

/// Reads `N` bytes as [`read_exact`] does.
pub async fn read_array<const N: usize>(
    stream: &mut (impl AsyncRead + Unpin),
) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    read_exact(stream, &mut bytes).await.map(|()| bytes)
}

/// Reads the body of a message from a stream. The body has `len` bytes. Fails if `len` exceeds
/// `max`. Memory grows with the received bytes, not with the announced length.
pub async fn read_body(
    stream: &mut (impl AsyncRead + Unpin),
    len: u32,
    max: usize,
) -> io::Result<Vec<u8>> {
    let len = usize::try_from(len).ok().filter(|len| *len <= max).ok_or_else(|| {
        io::Error::new(io::ErrorKind::InvalidData, "a frame exceeds the length limit")
    })?;
    let mut bytes = Vec::with_capacity(len.min(STEP));
    while bytes.len() < len {
        let start = bytes.len();
        bytes.resize(len.min(start + STEP), 0);
        read_exact(stream, &mut bytes[start..]).await?;
    }
    Ok(bytes)
}

/// Writes all `bytes` to a stream, and fails if the stream stalls. A slow stream is no error as
/// long as no write exceeds the stall timeout.
pub async fn write_all(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    for part in bytes.chunks(WRITTEN) {
        write_at_once(stream, part).await?;
    }
    Ok(())
}

/// Writes as [`write_all`] does, but in as few steps as the stream allows. That suits a fast line only.
pub async fn write_at_once(
    stream: &mut (impl AsyncWrite + Unpin),
    mut bytes: &[u8],
) -> io::Result<()> {
    while !bytes.is_empty() {
        match with_stall_timeout(stream.write(bytes)).await? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            n => bytes = &bytes[n..],
        }
    }
    Ok(())
}

/// Writes `bytes` as [`write_all`] does, and flushes the stream.
pub async fn send(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    write_all(stream, bytes).await?;
    with_stall_timeout(stream.flush()).await
}

/// Reads `N` bytes in an exchange that has a time limit of its own.
pub async fn read_untimed<const N: usize>(
    stream: &mut (impl AsyncRead + Unpin),
) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    stream.read_exact(&mut bytes).await.map(|()| bytes)
}

/// Writes and flushes `bytes` in an exchange that has a time limit of its own.
pub async fn send_untimed(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}

/// Encodes a blob's hash (32 bytes) and length (u64).
pub fn encode_blob_ref(name: BlobRef) -> [u8; BLOB_REF_BYTES] {
    let mut bytes = [0; BLOB_REF_BYTES];
    bytes[..32].copy_from_slice(&name.id.0);
    bytes[32..].copy_from_slice(&name.len.to_be_bytes());
    bytes
}

/// Decodes a blob's hash and length.
pub fn decode_blob_ref(bytes: &[u8; BLOB_REF_BYTES]) -> BlobRef {
    let mut id = [0; 32];
    let mut len = [0; 8];
    id.copy_from_slice(&bytes[..32]);
    len.copy_from_slice(&bytes[32..]);
    BlobRef { id: BlobId(id), len: u64::from_be_bytes(len) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_body_is_read_up_to_its_limit_and_not_allocated_beyond_what_arrives() {
        let sent = vec![7; 140_000];
        let read = |len, max| {
            let mut stream = &sent[..];
            async move { read_body(&mut stream, len, max).await.map_err(|error| error.kind()) }
        };
        assert_eq!(read(140_000, 140_000).await, Ok(sent.clone()));
        assert_eq!(read(0, 0).await, Ok(Vec::new()));
        assert_eq!(read(140_001, 140_000).await, Err(io::ErrorKind::InvalidData));
        assert_eq!(read(u32::MAX, usize::MAX).await, Err(io::ErrorKind::UnexpectedEof));
    }

    #[tokio::test]
    async fn a_head_is_complete_absent_or_an_error() {
        let read = |mut bytes: &'static [u8]| async move {
            read_head::<4>(&mut bytes).await.map_err(|error| error.kind())
        };
        assert_eq!(read(b"").await, Ok(None));
        assert_eq!(read(b"abcdef").await, Ok(Some(*b"abcd")));
        assert_eq!(read(b"abc").await, Err(io::ErrorKind::UnexpectedEof));
    }

    #[test]
    fn a_blob_reference_is_decoded_as_encoded() {
        let name = BlobRef { len: u64::MAX - 5, ..BlobRef::of(b"a blob") };
        assert_eq!(decode_blob_ref(&encode_blob_ref(name)), name);
    }
}
