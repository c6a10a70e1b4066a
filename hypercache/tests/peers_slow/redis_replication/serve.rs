//! A real server follows a node under a seeded random load.

use hypercache_test_support::{Client, REDIS_7, Redis, RedisKind, TestNode, wait_until};

use super::{LIBRARY, settled_image};
use crate::support::import::image::assert_same;
use crate::support::import::load::Load;
use crate::support::import::run_all;
use crate::support::redis_replication::{catch_up, info, replica_of, seed};

/// Writes whose effect depends on the node's clock or on its settings.
fn write_ttls(primary: &mut Client, kind: RedisKind, key: &str) {
    run_all(primary, &["SELECT 0", &format!("HSET {key} a 1 b 2 c 3 d 4")]);
    if kind.mark != '7' {
        let lines = [
            "HPEXPIRE K 1 FIELDS 1 a",
            "HEXPIRE K 9000 FIELDS 2 b c",
            "HPERSIST K FIELDS 1 c",
            "HSETEX K EX 800 FIELDS 1 e 5",
        ];
        lines.iter().for_each(|line| run_all(primary, &[&line.replace(" K ", &format!(" {key} "))]));
        run_all(primary, &[&format!("HINCRBYFLOAT {key} b 0.1"), &format!("COPY {key} {key} DB 2")]);
    }
    run_all(
        primary,
        &[
            "STORE ALTER 0 TTL 2h",
            &format!("RPUSH {key}:list a"),
            &format!("INCR {key}:count"),
            "STORE ALTER 0 TTL 0",
        ],
    );
}

/// Full sync, stream, a dropped link, and the promotion of the replica.
pub fn compare(node: &TestNode, kind: RedisKind) {
    let (mut primary, mut load) = (node.client(), Load::new(REDIS_7, seed()));
    load.run_bursts(&mut primary, 60);
    write_ttls(&mut primary, kind, "before");
    primary.command(&["FUNCTION", "LOAD", LIBRARY]);
    let server = Redis::start(kind, &["--propagation-error-behavior", "panic"]);
    let mut replica = server.client();
    replica_of(&mut replica, node.resp);
    load.run(&mut primary);
    catch_up(&mut replica, &mut primary);
    assert_eq!(primary.text("CLIENT KILL TYPE replica"), "1");
    load.run_bursts(&mut primary, 60);
    write_ttls(&mut primary, kind, "after");
    primary.command(&["FUNCTION", "LOAD", &LIBRARY.replace("lib", "second").replace("one", "two")]);
    wait_until("the library has arrived", || replica.text("FUNCTION LIST").contains("second"));
    let expected = settled_image(&mut replica, &mut primary);
    assert_ne!(info(&mut primary, "total_net_repl_output_bytes"), "0");
    assert!(!primary.text("INFO memory").contains("mem_clients_slaves:0"));
    let stats = primary.text("MEMORY STATS");
    let of_replicas = stats.split_once("clients.slaves").unwrap().1.chars().find(char::is_ascii_digit);
    assert_ne!(of_replicas.unwrap(), '0', "{stats}");
    assert_eq!(
        [info(&mut primary, "sync_full"), info(&mut primary, "sync_partial_ok")],
        ["1", "1"],
        "{}",
        server.log()
    );
    assert!(
        primary.text("INFO replication").contains(&format!("port={},state=online", server.address.port()))
    );
    run_all(&mut replica, &["SELECT 0"]);
    run_all(&mut primary, &["SELECT 0"]);
    assert_eq!(replica.text("HLEN after"), primary.text("HLEN after"), "the expired field is deleted");
    run_all(&mut replica, &["REPLICAOF NO ONE"]);
    assert_same("the promoted replica", &mut replica, &expected);
}
