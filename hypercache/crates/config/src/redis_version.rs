//! `node.redis_version`: the Redis version that the node reports.

use crate::read::{Read, Reader};
use crate::yaml::{Node, Value};

/// A Redis version: major, minor and patch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{_0}.{_1}.{_2}")]
pub struct RedisVersion(pub u8, pub u8, pub u8);

impl RedisVersion {
    /// The version whose core commands HyperCache implements.
    pub const IMPLEMENTED: Self = Self(8, 8, 0);

    /// The version as Lua's `REDIS_VERSION_NUM`, with one byte for each part.
    pub fn number(self) -> u32 {
        u32::from_be_bytes([0, self.0, self.1, self.2])
    }

    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('.').map(|part| part.parse().ok());
        let version = Self(parts.next()??, parts.next()??, parts.next()??);
        (version.0 > 0 && version.to_string() == text).then_some(version)
    }
}

impl Read for RedisVersion {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        let version = match &node.value {
            Value::Text(text) => Self::parse(text),
            _ => None,
        };
        version.or_else(|| {
            reader.expected(node, path, "expected a version from 1.0.0 to 255.255.255, such as 7.2.4")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_exactly_three_small_numbers() {
        assert_eq!(RedisVersion::parse("7.2.14").map(RedisVersion::number), Some(0x0007_020e));
        for text in
            ["", "8", "8.8", "8.8.0.1", "8.256.0", "0.1.0", "+8.8.0", "8.08.0", "8.8.0-rc1", "8.8.0\r\n"]
        {
            assert_eq!(RedisVersion::parse(text), None, "{text}");
        }
    }
}
