//! Permissions on search indexes, the privacy of queries, and `FT.DROPINDEX .. DD`.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_test_support::{Client, TestNode, text};
use serde_json::json;

use crate::support::import::run_all;

pub const DENIED: &str = "NOPERM User does not have the required permissions to query the index";

pub fn create(name: &str, prefixes: &str) -> String {
    format!("FT.CREATE {name} PREFIX {} {prefixes} SCHEMA n NUMERIC", prefixes.split(' ').count())
}

/// A client of the user `app`, which gets these rules.
pub fn app(node: &TestNode, rules: &str) -> Client {
    let mut client = node.client();
    run_all(&mut client, &[&format!("ACL SETUSER app reset on nopass {rules}"), "AUTH app x"]);
    client
}

pub fn fill(client: &mut Client, prefix: &str, count: usize) {
    for number in 0..count {
        client.command_when_served(&["HSET", &format!("{prefix}{number}"), "n", "1"]);
    }
}

/// The reply to a search for all keys, on each path that a command can take.
pub fn search_every_way(node: &TestNode, client: &mut Client, index: &str) -> [String; 4] {
    let words = ["FT.SEARCH", index, "*", "NOCONTENT"];
    let direct = text(&client.command(&words));
    let script =
        text(&client.command(&[&["EVAL", "return redis.call(unpack(ARGV))", "0"], &words[..]].concat()));
    client.run("MULTI");
    let queued = text(&client.command(&words)) + &client.text("EXEC");
    let request = node.request("POST", "/api/command").basic_auth("app", "x").json(&json!(words).to_string());
    [direct, script, queued, request.send().text()]
}

/// The index `i` alternates between keys that the client may read and others.
pub fn search_while_replaced(node: &TestNode, admin: &mut Client, client: &mut Client, rounds: usize) {
    let is_done = AtomicBool::new(false);
    std::thread::scope(|threads| {
        threads.spawn(|| {
            while !is_done.load(Relaxed) {
                for reply in search_every_way(node, client, "i") {
                    assert!(!reply.contains("secret"), "{reply}");
                }
            }
        });
        let replies = (0..rounds).flat_map(|round| {
            [admin.text("FT.DROPINDEX i"), admin.text(&create("i", ["own:", "secret:"][round % 2]))]
        });
        // On a busy machine, a cluster refuses some of these changes.
        let changes = replies.filter(|reply| reply == "OK").count();
        is_done.store(true, Relaxed);
        assert!(changes >= rounds, "{changes}");
    });
}
