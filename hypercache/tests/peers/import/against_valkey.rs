//! Files of Valkey 9.1.

use hypercache_test_support::VALKEY;

#[test]
fn the_files_of_a_random_load_give_what_a_restart_gives() {
    crate::support::import::load::compare_files(VALKEY);
}

#[test]
fn an_aof_without_a_preamble_gives_what_a_restart_gives() {
    crate::support::import::load::compare_aof_without_preamble(VALKEY);
}
