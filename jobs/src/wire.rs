//! Encodes and decodes the messages and data exchanged by nodes. The form is postcard, with a limit
//! on the length and no bytes left over.

use postcard::{DeserializerError, UnexpectedEnd};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Reason why received data was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// The message is too long for its type.
    #[error("the message has {len} bytes, but at most {max} are allowed")]
    TooLarge {
        /// Length of the message, in bytes.
        len: usize,
        /// Maximum length of the message, in bytes.
        max: usize,
    },
    /// The bytes are not a valid encoding, or a field exceeds its maximum size.
    #[error("the message is malformed: {0}")]
    Malformed(DeserializerError<UnexpectedEnd, !>),
    /// Additional bytes follow the encoded value.
    #[error("{0} bytes follow after the end of the message")]
    Trailing(usize),
    /// The value is not encoded in the required canonical form.
    #[error("the message is not in canonical form")]
    NotCanonical,
}

/// Encodes `value` in its canonical form.
///
/// # Panics
/// Never panics for the wire forms of this workspace: postcard can express all of them.
#[must_use]
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    postcard::to_vec(value).expect("postcard can express all wire forms")
}

/// Decodes a value from `bytes`. There must be at most `max` bytes, and they must hold nothing
/// else.
///
/// # Errors
/// Returns [`WireError`] if there are too many bytes, or they are malformed, or they hold more than
/// one value.
pub fn decode<T: DeserializeOwned>(bytes: &[u8], max: usize) -> Result<T, WireError> {
    if bytes.len() > max {
        return Err(WireError::TooLarge { len: bytes.len(), max });
    }
    let (value, rest) = postcard::take_from_bytes(bytes).map_err(WireError::Malformed)?;
    if rest.is_empty() { Ok(value) } else { Err(WireError::Trailing(rest.len())) }
}

/// Decodes a value, but rejects any non-canonical encoding. Needed for a value that is identified
/// by the hash of its bytes. Otherwise like [`decode`].
///
/// # Errors
/// Returns an error as [`decode`] does, or [`WireError::NotCanonical`].
pub fn decode_canonical<T: DeserializeOwned + Serialize>(
    bytes: &[u8],
    max: usize,
) -> Result<T, WireError> {
    let value = decode(bytes, max)?;
    if encode(&value) == bytes { Ok(value) } else { Err(WireError::NotCanonical) }
}
