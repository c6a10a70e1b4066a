//! Passwords, stored as SHA-256 hashes.

use std::hint::black_box;

use aws_lc_rs::digest::{SHA256, digest};

/// The length of a hash in hexadecimal.
const DIGITS: usize = 64;

/// The SHA-256 of a password.
#[derive(Clone, PartialEq, Eq, Hash, derive_more::Debug)]
// Redacts the hash.
#[debug("(hidden)")]
pub struct Hash([u8; 32]);

impl Hash {
    /// Hashes a password.
    pub fn of(password: &[u8]) -> Self {
        let mut hash = [0; 32];
        hash.copy_from_slice(digest(&SHA256, password).as_ref());
        Self(hash)
    }

    /// Parses 64 lowercase hexadecimal digits.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let digit = |byte: u8| match byte {
            b'0'..=b'9' => Some(byte - b'0'),
            b'a'..=b'f' => Some(byte - b'a' + 10),
            _ => None,
        };
        if text.len() != DIGITS {
            return None;
        }
        let mut hash = [0; 32];
        for (byte, pair) in hash.iter_mut().zip(text.as_chunks::<2>().0) {
            *byte = digit(pair[0])? << 4 | digit(pair[1])?;
        }
        Some(Self(hash))
    }

    /// The hash as 64 hexadecimal digits.
    pub fn hex(&self) -> String {
        self.0.as_chunks().0.iter().map(|half| format!("{:032x}", u128::from_be_bytes(*half))).collect()
    }

    /// Whether `hashes` contains this hash. Compares in constant time, so timing does not reveal a partial
    /// match.
    pub fn is_among(&self, hashes: &[Self]) -> bool {
        hashes.iter().fold(false, |found, other| {
            let difference =
                self.0.iter().zip(other.0).fold(0, |all, (left, right)| black_box(all | (left ^ right)));
            black_box(found | (difference == 0))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_matches_redis_and_round_trips() {
        let hex = "34344e4d60c2b6d639b7bd22e18f2b0b91bc34bf0ac5f9952744435093cfb4e6";
        let hash = Hash::of(b"passwd4");
        assert_eq!(hash.hex(), hex);
        assert_eq!(Hash::parse(hex.as_bytes()), Some(hash.clone()));
        assert!(hash.is_among(&[Hash::of(b"x"), hash.clone(), Hash::of(b"y")]));
        assert!(!hash.is_among(&[Hash::of(b"x")]) && !hash.is_among(&[]));
        let mut upper = hex.to_owned();
        upper.replace_range(2..3, "A");
        for bad in [&hex[1..], &upper, "", &format!("{}q", &hex[1..])] {
            assert_eq!(Hash::parse(bad.as_bytes()), None, "{bad}");
        }
        assert_eq!(format!("{hash:?}"), "(hidden)");
    }
}
