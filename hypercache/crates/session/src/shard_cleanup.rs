//! Removes a client's state from a shard without making an I/O thread wait for a long-running script.

use std::sync::Arc;

use hypercache_data::keyspace::shard::Shard;
use hypercache_store::Registry;

/// Runs `work` under the shard's lock. If a long-running script may hold the lock, `work` is deferred until the script
/// ends.
pub fn later(
    registry: &Arc<Registry>,
    store: usize,
    shard: usize,
    work: impl FnOnce(&mut Shard) + Send + 'static,
) {
    let Some(found) = registry.slot(store) else { return };
    match registry.script_gate.lock(found.keyspace(), shard, false) {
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
