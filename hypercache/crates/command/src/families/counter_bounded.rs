//! `INCREX`: a counter with bounds and a TTL.

mod arithmetic;

use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::value::string::StrRef;
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::context::EventClass;
use crate::families::counter_bounded::arithmetic::{Bounds, Float, Number};
use crate::families::expiry::remove_deadline;
use crate::families::string::options::Expiry;
use crate::spec::{Flags, Group, Spec};
use crate::{Context, Outcome, ReplyError, error};

/// The table entries.
pub const COMMANDS: &[Spec] = &[Spec::write("INCREX", -2, Group::String, increx)
    .with(Flags::DENYOOM.and(Flags::FAST))
    .doc(
        "8.8.0",
        "Increments the numeric value of a key within bounds, and sets its expiration time.",
        "key [BYFLOAT number | BYINT increment] [SATURATE] [LBOUND lowerbound] [UBOUND upperbound] \
         [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] [ENX]",
        "O(1)",
    )];

const INFINITE_INCREMENT: ReplyError = ReplyError::err("BYFLOAT increment cannot be Infinity");
const ENX_WITHOUT_TIME: ReplyError = ReplyError::err("ENX flag requires an expiration");

enum Increment<'a> {
    Integer(i64),
    Float(Float<'a>),
}

struct Options<'a> {
    increment: Option<Increment<'a>>,
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    saturates: bool,
    expiry: Expiry<'a>,
    /// `ENX`: a key that has a TTL keeps it.
    keeps_ttl: bool,
}

impl<'a> Options<'a> {
    /// Each option may appear once.
    fn parse(args: Args<'a>) -> Result<Self, ReplyError> {
        let (mut increment, mut lower, mut upper) = (None, None, None);
        let (mut saturates, mut expiry, mut keeps_ttl) = (false, Expiry::Unspecified, false);
        let mut cursor = Cursor::at(args, 2);
        while cursor.remaining() > 0 {
            if increment.is_none() && cursor.word("BYINT") {
                increment = Some(Increment::Integer(i64::parse(cursor.required()?, "Increment")?));
            } else if increment.is_none() && cursor.word("BYFLOAT") {
                let amount = Float::parse(cursor.required()?, "Increment")?;
                increment = Some(Increment::Float(amount.finite().ok_or(INFINITE_INCREMENT)?));
            } else if lower.is_none() && cursor.word("LBOUND") {
                lower = Some(cursor.required()?);
            } else if upper.is_none() && cursor.word("UBOUND") {
                upper = Some(cursor.required()?);
            } else if !saturates && cursor.word("SATURATE") {
                saturates = true;
            } else if !keeps_ttl && expiry != Expiry::Never && cursor.word("ENX") {
                keeps_ttl = true;
            } else if !keeps_ttl && expiry == Expiry::Unspecified && cursor.word("PERSIST") {
                expiry = Expiry::Never;
            } else if expiry != Expiry::Unspecified || !expiry.time_option(&mut cursor)? {
                return Err(error::SYNTAX);
            }
        }
        Ok(Self { increment, lower, upper, saturates, expiry, keeps_ttl })
    }

    fn deadline(&self, cx: &Context<'_>) -> Result<Option<UnixMillis>, ReplyError> {
        if self.keeps_ttl && self.expiry == Expiry::Unspecified {
            return Err(ENX_WITHOUT_TIME);
        }
        self.expiry.deadline(cx, "increx")
    }
}

fn increx(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let options = Options::parse(args)?;
    match &options.increment {
        None => add(cx, &args[1], &1_i64, &options, reply),
        Some(Increment::Integer(amount)) => add(cx, &args[1], amount, &options, reply),
        Some(Increment::Float(amount)) => add(cx, &args[1], amount, &options, reply),
    }
}

/// Replies with the new value and the increment that was applied.
fn add<'a, N: Number<'a>>(
    cx: &mut Context<'_>,
    key: &[u8],
    amount: &N,
    options: &Options<'a>,
    reply: &mut ReplyWriter,
) -> Outcome {
    let bounds = Bounds::<N>::parse(options.lower, options.upper)?;
    let deadline = options.deadline(cx)?;
    let old = cx.peek_string(key)?.map_or(Ok(N::ZERO), N::of_value)?;
    let (value, applied) = match bounds.add(&old, amount, options.saturates)? {
        Some((sum, applied)) => {
            let deadline = deadline.filter(|_| !options.keeps_ttl || cx.deadline(key).is_none());
            store(cx, key, sum.as_value(), N::EVENT, deadline)?;
            if options.expiry == Expiry::Never {
                remove_deadline(cx, key);
            }
            (sum, applied)
        }
        None => (old.canonical()?, N::ZERO),
    };
    reply.array(2);
    value.write(reply);
    applied.write(reply);
    Ok(())
}

/// Without a deadline, the key keeps its TTL.
fn store(
    cx: &mut Context<'_>,
    key: &[u8],
    value: StrRef<'_>,
    event: &'static str,
    deadline: Option<UnixMillis>,
) -> Outcome {
    if deadline.is_some_and(|deadline| deadline <= cx.now()) {
        cx.delete(key);
        return Ok(());
    }
    cx.remake_string(key, |_| Ok(value))?;
    cx.notify(EventClass::String, event, key);
    if deadline.is_some() {
        cx.set_deadline(key, deadline);
        cx.notify(EventClass::Generic, "expire", key);
    }
    Ok(())
}

#[cfg(test)]
mod tests;
