//! The Sentinel protocol. `tests/clients/sentinel` runs real client libraries.

mod port;

use std::collections::BTreeSet;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, Port, TestNode, text, wait_until};
use rustix::process::Signal;

use crate::support::cluster::sentinel::{
    Entry, MASTER, REPLICA, SENTINEL, address, agreed_master, entries, entry, items, master_address,
    next_about,
};

fn master_names(client: &mut Client) -> Vec<String> {
    entries(client, "SENTINEL MASTERS", MASTER).iter().map(|master| master["name"].clone()).collect()
}

/// A node, and a client of its Sentinel port.
fn with_port(yaml: &str) -> (TestNode, Client) {
    let port = Port::reserve();
    let node = TestNode::configured(&format!("network: {{sentinel_addr: '{}'}}\n{yaml}", port.address()));
    (node, Client::connect(port.address()))
}

fn subscribe(node: &TestNode, channel: &str) -> Client {
    let mut client = node.client();
    client.run(&format!("SUBSCRIBE {channel}"));
    client
}

#[test]
fn a_standalone_node_is_its_own_master_and_sentinel() {
    let (node, mut client) = with_port("stores: [{name: default}, {name: pages}, {name: mymaster}]");
    assert_eq!(master_names(&mut client), ["mymaster", "default", "pages"]);
    for name in ["mymaster", "default", "pages"] {
        assert_eq!(master_address(&mut client, name), Some(address(&node)));
    }
    let master = entry(client.run("SENTINEL MASTER pages"), MASTER);
    let shown = ["flags", "num-slaves", "num-other-sentinels", "quorum"].map(|field| master[field].as_str());
    assert_eq!(shown, ["master", "0", "0", "1"]);
    assert_eq!((master["runid"].len(), &master["runid"]), (40, &client.text("SENTINEL MYID")));
    for subcommand in ["REPLICAS", "SLAVES", "SENTINELS"] {
        assert_eq!(items(client.run(&format!("SENTINEL {subcommand} mymaster"))), []);
    }
    for (valkey, redis) in [
        ("PRIMARIES", "MASTERS"),
        ("PRIMARY pages", "MASTER pages"),
        ("GET-PRIMARY-ADDR-BY-NAME pages", "GET-MASTER-ADDR-BY-NAME pages"),
    ] {
        assert_eq!(client.run(&format!("SENTINEL {valkey}")), client.run(&format!("SENTINEL {redis}")));
    }
    for name in ["unknown", "MYMASTER", "1"] {
        assert_eq!(master_address(&mut client, name), None);
        for subcommand in ["MASTER", "REPLICAS", "SENTINELS", "CKQUORUM", "FAILOVER"] {
            let reply = client.text(&format!("SENTINEL {subcommand} {name}"));
            assert_eq!(reply, "ERR No such master with that name");
        }
    }
    for (line, start) in [
        ("CKQUORUM mymaster", "OK 1 usable Sentinels."),
        ("FAILOVER mymaster", "NOGOODSLAVE"),
        ("MONITOR other 127.0.0.1 6379 2", "ERR SENTINEL MONITOR is not supported"),
        ("SET mymaster auth-pass hunter2", "ERR SENTINEL SET is not supported"),
        ("MASTER", "ERR wrong number of arguments for 'sentinel|master'"),
    ] {
        let reply = client.text(&format!("SENTINEL {line}"));
        assert!(reply.starts_with(start), "{line}: {reply}");
    }
    assert_eq!(node.query("CONFIG SET slowlog-log-slower-than 0"), "OK");
    client.run("SENTINEL SET mymaster auth-pass hunter2");
    client.run("SENTINEL CONFIG SET sentinel-pass hunter2");
    let slow_log = node.query("SLOWLOG GET");
    assert!(slow_log.contains("SENTINEL") && !slow_log.contains("hunter2"), "{slow_log}");

    client.run("HELLO 3");
    assert!(matches!(client.run("SENTINEL MASTER mymaster"), Frame::Map(fields) if fields.len() == 20));
    assert!(matches!(items(client.run("SENTINEL MASTERS"))[0], Frame::Map(_)));
}

#[test]
fn an_application_user_finds_the_masters_of_its_stores() {
    let (node, mut client) = with_port(
        "stores: [{name: default}, {name: pages}, {name: other}]\n\
         security: {requirepass: other}\n\
         cluster: {announce: {client_host: cache.example, resp_port: 6379}}",
    );
    assert_eq!(node.query("AUTH other;ACL SETUSER app on >secret +@all -@dangerous db=pages"), "OK");
    assert!(client.text("SENTINEL MASTERS").starts_with("NOAUTH"));
    assert_eq!(client.text("AUTH app secret"), "OK");
    assert_eq!(master_names(&mut client), ["mymaster", "pages"]);
    assert_eq!(master_address(&mut client, "pages").as_deref(), Some("cache.example 6379"));
    assert_eq!(master_address(&mut client, "other"), None);
    assert!(client.text("SENTINEL FAILOVER pages").starts_with("NOPERM"));
}

/// Checks the entries of a healthy three-node cluster whose numbered databases `leader` leads.
fn check_healthy(nodes: &[&TestNode], leader: usize) {
    let ports_without = |skipped: usize| -> BTreeSet<String> {
        (0..3).filter(|index| *index != skipped).map(|index| nodes[index].resp.port().to_string()).collect()
    };
    let ports =
        |entries: &[Entry]| entries.iter().map(|entry| entry["port"].clone()).collect::<BTreeSet<_>>();
    for (index, node) in nodes.iter().enumerate() {
        let mut client = node.client();
        let master = entry(client.run("SENTINEL MASTER mymaster"), MASTER);
        let shown = ["flags", "num-slaves", "num-other-sentinels"].map(|field| master[field].as_str());
        assert_eq!(shown, ["master", "2", "2"]);
        assert_eq!(master["runid"], nodes[leader].client().text("SENTINEL MYID"));
        let replicas = entries(&mut client, "SENTINEL REPLICAS mymaster", REPLICA);
        assert_eq!(ports(&replicas), ports_without(leader));
        for replica in replicas {
            let shown = ["flags", "master-link-status", "master-port"].map(|field| replica[field].as_str());
            assert_eq!(shown, ["slave", "ok", &master["port"]]);
        }
        assert_eq!(
            ports(&entries(&mut client, "SENTINEL SENTINELS mymaster", SENTINEL)),
            ports_without(index)
        );
        assert!(client.text("SENTINEL CKQUORUM mymaster").starts_with("OK 3 usable Sentinels."));
        assert!(client.text("SENTINEL FAILOVER mymaster").contains("hypercache cluster drain"));
        assert_eq!(text(&items(client.run("ROLE"))[0]), "master", "every node accepts writes");
    }
}

/// Checks that a node gives no address for a master.
fn check_leaderless(node: &TestNode, name: &str) {
    let mut client = node.client();
    wait_until("the master is down", || master_address(&mut client, name).is_none());
    let master = entry(client.run(&format!("SENTINEL MASTER {name}")), MASTER);
    let shown = ["ip", "port", "flags"].map(|field| master[field].as_str());
    assert_eq!(shown, ["?", "0", "s_down,o_down,master,disconnected"]);
    assert_eq!(items(client.run(&format!("SENTINEL REPLICAS {name}"))), []);
}

/// Creates unsharded stores without replicas until `leader` leads one, and returns its name.
fn create_store_led_by(nodes: &[&TestNode], leader: usize) -> String {
    let mut names = (0..50).map(|number| format!("single{number}"));
    let is_led = |name: &String| {
        let reply = nodes[0].client().text(&format!("STORE CREATE {name} SHARDED NO REPLICAS 1"));
        assert!(reply.parse::<usize>().is_ok(), "{reply}");
        agreed_master(nodes, name) == leader
    };
    names.find(is_led).unwrap()
}

#[test]
fn clients_are_sent_to_the_leader_and_never_to_a_stale_one() {
    let mut cluster = Cluster::builder().factor(3).sharded(false).build();
    cluster.start(0);
    check_leaderless(&cluster[0], "mymaster");
    cluster.start_all();
    cluster.wait_until_settled();
    let mut nodes: Vec<_> = cluster.running().collect();
    let leader = agreed_master(&nodes, "mymaster");
    assert_eq!(nodes[0].status()["partitions"][0]["leader"], format!("node-{}", leader + 1));
    check_healthy(&nodes, leader);
    assert_eq!(nodes[0].client().text("STORE CREATE spread SHARDED YES INDEX 1"), "1");
    agreed_master(&nodes, "spread");
    let single = create_store_led_by(&nodes, leader);

    let killed = nodes.remove(leader);
    let mut subscribers: Vec<_> = nodes.iter().map(|node| subscribe(node, "+switch-master")).collect();
    killed.signal(Signal::KILL);

    let successor = agreed_master(&nodes, "mymaster");
    let expected = format!("mymaster {} {}", address(killed), address(nodes[successor]));
    for subscriber in &mut subscribers {
        assert_eq!(next_about(subscriber, "mymaster"), expected);
    }
    // A duplicate, such as one relayed from the other node, would arrive before these markers.
    for (node, subscriber) in nodes.iter().rev().zip(&mut subscribers) {
        node.client().command(&["PUBLISH", "+switch-master", "mymaster marker"]);
        assert_eq!(next_about(subscriber, "mymaster"), "mymaster marker");
    }
    agreed_master(&nodes, "spread");
    check_leaderless(nodes[0], &single);
    let replicas = entries(&mut nodes[0].client(), "SENTINEL SLAVES mymaster", REPLICA);
    let dead = replicas.iter().find(|replica| replica["port"] == killed.resp.port().to_string()).unwrap();
    assert_eq!(dead["flags"], "s_down,slave,disconnected");

    // The leader loses its quorum.
    let (isolated, other) = (nodes[successor], nodes[1 - successor]);
    let (mut unsharded, mut sharded) = (isolated.client(), isolated.client());
    assert_eq!((unsharded.text("SET key value"), sharded.text("SELECT spread")), ("OK".into(), "OK".into()));
    other.signal(Signal::KILL);
    assert!(unsharded.has_ended(), "its clients must look for another node");
    assert_eq!(sharded.text("PING"), "PONG");
    for name in ["mymaster", "spread"] {
        check_leaderless(isolated, name);
    }
    assert!(sharded.text("SENTINEL CKQUORUM mymaster").starts_with("NOQUORUM"));
    assert_eq!(entries(&mut sharded, "SENTINEL SENTINELS mymaster", SENTINEL).len(), 2);
}

#[test]
fn the_master_of_a_sharded_store_is_a_live_node_and_replica_failures_are_published() {
    let cluster = Cluster::builder().start();
    let mut nodes: Vec<_> = cluster.running().collect();
    let master = agreed_master(&nodes, "mymaster");
    assert_eq!(nodes[0].client().text("SELECT 3"), "OK");
    assert_eq!(agreed_master(&nodes, "db3"), master);

    let (replica, observer) = ((master + 1) % 3, (master + 2) % 3);
    let [mut down, mut up, mut switch] =
        ["+sdown", "-sdown", "+switch-master"].map(|channel| subscribe(nodes[observer], channel));
    let (frozen, old) = (nodes[replica], address(nodes[master]));
    let expected = format!("slave {} {} @ mymaster {old}", frozen.resp, address(frozen));
    frozen.freeze();
    assert_eq!(next_about(&mut down, "mymaster"), expected);
    frozen.resume();
    assert_eq!(next_about(&mut up, "mymaster"), expected);

    nodes.remove(master).signal(Signal::KILL);
    let new = address(nodes[agreed_master(&nodes, "mymaster")]);
    assert_eq!(next_about(&mut switch, "mymaster"), format!("mymaster {old} {new}"));
}
