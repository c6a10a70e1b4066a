//! Data commands in a cluster that still has a node of the previous release.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_config::Config;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_data::value::data_type::REDIS_8_LEVEL;
use hypercache_protocol::resp::{OwnedArgs, Protocol, ReplyWriter};
use hypercache_store::streams::{Awaited, Partition, Section, Streams};
use hypercache_store::{Registry, Store, streams};

use crate::Context;
use crate::context::Stamp;
use crate::spec::Run;
use crate::table::table;

#[derive(Debug)]
pub(super) struct MixedCluster {
    /// How many more times the node says that it leads.
    questions_left: AtomicUsize,
}

impl MixedCluster {
    pub(super) fn leading_for(questions: usize) -> Self {
        Self { questions_left: questions.into() }
    }
}

impl Streams for MixedCluster {
    fn accepts_level(&self, level: u32) -> bool {
        level < REDIS_8_LEVEL
    }

    fn leads(&self, _: Partition) -> bool {
        self.questions_left.fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok()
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

/// Runs a command on a few keys. Returns whether it succeeded, and whether it changed data.
fn run(line: &str, replays: bool) -> (bool, bool) {
    run_in(MixedCluster::leading_for(usize::MAX), line, replays, |is_ok, cx| {
        (is_ok, cx.effects().changes > 0)
    })
}

/// As `run`. `report` gets whether the command succeeded, and its context.
pub(super) fn run_in<T>(
    cluster: MixedCluster,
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

#[test]
fn new_writes_are_refused_but_replayed() {
    for line in [
        "DELEX s",
        "DELIFEQ s 1",
        "MSETEX 1 s 2",
        "INCREX s",
        "SET s 2 IFNE 2",
        "SET s 2 IFDNE 0123456789abcdef",
        "BITOP ONE d s",
        "HEXPIRE h 9 FIELDS 1 f NX",
        "HEXPIRE h 9 NX NX FIELDS 1 f",
        "HGETEX h FIELDS 1 f EX 9",
        "HSETEX h FIELDS 1 f 2 EX 9",
        "HSETEX h XX FIELDS 1 f 2",
        "ZUNIONSTORE d 1 z AGGREGATE COUNT AGGREGATE SUM",
        "GEOSEARCHSTORE d z BYPOLYGON 3 0 0 9 0 0 9",
    ] {
        assert_eq!([run(line, false), run(line, true)], [(false, false), (true, true)], "{line}");
    }
}

#[test]
fn released_writes_and_new_reads_are_accepted() {
    for line in [
        "SET s 2 IFEQ 1",
        "SET s 2 PXAT 1",
        "BITOP NOT d s",
        "HEXPIRE h 9 NX FIELDS 1 f",
        "HSETEX h EX 9 FXX FIELDS 1 f 2",
        "DIGEST s",
        "ZUNION 1 z AGGREGATE COUNT",
        "GEOSEARCH z BYPOLYGON 3 0 0 9 0 0 9",
    ] {
        assert!(run(line, false).0, "{line}");
    }
}

#[test]
fn commands_that_the_previous_release_wrapped_are_replayed() {
    for line in [
        "REPLAPPLY 2 d s 1000 BITOP ONE d s",
        "REPLAPPLY 2 d z 1000 ZINTERSTORE d 1 z AGGREGATE COUNT",
        "REPLAPPLY 2 d z 1000 GEOSEARCHSTORE d z BYPOLYGON 3 0 0 9 0 0 9",
    ] {
        assert_eq!(run(line, true), (true, true), "{line}");
    }
}
