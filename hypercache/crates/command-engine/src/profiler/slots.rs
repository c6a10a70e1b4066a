//! Execution time and traffic by hash slot, for `CLUSTER SLOT-STATS`. The node that executes a command counts it.

use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_command::Call;
use hypercache_config::STORES_MAX;
use hypercache_data::keyspace::slot::SLOTS;
use hypercache_resp::Args;
use hypercache_store::Store;
use parking_lot::Mutex;

use crate::profiler::Measured;

/// The value of `cluster-slot-stats-enabled`: which optional metrics are reported.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Metrics {
    /// `cpu-usec`.
    pub cpu: bool,
    /// `network-bytes-in` and `network-bytes-out`.
    pub net: bool,
    /// `memory-bytes`.
    pub memory: bool,
}

impl Metrics {
    /// Parses `yes`, `no`, or a space-separated list of `cpu`, `net` and `mem`.
    pub fn parse(value: impl AsRef<[u8]>) -> Result<Self, &'static str> {
        let mut metrics = Self::default();
        for word in value.as_ref().to_ascii_lowercase().split(|byte| *byte == b' ') {
            match word {
                b"no" => {}
                b"yes" => metrics = Self { cpu: true, net: true, memory: true },
                b"cpu" => metrics.cpu = true,
                b"net" => metrics.net = true,
                b"mem" => metrics.memory = true,
                _ => return Err("argument(s) must be one of the following: no, yes, cpu, net, mem"),
            }
        }
        Ok(metrics)
    }
}

impl fmt::Display for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = [(self.cpu, "cpu"), (self.net, "net"), (self.memory, "mem")];
        let words: Vec<_> = all.iter().filter(|(is_on, _)| *is_on).map(|(_, word)| *word).collect();
        match words.len() {
            0 => f.write_str("no"),
            count if count == all.len() => f.write_str("yes"),
            _ => f.write_str(&words.join(" ")),
        }
    }
}

/// What the commands on one slot have used.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Usage {
    /// Execution time.
    pub execution_ns: u64,
    /// The size of the requests in RESP.
    pub bytes_in: u64,
    /// The size of the successful replies.
    pub bytes_out: u64,
}

/// The counters of one store.
#[derive(Debug)]
struct Counters {
    /// The store's `shared_as`. Its index may be reused after it is dropped.
    owner: AtomicU64,
    /// By slot, the fields of `Usage`.
    slots: Box<[[AtomicU64; 3]]>,
}

impl Counters {
    fn reset(&self) {
        self.slots.iter().flatten().for_each(|counter| counter.store(0, Relaxed));
    }
}

/// The counters of all stores. Those of a store take 384 KiB, from its first counted command on.
#[derive(Debug)]
pub struct SlotUsage {
    pub(super) metrics: Mutex<Metrics>,
    stores: Box<[OnceLock<Counters>]>,
}

impl Default for SlotUsage {
    fn default() -> Self {
        Self { metrics: Mutex::default(), stores: (0..STORES_MAX).map(|_| OnceLock::new()).collect() }
    }
}

impl SlotUsage {
    /// The enabled metrics.
    pub fn metrics(&self) -> Metrics {
        *self.metrics.lock()
    }

    /// The usage of a slot since the last reset.
    pub fn of(&self, store: &Store, slot: u16) -> Usage {
        let counters = self.stores.get(store.index()).and_then(OnceLock::get);
        let Some(counters) = counters.filter(|it| it.owner.load(Relaxed) == store.shared_as()) else {
            return Usage::default();
        };
        let [execution_ns, bytes_in, bytes_out] =
            counters.slots[usize::from(slot)].each_ref().map(|counter| counter.load(Relaxed));
        Usage { execution_ns, bytes_in, bytes_out }
    }

    /// Sets all counters to zero.
    pub fn reset(&self) {
        self.stores.iter().filter_map(OnceLock::get).for_each(Counters::reset);
    }

    /// Counts a command. Its keys may be in different slots, so each gets an equal share, and the first the remainder.
    pub(super) fn count(&self, store: &Store, call: &Call<'_>, measured: Measured) {
        let (keys, owner) = (call.keys().count() as u64, store.shared_as());
        let Some(counters) = self.stores.get(store.index()).filter(|_| keys > 0) else { return };
        let counters = counters.get_or_init(|| Counters {
            owner: owner.into(),
            slots: (0..SLOTS).map(|_| Default::default()).collect(),
        });
        if counters.owner.load(Relaxed) != owner && counters.owner.swap(owner, Relaxed) != owner {
            counters.reset();
        }
        let amounts = [measured.execution_ns, request_bytes(call.args), measured.reply_bytes as u64];
        for (index, key) in call.keys().enumerate() {
            let slot = &counters.slots[usize::from(store.keyspace().slot_of(key))];
            for (counter, amount) in slot.iter().zip(amounts) {
                counter.fetch_add(amount / keys + if index == 0 { amount % keys } else { 0 }, Relaxed);
            }
        }
    }
}

/// The size of a request as a RESP array of bulk strings.
fn request_bytes(args: Args<'_>) -> u64 {
    let header = |length: usize| "$0\r\n".len() + length.checked_ilog10().unwrap_or(0) as usize;
    let strings = args.iter().map(|arg| header(arg.len()) + arg.len() + "\r\n".len());
    (header(args.len()) + strings.sum::<usize>()) as u64
}

#[cfg(test)]
mod tests {
    use hypercache_resp::OwnedArgs;

    use super::*;

    #[test]
    fn the_setting_is_printed_in_canonical_form() {
        for (given, shown) in
            [("no", "no"), ("YES", "yes"), ("net cpu", "cpu net"), ("no mem", "mem"), ("mem net cpu", "yes")]
        {
            assert_eq!(Metrics::parse(given).unwrap().to_string(), shown);
        }
        assert!(Metrics::parse("").is_err() && Metrics::parse("cpu disk").is_err());
    }

    #[test]
    fn a_request_is_as_long_as_its_encoding() {
        let encoded = "*3\r\n$3\r\nSET\r\n$0\r\n\r\n$10\r\n0123456789\r\n";
        assert_eq!(request_bytes(OwnedArgs::new(["SET", "", "0123456789"]).view()), encoded.len() as u64);
    }
}
