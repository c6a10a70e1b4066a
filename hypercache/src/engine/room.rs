//! Room for what commands write.

use std::hint::cold_path;

use crate::client::Session;
use crate::command::Call;
use crate::command::ReplyError;
use crate::command::context::Effects;
use crate::command::context::Garbage;
use crate::command::error;
use crate::command::spec::Flags;
use crate::engine::Engine;
use crate::store::Store;
use crate::store::eviction::Freed;
use crate::store::registry::LimitReached;
use crate::telemetry::Event;
use crate::telemetry::events::store::StoreWriteRefused;
use crate::telemetry::nanoseconds;

impl Engine {
    /// Makes room for a command that needs some, before any lock is taken for it. What had to go, if something had; an error where
    /// nothing more may go.
    #[inline(always)]
    pub fn room(&self, call: &Call<'_>, session: &Session) -> Result<Option<Effects>, ReplyError> {
        if !call.command.spec.flags.has(Flags::DENYOOM) {
            return Ok(None);
        }
        // One that has been dropped is told of when the command runs: in a transaction another may be selected by then.
        let Some(store) = self.registry.selected(session.selected()) else { return Ok(None) };
        let (effects, reached) = self.make_room(store, call, session);
        match reached {
            None => Ok(effects),
            Some(LimitReached { reason, used_bytes, limit_bytes }) => {
                cold_path();
                StoreWriteRefused { store: &store.name(), reason, used_bytes, limit_bytes }.emit();
                Err(error::OUT_OF_MEMORY)
            }
        }
    }

    /// Makes room for what a script may write. What had to go, if something had, and whether the store that its client has selected is at
    /// its memory limit, or the node is, and nothing more may go.
    pub fn room_for_script(&self, call: &Call<'_>, session: &Session) -> (Option<Effects>, bool) {
        let Some(store) = self.registry.selected(session.selected()) else {
            return (None, false);
        };
        let (effects, reached) = self.make_room(store, call, session);
        (effects, reached.is_some())
    }

    #[inline(always)]
    fn make_room(
        &self,
        store: &Store,
        call: &Call<'_>,
        session: &Session,
    ) -> (Option<Effects>, Option<LimitReached>) {
        let (mut freed, mut reached) = self.evictor.make_room(store, call.args.bytes() as u64, session.now());
        if self.registry.streams().is_some() && reached.is_none() {
            cold_path();
            reached = self.make_room_on_replicas((store, call), session.now(), &mut freed);
        }
        (freed.map(|freed| self.note_freed(freed)), reached)
    }

    #[cold]
    fn note_freed(&self, freed: Freed) -> Effects {
        if !freed.garbage.is_empty() {
            self.disposal.discard(Garbage::of_values(freed.garbage));
        }
        if freed.keys > 0 {
            self.diagnostics.latency.sample("eviction-cycle", nanoseconds(freed.took));
        }
        let evicted = u32::try_from(freed.keys).unwrap_or(u32::MAX);
        let making_room_ns = nanoseconds(freed.took);
        Effects { evicted, evicted_bytes: freed.bytes, making_room_ns, ..Effects::default() }
    }
}
