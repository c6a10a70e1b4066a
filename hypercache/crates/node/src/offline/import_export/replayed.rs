//! Replays an append-only file in memory, so that its result can be sent to a cluster key by key. The commands themselves
//! could not be sent, because their keys may belong to different nodes.

use std::path::Path;
use std::sync::{Arc, Weak};

use hypercache_admin::NodeState;
use hypercache_config::{Config, MemoryLimit, Overrides, database, environment};
use hypercache_persistence_files::backup::{Contents, Dataset, Key, StoreInfo, Visit};
use hypercache_persistence_files::redis_files::{Progress, Torn};
use hypercache_store::clock::unix_millis;
use hypercache_telemetry::{Telemetry, TelemetryGuard};

use crate::offline::import_export::Transfer;
use crate::offline::import_export::import::load;
use crate::{memory_budget, start_telemetry};

struct Replayed {
    state: Arc<NodeState>,
    transfer: Transfer,
    torn: Option<Torn>,
    _telemetry: Option<TelemetryGuard>,
}

/// Makes the reading of Redis data files fail before it exceeds the memory of the cgroup or the machine.
pub fn limit_memory() {
    memory_budget::limit(MemoryLimit::Auto.resolve().bytes, Weak::new());
}

/// Loads Redis data files into a temporary node that has no listeners and no data directory.
pub fn replay_in_memory(from: &Path, progress: Progress<'_>) -> Result<Box<dyn Dataset>, String> {
    Ok(replay(from, progress, None)?.0)
}

/// As `replay_in_memory`, in a process that may have started its telemetry. Also returns the number of commands.
pub(super) fn replay(
    from: &Path,
    progress: Progress<'_>,
    started: Option<&Telemetry>,
) -> Result<(Box<dyn Dataset>, u64), String> {
    let renames = environment::of_process().filter(|(name, _)| name == environment::RENAMES_VARIABLE);
    let mut config =
        Config::load(&Overrides::default(), renames).map_err(|errors| errors.to_string())?.config;
    (config.telemetry.log.stdout, config.telemetry.log.files) = (false, false);
    let (telemetry, guard) = match started {
        Some(telemetry) => (telemetry.clone(), None),
        None => start_telemetry(&config).map(|(it, guard)| (it, Some(guard))).map_err(|it| it.to_string())?,
    };
    let state = crate::state(config, telemetry).map_err(|error| error.to_string())?;
    let (transfer, torn) = load(&state, from, progress).map_err(|error| error.to_string())?;
    let commands = transfer.commands;
    Ok((Box::new(Replayed { state, transfer, torn, _telemetry: guard }), commands))
}

impl Dataset for Replayed {
    fn scan(&mut self, visit: Visit<'_>) -> Result<Contents, String> {
        let (now, mut stores) = (unix_millis(), Vec::new());
        for store in self.state.registry.all().filter(|store| store.census().keys > 0) {
            let number = database::number_in(&store.name()).unwrap_or(store.index());
            stores.push(StoreInfo::of_database(number));
            let mut result = Ok(());
            store.keyspace().scan(0, usize::MAX, |seen| {
                if result.is_ok() {
                    result = visit(number, Key::of(&seen, now));
                }
            });
            result?;
        }
        stores.sort_by_key(|store| store.index);
        Ok(Contents {
            stores,
            libraries: self.state.scripting.libraries().map_err(|error| error.to_string())?,
            skipped: self.transfer.left_out.clone(),
            warnings: self.transfer.warnings.clone(),
            truncation: self.torn.as_ref().map(Torn::to_string),
            ..Contents::default()
        })
    }
}
