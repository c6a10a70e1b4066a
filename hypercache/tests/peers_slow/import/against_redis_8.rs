//! Files and `DUMP` payloads of Redis 8.8.

use hypercache_test_support::{Outcome, REDIS_8, Redis, TestNode, tool};

use crate::support::import::{assert_exit, expect, run_all};

#[test]
fn the_copy_script_fails_if_the_target_refuses_keys() {
    let (source, node) = (Redis::start_with_aof(REDIS_8), TestNode::start());
    let copy = |options: &[&str]| {
        let mut command = tool("python3");
        command.arg("-B").arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/copy_from_redis.py"));
        Outcome::of(
            command
                .arg(format!("--source={}", source.address))
                .arg(format!("--target={}", node.resp))
                .args(options),
        )
    };
    run_all(&mut source.client(), &["ARSET array 0 x"]);
    let all_refused = copy(&[]);
    run_all(&mut source.client(), &["SET k v"]);
    for outcome in [all_refused, copy(&["--once"])] {
        assert_exit(&outcome, 1, "database 0, array: -ERR the value has the unsupported type array");
        assert!(!outcome.text().contains("up to date"), "{}", outcome.text());
    }
    run_all(&mut source.client(), &["DEL array"]);
    assert_exit(&copy(&["--once"]), 0, "1 keys copied, up to date");
    expect(&mut node.client(), &[("GET k", "v")]);
}
