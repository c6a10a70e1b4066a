//! The stream features of Redis 8: replies, persistence, replication and blocking.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, REDIS_7, REDIS_8, Redis, TestNode, text, wait_until};

use crate::support::import::run_all;
use crate::support::streams::{SMALL_BLOCKS, loads, masked, state};

fn transfer(from: &mut Client, key: &str, to: &mut Client) {
    let Frame::Bulk(payload) = from.run(&format!("DUMP {key}")) else { panic!("{key} is missing") };
    assert_eq!(text(&to.command(&[&b"RESTORE"[..], b"restored", b"0", &payload, b"REPLACE"])), "OK");
}

fn catch_up(replica: &mut Client, primary: &mut Client) {
    let mark = primary.text("INCR mark");
    wait_until("the replica has caught up", || replica.text("GET mark") == mark);
}

/// The entries, and for each group its position and pending entries. The owner of a deleted entry cannot be replicated.
fn state_in_redis_7(client: &mut Client, key: &str) -> Vec<String> {
    let entries = masked(client.run(&format!("XRANGE {key} - +")), &[]);
    let mut parts = vec![masked(client.run(&format!("XINFO GROUPS {key}")), &["lag", "consumers"])];
    for group in ["g", "h"] {
        let Frame::Array(pending) = client.run(&format!("XPENDING {key} {group} - + 999")) else { continue };
        for entry in pending {
            let Frame::Array(fields) = entry else { panic!("not a pending entry") };
            let shown: &[usize] =
                if entries.contains(&format!("{} ", text(&fields[0]))) { &[0, 1, 3] } else { &[0] };
            parts.extend(shown.iter().map(|at| text(&fields[*at])));
        }
    }
    parts.push(entries);
    parts
}

mod against_redis {
    use super::*;

    #[test]
    fn redis_7_follows_without_receiving_whole_streams() {
        let (node, redis) =
            (TestNode::start(), Redis::start(REDIS_7, &["--propagation-error-behavior", "panic"]));
        let (mut primary, mut replica) = (node.client(), redis.client());
        run_all(&mut primary, &[SMALL_BLOCKS]);
        loads().for_each(|(_, lines)| lines[..40].iter().for_each(|line| drop(primary.run(line))));
        run_all(&mut replica, &[&format!("REPLICAOF 127.0.0.1 {}", node.resp.port())]);
        catch_up(&mut replica, &mut primary);
        loads().for_each(|(_, lines)| lines[40..].iter().for_each(|line| drop(primary.run(line))));
        catch_up(&mut replica, &mut primary);
        for (key, _) in loads() {
            assert_eq!(state_in_redis_7(&mut replica, &key), state_in_redis_7(&mut primary, &key), "{key}");
        }
        assert!(!replica.text("INFO commandstats").contains("cmdstat_restore"));
        assert!(primary.text("INFO stats").contains("sync_full:1\r"));
    }

    #[test]
    fn redis_7_receives_the_results_of_newer_operators() {
        let (node, redis) =
            (TestNode::start(), Redis::start(REDIS_7, &["--propagation-error-behavior", "panic"]));
        let (mut primary, mut replica) = (node.client(), redis.client());
        run_all(&mut replica, &[&format!("REPLICAOF 127.0.0.1 {}", node.resp.port())]);
        run_all(&mut primary, &["MSET a w b 1", "ZADD x 5 m 6 n", "ZADD y 7 m"]);
        catch_up(&mut replica, &mut primary);
        for (write, read) in [
            ("BITOP DIFF d a b", "GET d"),
            ("BITOP andor d a b", "GET d"),
            ("ZUNIONSTORE z 2 x y AGGREGATE COUNT", "ZRANGE z 0 -1 WITHSCORES"),
            ("ZINTERSTORE z 2 x y AGGREGATE count WEIGHTS 2 3", "ZRANGE z 0 -1 WITHSCORES"),
            ("HSETEX h FIELDS 2 f 1 g 2 FNX", "HGETALL h"),
            ("HEXPIRE h 0 FIELDS 1 f NX", "HGETALL h"),
        ] {
            run_all(&mut primary, &[write]);
            catch_up(&mut replica, &mut primary);
            assert_eq!(replica.text(read), primary.text(read), "{write}");
        }
    }
}

mod against_redis_8 {
    use super::*;

    #[test]
    fn random_commands_and_dumps_match_redis() {
        let node = TestNode::configured("security: {enable_debug_command: local}");
        let redis = Redis::start(REDIS_8, &[]);
        let (mut ours, mut theirs) = (node.client(), redis.client());
        for (round, (key, lines)) in loads().enumerate() {
            for client in [&mut ours, &mut theirs] {
                run_all(client, &[SMALL_BLOCKS, ["HELLO 2", "HELLO 3"][round % 2]]);
            }
            let mut before = String::new();
            for line in &lines {
                let [found, expected] =
                    [&mut ours, &mut theirs].map(|it| (masked(it.run(line), &[]), state(it, &key)));
                assert_eq!(found, expected, "{line} on {before}");
                before = found.1;
            }
            transfer(&mut ours, &key, &mut theirs);
            transfer(&mut theirs, &key, &mut ours);
            run_all(&mut ours, &[&format!("COPY {key} copied REPLACE")]);
            let digest = ours.text(&format!("DEBUG DIGEST-VALUE {key}"));
            assert!(!digest.starts_with("ERR"), "{digest}");
            for copy in ["restored", "copied"] {
                assert_eq!(state(&mut ours, copy), before, "{key}");
                assert_eq!(ours.text(&format!("DEBUG DIGEST-VALUE {copy}")), digest, "{key}");
            }
            assert_eq!(state(&mut theirs, "restored"), before, "{key}");
        }
    }

    #[test]
    fn a_block_that_redis_has_left_without_live_entries_is_loaded() {
        let (node, redis) = (TestNode::start(), Redis::start(REDIS_8, &[]));
        let (mut ours, mut theirs) = (node.client(), redis.client());
        run_all(&mut theirs, &[SMALL_BLOCKS]);
        run_all(&mut theirs, &["XADD s 1-* f v"; 5]);
        run_all(&mut theirs, &["XDEL s 1-3", "XTRIM s MINID 1-3"]);
        let Frame::Array(info) = theirs.run("XINFO STREAM s") else { panic!("the stream is missing") };
        assert_eq!(info[..4].iter().map(text).collect::<Vec<_>>(), ["length", "1", "radix-tree-keys", "2"]);
        transfer(&mut theirs, "s", &mut ours);
        assert_eq!(state(&mut ours, "restored"), state(&mut theirs, "s"));
    }

    #[test]
    fn a_node_follows_redis_like_a_replica_of_its_own() {
        let (node, [redis, second]) = (TestNode::start(), [(); 2].map(|()| Redis::start(REDIS_8, &[])));
        let (mut primary, mut replicas) = (redis.client(), [node.client(), second.client()]);
        loads().for_each(|(_, lines)| lines[..40].iter().for_each(|line| drop(primary.run(line))));
        for replica in &mut replicas {
            run_all(replica, &[&format!("REPLICAOF 127.0.0.1 {}", redis.address.port())]);
            catch_up(replica, &mut primary);
        }
        loads().for_each(|(_, lines)| lines[40..].iter().for_each(|line| drop(primary.run(line))));
        replicas.iter_mut().for_each(|replica| catch_up(replica, &mut primary));
        for (key, _) in loads() {
            assert_eq!(state(&mut replicas[0], &key), state(&mut replicas[1], &key), "{key}");
        }
    }
}
