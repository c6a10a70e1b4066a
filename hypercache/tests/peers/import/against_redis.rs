//! Files of Redis 7.0.

use hypercache_test_support::{REDIS_7, Redis};

use crate::support::import::{expect, imported, run_all};

#[test]
fn the_files_of_a_random_load_give_what_a_restart_gives() {
    crate::support::import::load::compare_files(REDIS_7);
}

#[test]
fn an_aof_without_a_preamble_gives_what_a_restart_gives() {
    crate::support::import::load::compare_aof_without_preamble(REDIS_7);
}

#[test]
fn databases_keep_their_numbers() {
    let mut source = Redis::start_with_aof(REDIS_7);
    run_all(&mut source.client(), &["SELECT 5", "SET k 5", "SELECT 2", "SET k 2"]);
    source.stop();
    let replies =
        [("SELECT 1", "OK"), ("DBSIZE", "0"), ("SELECT 2", "OK"), ("GET k", "2"), ("SELECT 5", "OK")];
    let node = imported(&source.rdb());
    expect(&mut node.client(), &[&replies[..], &[("GET k", "5")]].concat());
}
