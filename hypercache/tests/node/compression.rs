//! Value compression together with limits, restarts, replication and backups.

mod damage;
mod lifetime;

use hypercache_test_support::Client;

fn is_compressed(client: &mut Client, key: &str) -> bool {
    client.text(&format!("DEBUG OBJECT {key}")).contains("compressed:1")
}
