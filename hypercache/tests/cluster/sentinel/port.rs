//! The Sentinel port.

use hypercache_test_support::{Client, Port, TestNode};

use crate::support::cluster::sentinel::port::handshake;
use crate::support::cluster::sentinel::{address, master_address};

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
