//! Parses single arguments, with Redis's errors.

use std::ops::RangeBounds;

use hypercache_data::value::number;
use hypercache_resp::cursor::BadArgument;

use crate::{ReplyError, error};

impl From<BadArgument> for ReplyError {
    #[inline]
    fn from(bad: BadArgument) -> Self {
        match bad {
            BadArgument::Syntax => error::SYNTAX,
            BadArgument::NotAnInteger => error::NOT_AN_INTEGER,
        }
    }
}

/// An argument as a 64-bit integer.
#[inline]
pub fn integer(argument: &[u8]) -> Result<i64, ReplyError> {
    number::decimal(argument).ok_or(error::NOT_AN_INTEGER)
}

/// An argument as an integer, if it is one and lies in `range`.
pub fn integer_in<T: TryFrom<i64> + Ord>(argument: &[u8], range: impl RangeBounds<T>) -> Option<T> {
    T::try_from(number::decimal(argument)?).ok().filter(|integer| range.contains(integer))
}

/// Resolves the inclusive range `start..=end` over `len` bytes or bits. Negative indexes count from the end,
/// and the range is clamped. Returns `None` if it is empty.
pub fn index_range(start: i64, end: i64, len: u64) -> Option<(u64, u64)> {
    if len == 0 || (start < 0 && end < 0 && start > end) {
        return None;
    }
    let from_start = |index: i64| {
        if index < 0 { len.saturating_sub(index.unsigned_abs()) } else { index.unsigned_abs() }
    };
    let (start, end) = (from_start(start), from_start(end).min(len - 1));
    (start <= end).then_some((start, end))
}

/// Resolves the inclusive range `start..=stop` as list and sorted set commands do. Negative indexes count
/// from the end, and indexes out of range are dropped. Returns `None` if the range is empty.
pub fn element_range(start: i64, stop: i64, len: usize) -> Option<std::ops::Range<usize>> {
    let distance = |index: i64| usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
    let start = if start < 0 { len.saturating_sub(distance(start)) } else { distance(start) };
    let end = if stop < 0 {
        (len + 1).saturating_sub(distance(stop))
    } else {
        distance(stop).saturating_add(1).min(len)
    };
    (start < end).then_some(start..end)
}

/// An argument as a finite or infinite floating-point number.
pub fn float(argument: &[u8]) -> Result<f64, ReplyError> {
    number::float(argument).ok_or(error::NOT_A_FLOAT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn element_ranges_are_clamped_as_in_redis() {
        for (start, stop, len, range) in [
            (0, -1, 5, Some(0..5)),
            (-3, -2, 5, Some(2..4)),
            (1, 100, 5, Some(1..5)),
            (-100, 1, 5, Some(0..2)),
            (-100, -50, 5, None),
            (0, -6, 5, None),
            (0, -5, 5, Some(0..1)),
            (3, 2, 5, None),
            (5, 9, 5, None),
            (0, -1, 0, None),
            (i64::MIN, i64::MAX, 5, Some(0..5)),
        ] {
            assert_eq!(element_range(start, stop, len), range, "{start} {stop} {len}");
        }
    }

    #[test]
    fn index_ranges_are_clamped_as_in_redis() {
        for (start, end, len, range) in [
            (0, -1, 5, Some((0, 4))),
            (-3, -2, 5, Some((2, 3))),
            (1, 100, 5, Some((1, 4))),
            (-100, 1, 5, Some((0, 1))),
            (-100, -50, 5, Some((0, 0))),
            (-50, -100, 5, None),
            (3, 2, 5, None),
            (5, 9, 5, None),
            (0, -1, 0, None),
            (i64::MIN, i64::MAX, 5, Some((0, 4))),
        ] {
            assert_eq!(index_range(start, end, len), range, "{start} {end} {len}");
        }
    }
}
