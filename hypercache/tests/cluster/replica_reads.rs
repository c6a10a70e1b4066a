//! Reads that replicas serve under read leases.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use hypercache_test_support::{Cluster, ClusterBuilder, TestNode, wait_for, wait_until};

use crate::support::client_rules::pipeline;
use crate::support::clock::Clock;
use crate::support::telemetry::value_of;

fn builder() -> ClusterBuilder {
    Cluster::builder().factor(3).sharded(false).yaml("cluster: {election_timeout: 2s}")
}

/// The leader of the default store, and its replicas.
pub fn roles(cluster: &Cluster) -> [usize; 3] {
    cluster.wait_until_settled();
    let leader = cluster.leader_of("default", 0);
    [leader, (leader + 1) % 3, (leader + 2) % 3]
}

fn served(node: &TestNode) -> f64 {
    value_of(&node.metrics(), "hypercache_cluster_replica_reads_total")
}

fn forwarded(node: &TestNode, reason: &str) -> f64 {
    value_of(&node.metrics(), &format!("hypercache_cluster_forwarded_reads_total{{reason=\"{reason}\"}}"))
}

/// Repeats a read until the node has served it itself, and returns that reply.
fn read_locally(node: &TestNode, command: &str) -> String {
    let (mut client, mut count) = (node.client(), served(node));
    wait_for(&format!("the replica serves {command}"), || {
        // The first read asks for a lease, so a scrape after each would be too slow on a busy machine.
        let replies: BTreeSet<_> = (0..8).map(|_| client.query(command)).collect();
        let earlier = std::mem::replace(&mut count, served(node));
        replies.first().filter(|_| count > earlier && replies.len() == 1).cloned()
    })
}

/// The number after a field in a reply that has one element per line.
fn field(reply: &str, name: &str) -> f64 {
    let value = reply.lines().skip_while(|line| *line != name).nth(1);
    value.unwrap_or_else(|| panic!("{name} is not in {reply}")).parse().unwrap()
}

#[test]
fn a_replica_answers_like_its_leader() {
    let cluster = builder().start();
    let [leader, replica, other] = roles(&cluster).map(|node| &cluster[node]);
    let members: String = (0..600).map(|number| format!(" m{number} {number}")).collect();
    for write in ["SET s text EX 1000", "RPUSH l a b", "ZADD z 1 a 2 b", "XADD x 1-1 f v", "JSON.SET j $ [1]"]
    {
        leader.query(write);
    }
    for write in ["HSET h", "SADD t"] {
        leader.query(&format!("{write}{members}"));
    }
    let reads = "GET s,MGET s none,EXISTS s l,EXPIRETIME s,LRANGE l 0 -1,ZRANGE z 0 -1,XRANGE x - +,JSON.GET j,HGETALL h,\
                 SMEMBERS t,SINTER t t,GET l,GET none";
    for read in reads.split(',') {
        assert_eq!(read_locally(replica, read), leader.query(read), "{read}");
    }
    let before = (served(replica), forwarded(replica, "command"));
    for read in ["HSCAN h 0", "OBJECT IDLETIME s", "TOUCH s", "CLIENT TRACKING ON; GET s"] {
        replica.query(read);
    }
    assert_eq!((served(replica), forwarded(replica, "command")), (before.0, before.1 + 4.0));

    // A read sees the writes before it, through any node and within a pipeline.
    let mut clients = [leader, replica, other].map(TestNode::client);
    for number in 0..60 {
        let value = number.to_string();
        assert_eq!(clients[number % 3].text(&format!("SET n {value}")), "OK");
        clients.iter_mut().for_each(|client| assert_eq!(client.text("GET n"), value));
        let replies = pipeline(&mut clients[1], &["GET n", "INCR n", "GET n"]);
        assert_eq!(replies, [number, number + 1, number + 1].map(|it| it.to_string()));
    }
    assert_eq!(read_locally(replica, "GET n"), "60");
    assert_eq!(leader.query("SELECT 1; SET n swapped; SWAPDB 0 1"), "OK");
    assert_eq!(replica.query("GET n"), "swapped");
    assert_eq!(read_locally(replica, "GET n"), "swapped");
    assert_eq!(other.query("FLUSHALL"), "OK");
    assert_eq!(replica.query("EXISTS n"), "0");

    assert_eq!(leader.query("CONFIG SET replica-reads no"), "OK");
    let before = served(replica);
    assert_eq!(replica.query("GET never"), "");
    assert_eq!((served(replica), forwarded(replica, "disabled")), (before, 1.0));
}

#[test]
fn a_replica_counts_every_acknowledged_write() {
    let cluster = builder().start();
    let [leader, replica, _] = roles(&cluster).map(|at| &cluster[at]);
    assert_eq!(read_locally(replica, "EXISTS x"), "0");
    let mut clients = [leader.client(), replica.client()];
    for keys in 1..100 {
        pipeline(&mut clients[keys % 2], &[format!("SET {keys} v")]);
        let replies = pipeline(&mut clients[1], &["INFO keyspace", "SET x v", "DBSIZE", "DEL x"]);
        assert!(
            replies[0].contains(&format!("keys={keys},")) && replies[2] == (keys + 1).to_string(),
            "{replies:?}"
        );
    }
}

#[test]
fn scripts_read_at_a_replica_after_a_failover_and_a_full_sync() {
    let mut cluster = builder().start();
    let [leader, replica, other] = roles(&cluster);
    let mut client = cluster[replica].client();
    let increment = "EVAL redis.call('GET',KEYS[1])return(redis.call('INCR',KEYS[1])) 1 n";
    let check = |node: &TestNode, value: usize| {
        let read = "EVAL return(redis.call('GET',KEYS[1])) 1 n";
        assert_eq!([node.query(read), read_locally(node, read)], [value; 2].map(|it| it.to_string()));
    };
    for value in 1..=5 {
        assert_eq!(client.text(increment), value.to_string());
        [replica, other].into_iter().for_each(|node| check(&cluster[node], value));
    }
    cluster.fail_over(leader);
    assert_eq!(client.text_when_served(increment), "6");
    cluster.wipe_stores(leader);
    cluster.start(leader);
    roles(&cluster)[1..].iter().for_each(|node| check(&cluster[*node], 6));
}

#[test]
fn reads_at_a_replica_count_at_the_leader() {
    let cluster = builder().start();
    let [leader, replica, _] = roles(&cluster).map(|node| &cluster[node]);
    let value = "v".repeat(1000);
    for policy in ["lru", "lfu"] {
        leader.query(&format!("STORE CREATE {policy} MAXMEMORY 1mb EVICTION {policy} VALUECOMPRESSION no"));
        cluster.wait_until_settled();
        let first = cluster.leader_of(policy, 0);
        let (leader, replica) = (&cluster[first], &cluster[(first + 1) % 3]);
        let (mut writer, mut reader) = (leader.client(), replica.client());
        let hot: Vec<_> = (0..10).map(|key| format!("STRLEN hot:{key}")).collect();
        [&mut writer, &mut reader]
            .into_iter()
            .for_each(|client| _ = client.text(&format!("SELECT {policy}")));
        (0..10).for_each(|key| assert_eq!(writer.text_when_served(&format!("SET hot:{key} {value}")), "OK"));
        read_locally(replica, &format!("SELECT {policy}; STRLEN hot:9"));
        for round in 0..30 {
            assert_eq!(pipeline(&mut reader, &hot), ["1000"; 10], "{policy}, round {round}");
            // This waits until the leader has counted the connection's reads.
            reader.text("OBJECT ENCODING none");
            pipeline(
                &mut writer,
                &(0..100).map(|key| format!("SET cold:{round}:{key} {value}")).collect::<Vec<_>>(),
            );
            // The access clock ticks 16 times per second.
            thread::sleep(Duration::from_millis(30));
        }
        assert!(writer.text("DBSIZE").parse::<u32>().unwrap() < 1100);
    }
    assert_eq!(leader.query("SET page:1 v"), "OK");
    read_locally(replica, "GET page:1");
    let hits =
        || cluster.running().map(|node| field(&node.query("INFO stats").replace(':', "\n"), "keyspace_hits"));
    let before = (hits().collect::<Vec<_>>(), served(replica));
    let mut reader = replica.client();
    (0..40).for_each(|_| _ = pipeline(&mut reader, &vec!["GET page:1".to_owned(); 50]));
    assert!(served(replica) > before.1);
    assert_eq!(hits().sum::<f64>() - before.0.iter().sum::<f64>(), 2000.0);
    wait_until("the leader's curve has the reads", || field(&leader.query("MRC"), "lookups") >= 2000.0);
    assert!(leader.query("HOTKEYS TOP").contains("page:1"));
}

#[test]
fn expiry_follows_the_leaders_clock() {
    let yaml =
        "{cluster: {election_timeout: 2s, max_clock_offset: 0s}, security: {enable_debug_command: local}}";
    let mut cluster = builder().yaml(yaml).build();
    let clocks = [(); 3].map(|()| Clock::new());
    (0..3).for_each(|node| cluster.start_with(node, |command| clocks[node].attach(command)));
    let [leader, slow, fast] = roles(&cluster);
    clocks[slow].set(-3600);
    clocks[fast].set(3600);
    let mut client = cluster[leader].client();
    assert_eq!(client.query("DEBUG SET-ACTIVE-EXPIRE 0; SET long v EX 1000; SET jumps v EX 500"), "OK");
    for node in [slow, fast] {
        let ttl: u32 = read_locally(&cluster[node], "TTL long").parse().unwrap();
        assert!((900..=1000).contains(&ttl), "{ttl}");
    }
    assert_eq!(client.query("SET short v PX 300; HSET hash a 1 b 2"), "2");
    client.query("HPEXPIRE hash 300 FIELDS 1 a");
    let mut reader = cluster[slow].client();
    wait_until("the leader hides the key and the field", || {
        reader.query("MGET short long");
        client.query("KEYS short").is_empty() && client.query("HEXISTS hash a") == "0"
    });
    assert_eq!((reader.query("GET short"), reader.query("HGETALL hash")), (String::new(), "b\n2".to_owned()));

    assert_eq!(read_locally(&cluster[slow], "GET jumps"), "v");
    clocks[leader].set(600);
    assert_eq!((client.query("KEYS jumps"), reader.query("GET jumps")), (String::new(), String::new()));
}
