//! Replication from and to real Redis and Valkey servers, `MIGRATE`, and `hypercache migrate`.

mod against_redis;
mod against_redis_8;
mod against_valkey;
mod follow;
mod generated;
mod migrate_failover;
mod sentinel;
mod serve;
mod way_back;

use std::time::Duration;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, wait_until};

use crate::support::import::load::SHORT_TTL_MS;
use crate::support::redis_replication::catch_up;

const LIBRARY: &str = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";

/// The primary's data once every short TTL has passed, and the replica has received the deletions.
fn settled_image(replica: &mut Client, primary: &mut Client) -> crate::support::import::image::Image {
    std::thread::sleep(Duration::from_millis(2 * SHORT_TTL_MS));
    let expected = crate::support::import::image::image(primary);
    assert!(expected.len() > 30, "{expected:?}");
    // A primary hides an expired field before it deletes it, and a replica waits for the deletion.
    for (database, key) in expected.iter().filter(|(_, it)| it.contains(", hash [")).map(|(key, _)| key) {
        primary.run(&format!("SELECT {database}"));
        wait_until("the primary has deleted its expired fields", || {
            let Frame::Array(fields) = primary.run(&format!("HKEYS {key}")) else { panic!("{key}") };
            primary.text(&format!("HLEN {key}")) == fields.len().to_string()
        });
    }
    catch_up(replica, primary);
    expected
}
