//! Stream entry IDs: a millisecond timestamp and a sequence number.

use smallvec::SmallVec;

/// Bytes of the longest text that is read as an ID.
const TEXT_BYTES_MAX: usize = 127;

/// An entry ID. Only its order matters; it need not be a real time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id {
    /// Milliseconds since the Unix epoch, if the ID was generated automatically.
    pub ms: u64,
    /// The sequence number within the millisecond, from 0.
    pub seq: u64,
}

impl Id {
    /// The minimum ID, which no entry can have.
    pub const ZERO: Self = Self { ms: 0, seq: 0 };
    /// The maximum ID.
    pub const MAX: Self = Self { ms: u64::MAX, seq: u64::MAX };

    /// Parses `ms-seq`, or `ms` with the sequence number `missing`.
    pub fn parse(text: &[u8], missing: u64) -> Option<Self> {
        if text.len() > TEXT_BYTES_MAX {
            return None;
        }
        let mut parts = text.splitn(2, |byte| *byte == b'-');
        Some(Self { ms: unsigned(parts.next()?)?, seq: parts.next().map_or(Some(missing), unsigned)? })
    }

    /// The milliseconds of `ms-*`.
    pub fn parse_open(text: &[u8]) -> Option<u64> {
        unsigned(text.strip_suffix(b"-*").filter(|_| text.len() <= TEXT_BYTES_MAX)?)
    }

    /// The next ID, or `None` after the maximum.
    pub fn next(self) -> Option<Self> {
        match self.seq.checked_add(1) {
            Some(seq) => Some(Self { seq, ..self }),
            None => Some(Self { ms: self.ms.checked_add(1)?, seq: 0 }),
        }
    }

    /// The previous ID, or `None` before the minimum.
    pub fn previous(self) -> Option<Self> {
        match self.seq.checked_sub(1) {
            Some(seq) => Some(Self { seq, ..self }),
            None => Some(Self { ms: self.ms.checked_sub(1)?, seq: u64::MAX }),
        }
    }

    /// Its text: `ms-seq`.
    pub fn text(self) -> SmallVec<u8, 64> {
        let mut text = SmallVec::new();
        text.extend_from_slice_copy(itoa::Buffer::new().format(self.ms).as_bytes());
        text.push(b'-');
        text.extend_from_slice_copy(itoa::Buffer::new().format(self.seq).as_bytes());
        text
    }
}

/// Accepts leading whitespace, a plus sign and leading zeros, like the C function that Redis uses.
fn unsigned(text: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(text).ok()?;
    text.trim_start_matches([' ', '\t', '\n', '\x0b', '\x0c', '\r']).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_carry_into_the_milliseconds() {
        let id = |ms, seq| Id { ms, seq };
        assert_eq!(id(1, u64::MAX).next(), Some(id(2, 0)));
        assert_eq!(id(2, 0).previous(), Some(id(1, u64::MAX)));
        assert_eq!(id(1, 1).next().and_then(Id::previous), Some(id(1, 1)));
        assert_eq!((Id::MAX.next(), Id::ZERO.previous()), (None, None));
    }

    #[test]
    fn ids_are_parsed_as_in_redis() {
        let longest = format!("{}-{}", u64::MAX, u64::MAX);
        for (text, ms, seq) in [("5", 5, 9), ("5-7", 5, 7), ("005- +7", 5, 7), (&longest, u64::MAX, u64::MAX)]
        {
            assert_eq!(Id::parse(text.as_bytes(), 9), Some(Id { ms, seq }), "{text}");
            assert_eq!(Id::parse_open(text.as_bytes()), None, "{text}");
        }
        assert_eq!(Id::parse_open(b"5-*"), Some(5));
        assert_eq!(Id::parse(b"5-*", 0), None);
        let (long, long_open) = ("0".repeat(128), "0".repeat(126) + "-*");
        let invalid =
            ["", "-", "+", "*", "5-", "-5", "5--7", "5-7-", "x", "18446744073709551616", "5-**", "5-7-*"];
        for text in invalid.into_iter().chain([long.as_str(), &long_open]) {
            assert_eq!(Id::parse(text.as_bytes(), 0), None, "{text}");
            assert_eq!(Id::parse_open(text.as_bytes()), None, "{text}");
        }
        assert_eq!(Id::MAX.text().as_slice(), longest.as_bytes());
    }
}
