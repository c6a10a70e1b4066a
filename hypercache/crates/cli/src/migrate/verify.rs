//! Compares a target that follows the source, while the source's keys may change.

use std::collections::BTreeMap;

use bytes::Bytes;
use hypercache_data::rdb::file::describe_key;

use crate::migrate::error::{Result, refuse};
use crate::migrate::libraries::Libraries;
use crate::migrate::read::SizedKey;
use crate::migrate::value::{Dumped, are_equal};
use crate::migrate::{Migration, POLL_BACKOFF, read};

/// How often something that differs is compared again.
const RECHECKS: u32 = 8;
/// A key really differs if it did not change during this many rechecks in a row. One is not proof: a lock, for example,
/// can come and go between two readings.
const STABLE_RECHECKS: u32 = 4;
const RECHECK_KEYS: usize = 256;
const LISTED_KEYS: usize = 20;

pub(super) struct Verified {
    pub keys: u64,
    /// The keys that changed too often to be compared.
    pub uncompared: Vec<String>,
}

/// The keys that have differed so far, by database, each with its stable rechecks in a row.
type Suspects = BTreeMap<u64, BTreeMap<Bytes, u32>>;

impl Migration<'_> {
    /// Fails if a key or a function library differs.
    pub(super) fn verify(&mut self) -> Result<Verified> {
        let mut suspects = Suspects::new();
        let keys = self.compare("comparing", &mut |_, database, differences| {
            for difference in differences {
                suspects.entry(database).or_default().insert(difference.key, 0);
            }
            Ok(())
        })?;
        let mut backoff = POLL_BACKOFF;
        for _ in 0..RECHECKS {
            for (database, keys) in &mut suspects {
                self.recheck(*database, keys)?;
            }
            suspects.retain(|_, keys| !keys.is_empty());
            if suspects.is_empty() {
                break;
            }
            std::thread::sleep(backoff.next_delay());
        }
        let (mut different, mut uncompared) = (Vec::new(), Vec::new());
        for (database, keys) in &suspects {
            for (key, stable) in keys {
                let list = if *stable >= STABLE_RECHECKS { &mut different } else { &mut uncompared };
                list.push(describe_key(*database as u32, key));
            }
        }
        if !different.is_empty() {
            // A failover would explain the differences.
            self.source.check_current()?;
            list_keys("differs", &different);
            return refuse(format!("{} keys differ; it is not safe to switch", different.len()));
        }
        self.verify_libraries()?;
        Ok(Verified { keys, uncompared })
    }

    /// Reads keys from the source, then from the target once it has caught up, then from the source again. Removes those
    /// for which the target matches a reading.
    fn recheck(&mut self, database: u64, suspects: &mut BTreeMap<Bytes, u32>) -> Result<()> {
        let (is_on_source, is_exact) = (self.select(database)?, self.source.has_exact_ttls);
        let precision = self.precision();
        let same = |left: &Option<Dumped>, right: &Option<Dumped>| {
            are_equal(left.as_ref(), right.as_ref(), precision)
        };
        let read_source = |migration: &mut Self, batch: &[SizedKey]| {
            if is_on_source {
                read::read(&mut migration.source.nodes[0], batch, is_exact)
            } else {
                Ok(batch.iter().map(|_| None).collect())
            }
        };
        let names =
            suspects.iter().filter(|(_, stable)| **stable < STABLE_RECHECKS).map(|(name, _)| name.clone());
        for names in names.collect::<Vec<_>>().chunks(RECHECK_KEYS) {
            for batch in read::batches(&read::measure(&mut self.source.nodes[0], names.to_vec())?) {
                let before = read_source(self, batch)?;
                self.catch_up()?;
                let found = read::read(&mut self.target, batch, is_exact)?;
                let after = read_source(self, batch)?;
                for (at, key) in batch.iter().enumerate() {
                    if same(&before[at], &found[at]) || same(&after[at], &found[at]) {
                        suspects.remove(&key.name);
                    } else if let Some(stable) = suspects.get_mut(&key.name) {
                        *stable = if same(&before[at], &after[at]) { *stable + 1 } else { 0 };
                    }
                }
            }
        }
        Ok(())
    }

    fn verify_libraries(&mut self) -> Result<()> {
        let mut backoff = POLL_BACKOFF;
        for _ in 0..RECHECKS {
            let expected = Libraries::of(&mut self.source.nodes[0])?;
            self.catch_up()?;
            let present = Libraries::of(&mut self.target)?;
            let is_contained = || expected.missing_from(&present).is_ok_and(|missing| missing.is_empty());
            if expected.matches(&present) || self.route.is_some() && is_contained() {
                return Ok(());
            }
            std::thread::sleep(backoff.next_delay());
        }
        refuse("the function libraries differ; it is not safe to switch")
    }
}

pub(super) fn list_keys(label: &str, keys: &[String]) {
    keys.iter().take(LISTED_KEYS).for_each(|key| eprintln!("{label}: {key}"));
}
