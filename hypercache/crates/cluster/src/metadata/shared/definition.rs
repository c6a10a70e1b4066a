//! Bytes in the cluster metadata that the state machine does not interpret.

use std::borrow::Cow;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use xxhash_rust::xxh3::xxh3_64;

/// A user's rules or a library's source. Clones share the bytes.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
// Shows only the length, because rules contain password hashes.
#[derive(derive_more::Deref)]
#[debug("({} bytes)", _0.len())]
pub struct Definition(#[deref(forward)] Arc<[u8]>);

/// The JSON form: plain text where escaping at most doubles it.
#[derive(Serialize, Deserialize)]
enum Encoded<'a> {
    Text(Cow<'a, str>),
    Base64(String),
}

impl Definition {
    /// A hash by which a change is detected.
    pub fn digest(&self) -> u64 {
        xxh3_64(&self.0)
    }
}

impl From<&[u8]> for Definition {
    fn from(bytes: &[u8]) -> Self {
        Self(bytes.into())
    }
}

impl Serialize for Definition {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let is_plain = |text: &&str| text.bytes().all(|byte| byte >= b' ' || b"\t\n\r".contains(&byte));
        match std::str::from_utf8(&self.0).ok().filter(is_plain) {
            Some(text) => Encoded::Text(text.into()).serialize(serializer),
            None => Encoded::Base64(BASE64_STANDARD.encode(&self.0)).serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Definition {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(match Encoded::deserialize(deserializer)? {
            Encoded::Text(text) => text.as_bytes().into(),
            Encoded::Base64(text) => Self(BASE64_STANDARD.decode(text).map_err(D::Error::custom)?.into()),
        })
    }
}
