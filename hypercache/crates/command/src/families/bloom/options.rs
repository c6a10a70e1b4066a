//! The options of commands on Bloom filters.

use hypercache_data::value::bloom::{Settings, USUAL_CAPACITY};
use hypercache_data::value::number;
use hypercache_resp::{Args, Cursor};

use crate::ReplyError;
use crate::args::integer_in;

/// The maximum capacity, as in RedisBloom.
const CAPACITY_MAX: u64 = 1 << 30;
const EXPANSION_MAX: u32 = 32_768;
/// Higher error rates are capped at this one, as in RedisBloom.
const RATE_CAP: f64 = 0.25;
/// The maximum number of arguments of `BF.RESERVE`.
const RESERVE_ARGUMENTS_MAX: usize = 7;

// These RedisBloom errors have no error code, so their first word takes its place.
const UNKNOWN: ReplyError = ReplyError::new("Unknown", "argument received");
const CANNOT_EXPAND: ReplyError = ReplyError::new("Nonscaling", "filters cannot expand");

/// Validates and caps an error rate.
fn rate_in_range(rate: f64) -> Option<f64> {
    (rate > 0.0 && rate < 1.0).then(|| rate.min(RATE_CAP))
}

/// The parameters of a new filter.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Reservation {
    /// The number of items that it is sized for.
    pub capacity: u64,
    /// The error rate and growth settings.
    pub settings: Settings,
}

impl Reservation {
    /// RedisBloom's defaults.
    pub const USUAL: Self = Self { capacity: USUAL_CAPACITY, settings: Settings::USUAL };

    /// An expansion of 0 disables scaling.
    fn expand(&mut self, expansion: u32) {
        if expansion == 0 {
            self.settings.scales = false;
        } else {
            self.settings.expansion = expansion;
        }
    }

    /// Reads `error_rate capacity [EXPANSION expansion] [NONSCALING]`.
    pub fn parse(args: Args<'_>) -> Result<Self, ReplyError> {
        if args.len() > RESERVE_ARGUMENTS_MAX {
            return Err(ReplyError::arity("bf.reserve"));
        }
        let mut reservation = Self::USUAL;
        let rate = number::float(&args[2]).ok_or(ReplyError::err("bad error rate"))?;
        reservation.settings.rate = rate_in_range(rate)
            .ok_or(ReplyError::err("error rate must be in the range (0.000000, 1.000000)"))?;
        number::decimal(&args[3]).ok_or(ReplyError::err("bad capacity"))?;
        reservation.capacity = integer_in(&args[3], 1..=CAPACITY_MAX)
            .ok_or_else(|| ReplyError::text(format!("capacity must be in the range [1, {CAPACITY_MAX}]")))?;
        let (mut cursor, mut expansion) = (Cursor::at(args, 4), None);
        while cursor.remaining() > 0 {
            if cursor.word("NONSCALING") {
                reservation.settings.scales = false;
            } else if cursor.word("EXPANSION") {
                let text = cursor.next().ok_or(ReplyError::err("no expansion"))?;
                expansion = Some(number::decimal(text).ok_or(ReplyError::err("bad expansion"))?);
            } else {
                return Err(UNKNOWN);
            }
        }
        if let Some(number) = expansion {
            if number != 0 && !reservation.settings.scales {
                return Err(CANNOT_EXPAND);
            }
            let expansion = u32::try_from(number).ok().filter(|expansion| *expansion <= EXPANSION_MAX);
            reservation.expand(expansion.ok_or_else(|| {
                ReplyError::text(format!("expansion must be in the range [0, {EXPANSION_MAX}]"))
            })?);
        }
        Ok(reservation)
    }
}

/// The parsed arguments of `BF.INSERT`.
#[derive(Debug, Clone, Copy)]
pub struct Insertion<'a> {
    /// The filter to create if the key does not exist. `None` with `NOCREATE`.
    pub reservation: Option<Reservation>,
    /// The items to add.
    pub items: Args<'a>,
}

impl<'a> Insertion<'a> {
    /// Parses the arguments after the key:
    /// `[CAPACITY n] [ERROR rate] [EXPANSION n] [NOCREATE] [NONSCALING] ITEMS item [item ...]`.
    pub fn parse(args: Args<'a>) -> Result<Self, ReplyError> {
        let arity = || ReplyError::arity("bf.insert");
        let (mut reservation, mut creates) = (Reservation::USUAL, true);
        let mut cursor = Cursor::at(args, 2);
        while !cursor.word("ITEMS") {
            if cursor.word("CAPACITY") {
                let capacity = integer_in(cursor.next().ok_or_else(arity)?, 1..=CAPACITY_MAX);
                reservation.capacity = capacity.ok_or(ReplyError::new("Bad", "capacity"))?;
            } else if cursor.word("ERROR") {
                let rate = number::float(cursor.next().ok_or_else(arity)?).and_then(rate_in_range);
                reservation.settings.rate = rate.ok_or(ReplyError::new("Bad", "error rate"))?;
            } else if cursor.word("EXPANSION") {
                let expansion = integer_in(cursor.next().ok_or_else(arity)?, ..=EXPANSION_MAX);
                reservation.expand(expansion.ok_or(ReplyError::new("Bad", "expansion"))?);
            } else if cursor.word("NOCREATE") {
                creates = false;
            } else if cursor.word("NONSCALING") {
                reservation.settings.scales = false;
            } else {
                return Err(if cursor.remaining() > 0 { UNKNOWN } else { arity() });
            }
        }
        if cursor.remaining() == 0 {
            return Err(arity());
        }
        let items = args.from(args.len() - cursor.remaining());
        Ok(Self { reservation: creates.then_some(reservation), items })
    }
}
