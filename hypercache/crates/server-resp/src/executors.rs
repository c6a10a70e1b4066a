//! Builds the executor chains. They are generic, so their code is generated here, in a fully optimized crate.

use std::sync::Arc;

use hypercache_cluster_routing::Routed;
use hypercache_command_dispatch::{Dispatch, Prepared};
use hypercache_command_engine::{Executor, Observed};
use hypercache_security::Guarded;
use hypercache_security::forwarded::Forwarded;
use hypercache_security::renamed::Renamed;

/// The chain for this node's clients.
pub fn for_clients(dispatch: &Dispatch) -> Arc<dyn Executor> {
    let state = dispatch.services();
    let routed = Routed::new(dispatch.clone(), state.router.clone());
    let (authenticator, rules) = (Arc::clone(&state.authenticator), Arc::clone(&state.clients.rules));
    let durability = Arc::clone(&state.durability);
    let is_loading = move || durability.loading.is_active();
    let guarded = Guarded::new(Prepared::new(routed, dispatch), authenticator, rules, is_loading);
    let observed = Observed::new(guarded, state.telemetry.clone(), Arc::clone(&state.profiler));
    if state.names.is_default() { Arc::new(observed) } else { Arc::new(Renamed(Box::new(observed))) }
}

/// The chain for the commands that other nodes forward.
pub fn for_peers(dispatch: &Dispatch) -> Arc<dyn Executor> {
    let state = dispatch.services();
    let checked = Forwarded::new(dispatch.clone(), Arc::clone(&state.authenticator));
    Arc::new(Observed::new(checked, state.telemetry.clone(), Arc::clone(&state.profiler)))
}
