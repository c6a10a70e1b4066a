//! Replication from and to real Redis and Valkey servers, `MIGRATE`, and `hypercache migrate`.

pub mod cut_over;
pub mod dialects;
pub mod hostile;
pub mod migrate_tool;
pub mod search_indexes;
pub mod way_back;

use std::net::SocketAddr;

use hypercache_test_support::{Client, Cluster, STABLE_LEADERS, wait_until};

pub fn seed() -> u64 {
    let seed = std::env::var("TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("TEST_SEED={seed}");
    seed
}

/// A field of `INFO`; empty if there is none.
pub fn info(client: &mut Client, field: &str) -> String {
    let text = client.text("INFO replication stats");
    text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')).unwrap_or_default().to_owned()
}

pub fn replica_of(client: &mut Client, primary: SocketAddr) {
    assert_eq!(client.text(&format!("REPLICAOF {} {}", primary.ip(), primary.port())), "OK");
}

/// Waits until the replica has everything that the primary has now.
#[track_caller]
pub fn catch_up(replica: &mut Client, primary: &mut Client) {
    wait_until("the link is up", || {
        assert_ne!(info(replica, "master_link_state"), "stopped", "{}", info(replica, "master_link_error"));
        info(replica, "master_link_status") == "up"
            && info(replica, "master_replid") == info(primary, "master_replid")
    });
    let offset: u64 = info(primary, "master_repl_offset").parse().unwrap();
    wait_until("the replica has caught up", || {
        assert_ne!(info(replica, "master_link_state"), "stopped", "{}", info(replica, "master_link_error"));
        let is_up = info(replica, "master_link_status") == "up";
        is_up && info(replica, "slave_repl_offset").parse::<u64>().unwrap() >= offset
    });
}

/// Waits for the link to stop, and returns why it has.
pub fn stopped(client: &mut Client) -> String {
    wait_until("the link has stopped", || info(client, "master_link_state") == "stopped");
    info(client, "master_link_error")
}

pub fn start_cluster(is_sharded: bool) -> Cluster {
    Cluster::builder().factor(2).sharded(is_sharded).yaml(STABLE_LEADERS).start()
}
