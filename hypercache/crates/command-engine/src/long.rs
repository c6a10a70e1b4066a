//! Recognizes the commands that take long, so that they leave the threads that clients share.
//!
//! A command's duration depends on its arguments and its values in ways that only its handler knows. So the engine
//! measures it instead. Requests that look alike, on values of about the same size, share a `Signature`. A request on
//! large values runs on a worker until its signature has proven quick.

use std::sync::atomic::AtomicU16;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use hypercache_command::context::Locks;
use hypercache_command::spec::{Flags, Group, Keys};
use hypercache_command::{Call, ReplyError, error};
use hypercache_data::value::split_mix;
use hypercache_session::Session;
use hypercache_session::session::Thread;
use hypercache_session::transaction::{Queued, Transaction};
use hypercache_session::watch::WatchList;
use hypercache_store::Store;
use hypercache_telemetry::nanoseconds;

use crate::Engine;
use crate::profiler::costs::cpu_ns_at_most;

/// A command that takes this long belongs on a worker.
const LONG_NS: u64 = 500_000;
/// About what it costs to pass a command to a worker and back.
const HAND_OVER_NS: u64 = 50_000;
/// A command on fewer bytes than this cannot take long.
const LARGE_BYTES: usize = 32 << 10;
/// The same for strings, because `LCS` takes quadratic time.
const LARGE_STRING_BYTES: usize = 1 << 10;
/// What an argument or a queued command counts as, in addition to its length.
const ITEM_BYTES: usize = 32;
/// The leading arguments, and the leading keys, whose sizes are part of a signature.
const SIGNED_ARGUMENTS: usize = 12;
const SIGNED_KEYS: usize = 4;
const SIGNATURES: usize = 1 << 14;

/// The entries of `TrackRecords`. A higher value counts down with each quick run.
const UNKNOWN: u16 = 0;
const PROVEN: u16 = 1;
/// A replica cannot time the reads that it forwards, so it tries one itself after this many.
const UNKNOWN_AT_REPLICA: u16 = 64;

/// What requests of about the same duration have in common.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Signature(u64);

impl Signature {
    /// The signature of a request, or none if it cannot take long. `value_bytes` gives the size of a key's value.
    pub(super) fn of(
        call: &Call<'_>,
        store: &Store,
        mut value_bytes: impl FnMut(&[u8]) -> usize,
    ) -> Option<Self> {
        let (spec, mut bytes) = (call.command.spec, call.args.extent() + ITEM_BYTES * call.args.len());
        if !can_move(call) {
            return None;
        }
        if spec.keys == Keys::None && spec.flags.has(Flags::READONLY) {
            bytes += store.keyspace().approximate_bytes();
        }
        let mut sizes = [0; SIGNED_KEYS];
        // So many arguments make a request large anyway, and looking up their values would be a good part of its cost.
        let measured = if ITEM_BYTES * call.args.len() < LARGE_BYTES { usize::MAX } else { SIGNED_KEYS };
        for (at, key) in call.keys().take(measured).enumerate() {
            let size = value_bytes(key);
            sizes[at.min(SIGNED_KEYS - 1)] += size;
            bytes += size;
        }
        if bytes < if spec.group == Group::String { LARGE_STRING_BYTES } else { LARGE_BYTES } {
            return None;
        }
        // A range or a count is large if it has many digits, or a sign as in `-1`, `-inf` and `+`.
        let shape = |it: &[u8]| 2 * it.len().min(8) + usize::from(matches!(it.first(), Some(b'-' | b'+')));
        let magnitudes = sizes.into_iter().chain([bytes, call.args.len()]).map(magnitude);
        let parts = magnitudes.chain(call.args.iter().skip(1).take(SIGNED_ARGUMENTS).map(shape));
        Some(parts.fold(Self(call.command.id.into()), |signature, part| signature.and(part as u64)))
    }

    /// As `of`, for a transaction whose keys are locked.
    fn of_queued(exec: &Call<'_>, queued: &[Queued], store: &Store, locks: &mut Locks<'_>) -> Option<Self> {
        let own = Self(magnitude(queued.len()) as u64);
        let suspects = queued.iter().filter(|it| it.command.may_be_long(it.args.view()));
        let calls = suspects.map(|it| Call { command: it.command, args: it.args.view(), ..*exec });
        let signatures = calls.filter_map(|call| {
            Self::of(&call, store, |key| locks.value_bytes(store, key, |it| it.plain_bytes()))
        });
        let large = (ITEM_BYTES * queued.len() >= LARGE_BYTES).then_some(own);
        signatures.fold(large, |all, one| Some(all.unwrap_or(own).and(one.0)))
    }

    fn and(self, part: u64) -> Self {
        Self((self.0.rotate_left(7) ^ part).wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }
}

fn magnitude(number: usize) -> usize {
    (usize::BITS - number.leading_zeros()) as usize
}

/// Whether a data command can run on a worker. A command that may block needs its connection's session.
pub fn can_move(call: &Call<'_>) -> bool {
    let spec = call.command.spec;
    !spec.flags.has(Flags::WRAPPED) && spec.timeout.is_none_or(|it| it.position(call.args).is_none())
}

/// Which signatures have proven quick. Two signatures may share an entry, which costs time but changes no result.
pub(super) struct TrackRecords(Box<[AtomicU16]>);

impl Default for TrackRecords {
    fn default() -> Self {
        Self(std::iter::repeat_with(|| AtomicU16::new(UNKNOWN)).take(SIGNATURES).collect())
    }
}

impl TrackRecords {
    fn of(&self, Signature(mut bits): Signature) -> &AtomicU16 {
        &self.0[split_mix::next(&mut bits) as usize % SIGNATURES]
    }

    fn is_proven(&self, signature: Signature) -> bool {
        self.of(signature).load(Relaxed) == PROVEN
    }

    /// After a long run, needless hand-overs may cost as much time as the run has taken before the next try.
    fn note(&self, signature: Signature, ns: u64) {
        let record = self.of(signature);
        let before = record.load(Relaxed);
        let after = match ns {
            ..LONG_NS => before.saturating_sub(1).max(PROVEN),
            _ => before.max(u16::try_from(PROVEN as u64 + ns / HAND_OVER_NS).unwrap_or(u16::MAX)),
        };
        if after != before {
            record.store(after, Relaxed);
        }
    }

    /// Whether a replica leaves a read to the leader, where it cannot delay replication.
    pub(super) fn forwards(&self, signature: Signature) -> bool {
        let record = self.of(signature);
        match record.load(Relaxed) {
            PROVEN => return false,
            UNKNOWN => record.store(UNKNOWN_AT_REPLICA, Relaxed),
            left => record.store(left - 1, Relaxed),
        }
        true
    }
}

/// A run that is being timed.
pub struct Trial(Signature, Instant);

impl Trial {
    pub(super) fn start(signature: Signature) -> Self {
        Self(signature, Instant::now())
    }
}

impl Engine {
    /// Starts to time a request, or refuses it with `error::LONG` if it must leave this thread first.
    pub(super) fn begin_trial(&self, signature: Signature, session: &Session) -> Result<Trial, ReplyError> {
        if matches!(session.thread, Thread::Shared) && !self.track_records.is_proven(signature) {
            return Err(error::LONG);
        }
        Ok(Trial::start(signature))
    }

    /// As `begin_trial`, for a transaction whose keys are locked. Returns none unless it can take long on a worker.
    pub fn begin_transaction_trial(
        &self,
        exec: &Call<'_>,
        transaction: &Transaction,
        session: &Session,
        locks: &mut Locks<'_>,
    ) -> Result<Option<Trial>, ReplyError> {
        let store = self.registry.get(session.store);
        let signature = store.and_then(|store| Signature::of_queued(exec, &transaction.queued, store, locks));
        signature.filter(|_| transaction.has_only_data()).map(|it| self.begin_trial(it, session)).transpose()
    }

    /// On a worker, trades a transaction's locks for a loan of its keys, and of those that must not change before it commits.
    pub fn lend_to_transaction(
        &self,
        exec: &Call<'_>,
        (transaction, watched): (&Transaction, Option<&WatchList>),
        session: &Session,
        locks: &mut Locks<'_>,
    ) {
        if let Thread::Worker(annex) = session.thread
            && let Some(store) = self.registry.get(session.store)
            && transaction.queued.iter().all(|it| it.command.can_borrow_keys(it.args.view()))
        {
            let calls = transaction.queued.iter().map(|it| Call {
                command: it.command,
                args: it.args.view(),
                ..*exec
            });
            let writes = calls.clone().any(|call| call.command.spec.flags.has(Flags::WRITE));
            let watched = watched.into_iter().flat_map(WatchList::keys).map(|(_, key)| key);
            let keys = calls.flat_map(|call| call.keys()).chain(watched);
            locks.lend((&self.registry, store), keys, (writes, session.now()), annex);
        }
    }

    /// Records how long a request has taken, without the time for which its thread was preempted.
    pub fn end_trial(&self, Trial(signature, began): Trial) {
        let ns = nanoseconds(began.elapsed());
        self.track_records.note(signature, if ns < LONG_NS { ns } else { ns.min(cpu_ns_at_most()) });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signature_is_proven_by_quick_runs_in_proportion_to_its_longest() {
        for (longest_ns, quick_runs) in [(0, 0), (LONG_NS, 10), (100 * LONG_NS, 1000)] {
            let (records, signature) = (TrackRecords::default(), Signature(7));
            assert!(!records.is_proven(signature));
            records.note(signature, longest_ns);
            for _ in 0..quick_runs {
                assert!(!records.is_proven(signature), "after {longest_ns} ns");
                records.note(signature, LONG_NS - 1);
            }
            assert!(records.is_proven(signature), "after {longest_ns} ns");
        }
    }
}
