//! Runs against Redis 7.0.

mod incidents;
#[path = "../whole_runs/support.rs"]
pub mod support;
mod tour;

use hypercache_test_support::{REDIS_7, Redis};

#[test]
fn redis_accepts_every_operation() {
    let redis = Redis::start(REDIS_7, &[]);
    let mix = "get=20,set=20,setex=20,getex=20,del=20,exists=20,expire=20,ttl=20,incr=20,append=20,mget=20,\
               mset=20,scan=20,ping=20,rpush=20,ltrim=20,zincrby=20,zrevrange=20,zrevrank=20,publish=20,\
               eval=20,blpop,slow";
    let errors = "wrongtype=9,notinteger=9,unknown=9,arity=9,noscript=9,wrongpass=9";
    for protocol in ["resp2", "resp3"] {
        let flags = format!(
            "--protocol {protocol} --mix {mix},{errors} --ttl 1500ms..20s --miss-ratio 0.3 --store 3 --traced 0.2"
        );
        let load = "--rate max --requests 20000 --pipeline 8 --keys 500 --max-errors 0";
        let ended = crate::support::run(&format!("--target {} {flags} {load}", redis.address));
        assert_eq!(ended.code, 0, "{}", ended.stderr);
        let total = &ended.report.unwrap()["total"];
        assert_eq!(total["operations"].as_object().unwrap().len(), 29);
        assert_eq!(total["messages"]["heard"], total["operations"]["PUBLISH"]["requests"]);
        assert!(total["expected_errors_by_prefix"]["WRONGTYPE"].as_u64().unwrap() > 0);
    }
}

#[test]
fn every_scenario_runs_without_an_error() {
    let redis = Redis::start(REDIS_7, &[]);
    for name in ["leaderboard", "queue", "pubsub", "expiry-storm", "eviction-pressure", "scan", "failover"] {
        let flags = format!("--scenario {name} --keys 1000 --duration 500ms --max-errors 0");
        let ended = crate::support::run(&format!("--target {} {flags}", redis.address));
        assert_eq!(ended.code, 0, "{name}: {}", ended.stderr);
        let total = &ended.report.unwrap()["total"];
        if name == "pubsub" {
            let published = total["requests"].as_u64().unwrap();
            assert_eq!(total["messages"]["heard"], published * 10, "ten subscribers receive each message");
        }
        assert_eq!(total["verified"].is_null(), name != "failover", "{name}");
    }
}
