//! Schedules the start time of each pipeline.
//!
//! The times depend only on the start and the rate, never on earlier requests. Delays that a slow server causes are
//! therefore measured, which avoids coordinated omission.

use std::str::FromStr;
use std::time::{Duration, Instant};

use rand::Rng;
use rand_distr::{Distribution, Exp1};

/// In requests per second.
pub const RATE_MAX: u64 = 100_000_000;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Pace {
    /// Open loop at a fixed rate.
    PerSecond(u64),
    /// Open loop at a rate that changes linearly over the measured time.
    Ramp(u64, u64),
    /// Open loop with the recorded timing, sped up by this factor.
    Recorded(f64),
    /// Closed loop: each pipeline is sent when the previous one completes.
    Max,
}

impl FromStr for Pace {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "max" {
            return Ok(Self::Max);
        }
        let rate = |text: &str| text.parse().ok().filter(|rate| (1..=RATE_MAX).contains(rate));
        let pace = match text.split_once("..") {
            Some((from, to)) => rate(from).zip(rate(to)).map(|(from, to)| Self::Ramp(from, to)),
            None => rate(text).map(Self::PerSecond),
        };
        pace.ok_or_else(|| {
            format!(
                "invalid rate `{text}`; use requests per second from 1 to {RATE_MAX}, a ramp such as \
                 1000..50000, or max for a closed loop"
            )
        })
    }
}

impl Pace {
    /// The mean target rate per second. `None` for a closed loop or recorded timing.
    pub fn mean(self) -> Option<f64> {
        match self {
            Self::PerSecond(rate) => Some(rate as f64),
            Self::Ramp(from, to) => Some((from + to) as f64 / 2.0),
            Self::Recorded(_) | Self::Max => None,
        }
    }

    /// The target rate after a fraction `share` of the measured time. 0 where [`Self::mean`] is `None`.
    pub fn after(self, share: f64) -> u64 {
        match self {
            Self::PerSecond(rate) => rate,
            Self::Ramp(from, to) => {
                (from as f64 + (to as f64 - from as f64) * share.clamp(0.0, 1.0)).round() as u64
            }
            Self::Recorded(_) | Self::Max => 0,
        }
    }
}

/// A rate per second that holds at `from`, changes linearly, and then stays at `to`.
#[derive(Debug, Clone, Copy)]
pub struct Ramp {
    pub from: f64,
    pub to: f64,
    /// Seconds before the change starts.
    pub hold: f64,
    /// Seconds that the change takes.
    pub over: f64,
}

impl Ramp {
    /// Seconds from the start until `requests` are due.
    fn due(&self, requests: f64) -> f64 {
        let held = self.from * self.hold;
        if requests <= held {
            return requests / self.from;
        }
        let rest = requests - held;
        let changing = f64::midpoint(self.from, self.to) * self.over;
        if rest >= changing {
            return self.hold + self.over + (rest - changing) / self.to;
        }
        // The request count is the integral of the rate. This form of the quadratic formula also works for a slope of
        // 0.
        let slope = (self.to - self.from) / self.over;
        let root = (self.from * self.from + 2.0 * slope * rest).max(0.0).sqrt();
        self.hold + 2.0 * rest / (self.from + root)
    }
}

/// How intended times are spaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Arrivals {
    /// Evenly spaced requests.
    Constant,
    /// Exponentially distributed gaps, as from independent clients.
    Poisson,
}

/// The scheduled start times of one connection's pipelines.
#[derive(Debug)]
pub struct Schedule {
    start: Instant,
    arrivals: Arrivals,
    /// Nanoseconds between two pipelines, as a fraction to avoid drift.
    gap_numerator: u128,
    gap_denominator: u128,
    /// Nanoseconds from `start` to the first pipeline.
    offset: u128,
    /// Pipelines scheduled so far (constant arrivals).
    groups: u128,
    /// Nanoseconds from `start` to the last pipeline (Poisson arrivals).
    elapsed: f64,
    /// The ramp, and the number of requests that are due before this connection's next pipeline.
    ramp: Option<(Ramp, f64)>,
}

impl Schedule {
    /// The schedule of one of `connections`, which together send `rate` requests per second in pipelines of `group`.
    pub fn new(
        start: Instant,
        arrivals: Arrivals,
        rate: u64,
        group: usize,
        connection: usize,
        connections: usize,
    ) -> Self {
        let between_groups = 1_000_000_000 * group as u128;
        let rate = u128::from(rate);
        Self {
            start,
            arrivals,
            gap_numerator: between_groups * connections as u128,
            gap_denominator: rate,
            offset: between_groups * connection as u128 / rate,
            groups: 0,
            elapsed: 0.0,
            ramp: None,
        }
    }

    /// Like `new`, with a ramp instead of a fixed rate.
    pub fn ramping(
        start: Instant,
        arrivals: Arrivals,
        ramp: Ramp,
        group: usize,
        connection: usize,
        connections: usize,
    ) -> Self {
        // Gaps are measured in requests here. The ramp converts them to times.
        let schedule = Self::new(start, arrivals, 1, group, connection, connections);
        let first = match arrivals {
            Arrivals::Constant => (group * connection) as f64,
            Arrivals::Poisson => 0.0,
        };
        Self { ramp: Some((ramp, first)), ..schedule }
    }

    /// The next start time. It never precedes the previous one.
    pub fn next(&mut self, rng: &mut impl Rng) -> Instant {
        if let Some((ramp, requests)) = &mut self.ramp {
            let gap = self.gap_numerator as f64 / 1e9;
            let due = match self.arrivals {
                Arrivals::Constant => std::mem::replace(requests, *requests + gap),
                Arrivals::Poisson => {
                    let drawn: f64 = Exp1.sample(rng);
                    *requests += drawn * gap;
                    *requests
                }
            };
            return self.start + Duration::from_secs_f64(ramp.due(due));
        }
        let nanos = match self.arrivals {
            Arrivals::Constant => {
                let nanos = self.offset + self.groups * self.gap_numerator / self.gap_denominator;
                self.groups += 1;
                u64::try_from(nanos).unwrap_or(u64::MAX)
            }
            Arrivals::Poisson => {
                let gap: f64 = Exp1.sample(rng);
                let mean = self.gap_numerator as f64 / self.gap_denominator as f64;
                self.elapsed += gap * mean;
                self.elapsed as u64
            }
        };
        // Cap the offset at about a century, which no clock overflows on.
        self.start + Duration::from_nanos(nanos.min(3_000_000_000_000_000_000))
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::SmallRng;

    use super::*;

    #[test]
    fn constant_arrivals_do_not_drift() {
        let start = Instant::now();
        let mut rng = SmallRng::seed_from_u64(1);
        // Neither 3 nor 7 divides a second.
        let mut schedules: Vec<Schedule> =
            (0..3).map(|c| Schedule::new(start, Arrivals::Constant, 7, 1, c, 3)).collect();
        for group in 0..70_000_u64 {
            for (connection, schedule) in (0..3_u64).zip(&mut schedules) {
                let exact = u128::from(group * 3 + connection) * 1_000_000_000 / 7;
                let seen = schedule.next(&mut rng).duration_since(start).as_nanos();
                assert!(seen.abs_diff(exact) <= 1, "{seen} {exact}");
            }
        }
    }

    #[test]
    fn connections_together_send_evenly() {
        let start = Instant::now();
        let mut rng = SmallRng::seed_from_u64(1);
        let mut times = Vec::new();
        for connection in 0..4 {
            let mut schedule = Schedule::new(start, Arrivals::Constant, 1000, 2, connection, 4);
            times.extend((0..250).map(|_| schedule.next(&mut rng).duration_since(start)));
        }
        times.sort_unstable();
        assert_eq!(times[0], Duration::ZERO);
        assert!(times.windows(2).all(|pair| pair[1] - pair[0] == Duration::from_millis(2)));
    }

    #[test]
    fn poisson_arrivals_keep_the_rate_and_have_exponential_gaps() {
        let start = Instant::now();
        let mut rng = SmallRng::seed_from_u64(1);
        let mut schedule = Schedule::new(start, Arrivals::Poisson, 1000, 1, 0, 1);
        let times: Vec<Instant> = (0..100_000).map(|_| schedule.next(&mut rng)).collect();
        let seconds = times[99_999].duration_since(start).as_secs_f64();
        assert!((98.5..101.5).contains(&seconds), "{seconds}");
        let long = times.windows(2).filter(|pair| pair[1] - pair[0] > Duration::from_millis(1)).count();
        // e^-1 of the gaps exceed the mean.
        assert!((36_000..37_600).contains(&long), "{long}");
    }

    #[test]
    fn a_ramp_distributes_requests_by_its_rate() {
        let start = Instant::now();
        let mut rng = SmallRng::seed_from_u64(1);
        for (from, to) in [(100.0, 1900.0), (1900.0, 100.0), (1000.0, 1000.0)] {
            let ramp = Ramp { from, to, hold: 1.0, over: 10.0 };
            for arrivals in [Arrivals::Constant, Arrivals::Poisson] {
                let mut times: Vec<f64> = Vec::new();
                for connection in 0..4 {
                    let mut schedule = Schedule::ramping(start, arrivals, ramp, 2, connection, 4);
                    let next = || schedule.next(&mut rng).duration_since(start).as_secs_f64();
                    times.extend(std::iter::repeat_with(next).take_while(|time| *time < 12.0));
                }
                // Expected requests in the hold, in each half of the slope, and afterwards. A pipeline has two.
                let halfway = (from + to) / 2.0;
                let expected = [from, 2.5 * (from + halfway), 2.5 * (halfway + to), to];
                for ((begin, end), requests) in
                    [(0.0, 1.0), (1.0, 6.0), (6.0, 11.0), (11.0, 12.0)].into_iter().zip(expected)
                {
                    let groups = times.iter().filter(|time| (begin..end).contains(*time)).count() as f64;
                    let spread =
                        if arrivals == Arrivals::Constant { 2.0 } else { 5.0 * (requests / 2.0).sqrt() };
                    assert!(
                        (groups - requests / 2.0).abs() <= spread,
                        "{from} {to} {begin}: {groups} {requests}"
                    );
                }
            }
        }
        let pace: Pace = "100..1900".parse().unwrap();
        assert_eq!((pace.mean(), pace.after(0.5), pace.after(2.0)), (Some(1000.0), 1000, 1900));
    }

    #[test]
    fn paces_parse() {
        assert_eq!("max".parse(), Ok(Pace::Max));
        assert_eq!("20000".parse(), Ok(Pace::PerSecond(20_000)));
        assert_eq!("5..9".parse(), Ok(Pace::Ramp(5, 9)));
        assert!("5..".parse::<Pace>().is_err() && "0..9".parse::<Pace>().is_err());
        assert!("0".parse::<Pace>().is_err() && "fast".parse::<Pace>().unwrap_err().contains("max"));
    }
}
