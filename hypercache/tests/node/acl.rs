//! ACL users and their permissions, over real connections.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text, wait_for, wait_until, wire};

const NO_KEY: &str = "NOPERM No permissions to access a key";

/// Connects as a `nopass` user.
fn connected(node: &TestNode, user: &str) -> Client {
    let mut client = node.client();
    assert_eq!(client.text(&format!("AUTH {user} any")), "OK");
    client
}

#[test]
fn rule_changes_apply_to_connected_clients() {
    let node = TestNode::start();
    let mut root = node.client();
    assert_eq!(root.text("ACL SETUSER eve on nopass +@all ~* &*"), "OK");
    let mut eve = connected(&node, "eve");
    assert_eq!(eve.text("SET a 1"), "OK");
    assert_eq!(root.text("ACL SETUSER eve resetkeys ~b"), "OK");
    assert_eq!(eve.text("SET a 1"), NO_KEY);
    assert_eq!(eve.text("SET b 1"), "OK");
    assert_eq!(root.text("ACL SETUSER eve off"), "OK");
    assert_eq!(eve.text("GET b"), "1");
    let refused = node.client().text("AUTH eve any");
    assert_eq!(refused, "WRONGPASS invalid username-password pair or user is disabled.");
    assert_eq!(root.text("ACL DELUSER eve"), "1");
    assert!(eve.has_ended());
}

#[test]
fn a_user_that_deletes_itself_gets_the_reply_before_the_disconnect() {
    let node = TestNode::start();
    node.client().run("ACL SETUSER eve on nopass +acl");
    let mut eve = connected(&node, "eve");
    assert_eq!(eve.text("ACL DELUSER eve"), "1");
    assert!(eve.has_ended());
}

#[test]
fn subscribers_are_disconnected_when_their_channel_is_revoked() {
    let node = TestNode::start();
    let mut root = node.client();
    root.run("ACL SETUSER eve on nopass +@all &a &b:* &c");
    let mut listeners: Vec<Client> = ["SUBSCRIBE a", "PSUBSCRIBE b:*", "SSUBSCRIBE c"]
        .iter()
        .map(|line| {
            let mut listener = connected(&node, "eve");
            listener.run(line);
            listener
        })
        .collect();
    assert_eq!(root.text("ACL SETUSER eve &d"), "OK");
    assert_eq!(root.text("ACL SETUSER eve allchannels"), "OK");
    assert_eq!(root.text("PUBLISH a m"), "1");
    listeners[0].reply();
    assert_eq!(root.text("ACL SETUSER eve resetchannels &b:* &c"), "OK");
    assert!(listeners[0].has_ended());
    assert_eq!(root.text("SPUBLISH c m"), "1");
    listeners[2].reply();
    assert_eq!(root.text("ACL SETUSER eve resetchannels &b*"), "OK");
    assert!(listeners[1].has_ended() && listeners[2].has_ended());
}

#[test]
fn a_blocked_client_is_denied_when_its_key_is_revoked() {
    let node = TestNode::start();
    let mut root = node.client();
    root.run("ACL SETUSER eve on nopass +@all ~*");
    let mut eve = connected(&node, "eve");
    eve.send(wire(&["BLPOP", "list", "0"]));
    wait_until("the client is blocked", || root.text("INFO clients").contains("blocked_clients:1"));
    assert_eq!(root.text("ACL SETUSER eve resetkeys"), "OK");
    assert_eq!(text(&eve.reply()), NO_KEY);
    assert_eq!(root.text("LPUSH list a"), "1");
    assert_eq!(root.text("LLEN list"), "1");
}

#[test]
fn users_are_loaded_from_and_saved_to_the_acl_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("users.acl");
    std::fs::write(&path, "user alice on nopass allcommands allkeys &*\nuser default on >root +@all ~* &*\n")
        .unwrap();
    let node = TestNode::start_with(|command| {
        command.env("HYPERCACHE_USERS_FILE", &path);
    });
    let mut client = node.client();
    assert!(client.text("GET a").starts_with("NOAUTH"));
    assert_eq!(client.text("AUTH root"), "OK");
    assert_eq!(client.text("ACL SETUSER bob on nopass +get ~b"), "OK");
    assert_eq!(client.text("ACL SAVE"), "OK");
    let (mut alice, mut bob) = (connected(&node, "alice"), connected(&node, "bob"));
    assert_eq!(client.text("ACL LOAD"), "OK");
    assert!(alice.has_ended() && bob.has_ended());
    assert_eq!(connected(&node, "bob").text("GET a"), NO_KEY);
    std::fs::write(&path, "user alice on nonsense\n").unwrap();
    assert!(client.text("ACL LOAD").contains("users.acl:1: Syntax error"));
    assert_eq!(connected(&node, "bob").text("GET b"), "(nil)");
}

#[test]
fn denials_appear_in_the_acl_log_with_their_client() {
    let node = TestNode::start();
    let mut root = node.client();
    root.run("ACL SETUSER eve on nopass +set ~a");
    let mut eve = connected(&node, "eve");
    let own = eve.text("CLIENT ID");
    assert_eq!(own, "NOPERM User eve has no permissions to run the 'client|id' command");
    assert_eq!(eve.text("SET b 1"), NO_KEY);
    let Frame::Array(entries) = root.run("ACL LOG") else { panic!("no entries") };
    let words = |entry: &Frame| match entry {
        Frame::Array(parts) => parts.iter().map(text).collect::<Vec<_>>(),
        other => panic!("{other:?}"),
    };
    let newest = words(&entries[0]);
    assert_eq!(
        newest[..10],
        ["count", "1", "reason", "key", "context", "toplevel", "object", "b", "username", "eve"]
    );
    assert!(newest[13].contains("cmd=set user=eve"), "{newest:?}");
    assert_eq!(words(&entries[1])[7], "client|id");
}

#[test]
fn http_uses_the_same_users() {
    let node = TestNode::start();
    let mut root = node.client();
    root.run("ACL SETUSER eve on >pw +@all ~a");
    let get = |path, user, password| node.request("GET", path).basic_auth(user, password).send();
    assert_eq!(get("/api/cache/a", "eve", "pw").status, 404);
    let refused = get("/api/cache/b", "eve", "pw");
    assert!(refused.status == 403 && refused.text().contains("NOPERM"), "{}", refused.text());
    assert_eq!(get("/api/cache/a", "eve", "wrong").status, 401);
    assert_eq!(get("/api/cache/b", "default", "any").status, 404);
}

#[test]
fn a_user_limited_to_a_store_sees_nothing_of_the_others() {
    let node = TestNode::start();
    let (mut admin, mut tenant) = (node.client(), node.client());
    for line in ["STORE CREATE own", "STORE CREATE foreign INDEX 2", "SELECT foreign", "SET key value"] {
        assert!(!admin.text(line).starts_with("ERR"), "{line}");
    }
    assert_eq!(admin.text("ACL SETUSER tenant on >secret +@all ~* &* db=own"), "OK");
    assert_eq!((tenant.text("AUTH tenant secret"), tenant.text("SELECT own")), ("OK".into(), "OK".into()));
    for line in [
        "MRC foreign",
        "HOTKEYS TOP STORE foreign",
        "HOTKEYS GET",
        "SLOWLOG GET",
        "CLIENT TRACKING ON BCAST",
        "MONITOR",
    ] {
        assert!(tenant.text(line).starts_with("NOPERM"), "{line}");
    }
    assert!(!tenant.text("MRC own").starts_with("NOPERM"));
    for (line, foreign) in [
        ("STORE LIST", "foreign"),
        ("INFO stores", "foreign"),
        ("INFO keyspace", "db2"),
        ("MEMORY STATS", "db.2"),
    ] {
        assert!(admin.text(line).contains(foreign) && !tenant.text(line).contains(foreign), "{line}");
    }
    let get = |path| node.request("GET", path).basic_auth("tenant", "secret").send().text();
    for path in ["/api/stores", "/api/cache/stats", "/stats"] {
        assert!(get(path).contains("\"own\"") && !get(path).contains("\"foreign\""), "{path}");
    }
    for path in [
        "/api/stores/foreign",
        "/api/stores/foreign/mrc",
        "/api/stores/foreign/keys",
        "/api/filter/foreign",
        "/api/hotkeys?store=foreign",
        "/api/why/key?store=foreign",
        "/api/slowlog",
        "/api/events",
        "/api/admin/persistence-stats",
        "/metrics",
    ] {
        assert!(get(path).contains("No permissions to access database"), "{path}");
    }
}

/// A new route must deny the request, or be listed here.
#[test]
fn no_route_lets_a_limited_user_reach_another_store_or_manage_the_node() {
    const OPEN: &str = "/ /api/bulk /api/cache /api/cache/ /api/cache/stats /api/clients /api/cluster \
        /api/diagnose /api/diagnose/compare /api/history /api/openapi.json /api/prefixes /api/queues /api/stores \
        /api/usage /console/{file} /health /health/leader /health/live /health/ready /stats";
    let node = TestNode::configured("stores: [{ name: default }, { name: own }]");
    let mut admin = node.client();
    admin.run("SET classified classified");
    assert_eq!(admin.text("ACL SETUSER tenant on >secret +@all ~* &* db=own"), "OK");
    let description = node.get("/api/openapi.json").json();
    let mut denials = 0;
    for (route, operations) in description["paths"].as_object().unwrap() {
        let path = route.replace("{store}", "default").replace("{node}", "node-1").replace(['{', '}'], "");
        // Without a store, these routes use the user's own.
        let takes_store = !route.contains("{store}") && operations.to_string().contains(r#""name":"store""#);
        let path = if takes_store { path + "?store=default" } else { path };
        for method in operations.as_object().unwrap().keys().filter(|key| *key != "parameters") {
            let method = method.to_uppercase();
            let bodies = [
                "1",
                "{}",
                r#"["SET","a","1"]"#,
                r#"{"name":"new"}"#,
                r#"{"keys":["a"]}"#,
                r#"{"commands":[["GET","classified"]]}"#,
                r#"{"value":"1"}"#,
            ];
            let send = |body| node.request(&method, &path).basic_auth("tenant", "secret").json(body).send();
            let is_open = method == "GET" && OPEN.split(' ').any(|open| open == route);
            // A route may check its body, or that the node is in a cluster, before the permissions.
            for response in bodies.map(send) {
                let (status, text) = (response.status, response.text());
                assert!(
                    is_open || status >= 400 || text.contains("NOPERM"),
                    "{method} {route}: {status} {text}"
                );
                assert!(!text.contains("classified"), "{method} {route}: {text}");
                denials += usize::from(status == 403);
            }
        }
    }
    assert!(denials > 200, "{denials}");
    assert_eq!([admin.text("DBSIZE"), admin.text("GET classified")], ["1", "classified"]);
}

#[test]
fn secrets_appear_in_no_log_and_no_reply() {
    let node = TestNode::start();
    let (mut admin, mut limited) = (node.client(), node.client());
    admin.run("CONFIG SET slowlog-log-slower-than 0 commandlog-request-larger-than 0");
    admin.run("ACL SETUSER tenant on nopass +@all db=0");
    limited.run("AUTH tenant any");
    assert_eq!(admin.text("CONFIG SET primaryauth hunter2 primaryuser ada"), "OK");
    assert!(admin.text("CONFIG GET masteruser").contains("ada"));
    let mut shown = admin.text("CONFIG GET primaryauth");
    for line in
        ["CONFIG SET unknown hunter2", "CONFIG SET tls-key-file-pass hunter2", "CONFIG SETT a hunter2"]
    {
        shown += &(admin.text(line) + &limited.text(line));
    }
    for line in [
        "SYNC",
        "PSYNC ? -1",
        "REPLICAOF NO ONE",
        "CONFIG SET primaryauth hunter2",
        "ACL SETUSER tenant alldbs",
    ] {
        assert!(limited.text(line).starts_with("NOPERM"), "{line}");
    }
    for line in ["SLOWLOG GET -1", "COMMANDLOG GET -1 large-request", "ACL LOG"] {
        shown += &admin.text(line);
    }
    assert!(shown.contains("primaryauth") && shown.contains("(redacted)"), "{shown}");
    admin.run("FLUSHALL");
    hypercache_test_support::wait_until("the logs are written", || {
        std::fs::read_to_string(node.log("audit")).is_ok_and(|log| log.contains("FLUSHALL"))
    });
    for stream in ["node", "audit", "command"] {
        shown += &std::fs::read_to_string(node.log(stream)).unwrap_or_default();
    }
    assert!(!shown.contains("hunter2"), "{shown}");
}

#[test]
fn a_flush_is_audited_wherever_it_runs() {
    let node = TestNode::start();
    let mut client = node.client();
    for line in [
        "MSET a 1 b 2 c 3",
        "FLUSHALL NEVER",
        "FLUSHALL",
        "MULTI",
        "MSET a 1 b 2",
        "FLUSHDB",
        "EXEC",
        "SET a 1",
    ] {
        client.run(line);
    }
    client.command(&["EVAL", "return redis.call('FLUSHALL')", "0"]);
    let commands = wait_for("the audit lines are written", || {
        let flushes = node.lines("audit").into_iter().filter(|line| line["event.action"] == "keys-flushed");
        let commands: Vec<_> = flushes
            .map(|line| {
                format!("{} {}", line["db.operation.name"].as_str().unwrap(), line["hypercache.keys"])
            })
            .collect();
        (commands.len() >= 3).then_some(commands)
    });
    assert_eq!(commands, ["FLUSHALL 3", "FLUSHDB 2", "FLUSHALL 1"]);
}
