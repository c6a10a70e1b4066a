//! The source's settings do not break a migration, and a migration does not hurt the source.

use std::time::Duration;

use hypercache_test_support::{REDIS_7, Redis, TestNode, wait_until, wire};

use super::{calls, expect};
use crate::support::import::image::{assert_same, image};
use crate::support::import::load::Load;
use crate::support::import::run_all;
use crate::support::redis_replication::migrate_tool::{finish, migrate, spawn};
use crate::support::redis_replication::{info, seed};

#[test]
fn unusual_settings_and_background_traffic_do_not_break_a_migration() {
    let flags = "--repl-diskless-sync-delay 3 --rdbcompression no --rdbchecksum no \
        --repl-ping-replica-period 1 --proto-max-bulk-len 1mb --hll-sparse-max-bytes 0 --list-compress-depth 1 \
        --list-max-listpack-size 2 --set-max-intset-entries 0 --zset-max-listpack-entries 0 \
        --rename-command CONFIG hidden-1 --rename-command CLIENT hidden-2 --rename-command MEMORY hidden-3 \
        --rename-command MODULE hidden-4 --rename-command PUBSUB hidden-5";
    let source = Redis::start(REDIS_7, &flags.split_whitespace().collect::<Vec<_>>());
    let node = TestNode::start();
    Load::new(REDIS_7, seed()).run(&mut source.client());
    let expiring = "for i=1,3000 do redis.call('set','brief'..i,1,'px',3*i) end";
    source.client().command(&["EVAL", expiring, "0"]);
    run_all(&mut source.client(), &["hidden-1 SET timeout 1"]);
    let process = spawn(source.address, node.resp, &["--cut-over"]);
    wait_until("the migration has ended", || {
        // These move the replication offset and reset the change counter, but write nothing.
        ["PUBLISH __sentinel__:hello x", "BGSAVE"]
            .into_iter()
            .for_each(|line| _ = source.client().try_text(line));
        std::thread::sleep(Duration::from_millis(200));
        process.exit_status().is_some()
    });
    let (code, output) = finish(&process);
    assert!(code == 0 && output.contains("refuses MEMORY USAGE") && !output.contains("retrying"), "{output}");
    wait_until("the timeout is off", || source.client().try_text("hidden-1 SET timeout 0").is_some());
    wait_until("the keys have expired", || source.client().text("EXISTS brief3000") == "0");
    assert_same("migrated", &mut node.client(), &image(&mut source.client()));
}

#[test]
fn a_store_beyond_the_databases_of_the_source_is_replaced() {
    let (source, node) = (Redis::start(REDIS_7, &["--databases", "1"]), TestNode::start());
    run_all(&mut source.client(), &["SET k 1", "ACL SETUSER default -select -pexpiretime"]);
    let mut client = node.client();
    run_all(&mut client, &["SELECT 9", "SET k 1"]);
    expect(migrate(source.address, node.resp, &["--replace", "--method", "scan"]), 0, "all 1 keys are equal");
    assert_eq!(client.text("DBSIZE"), "0");
}

#[test]
fn a_busy_or_full_source_is_awaited() {
    let (source, node) = (Redis::start(REDIS_7, &["--busy-reply-threshold", "1"]), TestNode::start());
    let (mut primary, mut stuck) = (source.client(), source.client());
    run_all(&mut primary, &["SET k 1", "CONFIG SET maxclients 2"]);
    let process = spawn(source.address, node.resp, &["--replace"]);
    wait_until("it waits for a connection", || process.stderr().contains("max number of clients"));
    process.signal(rustix::process::Signal::STOP);
    run_all(&mut primary, &["CONFIG SET maxclients 100"]);
    stuck.send(wire(&["EVAL", "while true do end", "0"]));
    wait_until("the source is busy", || primary.text("PING").starts_with("BUSY"));
    process.signal(rustix::process::Signal::CONT);
    wait_until("it waits for the script", || process.stderr().contains("BUSY"));
    run_all(&mut primary, &["SCRIPT KILL"]);
    expect(finish(&process), 0, "all 1 keys are equal");
}

#[test]
fn large_values_are_read_in_pieces() {
    let source = Redis::start(REDIS_7, &["--client-output-buffer-limit", "normal 2mb 0 0"]);
    let fill = "for i=1,600 do local v=string.rep(redis.sha1hex(i),125) redis.call('rpush','list',v) \
        redis.call('sadd','set',v) redis.call('zadd','zset',i/7,v) redis.call('hset','hash',i,v) \
        redis.call('append','text',v) end return redis.call('expire','list',9000)";
    let mut primary = source.client();
    assert_eq!(hypercache_test_support::text(&primary.command(&["EVAL", fill, "0"])), "1");
    let nodes = ["psync", "scan"].map(|method| {
        let node = TestNode::start();
        run_all(&mut node.client(), &["CONFIG SET proto-max-bulk-len 2mb"]);
        expect(migrate(source.address, node.resp, &["--method", method]), 0, "all 5 keys are equal");
        node
    });
    assert_eq!([calls(&mut primary, "dump"), calls(&mut primary, "keys")], [0, 0]);
    primary.command(&["CONFIG", "SET", "client-output-buffer-limit", "normal 0 0 0"]);
    let expected = image(&mut primary);
    nodes.iter().for_each(|node| assert_same("migrated", &mut node.client(), &expected));
}

#[test]
fn the_preflight_warns_about_the_effects_on_the_source() {
    let flags =
        "--repl-diskless-sync no --maxmemory 100mb --maxmemory-policy allkeys-lru --repl-backlog-size 100mb";
    let (source, node) = (Redis::start(REDIS_7, &flags.split(' ').collect::<Vec<_>>()), TestNode::start());
    run_all(&mut source.client(), &["SET k 1", "WAIT 0 1", "CONFIG SET min-replicas-to-write 1"]);
    let (code, output) = migrate(source.address, node.resp, &[]);
    for text in
        ["FAILOVER", "use WAIT", "min-replicas-to-write set", "NO-TOUCH", "near maxmemory", "RDB file"]
    {
        assert!(code == 0 && output.contains(text), "{text}: {output}");
    }
}

#[test]
fn a_full_sync_that_keeps_overflowing_its_buffer_is_given_up() {
    let flags = ["--rdb-key-save-delay", "500000", "--repl-backlog-size", "16kb"];
    let (source, node) = (Redis::start(REDIS_7, &flags), TestNode::start());
    let mut primary = source.client();
    primary.command(&["CONFIG", "SET", "client-output-buffer-limit", "replica 32kb 0 0"]);
    run_all(&mut primary, &["MSET a 1 b 2 c 3 d 4 e 5 f 6 g 7 h 8"]);
    let process = spawn(source.address, node.resp, &[]);
    wait_until("it has given up", || {
        primary.command(&["SET", "busy", &"x".repeat(100_000)]);
        process.exit_status().is_some()
    });
    let (code, output) = finish(&process);
    assert!(code == 1 && output.contains("may exceed") && output.contains("repeated 5 times"), "{output}");
    assert_eq!(info(&mut node.client(), "role"), "master");
}
