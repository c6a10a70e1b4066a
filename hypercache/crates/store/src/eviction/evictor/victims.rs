//! Chooses the keys to evict, and removes them.

use std::time::Duration;

use hypercache_config::Eviction as Rule;
use hypercache_data::keyspace::LockedShard;
use hypercache_data::keyspace::departure::Departure;
use hypercache_data::keyspace::entry::{Entry, UnixMillis};
use hypercache_data::keyspace::eviction::{Candidate, Policy};
use smallvec::SmallVec;

use super::{Audience, End, Evictor, Freed, Scope};
use crate::Store;
use crate::events::{Cause, EventClass, Notices};
use crate::eviction::Stripe;

/// The most shards that are sampled for one victim, if each has few entries.
const SHARDS_PER_STEP: usize = 16;

enum Step {
    /// An entry of this many bytes was evicted.
    Freed(u64),
    /// No key is evictable.
    Nothing,
    /// The shards with evictable keys are locked, or the pool had only stale candidates.
    Busy,
}

/// The stores with evictable keys, and their sizes.
type Shares<'a> = SmallVec<(&'a Store, u64), 4>;

/// Restricts eviction to some shards. `None` means all that this node leads.
pub(super) type Among<'a> = Option<&'a dyn Fn(&Store, usize) -> bool>;

impl Evictor {
    pub(super) fn may_evict_from(&self, (store, among): (&Store, Among<'_>), shard: usize) -> bool {
        !self.registry.following.covers(store.index())
            && (self.registry.leads(store, shard) || matches!(self.audience, Audience::Recovery(_)))
            && among.is_none_or(|among| among(store, shard))
    }

    /// Evicts until `target` bytes are freed, in at most `steps` steps.
    pub(super) fn free(
        &self,
        (scope, among): (Scope<'_>, Among<'_>),
        target: u64,
        steps: u32,
        now: UnixMillis,
        freed: &mut Freed,
    ) -> End {
        // The sizes change little during these steps, and summing them would cost more than a step.
        let shares = match scope {
            Scope::One(store) => Shares::from_iter([(store, 0)]),
            Scope::All => self.shares(),
        };
        self.free_from((&shares, among), target, steps, now, freed)
    }

    /// As `free`, from these stores.
    pub(super) fn free_from(
        &self,
        (shares, among): (&Shares<'_>, Among<'_>),
        target: u64,
        steps: u32,
        now: UnixMillis,
        freed: &mut Freed,
    ) -> End {
        let (mut sum, mut busy) = (0, 0);
        for _ in 0..steps {
            if sum >= target {
                return End::Enough;
            }
            match self.evict_anywhere(shares, among, now, freed) {
                Step::Freed(bytes) => sum += bytes,
                Step::Nothing => return End::Nothing,
                Step::Busy if busy >= 3 => return End::Later,
                Step::Busy => busy += 1,
            }
        }
        if sum >= target { End::Enough } else { End::Later }
    }

    /// The stores that give up keys for the node's limits.
    pub(super) fn shares(&self) -> Shares<'_> {
        self.shares_where(|store| self.registry.yields(store))
    }

    /// The stores that give up keys if the process lacks `bytes` for a request. Its own store does so if the others have
    /// too few, since the request would otherwise be refused. The result is empty if even that is not enough.
    pub(super) fn shares_for(&self, writer: Option<&Store>, bytes: u64) -> Shares<'_> {
        let is_writer = |store: &Store| writer.is_some_and(|writer| writer.index() == store.index());
        let with_own = || self.shares_where(|store| is_writer(store) || self.registry.yields(store));
        let is_enough = |shares: &Shares<'_>| shares.iter().map(|(_, bytes)| bytes).sum::<u64>() >= bytes;
        Some(self.shares())
            .filter(is_enough)
            .or_else(|| Some(with_own()).filter(is_enough))
            .unwrap_or_default()
    }

    pub(super) fn shares_where(&self, is_wanted: impl Fn(&Store) -> bool) -> Shares<'_> {
        let may_evict = self.registry.all().filter(|store| is_wanted(store) && store.may_evict());
        may_evict.map(|store| (store, store.evictable_bytes())).collect()
    }

    /// Evicts one entry from a store that is chosen at random, weighted by size.
    fn evict_anywhere(
        &self,
        shares: &Shares<'_>,
        among: Among<'_>,
        now: UnixMillis,
        freed: &mut Freed,
    ) -> Step {
        let Some((first, _)) = shares.first() else { return Step::Nothing };
        if shares.len() == 1 {
            return self.evict_one(first, among, now, freed);
        }
        let total = shares.iter().map(|(_, bytes)| bytes).sum::<u64>().max(1);
        let mut at = first.evictions.stripe().random() % total;
        let chosen = shares.iter().position(|(_, bytes)| {
            let here = at < *bytes;
            at = at.saturating_sub(*bytes);
            here
        });
        let chosen = chosen.unwrap_or(0);
        // Try the next store if this one has no evictable key or all its shards are locked.
        let mut busy = false;
        for offset in 0..shares.len() {
            match self.evict_one(shares[(chosen + offset) % shares.len()].0, among, now, freed) {
                Step::Nothing => {}
                Step::Busy => busy = true,
                freed => return freed,
            }
        }
        if busy { Step::Busy } else { Step::Nothing }
    }

    fn evict_one(&self, store: &Store, among: Among<'_>, now: UnixMillis, freed: &mut Freed) -> Step {
        let Some(policy) = store.policy() else { return self.evict_session(store, among, now, freed) };
        let mut stripe = store.evictions.stripe();
        if stripe.policy != Some(policy) {
            stripe.policy = Some(policy);
            stripe.pool.clear();
        }
        let (held, mut busy) = self.sample((store, among), policy, &mut stripe, now);
        match self.take_best((store, among), policy, &mut stripe, held, now, &mut busy) {
            Some((at, mut shard, hash)) => {
                let (entry, is_expired, index_bytes) =
                    self.remove((store, at), &mut shard, (hash, policy), now);
                drop(shard);
                let bytes = entry.footprint() as u64 + index_bytes;
                freed.bytes += index_bytes;
                count_removed(entry, is_expired, &mut stripe, now, freed);
                Step::Freed(bytes)
            }
            None if busy => Step::Busy,
            None => Step::Nothing,
        }
    }

    /// Evicts an entry that was ranked under this lock. Returns the entry, whether it had expired, and the bytes that
    /// search indexes have released.
    #[inline]
    pub(super) fn remove(
        &self,
        place: (&Store, usize),
        shard: &mut LockedShard<'_>,
        (hash, policy): (u64, Policy),
        now: UnixMillis,
    ) -> (Entry, bool, u64) {
        let index_bytes = shard.index_bytes();
        let (entry, is_expired) =
            shard.evict(hash, policy, now).expect("the entry was ranked under the same lock");
        let index_bytes = (index_bytes - shard.index_bytes()) as u64;
        self.announce_removal(place, &entry, is_expired, now);
        (entry, is_expired, index_bytes)
    }

    /// Evicts one session with all its keys.
    fn evict_session(&self, store: &Store, among: Among<'_>, now: UnixMillis, freed: &mut Freed) -> Step {
        if store.eviction() != Rule::Session {
            return Step::Nothing;
        }
        let mut stripe = store.evictions.stripe();
        let (start, mut busy) = (stripe.random() as usize, false);
        for (at, mut shard) in self.evictable_shards((store, among), start, false, &mut busy) {
            let (mut removed, index_bytes) = (Vec::new(), shard.index_bytes());
            let mut take = |entry: Entry, why: Departure| removed.push((entry, why == Departure::Expired));
            let Some(session) = shard.evict_session(now, &mut || stripe.random(), &mut take) else {
                continue;
            };
            removed
                .iter()
                .for_each(|(entry, is_expired)| self.announce_removal((store, at), entry, *is_expired, now));
            let index_bytes = (index_bytes - shard.index_bytes()) as u64;
            drop(shard);
            freed.bytes += index_bytes;
            for (entry, is_expired) in removed {
                count_removed(entry, is_expired, &mut stripe, now, freed);
            }
            return Step::Freed(session.bytes + index_bytes);
        }
        if busy { Step::Busy } else { Step::Nothing }
    }

    /// Locks each shard that has evictable keys in turn. Skips a contended shard, and sets `busy`.
    fn evictable_shards<'a>(
        &self,
        (store, among): (&'a Store, Among<'_>),
        start: usize,
        expiring_only: bool,
        busy: &mut bool,
    ) -> impl Iterator<Item = (usize, LockedShard<'a>)> {
        let keyspace = store.keyspace();
        (0..keyspace.shards()).filter_map(move |offset| {
            let at = start.wrapping_add(offset) % keyspace.shards();
            let census = keyspace.unprotected_of(at);
            if census.keys == 0 || expiring_only && census.expiring == 0 {
                return None;
            }
            let shard = keyspace.try_lock_for(at, Duration::ZERO);
            *busy |= shard.is_none();
            Some((at, shard.filter(|_| self.may_evict_from((store, among), at))?))
        })
    }

    /// Fills the pool from uncontended shards. Returns the last shard, still locked, and whether any shard was
    /// contended or had a candidate. Stale candidates can keep a new candidate out of the pool, which does not mean
    /// that nothing is evictable.
    fn sample<'a>(
        &self,
        (store, among): (&'a Store, Among<'_>),
        policy: Policy,
        stripe: &mut Stripe,
        now: UnixMillis,
    ) -> (Option<(usize, LockedShard<'a>)>, bool) {
        let wanted = self.registry.eviction.samples();
        let (mut held, mut busy, mut seen, mut shards_sampled) = (None, false, 0, 0);
        let start = stripe.random() as usize;
        for (at, mut shard) in self.evictable_shards((store, among), start, policy.expiring_only, &mut busy) {
            let random = stripe.random();
            seen += shard.candidates(policy, now, random, wanted - seen, |hash, rank| {
                stripe.pool.offer(Candidate { rank, shard: at, hash });
            });
            shards_sampled += 1;
            held = Some((at, shard));
            if seen >= wanted || shards_sampled >= SHARDS_PER_STEP {
                break;
            }
        }
        (held, busy || seen > 0)
    }

    /// Takes the best candidate that is still evictable, and returns it with its shard locked. `held` is already
    /// locked.
    fn take_best<'a>(
        &self,
        (store, among): (&'a Store, Among<'_>),
        policy: Policy,
        stripe: &mut Stripe,
        mut held: Option<(usize, LockedShard<'a>)>,
        now: UnixMillis,
        busy: &mut bool,
    ) -> Option<(usize, LockedShard<'a>, u64)> {
        let mut in_use = Vec::new();
        let found = loop {
            let Some(best) = stripe.pool.take_best() else { break None };
            let locked = match held.take() {
                Some((at, shard)) if at == best.shard => Some(shard),
                other => {
                    drop(other);
                    store.keyspace().try_lock_for(best.shard, Duration::ZERO)
                }
            };
            let Some(shard) = locked else {
                *busy = true;
                in_use.push(best);
                continue;
            };
            let rank = shard
                .rank_at(best.hash, policy, now)
                .filter(|_| self.may_evict_from((store, among), best.shard));
            match rank {
                // The key was used after it was sampled, and another candidate is now better.
                Some(rank) if rank < best.rank && stripe.pool.best_rank().is_some_and(|next| next > rank) => {
                    stripe.pool.offer(Candidate { rank, ..best });
                }
                Some(_) => break Some((best.shard, shard, best.hash)),
                None => {}
            }
            held = Some((best.shard, shard));
        };
        in_use.into_iter().for_each(|candidate| stripe.pool.offer(candidate));
        found
    }

    /// Persists, replicates and publishes the removal. The shard is locked.
    fn announce_removal(
        &self,
        (store, shard): (&Store, usize),
        entry: &Entry,
        is_expired: bool,
        now: UnixMillis,
    ) {
        let listener = match &self.audience {
            Audience::Node(listener) => listener,
            Audience::Recovery(on_eviction) => return on_eviction(store, entry.key()),
        };
        self.registry.record_departure((store, shard), entry.key(), now);
        if !is_expired {
            store.prefixes.evicted(&self.registry.prefix_settings, entry, now);
        }
        let interest = self.registry.interests.now();
        if interest.is_none() {
            return;
        }
        let event =
            if is_expired { (EventClass::Expired, "expired") } else { (EventClass::Evicted, "evicted") };
        let cause = if is_expired { Cause::Expiry } else { Cause::Eviction };
        let mut notices = Notices::default();
        notices.add(interest, (store.index(), entry.key()), Some(cause), Some(event));
        if !notices.is_empty() {
            listener.on_changes(notices);
        }
    }
}

/// Counts a removed entry, and frees it unless freeing is slow.
pub(super) fn count_removed(
    entry: Entry,
    is_expired: bool,
    stripe: &mut Stripe,
    now: UnixMillis,
    freed: &mut Freed,
) {
    if is_expired {
        stripe.tally.expired += 1;
    } else {
        stripe.tally.evicted(&entry, now);
        freed.keys += 1;
    }
    freed.bytes += entry.footprint() as u64;
    freed.garbage.extend(entry.into_garbage());
}
