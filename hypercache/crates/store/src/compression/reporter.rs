//! Logs what has happened to the stores' compression.

use hypercache_telemetry::events::compression::{
    CompressionStarted, CompressionStopped, CompressionTrained, ValueDamaged,
};
use hypercache_telemetry::operation::COMPRESSION_TRAIN;
use hypercache_telemetry::{Event, Telemetry, nanoseconds};

use crate::compression::Change;
use crate::{Registry, Store};

/// Emits an event for each change since the previous call. The compression thread has too low a priority for that.
pub fn report(registry: &Registry, telemetry: &Telemetry) {
    for store in registry.all() {
        store.take_compression_events().into_iter().for_each(|change| emit(change, store, telemetry));
    }
}

fn emit(change: Change, store: &Store, telemetry: &Telemetry) {
    let name = &*store.name();
    match change {
        Change::Started => {
            let used_bytes = store.census().total_bytes() as u64;
            CompressionStarted { store: name, used_bytes, limit_bytes: store.limit_bytes() }.emit();
        }
        Change::Stopped => CompressionStopped { store: name, keys: store.compression_stats().keys }.emit(),
        Change::Trained { dictionary_bytes: bytes, samples, ratio, is_adopted, took } => {
            let duration_ns = nanoseconds(took);
            let trained = CompressionTrained { store: name, bytes, samples, ratio, is_adopted, duration_ns };
            telemetry.succeeded_with(COMPRESSION_TRAIN.in_store(name), took, || trained.emit());
        }
        Change::Damaged { key } => {
            let shown = telemetry.redaction().key(Some(&key));
            let (key_text, hash, key_prefix) = shown.parts();
            ValueDamaged { store: name, key_text, key_hash: hash.as_deref(), key_prefix }.emit();
        }
    }
}
