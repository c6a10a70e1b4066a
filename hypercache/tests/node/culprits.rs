//! `DIAGNOSE` names the clients that fail and the hosts and scripts that are slow. Each client has its own loopback address.

use hypercache_test_support::{TestNode, text, wait_for, wait_until};

use crate::support::counting::Metrics;
use crate::support::culprits::{check_slow_script, evidence, findings, from};

#[test]
fn a_slow_script_is_named_with_its_host() {
    let node = TestNode::start();
    check_slow_script(&node, &node);
    assert!(Metrics::of(&node).sum("script_cpu_seconds_total", &[]) > 0.0);
}

#[test]
fn the_host_that_holds_the_connections_is_blamed_for_refusals() {
    let node = TestNode::start();
    let mut admin = node.client();
    assert_eq!(admin.text("CONFIG SET maxclients 20"), "OK");
    let mut held: Vec<_> = (0..19).map(|_| from(2, &node)).collect();
    held.iter_mut().for_each(|client| assert_eq!(client.text("PING"), "PONG"));
    assert_eq!(findings(&node)[0]["kind"], "connection-leak");
    assert!(text(&from(3, &node).reply()).contains("max number of clients"));
    let found = findings(&node);
    assert!(
        evidence(&found, "connections-refused", "127.0.0.2").unwrap().contains("From 127.0.0.3"),
        "{found:?}"
    );
    assert_eq!(found.len(), 1, "{found:?}");

    assert_eq!(held[0].text("CLIENT PAUSE 600000 WRITE"), "OK");
    held[1].send("SET k v\r\n");
    wait_for("the pause is named", || evidence(&findings(&node), "clients-paused", "127.0.0.2"));
    assert_eq!(admin.text("CLIENT UNPAUSE"), "OK");
    assert_eq!(evidence(&findings(&node), "clients-paused", "127.0.0.2"), None);
}

#[test]
fn a_slow_subscriber_is_named_with_its_channel() {
    let node = TestNode::start();
    let (mut admin, mut subscriber) = (node.client(), from(2, &node));
    assert_eq!(
        text(&admin.command(&["CONFIG", "SET", "client-output-buffer-limit", "pubsub 256kb 0 0"])),
        "OK"
    );
    assert_eq!(admin.text("ACL SETUSER guest on >pw resetchannels +diagnose"), "OK");
    subscriber.run("SUBSCRIBE quiet prices");
    let message = "x".repeat(100_000);
    wait_until("it is disconnected", || {
        (0..20).any(|_| text(&admin.command(&["PUBLISH", "prices", &message])) == "0")
    });
    let found = wait_for("it is named", || evidence(&findings(&node), "clients-disconnected", "127.0.0.2"));
    assert!(found.contains("output_limit") && found.ends_with("subscribed to prices."), "{found}");
    let limited = node.request("GET", "/api/diagnose").basic_auth("guest", "pw").send().text();
    assert!(limited.contains("127.0.0.2") && !limited.contains("prices"), "{limited}");
    let line = wait_for("it is logged", || {
        node.lines("node").into_iter().find(|line| line["event.action"] == "client-disconnected")
    });
    assert!(line["client.address"] == "127.0.0.2" && line["hypercache.channel"].is_string(), "{line}");
    assert!(!line.to_string().contains("prices"), "{line}");
}
