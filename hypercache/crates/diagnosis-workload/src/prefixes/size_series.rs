//! How a pattern's stored keys have grown.

use hypercache_data::keyspace::entry::UnixMillis;

/// The least time between two measurements at each scale: a fast leak shows in half a minute, a slow one in 90.
const STEPS_MS: [u64; 3] = [10_000, 120_000, 1_800_000];

/// The number of sizes that are followed.
pub const SIZES: usize = 4;

/// A size of a pattern, as an index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Size {
    /// Its memory without compression, which does not change when values are compressed or expanded.
    Memory,
    KeysWithoutTtl,
    Keys,
    /// The elements of its largest collection.
    Elements,
}

/// The growth in three consecutive periods.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Trend {
    /// The length of all three.
    pub seconds: f64,
    /// The growth of each `Size` per second, the oldest period first.
    pub slopes: [[f64; 3]; SIZES],
}

/// The trend at each scale, the shortest first; none if the pattern is too new.
pub type Trends = [Option<Trend>; STEPS_MS.len()];

/// When the present growth of each `Size` began, and the size then.
pub type Onsets = [(UnixMillis, f64); SIZES];

#[derive(Debug, Clone, Copy, Default)]
struct Point {
    /// 0 if there is none.
    at: UnixMillis,
    sizes: [f64; SIZES],
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct SizeSeries {
    /// The last four measurements at each scale, the oldest first.
    points: [[Point; 4]; STEPS_MS.len()],
    pub onsets: Onsets,
}

impl SizeSeries {
    pub(super) fn record(&mut self, at: UnixMillis, sizes: [f64; SIZES]) {
        let last = self.points[0][3];
        for (index, onset) in self.onsets.iter_mut().enumerate() {
            let (size, step) = (sizes[index], sizes[index] - last.sizes[index]);
            let ends_step = last.at > 0 && at >= last.at + STEPS_MS[0];
            if onset.0 == 0 || at < onset.0 || size <= onset.1 || ends_step && step <= 0.0 {
                *onset = (at, size);
            } else if ends_step && last.at > onset.0 {
                let earlier = (last.sizes[index] - onset.1) / (last.at - onset.0) as f64;
                if step / (at - last.at) as f64 > 5.0 * earlier {
                    *onset = (last.at, last.sizes[index]);
                }
            }
        }
        for (points, step) in self.points.iter_mut().zip(STEPS_MS) {
            if at + step <= points[3].at {
                // The clock was set back.
                *points = Default::default();
            }
            if at >= points[3].at + step {
                points.rotate_left(1);
                points[3] = Point { at, sizes };
            }
        }
    }

    pub(super) fn trends(&self) -> Trends {
        self.points.map(|points| {
            let seconds = |from: usize, to: usize| (points[to].at - points[from].at) as f64 / 1e3;
            let slopes = |size: usize| {
                [0, 1, 2]
                    .map(|at| (points[at + 1].sizes[size] - points[at].sizes[size]) / seconds(at, at + 1))
            };
            (points[0].at > 0).then(|| Trend { seconds: seconds(0, 3), slopes: std::array::from_fn(slopes) })
        })
    }
}
