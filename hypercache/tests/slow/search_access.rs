//! Permissions on search indexes, the privacy of queries, and `FT.DROPINDEX .. DD`.

use hypercache_test_support::{TestNode, text, wait_for, wire};
use serde_json::json;

use crate::support::import::run_all;
use crate::support::search_access::{DENIED, app, create, fill, search_every_way, search_while_replaced};
use crate::support::telemetry::Collector;

const NO_DELETION: &str = "NOPERM No permissions to delete the documents of the index";

#[test]
fn one_selector_must_cover_every_prefix() {
    let node = TestNode::start();
    let indexes = [("a", "a:"), ("ab", "a: b:"), ("glob", "a*"), ("short", "a")];
    for (name, prefixes) in indexes {
        run_all(&mut node.client(), &[&create(name, prefixes)]);
    }
    run_all(&mut node.client(), &["FT.CREATE all SCHEMA n NUMERIC"]);
    for (rules, allowed) in [
        ("+@all ~a:*", "a"),
        ("+@search %R~a:* %R~b:*", "a ab"),
        ("+@search ~a*", "a glob short"),
        ("+@search ~a? ~a: ~b:*", ""),
        (r"+@search ~a\**", "glob"),
        ("+@search %W~*", ""),
        ("+@search %R~*", "a ab glob short all"),
        ("(+@search ~a:*) (+@search ~b:*)", "a"),
        ("(+@search ~a:*) (+get ~*)", "a"),
        ("(+@search ~a:*) (+@search ~* db=1)", "a"),
    ] {
        let mut client = app(&node, rules);
        for name in ["a", "ab", "glob", "short", "all"] {
            let is_allowed = allowed.split(' ').any(|it| it == name);
            let copy = indexes.iter().find(|it| it.0 == name).map(|(_, prefixes)| create("copy", prefixes));
            let copy = copy.unwrap_or_else(|| "FT.CREATE copy SCHEMA n NUMERIC".to_owned());
            let reads = ["FT.SEARCH NAME *", "FT.AGGREGATE NAME *", "FT.CURSOR READ NAME 1", "FT.INFO NAME"];
            for line in reads.map(|line| line.replace("NAME", name)).into_iter().chain([copy]) {
                assert_eq!(client.text(&line) != DENIED, is_allowed, "{rules}: {line}");
                assert_eq!(
                    node.query(&format!("ACL DRYRUN app {line}")) == "OK",
                    is_allowed,
                    "{rules}: {line}"
                );
            }
            let (dropped, expected) = if is_allowed { ("copy", "OK") } else { (name, DENIED) };
            assert_eq!(client.text(&format!("FT.DROPINDEX {dropped}")), expected, "{rules}: {name}");
        }
        // Libraries create an index when they get this error.
        assert!(client.text("FT.INFO missing").ends_with("no such index"), "{rules}");
    }
    assert!(node.query("ACL LOG 1").contains("reason\nkey\ncontext\ntoplevel\nobject\nall\nusername\napp"));
}

#[test]
fn categories_select_the_search_commands() {
    let node = TestNode::start();
    let lines = ["FT.SEARCH i *", "FT.INFO i", "FT.CREATE i SCHEMA n NUMERIC", "FT.DROPINDEX i", "FT._LIST"];
    for (rules, expected) in [
        ("+@search", [true; 5]),
        ("+@all -@search", [false; 5]),
        ("+@read", [true, true, false, false, false]),
        ("+@all -@write", [true, true, false, false, true]),
        ("+@all -@dangerous", [true, true, true, false, true]),
        ("+@all -@admin", [true, true, true, true, false]),
        ("+@all db=1", [false; 5]),
    ] {
        app(&node, &format!("~* {rules}"));
        assert_eq!(
            lines.map(|line| node.query(&format!("ACL DRYRUN app {line}")) == "OK"),
            expected,
            "{rules}"
        );
    }
}

#[test]
fn an_index_that_is_created_again_is_checked_again() {
    let node = TestNode::start();
    let (mut admin, mut client) = (node.client(), app(&node, "+@all ~own:*"));
    let (narrow, wide) = (create("i", "own:"), create("i", "own: secret:"));
    run_all(&mut admin, &["HSET own:1 n 1", "HSET secret:1 n 2", &narrow]);
    for reply in search_every_way(&node, &mut client, "i") {
        assert!(reply.contains("own:1"), "{reply}");
    }
    run_all(&mut client, &["MULTI", "FT.SEARCH i *"]);
    run_all(&mut admin, &["FT.DROPINDEX i", &wide]);
    assert!(client.text("EXEC").contains("no permission to touch the specified keys"));
    for reply in search_every_way(&node, &mut client, "i") {
        assert!(reply.contains("permissions to query the index"), "{reply}");
    }
    search_while_replaced(&node, &mut admin, &mut client, 300);
}

#[test]
fn a_query_and_its_parameters_reach_no_log_span_or_finding() {
    let collector = Collector::start();
    let mut node = TestNode::start_with(|command| {
        command.args(["--otlp-endpoint", &collector.endpoint(), "--command-log", "all"]);
        command.env("HYPERCACHE_TRACING_MODE", "all").env("HYPERCACHE_LOG_KEYS", "plain");
    });
    let mut client = node.client();
    let schema = "t TEXT n NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";
    run_all(
        &mut client,
        &[&format!("FT.CREATE i PREFIX 1 d: SCHEMA {schema}"), "HSET d:1 t hunter22 v hunter22"],
    );
    let queries: [&[&str]; 9] = [
        &["hunter22"],
        &["*=>[KNN 1 @v $p]", "PARAMS", "2", "p", "hunter22", "DIALECT", "2"],
        &["*=>[KNN 1 @v $p]", "PARAMS", "2", "p", "hunter22222", "DIALECT", "2"],
        &["@n:[$p 1]", "PARAMS", "2", "p", "hunter22", "DIALECT", "2"],
        &["@n:[hunter22 1]"],
        &["@hunter22:x", "DIALECT", "2"],
        &["(a $hunter22", "DIALECT", "2"],
        &["a ) hunter22"],
        &["a", "hunter22"],
    ];
    for query in queries {
        client.command(&[&["FT.SEARCH", "i"], query].concat());
        client
            .command(&[&["EVAL", "return redis.call('FT.SEARCH', 'i', unpack(ARGV))", "0"], query].concat());
        let words = json!([&["FT.SEARCH", "i"], query].concat());
        node.request("POST", "/api/command").json(&words.to_string()).send();
    }
    let mut seen = ["/api/diagnose", "/api/events", "/metrics"].map(|path| node.get(path).text()).concat();
    seen += &node.stop().text();
    let lines = ["node", "audit", "command"].map(|stream| node.lines(stream)).concat();
    let is_search = |line: &&serde_json::Value| line["db.operation.name"] == "FT.SEARCH";
    assert!(lines.iter().filter(is_search).count() >= queries.len());
    let has_searches = |spans: &String| spans.contains("FT.SEARCH");
    seen += &wait_for("the spans", || Some(format!("{:?}", collector.spans())).filter(has_searches));
    seen += &json!(lines).to_string();
    let leak = seen.find("hunter").map(|at| &seen[seen.floor_char_boundary(at.saturating_sub(300))..at]);
    assert_eq!(leak, None);
}

#[test]
fn dd_deletes_the_keys_of_the_type_under_the_prefixes() {
    let directory = hypercache_test_support::temp_dir();
    let start = || {
        let node = TestNode::start_in(&directory, |command| {
            command.arg("--persistence=aof_only");
        });
        node.wait_until_ready();
        node
    };
    let mut node = start();
    let mut client = node.client();
    fill(&mut client, "a*", 1500);
    let others = ["HSET ab n 1", "SET a*schema x", "JSON.SET a*json $ {}", "HSET b:text n x", "HSET b n 1"];
    run_all(&mut client, &others);
    run_all(&mut client, &[&create("i", "a* b:"), "FT.CREATE j ON JSON PREFIX 1 a SCHEMA $.n AS n NUMERIC"]);

    for rules in ["+@all %R~*", "+@all ~a* %R~b:*", "+@all -del -unlink ~*", "(+@search ~*) (+del ~*)"] {
        assert_eq!(app(&node, rules).text("FT.DROPINDEX i dd"), NO_DELETION, "{rules}");
    }
    assert_eq!(app(&node, "+@search +unlink ~a* ~b:*").text("FT.DROPINDEX i DD"), "OK");
    assert_eq!([client.query("FT._LIST"), client.text("DBSIZE")], ["j", "4"]);
    let job = &node.get("/api/bulk").json()["jobs"][0];
    assert_eq!(
        json!([job["index"], job["state"], job["changed"], job["user"]]),
        json!(["i", "done", 1501, "app"])
    );
    assert_eq!(client.text("FT.DROPINDEX j DD"), "OK");
    node.kill();
    let node = start();
    assert_eq!(["DBSIZE", "EXISTS ab a*schema b", "FT._LIST"].map(|line| node.query(line)), ["3", "3", ""]);
}

#[test]
fn dd_that_does_not_finish_keeps_the_index() {
    let node = TestNode::start();
    let (mut admin, mut client) = (node.client(), node.client());
    run_all(&mut admin, &["HSET a:1 n 1", &create("i", "a:"), "CONFIG SET busy-reply-threshold 0"]);
    // The script holds the key until the channel `end` has a subscriber.
    let (mut script, mut subscriber) = (node.client(), node.client());
    let hold = "redis.call('HLEN', KEYS[1]) redis.call('PUBLISH', 'start', '') \
                while redis.call('PUBLISH', 'end', '') == 0 do end";
    subscriber.run("SUBSCRIBE start");
    script.send(wire(&["EVAL", hold, "1", "a:1"]));
    subscriber.reply();
    client.send(wire(&["FT.DROPINDEX", "i", "DD"]));
    let id =
        wait_for("the job", || node.get("/api/bulk").json()["jobs"][0]["id"].as_str().map(str::to_owned));
    run_all(&mut admin, &[&format!("BULK CANCEL {id}")]);
    assert_eq!(text(&client.reply()), "ERR not all keys were deleted: the job was cancelled");
    subscriber.run("SUBSCRIBE end");
    script.reply();
    assert_eq!(
        [admin.query("FT._LIST"), client.text("FT.DROPINDEX i DD"), admin.text("DBSIZE")],
        ["i", "OK", "0"]
    );
}
