//! The TTL options and conditions of the string commands.

use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::seen::Seen;
use hypercache_resp::{Args, Cursor};

use crate::args::integer;
use crate::families::string::comparison::Comparison;
use crate::spec::Ttl;
use crate::{Context, Outcome, ReplyError, error};

/// The TTL option of a string command.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Expiry<'a> {
    /// No option was given.
    Unspecified,
    /// `KEEPTTL`.
    Keep,
    /// `PERSIST`.
    Never,
    /// One of `EX`, `PX`, `EXAT` and `PXAT` with its number.
    At(&'static Ttl, &'a [u8]),
}

impl<'a> Expiry<'a> {
    /// Reads a time option, if one is next. If the same option is repeated, the last one wins. A different
    /// TTL option is an error.
    #[inline]
    pub fn time_option(&mut self, cursor: &mut Cursor<'a>) -> Result<bool, ReplyError> {
        let Some((_, option)) = Ttl::OPTIONS.iter().find(|(word, _)| cursor.word(word)) else {
            return Ok(false);
        };
        let again = matches!(self, Self::At(before, _) if *before == option);
        if *self != Self::Unspecified && !again {
            return Err(error::SYNTAX);
        }
        *self = Self::At(option, cursor.required()?);
        Ok(true)
    }

    /// Sets the option to `other` if `word` is next. Fails if a different TTL option was given before.
    #[inline]
    pub fn other_option(
        &mut self,
        cursor: &mut Cursor<'a>,
        word: &str,
        other: Self,
    ) -> Result<bool, ReplyError> {
        if !cursor.word(word) {
            return Ok(false);
        }
        if *self != Self::Unspecified && *self != other {
            return Err(error::SYNTAX);
        }
        *self = other;
        Ok(true)
    }

    /// The expiry time, if the option sets one.
    #[inline]
    pub fn deadline(self, cx: &Context<'_>, command: &str) -> Result<Option<UnixMillis>, ReplyError> {
        match self {
            Self::At(unit, amount) => key_deadline(cx, amount, *unit, command).map(Some),
            Self::Unspecified | Self::Keep | Self::Never => Ok(None),
        }
    }
}

/// Parses a time argument into a deadline. Fails with an error that names `command` if the time is not
/// positive or overflows.
#[inline]
pub fn key_deadline(
    cx: &Context<'_>,
    argument: &[u8],
    unit: Ttl,
    command: &str,
) -> Result<UnixMillis, ReplyError> {
    let amount = integer(argument)?;
    let deadline = unit.deadline(amount, cx.now()).filter(|_| amount > 0);
    deadline.map(i64::unsigned_abs).ok_or_else(|| ReplyError::invalid_expire(command))
}

/// The condition of a write.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Condition<'a> {
    Always,
    /// `NX`.
    Absent,
    /// `XX`.
    Present,
    /// A comparison of the current value with this operand.
    Value(Comparison, &'a [u8]),
}

impl Condition<'_> {
    /// Reads `NX` or `XX`, if one is next.
    #[inline]
    pub fn existence_option(&mut self, cursor: &mut Cursor<'_>) -> Result<bool, ReplyError> {
        if cursor.word("NX") {
            self.choose(Self::Absent)?;
        } else if cursor.word("XX") {
            self.choose(Self::Present)?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// A condition may be repeated, but not combined with another.
    #[inline]
    fn choose(&mut self, condition: Self) -> Outcome {
        if *self != Self::Always && *self != condition {
            return Err(error::SYNTAX);
        }
        *self = condition;
        Ok(())
    }

    /// Whether a key with this entry may be written.
    #[inline]
    pub fn holds(self, found: Option<Seen<'_>>) -> Result<bool, ReplyError> {
        Ok(match (self, found) {
            (Self::Always, _) | (Self::Absent, None) | (Self::Present, Some(_)) => true,
            (Self::Absent, Some(_)) | (Self::Present, None) => false,
            (Self::Value(comparison, _), None) => comparison.is_negated(),
            (Self::Value(comparison, operand), Some(entry)) => {
                comparison.holds(entry.value()?.as_str().ok_or(error::WRONG_TYPE)?, operand)?
            }
        })
    }
}

/// The options of `SET`.
pub(super) struct SetOptions<'a> {
    pub(super) condition: Condition<'a>,
    pub(super) get: bool,
    pub(super) expiry: Expiry<'a>,
}

impl<'a> SetOptions<'a> {
    #[inline]
    pub(super) fn parse(args: Args<'a>) -> Result<Self, ReplyError> {
        let mut options = Self { condition: Condition::Always, get: false, expiry: Expiry::Unspecified };
        let mut cursor = Cursor::at(args, 3);
        while cursor.remaining() > 0 {
            if cursor.word("GET") {
                options.get = true;
            } else if !options.condition.existence_option(&mut cursor)?
                && !options.expiry.time_option(&mut cursor)?
                && !options.expiry.other_option(&mut cursor, "KEEPTTL", Expiry::Keep)?
            {
                let comparison = cursor.one_of(Comparison::OPTIONS).ok_or(error::SYNTAX)?;
                options.condition.choose(Condition::Value(comparison, cursor.required()?))?;
            }
        }
        Ok(options)
    }
}
