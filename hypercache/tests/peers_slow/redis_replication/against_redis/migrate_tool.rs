//! `hypercache migrate`.

mod fixes;
mod into_store;
pub mod parity;
mod refusals;
mod settings;

use std::process::Command;

use hypercache_test_support::{Client, Outcome, Port, REDIS_7, Redis, TestNode, program, wait_until};

use crate::redis_replication::LIBRARY;
use crate::support::import::image::{assert_same, image};
use crate::support::import::load::Load;
use crate::support::import::run_all;
use crate::support::redis_replication::migrate_tool::migrate;
use crate::support::redis_replication::{info, seed};

/// How often a server has run a command.
pub fn calls(server: &mut Client, command: &str) -> u64 {
    let (statistics, prefix) = (server.text("INFO commandstats"), format!("cmdstat_{command}:calls="));
    let line = statistics.lines().find_map(|line| line.strip_prefix(&prefix));
    line.map_or(0, |line| line.split(',').next().unwrap().parse().unwrap())
}

#[track_caller]
pub fn expect((code, output): (i32, String), expected: i32, text: &str) {
    assert!(code == expected && output.contains(text), "{code}: {output}");
}

fn loaded() -> Redis {
    let source = Redis::start(REDIS_7, &["--enable-debug-command", "yes"]);
    Load::new(REDIS_7, seed()).run(&mut source.client());
    source.client().command(&["FUNCTION", "LOAD", LIBRARY]);
    source
}

#[test]
fn a_source_is_followed_compared_and_released_once_it_is_idle() {
    let (source, node) = (loaded(), TestNode::start());
    let (mut primary, mut client) = (source.client(), node.client());
    run_all(&mut primary, &["CONFIG SET requirepass p@ss"]);
    run_all(&mut client, &["SET own 1"]);
    expect(migrate(source.address, node.resp, &[]), 1, "NOAUTH");
    let from = format!(":p%40ss@{}", source.address);
    let run = |flags: &[&str]| migrate(&from, node.resp, &[flags, &["--accept-loss", "access"]].concat());
    expect(run(&[]), 1, &format!("if {} is the right --to, use --replace", node.resp));
    assert_eq!(client.text("GET own"), "1");

    std::thread::scope(|scope| {
        let runs = scope.spawn(|| {
            expect(run(&["--replace"]), 0, "the target follows the source");
            expect(run(&["--cut-over"]), 1, "the source still receives writes");
        });
        wait_until("both runs have ended", || {
            run_all(&mut primary, &["INCR busy"]);
            runs.is_finished()
        });
    });
    // This key is not propagated.
    run_all(&mut primary, &["DEBUG POPULATE 1 hidden"]);
    expect(run(&["--cut-over"]), 1, "differs: key \"hidden:0\"");
    assert_eq!(info(&mut client, "role"), "slave");
    run_all(&mut primary, &["DEL hidden:0"]);
    expect(run(&["--cut-over"]), 0, "the target accepts writes");
    assert_same("migrated", &mut client, &image(&mut primary));
    assert!(!client.text("CONFIG GET masterauth").contains("hidden"));
    run_all(&mut client, &["SET own 1"]);
}

#[test]
fn a_source_that_forbids_psync_is_scanned() {
    let (source, node) = (loaded(), TestNode::start());
    let (mut primary, mut client) = (source.client(), node.client());
    run_all(&mut primary, &["ACL SETUSER default -psync -sync -replconf -config -client"]);
    run_all(&mut client, &["SET stale 1", "SELECT 9", "SET stale 1"]);
    expect(migrate(source.address, node.resp, &["--replace", "--method", "psync"]), 1, "use --method scan");
    expect(migrate(source.address, node.resp, &["--replace"]), 0, "copying with SCAN and DUMP");
    assert_eq!(client.text("DBSIZE"), "0");
    assert_same("scanned", &mut client, &image(&mut primary));

    let small = TestNode::configured(
        "stores: [{name: default, max_memory: 64KB, eviction_policy: lru, value_compression: no}]",
    );
    run_all(&mut primary, &["SELECT 0", "DEBUG POPULATE 100 filler 5000"]);
    expect(
        migrate(source.address, small.resp, &["--method", "scan"]),
        1,
        "max_memory of store default is 64KB",
    );
    assert_eq!(small.client().text("DBSIZE"), "0");

    // Most of the memory of small keys is overhead, which counts too.
    run_all(&mut primary, &["FLUSHALL", "DEBUG POPULATE 20000"]);
    run_all(&mut client, &["CONFIG SET maxmemory 1mb value-compression no"]);
    expect(migrate(source.address, node.resp, &["--replace"]), 1, "the data does not fit");
}

#[test]
fn data_that_fits_only_compressed_is_migrated() {
    let source = Redis::start(REDIS_7, &[]);
    let fill = "for i=1,6000 do local parts = {} for j=1,25 do parts[j] = cjson.encode({id=math.random(9999), \
        state='shipped', carrier='postal service'}) end redis.call('SET', 'order:'..i, table.concat(parts)) end";
    source.client().command(&["EVAL", fill, "0"]);
    for method in ["psync", "scan"] {
        let node =
            TestNode::configured("cache: {max_memory: 4MB, eviction_policy: lru, value_compression: no}");
        expect(migrate(source.address, node.resp, &["--method", method]), 1, "(value-compression no)");
        assert_eq!(node.query("CONFIG SET value-compression auto"), "OK");
        expect(migrate(source.address, node.resp, &["--method", method]), 0, "all 6000 keys are equal");
    }
    // Both `import` and `migrate` state a lower bound of the required memory when they refuse.
    let node = TestNode::configured("cache: {max_memory: 256KB}");
    run_all(&mut source.client(), &["SAVE"]);
    let url = format!("http://{}", node.http);
    let imported =
        Outcome::of(Command::new(program()).arg("import").arg(source.rdb()).args(["--url", &url])).failure();
    let [import, migration] = [imported, migrate(source.address, node.resp, &[]).1].map(|text| -> u64 {
        let rest = text.split_once("needs at least ").expect(&text).1;
        rest.split_once("KB").expect(&text).0.parse().unwrap()
    });
    assert!(import.abs_diff(migration) < import / 8, "{import} {migration}");
}

#[test]
fn a_redis_cluster_is_scanned() {
    let buses = [(); 2].map(|()| Port::reserve());
    let start = |bus: &Port| {
        Redis::start(REDIS_7, &["--cluster-enabled", "yes", "--cluster-port", &bus.number().to_string()])
    };
    let (servers, node) = (buses.each_ref().map(start), TestNode::start());
    let [mut first, mut second] = servers.each_ref().map(Redis::client);
    let bus = buses[1].number();
    run_all(&mut second, &["CLUSTER SET-CONFIG-EPOCH 1", "CLUSTER ADDSLOTSRANGE 8192 16383"]);
    run_all(&mut first, &["CLUSTER ADDSLOTSRANGE 0 8191"]);
    expect(migrate(servers[0].address, node.resp, &[]), 1, "some hash slots have no primary");
    run_all(&mut first, &[&format!("CLUSTER MEET 127.0.0.1 {} {bus}", servers[1].address.port())]);
    for client in [&mut first, &mut second] {
        wait_until("the cluster is up", || client.text("CLUSTER INFO").contains("cluster_state:ok"));
        (0..600).for_each(|number| drop(client.run(&format!("SET key:{number} {number} EX 9000"))));
    }
    expect(migrate(servers[0].address, node.resp, &[]), 0, "all 600 keys are equal");
    assert_eq!([node.client().text("DBSIZE"), node.client().text("GET key:599")], ["600", "599"]);
}
