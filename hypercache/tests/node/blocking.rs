//! Blocking commands, over real connections.

use std::collections::BTreeMap;
use std::thread;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text, wait_for, wait_until, wire};

/// Sends a command on a new connection, and waits until the client is blocked.
fn waiting(node: &TestNode, watcher: &mut Client, line: &str) -> Client {
    let before = blocked(watcher);
    let mut client = node.client();
    client.send(wire(&line.split_whitespace().collect::<Vec<_>>()));
    wait_until(line, || blocked(watcher) == before + 1);
    client
}

fn blocked(watcher: &mut Client) -> usize {
    number(watcher, "blocked_clients:")
}

fn number(watcher: &mut Client, field: &str) -> usize {
    let info = watcher.text("INFO clients stats");
    let line = info.lines().find_map(|line| line.strip_prefix(field)).unwrap().to_owned();
    line.trim().parse().unwrap()
}

fn texts(frame: &Frame) -> Vec<String> {
    match frame {
        Frame::Array(items) => items.iter().map(text).collect(),
        other => vec![text(other)],
    }
}

#[test]
fn blocked_clients_are_served_atomically_in_fifo_order() {
    let node = TestNode::start();
    let mut other = node.client();
    let mut first = waiting(&node, &mut other, "BLPOP q 0");
    let mut second = waiting(&node, &mut other, "BRPOP p q 0");
    let mut third = waiting(&node, &mut other, "BLMPOP 0 2 p q LEFT COUNT 5");
    assert_eq!(other.text("RPUSH q a b c d"), "4");
    // No other client can take the elements before the blocked clients get them.
    assert_eq!(other.text("EXISTS q"), "0");
    assert_eq!(texts(&first.reply()), ["q", "a"]);
    assert_eq!(texts(&second.reply()), ["q", "d"]);
    let third = third.reply();
    assert!(format!("{third:?}").contains("Array"), "{third:?}");
    assert_eq!(blocked(&mut other), 0);
    assert_eq!(other.text("RPUSH q e"), "1");
    assert_eq!(other.text("LLEN q"), "1");
}

#[test]
fn the_command_log_reports_a_blocked_command_with_its_own_pipeline() {
    let node = TestNode::configured("telemetry: { log: { command_log: all } }\n");
    let mut other = node.client();
    let mut client = waiting(&node, &mut other, "BLPOP q 0");
    // These arrive while the client is blocked, and run as one pipeline afterwards.
    client.send([wire(&["PING"]), wire(&["ECHO", "a"])].concat());
    assert_eq!(other.text("RPUSH q a"), "1");
    assert_eq!(texts(&client.reply()), ["q", "a"]);
    assert_eq!((text(&client.reply()), text(&client.reply())), ("PONG".to_owned(), "a".to_owned()));
    for (command, place) in [("BLPOP", (1, 0)), ("PING", (2, 0)), ("ECHO", (2, 1))] {
        let line = wait_for(command, || {
            node.lines("command").into_iter().find(|line| line["db.operation.name"] == command)
        });
        let logged = ["size", "position"].map(|what| line[format!("hypercache.pipeline_{what}")].as_u64());
        assert_eq!(logged, [Some(place.0), Some(place.1)], "{line}");
    }
}

#[test]
fn blocking_keys_are_counted() {
    let node = TestNode::start();
    let mut other = node.client();
    let _lists = waiting(&node, &mut other, "BLPOP s t 0");
    other.text("XGROUP CREATE s g $ MKSTREAM");
    let mut group = waiting(&node, &mut other, "XREADGROUP GROUP g me BLOCK 0 STREAMS s >");
    let counts = |other: &mut Client| {
        (number(other, "total_blocking_keys:"), number(other, "total_blocking_keys_on_nokey:"))
    };
    assert_eq!(counts(&mut other), (2, 1));
    assert_eq!(other.text("DEL s"), "1");
    assert!(text(&group.reply()).starts_with("NOGROUP"));
    assert_eq!(counts(&mut other), (2, 0));
}

#[test]
fn a_moved_element_serves_the_next_blocked_client() {
    let node = TestNode::start();
    let mut other = node.client();
    let mut chain: Vec<Client> = Vec::new();
    for step in 0..8 {
        let line = format!("BLMOVE k{step} k{} LEFT RIGHT 0", step + 1);
        chain.push(waiting(&node, &mut other, &line));
    }
    let mut last = waiting(&node, &mut other, "BLPOP k8 0");
    assert_eq!(other.text("RPUSH k0 x"), "1");
    assert_eq!(texts(&last.reply()), ["k8", "x"]);
    for client in &mut chain {
        assert_eq!(text(&client.reply()), "x");
    }
    assert_eq!(other.text("DBSIZE"), "0");
}

#[test]
fn workers_with_their_own_destinations_are_served_in_order() {
    let node = TestNode::start();
    let mut other = node.client();
    let line = |worker| format!("BLMOVE q taken:{worker} LEFT RIGHT 0");
    let mut workers: Vec<_> = (0..40).map(|worker| waiting(&node, &mut other, &line(worker))).collect();
    let mut last = waiting(&node, &mut other, "BLMOVE taken:39 done LEFT RIGHT 0");
    let jobs: Vec<_> = (0..40).map(|job| job.to_string()).collect();
    assert_eq!(other.text(&format!("RPUSH q {}", jobs.join(" "))), "40");
    assert_eq!(workers.iter_mut().map(|worker| text(&worker.reply())).collect::<Vec<_>>(), jobs);
    assert_eq!((text(&last.reply()), other.text("LPOP done")), ("39".to_owned(), "39".to_owned()));
}

/// Each run of `XREADGROUP` counts as a keyspace hit.
#[test]
fn a_stream_job_runs_as_many_commands_with_ten_times_the_waiters() {
    let node = TestNode::start();
    let mut other = node.client();
    let hits = [3, 30].map(|waiters| {
        other.text(&format!("XGROUP CREATE s{waiters} g $ MKSTREAM"));
        let line = |name| format!("XREADGROUP GROUP g c{name} BLOCK 0 STREAMS s{waiters} >");
        let mut workers: Vec<_> = (0..waiters).map(|name| waiting(&node, &mut other, &line(name))).collect();
        let before = number(&mut other, "keyspace_hits:");
        other.text(&format!("XADD s{waiters} 1-1 a b"));
        workers[0].reply();
        assert_eq!(other.text(&format!("XACK s{waiters} g 1-1")), "1");
        (number(&mut other, "keyspace_hits:") - before, workers)
    });
    // The served worker, the next one, and `XACK`.
    assert_eq!((hits[0].0, hits[1].0), (3, 3));
}

#[test]
fn a_claiming_reader_is_retried_after_the_reader_before_it_has_left() {
    let node = TestNode::start();
    let mut other = node.client();
    other.text("XGROUP CREATE s g $ MKSTREAM");
    let line = |name| format!("XREADGROUP GROUP g {name} BLOCK 0 CLAIM 300 STREAMS s >");
    let [mut first, second, mut third] = ["a", "b", "c"].map(|name| waiting(&node, &mut other, &line(name)));
    other.text("XADD s 1-1 a b");
    first.reply();
    drop(second);
    assert!(matches!(third.reply(), Frame::Array(_)));
}

#[test]
fn a_blocked_command_ends_on_timeout_unblock_or_kill() {
    let node = TestNode::start();
    let mut other = node.client();
    for line in ["BLPOP q 0.01", "BLMOVE q r LEFT LEFT 0.01", "BZPOPMIN z 0.01", "BZMPOP 0.01 1 z MIN"] {
        let mut client = node.client();
        client.send(wire(&line.split_whitespace().collect::<Vec<_>>()));
        client.send(wire(&["PING"]));
        assert_eq!((client.reply(), text(&client.reply())), (Frame::Null, "PONG".to_owned()), "{line}");
    }
    for (how, expected) in
        [("", "(nil)"), ("TIMEOUT", "(nil)"), ("ERROR", "UNBLOCKED client unblocked via CLIENT UNBLOCK")]
    {
        let mut client = node.client();
        let id = client.text("CLIENT ID");
        client.send(wire(&["BLPOP", "q", "0"]));
        // The previous client may still be counted.
        wait_until("the client is blocked", || {
            let waits = other.text(&format!("CLIENT LIST ID {id}")).contains(" flags=b ");
            waits && blocked(&mut other) == 1
        });
        assert_eq!(other.text(&format!("CLIENT UNBLOCK {id} {how}")), "1");
        assert_eq!(text(&client.reply()), expected);
        assert_eq!(other.text(&format!("CLIENT UNBLOCK {id} {how}")), "0");
    }
    let mut client = node.client();
    let id = client.text("CLIENT ID");
    client.send(wire(&["BLPOP", "q", "0"]));
    wait_until("the client is blocked", || blocked(&mut other) == 1);
    assert_eq!(other.text(&format!("CLIENT KILL ID {id}")), "1");
    assert!(client.has_ended());
    wait_until("no client is blocked", || blocked(&mut other) == 0);
}

#[test]
fn replies_of_any_size_follow_the_blocked_commands_reply() {
    let node = TestNode::start();
    let (mut client, mut other) = (node.client(), node.client());
    for length in [10, 50_000, 3_000_000] {
        let value = "x".repeat(length);
        assert_eq!(text(&other.command(&["SET", "value", &value])), "OK");
        let pipeline: [&[&str]; 5] = [
            &["BLPOP", "q", "0"],
            &["GET", "value"],
            &["EVAL", "return 7", "0"],
            &["GET", "value"],
            &["PING"],
        ];
        client.send(pipeline.map(wire).concat());
        wait_until("the client is blocked", || blocked(&mut other) == 1);
        assert_eq!(other.text("RPUSH q item"), "1");
        assert_eq!(texts(&client.reply()), ["q", "item"]);
        assert!(text(&client.reply()) == value, "{length}");
        assert_eq!(text(&client.reply()), "7");
        assert!(text(&client.reply()) == value, "{length}");
        assert_eq!(text(&client.reply()), "PONG");
    }
}

#[test]
fn a_disconnected_client_consumes_nothing() {
    let node = TestNode::start();
    let mut other = node.client();
    for end in 0..2 {
        let mut gone = waiting(&node, &mut other, "BLPOP a b 0");
        match end {
            0 => drop(gone),
            _ => gone.finish(),
        }
        wait_until("no client is blocked", || blocked(&mut other) == 0);
        assert_eq!(other.text("RPUSH b x"), "1");
        assert_eq!(other.text("LPOP b"), "x");
    }
}

#[test]
fn blocked_clients_are_served_only_after_the_transaction() {
    let node = TestNode::configured("stores: [{ name: default }, { name: other }]\n");
    let mut other = node.client();
    let mut client = waiting(&node, &mut other, "BLPOP q 0");
    for line in ["MULTI", "RPUSH q a", "DEL q", "SET q x", "EXEC"] {
        other.run(line);
    }
    assert_eq!(blocked(&mut other), 1);
    for line in ["DEL q", "MULTI", "RPUSH q b", "LPUSH q a", "EXEC"] {
        other.run(line);
    }
    assert_eq!(texts(&client.reply()), ["q", "a"]);
    // Commands do not block inside a transaction.
    assert_eq!(other.text("MULTI"), "OK");
    assert_eq!(other.text("BLPOP none 0"), "QUEUED");
    assert_eq!(other.run("EXEC"), Frame::Array(vec![Frame::Null]));
    // Other commands that create the key also serve blocked clients.
    let commands = ["RENAME from q", "COPY from q", "SWAPDB 0 1"];
    for command_line in commands {
        other.run("FLUSHALL");
        other.run("RPUSH from x");
        let mut client = waiting(&node, &mut other, "BLPOP q 0");
        if command_line == "SWAPDB 0 1" {
            other.run("SELECT 1");
            other.run("RPUSH q x");
            other.run("SELECT 0");
        }
        other.run(command_line);
        assert_eq!(texts(&client.reply()), ["q", "x"], "{command_line}");
    }
}

#[test]
fn replies_use_the_clients_protocol_and_stay_in_order() {
    let node = TestNode::start();
    let mut other = node.client();
    let mut client = node.client();
    client.run("HELLO 3");
    client.send(wire(&["ECHO", "before"]));
    client.send(wire(&["BZPOPMIN", "z", "0"]));
    client.send(wire(&["ECHO", "after"]));
    assert_eq!(text(&client.reply()), "before");
    wait_until("the client is blocked", || blocked(&mut other) == 1);
    other.run("ZADD z 1.5 m");
    let popped = client.reply();
    assert!(matches!(&popped, Frame::Array(items) if items[2] == Frame::Double(1.5)), "{popped:?}");
    assert_eq!(text(&client.reply()), "after");
    let counted = other.text("INFO commandstats");
    assert!(counted.contains("cmdstat_bzpopmin:calls=1,"), "{counted}");
}

#[test]
fn concurrent_producers_and_consumers_deliver_each_element_once() {
    const EACH: usize = 300;
    let node = TestNode::start();
    let consumers: Vec<_> = (0..4)
        .map(|number| {
            let mut client = node.client();
            thread::spawn(move || {
                let mut seen = Vec::new();
                loop {
                    let line = match number % 2 {
                        0 => "BLPOP a b end 0",
                        _ => "BRPOP b a end 0",
                    };
                    let taken = texts(&client.run(line));
                    if taken[0] == "end" {
                        return seen;
                    }
                    seen.push(taken[1].clone());
                }
            })
        })
        .collect();
    let mover = {
        let mut client = node.client();
        thread::spawn(move || (0..2 * EACH).for_each(|_| drop(client.run("BLMOVE in a LEFT RIGHT 0"))))
    };
    let producers: Vec<_> = (0..2)
        .map(|number| {
            let mut client = node.client();
            thread::spawn(move || {
                for count in 0..EACH {
                    client.run(&format!("RPUSH in m{number}-{count}"));
                    client.run(&format!("RPUSH b d{number}-{count}"));
                }
            })
        })
        .collect();
    producers.into_iter().for_each(|producer| producer.join().unwrap());
    mover.join().unwrap();
    let mut other = node.client();
    wait_until("every element is consumed", || other.text("EXISTS a b in") == "0");
    other.run("RPUSH end 1 2 3 4");
    let mut counts = BTreeMap::new();
    for consumer in consumers {
        consumer.join().unwrap().into_iter().for_each(|seen| *counts.entry(seen).or_insert(0) += 1);
    }
    assert_eq!(counts.len(), 4 * EACH);
    assert!(counts.values().all(|count| *count == 1));
}

#[test]
fn readers_of_streams_wait_for_entries() {
    let node = TestNode::start();
    let mut other = node.client();
    assert_eq!(other.text("XADD s 1-0 f a"), "1-0");
    assert_eq!(other.text("XGROUP CREATE s g $"), "OK");
    let mut reader = waiting(&node, &mut other, "XREAD BLOCK 0 STREAMS s none $ $");
    let mut first = waiting(&node, &mut other, "XREADGROUP GROUP g a COUNT 1 BLOCK 0 STREAMS s >");
    let mut second = waiting(&node, &mut other, "XREADGROUP GROUP g b BLOCK 0 STREAMS s >");
    // Neither an existing entry nor one that is deleted in the same transaction wakes a reader.
    for line in ["MULTI", "XADD s 2-0 f b", "XDEL s 2-0", "EXEC"] {
        other.run(line);
    }
    assert_eq!(blocked(&mut other), 3);
    other.run("XADD s 3-0 f c");
    let printed = format!("{:?}", reader.reply());
    assert!(printed.contains("3-0") && !printed.contains("1-0"), "{printed}");
    assert!(format!("{:?}", first.reply()).contains("3-0"));
    assert_eq!(blocked(&mut other), 1);
    other.run("XADD s 4-0 f d");
    assert!(format!("{:?}", second.reply()).contains("4-0"));
    assert_eq!(texts(&other.run("XPENDING s g"))[0], "2");
    let mut late = node.client();
    late.send(wire(&["XREAD", "BLOCK", "10", "STREAMS", "s", "$"]));
    assert_eq!(late.reply(), Frame::Null);
}

#[test]
fn blocked_group_readers_get_an_error_when_the_group_is_removed() {
    let node = TestNode::start();
    let mut other = node.client();
    for (end, code) in [
        ("DEL s", "NOGROUP"),
        ("XGROUP DESTROY s g", "NOGROUP"),
        ("SET s x", "WRONGTYPE"),
        ("FLUSHALL", "NOGROUP"),
    ] {
        other.run("DEL s");
        // A client that stays blocked may be ahead of the reader in the queue.
        let ahead = waiting(&node, &mut other, "BLPOP s 0");
        other.run("XGROUP CREATE s g $ MKSTREAM");
        let mut reader = waiting(&node, &mut other, "XREADGROUP GROUP g a BLOCK 0 STREAMS s >");
        let mut plain = waiting(&node, &mut other, "XREAD BLOCK 0 STREAMS s $");
        assert_eq!(
            other.text("INFO clients").lines().find(|line| line.starts_with("total_blocking_keys_on_nokey")),
            Some("total_blocking_keys_on_nokey:1")
        );
        other.run(end);
        let reply = reader.reply();
        assert!(
            matches!(&reply, Frame::Error(text) if text.starts_with(code.as_bytes())),
            "{end}: {reply:?}"
        );
        drop(ahead);
        wait_until("the list's client is gone", || blocked(&mut other) == 1);
        other.run("DEL s");
        other.run("XADD s 9-0 f a");
        assert!(format!("{:?}", plain.reply()).contains("9-0"), "{end}");
    }
}

#[test]
fn wait_blocks_for_missing_replicas_until_its_timeout() {
    let node = TestNode::start();
    let mut other = node.client();
    assert_eq!(other.text("WAIT 0 0"), "0");
    let began = std::time::Instant::now();
    assert_eq!(other.text("WAIT 1 60"), "0");
    assert!(began.elapsed() >= std::time::Duration::from_millis(60));
    for (line, counts) in [("WAIT 2 0", vec!["0"]), ("WAITAOF 0 1 0", vec!["0", "0"])] {
        for (how, expected) in
            [("", counts), (" ERROR", vec!["UNBLOCKED client unblocked via CLIENT UNBLOCK"])]
        {
            let mut client = node.client();
            let id = client.text("CLIENT ID");
            client.send(wire(&line.split(' ').collect::<Vec<_>>()));
            wait_until(line, || blocked(&mut other) == 1);
            assert_eq!(other.text(&format!("CLIENT UNBLOCK {id}{how}")), "1", "{line}");
            assert_eq!(texts(&client.reply()), expected, "{line}{how}");
            assert_eq!(client.text("PING"), "PONG");
        }
    }
}

#[test]
fn a_blocked_group_reader_gets_an_error_when_the_stream_expires() {
    let node = TestNode::start();
    let mut other = node.client();
    assert_eq!(other.text("XGROUP CREATE s g $ MKSTREAM"), "OK");
    let mut reader = waiting(&node, &mut other, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
    // No client accesses the stream from here on, so active expiry removes it.
    assert_eq!(other.text("PEXPIRE s 50"), "1");
    let printed = format!("{:?}", reader.reply());
    assert!(printed.contains("NOGROUP"), "{printed}");
    assert_eq!(blocked(&mut other), 0);
}

#[test]
fn a_paused_client_counts_as_blocked_until_it_is_released_or_killed() {
    let node = TestNode::start();
    let mut other = node.client();
    assert_eq!(other.text("CLIENT PAUSE 600000 WRITE"), "OK");
    let [mut popping, mut writing, killed] =
        ["BLPOP l 0", "SET a 1", "SET b 1"].map(|line| waiting(&node, &mut other, line));
    assert_eq!(other.text(&format!("CLIENT KILL 127.0.0.1:{}", killed.port())), "OK");
    wait_until("the killed client is gone", || blocked(&mut other) == 2);
    assert_eq!(other.text("CLIENT UNPAUSE"), "OK");
    assert_eq!(text(&writing.reply()), "OK");
    other.run("RPUSH l x");
    assert_eq!(texts(&popping.reply()), ["l", "x"]);
    wait_until("no client is blocked", || blocked(&mut other) == 0);
}
