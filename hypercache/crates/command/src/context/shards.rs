//! Reads whole shards, for commands that name no keys.

use hypercache_data::keyspace::LockedShard;
use hypercache_data::keyspace::seen::Seen;
use hypercache_data::keyspace::shard::Shard;
use hypercache_data::keyspace::table::Position;
use hypercache_store::Store;
use hypercache_store::script_gate::Denied;

use crate::{Context, ReplyError, error};

impl<'a> Context<'a> {
    /// Visits the store's entries that this node leads, in hash order; see `Keyspace::scan`. Shards are
    /// locked one at a time, unless all are held already.
    pub fn scan(
        &self,
        from: Position,
        count: usize,
        visit: impl FnMut(Seen<'_>),
    ) -> Result<Option<Position>, ReplyError> {
        let keyspace = self.store.keyspace();
        if self.locks.whole {
            return Ok(keyspace.scan_by(from, count, visit, |shard, at, count, visit| {
                if self.leads(shard) { self.held(shard).scan(at, count, visit) } else { None }
            }));
        }
        let mut denied = None;
        let next =
            keyspace.scan_by(from, count, visit, |shard, at, count, visit| match self.lock_one(shard) {
                // Other leaders report their own shards.
                Ok(_) if !self.leads(shard) => None,
                Ok(shard) => shard.scan(at, count, visit),
                Err(error) => {
                    denied = Some(error);
                    Some(at)
                }
            });
        denied.map_or(Ok(next), Err)
    }

    /// Whether this node leads a shard of the store.
    pub fn leads(&self, shard: usize) -> bool {
        self.leads_in(self.store, shard)
    }

    /// Like `leads`, in any store.
    pub fn leads_in(&self, store: &Store, shard: usize) -> bool {
        self.locks.led(self.registry, store, shard)
    }

    /// The number of keys in the shards of the store that this node leads. Takes no lock.
    pub fn led_keys(&self) -> usize {
        match self.registry.streams() {
            None => self.store.keyspace().keys_where(|_| true),
            Some(_) => self.store.keyspace().keys_where(|shard| self.leads(shard)),
        }
    }

    /// Reads one shard of the store.
    pub fn with_shard<R>(&self, shard: usize, read: impl FnOnce(&Shard) -> R) -> Result<R, ReplyError> {
        if self.locks.whole {
            return Ok(read(self.held(shard)));
        }
        Ok(read(&*self.lock_one(shard)?))
    }

    /// Like `with_shard`, for any store. Fails if the store was created after everything was locked.
    pub fn with_shard_of<R>(
        &self,
        store: &'a Store,
        shard: usize,
        read: impl FnOnce(&Shard) -> R,
    ) -> Result<R, ReplyError> {
        if self.locks.whole {
            let at = self.locks.position((store.index(), shard));
            return Ok(read(&self.locks.held[at.map_err(|_| error::NO_STORE)?].data));
        }
        Ok(read(&*self.lock_any(store, shard)?))
    }

    /// Locks one shard of the selected store. No other lock may be held.
    pub(super) fn lock_one(&self, shard: usize) -> Result<LockedShard<'a>, ReplyError> {
        let locked = self.lock_any(self.store, shard)?;
        self.check_selected().map(|()| locked)
    }

    /// Locks one shard of any store. No other lock may be held.
    fn lock_any(&self, store: &'a Store, shard: usize) -> Result<LockedShard<'a>, ReplyError> {
        let locked = self.registry.script_gate.lock(store.keyspace(), shard, false);
        locked.map_err(|denied| match denied {
            Denied::Busy(overdue) => ReplyError::busy(overdue),
            Denied::Held => error::LOCKED,
            Denied::GiveWay => unreachable!("only who holds locks has to give way"),
        })
    }

    pub(super) fn held(&self, shard: usize) -> &Shard {
        let first = self.locks.held.partition_point(|lock| lock.store() < self.store.index());
        &self.locks.held[first + shard].data
    }
}
