//! Key diagnostics: miss-ratio curves, hot keys and big keys.

use hypercache_test_support::{TestNode, text, wait_for, wire};

use crate::support::diagnosis::{json, metric};

#[test]
fn hot_and_big_keys_are_tracked_automatically() {
    let node = TestNode::start_with(|command| {
        command.args(["--log-keys", "plain"]);
    });
    let mut client = node.client();
    assert_eq!(client.text("SET hot value"), "OK");
    client.command(&["SET", "big", &"x".repeat(100_000)]);
    client.command(&["RPUSH", "list", &"x".repeat(5000)]);
    let gets = [wire(&["GET", "hot"]).repeat(30), wire(&["GET", "big"])].concat().repeat(100);
    let began = std::time::Instant::now();
    for _ in 0..20 {
        client.send(&gets);
        (0..3100).for_each(|_| drop(client.reply()));
    }
    let by_count = json(&node, "/api/hotkeys");
    let first = &by_count["keys"][0];
    assert!(first["key"] == "hot" && first["share"].as_f64().unwrap() > 0.9, "{by_count}");
    let total = by_count["total"].as_f64().unwrap();
    let half_lives = began.elapsed().as_secs_f64() / by_count["half_life_seconds"].as_f64().unwrap();
    assert!((40_000.0 / half_lives.exp2()..90_000.0).contains(&total), "{by_count}");
    assert_eq!(json(&node, "/api/hotkeys?by=bytes")["keys"][0]["key"], "big");
    let by_size = json(&node, "/api/hotkeys?by=size&count=1");
    let entry = |at: usize| (by_size["keys"][at]["key"].clone(), by_size["keys"][at]["type"].clone());
    assert_eq!((entry(0), entry(1)), (("big".into(), "string".into()), ("list".into(), "list".into())));
    assert!(text(&client.command(&["HOTKEYS", "TOP", "BY", "weight"])).starts_with("ERR BY must be"));
    let share = metric(&node, "hypercache_store_hot_keys_ratio{store=\"default\",keys=\"1\"}").unwrap();
    assert!(share > 0.9, "{share}");
    let line = wait_for("the hot key is logged", || {
        node.lines("node").into_iter().find(|line| line["event.action"] == "key-hot")
    });
    assert_eq!((&line["hypercache.store"], &line["hypercache.key.text"]), (&"default".into(), &"hot".into()));
    assert!(line["hypercache.share"].as_f64().unwrap() > 0.9, "{line}");
    // A user without admin permissions cannot see key names.
    assert_eq!(client.text("ACL SETUSER reader on nopass ~* +@read +@write"), "OK");
    assert_eq!(client.text("AUTH reader x"), "OK");
    assert!(client.text("HOTKEYS TOP").starts_with("NOPERM"));
}
