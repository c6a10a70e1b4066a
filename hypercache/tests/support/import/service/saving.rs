//! `SAVE`, `BGSAVE` and `SHUTDOWN SAVE` write the RDB file, and later starts recognize it.

use hypercache_test_support::{Client, wait_until};

use super::info;

/// Runs `BGSAVE` and waits for its end. Returns its status.
pub fn background_save(client: &mut Client) -> String {
    assert_eq!(client.text("BGSAVE"), "Background saving started");
    wait_until("the save has ended", || info(client, "rdb_bgsave_in_progress") == "0");
    info(client, "rdb_last_bgsave_status")
}
