//! The numbered databases of a standalone node.

use hypercache_test_support::{Client, TestNode, text};

/// Runs each command and compares its reply.
#[track_caller]
pub fn expect(client: &mut Client, rows: &[(&str, &str)]) {
    for (command, reply) in rows {
        assert_eq!(client.text(command), *reply, "{command}");
    }
}

/// One field of `STORE INFO`.
pub fn setting(node: &TestNode, store: &str, name: &str) -> String {
    let mut client = node.client();
    let hypercache_resp::frame::Frame::Array(fields) = client.run(&format!("STORE INFO {store}")) else {
        panic!("there is no store {store}");
    };
    fields.chunks(2).find(|pair| text(&pair[0]) == name).map(|pair| text(&pair[1])).unwrap()
}

/// Uses unused databases from 2 to 9 through every command that can name one.
pub fn use_through_every_command(node: &TestNode) {
    let mut client = node.client();
    expect(
        &mut client,
        &[("SET k 0", "OK"), ("COPY k k DB 2", "1"), ("MOVE k 3", "1"), ("SWAPDB 3 4", "OK")],
    );
    expect(&mut client, &[("SELECT 2", "OK"), ("GET k", "0"), ("SELECT 3", "OK"), ("GET k", "(nil)")]);
    expect(&mut client, &[("SELECT 4", "OK"), ("GET k", "0")]);

    expect(&mut client, &[("MULTI", "OK"), ("MOVE k 5", "QUEUED")]);
    client.run("EXEC");
    expect(&mut client, &[("SELECT 5", "OK"), ("GET k", "0")]);

    let script = "redis.call('SET', KEYS[1], 'a') redis.call('SELECT', ARGV[1]) return redis.call('SET', KEYS[1], 'b')";
    assert_eq!(text(&client.command(&["EVAL", script, "1", "k", "6"])), "OK");
    expect(&mut client, &[("GET k", "a"), ("SELECT 6", "OK"), ("GET k", "b"), ("MULTI", "OK")]);
    assert_eq!(text(&client.command(&["EVAL", script, "1", "k", "7"])), "QUEUED");
    client.run("EXEC");
    expect(&mut client, &[("GET k", "a"), ("SELECT 7", "OK"), ("GET k", "b")]);

    node.request("PUT", "/api/cache/k?store=8").body("text/plain", "web").send();
    node.request("PUT", "/api/stores/9/strings/k").body("text/plain", "web").send();
    expect(&mut client, &[("SELECT 8", "OK"), ("GET k", "web"), ("SELECT 9", "OK"), ("GET k", "web")]);
}

/// Checks that neither a new store nor a change to one database affects the clients of the others.
pub fn leave_databases_to_their_clients(node: &TestNode) {
    let mut client = node.client();
    expect(&mut client, &[("STORE CREATE pages TTL 1h", "16"), ("STORE CREATE asked INDEX 40", "40")]);
    expect(&mut client, &[("STORE CREATE late INDEX 40", "ERR another store has this index")]);
    for (body, status) in [
        (r#"{"name": "web"}"#, 201),
        (r#"{"name": "high", "index": 63}"#, 201),
        (r#"{"name": "late", "index": 63}"#, 409),
        (r#"{"name": "late", "index": 64}"#, 400),
    ] {
        assert_eq!(node.request("POST", "/api/stores").json(body).send().status, status, "{body}");
    }
    assert_eq!(["web", "high"].map(|store| setting(node, store, "index")), ["17", "63"]);
    assert_eq!(node.query("CONFIG GET databases"), "databases\n16");
    for database in ["1", "2"] {
        expect(&mut client, &[(&format!("SELECT {database}"), "OK"), ("SET job 1", "OK"), ("TTL job", "-1")]);
    }
    let placement = || ["sharded", "replication-factor"].map(|field| setting(node, "0", field));
    let before = placement();
    for change in ["db1 SHARDED YES", "1 SHARDED NO", "1 REPLICAS 1 TTL 1h"] {
        let reply = client.text(&format!("STORE ALTER {change}"));
        assert!(reply.contains("would also change default,db2;"), "{change}: {reply}");
    }
    assert_eq!((placement(), setting(node, "1", "default-ttl-ms")), (before, "0".to_owned()));
}
