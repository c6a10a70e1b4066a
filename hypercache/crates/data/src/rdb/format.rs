//! Which servers a value or a file is written for.

use hypercache_base::named_enum;

use crate::rdb::module::Export;
use crate::rdb::{module, version};
use crate::value::view::ValueRef;

named_enum! {
    /// The oldest server that must be able to read the output. Later versions of the same server can read it too,
    /// and Valkey 8 reads the Redis 7.2 format. An older server refuses the whole file.
    pub enum Format as name {
        /// Redis 5.0 to 6.2, which have no functions.
        Redis5 = "redis-5.0",
        Redis7_0 = "redis-7.0",
        /// Redis 7.2, and all versions of Valkey.
        Redis7_2 = "redis-7.2",
        /// Redis 7.4: hash fields may have TTLs.
        Redis7_4 = "redis-7.4",
        /// Redis 8.8: streams may have idempotency records and released entries.
        Redis8_8 = "redis-8.8",
        /// Valkey 9: hash fields may have TTLs.
        Valkey9 = "valkey-9",
    }
}

impl Format {
    /// The format of this name. The error lists the names.
    pub fn named(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|format| format.name() == text);
        found.ok_or_else(|| format!("expected one of {}", Self::ALL.map(Self::name).join(", ")))
    }

    /// The newest format that is read by the server that writes this RDB version.
    pub fn readable_by(version: u16) -> Self {
        Self::ALL.into_iter().rfind(|it| it.version() <= version).unwrap_or(Self::Redis5)
    }

    /// Why this format cannot hold a function library, or `None` if it can.
    pub fn refuses_functions(self) -> Option<&'static str> {
        (self == Self::Redis5).then_some("function libraries require Redis 7.0 or later")
    }

    pub fn version(self) -> u16 {
        match self {
            Self::Redis5 => version::REDIS_5,
            Self::Redis7_0 => version::REDIS_7_0,
            Self::Redis7_2 => version::REDIS_7_2,
            Self::Redis7_4 => version::REDIS_7_4,
            Self::Redis8_8 => version::REDIS_8_8,
            Self::Valkey9 => version::VALKEY_9,
        }
    }

    /// What a value loses when it is written in this format.
    pub fn loses(self, value: ValueRef<'_>) -> Option<&'static str> {
        let stream = value.as_stream().filter(|_| self != Self::Redis8_8)?;
        match (stream.idempotency().is_used(), stream.has_released()) {
            (false, false) => None,
            (true, false) => Some("the state of XADD IDMP is dropped; it requires Redis 8.8"),
            (false, true) => {
                Some("entries released by XNACK get a consumer with an empty name; they require Redis 8.8")
            }
            (true, true) => Some(
                "the state of XADD IDMP is dropped, and entries released by XNACK get a consumer with an empty \
                 name; both require Redis 8.8",
            ),
        }
    }

    /// Why this format cannot represent a value, or `None` if it can.
    pub fn refuses(self, value: ValueRef<'_>) -> Option<&'static str> {
        match value {
            ValueRef::Hash(hash) if hash.earliest().is_some() && self.version() < version::REDIS_7_4 => {
                Some("hash field TTLs require Redis 7.4, Valkey 9 or later")
            }
            _ => match module::export_of(value)? {
                Export::Refused(reason) => Some(reason),
                Export::WithJsonModule => None,
            },
        }
    }
}
