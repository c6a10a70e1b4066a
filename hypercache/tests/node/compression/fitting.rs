//! What has fitted into a limit keeps fitting.

use hypercache_test_support::{temp_dir, wait_until};

use crate::support::compression::fitting::restart;
use crate::support::compression::{
    LIMIT, TWICE_THE_LIMIT, assert_fits, cli, configured, limited, order, read, standalone, used, write,
};

#[test]
fn a_restart_with_compression_off_loses_nothing() {
    let mut cluster = standalone(&limited("lru", LIMIT)).persistence("snapshot_only").start();
    write(&cluster[0], order, 0..TWICE_THE_LIMIT + 1);
    cluster.configure(|options| options.env("HYPERCACHE_VALUE_COMPRESSION", "no"));
    restart(&mut cluster, "snapshot_only", &[(order, 0..TWICE_THE_LIMIT + 1)]);
}

#[test]
fn a_burst_is_compressed_before_keys_are_evicted_or_writes_are_refused() {
    let of_store = format!("stores: [{{name: default, max_memory: {LIMIT}, eviction: lru}}]");
    for yaml in [limited("none", LIMIT), limited("lru", LIMIT), of_store] {
        let (node, share) = (configured(&yaml), TWICE_THE_LIMIT / 4);
        std::thread::scope(|scope| {
            for (node, first) in (0..4).map(|writer| (&node, writer * share)) {
                scope.spawn(move || write(node, order, first..first + share));
            }
        });
        assert_eq!(read(&mut node.client(), order, 0..TWICE_THE_LIMIT), TWICE_THE_LIMIT, "{yaml}");
        wait_until("the last writes are compressed", || used(&node) <= LIMIT);
        assert_fits(&node);
    }
}

#[test]
fn repeated_reads_stay_within_the_limit() {
    for policy in ["none", "lru"] {
        let node = configured(&limited(policy, LIMIT));
        write(&node, order, 0..TWICE_THE_LIMIT);
        for _ in 0..4 {
            assert_eq!(read(&mut node.client(), order, 0..TWICE_THE_LIMIT), TWICE_THE_LIMIT);
            assert_fits(&node);
        }
    }
}

#[test]
fn a_restore_that_would_fit_with_compression_names_the_setting() {
    let (work, [source, target]) = (temp_dir(), [(); 2].map(|()| configured(&limited("none", LIMIT))));
    write(&source, order, 0..TWICE_THE_LIMIT);
    cli(&source, work.path(), "backup all.hcb").success();
    assert_eq!(target.query("CONFIG SET value-compression no"), "OK");
    let error = cli(&target, work.path(), "restore all.hcb").failure();
    assert!(error.contains("does not fit") && error.contains("value-compression no"), "{error}");
}
