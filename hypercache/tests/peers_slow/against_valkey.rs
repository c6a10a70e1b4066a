//! The differential tests against Valkey 9.1.

use hypercache_test_support::VALKEY;

use crate::support::against_redis::standalone;

#[test]
fn numeric_and_same_shaped_data_matches() {
    crate::against_redis::encodings::compare(VALKEY, &standalone());
}
