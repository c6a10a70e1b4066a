//! Lets a connection wait for a shard without holding up the other connections of its thread.

use std::sync::Arc;
use std::time::Instant;

use hashbrown::HashMap;
use hypercache_command::context::{Effects, Locks, Places};
use hypercache_command::error::Postponed;
use hypercache_command::{Command, ReplyError};
use hypercache_diagnosis_workload::activity::{Event, Measure};
use hypercache_session::Session;
use hypercache_session::hold::Hold;
use hypercache_session::session::Thread;
use hypercache_store::script_gate::Impatience;
use hypercache_telemetry::nanoseconds;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::Engine;

/// The hold that the waiters of each shard share, by store and shard index.
pub(super) type LockWaits = Arc<Mutex<HashMap<(usize, usize), Hold>>>;

/// Makes the locks fail with `error::LOCKED` instead of waiting long, if the session shares its thread.
#[inline]
pub fn impatience(session: &Session) -> Option<Impatience> {
    matches!(session.thread, Thread::Shared).then(Impatience::begin)
}

impl Engine {
    /// Calls `lock` with `impatience`. `places` returns all keys of the command, if they are known, and whether it
    /// writes, so that it need not wait for a long command on other keys.
    #[inline]
    pub fn lock_or_yield<'a>(
        &'a self,
        session: &Session,
        lock: impl FnOnce() -> Result<Locks<'a>, ReplyError>,
        places: impl FnOnce() -> Option<(Places, bool)>,
    ) -> Result<Locks<'a>, ReplyError> {
        let _impatience = impatience(session);
        lock().or_else(|error| {
            let epoch = self.registry.epoch();
            let places = (error.postponed() == Some(Postponed::Locked)).then(places).flatten();
            // A shard evicts nothing during a loan, and all shards may have one.
            let is_behind = || self.registry.get(session.store).is_none_or(|it| self.evictor.is_behind(it));
            let places = places.filter(|(_, writes)| !writes || !is_behind());
            let locks = places.and_then(|(places, _)| Locks::beside_loans(&self.registry, places));
            locks.filter(|_| self.registry.epoch() == epoch).ok_or(error)
        })
    }

    /// A hold for a command that has just failed with `error::LOCKED` on this thread. It ends when the shard is released, or
    /// when a script becomes overdue. The next attempt knows nothing of the wait, so the hold reports it.
    #[cold]
    pub fn hold_for_lock(&self, command: &'static Command, session: &Session) -> Hold {
        let (mut shared, began) = (self.watch_shard(Impatience::refused(&self.registry)), Instant::now());
        let (telemetry, profiler) = (self.telemetry.clone(), Arc::clone(&self.profiler));
        let (source, store) = (session.client.source(Some(command)), session.store);
        let wait = async move {
            shared.released().await;
            let lock_wait_ns = nanoseconds(began.elapsed());
            telemetry.meters().lock_waited(lock_wait_ns);
            profiler.stalls.judge(command, &Effects { lock_wait_ns, ..Effects::default() }, lock_wait_ns, 0);
            let amounts = &[(Measure::Waited, lock_wait_ns as f64 / 1e9)];
            profiler.costs.add_event(source, (store, None), Event { amounts, weight: 1.0 });
        };
        Hold { database: Hold::LOCK, ..Hold::until(wait) }
    }

    /// One thread per shard queues for the lock on behalf of all held commands.
    fn watch_shard(&self, place @ (store, shard): (usize, usize)) -> Hold {
        let mut waits = self.lock_waits.lock();
        let hold = waits.entry(place).or_insert_with(|| {
            let (released, progress) = watch::channel(None);
            let (registry, waits) = (Arc::clone(&self.registry), Arc::clone(&self.lock_waits));
            tokio::task::spawn_blocking(move || {
                if let Some(keyspace) = registry.slot(store).map(|store| store.keyspace()) {
                    keyspace.set_stuck(shard, true);
                    drop(registry.script_gate.lock(keyspace, shard, false));
                    keyspace.set_stuck(shard, false);
                }
                waits.lock().remove(&place);
                released.send_replace(Some(Ok(())));
            });
            Hold { database: Hold::LOCK, progress }
        });
        hold.clone()
    }
}
