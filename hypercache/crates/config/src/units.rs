//! Human-readable sizes and durations.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::notice::in_quotes;
use crate::setting::bound;

/// A number of bytes, written `1GB`, `512MB`, `64KB` or in plain bytes.
///
/// `KB`, `MB`, `GB` and `TB` are powers of 1024, as in Redis; so are Kubernetes's `Ki` to `Ti`, and `KiB` to
/// `TiB`. A lone `K`, `M`, `G` or `T` is a power of 1000, as in both. Case does not matter. A fraction is
/// rounded down to bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Size(pub u64);

const SIZE_UNITS: [(&str, u64); 4] = [("TB", 1 << 40), ("GB", 1 << 30), ("MB", 1 << 20), ("KB", 1 << 10)];

/// Describes the size syntax in error messages.
pub const SIZE_EXPECTED: &str = "expected a size such as 1GB, 1.5GB, 512Mi or a number of bytes (KB, MB, GB, TB and \
                                 Ki, Mi, Gi, Ti are powers of 1024; K, M, G, T are powers of 1000)";

impl FromStr for Size {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("{} is not a valid size: {SIZE_EXPECTED}", in_quotes(text));
        let (number, unit) = Decimal::split(text.trim()).ok_or_else(wrong)?;
        let factor = size_factor(&unit.trim_start().to_ascii_uppercase()).ok_or_else(wrong)?;
        if factor == 1 && !number.is_whole() {
            return Err(wrong());
        }
        let bytes = number.times(factor.into()).and_then(|bytes| bytes.try_into().ok());
        bytes.map(Self).ok_or_else(|| format!("{} does not fit in 64 bits", in_quotes(text)))
    }
}

/// The bytes in a unit, given in upper case.
fn size_factor(unit: &str) -> Option<u64> {
    if matches!(unit, "" | "B") {
        return Some(1);
    }
    if let Some(exponent) = unit.strip_prefix('E') {
        return 10_u64.checked_pow(exponent.parse().ok()?);
    }
    let (power, suffix) = (1..)
        .zip(['K', 'M', 'G', 'T'])
        .find_map(|(power, prefix)| Some((power, unit.strip_prefix(prefix)?)))?;
    match suffix {
        "" => Some(1000_u64.pow(power)),
        "B" | "I" | "IB" => Some(1024_u64.pow(power)),
        _ => None,
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match SIZE_UNITS.iter().find(|(_, factor)| self.0 != 0 && self.0.is_multiple_of(*factor)) {
            Some((unit, factor)) => write!(f, "{}{unit}", self.0 / factor),
            None => write!(f, "{}", self.0),
        }
    }
}

/// A number of bytes, or a percentage of the data size limit, written `5%`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum SizeOrShare {
    /// Bytes; 0: no limit.
    #[display("{}", Size(*_0))]
    Size(u64),
    /// Percent, 1 to 100.
    #[display("{_0}%")]
    Share(u8),
}

impl FromStr for SizeOrShare {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let Some(digits) = text.trim().strip_suffix('%') else {
            return text.parse().map(|Size(bytes)| Self::Size(bytes));
        };
        let percent = digits.trim_end().parse().ok().filter(|percent| *percent <= 100);
        percent
            .map(|percent| if percent == 0 { Self::Size(0) } else { Self::Share(percent) })
            .ok_or_else(|| format!("{} is not a valid percentage: expected 0% to 100%", in_quotes(text)))
    }
}

/// A length of time, written `1h`, `300s`, `100ms` or in parts, `1h30m`; units are `d h m s ms us ns`.
///
/// A number without a unit is refused unless it is 0, because seconds and milliseconds are too easily
/// confused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct HumanDuration(pub Duration);

const DURATION_UNITS: [(&str, u64); 7] = [
    ("d", 86_400_000_000_000),
    ("h", 3_600_000_000_000),
    ("m", 60_000_000_000),
    ("s", 1_000_000_000),
    ("ms", 1_000_000),
    ("us", 1_000),
    ("ns", 1),
];

/// The longest duration: about 584 years, which any clock can add to the present time.
const NANOSECONDS_MAX: u128 = u64::MAX as u128;

/// Describes the duration syntax in error messages.
pub const DURATION_EXPECTED: &str =
    "expected a duration with its unit, such as 1h, 300s or 100ms (units: d h m s ms us ns)";

impl FromStr for HumanDuration {
    type Err = String;

    /// Units have any case. `M` is rejected, because it could mean minutes or months.
    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text, one_up_to_a_day, NANOSECONDS_MAX)
    }
}

impl HumanDuration {
    /// As `from_str`, but units are case-sensitive, and include weeks (`w`), months (`M`) and years (`y`).
    pub fn with_calendar_units(text: &str) -> Result<Self, String> {
        Self::parse(text, one, NANOSECONDS_MAX)
    }

    /// As `from_str`, but up to `Duration::MAX`, for a setting whose own range is checked later.
    pub(crate) fn of_setting(text: &str) -> Result<Self, String> {
        Self::parse(text, one_up_to_a_day, Duration::MAX.as_nanos())
    }

    fn parse(text: &str, length_of: fn(&str) -> Option<Duration>, most: u128) -> Result<Self, String> {
        let wrong = || format!("{} is not a valid duration: {DURATION_EXPECTED}", in_quotes(text));
        let mut rest = text.trim();
        if rest == "0" {
            return Ok(Self(Duration::ZERO));
        }
        if rest.is_empty() {
            return Err(wrong());
        }
        let mut nanoseconds = 0_u128;
        while !rest.is_empty() {
            let (number, after) = Decimal::split(rest).ok_or_else(wrong)?;
            let after = after.trim_start();
            let end = after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len());
            let (unit, after) = after.split_at(end);
            let factor = length_of(unit).ok_or_else(wrong)?.as_nanos();
            nanoseconds = number
                .times(factor)
                .and_then(|part| nanoseconds.checked_add(part))
                .filter(|sum| *sum <= most)
                .ok_or_else(|| format!("{} is longer than 584 years", in_quotes(text)))?;
            rest = after.trim_start();
        }
        Ok(Self(Duration::from_nanos_u128(nanoseconds)))
    }
}

impl fmt::Display for HumanDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nanoseconds = self.0.as_nanos();
        if nanoseconds == 0 {
            return f.write_str("0s");
        }
        let (unit, factor) = DURATION_UNITS
            .iter()
            .find(|(_, factor)| nanoseconds.is_multiple_of(u128::from(*factor)))
            .expect("every number of nanoseconds is a multiple of one");
        write!(f, "{}{unit}", nanoseconds / u128::from(*factor))
    }
}

/// The length of a unit. Only the unit is passed to `humantime`, because that crate rejects `.5s` and `0.001h`, and
/// panics on some sums.
fn one(unit: &str) -> Option<Duration> {
    humantime::parse_duration(&format!("1{unit}")).ok()
}

fn one_up_to_a_day(unit: &str) -> Option<Duration> {
    one(&unit.to_ascii_lowercase()).filter(|one| unit != "M" && *one <= bound::days(1))
}

/// A non-negative decimal number, held exactly as `digits / scale`.
#[derive(Clone, Copy)]
struct Decimal {
    digits: u128,
    scale: u128,
}

impl Decimal {
    /// The number at the start of `text`, and what follows it.
    fn split(text: &str) -> Option<(Self, &str)> {
        let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
        let (number, rest) = text.split_at(end);
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let digits = format!("{whole}{fraction}").parse().ok()?;
        let scale = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
        Some((Self { digits, scale }, rest))
    }

    fn is_whole(self) -> bool {
        self.digits.is_multiple_of(self.scale)
    }

    /// The product, rounded down; none on overflow. A nonzero number gives at least 1, because 0 means "no limit" in
    /// many settings.
    fn times(self, factor: u128) -> Option<u128> {
        let product = self.digits.checked_mul(factor)? / self.scale;
        Some(product.max(self.digits.min(1)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn sizes_have_the_meaning_of_redis_and_kubernetes() {
        for (text, bytes) in [
            ("0", 0),
            ("1000", 1000),
            ("7B", 7),
            ("64KB", 65_536),
            ("64kib", 65_536),
            ("512 MB", 512 << 20),
            ("1gb", 1 << 30),
            ("1GiB", 1 << 30),
            ("2TB", 2 << 40),
            ("1k", 1000),
            ("100m", 100_000_000),
            ("1G", 1_000_000_000),
            ("512Mi", 512 << 20),
            ("1.5GB", 3 << 29),
            ("0.5Gi", 1 << 29),
            ("1.1G", 1_100_000_000),
            ("0.1KB", 102),
            ("0.0001KB", 1),
            ("129e6", 129_000_000),
        ] {
            assert_eq!(text.parse(), Ok(Size(bytes)), "{text}");
        }
    }

    #[test]
    fn invalid_sizes_are_rejected() {
        for text in [
            "",
            "GB",
            "1.5",
            "1,5GB",
            "1.2.3GB",
            ".GB",
            "1E",
            "1X",
            "-1",
            "1GBB",
            "1 GB x",
            "99999999999999999999",
            "1IB",
        ] {
            assert!(text.parse::<Size>().is_err(), "{text}");
        }
        assert!("17179869184GB".parse::<Size>().unwrap_err().contains("64 bits"));
    }

    #[test]
    fn durations_have_units() {
        for (text, nanoseconds) in [
            ("0", 0),
            ("0s", 0),
            ("10ns", 10),
            ("5us", 5_000),
            ("100ms", 100_000_000),
            ("300s", 300_000_000_000),
            ("1h30m", 5_400_000_000_000),
            ("1h 30m", 5_400_000_000_000),
            ("1.5s", 1_500_000_000),
            (".5s", 500_000_000),
            ("0.001h", 3_600_000_000),
            ("1.5ns", 1),
            ("2MS", 2_000_000),
            ("2 MINS", 120_000_000_000),
            ("2msec", 2_000_000),
            ("1H", 3_600_000_000_000),
            ("5 minutes", 300_000_000_000),
            ("2 d", 172_800_000_000_000),
        ] {
            assert_eq!(text.parse(), Ok(HumanDuration(Duration::from_nanos(nanoseconds))), "{text}");
        }
    }

    #[test]
    fn invalid_durations_are_rejected() {
        for text in ["", "300", "s", "1,5s", "-1s", "1w", "1M", "1s,", "99999999999d", "999999d999999d"] {
            assert!(text.parse::<HumanDuration>().is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn sizes_and_durations_round_trip(number in any::<u64>(), text in ".{0,12}") {
            prop_assert_eq!(Size(number).to_string().parse(), Ok(Size(number)));
            let duration = HumanDuration(Duration::from_nanos(number));
            prop_assert_eq!(duration.to_string().parse(), Ok(duration));
            drop(text.parse::<Size>());
            drop(text.parse::<HumanDuration>());
        }
    }
}
