//! Encodes chunks and decodes outputs, for programs that submit jobs to the swarm.
//!
//! The forms are those that the [crate documentation](crate) describes.

use std::io;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{input, output, parts};

/// Encodes a value as the input of a job's map function. The map's argument has the same type. Text
/// and bytes stay unchanged, `()` and `None` give nothing, and all other types give JSON.
///
/// ```
/// use essaim_guest::codec::{decode, encode};
///
/// let chunk = encode(&(3, "bees"))?;
/// assert_eq!(decode::<(u64, String)>(chunk)?, (3, "bees".to_owned()));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
/// Returns an error if JSON cannot express the value.
pub fn encode(value: &impl Serialize) -> io::Result<Vec<u8>> {
    let mut chunk = Vec::new();
    output::print(value, &mut chunk)?;
    Ok(chunk)
}

/// Encodes a value as a chunk for a program with its own split function. The map of such a program
/// reads postcard instead of text.
///
/// # Errors
/// Returns an error if postcard cannot express the value.
pub fn encode_part(value: &impl Serialize) -> Result<Vec<u8>, String> {
    parts::encode(value).map_err(|error| error.to_string())
}

/// Decodes the output of a map or reduce function.
///
/// # Errors
/// Returns an error that names the expected form if the output is not a `T`.
pub fn decode<T: DeserializeOwned>(printed: Vec<u8>) -> Result<T, serde_json::Error> {
    input::decode(printed)
}

/// Decodes the output of a map function in a program with a combine or reduce function.
///
/// # Errors
/// Returns an error if the output is not the postcard form of a `T`.
pub fn decode_part<T: DeserializeOwned>(part: &[u8]) -> Result<T, String> {
    parts::decode(part)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fmt::Debug;

    use serde::Deserialize;
    use serde_bytes::ByteBuf as Bytes;

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Mode {
        Fast,
        Exact(u8),
    }

    #[track_caller]
    fn round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: T) {
        let chunk = encode(&value).expect("a plain value");
        let shown = chunk.escape_ascii().to_string();
        assert_eq!(decode::<T>(chunk).unwrap_or_else(|error| panic!("{shown}: {error}")), value);
    }

    #[test]
    fn a_map_reads_the_chunks_that_a_host_encodes() {
        for text in ["", "a\tb\n", " 1 ", "\"a\"", "{\"a\": 1}"] {
            round_trip(text.to_owned());
            round_trip(Bytes::from(text));
            round_trip((text.to_owned(), 1));
            round_trip(vec![text.to_owned()]);
            round_trip(BTreeMap::from([(text.to_owned(), Some(-1))]));
        }
        round_trip(());
        round_trip(Some(7));
        round_trip(None::<u64>);
        round_trip((u64::MAX, i64::MIN, u128::MAX, 0.1, true));
        round_trip(-0.1);
        round_trip(u128::MAX);
        round_trip(true);
        for char in ['é', '"', '\\', '\n', ' '] {
            round_trip(char);
        }
        round_trip(3u64..10);
        round_trip(Mode::Fast);
        round_trip(Mode::Exact(3));
        round_trip(Vec::<u8>::from(*b"abc"));
    }

    #[test]
    fn bytes_after_a_part_are_refused() {
        let part = postcard::to_vec(&(1u64, "one")).expect("plain values");
        assert_eq!(encode_part(&(1u64, "one")), Ok(part.clone()));
        assert_eq!(decode_part::<(u64, String)>(&part), Ok((1, "one".to_owned())));
        assert_eq!(decode_part::<u64>(&part), Err("4 bytes too many".to_owned()));
        assert!(decode_part::<(u64, String)>(&part[..2]).is_err());
    }
}
