//! Runs data commands on a node whose leadership ends on request.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_config::Config;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_resp::{OwnedArgs, Protocol, ReplyWriter};
use hypercache_store::streams::{Awaited, Partition, Section, Streams};
use hypercache_store::{Registry, Store, streams};

use crate::Context;
use crate::context::Stamp;
use crate::spec::Run;
use crate::table::table;

#[derive(Debug)]
pub(crate) struct Leadership {
    /// How many more calls of `leads` return true.
    questions_left: AtomicUsize,
}

impl Leadership {
    pub(crate) fn leading_for(questions: usize) -> Self {
        Self { questions_left: questions.into() }
    }
}

impl Streams for Leadership {
    fn leads(&self, _: Partition) -> bool {
        self.questions_left.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok()
    }

    fn has_local_replica(&self, _: Partition) -> bool {
        false
    }

    fn has_replicas(&self, _: Partition) -> bool {
        false
    }

    fn is_short(&self, _: Partition) -> bool {
        false
    }

    fn commit(&self, _: &mut [streams::Entry], _: Option<streams::WalRecord<'_>>) -> Option<u64> {
        None
    }

    fn commit_departure(&self, _: Section, _: &Store, _: &[u8], _: u64) {}

    fn unconfirmed(&self, _: Section) -> Option<Awaited> {
        None
    }

    fn all_unconfirmed(&self) -> Vec<Awaited> {
        Vec::new()
    }
}

/// Runs a command on a few keys. `report` gets whether the command succeeded, and its context.
pub(crate) fn run_in<T>(
    cluster: Leadership,
    line: &str,
    replays: bool,
    report: impl Fn(bool, &mut Context<'_>) -> T,
) -> T {
    let config = Config::default();
    let registry = Registry::new(&config.stores, &config.cache, HashSeed(1));
    registry.set_streams(Arc::new(cluster));
    let [.., last] = ["SET s 1", "HSET h f 1", "GEOADD z 1 1 m", line].map(|line| {
        let args = OwnedArgs::new(line.split(' '));
        let args = args.view();
        let spec = table().resolve(args).spec;
        let Run::Data(handler) = spec.run else { panic!("{line}") };
        let keys = spec.keys.positions(args).map(|at| (0, &args[at]));
        let mut cx =
            Context::lock(Stamp { now: 1000, seed: 1 }, &registry, registry.get(0).unwrap(), keys).unwrap();
        if replays {
            cx.replay_with(0);
        }
        let outcome = handler(&mut cx, args, &mut ReplyWriter::new(Protocol::Resp2));
        report(outcome.is_ok(), &mut cx)
    });
    last
}
