//! The settings of the statistics by pattern, which apply to all stores.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicU64, AtomicUsize};

use arc_swap::ArcSwap;
use hypercache_config::Role;
use hypercache_data::value::glob;

/// The settings, which can change at runtime.
#[derive(Debug)]
pub struct Settings {
    pinned: ArcSwap<Vec<Box<str>>>,
    roles: ArcSwap<Vec<(Box<str>, Role)>>,
    patterns_max: AtomicUsize,
    samples: AtomicU64,
    /// The accesses of all threads, which share one budget.
    pub accesses: AtomicU64,
    /// The executions of all threads, which share one budget.
    pub executions: AtomicU64,
    /// Changes with `pinned` and `patterns_max`; never 0.
    version: AtomicU64,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            pinned: ArcSwap::default(),
            roles: ArcSwap::default(),
            patterns_max: 64.into(),
            samples: Self::SAMPLES.into(),
            accesses: 0.into(),
            executions: 0.into(),
            version: 1.into(),
        }
    }
}

impl Settings {
    /// The default sampling budget, which gives a pattern with 1 % of the traffic an error under 5 %.
    pub const SAMPLES: u64 = 200_000;

    /// The operator's glob patterns. The first that matches a key replaces its discovered pattern.
    pub fn pinned(&self) -> Arc<Vec<Box<str>>> {
        self.pinned.load_full()
    }

    pub fn pin(&self, patterns: Vec<Box<str>>) {
        self.pinned.store(Arc::new(patterns));
        self.version.fetch_add(1, Release);
    }

    /// The operator's roles, each for the patterns that match a glob.
    pub fn roles(&self) -> Arc<Vec<(Box<str>, Role)>> {
        self.roles.load_full()
    }

    pub fn pin_roles(&self, roles: Vec<(Box<str>, Role)>) {
        self.roles.store(Arc::new(roles));
    }

    /// The first pinned role that fits a pattern.
    pub fn role_of(&self, pattern: &str) -> Option<Role> {
        let fits = |pinned: &str| pinned == pattern || glob::matches(pinned.as_bytes(), pattern.as_bytes());
        self.roles.load().iter().find(|(pinned, _)| fits(pinned)).map(|(_, role)| *role)
    }

    /// The most patterns that a store lists.
    pub fn patterns_max(&self) -> usize {
        self.patterns_max.load(Relaxed)
    }

    pub fn set_patterns_max(&self, patterns: usize) {
        self.patterns_max.store(patterns, Relaxed);
        self.version.fetch_add(1, Release);
    }

    /// The budget of each `Sampler`. 0 disables sampling and the census.
    #[inline]
    pub fn samples(&self) -> u64 {
        self.samples.load(Relaxed)
    }

    pub fn set_samples(&self, samples: u64) {
        self.samples.store(samples, Relaxed);
    }

    pub(super) fn version(&self) -> u64 {
        self.version.load(Acquire)
    }
}
