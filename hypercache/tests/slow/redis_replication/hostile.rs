//! A primary that sends damaged or unexpected data.

use std::io::Write as _;

use hypercache_test_support::{TestNode, wait_for};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::support::redis_replication::hostile::{Mock, commands, full_sync};
use crate::support::redis_replication::{info, seed};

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
        client.run("REPLICAOF NO ONE");
        assert_eq!(client.text("SET own 1"), "OK");
    }
    assert!(
        !node
            .lines("node")
            .iter()
            .any(|line| line["event.action"].as_str().is_some_and(|it| it.contains("panic")))
    );
}
