//! Encrypts a password that the node must store and later present, such as `masterauth`.
//!
//! The key comes from the cluster secret, which is never in the data directory. Without a secret the key is public, and
//! only the file's mode protects the password.

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hypercache_config::{Config, Secret};

/// Tells a sealed value from one that 0.5.0 has stored in clear.
const MARK: &str = "sealed:aes-256-gcm:";

/// No secret of this node opens the value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display("the stored password is encrypted with another cluster secret; set the password again")]
pub struct WrongSecret;

impl std::error::Error for WrongSecret {}

/// Encrypts `text` for each secret of the node, so that every peer can open it during a rotation. Each call gives another
/// result.
pub fn seal(config: &Config, text: &str) -> String {
    let secrets = std::iter::once(config.cluster.secret.as_ref());
    let parts = secrets.chain(config.cluster.previous_secret.as_ref().map(Some)).map(|secret| {
        let mut bytes = text.as_bytes().to_vec();
        let nonce =
            key(secret).seal_in_place_append_tag(Aad::empty(), &mut bytes).expect("the text is short");
        BASE64_STANDARD.encode([&nonce.as_ref()[..], &bytes].concat())
    });
    format!("{MARK}{}", parts.collect::<Vec<_>>().join(":"))
}

/// The text that `seal` was given. A value that is not sealed is returned as it is.
pub fn unseal(config: &Config, stored: &str) -> Result<String, WrongSecret> {
    if !stored.starts_with(MARK) {
        return Ok(stored.to_owned());
    }
    // A node may have got its first secret since.
    let secrets = [config.cluster.secret.as_ref(), config.cluster.previous_secret.as_ref(), None];
    secrets.into_iter().find_map(|secret| open(secret, stored)).ok_or(WrongSecret)
}

/// Whether a stored value is sealed for the current secret. Any other must be sealed again: it is in clear, or it would be
/// lost with `cluster.previous_secret`.
pub fn is_current(config: &Config, stored: &str) -> bool {
    open(config.cluster.secret.as_ref(), stored).is_some()
}

fn open(secret: Option<&Secret>, stored: &str) -> Option<String> {
    stored.strip_prefix(MARK)?.split(':').find_map(|part| {
        let mut bytes = BASE64_STANDARD.decode(part).ok()?;
        let (nonce, sealed) = bytes.split_at_mut_checked(NONCE_LEN)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        String::from_utf8(key(secret).open_in_place(nonce, Aad::empty(), sealed).ok()?.to_vec()).ok()
    })
}

fn key(secret: Option<&Secret>) -> RandomizedNonceKey {
    let secret = hmac::Key::new(hmac::HMAC_SHA256, secret.map_or(&[][..], |secret| secret.0.as_bytes()));
    let key = hmac::sign(&secret, b"hypercache stored passwords");
    RandomizedNonceKey::new(&AES_256_GCM, key.as_ref()).expect("SHA-256 has the length of the key")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From `current` or `current previous`.
    fn config(secrets: &str) -> Config {
        let mut secrets = secrets.split_whitespace().map(|secret| Secret(secret.to_owned()));
        let mut config = Config::default();
        (config.cluster.secret, config.cluster.previous_secret) = (secrets.next(), secrets.next());
        config
    }

    #[test]
    fn a_secret_in_common_opens_a_value() {
        for (sealer, reader, opens, current) in [
            ("a", "a", true, true),
            ("a", "b", false, false),
            ("a", "", false, false),
            ("a", "b a", true, false),
            ("b a", "a", true, true),
            ("b a", "b", true, true),
            ("", "", true, true),
            ("", "a", true, false),
        ] {
            let sealed = seal(&config(sealer), "pass:word");
            assert!(!sealed.contains("pass:word"));
            let expected = if opens { Ok("pass:word".to_owned()) } else { Err(WrongSecret) };
            assert_eq!(unseal(&config(reader), &sealed), expected, "{sealer} | {reader}");
            assert_eq!(is_current(&config(reader), &sealed), current, "{sealer} | {reader}");
        }
    }

    #[test]
    fn a_clear_value_passes_and_a_damaged_one_does_not() {
        let config = config("a");
        assert_eq!(unseal(&config, "clear"), Ok("clear".to_owned()));
        assert!(!is_current(&config, "clear"));
        let sealed = seal(&config, "text");
        for length in MARK.len()..sealed.len() {
            assert_eq!(unseal(&config, &sealed[..length]), Err(WrongSecret));
        }
    }
}
