//! Compares what Redis will need with `maxmemory` and the container's limit, and selects the keys that fit.

use std::collections::BTreeMap;
use std::fmt;

use hypercache_base::memory_policy::fit;
use hypercache_base::memory_policy::fit::Demand;
use hypercache_config::environment::GO_BACK_VARIABLE;
use hypercache_config::units::Size;
use hypercache_config::{Config, Eviction, LimitSource};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::seen::Seen;
use hypercache_data::rdb::Format;
use hypercache_data::value::view::ValueRef;
use hypercache_store::clock::unix_millis;
use thiserror::Error;

use crate::offline::first_import::receipt;
use crate::offline::import_export::go_back::estimate::Estimator;
use crate::offline::import_export::stopped::StoppedNode;

/// The `used_memory` of an empty server with some clients.
const EMPTY_BYTES: u64 = 3 << 19;
/// The resident size of an empty server.
const PROCESS_BYTES: u64 = 16 << 20;
/// The resident bytes for 100 bytes of data. They include fragmentation, and some pages that are copied during a save.
const RESIDENT_PERCENT: u64 = 125;
/// The percentage of the available memory that a selection fills. The remainder is for writes, and for hash tables that
/// grow during the load.
const SELECTED_PERCENT: u64 = 90;
/// Idle times are rounded down to this many significant bits, which bounds the memory of the selection.
const AGE_BITS: u32 = 12;

/// The limits that Redis will need.
#[derive(Debug, Clone, Copy)]
pub struct Need {
    data_bytes: u64,
    /// The length of the longest string. Redis holds a compressed string twice while loading the string.
    longest_string: u64,
}

impl Need {
    fn used_bytes(self) -> u64 {
        EMPTY_BYTES + self.data_bytes
    }

    fn resident_bytes(self) -> u64 {
        PROCESS_BYTES + self.longest_string + (self.data_bytes * RESIDENT_PERCENT).div_ceil(100)
    }
}

impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [used, resident] =
            [self.used_bytes(), self.resident_bytes()].map(|it| Size(it.next_multiple_of(1 << 20)));
        write!(f, "{used} of maxmemory and a memory limit of {resident}")
    }
}

/// Redis would run out of memory.
#[derive(Debug, Error)]
#[error("{0}. To skip this check, add ignore-memory to {GO_BACK_VARIABLE}. Nothing was changed")]
pub struct TooLarge(String);

/// The limits of Redis. 0 means none.
struct Limits {
    max_memory: u64,
    process: u64,
    /// The process's limit and its origin, for a message.
    process_text: String,
}

impl Limits {
    fn of(config: &Config) -> Self {
        let (max_memory, limit) = (config.cache.max_memory, config.node.memory_limit.resolve());
        // A container that only shares the service's volume lacks the service's memory limit, so use the recorded
        // limit.
        match receipt::last_container_limit(&config.node.data_dir)
            .filter(|_| limit.source == LimitSource::Machine)
        {
            Some(process) => {
                let process_text =
                    format!("{} (the cgroup limit when the server last started)", Size(process));
                Self { max_memory, process, process_text }
            }
            None => Self { max_memory, process: limit.bytes, process_text: limit.to_string() },
        }
    }

    /// The limits that are too low, as a clause.
    fn exceeded(&self, need: Need) -> Option<String> {
        let limits = [
            (need.used_bytes(), self.max_memory, format!("maxmemory is {}", Size(self.max_memory))),
            (need.resident_bytes(), self.process, format!("the memory limit is {}", self.process_text)),
        ];
        let exceeded =
            limits.into_iter().filter(|(bytes, limit, _)| fit::check(Demand::Exact(*bytes), *limit).is_err());
        exceeded.map(|(.., clause)| clause).reduce(|one, other| format!("{one} and {other}"))
    }

    /// The maximum number of bytes that the selected keys may take.
    fn room(&self, longest_string: u64) -> u64 {
        let or_unlimited = |bytes: u64| if bytes == 0 { u64::MAX } else { bytes };
        let for_data = or_unlimited(self.process).saturating_sub(PROCESS_BYTES + longest_string);
        let room =
            or_unlimited(self.max_memory).saturating_sub(EMPTY_BYTES).min(for_data / RESIDENT_PERCENT * 100);
        room / 100 * SELECTED_PERCENT
    }
}

/// Sizes keys, and ranks them by their last use.
struct Gauge {
    estimator: Estimator,
    policy: Eviction,
    now: UnixMillis,
}

impl Gauge {
    fn bytes(&self, seen: Seen<'_>, value: ValueRef<'_>) -> u64 {
        self.estimator.key(seen.key(), value, seen.deadline().is_some())
    }

    /// The rounded idle time of a key, or none if the key is protected or Redis would never evict it.
    fn age(&self, seen: Seen<'_>) -> Option<u64> {
        use Eviction::{Lfu, Lru, Random, Session, VolatileLfu, VolatileLru, VolatileRandom, VolatileTtl};
        let is_evictable = match self.policy {
            Eviction::None => false,
            Lru | Lfu | Random | Session => true,
            VolatileLru | VolatileLfu | VolatileRandom | VolatileTtl => seen.deadline().is_some(),
        };
        let idle = u64::from(seen.idle_ticks(self.now));
        let dropped_bits = (u64::BITS - idle.leading_zeros()).saturating_sub(AGE_BITS);
        (is_evictable && !seen.is_protected()).then_some(idle >> dropped_bits << dropped_bits)
    }
}

/// A warning if Redis could not load this much data within the limits that `config` and the container give it.
pub fn excess(config: &Config, data_bytes: u64) -> Option<String> {
    let need = Need { data_bytes, longest_string: 0 };
    let exceeded = Limits::of(config).exceeded(need)?;
    Some(format!(
        "to load the RDB file, Redis needs about {need}, but {exceeded}; raise that, or go back with {GO_BACK_VARIABLE}"
    ))
}

fn string_length(value: ValueRef<'_>) -> u64 {
    value.as_str().map_or(0, |string| string.len() as u64)
}

/// Decides which keys are written: all keys that Redis would not evict, and the most recently used evictable keys.
pub struct Selection {
    gauge: Gauge,
    /// A larger evictable key is left out, so that it does not displace other keys.
    key_bytes_max: u64,
    /// The age at which the available memory runs out.
    last_age: u64,
    /// The bytes left for keys of `last_age`.
    spare_bytes: u64,
    /// What Redis will need for the accepted keys.
    pub need: Need,
    /// The number of rejected keys.
    pub evicted: u64,
}

impl Selection {
    /// Call it once for each key.
    pub fn accepts(&mut self, seen: Seen<'_>, value: ValueRef<'_>) -> bool {
        let bytes = self.gauge.bytes(seen, value);
        let is_accepted = match self.gauge.age(seen) {
            None => true,
            Some(_) if bytes > self.key_bytes_max => false,
            Some(age) if age == self.last_age && bytes <= self.spare_bytes => {
                self.spare_bytes -= bytes;
                true
            }
            Some(age) => age < self.last_age,
        };
        if is_accepted {
            self.need.data_bytes += bytes;
            self.need.longest_string = self.need.longest_string.max(string_length(value));
        }
        self.evicted += u64::from(!is_accepted);
        is_accepted
    }
}

/// What Redis will need for all of a node's keys.
pub struct Room {
    gauge: Gauge,
    limits: Limits,
    pub need: Need,
    /// What Redis will need for the keys that it would never evict.
    permanent: Need,
    /// The bytes of the evictable keys that may fit, by age.
    by_age: BTreeMap<u64, u64>,
    /// The longest string among the keys that may be selected.
    longest_string: u64,
    key_bytes_max: u64,
}

impl Room {
    pub fn measure(node: &StoppedNode, config: &Config, format: Format) -> Self {
        let policy = config.stores.first().map_or(Eviction::None, |store| store.eviction);
        let gauge =
            Gauge { estimator: Estimator::new(format, &config.cache.parameters), policy, now: unix_millis() };
        let (limits, need) = (Limits::of(config), Need { data_bytes: 0, longest_string: 0 });
        // A larger key would leave too little room for the others.
        let key_bytes_max = limits.room(0) / 2;
        let mut room = Self {
            gauge,
            limits,
            need,
            permanent: need,
            by_age: BTreeMap::new(),
            longest_string: 0,
            key_bytes_max,
        };
        for store in node.registry.all().filter(|store| store.index() < config.cache.databases) {
            store.keyspace().scan(0, usize::MAX, |seen| {
                if !seen.expired(room.gauge.now) {
                    // The export reports a damaged value.
                    seen.with_value(|value| room.add(seen, value)).ok();
                }
            });
        }
        room
    }

    fn add(&mut self, seen: Seen<'_>, value: ValueRef<'_>) {
        let (bytes, length) = (self.gauge.bytes(seen, value), string_length(value));
        let add_to = |need: &mut Need| {
            *need =
                Need { data_bytes: need.data_bytes + bytes, longest_string: need.longest_string.max(length) };
        };
        add_to(&mut self.need);
        match self.gauge.age(seen) {
            None => add_to(&mut self.permanent),
            Some(_) if bytes > self.key_bytes_max => return,
            Some(age) => *self.by_age.entry(age).or_default() += bytes,
        }
        self.longest_string = self.longest_string.max(length);
    }

    /// Returns none if all keys fit. Otherwise returns a selection, if `may_evict` and the eviction policy allow one.
    pub fn check(self, may_evict: bool) -> Result<Option<Selection>, TooLarge> {
        let Some(exceeded) = self.limits.exceeded(self.need) else { return Ok(None) };
        let policy = self.gauge.policy.redis_name();
        let offer = if self.gauge.policy == Eviction::None {
            format!("; with maxmemory-policy {policy}, no key may be left out")
        } else if self.limits.exceeded(self.permanent).is_some() {
            format!(
                "; the keys that maxmemory-policy {policy} never evicts already need about {}",
                self.permanent
            )
        } else if may_evict {
            return Ok(Some(self.select()));
        } else {
            format!(
                ", or add recent-keys to {GO_BACK_VARIABLE} to write only the most recently used keys that fit"
            )
        };
        let shortfall = fit::shortfall("Redis", &format!("about {}", self.need), &exceeded);
        Err(TooLarge(format!("{shortfall}. Redis does not compress values. Raise that limit{offer}")))
    }

    fn select(self) -> Selection {
        let mut spare_bytes = self.limits.room(self.longest_string).saturating_sub(self.permanent.data_bytes);
        let mut last_age = u64::MAX;
        for (age, bytes) in self.by_age {
            if bytes > spare_bytes {
                last_age = age;
                break;
            }
            spare_bytes -= bytes;
        }
        let need = Need { data_bytes: 0, longest_string: 0 };
        Selection {
            gauge: self.gauge,
            key_bytes_max: self.key_bytes_max,
            last_age,
            spare_bytes,
            need,
            evicted: 0,
        }
    }
}
