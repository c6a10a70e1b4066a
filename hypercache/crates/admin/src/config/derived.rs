//! Keeps `cache.max_memory: auto` in step with a container limit that changes.

use std::sync::atomic::Ordering::Relaxed;

use hypercache_config::setting::Slot;
use parking_lot::Mutex;

use crate::NodeState;
use crate::config::live;

pub(super) const MAX_MEMORY: &str = "maxmemory";

#[derive(Debug, Default)]
pub(super) struct Derived(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The derived value, once it has replaced the value from startup.
    value: Option<String>,
    /// Whether `CONFIG SET` overrides the derived value.
    is_overridden: bool,
}

impl Derived {
    /// Call this before a `CONFIG SET` or `CONFIG UNSET` of `MAX_MEMORY` is applied.
    pub(super) fn note_override(&self, is_set: bool) {
        self.0.lock().is_overridden = is_set;
    }

    /// The value to which `CONFIG UNSET` returns, if it has changed since startup.
    pub(super) fn value(&self) -> Option<String> {
        self.0.lock().value.clone()
    }
}

/// Makes `bytes` the value of `cache.max_memory: auto`. A size that the operator has set stays in effect.
pub fn set_max_memory(node: &NodeState, bytes: u64) {
    if !node.config.cache.derives_max_memory {
        return;
    }
    let mut state = node.overrides.derived.0.lock();
    if !state.is_overridden {
        live::set(node, const { Slot::of("cache.max_memory") }, bytes.cast_signed());
    }
    node.registry.configured_limit_bytes.store(bytes, Relaxed);
    state.value = Some(bytes.to_string());
}
