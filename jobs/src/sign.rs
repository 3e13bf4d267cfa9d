//! Signed statements, such as manifests and receipts. The ed25519 signatures have domain
//! separation, so that a signature on one kind of statement is never valid for another kind.

use std::fmt;
use std::ops::Deref;

use ed25519_dalek::{Signature, Signer, SigningKey, VerifyingKey};
use serde::{Deserialize, Serialize, Serializer};

use crate::wire::encode;

pub use cache::SignatureCache;

/// Statement that can be signed.
pub trait Signable: Serialize {
    /// Unique name of this kind of signed statement. It includes a version.
    const DOMAIN: &'static str;
}

/// Secret signing key, with its public key. The caller provides the 32 bytes of the seed: this
/// crate draws no randomness.
#[derive(Clone)]
pub struct Keypair(SigningKey);

impl Keypair {
    /// Derives the key pair from `seed`.
    #[must_use]
    pub fn from_seed(seed: &[u8; 32]) -> Keypair {
        Keypair(SigningKey::from_bytes(seed))
    }

    /// Returns the 32-byte public key.
    #[must_use]
    pub fn public(&self) -> [u8; 32] {
        self.0.verifying_key().to_bytes()
    }
}

impl fmt::Debug for Keypair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Keypair(secret)")
    }
}

/// Error for a signature that does not match its statement and signer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the signature does not match the statement and its signer")]
pub struct SignatureError;

/// Signed statement with an unchecked signature. Checked, it is a [`Verified`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signed<T> {
    /// The statement itself, without its signature.
    pub body: T,
    /// Public key of the signer.
    pub signer: [u8; 32],
    halves: [[u8; 32]; 2],
}

impl<T: Signable> Signed<T> {
    /// Signs the statement `body` with `keypair`.
    #[must_use]
    pub fn sign(body: T, keypair: &Keypair) -> Signed<T> {
        let digest = digest(&body);
        let signature = keypair.0.sign(&digest);
        let signer = keypair.public();
        let halves = [*signature.r_bytes(), *signature.s_bytes()];
        let _valid = cache::lookup((signer, digest, halves), || Ok(()));
        Signed { body, signer, halves }
    }

    /// Checks that the signature matches the statement and its signer. The caller decides if this
    /// signer may make the statement.
    ///
    /// # Errors
    /// Returns [`SignatureError`] if the signature does not match, or the signer is not a valid
    /// key.
    pub fn verify(&self) -> Result<(), SignatureError> {
        let digest = digest(&self.body);
        cache::lookup((self.signer, digest, self.halves), || self.verify_digest(&digest))
    }

    /// Checks the signature and returns the statement as a [`Verified`] one.
    ///
    /// # Errors
    /// Returns an error as [`Signed::verify`] does.
    pub fn into_verified(self) -> Result<Verified<T>, SignatureError> {
        self.verify()?;
        Ok(Verified(self))
    }

    fn verify_digest(&self, digest: &[u8; 32]) -> Result<(), SignatureError> {
        let key = VerifyingKey::from_bytes(&self.signer).map_err(|_| SignatureError)?;
        let signature = Signature::from_components(self.halves[0], self.halves[1]);
        key.verify_strict(digest, &signature).map_err(|_| SignatureError)
    }
}

/// Signed statement with a verified signature.
///
/// A value exists only after [`Signed::into_verified`] has succeeded, or where this process itself
/// signed the statement ([`Verified::sign`]). A function that takes a `Verified` can therefore not
/// receive an unchecked statement. It reads as its statement, and serializes as a [`Signed`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verified<T>(Signed<T>);

impl<T: Signable> Verified<T> {
    /// Signs the statement `body` with `keypair`.
    #[must_use]
    pub fn sign(body: T, keypair: &Keypair) -> Verified<T> {
        Verified(Signed::sign(body, keypair))
    }
}

impl<T> Verified<T> {
    /// Returns the public key of the signer.
    #[must_use]
    pub fn signer(&self) -> [u8; 32] {
        self.0.signer
    }

    /// Returns the statement together with its signature, so that it can be forwarded.
    #[must_use]
    pub fn as_signed(&self) -> &Signed<T> {
        &self.0
    }

    /// Converts the verified statement back to its signed form.
    #[must_use]
    pub fn into_signed(self) -> Signed<T> {
        self.0
    }
}

impl<T> Deref for Verified<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.body
    }
}

impl<T: Serialize> Serialize for Verified<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

/// Cache for the results of signature checks, used only by simulators.
///
/// In a simulation one thread verifies the same statements for every member, which took three
/// quarters of the simulator's time. The result depends only on signer, digest and signature, so it
/// can be reused. A signature that was made in this process is valid, provided that the signature
/// library is correct.
mod cache {
    use std::cell::RefCell;
    use std::collections::HashMap;
    use std::marker::PhantomData;

    use super::SignatureError;

    /// Maximum number of cached signature checks.
    const MAX_RESULTS: usize = 1 << 18;

    type Key = ([u8; 32], [u8; 32], [[u8; 32]; 2]);
    type Verdict = Result<(), SignatureError>;

    thread_local! {
        static RESULTS: RefCell<Option<HashMap<Key, Verdict>>> = const { RefCell::new(None) };
    }

    /// Guard that enables the cache of signature checks on the calling thread. It is for simulators
    /// with many members in one thread. A node never creates one.
    #[derive(Debug)]
    #[must_use = "dropping the guard empties and disables the cache"]
    pub struct SignatureCache(PhantomData<*const ()>);

    impl SignatureCache {
        /// Enables the cache of signature checks on the calling thread.
        #[expect(clippy::new_without_default, reason = "it has an effect on its thread")]
        pub fn new() -> SignatureCache {
            RESULTS.set(Some(HashMap::new()));
            SignatureCache(PhantomData)
        }
    }

    impl Drop for SignatureCache {
        fn drop(&mut self) {
            RESULTS.set(None);
        }
    }

    pub(super) fn lookup(key: Key, verify: impl FnOnce() -> Verdict) -> Verdict {
        RESULTS.with_borrow_mut(|results| {
            let Some(results) = results else { return verify() };
            if results.len() >= MAX_RESULTS {
                results.clear();
            }
            *results.entry(key).or_insert_with(verify)
        })
    }
}

fn digest<T: Signable>(body: &T) -> [u8; 32] {
    blake3::derive_key(T::DOMAIN, &encode(body))
}
