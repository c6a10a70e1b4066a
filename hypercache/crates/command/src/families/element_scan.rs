//! The parts that `HSCAN`, `SSCAN` and `ZSCAN` share.

use hypercache_data::value::element::Element;
use hypercache_data::value::glob;
use hypercache_data::value::records::Position;
use hypercache_data::value::records::cursor::{cursor_at, position_of};
use hypercache_protocol::resp::{Args, ReplyWriter};

use crate::args::Cursor;
use crate::families::scan;
use crate::spec::Group;
use crate::{ReplyError, error};

/// The default `COUNT`.
const COUNT: usize = 10;

pub(super) const ONLY_FOR_SORTED_SETS: ReplyError =
    ReplyError::err("NOSCORES option can only be used in ZSCAN");
pub(super) const ONLY_FOR_HASHES: ReplyError = ReplyError::err("NOVALUES option can only be used in HSCAN");

/// The arguments `key cursor [MATCH pattern] [COUNT count] [NOVALUES | NOSCORES]`.
pub struct ElementScan<'a> {
    /// Where to continue, or `None` if the cursor is past all elements.
    pub from: Option<Position>,
    /// The number of elements to visit.
    pub count: usize,
    /// Whether values or scores are left out.
    pub no_values: bool,
    pattern: Option<&'a [u8]>,
}

impl<'a> ElementScan<'a> {
    /// Parses only the cursor.
    pub fn begin(args: Args<'a>) -> Result<Self, ReplyError> {
        let from = position_of(scan::parse_cursor(&args[2])?);
        Ok(Self { from, count: COUNT, no_values: false, pattern: None })
    }

    /// Reads the options of the scan command of `group`.
    pub fn options(mut self, args: Args<'a>, group: Group) -> Result<Self, ReplyError> {
        let mut cursor = Cursor::at(args, 3);
        while cursor.remaining() > 0 {
            if cursor.word("MATCH") {
                self.pattern = Some(cursor.required()?);
            } else if cursor.word("COUNT") {
                self.count = scan::count(&mut cursor)?;
            } else if cursor.word("NOVALUES") {
                self.no_values = (group == Group::Hash).then_some(true).ok_or(ONLY_FOR_HASHES)?;
            } else if cursor.word("NOSCORES") {
                self.no_values = (group == Group::SortedSet).then_some(true).ok_or(ONLY_FOR_SORTED_SETS)?;
            } else {
                return Err(error::SYNTAX);
            }
        }
        Ok(self)
    }

    /// Whether an element's name matches the pattern.
    #[inline]
    pub fn wants(&self, name: Element<'_>) -> bool {
        self.pattern.is_none_or(|pattern| glob::matches(pattern, &name.bytes()))
    }
}

/// Writes the reply: the next cursor, and an array of the `parts` values in `found`.
pub fn write(reply: &mut ReplyWriter, next: Option<Position>, parts: usize, found: &ReplyWriter) {
    reply.array(2);
    reply.bulk_integer(next.map_or(0, cursor_at).cast_signed());
    reply.array(parts);
    reply.append(found);
}

/// Writes the reply of a finished, empty scan.
pub fn write_nothing(reply: &mut ReplyWriter) {
    write(reply, None, 0, &ReplyWriter::new(reply.protocol()));
}
