//! Signed description of a link, and the messages between its gate and the nodes of volunteers.
//!
//! The secret in a link is a hash of its author's key, of its gate's key, and of a random number. So a link is short, and
//! yet none of its holders can make another card for it (self-certifying names: Mazières et al., 1999).

use std::time::Duration;

use bytes::Bytes;
use essaim_jobs::{JobId, Keypair, NodeId, Signable, Signed, bounds, decode, encode};
use essaim_net::Topic;
use serde::{Deserialize, Serialize};

use super::messages::{Farewell, TAB_MESSAGE_BYTES};
use crate::since_1970;

/// Maximum length of a person's name, and of the description of a link, in bytes.
pub const NAME_BYTES: usize = 80;
pub const ABOUT_BYTES: usize = 600;
/// Maximum length of a message, in bytes.
const WORD_BYTES: usize = bounds::MANIFEST_BYTES + 2 * TAB_MESSAGE_BYTES;

/// Topic of the nodes that work for a link. Nothing is published there, but the network layer watches the connections of a
/// node with a job's topic, and would otherwise keep a dead one for a minute.
pub(crate) const AT_WORK: Topic = Topic::Job(JobId([0; 32]));

/// Description of a link, signed by its author.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Card {
    /// Identity of the author's node in the network of the link.
    pub gate: NodeId,
    salt: [u8; 32],
    /// Number that rises with each change.
    pub edition: u32,
    #[serde(deserialize_with = "bounds::text::<_, NAME_BYTES>")]
    pub name: String,
    #[serde(deserialize_with = "bounds::text::<_, ABOUT_BYTES>")]
    pub about: String,
    /// Time at which the link ends, in seconds since 1970. It is 0 once the author has ended the link.
    pub until: u64,
}

impl Signable for Card {
    const DOMAIN: &'static str = "essaim 2026 card of a link v1";
}

impl Card {
    /// Creates the empty card of a link whose gate has the secret key `seed`.
    #[must_use]
    pub fn new(seed: &[u8; 32]) -> Card {
        let gate = NodeId(Keypair::from_seed(seed).public());
        let salt = rand::random();
        Card { gate, salt, edition: 0, name: String::new(), about: String::new(), until: 0 }
    }

    /// Returns the secret of the link if `author` signs this card.
    #[must_use]
    pub fn secret(&self, author: &[u8; 32]) -> u128 {
        let hash =
            blake3::derive_key("essaim 2026 link v1", &[*author, self.gate.0, self.salt].concat());
        u128::from_be_bytes(std::array::from_fn(|at| hash[at]))
    }

    /// Returns the time until the link ends.
    #[must_use]
    pub fn left(&self) -> Duration {
        Duration::from_secs(self.until).saturating_sub(since_1970())
    }

    /// Lets the link end after `time`.
    pub fn last(&mut self, time: Duration) {
        self.until = (since_1970() + time).as_secs() + 1;
    }
}

/// Message in the network of a link. The numbers identify a visit, which lasts from a
/// volunteer's `Hello` to a `Farewell` of either side.
#[derive(Debug, Serialize, Deserialize)]
pub enum Word {
    /// Request for the card, to any holder of the link.
    Knock,
    Card(Box<Signed<Card>>),
    Hello {
        visit: u64,
        name: String,
        is_named: bool,
        cores: u16,
    },
    /// Message as between a node and a browser, except that a job is described by its manifest.
    Tab(u64, Bytes),
    Farewell(u64, Farewell),
}

impl Word {
    /// Decodes a message. Returns `None` if it is malformed.
    #[must_use]
    pub fn read(message: &[u8]) -> Option<Word> {
        decode(message, WORD_BYTES).ok()
    }
}

impl From<Word> for Bytes {
    fn from(word: Word) -> Bytes {
        encode(&word).into()
    }
}

/// True if a card is one of the link with the given secret.
pub fn is_genuine(card: &Signed<Card>, secret: u128) -> bool {
    card.body.secret(&card.signer) == secret && card.verify().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holder_of_a_link_can_forge_neither_its_author_nor_its_gate_nor_its_words() {
        let card = Card::new(&[1; 32]);
        let [author, holder] = [2, 3].map(|it| Keypair::from_seed(&[it; 32]));
        let secret = card.secret(&author.public());
        let real = Signed::sign(card.clone(), &author);
        let mut renamed = real.clone();
        let other_gate = Card { gate: NodeId([4; 32]), ..card.clone() };
        renamed.body.name.push('x');
        let cards = [real, renamed, Signed::sign(card, &holder), Signed::sign(other_gate, &author)];
        assert_eq!(cards.map(|card| is_genuine(&card, secret)), [true, false, false, false]);
    }
}
