//! Software that travels with a native job: a list of layers ([`crate::MountKind::Layer`]), which a worker merges
//! into one tree. A file has the same path in this tree as on the author's machine. Of two entries with one path, the
//! first counts.
//!
//! The last entry of each layer is [`ATTRIBUTES`]. It describes the others, in their order.

use serde::{Deserialize, Serialize};

use crate::bounds;

/// Path of the entry with the encoded [`Attributes`] of a layer.
pub const ATTRIBUTES: &str = ".essaim/attributes";

/// Descriptions of the entries of a layer.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Attributes(
    #[serde(deserialize_with = "bounds::seq::<_, _, { bounds::DATA_FILES }>")] pub Vec<About>,
);

/// Kind of an entry of a layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// A file, or an empty folder.
    File,
    /// A file that may be run.
    Program,
    /// A symbolic link, whose target is the content.
    Link,
    /// Nothing, whatever later layers have at this path.
    Gone,
}

/// Description of an entry of a layer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct About {
    /// Kind of the entry.
    pub kind: Kind,
    /// Time of the last change, in seconds since 1970. Python's bytecode is valid only with that of its source.
    pub modified: u64,
    /// Rising offsets at which a path into the tree begins. A worker inserts the path of the tree there.
    #[serde(deserialize_with = "bounds::seq::<_, _, { bounds::DATA_FILES }>")]
    pub places: Vec<u32>,
    /// True if the content has to keep its length. Spare zero bytes then follow each text with such a path.
    pub is_padded: bool,
}

impl About {
    /// Returns the content for a tree at `root`. Returns `None` if the places do not fit the content, or if the
    /// spare bytes are too few.
    #[must_use]
    pub fn adapt(&self, content: &[u8], root: &[u8]) -> Option<Vec<u8>> {
        let mut adapted = Vec::new();
        let mut from = 0;
        let mut owed = 0;
        for to in self.places.iter().map(|at| Some(*at as usize)).chain([None]) {
            let mut part = content.get(from..to.unwrap_or(content.len()))?;
            if let Some(end) = memchr::memchr(0, part)
                && owed > 0
            {
                // One zero byte still ends the text.
                part.get(end..=end + owed).filter(|spare| spare.iter().all(|byte| *byte == 0))?;
                adapted.extend_from_slice(&part[..end]);
                part = &part[end + std::mem::take(&mut owed)..];
            }
            adapted.extend_from_slice(part);
            if let Some(to) = to {
                adapted.extend_from_slice(root);
                from = to;
                owed += if self.is_padded { root.len() } else { 0 };
            }
        }
        (owed == 0).then_some(adapted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn adapt(content: &[u8], places: &[u32], is_padded: bool) -> Option<Vec<u8>> {
        About { kind: Kind::File, modified: 0, places: places.to_vec(), is_padded }
            .adapt(content, b"/r")
    }

    #[test]
    fn a_text_grows_and_a_binary_file_keeps_its_length() {
        assert_eq!(adapt(b"#!/e/x /e", &[2, 7], false).as_deref(), Some(&b"#!/r/e/x /r/e"[..]));
        let binary = b"a\0/e:/e\0\0\0\0\0b/e\0\0\0";
        assert_eq!(
            adapt(binary, &[2, 5, 13], true).as_deref(),
            Some(&b"a\0/r/e:/r/e\0b/r/e\0"[..])
        );
    }

    #[test]
    fn too_few_spare_bytes_and_wrong_places_are_noticed() {
        for content in [&b"/e\0\0x"[..], b"/e\0\0", b"/e"] {
            assert_eq!(adapt(content, &[0], true), None);
        }
        assert_eq!([adapt(b"/e/e", &[2, 0], false), adapt(b"/e", &[3], false)], [None, None]);
    }
}
