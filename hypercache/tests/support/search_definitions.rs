//! The definitions of search indexes on a standalone node: their commands, persistence, flushes and backups.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text, wait_until, wire};

pub const EXISTS: &str = "Index already exists";
pub const FLUSH_SCRIPT: &str = "EVAL return(redis.call('FLUSHDB')) 0";

pub fn create(name: &str) -> String {
    format!("FT.CREATE {name} ON HASH PREFIX 1 {name}: SCHEMA tag TAG")
}

/// Creates indexes, each given as `store/name`.
#[track_caller]
pub fn create_all(node: &TestNode, indexes: &str) {
    for (store, name) in indexes.split(' ').map(|index| index.split_once('/').unwrap()) {
        assert_eq!(node.query(&format!("SELECT {store};{}", create(name))), "OK", "{store}/{name}");
    }
}

/// The indexes of these stores, in the form that `create_all` takes.
#[track_caller]
pub fn listed(node: &TestNode, stores: &str) -> String {
    let of_store = |store: &str| {
        let names = node.query(&format!("SELECT {store};FT._LIST"));
        names.lines().map(|name| format!("{store}/{name}")).collect::<Vec<_>>()
    };
    stores.split(' ').flat_map(of_store).collect::<Vec<_>>().join(" ")
}

/// Sends the commands in one write, and checks their replies.
#[track_caller]
pub fn expect_pipelined(client: &mut Client, rows: &[(&str, &str)]) {
    let commands = rows.iter().flat_map(|(line, _)| wire(&line.split(' ').collect::<Vec<_>>()));
    client.send(commands.collect::<Vec<_>>());
    for (line, expected) in rows {
        let reply = match client.reply() {
            Frame::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(" "),
            other => text(&other),
        };
        assert_eq!(reply, *expected, "{line}");
    }
}

/// Each way to flush the selected store drops its indexes before the next command, and a refused flush does not.
#[track_caller]
pub fn check_flushes(node: &TestNode, has_one_leader: bool) {
    let (mut client, create) = (node.client(), create("a"));
    let flushes: [&[(&str, &str)]; 4] = [
        &[("FLUSHDB", "OK")],
        &[("FLUSHALL ASYNC", "OK")],
        &[("MULTI", "OK"), ("FLUSHDB", "QUEUED"), ("FT._LIST", "QUEUED"), ("EXEC", "OK Array([])")],
        &[(FLUSH_SCRIPT, "OK")],
    ];
    for flush in &flushes[..if has_one_leader { 4 } else { 2 }] {
        let before = [(&*create, "OK"), ("FLUSHDB LATER", "ERR syntax error"), ("FT._LIST", "a")];
        expect_pipelined(&mut client, &[&before[..], flush, &[("FT._LIST", "")]].concat());
    }
    let commands = r#"[["FT.CREATE", "a", "SCHEMA", "tag", "TAG"], ["FT._LIST"], ["FLUSHDB"], ["FT._LIST"]]"#;
    let results = node.request("POST", "/api/command").json(commands).send().json().to_string();
    assert_eq!(results.matches(r#"["a"]"#).count(), 1, "{results}");
    assert!(!results.contains("error"), "{results}");
}

/// A temporary index goes when it is unused, and its keys stay. The commands are those of a Next.js cache handler.
pub fn check_temporary(node: &TestNode) {
    let create =
        |name, seconds| format!("FT.CREATE {name} ON JSON TEMPORARY {seconds} SCHEMA $.tags AS tag TEXT");
    let rows = [
        (r#"JSON.SET page . {"tags":["_N_T__layout","posts"]}"#, "OK"),
        (&create("year", "31536000"), "OK"),
        (&create("bad", "soon"), "ERR Bad arguments for TEMPORARY: expected an integer of at least 0"),
        (&create("second", "1"), "OK"),
    ];
    expect_pipelined(&mut node.client(), &rows);
    wait_until("the unused index is dropped", || node.query("FT._LIST") == "year");
    assert_eq!(
        node.query("FT.SEARCH year @tag:(_N_T__layout) LIMIT 0 100 TIMEOUT 5000 NOCONTENT"),
        "1\npage"
    );
}
