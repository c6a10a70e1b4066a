//! Clients that are blocked on keys, and the step that serves them.
//!
//! A command that changes such a key serves its queue before it releases its locks, so no other client can take the element
//! first. The keys that the blocked commands touch are known from their arguments and are locked in advance.

use std::hint::cold_path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Instant;

use hashbrown::HashMap;
use hypercache_base::budget::tables::{Held, Table};
use hypercache_command::context::wait::Awaited;
use hypercache_command::context::{Locks, Place as KeyPlace, Places, Stamp, Wait};
use hypercache_command::error::{NO_LONGER_LED, NOT_LED};
use hypercache_command::spec::Flags;
use hypercache_command::{Call, Execution, Flow, ReplyError};
use hypercache_data::keyspace::journal::Via;
use hypercache_data::keyspace::key::HashedKey;
use hypercache_data::value::split_mix;
use hypercache_data::value::view::ValueRef;
use hypercache_resp::{OwnedArgs, ReplyWriter};
use hypercache_session::caller::Caller;
use hypercache_session::identity::Identity;
use hypercache_session::parked::{Answer, Parked, Waiting};
use hypercache_session::transaction::Transaction;
use hypercache_session::{Client, Session, Slot, shard_cleanup};
use hypercache_store::clock::unix_millis;
use hypercache_store::events::Unblocker;
use hypercache_store::{Registry, Selected};
use parking_lot::Mutex;

use crate::{BlockingMode, Engine};

/// The memory for a waiter's own entries, and for its share of the map of all waiters.
const WAITER_BYTES: usize = 768;
/// The memory for an awaited key's queue, and for the key's entries in the shard's map and in the waiter's lists.
const KEY_BYTES: usize = 240;

/// A command that waits for keys.
#[derive(Debug)]
struct Waiter {
    parked: Arc<Parked>,
    client: Arc<Client>,
    store: Selected,
    user: Option<Arc<Identity>>,
    trace: u128,
    /// The command to run when a key becomes ready.
    args: OwnedArgs,
    awaited: Awaited,
    /// `Awaited::retry_at` of the command's latest run.
    retry_at: AtomicU64,
    /// The keys that the command waits for, each with its index among the arguments.
    keys: Vec<(KeyPlace, usize)>,
    /// All keys that the command touches.
    touched: Places,
    _held: Held,
}

/// The commands that are blocked on keys.
#[derive(Debug, Default)]
pub struct Waiters {
    last_id: AtomicU64,
    count: AtomicUsize,
    /// The number of consumer group reads, which also wake when their key is deleted.
    groups: AtomicUsize,
    by_id: Mutex<HashMap<u64, Arc<Waiter>>>,
}

/// A waiter's position in the queues of its keys. Dropping the `Place` removes the waiter from the queues.
#[derive(Debug)]
pub struct Place {
    waiters: Arc<Waiters>,
    registry: Arc<Registry>,
    id: u64,
}

/// What an awaited key currently holds.
enum Found {
    Nothing,
    OtherType,
    Awaited,
}

impl Waiters {
    pub fn len(&self) -> usize {
        self.count.load(Relaxed)
    }

    /// A thread that holds a shard's lock sees every waiter for that shard's keys.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of awaited keys.
    pub fn keys(&self) -> usize {
        self.keys_of(|_| true)
    }

    /// The number of keys whose deletion would unblock a client.
    pub fn keys_awaiting_deletion(&self) -> usize {
        self.keys_of(|waiter| waiter.awaited.is_group())
    }

    fn keys_of(&self, counts: impl Fn(&Waiter) -> bool) -> usize {
        let waiters = self.by_id.lock();
        let counted = waiters.values().filter(|waiter| counts(waiter));
        let places = counted.flat_map(|waiter| waiter.keys.iter().map(|(place, _)| *place));
        places.collect::<hashbrown::HashSet<_>>().len()
    }

    /// Fails the commands that are blocked on a dropped store. Its shards must be locked.
    pub fn refuse_all_of(&self, store: usize, error: &ReplyError) {
        self.refuse(error, |waiter| waiter.store.index == store);
    }

    /// Fails the commands that are blocked on shards that this node no longer leads. `holds` selects those shards by
    /// store index and shard index.
    pub fn refuse_where(&self, holds: impl Fn((usize, usize)) -> bool) {
        if self.is_empty() {
            return;
        }
        self.refuse(&NO_LONGER_LED, |waiter| {
            waiter.keys.iter().any(|(place, _)| holds((place.store, place.shard)))
        });
    }

    /// Ends the wait of every command that would change a store that follows a Redis primary.
    pub fn refuse_writers(&self, registry: &Registry) {
        self.refuse(&NO_LONGER_LED, |waiter| {
            waiter.parked.command.spec.flags.has(Flags::WRITE)
                && registry.following.covers(waiter.store.index)
        });
    }

    fn refuse(&self, error: &ReplyError, concerns: impl Fn(&Waiter) -> bool) {
        let waiters: Vec<_> = self.by_id.lock().values().filter(|waiter| concerns(waiter)).cloned().collect();
        for waiter in waiters {
            waiter.parked.refuse(error);
        }
    }

    fn get(&self, id: u64) -> Option<Arc<Waiter>> {
        self.by_id.lock().get(&id).cloned()
    }

    /// Appends a waiter to the queues of its keys. Their shards must be locked.
    fn enter(&self, waiter: Waiter, locks: &mut Locks<'_>) -> u64 {
        let id = self.last_id.fetch_add(1, Relaxed) + 1;
        for (place, _) in &waiter.keys {
            if let Some(shard) = locks.shard(*place) {
                shard.waits().add(place.hash, id);
            }
        }
        let mut by_id = self.by_id.lock();
        self.groups.fetch_add(usize::from(waiter.awaited.is_group()), Relaxed);
        by_id.insert(id, Arc::new(waiter));
        self.count.store(by_id.len(), Relaxed);
        id
    }

    fn remove(&self, id: u64) -> Option<Arc<Waiter>> {
        let mut by_id = self.by_id.lock();
        let removed = by_id.remove(&id);
        let group = removed.as_ref().is_some_and(|waiter| waiter.awaited.is_group());
        self.groups.fetch_sub(usize::from(group), Relaxed);
        self.count.store(by_id.len(), Relaxed);
        removed
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        // A served waiter was already removed from the queues by the thread that served it.
        let Some(waiter) = self.waiters.remove(self.id) else { return };
        for (place, _) in &waiter.keys {
            let (place, id) = (*place, self.id);
            shard_cleanup::later(&self.registry, place.store, place.shard, move |shard| {
                shard.waits().remove(place.hash, id);
            });
        }
    }
}

impl Unblocker for Engine {
    fn serve_blocked(&self, store: usize, shard: usize) -> bool {
        if self.waiters.is_empty() {
            return true;
        }
        let Some(found) = self.registry.get(store) else { return true };
        let Ok(mut data) = self.registry.script_gate.lock(found.keyspace(), shard, false) else {
            return false;
        };
        let places = data.waits().changed().iter().map(|hash| KeyPlace { store, shard, hash: *hash });
        let places: Places = places.collect();
        drop(data);
        if places.is_empty() {
            return true;
        }
        let Ok(mut locks) = self.lock(places, true) else { return false };
        let now = unix_millis();
        self.serve_stamped(&mut locks, Stamp { now, seed: now });
        true
    }
}

impl Waiter {
    fn caller(&self) -> Caller<'_> {
        Caller {
            client: &self.client,
            store: self.store,
            via: Via::Resp,
            user: self.user.as_ref().map_or(0, |user| user.number()),
            trace: self.trace,
            arrival: None,
            unrestricted: self.user.as_ref().is_some_and(|user| user.is_unrestricted()),
            reads_replicas: false,
            is_primary: false,
        }
    }

    /// Whether serving this waiter would consume data although the reply cannot reach the client.
    fn is_orphaned(&self) -> bool {
        self.parked.command.spec.flags.has(Flags::WRITE)
            && self.client.forwarder.get().is_some_and(|forwarder| forwarder.is_gone())
    }

    fn find(&self, place: KeyPlace, locks: &mut Locks<'_>, now: u64) -> Found {
        let Some((_, at)) = self.keys.iter().find(|(key, _)| *key == place) else { return Found::OtherType };
        let args = self.args.view();
        let key = HashedKey { bytes: &args[*at], hash: place.hash };
        let entry =
            locks.shard(place).and_then(|shard| shard.get(key).filter(|entry| !shard.expired(entry, now)));
        match (self.awaited, entry.map(|entry| entry.plain())) {
            (Awaited::Group { .. }, _)
            | (Awaited::List, Some(Some(ValueRef::List(_))))
            | (Awaited::Stream, Some(Some(ValueRef::Stream(_))))
            | (Awaited::ZSet, Some(Some(ValueRef::ZSet(_)))) => Found::Awaited,
            (_, Some(_)) => Found::OtherType,
            (_, None) => Found::Nothing,
        }
    }
}

impl Engine {
    /// Locks the shards of `keys`. For a write, also locks the keys that are touched by the commands blocked on `keys`.
    pub fn lock(&self, mut keys: Places, writes: bool) -> Result<Locks<'_>, ReplyError> {
        // Many transactions use a single key, and locking one place is faster.
        keys.dedup();
        if let [only] = keys[..] {
            let locks = Locks::of_place(&self.registry, only)?;
            if self.serves_no_waiters(writes) {
                return Ok(locks);
            }
        }
        let mut further = Places::new();
        loop {
            let mut wanted = Places::from(&keys[..]);
            wanted.extend_from_slice_copy(&further);
            let mut locks = Locks::of_places(&self.registry, wanted)?;
            if self.serves_no_waiters(writes) || !self.add_waiter_keys(&keys, &mut locks, &mut further) {
                return Ok(locks);
            }
            // A blocked command touches another key, whose lock may come earlier in the lock order.
            drop(locks);
        }
    }

    /// Extends a script's locks to cover the commands that are blocked on the keys that it has changed.
    pub fn escalate_for_waiters<'a>(&'a self, keys: &[KeyPlace], locks: &mut Locks<'a>) {
        let mut wanted = Places::new();
        while !self.waiters.is_empty() && self.add_waiter_keys(keys, locks, &mut wanted) {
            locks.escalate(&self.registry, &wanted);
        }
    }

    /// Adds to `wanted` the unlocked keys that the commands blocked on `keys` touch, transitively. Returns whether
    /// there were any.
    fn add_waiter_keys(&self, keys: &[KeyPlace], locks: &mut Locks<'_>, wanted: &mut Places) -> bool {
        let (mut seen, mut next): (Vec<u64>, Vec<KeyPlace>) = (Vec::new(), keys.to_vec());
        let mut missing = false;
        while let Some(place) = next.pop() {
            let Some(shard) = locks.shard(place) else { continue };
            let queue: Vec<u64> = shard.waits().queue(place.hash).filter(|id| !seen.contains(id)).collect();
            for waiter in queue.iter().filter_map(|id| self.waiters.get(*id)) {
                for touched in &waiter.touched {
                    if locks.shard(*touched).is_none() {
                        missing = true;
                        wanted.push(*touched);
                    }
                    next.push(*touched);
                }
            }
            seen.extend(queue);
        }
        missing
    }

    /// Parks a command and queues it on the keys that it waits for.
    #[cold]
    pub(super) fn block_on_keys(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        wait: Wait,
        locks: &mut Locks<'_>,
    ) -> Result<Execution, ReplyError> {
        // The arguments are stored twice. A forwarded command's batch stays in memory too.
        let copies = if session.for_peer { 3 } else { 2 };
        let bytes = WAITER_BYTES + wait.keys.len() * KEY_BYTES + copies * Transaction::measure(call.args);
        let held = Held::admit(Table::Sessions, bytes)?;
        let parked = Arc::new(Parked::new(call, Some(wait.unserved)));
        let place = |at: usize| Some((KeyPlace::of(&self.registry, session.store, call.args.get(at)?)?, at));
        let positions = call.command.spec.keys.positions(call.args);
        let waiter = Waiter {
            parked: Arc::clone(&parked),
            client: Arc::clone(&session.client),
            store: session.selected(),
            user: session.user.clone(),
            trace: session.trace().map_or(0, |trace| trace.trace_id),
            args: wait.args.unwrap_or_else(|| call.args.to_owned()),
            awaited: wait.awaited,
            retry_at: AtomicU64::new(wait.awaited.retry_at()),
            keys: wait.keys.filter_map(place).collect(),
            touched: positions.filter_map(place).map(|(place, _)| place).collect(),
            _held: held,
        };
        let id = self.waiters.enter(waiter, locks);
        let place = Place { waiters: Arc::clone(&self.waiters), registry: Arc::clone(&self.registry), id };
        // A timeout that overflows the clock means no timeout.
        let deadline = wait.timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        session.park(Waiting::new(parked, deadline, Slot::new(place)));
        Ok(Execution { flow: Flow::Wait, ..Execution::default() })
    }

    /// Serves the clients that are blocked on keys changed under these locks, longest waiting first, and sends the
    /// invalidations. Called after `commit`, so that each served command gets a record of its own.
    #[inline(always)]
    pub(super) fn serve_blocked<'a>(&'a self, locks: &mut Locks<'a>, session: &mut Session) {
        if self.waiters.is_empty() {
            self.broadcast(locks);
        } else {
            cold_path();
            self.serve_stamped(locks, session.stamp());
        }
    }

    /// Retries the blocked commands that time alone can satisfy, such as `XREADGROUP CLAIM`. Called periodically.
    pub fn serve_due(&self, now: u64) {
        if self.waiters.groups.load(Relaxed) == 0 {
            return;
        }
        let waiters = self.waiters.by_id.lock();
        let due = waiters.values().filter(|waiter| waiter.retry_at.load(Relaxed) <= now);
        let places: hashbrown::HashSet<_> =
            due.flat_map(|waiter| waiter.keys.iter().map(|(place, _)| *place)).collect();
        drop(waiters);
        for place in places {
            // If a script holds the shard, the next call tries again.
            let Ok(mut locks) = self.lock(Places::from([place]), true) else { continue };
            if let Some(shard) = locks.shard(place) {
                shard.waits().note(place.hash);
            }
            self.serve_stamped(&mut locks, Stamp { now, seed: now });
        }
    }

    fn serve_stamped<'a>(&'a self, locks: &mut Locks<'a>, stamp: Stamp) {
        if !self.waiters.is_empty() {
            cold_path();
            self.serve_queues(locks, stamp);
        }
        self.broadcast(locks);
    }

    fn serve_queues<'a>(&'a self, locks: &mut Locks<'a>, mut stamp: Stamp) {
        let mut changed = std::collections::VecDeque::from(locks.take_changed());
        if changed.is_empty() {
            return;
        }
        // Keys may have expired during a long command or transaction.
        stamp.now = unix_millis();
        while let Some(place) = changed.pop_front() {
            let mut last = 0;
            while let Some(id) = locks.shard(place).and_then(|shard| shard.waits().next(place.hash, last)) {
                last = id;
                let Some(waiter) = self.waiters.get(id) else { continue };
                let is_locked = waiter.touched.iter().all(|touched| locks.shard(*touched).is_some());
                if !is_locked || waiter.client.close_reason().is_some() {
                    continue;
                }
                match waiter.find(place, locks, stamp.now) {
                    // Only a consumer group read further back in the queue could be waiting for the deletion.
                    Found::Nothing if self.waiters.groups.load(Relaxed) == 0 => break,
                    Found::Nothing | Found::OtherType => continue,
                    Found::Awaited => {}
                }
                split_mix::advance(&mut stamp.seed);
                let waits = self.run_again(&waiter, stamp, locks);
                let since = locks.take_changed();
                if !waits {
                    // A command that stays blocked changes only its own bookkeeping, which wakes no other waiter.
                    changed.extend(since);
                    self.waiters.remove(id);
                    for (place, _) in &waiter.keys {
                        locks
                            .shard(*place)
                            .into_iter()
                            .for_each(|shard| shard.waits().remove(place.hash, id));
                    }
                }
            }
        }
    }

    /// Retries a blocked command. Returns whether it is still blocked.
    fn run_again<'a>(&'a self, waiter: &Waiter, stamp: Stamp, locks: &mut Locks<'a>) -> bool {
        if waiter.is_orphaned() {
            waiter.parked.refuse(&NOT_LED);
        }
        waiter.parked.answer_if(|| {
            let began = Instant::now();
            let mut reply = ReplyWriter::new(waiter.client.protocol());
            let call = Call { args: waiter.args.view(), ..waiter.parked.call() };
            let caller = waiter.caller();
            let ran = self.run_under(&call, (stamp, BlockingMode::MayWait), &caller, locks, &mut reply);
            let due = self.submit(locks);
            let result = match ran {
                Ok((_, Some(wait))) => {
                    waiter.retry_at.store(wait.awaited.retry_at(), Relaxed);
                    return None;
                }
                Ok((done, None)) => Ok(done),
                Err(error) => {
                    reply.truncate(0);
                    Err(error)
                }
            };
            Some(Answer::Ran { reply: reply.take(), result, took: began.elapsed(), due })
        })
    }
}
