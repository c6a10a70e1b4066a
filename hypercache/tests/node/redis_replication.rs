//! Replication from and to real Redis and Valkey servers, `MIGRATE`, and `hypercache migrate`.

mod against_redis;
mod against_redis_8;
mod against_valkey;
mod follow;
mod hostile;
mod serve;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hypercache::resp::frame::Frame;
use tempfile::TempDir;

use crate::client::Client;
use crate::cluster;
use crate::cluster::Plan;
use crate::import::image;
use crate::import::load::SHORT_TTL_MS;
use crate::process::TestNode;
use crate::telemetry_support::wait_for;

const STABLE_LEADERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/node/cluster/stable_leaders.yaml");
const LIBRARY: &str = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";

fn seed() -> u64 {
    let seed = std::env::var("TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("TEST_SEED={seed}");
    seed
}

/// A field of `INFO`; empty if there is none.
fn info(client: &mut Client, field: &str) -> String {
    let text = client.text("INFO replication stats");
    text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')).unwrap_or_default().to_owned()
}

fn replica_of(client: &mut Client, primary: SocketAddr) {
    assert_eq!(client.text(&format!("REPLICAOF {} {}", primary.ip(), primary.port())), "OK");
}

/// Waits until the replica has everything that the primary has now.
#[track_caller]
fn catch_up(replica: &mut Client, primary: &mut Client) {
    wait_for("the link is up", || {
        assert_ne!(info(replica, "master_link_state"), "stopped", "{}", info(replica, "master_link_error"));
        (info(replica, "master_link_status") == "up"
            && info(replica, "master_replid") == info(primary, "master_replid"))
        .then_some(())
    });
    let offset: u64 = info(primary, "master_repl_offset").parse().unwrap();
    wait_for("the replica has caught up", || {
        assert_ne!(info(replica, "master_link_state"), "stopped", "{}", info(replica, "master_link_error"));
        let is_up = info(replica, "master_link_status") == "up";
        (is_up && info(replica, "slave_repl_offset").parse::<u64>().unwrap() >= offset).then_some(())
    });
}

/// The primary's data once every short TTL has passed, and the replica has received the deletions.
fn settled_image(replica: &mut Client, primary: &mut Client) -> image::Image {
    std::thread::sleep(Duration::from_millis(2 * SHORT_TTL_MS));
    let expected = image::image(primary);
    assert!(expected.len() > 30, "{expected:?}");
    // A primary hides an expired field before it deletes it, and a replica waits for the deletion.
    for (database, key) in expected.iter().filter(|(_, it)| it.contains(", hash [")).map(|(key, _)| key) {
        primary.run(&format!("SELECT {database}"));
        wait_for("the primary has deleted its expired fields", || {
            let Frame::Array(fields) = primary.run(&format!("HKEYS {key}")) else { panic!("{key}") };
            (primary.text(&format!("HLEN {key}")) == fields.len().to_string()).then_some(())
        });
    }
    catch_up(replica, primary);
    expected
}

/// Waits for the link to stop, and returns why it has.
fn stopped(client: &mut Client) -> String {
    wait_for("the link has stopped", || (info(client, "master_link_state") == "stopped").then_some(()));
    info(client, "master_link_error")
}

/// Three nodes with replication factor 2.
struct Cluster {
    plan: Plan,
    directories: [Arc<TempDir>; 3],
    nodes: Vec<TestNode>,
    is_sharded: bool,
}

impl Cluster {
    fn start(is_sharded: bool) -> Self {
        let directories = [(); 3].map(|()| cluster::folder());
        let mut cluster = Self { plan: Plan::new(3), directories, nodes: Vec::new(), is_sharded };
        cluster.nodes = (0..3).map(|index| cluster.start_node(index)).collect();
        for node in &cluster.nodes {
            wait_for("the cluster is healthy", || cluster::is_well(node));
        }
        let mut client = cluster.nodes[0].client();
        wait_for("the cluster accepts writes", || (client.text("FLUSHALL") == "OK").then_some(()));
        cluster
    }

    fn start_node(&self, index: usize) -> TestNode {
        self.plan.start_with(index, &self.directories[index], |command| {
            command.args(["--config", STABLE_LEADERS]);
            command.args(["--replication-factor", "2", "--cluster-sharded", &self.is_sharded.to_string()]);
        })
    }
}
