//! The parts that `SCAN`, `HSCAN`, `SSCAN` and `ZSCAN` share.

use hypercache_data::value::element::{Element, write_element};
use hypercache_data::value::records::Position;
use hypercache_data::value::records::cursor::{cursor_at, position_of};
use hypercache_data::value::{Collection, glob};
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::spec::Group;
use crate::{Context, Outcome, ReplyError, error};

/// The default `COUNT`.
const COUNT: usize = 10;

const BAD_CURSOR: ReplyError = ReplyError::err("invalid cursor");
const ONLY_FOR_SORTED_SETS: ReplyError = ReplyError::err("NOSCORES option can only be used in ZSCAN");
const ONLY_FOR_HASHES: ReplyError = ReplyError::err("NOVALUES option can only be used in HSCAN");

/// The options `[MATCH pattern] [COUNT count] [TYPE type | NOVALUES | NOSCORES]`.
pub struct ScanOptions<'a> {
    pub pattern: Option<&'a [u8]>,
    /// The number of keys or elements to visit.
    pub count: usize,
    pub type_name: Option<&'a [u8]>,
    /// Whether a value or score follows each name.
    pub with_values: bool,
}

impl<'a> ScanOptions<'a> {
    /// Reads the options of the scan command of `group`.
    pub fn parse(mut cursor: Cursor<'a>, group: Group) -> Result<Self, ReplyError> {
        let with_values = matches!(group, Group::Hash | Group::SortedSet);
        let mut options = Self { pattern: None, count: COUNT, type_name: None, with_values };
        while cursor.remaining() > 0 {
            if cursor.word("MATCH") {
                options.pattern = Some(cursor.required()?);
            } else if cursor.word("COUNT") {
                let count = usize::try_from(cursor.integer()?).ok();
                options.count = count.filter(|count| *count > 0).ok_or(error::SYNTAX)?;
            } else if group == Group::Generic && cursor.word("TYPE") {
                options.type_name = Some(cursor.required()?);
            } else if cursor.word("NOVALUES") {
                options.with_values = (group == Group::Hash).then_some(false).ok_or(ONLY_FOR_HASHES)?;
            } else if cursor.word("NOSCORES") {
                options.with_values =
                    (group == Group::SortedSet).then_some(false).ok_or(ONLY_FOR_SORTED_SETS)?;
            } else {
                return Err(error::SYNTAX);
            }
        }
        Ok(options)
    }
}

/// Parses a cursor. It may lie past all keys or elements.
pub fn parse_cursor(cursor: &[u8]) -> Result<u64, ReplyError> {
    let digits = std::str::from_utf8(cursor).ok().filter(|text| !text.starts_with('+'));
    digits.and_then(|text| text.parse().ok()).ok_or(BAD_CURSOR)
}

/// The elements that one call returns.
pub struct Page<'a> {
    options: ScanOptions<'a>,
    found: ReplyWriter,
    parts: usize,
}

impl Page<'_> {
    /// Adds an element if its name matches the pattern.
    #[inline]
    pub fn offer(&mut self, name: Element<'_>, write_value: impl FnOnce(&mut ReplyWriter)) {
        if self.options.pattern.is_none_or(|pattern| glob::matches(pattern, &name.bytes())) {
            write_element(&mut self.found, name);
            self.parts += 1;
            if self.options.with_values {
                write_value(&mut self.found);
                self.parts += 1;
            }
        }
    }
}

/// Handles `key cursor [options]`. `visit` offers about as many elements as it is asked for, from a position
/// on, and returns the next position.
pub fn scan<C: Collection>(
    cx: &mut Context<'_>,
    args: Args<'_>,
    reply: &mut ReplyWriter,
    group: Group,
    visit: impl FnOnce(&C, Position, usize, &mut Page<'_>) -> Option<Position>,
) -> Outcome {
    let from = position_of(parse_cursor(&args[2])?);
    let collection = cx.read_collection::<C>(&args[1])?;
    // As in Redis, the options are not validated if the key does not exist.
    let first_option = if collection.is_some() { 3 } else { args.len() };
    let options = ScanOptions::parse(Cursor::at(args, first_option), group)?;
    let mut page = Page { options, found: reply.part(), parts: 0 };
    let next = collection.and_then(|collection| visit(collection, from?, page.options.count, &mut page));
    reply.array(2);
    reply.bulk_integer(next.map_or(0, cursor_at).cast_signed());
    reply.array(page.parts);
    reply.append(&page.found);
    Ok(())
}
