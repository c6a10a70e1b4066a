//! Disk, network and memory faults.

use crate::support::faults::assert_leader_is_replaced;

#[test]
fn a_leader_that_cannot_send_is_replaced() {
    assert_leader_is_replaced(
        |cluster, leader| (1..3).for_each(|offset| cluster.cut(leader, (leader + offset) % 3)),
        |cluster, _| cluster.heal(),
    );
}

#[test]
fn a_leader_that_cannot_receive_is_replaced() {
    assert_leader_is_replaced(
        |cluster, leader| (1..3).for_each(|offset| cluster.cut((leader + offset) % 3, leader)),
        |cluster, _| cluster.heal(),
    );
}

#[test]
fn a_frozen_leader_is_replaced() {
    assert_leader_is_replaced(
        |cluster, leader| cluster[leader].freeze(),
        |cluster, leader| cluster[leader].resume(),
    );
}
