//! Proves knowledge of the cluster secret without revealing it, using HMAC-SHA-256 (RFC 2104).

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac;
use hypercache_config as config;
use hypercache_config::Secret;

pub const PROOF_BYTES: usize = 32;

/// The key derived from a cluster's name and secret. Without a secret, the name alone determines it.
#[derive(Clone, derive_more::Debug)]
#[debug("Key(…)")]
pub struct Key {
    bytes: [u8; PROOF_BYTES],
    /// The key of `cluster.previous_secret`.
    previous: Option<[u8; PROOF_BYTES]>,
}

impl Key {
    pub fn new(cluster: &str, secret: Option<&Secret>) -> Self {
        let secret = secret.map_or(&b""[..], |secret| secret.0.as_bytes());
        Self { bytes: mac(secret, b"hypercache cluster", &[cluster.as_bytes()]), previous: None }
    }

    pub fn of(config: &config::Cluster) -> Self {
        Self::new(&config.name, config.secret.as_ref())
            .with_previous(&config.name, config.previous_secret.as_ref())
    }

    /// Adds the secret that is being replaced, if there is one.
    pub fn with_previous(self, cluster: &str, secret: Option<&Secret>) -> Self {
        Self { previous: secret.map(|secret| Self::new(cluster, Some(secret)).bytes), ..self }
    }

    /// The current key, and then any previous one.
    pub fn each(&self) -> impl Iterator<Item = Self> + use<> {
        std::iter::once(self.bytes).chain(self.previous).map(|bytes| Self { bytes, previous: None })
    }

    /// The MAC of `parts` for one purpose.
    pub fn prove(&self, purpose: &[u8], parts: &[&[u8]]) -> [u8; PROOF_BYTES] {
        mac(&self.bytes, purpose, parts)
    }

    /// Derives a key that reveals nothing about this key, or about the keys for other purposes and parts.
    pub fn derive(&self, purpose: &[u8], parts: &[&[u8]]) -> [u8; PROOF_BYTES] {
        self.prove(purpose, parts)
    }

    /// Verifies a proof in constant time.
    pub fn verify(&self, purpose: &[u8], parts: &[&[u8]], proof: &[u8]) -> bool {
        verify_slices_are_equal(&self.prove(purpose, parts), proof).is_ok()
    }
}

/// Prefixes each part with its length, so that part boundaries are unambiguous.
fn mac(key: &[u8], purpose: &[u8], parts: &[&[u8]]) -> [u8; PROOF_BYTES] {
    let mut mac = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, key));
    for part in std::iter::once(&purpose).chain(parts) {
        mac.update(&(part.len() as u64).to_le_bytes());
        mac.update(part);
    }
    let mut bytes = [0; PROOF_BYTES];
    bytes.copy_from_slice(mac.sign().as_ref());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of different releases must agree. The values are from Python's `hmac`.
    #[test]
    fn known_secrets_have_known_proofs() {
        for (secret, expected) in [
            (String::new(), "6566ce8c9e09d2767263cfd6c0f8e5316ccfcdaab56b1b6faadae8922dcbec60"),
            ("a secret".to_owned(), "86c738798e5e33c38d01ee20451c3b1e79cfe0f1f8d05f2cf11c8a0452a17081"),
            ("x".repeat(100), "ebeab0ea3049e68c9ca01d6093c7fc607d15f7f53e9a0413ba452a9cd741432e"),
        ] {
            let proof = Key::new("shop", Some(&Secret(secret))).prove(b"caller", &[b"ab", b"c"]);
            assert_eq!(proof.map(|byte| format!("{byte:02x}")).concat(), expected);
        }
    }

    #[test]
    fn a_proof_needs_the_same_key_purpose_and_parts() {
        let secret = |text: &str| Some(Secret(text.to_owned()));
        let key = Key::new("shop", secret("a secret").as_ref());
        let proof = key.prove(b"caller", &[b"ab", b"c"]);
        assert!(key.verify(b"caller", &[b"ab", b"c"], &proof));
        assert!(!key.verify(b"caller", &[b"ab", b"c"], &proof[..16]));
        assert!(!key.verify(b"caller", &[b"a", b"bc"], &proof));
        assert!(!key.verify(b"door", &[b"ab", b"c"], &proof));
        assert!(!key.verify(b"caller", &[b"ab", b"c"], b""));
        for other in [
            Key::new("shop", secret("another secret").as_ref()),
            Key::new("pages", secret("a secret").as_ref()),
            Key::new("shop", None),
        ] {
            assert!(!other.verify(b"caller", &[b"ab", b"c"], &proof));
        }
        assert_eq!(format!("{key:?}"), "Key(…)");
    }
}
