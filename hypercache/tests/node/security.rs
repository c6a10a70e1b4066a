//! Authentication, its rate limit, protected mode, and panic isolation.

use hypercache_test_support::{Client, TestNode, wait_for, wire};

use crate::support::telemetry::value_of;

#[test]
fn password_guessing_is_rate_limited() {
    let node = TestNode::configured("security: { requirepass: s3cret, max_auth_failures: 5 }\n");
    let mut client = node.client();
    for _ in 0..20 {
        // Retries of the same wrong password count once.
        assert!(client.text("AUTH old").starts_with("WRONGPASS"));
    }
    for guess in 0..4 {
        assert!(client.text(&format!("AUTH guess-{guess}")).starts_with("WRONGPASS"));
    }
    let refused = "ERR too many authentication failures from this address, try again in a minute";
    assert_eq!(client.text("AUTH s3cret"), refused);
    assert_eq!(node.client().text("HELLO 3 AUTH default s3cret"), refused);
    let http = node.request("GET", "/stats").basic_auth("default", "s3cret").send();
    assert_eq!((http.status, http.header("retry-after")), (429, Some("60")));
    let logged = wait_for("the lockout is in the audit log", || {
        node.lines("audit").into_iter().find(|line| line["event.reason"] == "too_many_failures")
    });
    assert_eq!(logged["event.action"], "authentication-failed");
    for stream in ["node", "audit", "command"] {
        let log = std::fs::read_to_string(node.log(stream)).unwrap_or_default();
        assert!(!log.contains("s3cret") && !log.contains("guess-"), "the {stream} log shows a password");
    }
}

#[test]
fn a_client_that_does_not_authenticate_in_time_is_disconnected() {
    let node = TestNode::configured("security: { requirepass: s3cret, auth_timeout: 1s }\n");
    let (mut silent, mut known) = (node.client(), node.client());
    assert_eq!(known.text("AUTH s3cret"), "OK");
    assert!(silent.has_ended());
    assert_eq!(known.text("PING"), "PONG");
    let page = node.request("GET", "/metrics").basic_auth("default", "s3cret").send().text();
    let cut = "hypercache_connections_closed_total{proto=\"resp\",reason=\"unauthenticated\"}";
    assert!(value_of(&page, cut) >= 1.0);
}

#[test]
fn a_user_starts_in_its_own_store() {
    crate::support::homes::start_in_own_stores(&TestNode::start());
}

#[test]
fn tokens_grant_only_their_users_permissions() {
    let node = TestNode::configured("security: { requirepass: s3cret }\n");
    let mut root = node.client();
    assert_eq!(root.text("AUTH s3cret"), "OK");
    let users = [
        ("scraper", "-@all +info", [200, 403, 403, 403]),
        ("app", "~* +@read +@write", [403, 404, 403, 403]),
        ("operator", "-@all +info +save +bgrewriteaof +store", [200, 403, 409, 200]),
    ];
    for (user, rules, wanted) in users {
        let token = root.text("ACL GENPASS");
        assert_eq!(root.text(&format!("ACL SETUSER {user} on >{token} {rules}")), "OK");
        let status = |method, path| node.request(method, path).bearer(&token).send().status;
        let seen = [
            status("GET", "/metrics"),
            status("GET", "/api/cache/a"),
            status("POST", "/api/admin/snapshot"),
            status("GET", "/api/stores"),
        ];
        assert_eq!(seen, wanted, "{user}");
    }
    assert_eq!(node.request("GET", "/metrics").bearer("wrong").send().status, 401);
}

#[test]
fn a_panic_closes_one_connection_and_is_counted() {
    let node = TestNode::start_with(|command| {
        command.args(["--enable-debug-command", "local"]);
    });
    let mut others: Vec<Client> = (0..8).map(|_| node.client()).collect();
    assert!(others.iter_mut().all(|client| client.text("PING") == "PONG"));
    let mut unlucky = node.client();
    unlucky.send(wire(&["DEBUG", "PANIC"]));
    assert!(unlucky.has_ended());
    for client in &mut others {
        assert_eq!(client.text("INCR a").parse::<u64>().map(|_| ()), Ok(()));
    }
    assert_eq!(value_of(&node.metrics(), "hypercache_panics_total"), 1.0);
    let logged = wait_for("the panic is logged", || {
        node.lines("node").into_iter().find(|line| line["event.action"] == "panic-caught")
    });
    assert_eq!(logged["error.message"], "DEBUG PANIC was called");
}
