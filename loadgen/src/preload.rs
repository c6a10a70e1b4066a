//! Writes every key once before a phase, so that reads hit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use tokio::sync::watch;

use crate::client::{LinkError, RespConnection};
use crate::cluster::ClusterClient;
use crate::keys::KeyChoice;
use crate::link::{Exchange, Link};
use crate::operation::Operation;
use crate::plan::{ClientOptions, Phase, Transport};
use crate::request::{Generator, TEXT_KEY, Workload};
use crate::response::Verdict;
use crate::slots::Address;
use crate::worker::Job;

/// The maximum size of a pipeline, unless a single value is larger.
const GROUP_BYTES: usize = 4 * 1024 * 1024;

const PIPELINE_MAX: usize = 256;

/// The targets that each need a preload.
pub fn independent_targets<'p>(phase: &'p Phase, options: &ClientOptions) -> &'p [String] {
    if options.cluster { &phase.targets[..1] } else { &phase.targets }
}

/// Writes the keys of the phase to each target. Returns the counts of error replies by error code.
pub async fn preload(
    job: &Job,
    interrupted: &watch::Receiver<bool>,
    mut on_progress: impl FnMut(u64),
) -> Result<BTreeMap<String, u64>, LinkError> {
    let (phase, options, timeout) = (&job.phase, &job.options, job.timeout);
    let mut workload = Workload::clone(&phase.workload);
    workload.mix = "set".parse().expect("the operation exists");
    workload.keys.choice = KeyChoice::Sequential;
    let group = (GROUP_BYTES / workload.values.size().max().max(1)).clamp(1, PIPELINE_MAX);
    let workload = Arc::new(workload);
    let mut errors = BTreeMap::new();
    // Without `--cluster`, the targets may be independent servers, so each gets every key.
    for target in independent_targets(phase, options) {
        let mut link = Link::open(phase.transport, target, options, Instant::now() + timeout).await?;
        let mut left = workload.keys.count;
        let mut generator = Generator::for_preload(Arc::clone(&workload), job.seed, 0, 1);
        let mut exchange = Exchange::default();
        while left > 0 && !*interrupted.borrow() {
            let size = usize::try_from(left).unwrap_or(usize::MAX).min(group);
            exchange.draw(&mut generator, size);
            link.send_pipeline(&mut exchange, &mut generator, Instant::now() + timeout).await?;
            for response in &exchange.responses {
                if let Verdict::Error(prefix) = &response.verdict {
                    *errors.entry(prefix.to_string()).or_default() += 1;
                }
            }
            left -= size as u64;
            on_progress(size as u64);
        }
    }
    Ok(errors)
}

/// Writes the string that the `WrongType` and `NotInteger` operations need, if the mix has them.
pub async fn prepare_errors(job: &Job) -> Result<(), LinkError> {
    let (phase, options, timeout) = (&job.phase, &job.options, job.timeout);
    let needs_text = |operation| matches!(operation, Operation::WrongType | Operation::NotInteger);
    if phase.transport == Transport::Http || !phase.workload.mix.operations().any(needs_text) {
        return Ok(());
    }
    for target in independent_targets(phase, options) {
        let deadline = || Instant::now() + timeout;
        let mut owner = Address::from(target.as_str());
        if options.cluster {
            owner = ClusterClient::open(target, options, deadline()).await?.owner(TEXT_KEY).clone();
        }
        let mut connection = RespConnection::open(&owner, options, deadline()).await?;
        connection.require("SET", &[b"SET", TEXT_KEY, b"text"], deadline()).await?;
    }
    Ok(())
}
