//! Encryption of the headers of kept jobs.

/// Key for the headers of jobs with secrets. It follows from the key of a private swarm, which a host of `-S` never has on its
/// disk.
#[allow(missing_debug_implementations, reason = "it contains a secret")]
pub struct HeaderKey {
    /// Identifier of the swarm.
    pub swarm: [u8; 32],
    pub secret: [u8; 32],
}

impl HeaderKey {
    pub(super) fn encrypt(&self, plain: &[u8]) -> Vec<u8> {
        let nonce: [u8; 32] = rand::random();
        [&self.swarm[..], &nonce, &self.apply(&nonce, plain)].concat()
    }

    /// Returns the plain text, or `None` if it was encrypted for another swarm.
    pub(super) fn decrypt(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        let (nonce, text) = bytes.strip_prefix(&self.swarm)?.split_first_chunk()?;
        Some(self.apply(nonce, text))
    }

    /// Encrypts or decrypts bytes by the exclusive or with BLAKE3's key stream. No `nonce` may serve two texts.
    fn apply(&self, nonce: &[u8; 32], bytes: &[u8]) -> Vec<u8> {
        let mut stream = vec![0; bytes.len()];
        blake3::Hasher::new_keyed(&self.secret).update(nonce).finalize_xof().fill(&mut stream);
        bytes.iter().zip(stream).map(|(byte, other)| byte ^ other).collect()
    }
}
