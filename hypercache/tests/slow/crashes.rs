//! A standalone node ends again and again while clients write, and each start has the data that its mode guarantees.

use crate::support::crashes::{End, survives};

#[test]
fn every_mode_survives_kills_pauses_and_shutdowns() {
    let saving = ["BGSAVE", "BGREWRITEAOF"].map(End::KillDuring);
    let ends = [End::KillAfterSnapshot, saving[0], End::Stop, saving[1], End::KillAfterPause];
    survives("aof+snapshot", "always", &ends);
    survives("aof_only", "periodic", &ends);
    survives("aof+snapshot", "never", &ends);
    survives("snapshot_only", "never", &ends);
}
