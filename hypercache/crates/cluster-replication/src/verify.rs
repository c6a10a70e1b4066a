//! Detects replicas that have diverged from their leader, through a memory error or a bug.
//!
//! The leader walks its keys a few at a time and appends their digests to the replication stream. Each replica
//! therefore compares the same point in time, and no client waits. A replica that differs gets a full sync.

use std::time::Duration;

use bytes::Bytes;
use hypercache_command::context::{Place, Places};
use hypercache_data::keyspace::digest;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::key::HashedKey;
use hypercache_data::keyspace::seen::Seen;
use hypercache_data::keyspace::table::Position;
use hypercache_data::value::number;
use hypercache_persistence_files::record;
use hypercache_persistence_files::record::ReplayInputs;
use hypercache_resp::{Args, OwnedArgs};
use hypercache_store::Store;
use hypercache_store::clock::unix_millis;
use hypercache_store::streams::{Entry, Partition};
use hypercache_telemetry::catalogue;
use smallvec::SmallVec;

use crate::Replication;
use crate::apply::{Apply, ApplyError};
use crate::stream::Stream;

/// The pause between two steps of a partition. A node then verifies a million keys in about ten minutes, with 0.1% of a
/// core.
pub const PAUSE: Duration = Duration::from_secs(1);
/// The keys per step.
const KEYS: usize = 64;
/// Larger keys are skipped, because hashing them under the lock would delay clients.
const ENTRY_BYTES_MAX: usize = 64 << 10;

/// The pseudo-commands of verification entries. No real command has these names.
const KEY_DIGESTS: &[u8] = b"COMPARE-KEYS";
const KEY_COUNT: &[u8] = b"COMPARE-COUNT";

/// The partition whose stream takes the comparisons.
type Target<'a> = (&'a Replication, Partition);

/// A leader's progress through a partition.
#[derive(Debug, Default)]
pub struct Verifier {
    store: usize,
    /// The shard's index within the partition.
    shard: usize,
    from: Position,
}

impl Verifier {
    /// Appends the digests of the next keys to the stream. A locked shard is retried in the next step. Returns true
    /// when a pass over all stores is complete.
    pub fn step(&mut self, replication: &Replication, stream: &Stream) -> bool {
        let (registry, to) = (replication.registry(), (replication, stream.partition));
        let (partition, per_partition) =
            (stream.partition, registry.shards_per_partition(stream.partition.group));
        let mut stores = registry.all().filter(|store| store.group() == partition.group);
        let Some(store) = stores.find(|store| store.index() >= self.store) else {
            *self = Self::default();
            return true;
        };
        if store.index() != self.store {
            *self = Self { store: store.index(), ..Self::default() };
        }
        let first = usize::from(partition.number) * per_partition;
        if self.shard < per_partition {
            self.append_digests(store, first, to);
        } else if append_count(store, first..first + per_partition, to) {
            *self = Self { store: store.index() + 1, ..Self::default() };
        }
        false
    }

    fn append_digests(&mut self, store: &Store, first: usize, to: Target<'_>) {
        let (keyspace, at) = (store.keyspace(), first + self.shard);
        let Some(shard) = keyspace.try_lock_for(at, Duration::ZERO) else { return };
        let (now, mut args) = (shard.time(unix_millis()), OwnedArgs::new([KEY_DIGESTS]));
        let next = shard.scan(self.from.max(keyspace.first_position(at)), KEYS, |entry| {
            // A damaged value would make intact replicas differ, and then fail their full syncs.
            let is_intact = || entry.with_value(|_| ()).is_ok();
            if !entry.expired(now) && entry.plain_footprint() <= ENTRY_BYTES_MAX && is_intact() {
                args.push(entry.key());
                args.push(&digest_of(entry, store, now).to_le_bytes());
            }
        });
        if args.view().len() > 1 {
            append(store, now, &args, to);
        }
        (self.shard, self.from) = next.map_or((self.shard + 1, 0), |next| (self.shard, next));
    }
}

/// Appends a store's key count in a partition. Returns false if a shard was locked.
fn append_count(store: &Store, mut shards: std::ops::Range<usize>, to: Target<'_>) -> bool {
    let held: Option<Vec<_>> = shards.try_fold(Vec::new(), |mut held, shard| {
        held.push(store.keyspace().try_lock_for(shard, Duration::ZERO)?);
        Some(held)
    });
    let Some(held) = held else { return false };
    let keys: usize = held.iter().map(|shard| shard.len()).sum();
    let args = OwnedArgs::new([KEY_COUNT, to.1.number.to_string().as_bytes(), keys.to_string().as_bytes()]);
    append(store, unix_millis(), &args, to);
    true
}

/// Appends a verification entry. The shards that it describes must be locked. No reply waits for it.
fn append(store: &Store, now: UnixMillis, args: &OwnedArgs, (replication, partition): Target<'_>) {
    // The store may have been dropped before its shards were locked, while a replica still has its keys.
    if !store.is_live() || store.group() != partition.group {
        return;
    }
    let with = ReplayInputs { store: store.shared_as(), now, ..ReplayInputs::default() };
    let mut record = Vec::new();
    record::push(&mut record, with, args.view().iter());
    replication.submit(&mut [Entry { partition, record, shards: SmallVec::new(), is_unlogged: false }], None);
}

/// An entry that does nothing: a comparison of no keys.
pub fn no_op() -> Bytes {
    let mut entry = Vec::new();
    record::push(&mut entry, ReplayInputs::default(), [KEY_DIGESTS].into_iter());
    entry.into()
}

/// The digest of everything that replicas share. It omits a session key's deadline, which reads extend on the leader
/// only.
fn digest_of(entry: Seen<'_>, store: &Store, now: UnixMillis) -> u64 {
    let deadline = entry.deadline().filter(|_| !store.keyspace().by_session());
    let mut digest = digest::of_entry(entry, false, now);
    digest.mix(&deadline.unwrap_or(0).to_le_bytes());
    digest.short()
}

/// Whether a request is a verification entry.
pub fn is_comparison(args: Args<'_>) -> bool {
    args.get(0).is_some_and(|name| name == KEY_DIGESTS || name == KEY_COUNT)
}

impl Apply<'_> {
    /// Compares the leader's digests or key count with the local store, and fails if they differ.
    pub(super) fn compare(&self, store: u64, args: Args<'_>, now: UnixMillis) -> Result<(), ApplyError> {
        let (compared, differing) = if &args[0] == KEY_COUNT {
            (0, self.compare_count(store, args))
        } else {
            (args.len() / 2, self.compare_keys(store, args, now))
        };
        let same = compared.saturating_sub(differing);
        catalogue::REPLICATION_COMPARED.of(&["same"]).increment(same as u64);
        catalogue::REPLICATION_COMPARED.of(&["different"]).increment(differing as u64);
        if differing == 0 { Ok(()) } else { Err(ApplyError::Differs(differing)) }
    }

    fn compare_keys(&self, store: u64, args: Args<'_>, now: UnixMillis) -> usize {
        let keys = || (1..args.len()).step_by(2).map(|at| (&args[at], args.get(at + 1)));
        let places = |store: &Store| -> Places { keys().map(|(key, _)| Place::within(store, key)).collect() };
        let Some((store, mut locks)) = self.lock_store(store, places) else { return 0 };
        let mut differs = |(key, digest): &(&[u8], Option<&[u8]>)| {
            let place = Place::within(store, key);
            let found = locks.shard(place).and_then(|shard| {
                Some(digest_of(shard.see(HashedKey { bytes: key, hash: place.hash })?, store, now))
            });
            found.is_none_or(|found| *digest != Some(&found.to_le_bytes()))
        };
        keys().filter(|key| differs(key)).count()
    }

    /// The difference between the local key count and the leader's.
    fn compare_count(&self, store: u64, args: Args<'_>) -> usize {
        let number =
            |at| args.get(at).and_then(number::decimal).and_then(|number| usize::try_from(number).ok());
        let (Some(partition), Some(wanted)) = (number(1), number(2)) else { return 1 };
        let Some((store, mut locks)) = self.lock_partition(store, partition) else { return 0 };
        let here: usize = locks.shards_of(store.index()).map(|shard| shard.len()).sum();
        here.abs_diff(wanted)
    }
}
