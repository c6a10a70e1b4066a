//! Stores with session eviction, over real connections.

use hypercache_test_support::TestNode;

const STORES: &str = "stores:\n- name: default\n- name: sessions\n  eviction: session\n  default_ttl: 1h\n";

#[test]
#[cfg(target_os = "linux")]
fn a_session_lives_while_it_is_used_and_expires_as_a_unit() {
    use hypercache_test_support::wait_until;

    let clock = crate::support::clock::Clock::new();
    let node = TestNode::start_with(|command| {
        std::fs::write(command.get_current_dir().unwrap().join("node.yaml"), STORES).unwrap();
        clock.attach(command.args(["--config", "node.yaml"]));
    });
    let metric = |name, labels: &[&str]| crate::support::counting::Metrics::of(&node).sum(name, labels);
    let mut client = node.client();
    assert_eq!(client.text("SELECT 1"), "OK");
    assert_eq!(client.text("MSET u1:a 1 u1:b 2 u2:a 3"), "OK");
    assert_eq!(client.text("PERSIST u2:a"), "1");
    wait_until("both sessions are counted", || metric("store_sessions", &["sessions"]) == 2.0);
    // Reading one key keeps the other alive beyond its original TTL.
    for minutes in [40, 80] {
        clock.set(minutes * 60);
        assert_eq!(client.text("GET u1:a"), "1");
    }
    let ttl: u32 = client.text("TTL u1:b").parse().unwrap();
    assert!((3500..=3600).contains(&ttl), "{ttl}");
    // Without further reads, one sweep removes both.
    clock.set(180 * 60);
    wait_until("the session has ended", || client.text("DBSIZE") == "1");
    wait_until("one session of two keys is counted", || {
        metric("expired_sessions_total", &["sessions", "active"]) == 1.0
            && metric("expiry_lag_seconds_count", &["sessions"]) == 2.0
    });
    assert_eq!(client.text("EXISTS u1:a u1:b u2:a"), "1");
}

#[test]
fn a_session_store_cannot_be_swapped_with_another_kind() {
    let node = TestNode::configured(STORES);
    let mut client = node.client();
    let refused = format!("{:?}", client.run("SWAPDB default sessions"));
    assert!(refused.contains("session eviction"), "{refused}");
}
