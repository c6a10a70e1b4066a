//! Real servers write the volume, and load it again.

use hypercache_test_support::Client;

use crate::support::import::image::DATABASES;
use crate::support::import::run_all;

/// What Redis has left on the volume.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Left {
    Nothing,
    /// What a server with the service's arguments writes.
    Files,
    /// An AOF as before Redis 7.0, and an older RDB file.
    SingleAof,
}

/// Adds keys of each type, changes older ones in ways that must not be applied twice, and deletes one.
pub fn write_keys(client: &mut Client, round: u32) {
    for database in [DATABASES[0], DATABASES[3]] {
        let numbers = String::from_iter((0..300).map(|number| format!(" {number}")));
        let lines = format!(
            "SELECT {database};SET text{round} v;SET expiring{round} v PXAT 4000000000000;DEL text{};INCR counter;\
             RPUSH list {round} x;SADD set m{round};SADD numbers {round};HSET hash f{round} v;ZADD zset 1.5 m{round};\
             SADD large-set{numbers} x;ZADD large-zset{numbers};XADD stream {round}-1 f v;XADD stream {round}-2 f w",
            round.wrapping_sub(1)
        );
        run_all(client, &Vec::from_iter(lines.split(';')));
        // The commands in the AOF of Redis 7.0 lack the counter of a group, so its later rounds read nothing.
        if [0, 2].contains(&round) {
            let read = format!("XREADGROUP GROUP g{round} ada COUNT 1 STREAMS stream >");
            run_all(client, &[&format!("XGROUP CREATE stream g{round} 0"), &read]);
        }
    }
}
