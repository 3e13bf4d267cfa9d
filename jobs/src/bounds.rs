//! Size limits for the fields of messages from peers.
//!
//! The serde helpers here enforce a bound *while* decoding, so that a message never makes its
//! receiver allocate more memory than the bound allows. Use:
//! `#[serde(deserialize_with = "bounds::seq::<_, _, { bounds::ARGV }>")]`.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Unexpected, Visitor};

/// Maximum number of arguments of a program.
pub const ARGV: usize = 1_024;
/// Maximum length of a program argument, or of an environment variable's name or value, in bytes.
pub const ARG_BYTES: usize = 8_192;
/// Maximum number of environment variables of a program.
pub const ENV: usize = 128;
/// Maximum number of blobs with data files of a job. Each is a data file, or an archive of several.
pub const MOUNTS: usize = 16;
/// Maximum number of further blobs with the parts of a tree or a pack.
pub const DATA_PARTS: usize = 200;
/// Maximum number of tags that a native job needs, and of commands that it requires.
pub const TAGS: usize = 16;
/// Maximum number of data files of a job, including those in archives, and of their folders.
pub const DATA_FILES: usize = 1 << 16;
/// Maximum number of the files that a chunk with a view changes on another machine.
pub const CHANGED_FILES: usize = 1 << 20;
/// Maximum number of output files and folders that a job can name.
pub const OUT_FILES: usize = 64;
/// Maximum number of names in the path of a data file, including the file's own name.
pub const DATA_DEPTH: usize = 64;
/// Maximum length of the path of a file in an archive, in bytes.
pub const PATH_BYTES: usize = 4_096;
/// Maximum length of the name of a program, a data file or a function, in bytes.
pub const NAME_BYTES: usize = 255;
/// Maximum number of chunks described by one page of the chunk table.
pub const PAGE_CHUNKS: usize = 4_096;
/// Maximum number of pages in a chunk table, which limits a job to 1,048,576 chunks.
pub const PAGES: usize = 256;
/// Maximum length of a chunk input stored directly in the chunk table, in bytes. A longer input is
/// a blob.
pub const INLINE_INPUT: usize = 256;
/// Maximum length of the values of a chunk if they replace placeholders, in bytes.
pub const VALUES_BYTES: usize = 64 << 10;
/// Maximum length of an output sent directly in a results message, in bytes. A longer output is a
/// blob.
pub const INLINE_OUTPUT: usize = 1_024;
/// Maximum number of peers that run the same chunk so that their results can be compared.
pub const COPIES: u8 = 8;
/// Maximum memory limit of a chunk, in bytes. A 32-bit WebAssembly program cannot have more.
pub const CHUNK_MEMORY_BYTES: u64 = 4 << 30;
/// Maximum memory limit of a chunk of a native program, in bytes.
pub const NATIVE_MEMORY_BYTES: u64 = 16 << 40;
/// Maximum time limit of a chunk: 7 days, in milliseconds.
pub const CHUNK_MILLIS: u64 = 7 * 24 * 3_600_000;
/// Maximum time that peers keep a job while its author is away: 30 days, in seconds.
pub const KEEP_SECONDS: u32 = 30 * 24 * 3_600;
/// Maximum length of the encoded manifest of a new job, in bytes.
pub const NEW_MANIFEST_BYTES: usize = 65_536;
/// Maximum length of any encoded manifest, in bytes. That of a converted job also has the bytes of
/// its [former identifier](crate::manifest::Former).
pub const MANIFEST_BYTES: usize = 2 * NEW_MANIFEST_BYTES + 256;
/// Maximum length of a blob that is in memory as a whole, in bytes.
pub const BLOB_BYTES: u64 = 256 << 20;
/// Maximum length of any blob, in bytes. A blob is a program, a file, an input, an output, or a page.
pub const FILE_BYTES: u64 = 2 << 40;
/// Maximum length of a WebAssembly program, in bytes. Interpreters with their libraries have more
/// than 100 MB.
pub const PROGRAM_BYTES: u64 = BLOB_BYTES;
/// Length from which a blob is worth remembering, in bytes: its hash, the nodes that hold it, and the
/// part that has arrived.
pub const HEAVY_BYTES: u64 = 8 << 20;
/// Maximum number of intervals in an encoded set of numbers ([`crate::IntervalSet`]).
pub const INTERVALS: usize = 16_384;
/// Maximum number of chunk results in one message.
pub const LEAVES: usize = 4_096;
/// Maximum length of the name and version of a worker's WebAssembly engine, in bytes.
pub const ENGINE_BYTES: usize = 96;
/// Maximum length of the encoded report about a failed chunk, in bytes ([`crate::FailureNote`]).
pub const FAILURE_BYTES: usize = 6_144;
/// Maximum length of the error message in a report about a failed chunk, in bytes. The message
/// includes the end of the program's stderr; the hint and 32 bytes of other fields fit beside it.
pub const FAILURE_MESSAGE_BYTES: usize = FAILURE_BYTES - HINT_BYTES - 32;
/// Maximum length of the advice in a peer's error message, in bytes.
pub const HINT_BYTES: usize = 512;

/// Truncates `text` to at most `max` bytes, at a character boundary.
#[must_use]
pub fn cut(mut text: String, max: usize) -> String {
    let end = (0..=max.min(text.len())).rev().find(|at| text.is_char_boundary(*at));
    text.truncate(end.unwrap_or(0));
    text
}

/// Decodes a sequence of at most `N` elements.
///
/// # Errors
/// Returns an error if the sequence is longer; its elements are then not read.
pub fn seq<'de, D, T, const N: usize>(deserializer: D) -> Result<Vec<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    struct Bounded<T, const N: usize>(PhantomData<T>);
    impl<'de, T: Deserialize<'de>, const N: usize> Visitor<'de> for Bounded<T, N> {
        type Value = Vec<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "at most {N} elements")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Vec<T>, A::Error> {
            let announced = seq.size_hint().unwrap_or(0);
            if announced > N {
                return Err(A::Error::invalid_length(announced, &self));
            }
            // The announced length is only a claim: reserve little, and grow as elements arrive.
            let mut out = Vec::with_capacity(announced.min(64));
            while let Some(element) = seq.next_element()? {
                if out.len() == N {
                    return Err(A::Error::invalid_length(N + 1, &self));
                }
                out.push(element);
            }
            Ok(out)
        }
    }
    deserializer.deserialize_seq(Bounded::<T, N>(PhantomData))
}

/// Decodes the length of a blob, in bytes. Thus no decoded message can name a blob that is too long
/// to be fetched.
///
/// # Errors
/// Returns an error if the length exceeds [`FILE_BYTES`].
pub fn blob_len<'de, D>(deserializer: D) -> Result<u64, D::Error>
where
    D: Deserializer<'de>,
{
    let len = u64::deserialize(deserializer)?;
    if len > FILE_BYTES {
        let expected = format!("at most {FILE_BYTES} bytes");
        return Err(D::Error::invalid_value(Unexpected::Unsigned(len), &expected.as_str()));
    }
    Ok(len)
}

/// Decodes text of at most `N` bytes.
///
/// # Errors
/// Returns an error if the text is longer; the text is then not copied.
pub fn text<'de, D, const N: usize>(deserializer: D) -> Result<String, D::Error>
where
    D: Deserializer<'de>,
{
    struct Bounded<const N: usize>;
    impl<const N: usize> Visitor<'_> for Bounded<N> {
        type Value = String;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "text of at most {N} bytes")
        }

        fn visit_str<E: Error>(self, text: &str) -> Result<String, E> {
            if text.len() > N {
                Err(E::invalid_length(text.len(), &self))
            } else {
                Ok(text.to_owned())
            }
        }
    }
    deserializer.deserialize_str(Bounded::<N>)
}

/// Decodes an optional text of at most `N` bytes.
///
/// # Errors
/// Returns an error if the text is longer.
pub fn optional_text<'de, D, const N: usize>(deserializer: D) -> Result<Option<String>, D::Error>
where
    D: Deserializer<'de>,
{
    Ok(Option::<Text<N>>::deserialize(deserializer)?.map(|text| text.0))
}

/// Decodes at most `N` texts of at most [`ARG_BYTES`] each.
///
/// # Errors
/// Returns an error if there are more texts, or if one is longer.
pub fn words<'de, D, const N: usize>(deserializer: D) -> Result<Vec<String>, D::Error>
where
    D: Deserializer<'de>,
{
    let words = seq::<D, Text<ARG_BYTES>, N>(deserializer)?;
    Ok(words.into_iter().map(|word| word.0).collect())
}

/// True if [`words`] would decode the texts with the bound `most`.
pub(crate) fn are_words(words: &[String], most: usize) -> bool {
    words.len() <= most && words.iter().all(|word| word.len() <= ARG_BYTES)
}

/// Decodes the names and the values of at most [`ENV`] environment variables.
///
/// # Errors
/// Returns an error if there are more variables, or if a text is longer than [`ARG_BYTES`].
pub fn variables<'de, D>(deserializer: D) -> Result<Vec<(String, String)>, D::Error>
where
    D: Deserializer<'de>,
{
    let variables = seq::<D, (Text<ARG_BYTES>, Text<ARG_BYTES>), ENV>(deserializer)?;
    Ok(variables.into_iter().map(|(name, value)| (name.0, value.0)).collect())
}

/// Decodes a byte string of at most `N` bytes.
///
/// # Errors
/// Returns an error if the byte string is longer; the bytes are then not copied.
pub fn blob<'de, D, const N: usize>(deserializer: D) -> Result<bytes::Bytes, D::Error>
where
    D: Deserializer<'de>,
{
    struct Bounded<const N: usize>;
    impl<const N: usize> Visitor<'_> for Bounded<N> {
        type Value = bytes::Bytes;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "at most {N} bytes")
        }

        fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<bytes::Bytes, E> {
            if bytes.len() > N {
                Err(E::invalid_length(bytes.len(), &self))
            } else {
                Ok(bytes::Bytes::copy_from_slice(bytes))
            }
        }
    }
    deserializer.deserialize_bytes(Bounded::<N>)
}

/// Text of at most `N` bytes. It can be an element of a bounded sequence.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize)]
#[serde(transparent)]
pub struct Text<const N: usize>(String);

impl<const N: usize> Text<N> {
    /// Returns the text as a string slice.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Error for a text that is too long for its field.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the text has {len} bytes, but at most {max} are allowed")]
pub struct TooLong {
    /// Length of the text, in bytes.
    pub len: usize,
    /// Maximum length of the text, in bytes.
    pub max: usize,
}

impl<const N: usize> TryFrom<String> for Text<N> {
    type Error = TooLong;

    fn try_from(text: String) -> Result<Self, TooLong> {
        if text.len() > N { Err(TooLong { len: text.len(), max: N }) } else { Ok(Text(text)) }
    }
}

impl<'de, const N: usize> Deserialize<'de> for Text<N> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        text::<D, N>(deserializer).map(Text)
    }
}
