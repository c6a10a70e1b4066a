//! Writes the keys of a resharding store to its shadow store.

use std::time::Instant;

use hypercache_command::context::{Locks, Place, Stamp};
use hypercache_command::spec::Run;
use hypercache_command::table::table;
use hypercache_command::{Call, Context, ReplyError, error};
use hypercache_resp::{OwnedArgs, Protocol, ReplyWriter};
use hypercache_session::pending_commit::PendingCommit;
use hypercache_store::Store;
use hypercache_store::clock::unix_millis;

use crate::Engine;

impl Engine {
    /// Runs single-key writes under `locks`, commits them as one record and releases the locks. Unlike a client's writes, they
    /// cause no notifications and evict nothing.
    ///
    /// # Errors
    /// A write failed, or its key is not locked. The writes before it are committed.
    pub fn write_to_shadow<'a>(
        &'a self,
        store: &'a Store,
        mut locks: Locks<'a>,
        writes: &[OwnedArgs],
    ) -> Result<PendingCommit, ReplyError> {
        let (stamp, received) = (Stamp { now: unix_millis(), seed: 0 }, Instant::now());
        let mut reply = ReplyWriter::new(Protocol::Resp3);
        for args in writes.iter().map(OwnedArgs::view) {
            let command = table().resolve(args);
            let key =
                args.get(1).filter(|key| command.has_one_key(args) && locks.cover(Place::within(store, key)));
            let (Run::Data(handler), Some(key), true) =
                (command.spec.run, key, command.spec.takes(args.len()))
            else {
                return Err(error::SYNTAX);
            };
            // Only the source knows when a session ends.
            locks.touch_session(&self.registry, store.index(), key, stamp.now);
            let mut context = Context::with_locks(stamp, &self.registry, store, locks);
            reply.truncate(0);
            let outcome = handler(&mut context, args, &mut reply);
            if context.effects().changes > 0 {
                self.record(
                    &mut context,
                    (&Call { command, args, received, position: 0 }, store),
                    stamp.seed,
                );
            }
            if let Some(aside) = context.take_aside() {
                self.disposal.discard(aside.garbage);
            }
            locks = context.into_locks();
            outcome?;
        }
        Ok(self.submit(&mut locks))
    }
}
