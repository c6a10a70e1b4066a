//! The Sentinel port.

use std::collections::BTreeSet;

use hypercache_test_support::{Client, Cluster, Port, wait_until};

use crate::support::cluster::sentinel::port::handshake;
use crate::support::cluster::sentinel::{
    REPLICA, SENTINEL, address, agreed_master, entries, master_address, next_about,
};

#[test]
fn a_client_of_the_port_finds_the_other_ports_and_follows_a_failover() {
    let ports = [(); 3].map(|()| Port::reserve());
    let mut cluster = Cluster::builder().factor(3).sharded(false).build();
    for (index, port) in ports.iter().enumerate() {
        cluster.start_with(index, |command| {
            _ = command.env("HYPERCACHE_SENTINEL_ADDR", port.address().to_string())
        });
    }
    cluster.wait_until_settled();
    let leader = agreed_master(&[&cluster[0], &cluster[1], &cluster[2]], "mymaster");
    let (asked, other) = ((leader + 1) % 3, (leader + 2) % 3);
    assert_eq!(cluster[asked].query("CONFIG SET requirepass hunter2"), "OK");
    let (mut client, mut subscriber) = handshake(&ports[asked]);
    let old = address(&cluster[leader]);
    assert_eq!(master_address(&mut client, "mymaster"), Some(old.clone()));
    let listed = |client: &mut Client, line: &str, fields: &str| -> BTreeSet<u16> {
        entries(client, line, fields).iter().map(|entry| entry["port"].parse().unwrap()).collect()
    };
    let replicas = listed(&mut client, "SENTINEL REPLICAS mymaster", REPLICA);
    assert_eq!(replicas, [asked, other].map(|index| cluster[index].resp.port()).into());
    let expected = BTreeSet::from([leader, other].map(|index| ports[index].number()));
    wait_until("the other ports are listed", || {
        listed(&mut client, "SENTINEL SENTINELS mymaster", SENTINEL) == expected
    });
    cluster.kill(leader);
    let event = next_about(&mut subscriber, "mymaster");
    let new = event.strip_prefix(&format!("mymaster {old} ")).unwrap();
    assert!([asked, other].iter().any(|index| address(&cluster[*index]) == new), "{event}");
}
