//! Records a history of concurrent operations and checks it for consistency.
//!
//! Each `worker` sends commands through a `caller`. `linearizable` checks the history of a key against the model in
//! `register`, `list` checks the lists, and `analysis` reports the result.

mod analysis;
mod args;
mod caller;
mod linearizable;
mod list;
mod operation;
mod pipeline;
mod register;
mod worker;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::time::{Duration, Instant, SystemTime};

use anyhow::Context;
use hypercache_base::epoch::since_epoch;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::history::analysis::{Analysis, KeyHistory};
pub use crate::history::args::HistoryArgs;
use crate::history::caller::{Caller, Common};
use crate::history::register::Action;
use crate::history::worker::{KeyKind, OperationLog, Worker};
use crate::output;
use crate::plan::ClientOptions;

/// The interval between attempts of a final read.
const PAUSE: Duration = Duration::from_millis(50);

/// The minimum timeout of a final read.
const FINAL_READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the workload until the duration ends or `interrupted` becomes true, then checks the history.
pub async fn run(args: &HistoryArgs, mut interrupted: watch::Receiver<bool>) -> anyhow::Result<Analysis> {
    let now = since_epoch(SystemTime::now());
    let began_unix_ms = u64::try_from(now.as_millis())?;
    let common = Arc::new(Common {
        targets: args.target.clone(),
        options: ClientOptions { store: args.store.clone(), ..ClientOptions::default() },
        timeout: args.timeout,
        began: Instant::now(),
    });
    let pin = |target: &String| {
        Arc::new(Common { targets: vec![target.clone()], options: common.options.clone(), ..*common })
    };
    let pinned: Vec<_> = args.target.iter().map(pin).collect();
    let keys = keys(args, began_unix_ms);
    let (end, over) = watch::channel(false);
    let mut workers = JoinSet::new();
    // Start at 1, because `INCR` treats a missing key as 0.
    let next = Arc::new(AtomicI64::new(1));
    for (index, (key, kind)) in keys.iter().enumerate() {
        // A client that also writes soon leaves a server that is cut off, and would miss its stale reads.
        let is_watched = *kind == KeyKind::Register && index < usize::from(args.watched);
        let readers = if is_watched { &pinned[..] } else { &[] };
        let writers = std::iter::repeat_n((&common, false), args.clients.into());
        for (client, (common, only_reads)) in writers.chain(readers.iter().map(|it| (it, true))).enumerate() {
            let seed = args.seed.wrapping_add((index * usize::from(args.clients) + client) as u64);
            let rng = SmallRng::seed_from_u64(seed);
            let (key, next) = (key.clone(), Arc::clone(&next));
            let pause = if only_reads { args.pause / 4 } else { args.pause };
            let worker = Worker { key, kind: *kind, only_reads, pause, rng, next };
            let task = worker.work(Caller::new(Arc::clone(common), index + client), over.clone());
            workers.spawn(async move { (index, task.await) });
        }
    }
    tokio::time::timeout(args.duration, interrupted.wait_for(|over| *over)).await.ok();
    let duration = u64::try_from(common.began.elapsed().as_nanos())?;
    end.send_replace(true);
    let mut log: BTreeMap<usize, OperationLog> = BTreeMap::new();
    while let Some(ended) = workers.join_next().await {
        let (index, part) = ended?;
        log.entry(index).or_default().add(part);
    }
    let mut histories: Vec<KeyHistory> = keys
        .into_iter()
        .zip(log.into_values())
        .map(|((key, kind), log)| KeyHistory::new(key, kind, log))
        .collect();
    for target in &args.target {
        read_final_values(&common, target, args.patience, &mut histories).await;
    }
    let analysis = Analysis::new(began_unix_ms, duration, histories);
    if let Some(path) = &args.json {
        output::write_json(output::open_json(path)?, &analysis)
            .with_context(|| format!("cannot write --json {}", path.display()))?;
    }
    Ok(analysis)
}

/// Generates key names that no earlier run has used.
fn keys(args: &HistoryArgs, began_unix_ms: u64) -> Vec<(String, KeyKind)> {
    let kinds = [
        (KeyKind::Register, args.registers),
        (KeyKind::Counter, args.counters),
        (KeyKind::List, args.lists),
        (KeyKind::Lock, args.locks),
    ];
    let named = |(kind, count): (KeyKind, u16)| {
        (0..count).map(move |number| (format!("{}:{began_unix_ms}:{number}", kind.plural()), kind))
    };
    kinds.into_iter().flat_map(named).collect()
}

/// Reads the final value of every key from one server.
async fn read_final_values(
    common: &Common,
    target: &str,
    time_limit: Duration,
    histories: &mut [KeyHistory],
) {
    let common = Common {
        targets: vec![target.to_owned()],
        options: common.options.clone(),
        timeout: common.timeout.max(FINAL_READ_TIMEOUT),
        began: common.began,
    };
    let mut caller = Caller::new(Arc::new(common), 0);
    let deadline = Instant::now() + time_limit;
    for history in histories {
        while !read_final_value(&mut caller, history).await {
            if Instant::now() >= deadline {
                history.silent.push(target.to_owned());
                break;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Reads the key's final value. Returns whether the server replied.
async fn read_final_value(caller: &mut Caller, history: &mut KeyHistory) -> bool {
    if history.kind == KeyKind::List {
        let found = worker::elements(caller, &history.key).await;
        let replied = found.is_some();
        history.found.extend(found);
        return replied;
    }
    let operation = worker::run(caller, &history.key, Action::Get).await;
    let answered = operation.filter(|operation| operation.outcome.answered_at().is_some());
    history.log.operations.extend(answered);
    answered.is_some()
}
