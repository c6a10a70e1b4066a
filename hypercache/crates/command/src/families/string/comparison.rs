//! Compares a string with a value or a digest.

use hypercache_data::value::string::StrRef;
use xxhash_rust::xxh3::xxh3_64;

use crate::ReplyError;

const DIGEST_DIGITS: usize = 16;
const BAD_DIGEST: ReplyError = ReplyError::err("must be exactly 16 hexadecimal characters");

/// A condition of `SET` and `DELEX`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    Equal,
    NotEqual,
    DigestEqual,
    DigestNotEqual,
}

impl Comparison {
    /// The options that select each comparison.
    pub const OPTIONS: [(&str, Self); 4] = [
        ("IFEQ", Self::Equal),
        ("IFNE", Self::NotEqual),
        ("IFDEQ", Self::DigestEqual),
        ("IFDNE", Self::DigestNotEqual),
    ];

    /// Whether it holds for a value that differs from the operand.
    pub fn is_negated(self) -> bool {
        matches!(self, Self::NotEqual | Self::DigestNotEqual)
    }

    /// Compares `value` with `operand`. Like Redis, it validates only the length of a digest.
    pub fn holds(self, value: StrRef<'_>, operand: &[u8]) -> Result<bool, ReplyError> {
        let is_equal = match self {
            Self::Equal | Self::NotEqual => with_bytes(value, |bytes| bytes == operand),
            _ if operand.len() != DIGEST_DIGITS => return Err(BAD_DIGEST),
            Self::DigestEqual | Self::DigestNotEqual => digest_of(value).eq_ignore_ascii_case(operand),
        };
        Ok(is_equal != self.is_negated())
    }
}

/// The 64-bit XXH3 hash of a string, in hexadecimal.
pub fn digest_of(value: StrRef<'_>) -> [u8; DIGEST_DIGITS] {
    let hash = with_bytes(value, xxh3_64);
    std::array::from_fn(|at| b"0123456789abcdef"[((hash >> (60 - 4 * at)) & 0xf) as usize])
}

/// Avoids the allocation that `StrRef::bytes` makes for an integer.
fn with_bytes<R>(value: StrRef<'_>, read: impl FnOnce(&[u8]) -> R) -> R {
    match value {
        StrRef::Int(number) => read(itoa::Buffer::new().format(number).as_bytes()),
        _ => read(&value.bytes()),
    }
}
