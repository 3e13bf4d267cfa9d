//! Passes: the secrets that the members of a private swarm get when a machine is removed.

use std::fmt;

use essaim_jobs::{Keypair, Signable, Signed, decode, encode};
use serde::{Deserialize, Serialize};

/// Secret that the members of a private swarm prove in addition to its key.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Pass {
    pub edition: Edition,
    pub secret: [u8; 32],
}

/// Public part of a pass. A removed machine knows the swarm's key, but cannot invent an edition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Edition {
    /// Number of removals from the swarm, including the one that has created the pass.
    pub number: u32,
    /// Signature of the manager under [`Removals`].
    signature: [[u8; 32]; 2],
}

/// Statement of the manager on the number of removals from a swarm.
#[derive(Serialize, Deserialize)]
struct Removals([u8; 32], u32);

impl Signable for Removals {
    const DOMAIN: &'static str = "essaim 2026 number of removals v1";
}

impl Edition {
    /// Length of an encoded edition, in bytes.
    pub const BYTES: usize = 68;

    /// Signs the number of removals from the swarm with the identifier `swarm`.
    pub fn new(swarm: [u8; 32], number: u32, manager: &Keypair) -> Edition {
        // The signature is the end of a signed statement.
        let signed = encode(&Signed::sign(Removals(swarm, number), manager));
        let half = |from_end: usize| std::array::from_fn(|at| signed[signed.len() - from_end + at]);
        Edition { number, signature: [half(64), half(32)] }
    }

    /// True if the holder of the public key `manager` has signed this edition for the swarm `swarm`.
    pub fn is_signed(&self, swarm: [u8; 32], manager: &[u8; 32]) -> bool {
        let signed = encode(&(Removals(swarm, self.number), manager, self.signature));
        decode::<Signed<Removals>>(&signed, signed.len())
            .is_ok_and(|removals| removals.verify().is_ok())
    }

    pub fn to_bytes(self) -> Vec<u8> {
        [&self.number.to_be_bytes(), self.signature.as_flattened()].concat()
    }

    pub fn from_bytes(bytes: &[u8]) -> Option<Edition> {
        let (number, signature) = bytes.split_first_chunk()?;
        let (first, second) = signature.split_first_chunk()?;
        let signature = [*first, second.try_into().ok()?];
        Some(Edition { number: u32::from_be_bytes(*number), signature })
    }
}

impl fmt::Debug for Pass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Pass({})", self.edition.number)
    }
}
