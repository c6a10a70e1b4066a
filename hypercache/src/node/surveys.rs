//! Registers the queries that this node answers for other nodes.

use std::sync::Arc;

use crate::admin::NodeState;
use crate::admin::command_log::LogQuery;
use crate::admin::hot_keys::tracking;
use crate::backup::scheduler;
use crate::cluster::peers::Kind;
use crate::command::families::top_keys::TopKeys;
use crate::http;
use crate::http::HttpState;
use crate::node::key_hash;
use crate::redis_replication::follower::StatusQuery;
use crate::survey::Responder;

/// Starts to answer, if the node is in a cluster.
pub fn start(state: &NodeState, http: &Arc<HttpState>) {
    let Some(cluster) = &state.cluster else { return };
    let responder = Responder::default()
        .with::<StatusQuery>(&state.redis_replication.follower)
        .with::<scheduler::StateQuery>(&state.backups)
        .with::<TopKeys>(&state.registry)
        .with::<LogQuery>(&state.profiler)
        .with::<tracking::Control>(&state.profiler)
        .with::<tracking::Read>(&state.profiler);
    let responder = state.diagnosis.register(responder);
    let responder = state.bulk_jobs.register(responder);
    cluster.answer(Kind::Survey, Arc::new(http::survey::register(responder, http)));
    key_hash::start(&state.config.node.id, cluster, &state.telemetry);
}
