//! What a key is given to hold.

use std::sync::Arc;

use crate::keyspace::entry::layout::Content;
use crate::keyspace::entry::layout::TEXT_BYTES_MAX;
use crate::value::Value;
use crate::value::string::Str;
use crate::value::string::StrRef;
use crate::value::string::long;
use crate::value::string::long::Long;

/// A value on its way into an entry. A string may be lent, since a short one is copied into the entry anyway.
#[derive(Debug)]
pub enum Given<'a> {
    /// A string.
    Str(StrRef<'a>),
    /// Any value.
    Value(Value),
}

impl Given<'_> {
    /// The same, but kept where it has arrived if it is a long string that takes up most of this buffer.
    #[must_use]
    pub fn or_part_of(self, buffer: &Arc<Vec<u8>>) -> Self {
        match self {
            Self::Str(StrRef::Fixed(bytes)) if bytes.len() >= long::BYTES_MIN => {
                let part = Long::within(buffer, bytes);
                part.map_or(self, |part| Self::Value(Str::Long(part).into()))
            }
            other => other,
        }
    }

    /// Hands it over as entries keep it.
    pub(super) fn with_content<R>(self, take: impl FnOnce(Content<'_>) -> R) -> R {
        match self {
            Self::Str(string) if is_short(string) => take(Content::Short(string)),
            Self::Str(string) => take(Content::Own(string.to_str().settled().into())),
            Self::Value(Value::Str(string)) if is_short(string.view()) => take(Content::Short(string.view())),
            Self::Value(Value::Str(string)) => take(Content::Own(string.settled().into())),
            Self::Value(value) => take(Content::Own(value)),
        }
    }
}

fn is_short(string: StrRef<'_>) -> bool {
    string.heap_bytes() <= TEXT_BYTES_MAX
}

impl<'a> From<StrRef<'a>> for Given<'a> {
    #[inline]
    fn from(string: StrRef<'a>) -> Self {
        Self::Str(string)
    }
}

impl<T: Into<Value>> From<T> for Given<'_> {
    fn from(value: T) -> Self {
        Self::Value(value.into())
    }
}
