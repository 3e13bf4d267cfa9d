//! Messages by which a swarm's key passes from one machine to another, without sockets.
//!
//! SPAKE2 (Abdalla and Pointcheval, 2005) turns the short code into a strong secret that only the
//! two machines know. An eavesdropper cannot test guesses against the recorded messages, and an
//! active attacker can test one guess per exchange. The identities of both ends are part of the
//! secret, so an attacker in the middle cannot forward the messages under identities of its own.
//!
//! The taker proves its knowledge first, even to a false giver. The false giver can test a single
//! guess with this MAC, the one on which its own SPAKE2 message was based. For any other code, the
//! secret depends on a discrete logarithm that nobody knows.
//!
//! | from | message |
//! | --- | --- |
//! | taker | SPAKE2 message |
//! | giver | SPAKE2 message |
//! | taker | MAC that proves the knowledge of the secret |
//! | giver | MAC and the encrypted key, only if the taker's MAC is right |

use libp2p::PeerId;
use spake2::{Ed25519Group, Identity, Password, Spake2};

use super::code::Code;
use crate::naming::swarm_key::SwarmName;

/// Length of a SPAKE2 message in bytes: the role, and a point on the curve.
pub(super) const POINT_BYTES: usize = 33;
/// Length of a MAC in bytes.
pub(super) const MAC_BYTES: usize = blake3::OUT_LEN;

/// The other end does not know the code, or a message was changed on the way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct WrongCode;

/// State of the machine that takes over a key.
pub(super) struct Taker(Spake2<Ed25519Group>);

/// Secret known to both machines after the exchange of the SPAKE2 messages.
pub(super) struct Shared(Vec<u8>);

impl Taker {
    /// Starts an exchange, and returns the first message.
    pub(super) fn start(code: &Code, taker: PeerId, giver: PeerId) -> (Taker, Vec<u8>) {
        let (password, [taker, giver]) = inputs(code, taker, giver);
        let (state, message) = Spake2::start_a(&password, &taker, &giver);
        (Taker(state), message)
    }

    /// Handles the giver's SPAKE2 message.
    pub(super) fn finish(self, theirs: &[u8]) -> Result<Shared, WrongCode> {
        self.0.finish(theirs).map(Shared).map_err(|_| WrongCode)
    }
}

/// Answers the first message of a taker. Returns the shared secret and the giver's SPAKE2 message.
pub(super) fn answer(
    code: &Code,
    taker: PeerId,
    giver: PeerId,
    theirs: &[u8],
) -> Result<(Shared, Vec<u8>), WrongCode> {
    let (password, [taker, giver]) = inputs(code, taker, giver);
    let (state, message) = Spake2::<Ed25519Group>::start_b(&password, &taker, &giver);
    let secret = state.finish(theirs).map_err(|_| WrongCode)?;
    Ok((Shared(secret), message))
}

fn inputs(code: &Code, taker: PeerId, giver: PeerId) -> (Password, [Identity; 2]) {
    let identities = [taker, giver].map(|peer| Identity::new(&peer.to_bytes()));
    (Password::new(code.to_string()), identities)
}

impl Shared {
    /// Returns the MAC by which the taker proves that it knows the code.
    pub(super) fn proof(&self) -> blake3::Hash {
        self.derive("essaim 2026 pairing proof of the taker v1").into()
    }

    /// Encrypts the key of a private swarm. Returns `None` for a public swarm.
    pub(super) fn seal(&self, swarm: &SwarmName) -> Option<Vec<u8>> {
        let mut text = swarm.key_text()?.into_bytes();
        self.encrypt(&mut text);
        Some([&self.mac(&text).as_bytes()[..], &text].concat())
    }

    /// Decrypts the key of a private swarm.
    pub(super) fn open(&self, sealed: &[u8]) -> Result<SwarmName, WrongCode> {
        let (mac, text) = sealed.split_first_chunk::<MAC_BYTES>().ok_or(WrongCode)?;
        // The hashes are compared in constant time.
        if blake3::Hash::from_bytes(*mac) != self.mac(text) {
            return Err(WrongCode);
        }
        let mut text = text.to_vec();
        self.encrypt(&mut text);
        let text = String::from_utf8(text).map_err(|_| WrongCode)?;
        text.parse::<SwarmName>().ok().filter(SwarmName::is_private).ok_or(WrongCode)
    }

    /// Encrypts or decrypts `text` by the exclusive or with a key stream. The secret is new in
    /// every exchange and encrypts one message, so no part of the stream is used twice.
    fn encrypt(&self, text: &mut [u8]) {
        let key = self.derive("essaim 2026 pairing encryption of the swarm's key v1");
        let mut stream = vec![0; text.len()];
        blake3::Hasher::new_keyed(&key).finalize_xof().fill(&mut stream);
        text.iter_mut().zip(stream).for_each(|(byte, other)| *byte ^= other);
    }

    fn mac(&self, encrypted: &[u8]) -> blake3::Hash {
        blake3::keyed_hash(&self.derive("essaim 2026 pairing MAC of the giver v1"), encrypted)
    }

    fn derive(&self, context: &'static str) -> [u8; 32] {
        blake3::derive_key(context, &self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::super::code::WORDS;
    use super::*;

    fn code(text: &str) -> Code {
        text.parse().expect("a code")
    }

    fn lab() -> SwarmName {
        "lab".parse::<SwarmName>().expect("a name").with_new_key()
    }

    #[test]
    fn the_key_arrives_only_with_the_right_code() {
        let [taker, giver] = [(); 2].map(|()| PeerId::random());
        let lab = lab();
        let right = code("7-guitar-sunset");
        for (typed, is_right) in [("7-guitar-sunset", true), ("7-guitar-summer", false)] {
            let (state, first) = Taker::start(&code(typed), taker, giver);
            let (givers, second) = answer(&right, taker, giver, &first).expect("a message");
            let takers = state.finish(&second).expect("a message");
            assert_eq!(first.len(), POINT_BYTES);
            assert_eq!(second.len(), POINT_BYTES);
            assert_eq!(takers.proof() == givers.proof(), is_right);
            let sealed = givers.seal(&lab).expect("a private swarm");
            assert_eq!(takers.open(&sealed).ok(), is_right.then(|| lab.clone()));
        }
    }

    #[test]
    fn an_eavesdropper_can_neither_find_the_code_nor_read_the_key() {
        let [taker, giver] = [(); 2].map(|()| PeerId::random());
        let lab = lab();
        let code = code("7-guitar-sunset");
        let (state, first) = Taker::start(&code, taker, giver);
        let (givers, second) = answer(&code, taker, giver, &first).expect("a message");
        let sealed = givers.seal(&lab).expect("a private swarm");
        let key = lab.key_text().expect("a private swarm");
        let code_part = &key.as_bytes()[key.len() - 16..];
        assert!(!sealed.windows(code_part.len()).any(|part| part == code_part));
        // The eavesdropper knows the identities and all messages, and tries codes in both roles. If
        // the right one does not stand out, no number of wrong ones helps.
        for word in WORDS.split_whitespace() {
            let guess = self::code(&format!("7-guitar-{word}"));
            let (other, _) = Taker::start(&guess, taker, giver);
            let (answered, _) = answer(&guess, taker, giver, &first).expect("a message");
            for guessed in [other.finish(&second).expect("a message"), answered] {
                assert_ne!(guessed.proof(), givers.proof(), "{word}");
                assert_eq!(guessed.open(&sealed), Err(WrongCode), "{word}");
            }
        }
        assert_eq!(state.finish(&second).expect("a message").open(&sealed), Ok(lab));
    }

    #[test]
    fn an_attacker_in_the_middle_cannot_forward_the_messages() {
        let [taker, giver, attacker] = [(); 3].map(|()| PeerId::random());
        let code = code("7-guitar-sunset");
        // Each end sees the attacker's identity at the other end.
        let (state, first) = Taker::start(&code, taker, attacker);
        let (givers, second) = answer(&code, attacker, giver, &first).expect("a message");
        let takers = state.finish(&second).expect("a message");
        assert_ne!(takers.proof(), givers.proof());
    }
}
