//! Registers the queries that this node answers for other nodes.

use std::sync::Arc;

use hypercache_admin::NodeState;
use hypercache_admin::budgets::BudgetCheck;
use hypercache_admin::command_log::LogQuery;
use hypercache_admin::hot_keys::tracking;
use hypercache_backup::{rpc, scheduler};
use hypercache_cluster::peers::Kind;
use hypercache_cluster::survey::Responder;
use hypercache_diagnosis::top_keys::Candidates;
use hypercache_redis_link::follower::StatusQuery;
use hypercache_server_http::HttpState;

use crate::key_hash;

/// Starts to answer, if the node is in a cluster.
pub fn start(state: &NodeState, http: &Arc<HttpState>) {
    let Some(cluster) = &state.cluster else { return };
    let responder = Responder::default()
        .with::<StatusQuery>(&state.redis_replication.follower)
        .with::<scheduler::StateQuery>(&state.backups)
        .with::<rpc::Restoring>(&state.registry)
        .with::<rpc::RestoringStore>(&state.registry)
        .with::<BudgetCheck>(&state.registry)
        .with::<Candidates>(&state.registry)
        .with::<LogQuery>(&state.profiler)
        .with::<tracking::Control>(&state.profiler)
        .with::<tracking::Read>(&state.profiler);
    let responder = state.diagnosis.register(responder);
    let responder = state.bulk_jobs.register(responder);
    cluster.answer(Kind::Survey, Arc::new(hypercache_admin::api::register_surveys(responder, http)));
    key_hash::start(&state.config.node.id, cluster, &state.telemetry);
}
