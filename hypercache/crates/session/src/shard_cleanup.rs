//! Removes a client's state from a shard without making an I/O thread wait for a long command or script.

use std::sync::Arc;
use std::time::Duration;

use hypercache_data::keyspace::shard::Shard;
use hypercache_store::Registry;

/// Runs `work`, which must access no entry, under the shard's lock. If a long-running script may hold the lock, `work` is
/// deferred until the script ends.
pub fn later(
    registry: &Arc<Registry>,
    store: usize,
    shard: usize,
    work: impl FnOnce(&mut Shard) + Send + 'static,
) {
    let Some(found) = registry.slot(store) else { return };
    let beside = found.keyspace().try_lock_beside(shard, std::iter::empty(), Duration::from_millis(1));
    match beside.map_or_else(|| registry.script_gate.lock(found.keyspace(), shard, false), Ok) {
        Ok(mut locked) => work(&mut locked),
        Err(_) => {
            let again = Arc::clone(registry);
            registry.script_gate.defer(Box::new(move || {
                if let Some(found) = again.slot(store) {
                    work(&mut found.keyspace().lock(shard));
                }
            }));
        }
    }
}
