//! `migrate --into` and `import --into`.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, REDIS_7, Redis, TestNode, temp_dir, text, wait_until};

use super::expect;
use crate::redis_replication::LIBRARY;
use crate::support::import::{import, import_into, run_all, start};
use crate::support::redis_replication::migrate_tool::migrate;
use crate::support::redis_replication::{catch_up, info, start_cluster};

/// The keys of the selected store, in order.
fn keys(client: &mut Client) -> String {
    let Frame::Array(keys) = client.run("KEYS *") else { panic!("KEYS has failed") };
    let mut keys = Vec::from_iter(keys.iter().map(text));
    keys.sort_unstable();
    keys.join(" ")
}

/// Moves database 2 of a source into the store `name`. `other` has selected another store, with the key `own`.
fn move_in(name: &str, node: &TestNode, other: &mut Client) {
    let source = Redis::start(REDIS_7, &["--repl-diskless-sync-delay", "0"]);
    let (mut primary, mut store, to) = (source.client(), node.client(), node.resp);
    run_all(&mut primary, &["SET foreign 1", "SELECT 2", "MSET a 1 b 2"]);
    let from = format!("{}/2", source.address);
    let run = |flags: &[&str]| migrate(&from, to, &[&["--into", name], flags].concat());
    expect(run(&[]), 1, &format!("STORE CREATE {name}"));
    run_all(&mut store, &[&format!("STORE CREATE {name} TTL 1h"), &format!("SELECT {name}"), "SET old 1"]);
    expect(migrate(source.address, to, &["--into", name]), 1, "name one");
    expect(run(&[]), 1, "use --replace");
    primary.command(&["FUNCTION", "LOAD", &LIBRARY.replace("return 1", "return 2")]);
    expect(run(&["--replace"]), 1, "another function library named lib");
    run_all(&mut primary, &["FUNCTION FLUSH"]);
    expect(run(&["--replace"]), 0, "all 2 keys are equal");
    expect(migrate(&from, to, &["--into", "default", "--replace"]), 1, "cut it over first");

    let script =
        format!("redis.call('SET', 'own', 1) redis.call('SELECT', '{name}') return redis.call('DEL', 'a')");
    other.command(&["EVAL", &script, "1", "own"]);
    for line in ["MULTI", &format!("SELECT {name}"), "DEL a", "SELECT 0", "EXEC"] {
        other.run(line);
    }
    assert!(store.text("DEL a").starts_with("READONLY"));
    for line in ["FLUSHALL".to_owned(), format!("STORE DROP {name}"), format!("MOVE own {name}")] {
        assert!(matches!(other.run(&line), Frame::Error(_)), "{line}");
    }
    assert_eq!([info(other, "role"), info(&mut store, "role")], ["master", "slave"]);
    run_all(other, &["SET short 1 PX 1"]);
    wait_until("the other store has removed its expired key", || other.text("DBSIZE") == "1");

    for (lines, expected) in [
        ("SELECT 0; SET c 1; FLUSHDB; SWAPDB 0 1; FUNCTION FLUSH; SELECT 2", "a b"),
        ("MULTI; SELECT 0; SET c 1; SELECT 2; SET d 1; EXEC", "a b d"),
        ("MOVE d 0; COPY a e DB 0; COPY a f DB 2", "a b f"),
        ("SELECT 0; MOVE c 2; SELECT 2", "a b c f"),
        ("SWAPDB 0 2", "d e"),
        ("SELECT 0; FLUSHALL; SET foreign 1; SELECT 2; SET g 1", "g"),
    ] {
        run_all(&mut primary, &Vec::from_iter(lines.split("; ")));
        catch_up(&mut store, &mut primary);
        assert_eq!([keys(&mut store), keys(other)], [expected, "own"], "{lines}");
    }
    for version in ["1", "2"] {
        let library =
            format!("#!lua name={name}\nredis.register_function('{name}', function() return {version} end)");
        primary.command(&["FUNCTION", "LOAD", "REPLACE", &library]);
    }

    // Only the writes to its own database prevent the cut-over.
    for (database, code, line) in [("2", 1, "still receives writes"), ("0", 0, "the target accepts writes")] {
        std::thread::scope(|scope| {
            run_all(&mut primary, &[&format!("SELECT {database}")]);
            let cut_over = scope.spawn(|| expect(run(&["--cut-over"]), code, line));
            wait_until("the run has ended", || {
                run_all(&mut primary, &["INCR busy"]);
                cut_over.is_finished()
            });
        });
    }
    assert_eq!(["TTL g", "DEL g", &format!("FCALL {name} 0")].map(|it| store.text(it)), ["-1", "1", "2"]);
    assert_eq!(other.text("FCALL one 0"), "1");
}

#[test]
fn one_redis_after_another_moves_into_its_store() {
    let (node, sharded) = (TestNode::start(), start_cluster(true));
    for nodes in [vec![&node; 3], vec![sharded.any()]] {
        let mut other = nodes[0].client();
        other.command(&["FUNCTION", "LOAD", LIBRARY]);
        run_all(&mut other, &["SET own 1"]);
        for (name, node) in ["orders", "jobs", "wiki"].into_iter().zip(nodes) {
            move_in(name, node, &mut other);
        }
    }
}

#[test]
fn a_store_is_filled_from_a_file_by_a_scan_and_across_a_restart() {
    let (source, directory) = (Redis::start(REDIS_7, &["--repl-diskless-sync-delay", "0"]), temp_dir());
    run_all(&mut source.client(), &["SET foreign 1", "SELECT 2", "MSET a 1 b 2", "SAVE"]);
    let (mut node, stores) = (start(&directory), ["scanned", "online", "offline", "followed"]);
    let run = |node: &TestNode, flags: &[&str]| migrate(format!("{}/2", source.address), node.resp, flags);
    stores
        .iter()
        .for_each(|store| run_all(&mut node.client(), &["SET own 1", &format!("STORE CREATE {store}")]));
    expect(run(&node, &["--into", "scanned", "--method", "scan"]), 0, "all 2 keys are equal");
    assert!(import_into(&node, &source.rdb(), &["--into=online"]).failure().contains("--database"));
    import_into(&node, &source.rdb(), &["--into=online", "--database=2"]).success();
    expect(run(&node, &["--into", "followed"]), 0, "all 2 keys are equal");
    node.kill();
    assert!(import(&directory, &source.rdb(), &["--into=online"]).failure().contains("already has 2 keys"));
    import(&directory, &source.rdb(), &["--into=offline", "--database=2"]).success();
    let node = start(&directory);
    expect(run(&node, &["--into", "followed", "--cut-over"]), 0, "the target accepts writes");
    let mut client = node.client();
    assert_eq!(keys(&mut client), "own");
    for store in stores {
        run_all(&mut client, &[&format!("SELECT {store}")]);
        assert_eq!(keys(&mut client), "a b", "{store}");
    }
}

#[test]
fn an_unsharded_store_is_moved_through_other_nodes_and_across_a_failover() {
    let (source, mut cluster) =
        (Redis::start(REDIS_7, &["--repl-diskless-sync-delay", "0"]), start_cluster(false));
    let mut client = cluster.any().client();
    client.command(&["FUNCTION", "LOAD", LIBRARY]);
    run_all(&mut client, &["SET own 1"]);
    move_in("orders", cluster.running().last().unwrap(), &mut client);
    run_all(&mut client, &["STORE CREATE jobs", "SELECT jobs"]);
    run_all(&mut source.client(), &["SET a 1"]);
    expect(migrate(source.address, cluster.any().resp, &["--into=jobs"]), 0, "all 1 keys are equal");
    let owner = info(&mut client, "master_link_owner");
    cluster.fail_over((0..cluster.size()).find(|index| Cluster::name(*index) == owner).unwrap());
    run_all(&mut source.client(), &["SET b 1"]);
    expect(
        migrate(source.address, cluster.any().resp, &["--into=jobs", "--cut-over"]),
        0,
        "all 2 keys are equal",
    );
    assert_eq!(keys(&mut cluster.any().client()), "own");
}
