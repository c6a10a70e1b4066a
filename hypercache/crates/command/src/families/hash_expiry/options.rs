//! Parses the arguments of the commands on field TTLs.

use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_resp::{Args, Cursor};

use crate::args::{integer, integer_in};
use crate::families::expiry::Condition;
use crate::spec::Ttl;
use crate::{Context, Outcome, ReplyError, error};

/// The latest allowed field deadline: 46 bits of milliseconds, as in Redis, which is in the year 4199.
const DEADLINE_MAX: i64 = (1 << 46) - 1;

const FIELDS_MISSING: ReplyError =
    ReplyError::err("Mandatory argument FIELDS is missing or not at the right position");
const FIELDS_MISCOUNTED: ReplyError =
    ReplyError::err("The `numfields` parameter must match the number of arguments");
const NOT_POSITIVE: ReplyError = ReplyError::err("Number of fields must be a positive integer");
const NO_FIELDS: ReplyError = ReplyError::err("missing FIELDS argument");
const FIELDS_REPEATED: ReplyError = ReplyError::err("FIELDS keyword specified multiple times");
const FIELDS_EMPTY: ReplyError = ReplyError::err("FIELDS requires at least numfields and one field argument");
const TOO_FEW_FIELDS: ReplyError = ReplyError::err("wrong number of arguments");
const BAD_NUMFIELDS: ReplyError = ReplyError::err("Parameter `numFields` should be greater than 0");
const MULTIPLE_CONDITIONS: ReplyError = ReplyError::err("Multiple condition flags specified");
const NEGATIVE: ReplyError = ReplyError::err("invalid expire time, must be >= 0");
const TIME_MISSING: ReplyError = ReplyError::err("missing expire time");
const NO_FIELD_COUNT: ReplyError = ReplyError::err("invalid number of fields");
const TWO_CONDITIONS: ReplyError = ReplyError::err("Only one of FXX or FNX arguments can be specified");

/// Parses a time argument into a deadline, which may be in the past.
pub(super) fn field_deadline(
    cx: &Context<'_>,
    argument: &[u8],
    unit: Ttl,
    command: &str,
) -> Result<UnixMillis, ReplyError> {
    let amount = integer(argument)?;
    if amount < 0 {
        return Err(NEGATIVE);
    }
    let deadline = unit.deadline(amount, cx.now()).filter(|deadline| *deadline <= DEADLINE_MAX);
    deadline.map(i64::unsigned_abs).ok_or_else(|| ReplyError::invalid_expire(command))
}

/// The fields of a command without options: `key FIELDS numfields field [field ...]`.
pub(super) fn named_fields(args: Args<'_>) -> Result<Args<'_>, ReplyError> {
    if !args.get(2).is_some_and(|word| word.eq_ignore_ascii_case(b"FIELDS")) {
        return Err(FIELDS_MISSING);
    }
    let fields = args.from(4);
    let count: usize = args.get(3).and_then(|count| integer_in(count, 1..)).ok_or(NOT_POSITIVE)?;
    if count == fields.len() { Ok(fields) } else { Err(FIELDS_MISCOUNTED) }
}

/// Reads the condition and the fields of `HEXPIRE` and its variants.
pub(super) fn parse_hexpire(args: Args<'_>) -> Result<(Option<Condition>, Args<'_>), ReplyError> {
    let (mut condition, mut conflicts) = (None, false);
    let count = |cursor: &mut Cursor<'_>| match cursor.remaining() {
        0 | 1 => Err(FIELDS_EMPTY),
        _ => field_count(cursor.required()?).ok_or(BAD_NUMFIELDS),
    };
    let fields = fields_and_options(args, 3, count, |cursor| {
        let word = cursor.required()?;
        let next = Condition::parse(word).ok_or_else(|| unknown(word))?;
        if let Some(previous) = condition.replace(next) {
            conflicts |= previous != next;
        }
        Ok(())
    })?;
    if conflicts { Err(MULTIPLE_CONDITIONS) } else { Ok((condition, fields)) }
}

/// The expiry option of `HGETEX` and `HSETEX`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Expiry {
    Unspecified,
    /// `KEEPTTL`.
    Keep,
    /// `PERSIST`.
    Never,
    At(UnixMillis),
}

/// The arguments of `HSETEX`.
pub(super) struct SetOptions<'a> {
    pub(super) expiry: Expiry,
    /// `XX` or `NX`: whether the key must exist, or must not.
    pub(super) key_exists: Option<bool>,
    /// `FXX` or `FNX`: the same for all fields.
    pub(super) fields_exist: Option<bool>,
    /// Alternating fields and values.
    pub(super) rest: Args<'a>,
}

impl<'a> SetOptions<'a> {
    pub(super) fn parse(cx: &Context<'_>, args: Args<'a>) -> Result<Self, ReplyError> {
        let (mut expiry, mut key_exists, mut fields_exist) = (Expiry::Unspecified, None, None);
        let count = |cursor: &mut Cursor<'_>| Ok(2 * required_count(cursor, "hsetex")?);
        let rest = fields_and_options(args, 2, count, |cursor| {
            if let Some(wanted) = cursor.one_of([("FNX", false), ("FXX", true)]) {
                if fields_exist.replace(wanted).is_some() { Err(TWO_CONDITIONS) } else { Ok(()) }
            } else if let Some(wanted) = cursor.one_of([("NX", false), ("XX", true)]) {
                if key_exists.replace(wanted) == Some(!wanted) { Err(error::SYNTAX) } else { Ok(()) }
            } else {
                expiry.option(cx, cursor, ("KEEPTTL", Expiry::Keep), "hsetex")
            }
        })?;
        Ok(Self { expiry, key_exists, fields_exist, rest })
    }
}

impl Expiry {
    /// Reads the options and the fields of `HGETEX`.
    pub(super) fn parse_hgetex<'a>(cx: &Context<'_>, args: Args<'a>) -> Result<(Self, Args<'a>), ReplyError> {
        let mut expiry = Self::Unspecified;
        let count = |cursor: &mut Cursor<'_>| required_count(cursor, "hgetex");
        let fields = fields_and_options(args, 2, count, |cursor| {
            expiry.option(cx, cursor, ("PERSIST", Self::Never), "hgetex")
        })?;
        Ok((expiry, fields))
    }

    pub(super) fn has_passed(self, now: UnixMillis) -> bool {
        matches!(self, Self::At(deadline) if deadline <= now)
    }

    /// Reads an expiry option. `other` is the command's option without a time: `KEEPTTL` or `PERSIST`.
    fn option(
        &mut self,
        cx: &Context<'_>,
        cursor: &mut Cursor<'_>,
        other: (&str, Self),
        command: &str,
    ) -> Result<(), ReplyError> {
        let unit = cursor.one_of(Ttl::OPTIONS);
        if unit.is_none() && !cursor.word(other.0) {
            return Err(unknown(cursor.required()?));
        }
        if *self != Self::Unspecified {
            let words = format!("EX, PX, EXAT, PXAT or {}", other.0);
            return Err(ReplyError::text(format!("Only one of {words} arguments can be specified")));
        }
        *self = match unit {
            None => other.1,
            Some(unit) => Self::At(field_deadline(cx, cursor.next().ok_or(TIME_MISSING)?, unit, command)?),
        };
        Ok(())
    }
}

/// Reads the `FIELDS` list and the options on either side of it, starting at `from`. `count` reads how many
/// arguments the list has, and `option` reads one option.
fn fields_and_options<'a>(
    args: Args<'a>,
    from: usize,
    count: impl Fn(&mut Cursor<'_>) -> Result<usize, ReplyError>,
    mut option: impl FnMut(&mut Cursor<'_>) -> Outcome,
) -> Result<Args<'a>, ReplyError> {
    let (mut cursor, mut fields) = (Cursor::at(args, from), None);
    while cursor.remaining() > 0 {
        if !cursor.word("FIELDS") {
            option(&mut cursor)?;
            continue;
        }
        if fields.is_some() {
            return Err(FIELDS_REPEATED);
        }
        let count = count(&mut cursor)?;
        if count > cursor.remaining() {
            return Err(TOO_FEW_FIELDS);
        }
        let start = args.len() - cursor.remaining();
        fields = Some(args.from(start).first(count));
        cursor = Cursor::at(args, start + count);
    }
    fields.ok_or(NO_FIELDS)
}

fn required_count(cursor: &mut Cursor<'_>, command: &str) -> Result<usize, ReplyError> {
    field_count(cursor.next().ok_or_else(|| ReplyError::arity(command))?).ok_or(NO_FIELD_COUNT)
}

fn field_count(argument: &[u8]) -> Option<usize> {
    integer_in(argument, 1..=i32::MAX as usize)
}

fn unknown(argument: &[u8]) -> ReplyError {
    ReplyError::text(format!("unknown argument: {}", String::from_utf8_lossy(argument)))
}
