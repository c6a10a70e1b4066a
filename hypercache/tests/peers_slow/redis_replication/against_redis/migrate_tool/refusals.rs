//! A refusal changes nothing, and "safe to switch" is true.

use hypercache_test_support::{
    Client, Cluster, Port, REDIS_7, Redis, TestNode, hypercache, temp_dir, wait_until,
};
use rustix::process::Signal;

use super::{calls, expect};
use crate::redis_replication::LIBRARY;
use crate::support::import::run_all;
use crate::support::redis_replication::migrate_tool::{finish, migrate, spawn};
use crate::support::redis_replication::{catch_up, info, replica_of};

const SCAN: &[&str] = &["--method", "scan"];

fn source() -> Redis {
    Redis::start(REDIS_7, &["--enable-debug-command", "yes"])
}

#[test]
fn a_replica_is_a_source_only_while_it_keeps_up_with_its_primary() {
    let (primary, replica, node) = (source(), source(), TestNode::start());
    let (mut writer, mut reader) = (primary.client(), replica.client());
    run_all(&mut writer, &["SET early 1"]);
    replica_of(&mut reader, primary.address);
    catch_up(&mut reader, &mut writer);
    expect(migrate(replica.address, node.resp, &[]), 0, "all 1 keys are equal");

    run_all(&mut reader, &["CLIENT PAUSE 600000 WRITE"]);
    run_all(&mut writer, &["SET late 1"]);
    expect(migrate(replica.address, node.resp, &["--cut-over", "--wait", "1s"]), 1, "behind its primary");
    run_all(&mut reader, &["CLIENT UNPAUSE", "CONFIG SET masterauth wrong replica-serve-stale-data no"]);
    run_all(&mut writer, &["CLIENT KILL TYPE replica"]);
    wait_until("the link is down", || info(&mut reader, "master_link_status") == "down");
    for flags in [&["--cut-over"], SCAN] {
        expect(migrate(replica.address, node.resp, flags), 1, "is down, so it may lack writes");
    }
    assert_eq!(info(&mut node.client(), "role"), "slave");

    reader.command(&["CONFIG", "SET", "masterauth", ""]);
    catch_up(&mut reader, &mut writer);
    expect(migrate(replica.address, node.resp, &["--cut-over"]), 0, "all 2 keys are equal");
}

#[test]
fn whatever_the_target_would_lose_needs_replace() {
    let (source, other, node) = (source(), source(), TestNode::start());
    let (mut primary, mut client) = (source.client(), node.client());
    run_all(&mut primary, &["SET k 1"]);
    client.command(&["FUNCTION", "LOAD", LIBRARY]);
    for flags in [&[], SCAN] {
        expect(migrate(source.address, node.resp, flags), 1, "0 keys and 1 function libraries");
    }
    assert_eq!(client.text("FCALL one 0"), "1");
    run_all(
        &mut client,
        &["FUNCTION FLUSH", "STORE CREATE carts EVICTION session TTL 1h INDEX 1", "SELECT 1", "SET u:1 1"],
    );
    expect(migrate(source.address, node.resp, &[]), 1, "1 keys and 0 function libraries");
    run_all(&mut primary, &["SELECT 1", "SET k 1"]);
    expect(migrate(source.address, node.resp, &["--replace"]), 1, "the session store carts");
    assert_eq!([client.text("GET u:1"), info(&mut primary, "sync_full")], ["1", "0"]);

    run_all(&mut primary, &["DEL k"]);
    replica_of(&mut client, other.address);
    expect(
        migrate(source.address, node.resp, &["--replace"]),
        1,
        &format!("the target follows {}", other.address),
    );
    assert_eq!(info(&mut client, "master_port"), other.address.port().to_string());
}

#[test]
fn capacity_counts_replicas_placement_and_each_node() {
    let source = source();
    run_all(&mut source.client(), &["DEBUG POPULATE 3000 key 1000"]);
    // The three nodes together have room for the data in both cases.
    for (factor, is_sharded, limits) in [(3, true, ["8mb", "8mb", "2mb"]), (1, false, ["2mb"; 3])] {
        let mut cluster = Cluster::builder().factor(factor).sharded(is_sharded).build();
        for (index, limit) in limits.into_iter().enumerate() {
            cluster.start_with(index, |command| _ = command.args(["--max-memory", limit]));
        }
        cluster.wait_until_healthy();
        let mut client = cluster[0].client();
        assert_eq!(client.text_when_served("SET own 1"), "OK");
        assert_eq!(client.text("STORE ALTER default VALUECOMPRESSION no"), "OK");
        expect(migrate(source.address, cluster[0].resp, &["--replace"]), 1, "but cache.max_memory is 2MB");
        assert_eq!([client.text("GET own"), info(&mut client, "role")], ["1", "master"]);
    }
}

#[test]
fn the_estimate_is_close_to_the_size_on_the_target() {
    let fill = "for i=1,700 do for j=1,i%20+1 do redis.call(unpack(ARGV[1]=='SET' and {'SET','k'..i..':'..j,j} \
        or ARGV[1]=='SADD' and {'SADD','k'..i,'m'..j} or {ARGV[1],'k'..i,j,'member'..j})) end end";
    for command in ["SET", "SADD", "HSET", "ZADD", "RPUSH"] {
        // Without its compact encodings, Redis needs several times as much as the target.
        let source =
            Redis::start(REDIS_7, &["--hash-max-listpack-entries", "0", "--zset-max-listpack-entries", "0"]);
        source.client().command(&["EVAL", fill, "0", command]);
        let node = TestNode::start();
        let mut client = node.client();
        replica_of(&mut client, source.address);
        catch_up(&mut client, &mut source.client());
        let store = client.text("STORE INFO default");
        let figure = |name: &str| -> u64 {
            let mut numbers = store.split_once(name).unwrap().1.split(|it: char| !it.is_ascii_digit());
            numbers.find_map(|number| number.parse().ok()).unwrap()
        };
        // The estimate is for uncompressed values, and one test suite forces the compression of all values.
        let used = figure("memory-bytes") + figure("saved-bytes");
        run_all(&mut client, &["REPLICAOF NO ONE", "CONFIG SET value-compression no"]);
        run_all(&mut client, &[&format!("CONFIG SET maxmemory {}", used * 19 / 20)]);
        expect(migrate(source.address, node.resp, &["--replace"]), 1, "the data does not fit");
        run_all(&mut client, &[&format!("CONFIG SET maxmemory {}", used * 13 / 10)]);
        expect(migrate(source.address, node.resp, &["--replace"]), 0, "keys are equal");
    }
}

#[test]
fn a_difference_in_any_part_of_the_data_stops_the_cut_over() {
    let (primary, replica, node) = (source(), source(), TestNode::start());
    let (mut writer, mut reader) = (primary.client(), replica.client());
    for key in ["owner", "position", "deleted"] {
        let lines =
            format!("XADD {key} 1 f v;XGROUP CREATE {key} g 0;XREADGROUP GROUP g ada STREAMS {key} >");
        run_all(&mut writer, &lines.split(';').collect::<Vec<_>>());
    }
    run_all(&mut writer, &["SET ttl 1 EX 9000", "SET extra 1", "XDEL deleted 1"]);
    replica_of(&mut reader, primary.address);
    catch_up(&mut reader, &mut writer);
    expect(migrate(replica.address, node.resp, &[]), 0, "all 5 keys are equal");

    // A writable replica does not pass on its own writes. Redis 6.2 keeps a deleted entry pending as the target does here.
    run_all(&mut reader, &["CONFIG SET replica-read-only no", "XAUTOCLAIM deleted g bob 0 0"]);
    expect(migrate(replica.address, node.resp, &[]), 0, "all 5 keys are equal");
    reader.command(&["FUNCTION", "LOAD", LIBRARY]);
    expect(migrate(replica.address, node.resp, &["--cut-over"]), 1, "the function libraries differ");
    run_all(
        &mut reader,
        &["EXPIRE ttl 9900", "DEL extra", "XCLAIM owner g bob 0 1", "XGROUP SETID position g 0"],
    );
    expect(migrate(replica.address, node.resp, &["--cut-over"]), 1, "4 keys differ");
    assert_eq!(info(&mut node.client(), "role"), "slave");
}

#[test]
fn an_interruption_says_that_the_replica_stays_attached() {
    let (source, node) = (Redis::start(REDIS_7, &["--repl-diskless-sync-delay", "600"]), TestNode::start());
    let process = spawn(source.address, node.resp, &[]);
    wait_until("the target is attached", || process.stdout().contains("the target follows"));
    process.signal(Signal::INT);
    expect(finish(&process), 1, "to detach it, send it REPLICAOF NO ONE");
}

#[test]
fn a_target_that_restarts_or_stops_following_gets_no_cut_over_on_old_data() {
    for restarts in [true, false] {
        let (source, port, directory) = (source(), Port::reserve(), temp_dir());
        let start = || {
            let addresses = ["--resp-addr", &port.address().to_string(), "--http-addr", "127.0.0.1:0"];
            TestNode::spawn(hypercache(directory.path()).args(addresses))
        };
        let (mut primary, mut node) = (source.client(), start());
        run_all(&mut primary, &["SET k old"]);
        expect(migrate(source.address, node.resp, &[]), 0, "the target follows the source");
        let before = calls(&mut primary, "scan");
        let process = spawn(source.address, node.resp, &["--cut-over"]);
        // A cut-over watches the source for a second after this.
        wait_until("it compares", || calls(&mut primary, "scan") > before);
        process.signal(Signal::STOP);
        if restarts {
            node.stop();
        } else {
            run_all(&mut node.client(), &["REPLICAOF NO ONE"]);
        }
        run_all(&mut primary, &["SET k new"]);
        if restarts {
            node = start();
        }
        process.signal(Signal::CONT);
        let (code, output) = finish(&process);
        assert!(code == 1 || node.query("GET k") == "new", "{output}");
    }
}

#[test]
fn a_link_that_was_made_by_hand_is_guarded_from_then_on() {
    let (source, node) = (source(), TestNode::start());
    let mut client = node.client();
    run_all(&mut source.client(), &["DEBUG POPULATE 100"]);
    replica_of(&mut client, source.address);
    catch_up(&mut client, &mut source.client());
    expect(migrate(source.address, node.resp, &[]), 0, "all 100 keys are equal");
    let source = source.restart_empty(&[]);
    wait_until("the link is held", || info(&mut client, "master_link_state") == "held");
    expect(migrate(source.address, node.resp, &["--cut-over"]), 1, "the link is held");
    assert_eq!(client.text("DBSIZE"), "100");
}

#[test]
fn a_source_that_restarts_empty_does_not_empty_a_copy() {
    let (port, node) = (Port::reserve(), TestNode::start());
    let start =
        || Redis::start(REDIS_7, &["--enable-debug-command", "yes", "--port", &port.number().to_string()]);
    let old = start();
    let (mut primary, mut client) = (Client::connect(port.address()), node.client());
    run_all(&mut primary, &["DEBUG POPULATE 100"]);
    let process = spawn(port.address(), node.resp, SCAN);
    wait_until("a pass has ended", || {
        run_all(&mut primary, &["INCR busy"]);
        process.stdout().contains("pass 1")
    });
    drop(old);
    let _restarted = start();
    expect(finish(&process), 1, "the source has restarted or failed over, and has 0 keys");
    assert_eq!(client.text("EXISTS key:0 key:99"), "2");
}
