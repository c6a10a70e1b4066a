//! Replicas count towards a node's memory in write admission, placement and accounting.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, TestNode, text, wait_for, wait_until};

const LIMIT: u64 = 4 << 20;
/// The limit and the documented tolerance.
const TOLERATED: u64 = LIMIT + LIMIT / 16;
const VALUE_BYTES: usize = 16_000;
const USED: &str = "hypercache_memory_used_bytes";
const MISSING: &str = "hypercache_cluster_memory_missing_bytes";

fn start(factor: usize, policy: &str, limits: [u64; 3]) -> Cluster {
    let mut cluster = Cluster::builder().factor(factor).persistence("aof_only").build();
    for (index, limit) in limits.into_iter().enumerate() {
        let yaml = format!(
            "cluster: {{election_timeout: 2s}}\ncache: {{max_memory: {limit}, eviction_policy: {policy}, value_compression: no}}"
        );
        cluster.configure(|options| options.yaml(&yaml));
        cluster.start(index);
    }
    wait_until_replicated(&cluster);
    for node in cluster.running() {
        let sent = r#"hypercache_rpc_requests_total{lane="control",kind="memory",outcome="ok"}"#;
        wait_until("the node has reported its limits", || metric(node, sent) >= 2);
    }
    cluster
}

/// One hash tag that each node leads.
fn tags(cluster: &Cluster) -> [String; 3] {
    [0, 1, 2].map(|index| cluster.tag_led_by(index))
}

fn wait_until_replicated(cluster: &Cluster) {
    for node in cluster.running() {
        wait_for("every replica is in sync", || {
            node.healthy_status().filter(|status| status["misplaced"] == 0 && missing_replicas(node) == 0)
        });
    }
}

fn remove_third(cluster: &mut Cluster) {
    cluster.fail_over(2);
    cluster[0].cli(&["cluster", "remove", "node-3"]).success();
}

fn fullest(cluster: &Cluster) -> u64 {
    cluster.running().map(|node| metric(node, USED)).max().unwrap()
}

fn metric(node: &TestNode, series: &str) -> u64 {
    let page = node.metrics();
    let value = page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("{series} is missing")).parse::<f64>().unwrap() as u64
}

fn missing_replicas(node: &TestNode) -> u64 {
    metric(node, r#"hypercache_cluster_replicas{state="missing"}"#)
}

fn set(client: &mut Client, key: &str) -> String {
    text(&client.command(&["SET", key, &"v".repeat(VALUE_BYTES)]))
}

/// Writes until `-OOM`, and returns the keys that were acknowledged.
fn fill(client: &mut Client, prefix: &str) -> Vec<String> {
    let keys = (0..1000).map(|number| format!("{prefix}{number}")).take_while(|key| {
        let reply = set(client, key);
        assert!(reply == "OK" || reply.starts_with("OOM"), "{reply}");
        reply == "OK"
    });
    keys.collect()
}

fn memory_stat(node: &TestNode, name: &str) -> u64 {
    let Frame::Array(fields) = node.client().run("MEMORY STATS") else { panic!("not an array") };
    text(&fields.chunks(2).find(|pair| text(&pair[0]) == name).unwrap()[1]).parse().unwrap()
}

#[test]
fn a_full_replica_makes_every_leader_refuse_writes_until_keys_are_deleted() {
    let cluster = start(3, "none", [4 * LIMIT, 4 * LIMIT, LIMIT]);
    let (tags, mut client, small) = (tags(&cluster), cluster[0].client(), &cluster[2]);
    let keys = fill(&mut client, &tags[0]);
    for tag in &tags[1..] {
        assert!(fill(&mut client, tag).len() <= 1);
    }
    assert!((LIMIT * 9 / 10..TOLERATED).contains(&fullest(&cluster)), "{}", fullest(&cluster));
    let refused = r#"hypercache_writes_refused_total{store="default",reason="replica_limit"}"#;
    assert_eq!(metric(&cluster[0], refused), 1);
    let script = text(&client.command(&["EVAL", "return redis.call('SET', KEYS[1], 1)", "1", &tags[0]]));
    assert!(script.starts_with("OOM"), "{script}");

    let written = (keys.len() * VALUE_BYTES) as u64;
    assert!(metric(small, "hypercache_memory_replica_bytes") >= written);
    assert!(memory_stat(small, "replication.dataset") >= written);
    assert!(memory_stat(&cluster[0], "replication.dataset") < written / 10);
    assert!(memory_stat(small, "replication.backlog") >= written / 2);
    assert!(memory_stat(small, "aof.buffer") >= VALUE_BYTES as u64);
    wait_until("no message is in flight", || memory_stat(small, "replication.buffers") == 0);

    keys[..10].iter().for_each(|key| assert_eq!(client.text(&format!("DEL {key}")), "1"));
    tags.iter().for_each(|tag| assert_eq!(set(&mut client, tag), "OK"));
    fill(&mut client, "more");
    assert_eq!(client.text("CONFIG SET maxmemory 0"), "OK");
    tags.iter().for_each(|tag| assert_eq!(set(&mut client, tag), "OK"));
}

#[test]
fn leaders_evict_for_their_replicas_and_a_full_cache_regains_its_replicas() {
    let mut cluster = start(2, "lru", [LIMIT; 3]);
    let (tags, mut client) = (tags(&cluster), cluster[0].client());
    for tag in &tags {
        (0..300).for_each(|number| assert_eq!(set(&mut client, &format!("{tag}{number}")), "OK"));
        assert!(fullest(&cluster) < TOLERATED, "{}", fullest(&cluster));
    }
    assert!((280..300).all(|number| client.text(&format!("EXISTS {}{number}", tags[2])) == "1"));
    remove_third(&mut cluster);
    wait_until_replicated(&cluster);
    wait_until("the leaders have evicted", || fullest(&cluster) < TOLERATED);
    assert!(fullest(&cluster) > LIMIT / 2);
}

#[test]
fn a_large_write_to_a_leader_with_few_keys_evicts_the_older_keys_of_the_others() {
    let cluster = start(3, "lru", [LIMIT; 3]);
    let (tags, mut client) = (tags(&cluster), cluster[0].client());
    for tag in &tags[1..] {
        (0..150).for_each(|number| assert_eq!(set(&mut client, &format!("{tag}{number}")), "OK"));
    }
    let keys: Vec<_> = (0..200).map(|number| format!("{}{number}", tags[0])).collect();
    let wait_until_within_limit =
        || wait_until("the other leaders have evicted", || fullest(&cluster) <= LIMIT);
    wait_until_within_limit();
    keys.iter().for_each(|key| assert_eq!(client.text(&format!("SET {key} new")), "OK"));
    wait_until_within_limit();
    assert_eq!(text(&client.command(&["SET", &tags[0], &"v".repeat(LIMIT as usize / 8)])), "OK");
    wait_until_within_limit();
    assert_eq!(client.text(&format!("EXISTS {} {}", tags[0], keys.join(" "))), "201");
}

#[test]
fn a_leader_that_gets_all_new_keys_keeps_them_while_the_others_have_older_ones() {
    let cluster = start(3, "lru", [LIMIT; 3]);
    let (tags, mut client) = (tags(&cluster), cluster[1].client());
    for tag in &tags[1..] {
        (0..120).for_each(|number| assert_eq!(set(&mut client, &format!("{tag}{number}")), "OK"));
    }
    wait_until("the keys have aged", || client.text(&format!("OBJECT IDLETIME {}119", tags[2])) != "0");
    // These keys take 1.5 times an equal share. Each step fits in the slack, so no leader has to evict quickly.
    let keys: Vec<_> = (0..132).map(|number| format!("{}{number}", tags[0])).collect();
    for step in keys.chunks(6) {
        step.iter().for_each(|key| assert_eq!(set(&mut client, key), "OK"));
        wait_until("the other leaders have evicted", || metric(&cluster[0], USED) <= LIMIT);
    }
    assert_eq!(client.text(&format!("EXISTS {}", keys.join(" "))), keys.len().to_string());
}

#[test]
fn a_leader_without_evictable_keys_gets_the_memory_of_another_leaders_keys() {
    let cluster = start(3, "volatile-lru", [LIMIT; 3]);
    let (tags, mut client) = (tags(&cluster), cluster[2].client());
    for number in 0..50 {
        let key = format!("{}{number}", tags[1]);
        assert_eq!(set(&mut client, &key), "OK");
        assert_eq!(client.text(&format!("EXPIRE {key} 86400")), "1");
    }
    let keys = fill(&mut client, &tags[0]);
    let written = (keys.len() * VALUE_BYTES) as u64;
    assert!((LIMIT * 9 / 10..LIMIT).contains(&written), "{written}");
    wait_until("the other leader has evicted", || fullest(&cluster) < TOLERATED);
    keys.iter().for_each(|key| assert_eq!(client.text(&format!("EXISTS {key}")), "1"));
}

#[test]
fn growth_on_a_full_store_is_limited_by_its_smallest_replica_and_survives_a_failover_and_a_restart() {
    const SMALL: u64 = LIMIT / 2;
    let mut cluster = start(3, "none", [4 * LIMIT, 4 * LIMIT, SMALL]);
    let (tag, mut client) = (cluster.tag_led_by(0), cluster[1].client());
    let fields = |batch: usize, value: &str| -> String {
        (0..1000).map(|number| format!(" {}{value}", 1000 * batch + number)).collect()
    };
    (0..75).for_each(|batch| assert_eq!(client.text(&format!("HSET {tag}h{}", fields(batch, " 1"))), "1000"));
    assert_eq!(client.text(&format!("XADD {tag}s 2 a b")), "2-0");
    assert_eq!(client.text(&format!("XGROUP CREATE {tag}s g 0")), "OK");
    let keys = fill(&mut client, &format!("{tag}k"));

    assert_eq!(client.text(&format!("EXPIRE {tag}h 86400")), "1");
    assert!(client.query(&format!("XREADGROUP GROUP g c STREAMS {tag}s >")).contains("2-0"));
    let job = client.text(&format!("BULK EXPIRE 86400 MATCH {tag}k*"));
    wait_until("the job is done", || client.query(&format!("BULK STATUS {job}")).contains("done"));
    let mut expire = |batch| client.text(&format!("HEXPIRE {tag}h 86400 FIELDS 1000{}", fields(batch, "")));
    let refused = (0..75).find(|batch| expire(*batch).starts_with("OOM")).expect("the replica has no limit");
    // The small replica holds less than the leader, because it compresses beyond its limit.
    let used = [0, 2].map(|node| metric(&cluster[node], USED));
    assert!(used[0] > SMALL * 5 / 4 && used.iter().all(|used| *used < SMALL * 7 / 4), "{used:?}");

    let (last, edge) = (keys.last().unwrap(), 1000 * refused);
    let reads = [
        format!("PEXPIRETIME {tag}h"),
        format!("PEXPIRETIME {last}"),
        format!("HPEXPIRETIME {tag}h FIELDS 3 0 {} {edge}", edge - 1),
        format!("XPENDING {tag}s g"),
        "DBSIZE".to_owned(),
    ];
    let read = |node: &TestNode| reads.each_ref().map(|line| node.query(line)).join(", ");
    let expected = read(&cluster[1]);
    assert_eq!(expected.matches("-1").count(), 1, "only the refused field has no TTL: {expected}");
    cluster.fail_over(0);
    wait_until("a replica has the same data", || read(&cluster[2]) == expected);
    cluster.stop_nodes(&[1, 2]);
    cluster.start_all();
    wait_until_replicated(&cluster);
    wait_until("the restarted nodes have the same data", || read(&cluster[2]) == expected);
}

#[test]
fn replicas_that_do_not_fit_are_placed_once_memory_is_free() {
    let mut cluster = start(2, "none", [LIMIT; 3]);
    let (mut client, forecast) = (cluster[0].client(), "hypercache_cluster_failover_memory_missing_bytes");
    assert_eq!(metric(&cluster[0], forecast), 0);
    let keys = fill(&mut client, "key");
    assert!(metric(&cluster[0], forecast) > LIMIT / 2);
    assert_eq!(metric(&cluster[0], MISSING), 0);

    remove_third(&mut cluster);
    assert!(cluster[0].cli(&["cluster", "rebalance"]).failure().contains("some replicas do not fit"));
    wait_for("the shortage is logged", || {
        cluster.running().flat_map(TestNode::events).find(|it| it == "cluster-memory-missing")
    });
    assert!(cluster.running().all(|node| metric(node, MISSING) > LIMIT / 2 && missing_replicas(node) > 0));
    assert!(fullest(&cluster) < TOLERATED, "{}", fullest(&cluster));

    let (deleted, kept) = keys.split_at(keys.len() / 2);
    deleted.iter().for_each(|key| assert_eq!(client.text(&format!("DEL {key}")), "1"));
    wait_until_replicated(&cluster);
    assert!(cluster.running().all(|node| metric(node, MISSING) == 0));
    kept.iter().for_each(|key| assert_eq!(client.text(&format!("STRLEN {key}")), VALUE_BYTES.to_string()));
}

#[test]
fn a_node_that_returns_with_less_memory_gets_no_full_sync_that_would_overfill_it() {
    let mut cluster = start(3, "none", [0; 3]);
    let (tags, mut client) = (tags(&cluster), cluster[0].client());
    cluster.fail_over(2);
    let value = "v".repeat(1 << 20);
    for number in 0..100 {
        assert_eq!(text(&client.command(&["SET", &format!("{}{number}", tags[0]), &value])), "OK");
    }
    cluster.start_with(2, |command| _ = command.args(["--memory-limit", "128MB"]));
    wait_until("the other partitions are in sync", || {
        missing_replicas(&cluster[0]) == 1 && metric(&cluster[0], MISSING) > 0
    });
    assert!(metric(&cluster[2], USED) < 1 << 20);
    (5..100).for_each(|number| assert_eq!(client.text(&format!("DEL {}{number}", tags[0])), "1"));
    wait_until_replicated(&cluster);
    assert!(metric(&cluster[2], USED) >= 5 << 20);
    // The spool has all hundred values, which would not fit.
    cluster.wait_for_event("replication-copy-sent");
}
