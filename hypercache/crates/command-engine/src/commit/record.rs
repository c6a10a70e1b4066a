//! Encodes a write for the WAL, for the replication stream of each partition that it changes, and for Redis replicas.

use hypercache_command::context::{Locks, Place};
use hypercache_command::propagate::Propagation;
use hypercache_command::spec::Flags;
use hypercache_command::table::table;
use hypercache_command::{Call, Context};
use hypercache_data::value::number;
use hypercache_persistence_files::record;
use hypercache_persistence_files::record::ReplayInputs;
use hypercache_resp::{Args, OwnedArgs};
use hypercache_store::Store;
use hypercache_store::streams::{Section, Streams};
use smallvec::SmallVec;

use crate::Engine;

impl Engine {
    /// Records a write, or the commands that replace it, if a WAL or a replica needs it. `seed` is the command's
    /// initial random seed.
    #[inline(always)]
    pub(crate) fn record<'a>(
        &'a self,
        context: &mut Context<'a>,
        (call, store): (&Call<'_>, &Store),
        seed: u64,
    ) {
        if store.wal_policy().is_some()
            || context.has_replacement()
            || self.registry.streams().is_some()
            || self.registry.feed.is_active()
        {
            self.append_records(context, (call, store), seed);
        }
    }

    #[inline(never)]
    fn append_records<'a>(
        &'a self,
        context: &mut Context<'a>,
        (call, store): (&Call<'_>, &Store),
        seed: u64,
    ) {
        let (recorder, streams) = (self.registry.recorder(), self.registry.streams());
        let (recorded, after) = (context.take_recorded(), context.stamp());
        let locks = context.locks();
        let mut add = |store: &Store, with: ReplayInputs, args: Args<'_>| {
            let with = ReplayInputs { now: after.now, ..with };
            if let (Some(recorder), Some(wal_policy)) = (recorder, store.wal_policy()) {
                let with = ReplayInputs { store: store.disk_id(), ..with };
                let write = |record: &mut Vec<u8>| record::push(record, with, args.iter());
                locks.writes.add(recorder, (store.index(), wal_policy), write);
            }
            if let Some(streams) = streams {
                self.pass_on(locks, (streams, store), with, args);
            }
            if let Some(propagation) = Propagation::begin(&self.registry, store, locks) {
                // A replica saves after `FLUSHALL`, but not after the `FLUSHDB` of each store that is recorded for it.
                if streams.is_some() || !call.command.spec.flags.has(Flags::EVERY_STORE) {
                    propagation.command(args, with.default_ttl != 0);
                } else if store.index() == 0 {
                    propagation.command(OwnedArgs::new(["FLUSHALL"]).view(), false);
                }
            }
        };
        let with = ReplayInputs { default_ttl: recorded.default_ttl_ms, ..ReplayInputs::default() };
        let Some(instead) = recorded.instead else {
            let seed = if after.seed == seed { 0 } else { seed };
            add(store, ReplayInputs { seed, ..with }, call.args);
            return;
        };
        for (index, args) in &instead {
            if let Some(store) = self.registry.get(*index) {
                add(store, with, args.view());
            }
        }
    }

    /// Adds a write to the replication streams of the partitions that it changes.
    fn pass_on<'a>(
        &'a self,
        locks: &mut Locks<'a>,
        (streams, store): (&'a dyn Streams, &Store),
        with: ReplayInputs,
        args: Args<'_>,
    ) {
        let with = ReplayInputs { store: store.shared_as(), ..with };
        let is_volatile = || store.wal_policy().is_none();
        if let Some(shard) = locks.only_shard_of(store) {
            let Section { partition, shard } = self.registry.section(store, shard);
            if streams.has_replicas(partition) {
                locks.writes.pass_on(streams, (partition, &[shard]), is_volatile(), encode(with, args));
            }
            return;
        }
        let section = |key: &[u8]| {
            let place = Place::of(&self.registry, store.index(), key)?;
            Some(self.registry.section(store, place.shard))
        };
        let positions = table().resolve(args).spec.keys.positions(args);
        let keys = positions.filter_map(|at| Some((section(&args[at])?, &args[at])));
        let keys: SmallVec<(Section, &[u8]), 4> = keys.collect();
        let Some((first, _)) = keys.first() else {
            return self.pass_flush_on(locks, (streams, store), with, args);
        };
        if keys.iter().all(|(section, _)| section.partition == first.partition) {
            if streams.has_replicas(first.partition) {
                let shards: SmallVec<u32, 4> = keys.iter().map(|(section, _)| section.shard).collect();
                locks.writes.pass_on(streams, (first.partition, &shards), is_volatile(), encode(with, args));
            }
            return;
        }
        // A replica may not hold all of the keys, so each partition gets the resulting values of its own.
        for (Section { partition, shard }, key) in keys {
            if streams.has_replicas(partition)
                && let Some(request) = locks.remake(&self.registry, store.index(), key)
            {
                locks.writes.pass_on(
                    streams,
                    (partition, &[shard]),
                    is_volatile(),
                    encode(with, request.view()),
                );
            }
        }
    }

    /// As `pass_on`, for a command without keys. The only such write is a partition flush, whose last argument is the
    /// partition number.
    fn pass_flush_on<'a>(
        &'a self,
        locks: &mut Locks<'a>,
        (streams, store): (&'a dyn Streams, &Store),
        with: ReplayInputs,
        args: Args<'_>,
    ) {
        let number = args.get(args.len().saturating_sub(1)).and_then(number::decimal);
        let Some(number) = number.and_then(|number| usize::try_from(number).ok()) else { return };
        let number = if store.group().is_sharded() { number } else { 0 };
        let per_partition = self.registry.shards_per_partition(store.group());
        let partition = self.registry.section(store, number.saturating_mul(per_partition)).partition;
        if streams.has_replicas(partition) {
            let shards: Vec<u32> = (0..u32::try_from(per_partition).unwrap_or(u32::MAX)).collect();
            locks.writes.pass_on(
                streams,
                (partition, &shards),
                store.wal_policy().is_none(),
                encode(with, args),
            );
        }
    }
}

/// Returns a closure that appends the request to a record.
fn encode<'a>(with: ReplayInputs, args: Args<'a>) -> impl FnOnce(&mut Vec<u8>) + 'a {
    move |record| record::push(record, with, args.iter())
}
