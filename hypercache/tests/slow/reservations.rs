//! A request that would exceed `node.memory_limit` is refused, changes nothing, and never takes the process past the
//! limit.

use std::io::{Read, Write};
use std::net::TcpStream;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, temp_dir, text, wait_for, wait_until, wire};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::support::reservations::{
    MB, accept, amplifying, assert_within_limit, is_oom, limit, prepare, refuse, refuse_within,
    refuses_amplification, set_large, words,
};

/// Load shedding is off, so that a slow machine does not reply `BUSY`.
fn limited_to(limit: u64) -> TestNode {
    TestNode::start_with(|command| {
        let file = command.get_current_dir().unwrap().join("node.yaml");
        std::fs::write(&file, "network: { max_queue_delay: 0 }").unwrap();
        command
            .args(["--memory-limit", &limit.to_string(), "--persistence", "disabled", "--config"])
            .arg(file);
    })
}

fn limited() -> TestNode {
    limited_to(limit())
}

/// The status of a JSON request.
fn post(node: &TestNode, path: &str, body: &str) -> u16 {
    let mut stream = TcpStream::connect(node.http).unwrap();
    let head = "HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length:";
    // The node may respond and close the connection before it has read the body.
    drop(stream.write_all(format!("POST {path} {head} {}\r\n\r\n{body}", body.len()).as_bytes()));
    let mut status = [0; 12];
    stream.read_exact(&mut status).unwrap();
    String::from_utf8_lossy(&status[9..]).parse().unwrap()
}

/// The limit of the node that `fill` fills. It is large, so that the size of the program does not matter.
const FULL_LIMIT: u64 = 320 << 20;

/// Fills a node to 88 % of its limit, where it has no room for 32 MB. It still accepts small writes: above 90 %, one
/// brief peak would make it refuse them from then on.
fn fill(node: &TestNode, client: &mut Client) {
    for number in 0.. {
        accept(client, &["MEMORY", "PURGE"]);
        let is_full = node.resident_bytes() >= FULL_LIMIT * 88 / 100;
        // The pressure level follows a periodic measurement, which may still include the pages that were just purged.
        let write = format!("SETRANGE filler:{number} {} x", if is_full { 0 } else { MB });
        wait_until("the node accepts a write that fits", || !is_oom(&client.run(&write)));
        if is_full {
            return;
        }
    }
}

#[test]
fn amplifying_commands_are_refused_and_counted() {
    let node = limited();
    prepare(&mut node.client());
    refuses_amplification(&node, &mut node.client());
    let metrics = node.metrics();
    for purpose in ["write", "reply", "script"] {
        let name = format!("hypercache_memory_reservations_refused_total{{purpose=\"{purpose}\"}} ");
        assert_ne!(metrics.lines().find_map(|line| line.strip_prefix(&name)).unwrap(), "0");
    }
    wait_for("a refusal is logged", || {
        node.lines("node").into_iter().find(|line| line["event.action"] == "memory-reservation-refused")
    });
}

#[test]
fn a_full_node_refuses_copies_and_pops_and_loses_nothing() {
    let node = limited_to(FULL_LIMIT);
    let client = &mut node.client();
    for number in 0..64 {
        let (field, value) = (number.to_string(), format!("{number}{}", "v".repeat(MB / 2)));
        accept(client, &["RPUSH", "l", &value]);
        accept(client, &["SADD", "s", &value]);
        accept(client, &["GEOADD", "z", "1", "1", &value]);
        accept(client, &["XADD", "x", "*", &field, &value]);
    }
    for line in ["SETRANGE t 32000000 x", "XGROUP CREATE x g 0", "BF.RESERVE bf 0.0001 500 EXPANSION 32768"] {
        accept(client, &words(line));
    }
    fill(&node, client);
    accept(client, &words("SET small 1"));
    let lines = "LRANGE l 0 -1,LPOP l 64,BLMPOP 0 1 l RIGHT COUNT 64,SMEMBERS s,SPOP s 63,SPOP s 64,SSCAN s 0 COUNT 99,\
        SUNION s s,ZPOPMIN z 64,ZUNION 1 z,XRANGE x - +,XREADGROUP GROUP g c STREAMS x >,DUMP l,COPY l new,COPY t new,\
        SUNIONSTORE new s,SINTERSTORE new s s,ZUNIONSTORE new 1 z,ZDIFFSTORE new 1 z,ZRANGESTORE new z 0 -1,\
        GEOSEARCHSTORE new z FROMLONLAT 1 1 BYRADIUS 1 km,SORT l ALPHA,BITOP NOT new t,APPEND t x,LCS t t,GETRANGE t 0 -1";
    lines.split(',').for_each(|line| refuse_within(FULL_LIMIT, &node, client, line));
    refuse_within(FULL_LIMIT, &node, client, "EVAL return redis.call('GETDEL', 't')");
    refuse_within(
        FULL_LIMIT,
        &node,
        client,
        &format!("BF.MADD bf{}", (0..600).map(|item| format!(" {item}")).collect::<String>()),
    );
    assert_eq!(post(&node, "/api/stores/default/lists/l/pop", r#"{"side":"left","count":12}"#), 507);
    for (line, expected) in [
        ("LLEN l", "64"),
        ("SCARD s", "64"),
        ("ZCARD z", "64"),
        ("STRLEN t", "32000001"),
        ("EXISTS new", "0"),
        ("BF.CARD bf", "0"),
    ] {
        assert_eq!(client.text(line), expected, "{line}");
    }
    assert_eq!(client.run("XPENDING x g - + 1"), Frame::Array(Vec::new()));
    for line in ["LPOP l", "SPOP s", "ZDIFF 2 z z", "SORT_RO l BY nosort LIMIT 0 1", "EVAL return 1"] {
        accept(client, &words(line));
    }
}

#[test]
fn large_requests_and_transactions_are_refused_and_the_connection_stays_usable() {
    let node = limited();
    let client = &mut node.client();
    assert!(is_oom(&set_large(client, 200)));
    assert_eq!(client.text("MULTI"), "OK");
    assert!((0..200).any(|_| is_oom(&set_large(client, 1))));
    assert!(client.text("EXEC").starts_with("EXECABORT"));
    assert_eq!(client.text("DBSIZE"), "0");
    assert_eq!(text(&set_large(client, 8)), "OK");
    assert_eq!(client.text("MULTI"), "OK");
    (0..30).for_each(|_| accept(client, &words("GETRANGE large 0 -1")));
    accept(client, &words("INCR n"));
    assert!(client.text("EXEC").starts_with("EXECABORT Transaction discarded because of: OOM"));
    assert_eq!(client.text("EXISTS n"), "0");
    refuse(
        &node,
        client,
        "EVAL local s = string.rep('x', 100000) for i = 1, 5000 do redis.call('RPUSH', i, s) end",
    );
}

#[test]
fn http_bodies_and_responses_are_refused() {
    let node = limited();
    prepare(&mut node.client());
    for megabytes in [8, 60] {
        assert_eq!(post(&node, "/api/command", &format!("[{}1]", "1,".repeat(megabytes * MB / 2))), 507);
    }
    accept(&mut node.client(), &words("SETRANGE zeros 12000000 x"));
    assert_eq!(post(&node, "/api/command", r#"["GET","zeros"]"#), 507);
    let keys = format!(r#"{{"keys":[{}"zeros"]}}"#, r#""zeros","#.repeat(99));
    assert_eq!(post(&node, "/api/cache/batch/get", &keys), 507);
    assert_eq!(post(&node, "/api/command", r#"["GET","big"]"#), 200);
    assert_within_limit(&node, "HTTP requests");
}

#[test]
fn concurrent_requests_share_the_budget() {
    let node = limited();
    prepare(&mut node.client());
    // A slow script must not turn the other replies into `BUSY`.
    accept(&mut node.client(), &words("CONFIG SET busy-reply-threshold 0"));
    let lines = amplifying();
    let run = |seed: u64| {
        let mut random = StdRng::seed_from_u64(seed);
        for _ in 0..6 {
            let line = &lines[random.random_range(0..lines.len())];
            refuse(&node, &mut node.client(), line);
        }
    };
    std::thread::scope(|scope| (0..6).for_each(|seed| drop(scope.spawn(move || run(seed)))));
    let mut clients: Vec<Client> = (0..16).map(|_| node.client()).collect();
    for (number, client) in clients.iter_mut().enumerate() {
        client.send(wire(&words(&format!("BF.RESERVE own:{number} 0.01 25000000"))));
    }
    let accepted = clients.iter_mut().map(Client::reply).filter(|reply| !is_oom(reply)).count();
    assert!((1..=4).contains(&accepted), "{accepted}");
    assert_eq!(node.client().text("DBSIZE"), (7 + accepted).to_string());
    assert_within_limit(&node, "concurrent requests");
}

#[test]
fn replay_repeats_exactly_what_was_accepted() {
    let directory = temp_dir();
    let start = |limit: &str| {
        TestNode::start_in(&directory, |command| {
            command.args(["--memory-limit", limit, "--persistence", "aof_only", "--data-dir", "data"]);
        })
    };
    let node = start(&limit().to_string());
    let client = &mut node.client();
    accept(client, &words("BF.RESERVE bf 0.01 50000000"));
    accept(client, &words("CF.RESERVE cf 4096 EXPANSION 32768"));
    // The fifth copy of an item needs a second table.
    let Frame::Array(added) = client.run("CF.INSERT cf ITEMS a a a a a b") else {
        panic!("nothing was added")
    };
    assert_eq!(added, [1, 1, 1, 1, -1, 1].map(Frame::Integer));
    refuse(&node, client, "CF.ADD cf a");
    let state = |client: &mut Client| ["BF.INFO bf", "DUMP cf"].map(|line| client.run(line));
    let before = state(client);
    drop(node);
    // With the second limit, there would be room for the refused items.
    for limit in [limit(), 16 * limit()] {
        let node = start(&limit.to_string());
        wait_until("the WAL is replayed", || node.client().text("DBSIZE") == "2");
        assert_eq!(state(&mut node.client()), before);
    }
}

#[test]
fn a_full_cache_evicts_for_the_values_that_a_script_builds() {
    let node = limited();
    let client = &mut node.client();
    assert_eq!(client.text("CONFIG SET maxmemory-policy allkeys-lru value-compression no"), "OK");
    accept(client, &["CONFIG", "SET", "maxmemory", &limit().to_string()]);
    let value = "v".repeat(8000);
    let builds = [
        "return #string.rep('x', 8e6)",
        "local t = {} for i = 1, 80 do t[i] = string.rep('x', 1e5) .. i end return 8e6",
        "redis.call('KEYS', 'none') return #string.rep('x', 8e6)",
        "return 2 * #cjson.encode(string.rep('x', 4e6)) - 4",
    ];
    for (round, build) in builds.iter().chain(&builds[..1]).enumerate() {
        let evicted = |client: &mut Client| {
            client.text("INFO stats").lines().find(|it| it.starts_with("evicted_keys")).map(str::to_owned)
        };
        let (before, mut number) = (evicted(client), 0);
        while number % 200 != 0 || evicted(client) == before {
            client.command(&["SET", &format!("{round}:{number}"), &value]);
            number += 1;
        }
        let script = format!("redis.call('INCR', KEYS[1]) {build}");
        let is_queued = round == builds.len();
        if is_queued {
            assert_eq!(client.text("MULTI"), "OK");
        }
        let reply = text(&client.command(&["EVAL", &script, "1", "runs"]));
        assert_eq!(if is_queued { client.query("EXEC") } else { reply }, "8000000", "{build}");
        assert_within_limit(&node, build);
    }
}
