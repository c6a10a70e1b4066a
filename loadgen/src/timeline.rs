//! Samples a phase's throughput, errors and latency over time.

use std::time::{Duration, Instant};

use serde::Serialize;

use crate::tally::{Recent, Stats};

/// Beyond this many points, adjacent pairs are merged.
const POINTS_MAX: usize = 1200;

/// The statistics of one interval. They include warm-up requests.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Point {
    /// Seconds from the start of the phase to the end of the interval.
    pub at_seconds: f64,
    /// The length of the interval.
    pub seconds: f64,
    /// The target rate per second. 0 for a closed loop or recorded timing.
    pub asked: u64,
    pub requests: u64,
    /// Unexpected errors.
    pub errors: u64,
    /// A merged point has the worst value of each latency field.
    pub p50_us: f64,
    pub p99_us: f64,
    pub max_us: f64,
}

impl Point {
    /// Requests per second.
    pub fn rate(&self) -> f64 {
        if self.seconds > 0.0 { self.requests as f64 / self.seconds } else { 0.0 }
    }

    const fn merged(self, next: Self) -> Self {
        Self {
            at_seconds: next.at_seconds,
            seconds: self.seconds + next.seconds,
            asked: u64::midpoint(self.asked, next.asked),
            requests: self.requests + next.requests,
            errors: self.errors + next.errors,
            p50_us: self.p50_us.max(next.p50_us),
            p99_us: self.p99_us.max(next.p99_us),
            max_us: self.max_us.max(next.max_us),
        }
    }
}

#[derive(Debug)]
pub struct Timeline {
    points: Vec<Point>,
    /// The number of samples per point.
    samples_per_point: u32,
    /// The number of samples in the last point.
    in_last: u32,
    recent: Recent,
    started: Instant,
    since: Instant,
}

impl Timeline {
    pub fn new(started: Instant) -> Self {
        let recent = Recent::default();
        Self { points: Vec::new(), samples_per_point: 1, in_last: 1, recent, started, since: started }
    }

    /// Takes a sample and returns it. `asked` maps elapsed seconds to the target rate.
    pub fn read(&mut self, stats: &Stats, asked: impl Fn(f64) -> u64) -> Point {
        let now = Instant::now();
        stats.take_recent(&mut self.recent);
        let micros = |time: Duration| time.as_secs_f64() * 1e6;
        let latency = &self.recent.latency;
        let at_seconds = now.saturating_duration_since(self.started).as_secs_f64();
        let seconds = now.saturating_duration_since(self.since).as_secs_f64();
        let point = Point {
            at_seconds,
            seconds,
            asked: asked(at_seconds - seconds / 2.0),
            requests: latency.count(),
            errors: self.recent.errors,
            p50_us: micros(latency.quantile(0.5)),
            p99_us: micros(latency.quantile(0.99)),
            max_us: micros(latency.max()),
        };
        self.since = now;
        self.add(point);
        point
    }

    fn add(&mut self, point: Point) {
        match self.points.last_mut() {
            Some(last) if self.in_last < self.samples_per_point => {
                *last = last.merged(point);
                self.in_last += 1;
            }
            _ => {
                self.points.push(point);
                self.in_last = 1;
            }
        }
        if downsample(&mut self.points) {
            self.samples_per_point = self.samples_per_point.saturating_mul(2);
        }
    }

    /// Returns the points after the warm-up, oldest first.
    pub fn into_points(mut self) -> Vec<Point> {
        self.points.retain(|point| point.at_seconds > 0.0);
        // The last interval may be too short for a meaningful rate.
        if let [.., before, last] = self.points.as_mut_slice()
            && last.seconds < before.seconds / 2.0
        {
            *before = before.merged(*last);
            self.points.pop();
        }
        self.points
    }
}

/// Merges adjacent pairs if there are too many points. Returns whether it did.
pub fn downsample(points: &mut Vec<Point>) -> bool {
    let many = points.len() > POINTS_MAX;
    if many {
        *points = points.chunks(2).filter_map(|pair| pair.iter().copied().reduce(Point::merged)).collect();
    }
    many
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_run_has_bounded_points_and_loses_no_requests() {
        let mut timeline = Timeline::new(Instant::now());
        for number in 1..=10_000_u32 {
            let (at_seconds, p99_us) = (f64::from(number) / 2.0, f64::from(number % 100));
            let (seconds, requests) = (0.5, 10);
            timeline.add(Point {
                at_seconds,
                seconds,
                asked: 20,
                requests,
                errors: 1,
                p50_us: 1.0,
                p99_us,
                max_us: 5.0,
            });
        }
        let points = timeline.into_points();
        assert!((600..=POINTS_MAX).contains(&points.len()), "{}", points.len());
        assert_eq!(points.iter().map(|point| point.requests).sum::<u64>(), 100_000);
        assert!(points.windows(2).all(|pair| pair[0].at_seconds < pair[1].at_seconds));
        assert!(points.iter().all(|point| (point.rate() - 20.0).abs() < 1e-9 && point.asked == 20));
        assert!((points.last().unwrap().at_seconds - 5000.0).abs() < 1e-9);
    }
}
