//! Clients that are blocked on keys, and the step that serves them.
//!
//! A command that changes such a key serves its queue before it releases its locks, so no other client can take the element
//! first. The keys that the blocked commands touch are known from their arguments and are locked in advance.

mod waiters;

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::hint::cold_path;
use std::sync::Arc;
use std::time::Instant;

use hypercache_base::budget::tables::{Held, Table};
use hypercache_command::context::wait::Awaited;
use hypercache_command::context::{Locks, Place as KeyPlace, Places, Stamp, Wait};
use hypercache_command::error::NOT_LED;
use hypercache_command::spec::Flags;
use hypercache_command::{Call, Execution, Flow, ReplyError};
use hypercache_data::keyspace::journal::Via;
use hypercache_data::keyspace::key::HashedKey;
use hypercache_data::keyspace::waits::{KeySet, Ticket};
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
use hypercache_store::{Registry, Selected, Store};
use smallvec::SmallVec;
pub use waiters::Waiters;

use crate::{BlockingMode, Engine};

/// The memory for a waiter's own entries, and for its share of the map of all waiters.
const WAITER_BYTES: usize = 768;
/// The memory for an awaited key's queue, and for the key's entries in the shard's map and in the waiter's lists.
const KEY_BYTES: usize = 320;
/// If the waiters of a write's keys have more distinct key sets than this, as workers that each move jobs to their own
/// list do, the whole store is locked. That bounds the cost of finding their shards.
const KEY_SETS_MAX: usize = 16;

/// A command that waits for keys.
#[derive(Debug)]
struct Waiter {
    parked: Arc<Parked>,
    client: Arc<Client>,
    store: Selected,
    user: Option<Arc<Identity>>,
    trace: u128,
    /// The command to run when a key becomes ready, if it is not the parked one.
    args: Option<OwnedArgs>,
    awaited: Awaited,
    ticket: Ticket,
    /// The keys that the command waits for, each with its index among the arguments.
    keys: SmallVec<(KeyPlace, usize), 1>,
    touched: Option<KeySet>,
    _held: Held,
}

/// A waiter's position in the queues of its keys. Dropping the `Place` removes the waiter from the queues.
#[derive(Debug)]
pub struct Place {
    waiters: Arc<Waiters>,
    registry: Arc<Registry>,
    id: u64,
}

impl Drop for Place {
    fn drop(&mut self) {
        // A served waiter was already removed from the queues by the thread that served it.
        let Some(waiter) = self.waiters.remove(self.id) else { return };
        for (place, _) in &waiter.keys {
            let (place, ticket, touched) = (*place, waiter.ticket, waiter.touched.clone());
            shard_cleanup::later(&self.registry, place.store, place.shard, move |shard| {
                shard.waits().remove(place.hash, ticket, touched.as_ref());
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
        let places = data.waits().changed.iter().map(|hash| KeyPlace { store, shard, hash: *hash });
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

    fn call(&self) -> Call<'_> {
        Call { args: self.args.as_ref().unwrap_or(&self.parked.args).view(), ..self.parked.call() }
    }

    /// Whether a key holds the type that the command waits for.
    fn finds(&self, place: KeyPlace, locks: &mut Locks<'_>, now: u64) -> bool {
        let Some((_, at)) = self.keys.iter().find(|(key, _)| *key == place) else { return false };
        let key = HashedKey { bytes: &self.call().args[*at], hash: place.hash };
        let entry =
            locks.shard(place).and_then(|shard| shard.get(key).filter(|entry| !shard.expired(entry, now)));
        matches!(
            (self.awaited, entry.and_then(|entry| entry.plain())),
            (Awaited::Group { .. }, _)
                | (Awaited::List, Some(ValueRef::List(_)))
                | (Awaited::Stream { .. }, Some(ValueRef::Stream(_)))
                | (Awaited::ZSet, Some(ValueRef::ZSet(_)))
        )
    }
}

impl Engine {
    /// Locks the shards of `keys`. For a write, also locks the keys that are touched by the commands blocked on `keys`.
    pub fn lock(&self, mut keys: Places, writes: bool) -> Result<Locks<'_>, ReplyError> {
        // Many transactions use a single key, and locking one place is faster.
        keys.dedup();
        let mut further = Places::new();
        if let [only] = keys[..] {
            let mut locks = Locks::of_place(&self.registry, only)?;
            if self.serves_no_waiters(writes) || !self.add_waiter_keys(&keys, &mut locks, &mut further) {
                return Ok(locks);
            }
        }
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
        if !locks.have_waiters_of_several_keys() {
            return false;
        }
        let before = wanted.len();
        let mut next: SmallVec<KeyPlace, 16> = keys.iter().copied().filter(|key| locks.cover(*key)).collect();
        let (mut seen, mut whole) = (SmallVec::<_, KEY_SETS_MAX>::new(), SmallVec::<usize, 2>::new());
        while let Some(place) = next.pop() {
            let Some(shard) = locks.shard(place) else {
                wanted.push(place);
                continue;
            };
            for set in shard.waits().sets(place.hash) {
                if seen.contains(&(place.store, set.digest)) {
                    continue;
                }
                if seen.len() == KEY_SETS_MAX {
                    whole.extend((!whole.contains(&place.store)).then_some(place.store));
                    break;
                }
                seen.push((place.store, set.digest));
                next.extend(self.places_of(place.store, set));
            }
        }
        for store in whole.iter().filter_map(|store| self.registry.get(*store)) {
            // No client is blocked on a shard that another node leads.
            let leads = |shard: &usize| {
                let partition = || self.registry.section(store, *shard).partition;
                self.registry.streams().is_none_or(|streams| streams.leads(partition()))
            };
            let shards = (0..store.keyspace().shards()).filter(leads);
            let places = shards.map(|shard| KeyPlace { store: store.index(), shard, hash: 0 });
            wanted.extend(places.filter(|place| !locks.cover(*place)));
        }
        wanted.len() > before
    }

    fn places_of(&self, store: usize, set: &KeySet) -> impl Iterator<Item = KeyPlace> {
        let keyspace = self.registry.get(store).map(Store::keyspace);
        set.hashes
            .iter()
            .filter_map(move |&hash| Some(KeyPlace { store, shard: keyspace?.shard_of(hash), hash }))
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
        // A forwarded command's batch stays in memory too.
        let copies = 1 + usize::from(wait.args.is_some()) + usize::from(session.for_peer);
        let bytes = WAITER_BYTES + wait.keys.len() * KEY_BYTES + copies * Transaction::measure(call.args);
        let held = Held::admit(Table::Sessions, bytes)?;
        let parked = Arc::new(Parked::new(call, Some(wait.unserved)));
        let place = |at: usize| Some((KeyPlace::of(&self.registry, session.store, call.args.get(at)?)?, at));
        let touched: SmallVec<u64, 8> =
            call.command.spec.keys.positions(call.args).filter_map(place).map(|(key, _)| key.hash).collect();
        let id = self.waiters.new_id();
        let waiter = Waiter {
            parked: Arc::clone(&parked),
            client: Arc::clone(&session.client),
            store: session.selected(),
            user: session.user.clone(),
            trace: session.trace().map_or(0, |trace| trace.trace_id),
            args: wait.args,
            awaited: wait.awaited,
            ticket: Ticket { line: wait.awaited.line(), id },
            keys: wait.keys.filter_map(place).collect(),
            touched: (touched.len() > 1).then(|| KeySet::new(Arc::from(&touched[..]))),
            _held: held,
        };
        for (place, _) in &waiter.keys {
            if let Some(shard) = locks.shard(*place) {
                shard.waits().add(place.hash, waiter.ticket, waiter.touched.as_ref());
            }
        }
        self.waiters.insert(waiter);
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
        for place in self.waiters.due(now) {
            // If a script holds the shard, the next call tries again.
            let Ok(mut locks) = self.lock(Places::from([place]), true) else { continue };
            self.waiters.forget_retry(place);
            if let Some(shard) = locks.shard(place) {
                shard.waits().note(place.hash);
            }
            self.serve_stamped(&mut locks, Stamp { now, seed: now });
        }
    }

    fn serve_stamped<'a>(&'a self, locks: &mut Locks<'a>, stamp: Stamp) {
        self.serve_queues(locks, stamp);
        self.broadcast(locks);
    }

    fn serve_queues<'a>(&'a self, locks: &mut Locks<'a>, mut stamp: Stamp) {
        let mut changed = VecDeque::new();
        locks.take_changed(|place| changed.push_back(place));
        if changed.is_empty() {
            return;
        }
        // Keys may have expired during a long command or transaction.
        stamp.now = unix_millis();
        // The first waiter of each line, oldest first. A line ends at its first waiter that stays blocked.
        let mut heads = BinaryHeap::new();
        let by_age = |ticket: Ticket| Reverse((ticket.id, ticket));
        while let Some(place) = changed.pop_front() {
            heads.extend(
                locks.shard(place).into_iter().flat_map(|it| it.waits().heads(place.hash)).map(by_age),
            );
            while let Some(Reverse((id, ticket))) = heads.pop() {
                if let Some(waiter) = self.waiters.get(id).filter(|waiter| self.can_serve(waiter, locks)) {
                    split_mix::advance(&mut stamp.seed);
                    if !waiter.finds(place, locks, stamp.now) || self.run_again(&waiter, stamp, locks) {
                        continue;
                    }
                    self.waiters.remove(id);
                    for (place, _) in &waiter.keys {
                        if let Some(shard) = locks.shard(*place) {
                            shard.waits().remove(place.hash, ticket, waiter.touched.as_ref());
                        }
                    }
                    locks.take_changed(|place| changed.push_back(place));
                }
                heads.extend(
                    locks.shard(place).and_then(|it| it.waits().next(place.hash, ticket)).map(by_age),
                );
            }
        }
    }

    fn can_serve(&self, waiter: &Waiter, locks: &Locks<'_>) -> bool {
        let is_locked = |set| self.places_of(waiter.store.index, set).all(|place| locks.cover(place));
        waiter.client.close_reason().is_none() && waiter.touched.as_ref().is_none_or(is_locked)
    }

    /// Retries a blocked command. Returns whether it is still blocked.
    fn run_again<'a>(&'a self, waiter: &Waiter, stamp: Stamp, locks: &mut Locks<'a>) -> bool {
        if waiter.is_orphaned() {
            waiter.parked.refuse(&NOT_LED);
        }
        waiter.parked.answer_if(|| {
            let began = Instant::now();
            let mut reply = ReplyWriter::with_capacity(waiter.client.protocol(), 128);
            let (call, caller) = (waiter.call(), waiter.caller());
            let ran = self.run_under(&call, (stamp, BlockingMode::MayWait), &caller, locks, &mut reply);
            let due = self.submit(locks);
            let result = match ran {
                Ok((_, Some(wait))) => {
                    self.waiters.note_retry(waiter, wait.awaited);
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
