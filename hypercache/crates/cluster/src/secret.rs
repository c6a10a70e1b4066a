//! How nodes prove to each other that they know the secret of their cluster, without telling it: HMAC (RFC 2104) with SHA-256.

use std::fmt;

use hmac::Hmac;
use hmac::Mac;
use hypercache_config::Secret;
use sha2::Sha256;

/// Bytes of a proof.
pub const PROOF_BYTES: usize = 32;

/// What a cluster's name and its secret come to. Without a secret whoever knows the name has the key.
#[derive(Clone)]
pub struct Key([u8; PROOF_BYTES]);

impl fmt::Debug for Key {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Key(…)")
    }
}

impl Key {
    /// The key of the cluster of this name.
    pub fn new(cluster: &str, secret: Option<&Secret>) -> Self {
        let secret = secret.map_or(&b""[..], |secret| secret.0.as_bytes());
        Self(over(secret, b"hypercache cluster", &[cluster.as_bytes()]).finalize().into_bytes().into())
    }

    /// Proves to know the key, for one purpose and with these parts.
    pub fn prove(&self, purpose: &[u8], parts: &[&[u8]]) -> [u8; PROOF_BYTES] {
        over(&self.0, purpose, parts).finalize().into_bytes().into()
    }

    /// A key for one purpose, which tells nothing of this one or of those for other parts.
    pub fn derive(&self, purpose: &[u8], parts: &[&[u8]]) -> [u8; PROOF_BYTES] {
        self.prove(purpose, parts)
    }

    /// Whether somebody has proved it. Takes the same time whatever is wrong.
    pub fn is_proved(&self, purpose: &[u8], parts: &[&[u8]], proof: &[u8]) -> bool {
        over(&self.0, purpose, parts).verify_slice(proof).is_ok()
    }
}

/// Each part with its length before it, so that none can pass for the end of the one before.
fn over(key: &[u8], purpose: &[u8], parts: &[&[u8]]) -> Hmac<Sha256> {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes keys of any length");
    for part in std::iter::once(&purpose).chain(parts) {
        mac.update(&(part.len() as u64).to_le_bytes());
        mac.update(part);
    }
    mac
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_who_has_the_key_proves_it() {
        let secret = |text: &str| Some(Secret(text.to_owned()));
        let key = Key::new("shop", secret("a secret").as_ref());
        let proof = key.prove(b"caller", &[b"ab", b"c"]);
        assert!(key.is_proved(b"caller", &[b"ab", b"c"], &proof));
        assert!(!key.is_proved(b"caller", &[b"ab", b"c"], &proof[..16]));
        assert!(!key.is_proved(b"caller", &[b"a", b"bc"], &proof));
        assert!(!key.is_proved(b"door", &[b"ab", b"c"], &proof));
        assert!(!key.is_proved(b"caller", &[b"ab", b"c"], b""));
        for other in [
            Key::new("shop", secret("another secret").as_ref()),
            Key::new("pages", secret("a secret").as_ref()),
            Key::new("shop", None),
        ] {
            assert!(!other.is_proved(b"caller", &[b"ab", b"c"], &proof));
        }
        assert_eq!(format!("{key:?}"), "Key(…)");
    }
}
