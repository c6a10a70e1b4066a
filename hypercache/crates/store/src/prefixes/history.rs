//! How a pattern's stored keys have grown.

use hypercache_data::keyspace::entry::UnixMillis;

/// The least time between two measurements at each scale: a fast leak shows in half a minute, a slow one in 90.
const STEPS_MS: [u64; 3] = [8_000, 120_000, 1_800_000];

/// The growth in three consecutive periods, the oldest first.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Trend {
    /// The length of all three.
    pub seconds: f64,
    /// Bytes of memory per second.
    pub memory: [f64; 3],
    /// Keys without a TTL per second.
    pub keys_without_ttl: [f64; 3],
}

/// The trend at each scale, the shortest first; none if the pattern is too new.
pub type Trends = [Option<Trend>; STEPS_MS.len()];

#[derive(Debug, Clone, Copy, Default)]
struct Point {
    /// 0 if there is none.
    at: UnixMillis,
    memory: f64,
    keys_without_ttl: f64,
}

/// The last four measurements at each scale, the oldest first.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct History([[Point; 4]; STEPS_MS.len()]);

impl History {
    pub(super) fn record(&mut self, at: UnixMillis, memory: f64, keys_without_ttl: f64) {
        for (points, step) in self.0.iter_mut().zip(STEPS_MS) {
            if at + step <= points[3].at {
                // The clock was set back.
                *points = Default::default();
            }
            if at >= points[3].at + step {
                points.rotate_left(1);
                points[3] = Point { at, memory, keys_without_ttl };
            }
        }
    }

    pub(super) fn trends(&self) -> Trends {
        self.0.map(|points| {
            let seconds = |from: usize, to: usize| (points[to].at - points[from].at) as f64 / 1e3;
            let slopes = |of: fn(&Point) -> f64| {
                [0, 1, 2].map(|at| (of(&points[at + 1]) - of(&points[at])) / seconds(at, at + 1))
            };
            (points[0].at > 0).then(|| Trend {
                seconds: seconds(0, 3),
                memory: slopes(|point| point.memory),
                keys_without_ttl: slopes(|point| point.keys_without_ttl),
            })
        })
    }
}
