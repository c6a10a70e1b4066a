//! The Sentinel port.

use hypercache_test_support::{Client, Port, text};

use super::{MASTER, entry, items};

/// Sends what StackExchange.Redis sends on its two connections to a Sentinel, and checks the replies that it reads.
/// Returns the interactive connection and the subscriber.
pub fn handshake(port: &Port) -> (Client, Client) {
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
