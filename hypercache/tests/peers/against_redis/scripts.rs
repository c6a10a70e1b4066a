//! Compares the results of Lua scripts on a node and a peer, in RESP2 and RESP3.

use hypercache_test_support::REDIS_7;

use crate::support::against_redis::scripts::compare_scripts;

#[test]
fn lua_scripts_match() {
    compare_scripts(REDIS_7, &crate::support::against_redis::standalone());
}
