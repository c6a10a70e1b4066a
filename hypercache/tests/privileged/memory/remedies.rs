//! A full node in a cgroup: what it advises works, a script finishes, and the node restarts.

use std::time::Duration;

use hypercache_test_support::{TestNode, text, wait_for, wait_until, wire};
use serde_json::{Value, json};

use super::{MB, fill, limit_with, node_within, resize, restart, strings};
use crate::support::memory::{line, wait_for_diagnosis};

/// Values of 500 to 3,000 bytes.
fn pages(round: u64) -> Vec<String> {
    let numbers = round * 100..(round + 1) * 100;
    numbers.map(|it| format!("SET page:{it} {}", "v".repeat(500 + it as usize * 7919 % 2500))).collect()
}

/// Returns the action of the finding `store-full`.
fn advice(node: &TestNode) -> String {
    wait_for("the store is reported as full", || {
        // Reclaimed pages can admit a few more writes.
        fill(node, |round| strings(round + 1_000_000 * u64::from(rand::random::<u32>())));
        let diagnosis = node.get("/api/diagnose").json();
        let finding = diagnosis["findings"].as_array()?.iter().find(|it| it["kind"] == "store-full")?;
        Some(finding["action"].as_str()?.to_owned())
    })
}

fn assert_accepts_writes(node: &TestNode) {
    wait_until("writes are accepted", || node.query("SET another 1") == "OK");
}

#[test]
fn each_limit_is_named_with_the_step_that_raises_it() {
    let limit = limit_with(32 * MB);
    let mut cluster = node_within(limit, "aof+snapshot");
    assert_eq!(cluster[0].query("CONFIG SET maxmemory 4mb; STORE ALTER default MAXMEMORY 2mb"), "OK");
    for (step, size) in [("STORE ALTER default MAXMEMORY", "1gb"), ("CONFIG SET maxmemory", "0")] {
        let advice = advice(&cluster[0]);
        assert!(advice.contains(step) && !advice.contains("container"), "{advice}");
        assert_eq!(cluster[0].query(&format!("{step} {size}")), "OK");
        assert_accepts_writes(&cluster[0]);
    }
    let advice = advice(&cluster[0]);
    assert!(advice.contains("Raise the container's memory limit"), "{advice}");
    resize(&mut cluster, 0, limit + 8 * MB);
    assert_accepts_writes(&cluster[0]);
    restart(&mut cluster);
}

/// The slightly lower limit simulates a start at which more code is resident.
#[test]
fn a_full_node_restarts_with_a_margin() {
    let limit = limit_with(24 * MB);
    let mut cluster = node_within(limit, "aof_only");
    fill(&cluster[0], pages);
    let keys = cluster[0].query("DBSIZE");
    cluster.stop(0);
    cluster.limit_memory(0, limit - 5 * MB);
    cluster.start(0);
    assert_eq!(cluster[0].client().text_when_served("DBSIZE"), keys);
    assert_eq!(cluster.cgroup(0).oom_kills(), 0);
}

/// Runs a job to its end.
fn bulk(node: &TestNode, request: &Value) -> Value {
    let job = node.request("POST", "/api/bulk").json(&request.to_string()).send().json();
    let path = format!("/api/bulk/{}", job["id"].as_str().unwrap_or_else(|| panic!("{job}")));
    wait_for("the job has ended", || Some(node.get(&path).json()).filter(|it| it["state"] != "running"))
}

#[test]
fn scattered_deletions_make_room_for_ttls() {
    let mut cluster = node_within(limit_with(36 * MB), "aof+snapshot");
    wait_for_diagnosis(&cluster[0]);
    // Each entry fills its size class for one of these lengths, and moves to the next class with a TTL.
    let set = |it: u64| format!("SET session:{it:07} {}", "v".repeat(992 + it as usize / 10 % 8));
    fill(&cluster[0], |round| (round * 100..(round + 1) * 100).map(set).collect());
    let expire = json!({"action": "expire", "match": "session:*", "seconds": 86400, "nx": true});
    let refused = bulk(&cluster[0], &expire);
    assert!(refused["error"].as_str().is_some_and(|it| it.contains("BULK DELETE")), "{refused}");
    // This deletes only a fifth of the keys, so no page becomes a quarter free.
    assert_eq!(bulk(&cluster[0], &json!({"action": "delete", "match": "session:*[05]"}))["state"], "done");
    let job = bulk(&cluster[0], &expire);
    assert_eq!(job["changed"].to_string(), cluster[0].query("DBSIZE"), "{job}");
    assert_accepts_writes(&cluster[0]);
    restart(&mut cluster);
}

#[test]
fn a_script_that_has_written_finishes_in_a_full_cache() {
    let limit = limit_with(80 * MB);
    let mut cluster = node_within(limit, "aof+snapshot");
    assert_eq!(cluster[0].query("CONFIG SET maxmemory-policy allkeys-lru"), "OK");
    let mut client = cluster[0].client();
    client.set_timeout(Duration::from_secs(300));
    let is_evicting = |round: &u64| {
        let commands = pages(*round);
        client.send(commands.iter().flat_map(|it| wire(&Vec::from_iter(it.split(' ')))).collect::<Vec<_>>());
        commands.iter().for_each(|_| assert_eq!(text(&client.reply()), "OK"));
        !client.text("INFO stats").contains("evicted_keys:0")
    };
    (0..10_000).find(is_evicting).unwrap();
    // `EXISTS` does not make the oldest keys any younger.
    let script = "local function old() local n = 0 \
                  for i = 1, 500 do n = n + redis.call('EXISTS', 'page:' .. i) end return n end \
                  local before, value = old(), string.rep('n', 4000) \
                  for i = 1, ARGV[1] do redis.call('SET', 'new:' .. i, value) end \
                  local n = 0 for i = 1, ARGV[1] do n = n + redis.call('EXISTS', 'new:' .. i) end \
                  return n .. ' written, ' .. (before - old()) .. ' lost'";
    let keys = (limit / 18 / 4000).to_string();
    assert_eq!(text(&client.command(&["EVAL", script, "0", &keys])), format!("{keys} written, 0 lost"));
    cluster.kill(0);
    cluster.start(0);
    cluster[0].wait_until_ready();
    assert_eq!(cluster[0].query(&format!("STRLEN new:{keys}")), "4000");
    assert!(!cluster.data_dir(0).join("set-aside").exists());
    assert_eq!(cluster.cgroup(0).oom_kills(), 0);
}

#[test]
fn a_node_whose_container_has_shrunk_restarts() {
    let mut cluster = node_within(limit_with(72 * MB), "aof_only");
    fill(&cluster[0], strings);
    assert_eq!(bulk(&cluster[0], &json!({"action": "delete", "match": "*:?"}))["state"], "done");
    assert_eq!(bulk(&cluster[0], &json!({"action": "delete", "match": "*:1[0-7]"}))["state"], "done");
    let small = limit_with(32 * MB);
    wait_until("the memory is released and the WAL is on disk", || {
        let mut client = cluster[0].client();
        assert_eq!(client.text("MEMORY PURGE"), "OK");
        client.text("WAITAOF 1 0 0");
        line(&mut client, "used_memory_rss").parse::<u64>().unwrap() < small - 8 * MB
    });
    resize(&mut cluster, 0, small);
    wait_until("a snapshot is taken", || cluster[0].query("INFO persistence").contains("rdb_saves:1"));
    restart(&mut cluster);
}

#[test]
fn a_store_without_a_wal_saves_when_it_has_made_room_for_another() {
    let mut cluster = node_within(limit_with(48 * MB), "snapshot_only");
    assert_eq!(cluster[0].query("STORE CREATE later PERSISTENCE aof_only INDEX 1"), "1");
    fill(&cluster[0], strings);
    assert_eq!(cluster[0].query("SAVE; FLUSHDB SYNC"), "OK");
    wait_until("writes are accepted", || cluster[0].query("SELECT 1; SET key 1") == "OK");
    fill(&cluster[0], |round| [vec!["SELECT 1".to_owned()], strings(round)].concat());
    wait_until("the emptied store is saved", || cluster[0].query("INFO persistence").contains("rdb_saves:2"));
    restart(&mut cluster);
}

/// The documents fit only if they are loaded before most of the other keys.
#[test]
fn documents_that_were_written_before_the_node_was_full_are_loaded() {
    let mut cluster = node_within(limit_with(96 * MB), "snapshot_only");
    let item = format!("\"{}\"", "x".repeat(MB as usize));
    for key in ["one", "two"] {
        assert_eq!(cluster[0].query(&format!("JSON.SET {key} . []")), "OK");
        for length in 1..=22 {
            assert_eq!(cluster[0].query(&format!("JSON.ARRAPPEND {key} . {item}")), length.to_string());
        }
    }
    fill(&cluster[0], strings);
    let keys = cluster[0].query("DBSIZE");
    cluster.stop(0);
    cluster.start(0);
    assert_eq!(cluster[0].client().text_when_served("DBSIZE"), keys);
    assert_eq!(cluster.cgroup(0).oom_kills(), 0);
}
