//! Scripts and functions, over real connections.

mod lua_bugs;
mod shutdown;

use std::sync::Arc;
use std::thread;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text, wait_until, wire};

use crate::support::scripts::{call, eval};

/// Starts an endless script on a new connection, and waits until the node replies `BUSY`.
fn stuck(node: &TestNode, watcher: &mut Client, script: &str, keys: &[&str]) -> Client {
    assert_eq!(watcher.text("CONFIG SET busy-reply-threshold 50"), "OK");
    let mut client = node.client();
    client.send(wire(&call(script, keys, &[])));
    wait_until("the node is busy", || watcher.text("GET other").starts_with("BUSY"));
    client
}

/// A node with one I/O thread.
fn with_one_thread() -> TestNode {
    TestNode::start_with(|command| {
        command.args(["--io-threads", "1"]);
    })
}

const BUSY: &str = "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.";

#[test]
fn a_script_accesses_declared_and_undeclared_keys() {
    let node = TestNode::start();
    let mut client = node.client();
    assert_eq!(eval(&mut client, "return redis.call('SET', KEYS[1], ARGV[1])", &["a"], &["1"]), "OK");
    let made = "for i = 1, 100 do redis.call('INCRBY', 'made:' .. i, i) end return redis.call('DBSIZE')";
    assert_eq!(eval(&mut client, made, &["a"], &[]), "101");
    assert_eq!(client.text("GET made:100"), "100");
    assert_eq!(eval(&mut client, "redis.call('FLUSHALL') return redis.call('DBSIZE')", &[], &[]), "0");
}

#[test]
fn an_endless_script_causes_busy_replies_and_can_be_killed() {
    let node = TestNode::start();
    let mut other = node.client();
    let mut client = stuck(&node, &mut other, "while true do end", &["held"]);
    for refused in ["SET held 1", "GET other", "KEYS *", "INFO", "EVAL x 0", "CLIENT LIST", "SHUTDOWN"] {
        assert_eq!(other.text(refused), BUSY, "{refused}");
    }
    for allowed in ["MULTI", "DISCARD", "UNWATCH"] {
        assert_eq!(other.text(allowed), "OK", "{allowed}");
    }
    assert_eq!(other.text("WATCH held"), BUSY);
    assert_eq!(other.text("FUNCTION STATS"), BUSY);
    assert_eq!(other.text("FUNCTION KILL"), BUSY);
    assert_eq!(other.text("SCRIPT KILL"), "OK");
    let killed = text(&client.reply());
    assert!(killed.starts_with("ERR Script killed by user with SCRIPT KILL... script: "), "{killed}");
    assert_eq!(other.text("SET held 1"), "OK");
    assert_eq!(other.text("SCRIPT KILL"), "NOTBUSY No scripts in execution right now.");
}

#[test]
fn a_script_cannot_catch_script_kill() {
    let node = TestNode::start();
    let mut other = node.client();
    for script in [
        "while true do pcall(function() while true do end end) end",
        "while true do xpcall(function() while true do end end, function() end) end",
        "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
    ] {
        let mut client = stuck(&node, &mut other, script, &[]);
        assert_eq!(other.text("SCRIPT KILL"), "OK", "{script}");
        assert!(text(&client.reply()).starts_with("ERR Script killed by user"), "{script}");
    }
}

#[test]
fn a_script_that_has_written_cannot_be_killed() {
    let node = TestNode::start();
    let mut other = node.client();
    let endless = "redis.call('SET', 'x', 1) while redis.call('EXISTS', 'x') == 1 do end";
    let client = stuck(&node, &mut other, endless, &["x"]);
    assert!(
        other.text("SCRIPT KILL").starts_with("UNKILLABLE Sorry the script already executed write commands")
    );
    // The node shuts down even if the script's client has disconnected.
    drop(client);
    other.send(wire(&["SHUTDOWN", "NOSAVE"]));
    assert!(other.has_ended());
}

/// Short scripts run on their client's I/O thread. An endless script must release that thread for other clients.
#[test]
fn a_script_can_be_killed_with_one_io_thread() {
    let node = with_one_thread();
    let mut other = node.client();
    for script in ["while true do end", "while true do pcall(redis.call, 'GET', 'x') end"] {
        let mut client = stuck(&node, &mut other, script, &[]);
        assert_eq!(other.text("SCRIPT KILL"), "OK", "{script}");
        assert!(text(&client.reply()).starts_with("ERR Script killed by user"), "{script}");
    }
    let written = "redis.call('SET', 'x', 1) while true do end";
    let _client = stuck(&node, &mut other, written, &[]);
    assert!(other.text("SCRIPT KILL").starts_with("UNKILLABLE"));
}

/// A script that has always been fast runs on the I/O thread, even though it writes and has a loop.
#[test]
fn a_new_client_can_shut_down_a_node_whose_only_io_thread_runs_a_script() {
    let node = with_one_thread();
    let mut client = node.client();
    let script = "local count = redis.call('INCR', KEYS[1]) while ARGV[1] do end return count";
    // A busy machine makes some of these runs slow.
    for count in 1..=1000 {
        assert_eq!(eval(&mut client, script, &["count"], &[]), count.to_string());
    }
    assert_eq!(client.text("CONFIG SET busy-reply-threshold 50"), "OK");
    client.send(wire(&call(script, &["count"], &["for ever"])));
    let is_overdue = |line: &serde_json::Value| line["event.action"] == "script-overdue";
    wait_until("the script is overdue", || node.lines("node").iter().any(is_overdue));
    let mut other = node.client();
    assert!(other.text("GET other").starts_with("BUSY"));
    assert!(other.text("SCRIPT KILL").starts_with("UNKILLABLE"));
    other.send(wire(&["SHUTDOWN", "NOSAVE"]));
    assert!(other.has_ended());
}

#[test]
fn a_script_that_moves_to_another_thread_applies_its_writes_once() {
    let node = with_one_thread();
    let mut client = node.client();
    let long = "for i = 1, 1e6 do end redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[1])";
    let short = "for i = 1, 2 do redis.pcall('INCR', KEYS[1]) end return redis.call('GET', KEYS[1])";
    let straight = "redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[1])";
    for round in 0..3 {
        for (place, script) in [long, short, straight].into_iter().enumerate() {
            let made = (round * 3 + place + 1) * 2;
            assert_eq!(eval(&mut client, script, &["count"], &[]), made.to_string(), "{script}");
        }
    }
}

#[test]
fn other_keys_are_served_before_the_busy_threshold() {
    let node = TestNode::start();
    let mut other = node.client();
    let mut is_served = |key: &str| {
        let mut client = node.client();
        client.send(wire(&call("while true do end", &["held"], &[])));
        wait_until("the script has started", || other.text("CLIENT LIST").contains("cmd=eval"));
        // The script never ends by itself, so these commands cannot have waited for it.
        let served = (1..=100).all(|count| other.text(&format!("INCR {key}")) == count.to_string());
        wait_until("the script is killed", || other.text("SCRIPT KILL") == "OK");
        assert!(text(&client.reply()).starts_with("ERR Script killed by user"));
        served
    };
    // A key blocks if it happens to share a shard with the locked key. Not all of these do.
    assert!((0..10).any(|number| is_served(&format!("free:{number}"))));
}

#[test]
fn blocked_clients_are_served_when_the_script_ends() {
    let node = TestNode::start();
    let mut other = node.client();
    let mut waiting = node.client();
    waiting.send(wire(&["BLMOVE", "queue", "elsewhere", "LEFT", "RIGHT", "0"]));
    wait_until("the client is blocked", || other.text("INFO clients").contains("blocked_clients:1"));
    let script = "redis.call('RPUSH', KEYS[1], 'a', 'b') return redis.call('LLEN', KEYS[1])";
    assert_eq!(eval(&mut other, script, &["queue"], &[]), "2");
    assert_eq!(text(&waiting.reply()), "a");
    assert_eq!(other.text("LLEN elsewhere"), "1");
    // Commands do not block inside a script.
    assert_eq!(eval(&mut other, "return redis.call('BLPOP', 'none', 0)", &[], &[]), "(nil)");
}

#[test]
fn a_transaction_runs_scripts_in_order() {
    let node = TestNode::start();
    let mut client = node.client();
    assert_eq!(client.text("MULTI"), "OK");
    assert_eq!(client.text("SET n 1"), "QUEUED");
    assert_eq!(
        eval(&mut client, "redis.call('INCRBY', 'n', 10) return redis.call('SELECT', 0)", &[], &[]),
        "QUEUED"
    );
    assert_eq!(eval(&mut client, "error('no')", &[], &[]), "QUEUED");
    assert_eq!(client.text("INCR n"), "QUEUED");
    let Frame::Array(replies) = client.run("EXEC") else { panic!("EXEC replies with an array") };
    let replies: Vec<String> = replies.iter().map(text).collect();
    assert_eq!((&*replies[0], &*replies[1], &*replies[3]), ("OK", "OK", "12"));
    assert!(replies[2].starts_with("ERR user_script:1: no"), "{}", replies[2]);
}

#[test]
fn functions_are_dumped_and_restored_on_another_node() {
    let node = TestNode::start();
    let mut client = node.client();
    let library = "#!lua name=counters\n\
        redis.register_function('add', function(keys, args) return redis.call('INCRBY', keys[1], args[1]) end)\n\
        redis.register_function{function_name='see', callback=function(keys) return redis.call('GET', keys[1]) end, \
        flags={'no-writes'}}";
    assert_eq!(text(&client.command(&["FUNCTION", "LOAD", library])), "counters");
    assert_eq!(client.text("FCALL add 1 n 5"), "5");
    assert_eq!(client.text("FCALL_RO see 1 n"), "5");
    assert_eq!(
        client.text("FCALL_RO add 1 n 5"),
        "ERR Can not execute a script with write flag using *_ro command."
    );
    let Frame::Bulk(dump) = client.run("FUNCTION DUMP") else { panic!("the dump is not a bulk string") };
    let second = TestNode::start();
    let mut there = second.client();
    assert_eq!(text(&there.command(&[&b"FUNCTION"[..], b"RESTORE", &dump])), "OK");
    assert_eq!(there.text("FCALL add 1 n 7"), "7");
    assert_eq!(
        text(&there.command(&[&b"FUNCTION"[..], b"RESTORE", &dump])),
        "ERR Library counters already exists"
    );
    assert_eq!(text(&there.command(&[&b"FUNCTION"[..], b"RESTORE", &dump, b"REPLACE"])), "OK");
    assert_eq!(there.text("FUNCTION DELETE counters"), "OK");
    assert_eq!(there.text("FCALL add 1 n 7"), "ERR Function not found");
}

/// Transfers money between accounts with scripts that declare only one of their keys, concurrently with transactions
/// and multi-key reads. Checks that nothing deadlocks and that the total is preserved.
#[test]
fn scripts_transactions_and_reads_never_deadlock() {
    const ACCOUNTS: usize = 40;
    const EACH: i64 = 1000;
    let node = Arc::new(TestNode::start());
    let mut client = node.client();
    for account in 0..ACCOUNTS {
        assert_eq!(client.text(&format!("SET account:{account} {EACH}")), "OK");
    }

    let mut workers = Vec::new();
    for worker in 0..6_usize {
        let node = Arc::clone(&node);
        workers.push(thread::spawn(move || {
            let mut client = node.client();

            let mut step = worker * 7919;
            for round in 0..500 {
                step = step.wrapping_mul(1_103_515_245).wrapping_add(12_345);
                let (from, to) = (step / 65_536 % ACCOUNTS, step / 1_048_576 % ACCOUNTS);
                let (from, to) = (format!("account:{from}"), format!("account:{to}"));
                match worker % 3 {
                    0 => {
                        let script =
                            "redis.call('DECR', KEYS[1]) redis.call('INCR', 'account:' .. ARGV[1]) return 1";
                        let number = to.strip_prefix("account:").unwrap();
                        assert_eq!(eval(&mut client, script, &[&from], &[number]), "1");
                    }
                    1 => {
                        client.run("MULTI");
                        client.run(&format!("DECR {to}"));
                        client.run(&format!("INCR {from}"));
                        assert!(matches!(client.run("EXEC"), Frame::Array(_)));
                    }
                    _ => {
                        let read = client.run(&format!("MGET {from} {to} account:0 account:1"));
                        assert!(matches!(read, Frame::Array(_)), "{read:?}");
                        if round % 16 == 0 {
                            client.run("SCAN 0 COUNT 100");
                        }
                    }
                }
            }
        }));
    }
    workers.into_iter().for_each(|worker| worker.join().unwrap());
    let sum = "local sum = 0 for i = 0, tonumber(ARGV[1]) - 1 do sum = sum + redis.call('GET', 'account:' .. i) end \
               return sum";
    let expected = (ACCOUNTS as i64 * EACH).to_string();
    assert_eq!(eval(&mut client, sum, &[], &[&ACCOUNTS.to_string()]), expected);
}
