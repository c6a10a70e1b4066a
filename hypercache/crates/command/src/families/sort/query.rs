//! The parsed options of `SORT`.

use hypercache_resp::{Args, Cursor};

use crate::{ReplyError, error};

#[derive(Debug, Default)]
pub struct Query<'a> {
    /// The `BY` pattern. Without one, elements are sorted by their own values.
    pub by: Option<&'a [u8]>,
    /// Whether to sort at all.
    pub sorts: bool,
    /// `DESC`.
    pub descending: bool,
    /// `ALPHA`: compare bytes instead of numbers.
    pub alphabetically: bool,
    /// The `GET` patterns.
    pub gets: Vec<&'a [u8]>,
    /// The `STORE` key.
    pub destination: Option<&'a [u8]>,
    offset: i64,
    /// A negative count means all.
    count: i64,
}

impl<'a> Query<'a> {
    /// Parses the options after the key. `STORE` is allowed only if `stores` is set.
    pub fn parse(args: Args<'a>, stores: bool) -> Result<Self, ReplyError> {
        let mut query = Self { sorts: true, count: -1, ..Self::default() };
        let mut cursor = Cursor::at(args, 2);
        while cursor.remaining() > 0 {
            if cursor.word("ASC") {
                query.descending = false;
            } else if cursor.word("DESC") {
                query.descending = true;
            } else if cursor.word("ALPHA") {
                query.alphabetically = true;
            } else if cursor.remaining() > 2 && cursor.word("LIMIT") {
                (query.offset, query.count) = (cursor.integer()?, cursor.integer()?);
            } else if stores && cursor.remaining() > 1 && cursor.word("STORE") {
                query.destination = cursor.next();
            } else if cursor.remaining() > 1 && cursor.word("BY") {
                query.by = cursor.next();
                // A pattern without `*` disables sorting, even if another `BY` follows.
                query.sorts &= query.by.is_some_and(|pattern| pattern.contains(&b'*'));
            } else if cursor.remaining() > 1 && cursor.word("GET") {
                query.gets.extend(cursor.next());
            } else {
                return Err(error::SYNTAX);
            }
        }
        Ok(query)
    }

    /// The `LIMIT` range within `len` elements.
    pub fn range(&self, len: usize) -> std::ops::Range<usize> {
        let within = |number: i64| usize::try_from(number.max(0)).unwrap_or(usize::MAX).min(len);
        let start = within(self.offset);
        let count = if self.count < 0 { len } else { within(self.count) };
        start..len.min(start + count)
    }
}
