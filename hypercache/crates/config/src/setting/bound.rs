//! The ranges of numeric settings, and the units in which declarations state them.

use std::fmt;
use std::time::Duration;

use crate::units::{HumanDuration, Size};

/// The unit of a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    Count,
    Bytes,
    Nanoseconds,
}

/// The inclusive range of a numeric setting. If `zero` is set, 0 is also allowed and means "none".
#[derive(Debug, Clone, Copy)]
pub struct Bound {
    pub unit: Unit,
    zero: bool,
    pub least: u128,
    pub most: u128,
}

impl Bound {
    pub const fn or_zero(self) -> Self {
        Self { zero: true, ..self }
    }

    pub fn holds(&self, value: u128) -> bool {
        (self.zero && value == 0) || (self.least..=self.most).contains(&value)
    }

    /// The least value that `holds`.
    pub fn lowest(&self) -> u128 {
        if self.zero { 0 } else { self.least }
    }

    pub fn show(&self, value: u128) -> String {
        match self.unit {
            Unit::Count => value.to_string(),
            Unit::Bytes => Size(value as u64).to_string(),
            Unit::Nanoseconds => HumanDuration(Duration::from_nanos_u128(value)).to_string(),
        }
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let or_zero = if self.zero { "0 or " } else { "" };
        write!(f, "{or_zero}{} to {}", self.show(self.least), self.show(self.most))
    }
}

pub const fn count(least: u64, most: u64) -> Bound {
    Bound { unit: Unit::Count, zero: false, least: least as u128, most: most as u128 }
}

pub const fn bytes(least: u64, most: u64) -> Bound {
    Bound { unit: Unit::Bytes, ..count(least, most) }
}

pub const fn time(least: Duration, most: Duration) -> Bound {
    Bound { unit: Unit::Nanoseconds, zero: false, least: least.as_nanos(), most: most.as_nanos() }
}

/// The maximum of a Redis parameter of type `int`.
pub const INT_MAX: u64 = i32::MAX as u64;
/// The maximum of a Redis parameter of type `long long`.
pub const LONG_MAX: u64 = i64::MAX as u64;
pub const KB: u64 = 1 << 10;
pub const MB: u64 = 1 << 20;
pub const GB: u64 = 1 << 30;
pub const TB: u64 = 1 << 40;
pub const MICROSECOND: Duration = Duration::from_micros(1);
pub const MILLISECOND: Duration = Duration::from_millis(1);
pub const SECOND: Duration = Duration::from_secs(1);

pub const fn micros(count: u64) -> Duration {
    Duration::from_micros(count)
}

pub const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

pub const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

pub const fn minutes(count: u64) -> Duration {
    seconds(60 * count)
}

pub const fn hours(count: u64) -> Duration {
    minutes(60 * count)
}

pub const fn days(count: u64) -> Duration {
    hours(24 * count)
}
