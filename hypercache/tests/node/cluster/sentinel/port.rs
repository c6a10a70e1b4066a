//! The Sentinel port.

use hypercache_test_support::Port;

use super::*;

/// Sends what StackExchange.Redis sends on its two connections to a Sentinel, and checks the replies that it reads.
/// Returns the interactive connection and the subscriber.
fn handshake(port: &Port) -> (Client, Client) {
    let mut client = Client::connect(port.address());
    client.send("AUTH hunter2\r\nHELLO 2\r\nSENTINEL MASTERS\r\nINFO replication\r\nINFO server\r\nPING\r\n");
    assert_eq!(text(&client.reply()), "OK");
    let hello = Vec::from_iter(items(client.reply()).iter().map(text));
    assert_eq!((hello.len(), &hello[8..11].join(" ")), (12, &"mode sentinel modules".to_owned()));
    assert_eq!(entry(items(client.reply()).remove(0), MASTER)["name"], "mymaster");
    // It would take `role:master` for a data node.
    assert_eq!(text(&client.reply()), "");
    let server = text(&client.reply());
    assert!(
        server.contains("\nredis_mode:sentinel\r")
            && server.contains(&format!("\ntcp_port:{}\r", port.number()))
    );
    assert_eq!(text(&client.reply()), "PONG");
    let mut subscriber = Client::connect(port.address());
    assert_eq!(subscriber.query("AUTH hunter2; PING"), "PONG");
    for channel in ["__Booksleeve_MasterChanged", "+switch-master", "+sentinel"] {
        assert!(subscriber.query(&format!("SUBSCRIBE {channel}")).starts_with("subscribe\n"));
    }
    (client, subscriber)
}

#[test]
fn the_port_serves_what_a_sentinel_serves_and_no_data() {
    let port = Port::reserve();
    let node = TestNode::configured(&format!(
        "network: {{sentinel_addr: '{}'}}\nsecurity: {{requirepass: hunter2, renamed_commands: [\"ACL ''\", GET g]}}",
        port.address()
    ));
    assert!(Client::connect(port.address()).text("SENTINEL MASTERS").starts_with("NOAUTH"));
    let (mut client, mut subscriber) = handshake(&port);
    assert_eq!(master_address(&mut client, "mymaster"), Some(address(&node)));
    assert_eq!(client.query("CLIENT SETNAME a; ROLE"), "sentinel\nmymaster\ndefault");
    let info = client.query("INFO");
    let master = format!("master0:name=mymaster,status=ok,address={},slaves=0,sentinels=1\r", node.resp);
    assert!(info.contains(&master) && !info.contains("# Keyspace"), "{info}");
    for line in [
        "GET k",
        "g k",
        "SET k v",
        "SELECT 0",
        "MULTI",
        "EVAL a 0",
        "CONFIG GET a",
        "PUBLISH a b",
        "SHUTDOWN",
        "ACL LIST",
    ] {
        assert!(client.text(line).starts_with("ERR unknown command"), "{line}");
    }
    assert_eq!(client.query("COMMAND COUNT"), "13");
    assert_eq!(node.query("AUTH hunter2; PUBLISH +switch-master forged"), "0");
    assert_eq!(subscriber.query("PING"), "pong\n");
    assert!(node.query("AUTH hunter2; INFO server").contains("redis_mode:standalone"));
}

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
