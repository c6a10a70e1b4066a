//! Generates values and TTLs.

use std::ops::Range;
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use hypercache_base::epoch::since_epoch;
use rand::rngs::SmallRng;
use rand::{Rng, RngExt, SeedableRng};
use rand_distr::{Distribution, Exp, LogNormal, Zipf};

/// The size limit of a Redis string.
pub const VALUE_BYTES_MAX: usize = 512 * 1024 * 1024;

/// 100 years.
pub const TTL_MAX: Duration = Duration::from_secs(100 * 365 * 86_400);

/// A distribution of value sizes, in bytes.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum ValueSize {
    Fixed(usize),
    Uniform {
        min: usize,
        max: usize,
    },
    LogNormal {
        median: usize,
        /// The standard deviation of the logarithm.
        sigma: f64,
        /// Larger samples are clamped to this.
        max: usize,
    },
    /// `min` is the most frequent size.
    Zipf {
        min: usize,
        max: usize,
        exponent: f64,
    },
}

impl ValueSize {
    pub const fn max(self) -> usize {
        match self {
            Self::Fixed(size) => size,
            Self::Uniform { max, .. } | Self::LogNormal { max, .. } | Self::Zipf { max, .. } => max,
        }
    }
}

impl FromStr for ValueSize {
    type Err = String;

    /// Parses `128`, `64..4KB`, `lognormal:1KB,1.0[,64KB]` or `zipf:16..64KB,1.1`.
    fn from_str(text: &str) -> Result<Self, String> {
        if let Some(rest) = text.strip_prefix("lognormal:") {
            return log_normal(rest).ok_or_else(|| {
                "lognormal takes a median, a sigma (0 to 4) and an optional maximum size, such as \
                     lognormal:1KB,1.0,64KB"
                    .to_owned()
            });
        }
        if let Some(rest) = text.strip_prefix("zipf:") {
            let read = || {
                let (sizes, exponent) = rest.split_once(',')?;
                let (min, max) = range(sizes)?;
                let exponent = exponent.parse().ok().filter(|exponent| (0.0..=10.0).contains(exponent))?;
                Some(Self::Zipf { min, max, exponent })
            };
            return read().ok_or_else(|| {
                "zipf takes a range of sizes and an exponent from 0 to 10, such as zipf:16..64KB,1.1"
                    .to_owned()
            });
        }
        if text.contains("..") {
            let (min, max) = range(text).ok_or_else(|| "expected a size range such as 64..4KB".to_owned())?;
            return Ok(Self::Uniform { min, max });
        }
        size(text).map(Self::Fixed).ok_or_else(|| {
            format!(
                "invalid value size `{text}`; use 128, 64..4KB, lognormal:1KB,1.0 or zipf:16..64KB,1.1 (at \
                 most 512MB)"
            )
        })
    }
}

fn log_normal(text: &str) -> Option<ValueSize> {
    let mut parts = text.split(',');
    let median = size(parts.next()?).filter(|median| *median > 0)?;
    let sigma = parts.next()?.parse().ok().filter(|sigma| (0.0..=4.0).contains(sigma))?;
    let max = match parts.next() {
        Some(max) => size(max).filter(|max| *max >= median)?,
        None => median.saturating_mul(100).min(VALUE_BYTES_MAX),
    };
    parts.next().is_none().then_some(ValueSize::LogNormal { median, sigma, max })
}

fn range(text: &str) -> Option<(usize, usize)> {
    let (min, max) = text.split_once("..")?;
    let (min, max) = (size(min)?, size(max)?);
    (min <= max).then_some((min, max))
}

/// Parses a size such as `128`, `4KB` or `1MB` (powers of 1024), up to [`VALUE_BYTES_MAX`].
fn size(text: &str) -> Option<usize> {
    let text = text.trim().to_ascii_uppercase();
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit = match &text[digits.len()..] {
        "" | "B" => 1,
        "K" | "KB" => 1024,
        "M" | "MB" => 1024 * 1024,
        _ => return None,
    };
    digits.parse::<usize>().ok()?.checked_mul(unit).filter(|size| *size <= VALUE_BYTES_MAX)
}

/// A distribution of TTLs.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Ttl {
    None,
    Fixed(Duration),
    Uniform(Duration, Duration),
    /// Exponential with this mean.
    Exponential(Duration),
    /// Until the wall clock reaches the next multiple of this period, so that keys expire together.
    Until(Duration),
}

impl Ttl {
    /// Samples a TTL of at least one millisecond.
    pub fn pick(self, rng: &mut impl Rng) -> Option<Duration> {
        let drawn = match self {
            Self::None => return None,
            Self::Fixed(ttl) => ttl,
            Self::Uniform(min, max) => min + (max - min).mul_f64(rng.random::<f64>()),
            Self::Until(period) => time_left(period, SystemTime::now()),
            Self::Exponential(mean) => {
                let one: f64 = Exp::new(1.0).expect("a rate of one is valid").sample(rng);
                // A sample above 30 times the mean has a probability of 10^-13.
                mean.mul_f64(one.min(30.0))
            }
        };
        Some(drawn.clamp(Duration::from_millis(1), TTL_MAX))
    }
}

impl FromStr for Ttl {
    type Err = String;

    /// Parses `none`, `60s`, `10s..60s`, `exp:30s` or `until:10s`.
    fn from_str(text: &str) -> Result<Self, String> {
        let duration = |text: &str| {
            humantime::parse_duration(text.trim()).ok().filter(|ttl| !ttl.is_zero() && *ttl <= TTL_MAX)
        };
        let parsed = if text == "none" {
            Some(Self::None)
        } else if let Some(mean) = text.strip_prefix("exp:") {
            duration(mean).map(Self::Exponential)
        } else if let Some(period) = text.strip_prefix("until:") {
            duration(period).map(Self::Until)
        } else if let Some((min, max)) = text.split_once("..") {
            duration(min)
                .zip(duration(max))
                .filter(|(min, max)| min <= max)
                .map(|(min, max)| Self::Uniform(min, max))
        } else {
            duration(text).map(Self::Fixed)
        };
        parsed.ok_or_else(|| format!("invalid TTL `{text}`; use none, 60s, 10s..60s, exp:30s or until:10s"))
    }
}

/// Time from `now` to the next whole multiple of `period` since the Unix epoch.
fn time_left(period: Duration, now: SystemTime) -> Duration {
    let since = since_epoch(now).as_nanos();
    let period = period.as_nanos();
    Duration::from_nanos(u64::try_from(period - since % period).unwrap_or(u64::MAX))
}

/// Generates values as slices of one pool, so a value costs only a copy. The pool is random text or a file.
#[derive(Debug, Clone)]
pub struct Values {
    pool: Arc<[u8]>,
    size: ValueSize,
    /// The positions of a file's values in the pool. Empty for random text.
    records: Arc<[Range<usize>]>,
}

impl Values {
    /// Extra bytes in the pool, so that even values of the largest size differ.
    const SLACK: usize = 64 * 1024;

    pub fn new(size: ValueSize, seed: u64) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        let alphabet = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
        let pool = (0..size.max() + Self::SLACK).map(|_| alphabet[(rng.next_u32() >> 26) as usize]).collect();
        Self { pool, size, records: Arc::default() }
    }

    /// Reads a file in which each value follows its length (4 bytes, little-endian).
    pub fn from_file(path: &Path) -> Result<Self, String> {
        std::fs::read(path)
            .map_err(|error| error.to_string())
            .and_then(Self::from_records)
            .map_err(|error| format!("cannot read values from {}: {error}", path.display()))
    }

    fn from_records(pool: Vec<u8>) -> Result<Self, String> {
        let (mut records, mut offset) = (Vec::new(), 0);
        while offset < pool.len() {
            let record = pool[offset..]
                .first_chunk::<4>()
                .map(|length| offset + 4..offset + 4 + u32::from_le_bytes(*length) as usize)
                .filter(|record| record.end <= pool.len())
                .ok_or_else(|| format!("the value at byte {offset} is incomplete"))?;
            offset = record.end;
            records.push(record);
        }
        let max = records.iter().map(Range::len).max().ok_or("the file is empty")?;
        Ok(Self { pool: pool.into(), size: ValueSize::Uniform { min: 0, max }, records: records.into() })
    }

    pub fn is_from_file(&self) -> bool {
        !self.records.is_empty()
    }

    /// A file's value by its index, which wraps around.
    fn record(&self, index: u64) -> &[u8] {
        &self.pool[self.records[(index % self.records.len() as u64) as usize].clone()]
    }

    pub const fn size(&self) -> ValueSize {
        self.size
    }

    /// The deterministic value of key `number` at `version`.
    pub fn of(&self, number: u64, version: u32) -> &[u8] {
        if self.is_from_file() {
            return self.record(number + u64::from(version));
        }
        let seed = number.wrapping_mul(0x9e37_79b9_7f4a_7c15)
            ^ u64::from(version).wrapping_mul(0xd6e8_feb8_6659_fd93);
        self.pick(&mut SmallRng::seed_from_u64(seed))
    }

    pub fn pick(&self, rng: &mut impl Rng) -> &[u8] {
        if self.is_from_file() {
            return self.record(rng.next_u64());
        }
        let size = self.pick_size(rng);
        let start = rng.random_range(0..=self.pool.len() - size);
        &self.pool[start..start + size]
    }

    fn pick_size(&self, rng: &mut impl Rng) -> usize {
        match self.size {
            ValueSize::Fixed(size) => size,
            ValueSize::Uniform { min, max } => rng.random_range(min..=max),
            ValueSize::LogNormal { median, sigma, max } => {
                let normal = LogNormal::new((median as f64).ln(), sigma).expect("the parser checks sigma");
                (normal.sample(rng) as usize).min(max)
            }
            ValueSize::Zipf { min, max, exponent } => {
                let sizes = (max - min + 1) as f64;
                let zipf = Zipf::new(sizes, exponent).expect("the parser checks range and exponent");
                (min + zipf.sample(rng) as usize - 1).min(max)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sizes(text: &str) -> Vec<usize> {
        let values = Values::new(text.parse().unwrap(), 3);
        let mut rng = SmallRng::seed_from_u64(5);
        let mut sizes: Vec<usize> = (0..20_000).map(|_| values.pick(&mut rng).len()).collect();
        sizes.sort_unstable();
        sizes
    }

    #[test]
    fn sizes_follow_their_distribution() {
        assert!(sizes("128").iter().all(|size| *size == 128));
        let uniform = sizes("100..300");
        assert_eq!((uniform[0], uniform[19_999]), (100, 300));
        assert!((195..=205).contains(&uniform[10_000]));
        let normal = sizes("lognormal:1KB,0.5,8KB");
        assert!((1000..=1050).contains(&normal[10_000]), "{}", normal[10_000]);
        // The 84th percentile of a log-normal is median × e^sigma.
        assert!((1630..=1750).contains(&normal[16_827]), "{}", normal[16_827]);
        let zipf = sizes("zipf:16..1KB,1.2");
        assert_eq!(zipf[0], 16);
        assert!(zipf[10_000] < 40 && zipf[19_999] > 500);
        assert!(sizes("0").iter().all(|size| *size == 0));
    }

    #[test]
    fn ttls_follow_their_distribution() {
        let mut rng = SmallRng::seed_from_u64(5);
        let mut draw = |text: &str| -> Vec<f64> {
            let ttl: Ttl = text.parse().unwrap();
            (0..20_000).filter_map(|_| ttl.pick(&mut rng)).map(|ttl| ttl.as_secs_f64()).collect()
        };
        assert!(draw("none").is_empty());
        assert!(draw("2s").iter().all(|ttl| *ttl == 2.0));
        assert!(draw("1s..3s").iter().all(|ttl| (1.0..=3.0).contains(ttl)));
        let mean = draw("exp:30s").iter().sum::<f64>() / 20_000.0;
        assert!((29.0..31.0).contains(&mean), "{mean}");
    }

    #[test]
    fn until_ttls_end_at_the_same_time() {
        let after = |seconds| SystemTime::UNIX_EPOCH + Duration::from_millis(seconds);
        let left = |seconds| time_left(Duration::from_secs(10), after(seconds)).as_millis();
        assert_eq!((left(1_000), left(9_999), left(10_000), left(25_500)), (9_000, 1, 10_000, 4_500));
        assert_eq!("until:10s".parse(), Ok(Ttl::Until(Duration::from_secs(10))));
    }

    #[test]
    fn values_are_determined_by_key_and_version() {
        let values = Values::new("32".parse().unwrap(), 3);
        assert_eq!(values.of(5, 1), values.clone().of(5, 1));
        assert_ne!(values.of(5, 1), values.of(5, 2));
        assert_ne!(values.of(5, 1), values.of(6, 1));
    }

    #[test]
    fn keys_take_the_values_of_a_file_in_order() {
        let values = Values::from_records(b"\x02\0\0\0ab\0\0\0\0\x03\0\0\0cde".to_vec()).unwrap();
        let found: Vec<&[u8]> = (0..4).map(|number| values.of(number, 0)).collect();
        assert_eq!(found, [&b"ab"[..], b"", b"cde", b"ab"]);
        assert_eq!(values.of(0, 2), b"cde");
        assert_eq!(values.size().max(), 3);
        assert!(found.contains(&values.pick(&mut SmallRng::seed_from_u64(5))));
    }

    #[test]
    fn an_empty_or_truncated_file_of_values_is_rejected() {
        for (file, expected) in
            [(&b""[..], "empty"), (b"\x02\0\0\0a", "at byte 0"), (b"\x01\0\0\0a\x01", "at byte 5")]
        {
            let error = Values::from_records(file.to_vec()).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn invalid_sizes_and_ttls_are_rejected() {
        for text in ["", "x", "5..2", "1GB", "600MB", "lognormal:1KB", "lognormal:1KB,9", "zipf:1..2", "-1"] {
            assert!(text.parse::<ValueSize>().is_err(), "{text}");
        }
        for text in ["", "60", "0s", "5s..2s", "exp:", "1000years"] {
            assert!(text.parse::<Ttl>().is_err(), "{text}");
        }
    }
}
