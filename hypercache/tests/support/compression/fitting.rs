//! What has fitted into a limit keeps fitting.

use std::ops::Range;

use hypercache_test_support::{Cluster, wait_until};

use super::{
    Kind, LIMIT, TOLERATED, TWICE_THE_LIMIT, WRITE_BYTES_MAX, assert_within, field_of, info, keys, read, used,
};

/// Restarts a node whose keys are among `written`. All of them must return.
#[track_caller]
pub fn restart(cluster: &mut Cluster, mode: &str, written: &[(Kind, Range<u64>)]) {
    wait_until("eviction has ended", || used(&cluster[0]) <= LIMIT + WRITE_BYTES_MAX);
    // A background eviction reaches the WAL only with the next write or fsync.
    wait_until("the WAL has all evictions", || {
        mode != "aof_only" || field_of(&cluster[0].query("INFO persistence"), "aof_buffer_length") == 0
    });
    let before = keys(&cluster[0]);
    assert!(before > TWICE_THE_LIMIT, "only {before} keys fit");
    if mode == "aof_only" {
        cluster.kill(0)
    } else {
        cluster.stop(0)
    }
    cluster.start(0);
    let node = &cluster[0];
    node.wait_until_ready();
    let found = written.iter().map(|(kind, numbers)| read(&mut node.client(), *kind, numbers.clone()));
    assert_eq!((found.sum::<u64>(), info(node, "evicted_keys")), (before, 0));
    assert_within(node, TOLERATED);
}
