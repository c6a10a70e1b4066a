//! Evicts keys when a store or the node reaches its memory limit.
//!
//! Eviction samples a few entries per victim, remembers the best candidates (`keyspace::eviction::Pool`) and removes
//! the best one. Each step evicts one entry, from a shard whose lock is uncontended.

pub mod evictor;
mod overtime;
mod protection;
mod reporter;
mod settings;
mod tally;

use std::sync::OnceLock;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

pub use evictor::{Evictor, Freed};
use hypercache_config as config;
use hypercache_data::keyspace::eviction::{Order, Policy, Pool};
use hypercache_data::value::split_mix;
use parking_lot::{Mutex, MutexGuard};
pub use reporter::report;
pub use settings::Settings;
pub use tally::Tally;

use crate::Store;

/// This many threads can evict from one store concurrently.
const STRIPES: usize = 8;

/// A store's eviction state.
#[derive(Debug, Default)]
pub struct Evictions {
    /// Allocated on first use: most of the registry's slots never evict.
    stripes: [OnceLock<Box<Mutex<Stripe>>>; STRIPES],
}

/// One thread's eviction state.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct Stripe {
    policy: Option<Policy>,
    pool: Pool,
    tally: Tally,
    /// The evicted keys in all tallies that were taken.
    keys_reported: u64,
    /// The part of `keys_reported` that belongs to earlier stores in this slot.
    keys_before: u64,
    random_state: u64,
}

impl Stripe {
    fn random(&mut self) -> u64 {
        split_mix::next(&mut self.random_state)
    }
}

impl Evictions {
    /// Returns the counts since the previous call.
    pub fn take_tally(&self) -> Tally {
        let mut sum = Tally::default();
        for stripe in self.used_stripes() {
            let mut stripe = stripe.lock();
            stripe.keys_reported += stripe.tally.keys;
            sum.add(&std::mem::take(&mut stripe.tally));
        }
        sum
    }

    /// The keys evicted since the store was created.
    pub fn evicted_keys(&self) -> u64 {
        self.sum(|stripe| stripe.keys_reported + stripe.tally.keys - stripe.keys_before)
    }

    /// As `evicted_keys`, including earlier stores in this slot.
    pub fn evicted_keys_ever(&self) -> u64 {
        self.sum(|stripe| stripe.keys_reported + stripe.tally.keys)
    }

    fn used_stripes(&self) -> impl Iterator<Item = &Mutex<Stripe>> {
        self.stripes.iter().filter_map(|stripe| stripe.get().map(Box::as_ref))
    }

    fn sum(&self, count: impl Fn(&Stripe) -> u64) -> u64 {
        self.used_stripes().map(|stripe| count(&stripe.lock())).sum()
    }

    /// Resets the state for a new store in the slot. The caller may hold shard locks: evictors only try-lock shards, so
    /// this cannot deadlock.
    pub(super) fn begin(&self) {
        for stripe in self.used_stripes() {
            let mut stripe = stripe.lock();
            stripe.keys_reported += std::mem::take(&mut stripe.tally).keys;
            stripe.keys_before = stripe.keys_reported;
            stripe.policy = None;
            stripe.pool.clear();
        }
    }

    /// The calling thread's stripe. Threads share stripes if there are more than `STRIPES`.
    fn stripe(&self) -> MutexGuard<'_, Stripe> {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        thread_local! {
            static OWN: usize = NEXT.fetch_add(1, Relaxed) % STRIPES;
        }
        let number = OWN.with(|own| *own);
        let new = || Box::new(Mutex::new(Stripe { random_state: number as u64, ..Stripe::default() }));
        self.stripes[number].get_or_init(new).lock()
    }
}

impl Store {
    /// The policy for evicting single keys, or `None` if the store evicts nothing or only whole sessions.
    pub fn policy(&self) -> Option<Policy> {
        policy_of(self.eviction())
    }

    /// Enables or disables access frequency counting to match the policy. Locks one shard at a time.
    pub(super) fn count_usage(&self) {
        let counts = self.policy().is_some_and(|policy| policy.order == Order::Frequency);
        for shard in 0..self.keyspace().shards() {
            self.keyspace().lock(shard).count_usage(counts);
        }
    }

    /// Whether the store's settings allow eviction.
    pub fn evicts(&self) -> bool {
        self.eviction() != config::Eviction::None && !self.is_shadow() && !self.follows_alone.load(Relaxed)
    }

    /// Whether the store's policy can evict keys that have no TTL.
    pub fn evicts_any_key(&self) -> bool {
        self.evicts() && self.policy().is_none_or(|policy| !policy.expiring_only)
    }

    /// Whether the store currently has an evictable key.
    pub fn may_evict(&self) -> bool {
        if !self.evicts() {
            return false;
        }
        let expiring_only = self.policy().is_some_and(|policy| policy.expiring_only);
        let shards = 0..self.keyspace().shards();
        shards
            .map(|shard| self.keyspace().unprotected_of(shard))
            .any(|census| if expiring_only { census.expiring > 0 } else { census.keys > 0 })
    }
}

fn policy_of(rule: config::Eviction) -> Option<Policy> {
    use config::Eviction as Rule;
    let (order, expiring_only) = match rule {
        Rule::None | Rule::Session => return None,
        Rule::Lru => (Order::Recency, false),
        Rule::Lfu => (Order::Frequency, false),
        Rule::Random => (Order::Random, false),
        Rule::VolatileLru => (Order::Recency, true),
        Rule::VolatileLfu => (Order::Frequency, true),
        Rule::VolatileRandom => (Order::Random, true),
        Rule::VolatileTtl => (Order::Deadline, true),
    };
    Some(Policy { order, expiring_only })
}

#[cfg(test)]
mod tests;
