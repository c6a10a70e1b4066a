//! Creates the stores and keys that the services need before a run.

use std::sync::Arc;
use std::time::Instant;

use tokio::sync::watch;

use super::services::Service;
use super::traffic::{Pipeline, Traffic};
use crate::client::{LinkError, RespConnection};
use crate::plan::{ClientOptions, Phase, Plan};
use crate::prepare;
use crate::worker::Job;

/// Keys per pipeline of the preload. Each command waits for its whole pipeline to be replicated, so deep pipelines would
/// miss the latency SLO.
const PRELOAD_PIPELINE: u64 = 8;

/// The run's connection settings, with the service's client name and store.
pub fn options(service: &Service, usual: &ClientOptions) -> ClientOptions {
    let store = service.store().map(str::to_owned).or_else(|| usual.store.clone());
    ClientOptions { store, name: Some(service.client.clone()), ..usual.clone() }
}

/// Creates the services' dedicated stores, and waits until every target has them. If a server cannot create one, a
/// planted incident fails, and any other service uses the run's store.
pub async fn create_stores(
    plan: &Plan,
    phase: &mut Phase,
    interrupted: &watch::Receiver<bool>,
) -> Result<(), LinkError> {
    let until = Instant::now() + plan.args.wait;
    for service in &mut phase.services {
        for (number, target) in phase.targets.iter().enumerate() {
            let Some((name, settings)) = &service.own_store else { break };
            let mut connection = prepare::open(target, plan, until, interrupted).await?;
            let deadline = || Instant::now() + plan.args.timeout;
            if number > 0 {
                prepare::await_store(&mut connection, name, plan.args.timeout).await?;
            }
            if prepare::ensure_store(&mut connection, name, settings, deadline()).await? {
                continue;
            }
            if phase.planted.is_some() {
                let reply = "this scenario needs a HyperCache node, a free store index and permission to create a store";
                return Err(LinkError::Refused { command: "STORE CREATE", reply: reply.to_owned() });
            }
            Arc::make_mut(service).own_store = None;
        }
    }
    Ok(())
}

/// Writes the initial keys of every service through the first target.
///
/// Fails if the server rejects a write, because the run would then not cause the incident that it reports. The tour
/// continues, so that it outlasts a user's experiments with the cluster.
pub async fn preload(job: &Job, interrupted: &watch::Receiver<bool>) -> Result<(), LinkError> {
    let deadline = || Instant::now() + job.timeout;
    for service in &job.phase.services {
        let options = options(service, &job.options);
        let mut connection = RespConnection::open(&job.phase.targets[0], &options, deadline()).await?;
        let mut traffic = Traffic::new(Arc::clone(service), 0, job.seed, 0);
        let end = service.first_id + service.keys;
        let mut next = service.first_id;
        while next < end && !*interrupted.borrow() {
            let mut pipeline = Pipeline::default();
            (next..end.min(next + PRELOAD_PIPELINE)).for_each(|id| traffic.write(id, &mut pipeline));
            next += PRELOAD_PIPELINE;
            let rejection =
                connection.first_error(&pipeline.bytes, pipeline.requests.len(), deadline()).await?;
            if let Some(reply) = rejection.filter(|_| job.phase.acts.is_empty()) {
                return Err(LinkError::Refused { command: "a write", reply });
            }
        }
    }
    Ok(())
}
