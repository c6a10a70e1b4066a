//! Finds the watched keys whose changes keep aborting transactions.

use std::net::IpAddr;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_data::keyspace::entry::UnixMillis;
use parking_lot::Mutex;

const KEYS_MAX: usize = 32;
const KEY_BYTES_MAX: usize = 512;
const PERIODS: usize = 6;
const PERIOD_MS: u64 = 5000;
const ABORTS_MIN: u64 = 50;

/// The recent transactions that watched one key.
#[derive(Debug, Clone)]
pub struct Conflict {
    pub key: Box<[u8]>,
    /// The client of the last aborted one.
    pub host: IpAddr,
    /// The number of the newest period.
    period: u64,
    /// The aborts and the commits of each period, the newest first.
    counts: [(u64, u64); PERIODS],
}

impl Conflict {
    /// The aborts and the commits of the last 30 seconds.
    pub fn totals(&self) -> (u64, u64) {
        self.counts.iter().fold((0, 0), |sum, (aborts, commits)| (sum.0 + aborts, sum.1 + commits))
    }

    fn advance(&mut self, now: UnixMillis) -> &mut Self {
        // Threads read the clock at slightly different times.
        if now / PERIOD_MS + 1 != self.period {
            let passed = (now / PERIOD_MS).abs_diff(self.period).min(PERIODS as u64) as usize;
            self.counts.rotate_right(passed);
            self.counts[..passed].fill((0, 0));
            self.period = now / PERIOD_MS;
        }
        self
    }

    fn is_lasting(&self) -> bool {
        let failing = self.counts.iter().filter(|(aborts, commits)| aborts > commits).count();
        failing >= PERIODS - 1 && self.totals().0 >= ABORTS_MIN
    }
}

/// The detector of one store. A key is followed from its first abort.
#[derive(Debug, Default)]
pub struct Conflicts {
    keys: Mutex<Vec<Conflict>>,
    /// From this time, no abort is recent, so commits need no lock.
    quiet_from: AtomicU64,
}

impl Conflicts {
    /// Notes that a change of this key has aborted a transaction.
    pub fn aborted(&self, key: &[u8], host: IpAddr, now: UnixMillis) {
        if key.len() > KEY_BYTES_MAX {
            return;
        }
        self.quiet_from.store(now + PERIODS as u64 * PERIOD_MS, Relaxed);
        let mut keys = self.keys.lock();
        let at = keys.iter().position(|it| *it.key == *key).unwrap_or_else(|| {
            if keys.len() == KEYS_MAX {
                let rarest = (0..KEYS_MAX).min_by_key(|at| keys[*at].advance(now).totals().0);
                keys.remove(rarest.unwrap_or(0));
            }
            keys.push(Conflict { key: key.into(), host, period: 0, counts: [(0, 0); PERIODS] });
            keys.len() - 1
        });
        keys[at].host = host;
        keys[at].advance(now).counts[0].0 += 1;
    }

    /// Notes that a transaction that watched this key has run.
    pub fn committed(&self, key: &[u8], now: UnixMillis) {
        if now < self.quiet_from.load(Relaxed)
            && let Some(conflict) = self.keys.lock().iter_mut().find(|it| *it.key == *key)
        {
            conflict.advance(now).counts[0].1 += 1;
        }
    }

    /// The keys that have aborted most of their transactions for about 25 seconds.
    pub fn lasting(&self, now: UnixMillis) -> Vec<Conflict> {
        let mut keys = self.keys.lock();
        keys.retain_mut(|it| it.advance(now).totals().0 > 0);
        keys.iter().filter(|it| it.is_lasting()).cloned().collect()
    }

    pub fn clear(&self) {
        self.keys.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_and_lasting_share_of_aborts_is_reported() {
        let (conflicts, host) = (Conflicts::default(), IpAddr::from([10, 0, 0, 1]));
        for step in 0..600 {
            let now = 100_000 + step * 100;
            for (key, aborts) in [("stock", step % 10 != 0), ("mild", step % 4 == 0), ("burst", step >= 500)]
            {
                if aborts {
                    conflicts.aborted(key.as_bytes(), host, now);
                } else {
                    conflicts.committed(key.as_bytes(), now);
                }
            }
            conflicts.aborted(format!("cart:{step}").as_bytes(), host, now);
        }
        let found = conflicts.lasting(159_999);
        assert_eq!(found.len(), 1, "{found:?}");
        assert_eq!((&*found[0].key, found[0].totals()), (&b"stock"[..], (270, 30)));
        assert!(conflicts.lasting(165_000).is_empty());
    }
}
