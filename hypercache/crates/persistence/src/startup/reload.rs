//! Reloads the data from disk while the node runs, for `DEBUG`.

use std::sync::Arc;

use hypercache_command::ReplyError;
use hypercache_command::context::Locks;
use hypercache_command::error::Cause;
use hypercache_config::{NodePersistence, Recovery};
use hypercache_persistence_files::Manifest;
use hypercache_persistence_files::log::read;
use hypercache_store::captures::{Scope, Work};
use hypercache_store::clock::unix_millis;

use crate::loading::Loading;
use crate::startup::{Found, OpenParams, RecoveryError, empty};
use crate::{Storage, wal_directory};

/// The same text as in Redis.
const FAILED: ReplyError =
    ReplyError::err("Error trying to load the AOF files, check server logs.").caused_by(Cause::Server);

impl Storage {
    /// Empties the stores that have a WAL and reloads them, as at startup. Clients get `LOADING` meanwhile.
    ///
    /// Fails if a script runs too long, or if loading fails. In the second case the stores are incomplete, and the node
    /// must be restarted.
    pub fn reload(&self, loading: &Loading) -> Result<(), ReplyError> {
        let _claim = self.registry.captures.claim(Work::Reload, Scope::Node, || true).ok_or(FAILED)?;
        loading.begin(unix_millis() / 1000, self.log.size_bytes());
        // Taking all locks once waits for the commands that have already started.
        let outcome = Locks::of_all(&self.registry).map(drop).and_then(|()| {
            self.registry.feed.end("the data is reloaded from disk");
            let settings =
                NodePersistence { recover_to: None, recovery: Recovery::Strict, ..self.settings.clone() };
            let opening = OpenParams {
                disk: Arc::clone(&self.disk),
                directory: &self.directory,
                registry: &self.registry,
                settings: &settings,
                loading,
                telemetry: &self.telemetry,
            };
            self.log.write(self.log.appended()).map_err(|_| FAILED)?;
            let mut manifest = self.manifest.upgradable_read().clone();
            let logs = |number| {
                self.registry.all().any(|store| store.disk_id() == number && store.wal_policy().is_some())
            };
            manifest.stores.retain(|persisted| logs(persisted.number));
            opening.reload(&manifest).map_err(|_| FAILED)
        });
        loading.end();
        outcome
    }
}

impl OpenParams<'_> {
    fn reload(&self, manifest: &Manifest) -> Result<(), RecoveryError> {
        for store in self.registry.all().filter(|store| manifest.store_entry(store.disk_id()).is_some()) {
            empty(store);
            // Reset the shards' clocks, because the records are older.
            (0..store.keyspace().shards()).for_each(|shard| store.keyspace().lock(shard).set_time(0));
        }
        let (directory, mut found) =
            (wal_directory(self.directory, manifest.log_id), Found::nothing(self.registry));
        let destinations = self.load_snapshots(manifest, &mut found)?;
        let segments = read::segments(&*self.disk, &directory)?;
        self.replay_log(manifest, (&directory, segments), &destinations, false, &mut found)?;
        self.restart_session_ttls();
        Ok(())
    }
}
