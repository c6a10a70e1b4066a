//! The options of commands on cuckoo filters.

use hypercache_data::value::cuckoo::{Settings, USUAL_CAPACITY, rate};
use hypercache_data::value::number;
use hypercache_resp::{Args, Cursor};

use crate::ReplyError;

/// The maximum capacity, as in RedisBloom.
const CAPACITY_MAX: i64 = 1 << 30;
const ITERATIONS_MAX: i64 = 65_535;
const BUCKET_SIZE_MAX: i64 = 255;
const EXPANSION_MAX: i64 = 32_768;
const CREATED_CAPACITY_MIN: i64 = 4;

// These RedisBloom errors have no error code, so their first word takes its place.
const BAD_CAPACITY: ReplyError = ReplyError::new("Bad", "capacity");
const BAD_RATE: ReplyError = ReplyError::new("Bad", "error rate");
const UNKNOWN: ReplyError = ReplyError::new("Unknown", "argument received");

/// Reads an option's value and checks its range. `label` is the option's name with a colon.
fn in_range(cursor: &mut Cursor<'_>, label: &'static str, min: i64, max: i64) -> Result<u32, ReplyError> {
    let text = cursor.next().ok_or_else(|| ReplyError::arity("cf.reserve"))?;
    match number::decimal(text) {
        Some(value) if (min..=max).contains(&value) => Ok(value as u32),
        Some(_) => Err(ReplyError::with_prefix(label, format!("value must be in the range [{min}, {max}]"))),
        None => Err(ReplyError::with_prefix("Couldn't", format!("parse {}", label.trim_end_matches(':')))),
    }
}

/// The parameters of a new filter.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Reservation {
    /// The number of items that it is sized for.
    pub capacity: u64,
    /// The bucket, growth and error rate settings.
    pub settings: Settings,
}

impl Reservation {
    /// Parses `capacity [BUCKETSIZE n] [MAXITERATIONS n] [EXPANSION n] [ERROR rate]`.
    pub fn parse(args: Args<'_>) -> Result<Self, ReplyError> {
        let capacity = number::decimal(&args[2]).ok_or(BAD_CAPACITY)?;
        let (mut settings, mut rate) = (Settings::usual(), None);
        let mut cursor = Cursor::at(args, 3);
        while cursor.remaining() > 0 {
            if cursor.word("BUCKETSIZE") {
                settings.bucket_size = in_range(&mut cursor, "BUCKETSIZE:", 1, BUCKET_SIZE_MAX)? as u16;
            } else if cursor.word("MAXITERATIONS") {
                settings.max_iterations = in_range(&mut cursor, "MAXITERATIONS:", 1, ITERATIONS_MAX)? as u16;
            } else if cursor.word("EXPANSION") {
                settings.expansion = in_range(&mut cursor, "EXPANSION:", 0, EXPANSION_MAX)?;
            } else if cursor.word("ERROR") {
                let text = cursor.next().ok_or_else(|| ReplyError::arity("cf.reserve"))?;
                rate = Some(number::float(text).filter(|rate| *rate > 0.0 && *rate < 1.0).ok_or(BAD_RATE)?);
            } else {
                return Err(UNKNOWN);
            }
        }
        if capacity < 2 * i64::from(settings.bucket_size) || capacity > CAPACITY_MAX {
            let text = format!("must be in the range [2 * BUCKETSIZE, {CAPACITY_MAX}]");
            return Err(ReplyError::with_prefix("Capacity", text));
        }
        settings.rate = rate.unwrap_or_else(|| rate::usual(settings.bucket_size));
        Ok(Self { capacity: capacity.unsigned_abs(), settings })
    }
}

/// The parsed arguments of `CF.INSERT` and `CF.INSERTNX`.
#[derive(Debug, Clone, Copy)]
pub struct Insertion<'a> {
    /// The capacity of the filter to create if the key does not exist. `None` with `NOCREATE`.
    pub capacity: Option<u64>,
    /// The items to add.
    pub items: Args<'a>,
}

impl<'a> Insertion<'a> {
    /// Reads `[CAPACITY capacity] [NOCREATE] ITEMS item [item ...]`.
    pub fn parse(args: Args<'a>) -> Result<Self, ReplyError> {
        let arity = || ReplyError::arity(&String::from_utf8_lossy(&args[0]));
        let (mut capacity, mut creates) = (USUAL_CAPACITY, true);
        let mut cursor = Cursor::at(args, 2);
        while !cursor.word("ITEMS") {
            if cursor.word("CAPACITY") {
                let number = number::decimal(cursor.next().ok_or_else(arity)?).ok_or(BAD_CAPACITY)?;
                if !(CREATED_CAPACITY_MIN..=CAPACITY_MAX).contains(&number) {
                    let text = format!("must be in the range [cf-bucket-size * 2, {CAPACITY_MAX}]");
                    return Err(ReplyError::with_prefix("Capacity", text));
                }
                capacity = number.unsigned_abs();
            } else if cursor.word("NOCREATE") {
                creates = false;
            } else {
                return Err(if cursor.remaining() > 0 { UNKNOWN } else { arity() });
            }
        }
        if cursor.remaining() == 0 {
            return Err(arity());
        }
        Ok(Self { capacity: creates.then_some(capacity), items: args.from(args.len() - cursor.remaining()) })
    }
}
