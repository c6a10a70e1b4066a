//! A primary that sends damaged or unexpected data.

use std::io::Write as _;
use std::time::{Duration, Instant};

use hypercache_test_support::{TestNode, wait_for, wait_until};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::support::import::run_all;
use crate::support::redis_replication::hostile::{Mock, commands, full_sync};
use crate::support::redis_replication::{info, seed, stopped};

#[test]
fn an_interrupted_transfer_keeps_the_old_data_or_is_reported() {
    let (node, sync) = (TestNode::start(), full_sync());
    let mut client = node.client();
    run_all(&mut client, &["SET own 1"]);
    let mock = Mock::followed_by(&mut client);
    mock.accept().0.write_all(&sync[..sync.len() - 3]).unwrap();
    assert_eq!(mock.accept().1, "? -1");
    assert_eq!([client.text("GET own"), client.text("REPLICAOF NO ONE")], ["1", "OK"]);

    // An empty node loads while it receives.
    run_all(&mut client, &["FLUSHALL"]);
    let mock = Mock::followed_by(&mut client);
    let (mut link, _) = mock.accept();
    link.write_all(&sync[..sync.len() - 3]).unwrap();
    wait_until("reads are refused", || client.text("GET synced").starts_with("LOADING"));
    assert!(client.text("REPLICAOF NO ONE").starts_with("ERR the full sync has not finished"));
    assert!(client.text("SET own 1").starts_with("READONLY"));
    run_all(&mut client, &["REPLICAOF NO ONE FORCE", "SET own 1"]);
}

#[test]
fn a_link_resumes_before_an_unfinished_transaction_and_in_its_database() {
    let node = TestNode::start();
    let mut client = node.client();
    let mock = Mock::followed_by(&mut client);
    // The TTL has passed, but the primary has extended it in time.
    let whole = commands(&["SELECT 3", "SET late 1 PXAT 1700000000000", "INCR late"]);
    let rest = commands(&["MULTI", "INCR late", "PERSIST late", "EXEC"]);
    let (mut link, _) = mock.accept();
    link.write_all(&[&full_sync()[..], &whole, &rest[..rest.len() - 2]].concat()).unwrap();
    let offset = 100 + whole.len();
    wait_until("the commands are applied", || info(&mut client, "slave_repl_offset") == offset.to_string());
    run_all(&mut client, &["SELECT 3"]);
    assert_eq!(client.text("EXISTS late"), "0");
    link.shutdown(std::net::Shutdown::Both).unwrap();
    let (mut link, position) = mock.accept();
    assert_eq!(position, format!("abc {}", offset + 1));
    link.write_all(&[b"+CONTINUE def\r\n", &rest[..]].concat()).unwrap();
    wait_until("the transaction is applied", || client.text("GET late") == "3");
    assert_eq!(info(&mut client, "master_replid"), "def");
}

#[test]
fn what_cannot_be_applied_stops_the_link() {
    let node = TestNode::start();
    let mut client = node.client();
    for (lines, error) in [
        (&["NOSUCH k"][..], "cannot apply NOSUCH: the command is not supported"),
        (&["SHUTDOWN"], "cannot apply SHUTDOWN: the command is not supported"),
        (&["FT.SUGADD words a 1"], "cannot apply FT.SUGADD: the type trietype0 is not supported"),
        (&["SELECT 99"], "cannot hold database 99 of the primary; raise cache.databases"),
        (&["LPUSH synced a"], "cannot apply LPUSH: WRONGTYPE"),
        (&["MULTI", "LPUSH synced a", "EXEC"], "cannot apply a command in a transaction: WRONGTYPE"),
    ] {
        let mock = Mock::followed_by(&mut client);
        let (mut link, _) = mock.accept();
        link.write_all(&[full_sync(), commands(lines)].concat()).unwrap();
        let found = stopped(&mut client);
        assert!(found.starts_with(error), "{found}");
    }
}

#[test]
fn the_key_that_stops_the_link_is_hidden_from_a_restricted_user() {
    let node = TestNode::start();
    let mut client = node.client();
    let mock = Mock::followed_by(&mut client);
    let (mut link, _) = mock.accept();
    link.write_all(&[full_sync(), commands(&["FT.SUGADD words a 1"])].concat()).unwrap();
    assert!(stopped(&mut client).contains("words"));
    run_all(&mut client, &["ACL SETUSER alice on nopass ~alice:* +info", "AUTH alice x"]);
    assert_eq!(info(&mut client, "master_link_error"), "cannot apply FT.SUGADD");
}

#[test]
fn every_kind_of_failure_backs_off() {
    let node = TestNode::start();
    let mut client = node.client();
    let resumed = b"+CONTINUE\r\n".to_vec();
    // The pauses add up to at least this many milliseconds.
    for (replies, millis) in [
        (
            vec![b"-LOADING busy\r\n".to_vec(), b"-NOMASTERLINK no\r\n".to_vec(), b"-NOAUTH no\r\n".to_vec()],
            700,
        ),
        (vec![full_sync(), full_sync()], 1500),
        (vec![full_sync(), resumed.clone(), resumed], 1100),
    ] {
        let mock = Mock::followed_by(&mut client);
        let (mut link, began) = (mock.accept().0, Instant::now());
        for reply in replies {
            link.write_all(&reply).unwrap();
            link.shutdown(std::net::Shutdown::Write).unwrap();
            link = mock.accept().0;
        }
        assert!(began.elapsed() >= Duration::from_millis(millis), "{:?}", began.elapsed());
    }
}

#[test]
fn damaged_input_never_crashes_the_node_or_leaves_it_stuck() {
    let (node, mut random) = (TestNode::start(), StdRng::seed_from_u64(seed()));
    let mut client = node.client();
    let lines = [
        "SELECT 1",
        "MULTI",
        "SET a 1 PX 9",
        "XADD s 1-1 f v",
        "EXEC",
        "XGROUP CREATE s g 0",
        "XCLAIM s g c 0 1-1 FORCE",
    ];
    let valid =
        [full_sync(), commands(&lines), commands(&["XDELEX s IDS 1 1-1", "REPLCONF GETACK *"])].concat();
    for _ in 0..40 {
        let mut bytes = valid.clone();
        for _ in 0..random.random_range(1..4) {
            let at = random.random_range(0..bytes.len());
            bytes[at] =
                if random.random_bool(0.5) { random.random() } else { random.random_range(b'0'..=b'9') };
        }
        let mock = Mock::followed_by(&mut client);
        let (mut link, _) = mock.accept();
        link.write_all(&bytes).unwrap();
        link.shutdown(std::net::Shutdown::Write).unwrap();
        wait_for("the link has ended", || {
            Some(info(&mut client, "master_link_error")).filter(|it| !it.is_empty())
        });
        drop(mock);
        client.run("REPLICAOF NO ONE FORCE");
        assert_eq!(client.text("SET own 1"), "OK");
    }
    assert!(
        !node
            .lines("node")
            .iter()
            .any(|line| line["event.action"].as_str().is_some_and(|it| it.contains("panic")))
    );
}
