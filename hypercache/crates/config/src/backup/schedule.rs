//! An interval or a cron expression. All times are Unix seconds.

use std::fmt;
use std::str::FromStr;

use chrono::{DateTime, Utc};
use croner::Cron;
use croner::parser::{CronParser, Year};

use crate::notice::in_quotes;
use crate::units::HumanDuration;

const EXPECTED: &str = "expected an interval such as 6h, or a cron expression in UTC such as \"30 3 * * *\"";
const INTERVAL_SECONDS_MAX: u64 = 366 * 86_400;
/// A Unix time in 2025. A cron expression must match some later time.
const PROBE_TIME: u64 = 1_750_000_000;

/// When backups are due.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{text}")]
pub struct Schedule {
    text: String,
    times: Times,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Times {
    /// An interval in seconds. Backups are due at its multiples, so that all nodes agree on the times.
    Interval(u64),
    Cron(Box<Cron>),
}

impl Schedule {
    /// The last scheduled time that is not after `time`.
    pub fn at_or_before(&self, time: u64) -> u64 {
        match &self.times {
            Times::Interval(seconds) => time - time % seconds,
            Times::Cron(cron) => {
                search(time, |date| cron.find_previous_occurrence(date, true).ok()).unwrap_or(0)
            }
        }
    }

    /// The first scheduled time after `time`.
    pub fn after(&self, time: u64) -> u64 {
        match &self.times {
            Times::Interval(seconds) => self.at_or_before(time).saturating_add(*seconds),
            Times::Cron(cron) => {
                search(time, |date| cron.find_next_occurrence(date, false).ok()).unwrap_or(u64::MAX)
            }
        }
    }
}

fn search(time: u64, find: impl Fn(&DateTime<Utc>) -> Option<DateTime<Utc>>) -> Option<u64> {
    find(&DateTime::from_timestamp(time.try_into().ok()?, 0)?)?.timestamp().try_into().ok()
}

impl FromStr for Schedule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = |reason: &dyn fmt::Display| format!("{} is not valid: {reason}", in_quotes(text));
        let times = if text.starts_with('@') || text.split_whitespace().count() >= 5 {
            let parser = CronParser::builder().year(Year::Disallowed).sloppy_ranges(true).build();
            let cron = parser.parse(text).map_err(|error| invalid(&format!("{EXPECTED} ({error})")))?;
            Times::Cron(Box::new(cron))
        } else {
            let HumanDuration(interval) = text.parse().map_err(|_| invalid(&EXPECTED))?;
            if interval.subsec_nanos() != 0 || !(1..=INTERVAL_SECONDS_MAX).contains(&interval.as_secs()) {
                return Err(invalid(&"an interval must be whole seconds, from 1s to 366d"));
            }
            Times::Interval(interval.as_secs())
        };
        let schedule = Self { text: text.to_owned(), times };
        if schedule.after(PROBE_TIME) == u64::MAX {
            return Err(invalid(&"it matches no date"));
        }
        Ok(schedule)
    }
}
