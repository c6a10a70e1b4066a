//! The tour on a server that has no stores, searches or diagnosis.

use hypercache_test_support::{Client, REDIS_7, Redis};

#[test]
fn each_round_tells_the_story_and_leaves_no_leaked_key() {
    let redis = Redis::start(REDIS_7, &[]);
    let flags = "--scenario tour --duration 4s --repeat 2 --max-errors 0 --timeout 60s";
    let ended = crate::support::run(&format!("--target {} {flags}", redis.address));
    assert_eq!(ended.code, 0, "{}", ended.stderr);
    for note in ["tour: skipping the searches", "expensive-client: report-exporter sorts"] {
        assert!(ended.stderr.contains(note), "{}", ended.stderr);
    }
    let total = &ended.report.unwrap()["total"];
    assert!(total["expected_errors_by_prefix"]["WRONGTYPE"].as_u64().unwrap() > 0, "{total}");
    for operation in ["GET", "EVAL", "PUBLISH", "RPUSH", "BLPOP", "DEL"] {
        assert!(total["operations"][operation]["requests"].as_u64().unwrap() > 0, "{operation}");
    }
    let leaked = "return #redis.call('KEYS', 'recommendation:*')";
    let count = Client::connect(redis.address).command(&["EVAL", leaked, "0"]);
    assert_eq!(hypercache_test_support::text(&count), "0");
}
