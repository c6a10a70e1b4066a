//! The incident scenarios, checked against what redis-server holds afterwards.

use hypercache_test_support::{REDIS_7, Redis};
use serde_json::Value;

use crate::support::Ended;

fn run(redis: &Redis, flags: &str) -> Ended {
    let common = "--duration 300ms --max-errors 0";
    crate::support::run(&format!("--target {} {common} --scenario {flags}", redis.address))
}

/// Plants an incident and returns its culprit and the report's totals.
fn plant(redis: &Redis, kind: &str) -> (String, Value) {
    let ended = run(redis, &format!("incident-{kind}"));
    assert_eq!(ended.code, 0, "{kind}: {}", ended.stderr);
    let report = ended.report.expect("a report");
    assert_eq!(report["incident"]["kind"], kind);
    let culprit = report["incident"]["culprit"].as_str().unwrap_or("the node that you stall");
    let line = format!("planted {kind}: the culprit is {culprit} (store default, ");
    assert_eq!(ended.stderr.matches(&line).count(), 2, "at the start and in the table: {}", ended.stderr);
    (culprit.to_owned(), report["total"].clone())
}

fn query(redis: &Redis, words: &[&str]) -> String {
    redis.client().query(&words.join(" "))
}

fn keys(redis: &Redis, pattern: &str) -> Vec<String> {
    query(redis, &["KEYS", pattern]).lines().map(str::to_owned).collect()
}

#[test]
fn the_printed_culprit_is_the_one_in_the_server() {
    let redis = Redis::start(REDIS_7, &[]);
    let (key, _) = plant(&redis, "big-value");
    assert_eq!(query(&redis, &["STRLEN", &key]), "3145728");

    let (pattern, _) = plant(&redis, "missing-ttl");
    let leaked = keys(&redis, &pattern);
    assert_eq!(query(&redis, &["TTL", &leaked[0]]), "-1");
    assert_eq!(plant(&redis, "missing-ttl").0, pattern);
    assert_eq!(keys(&redis, &pattern).len(), 2 * leaked.len(), "a second run adds new keys");

    let (pattern, _) = plant(&redis, "memory-growth");
    assert!(query(&redis, &["TTL", &keys(&redis, &pattern)[0]]).parse::<i64>().unwrap() > 600);

    query(&redis, &["CONFIG", "SET", "slowlog-log-slower-than", "0", "slowlog-max-len", "10000"]);
    let (client, _) = plant(&redis, "expensive-client");
    let log = query(&redis, &["SLOWLOG", "GET", "-1"]);
    let (_, entry) = log.split_once("SORT_RO\n").unwrap();
    // Five arguments and the client's address precede its name.
    assert_eq!(entry.lines().nth(6), Some(client.as_str()));

    query(&redis, &["SLOWLOG", "RESET"]);
    let (key, total) = plant(&redis, "hot-key");
    let reads = query(&redis, &["SLOWLOG", "GET", "-1"]).matches(&format!("GET\n{key}\n")).count();
    assert!(reads as u64 * 2 > total["requests"].as_u64().unwrap());

    query(&redis, &["SLOWLOG", "RESET"]);
    let ended = run(&redis, "incident-connection-churn --warmup 300ms");
    let client = ended.report.unwrap()["incident"]["culprit"].as_str().unwrap().to_owned();
    let connections =
        query(&redis, &["SLOWLOG", "GET", "-1"]).matches(&format!("SETNAME\n{client}\n")).count();
    assert_eq!(connections, 36 + 1, "one for each request, and one for the preload");

    for kind in ["unread-keys", "stampede", "slow-disk", "slow-replica"] {
        plant(&redis, kind);
    }
}

#[test]
fn misses_are_refilled() {
    let redis = Redis::start(REDIS_7, &[]);
    let healthy = run(&redis, "healthy --protocol resp3 --store 2").report.unwrap();
    assert!(healthy["incident"].is_null());
    assert_eq!((&healthy["total"]["errors"], keys(&redis, "*").len()), (&0.into(), 0));

    let (_, total) = plant(&redis, "poor-hit-ratio");
    let misses = total["misses"].as_u64().unwrap();
    assert!(misses > 10 && total["operations"]["SET"]["requests"].as_u64().unwrap() >= misses, "{total}");
}

#[test]
fn an_incident_that_cannot_be_planted_is_an_error() {
    let redis = Redis::start(REDIS_7, &[]);
    let ended = run(&redis, "incident-needs-memory");
    assert_eq!((ended.code, keys(&redis, "*").len()), (3, 0));
    assert!(ended.stderr.contains("STORE CREATE") && !ended.stderr.contains("planted"), "{}", ended.stderr);

    query(&redis, &["CONFIG", "SET", "maxmemory", "1"]);
    let ended = run(&redis, "incident-unread-keys");
    assert_eq!(ended.code, 3);
    assert!(ended.stderr.contains("OOM") && !ended.stderr.contains("planted"), "{}", ended.stderr);
}
