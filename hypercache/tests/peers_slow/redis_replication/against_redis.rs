//! With Redis 7.0.

mod failover;
mod guard;
mod migrate_command;
pub mod migrate_tool;
mod unguarded;

use hypercache_fixtures::certificates::Authority;
use hypercache_test_support::{
    Port, REDIS_7, Redis, TestNode, temp_dir, text, tool, wait_for, wait_until, wire,
};
use rustix::process::Signal;

use crate::support::import::run_all;
use crate::support::redis_replication::{catch_up, info, replica_of, start_cluster, stopped};

#[test]
fn a_node_obeys_a_sentinel() {
    crate::redis_replication::sentinel::standalone(REDIS_7);
}

#[test]
fn a_node_follows() {
    crate::redis_replication::follow::standalone(REDIS_7, "yes");
}

#[test]
fn a_node_is_followed() {
    crate::redis_replication::serve::compare(&TestNode::start(), REDIS_7);
}

#[test]
fn only_the_primary_expires_keys() {
    let source = Redis::start(REDIS_7, &["--enable-debug-command", "yes"]);
    let node = TestNode::configured("cache: {default_ttl: 1h, expiry_interval: 10ms}");
    let (mut primary, mut client, mut blocked) = (source.client(), node.client(), node.client());
    blocked.send(wire(&["BLPOP", "list", "0"]));
    wait_until("the client is blocked", || client.text("INFO clients").contains("blocked_clients:1"));
    replica_of(&mut client, source.address);
    assert!(text(&blocked.reply()).starts_with("UNBLOCKED"));
    catch_up(&mut client, &mut primary);
    run_all(&mut primary, &["DEBUG SET-ACTIVE-EXPIRE 0", "SET short 1 PX 50", "RPUSH list a"]);
    run_all(&mut primary, &["XGROUP CREATE s g 0 MKSTREAM", "XGROUP CREATECONSUMER s g ada"]);
    catch_up(&mut client, &mut primary);
    wait_until("the key is hidden", || client.text("EXISTS short") == "0");
    assert_eq!(["TTL short", "PTTL short", "PEXPIRETIME short"].map(|line| client.text(line)), ["-2"; 3]);
    assert_eq!([client.text("DBSIZE"), client.text("TTL list")], ["3", "-1"]);
    let consumers = client.text("XINFO CONSUMERS s g");
    let has_real_time = consumers.split(|it: char| !it.is_ascii_digit()).all(|number| number.len() < 7);
    assert!(consumers.contains("ada") && has_real_time, "{consumers}");
    wait_until("the primary expires the key", || primary.text("EXISTS short") == "0");
    catch_up(&mut client, &mut primary);
    assert_eq!(client.text("DBSIZE"), "2");
}

#[test]
fn large_values_arrive_whole_or_stop_the_link_instead_of_evicting() {
    let (source, node) = (Redis::start(REDIS_7, &[]), TestNode::start());
    let (mut primary, mut client) = (source.client(), node.client());
    let fill = "for i=1,300 do redis.call('rpush','list',string.rep(i,4000)) end return redis.call('setrange','text',5e6,'x')";
    primary.command(&["EVAL", fill, "0"]);
    replica_of(&mut client, source.address);
    catch_up(&mut client, &mut primary);
    for line in ["LRANGE list 0 -1", "GET text"] {
        assert!(client.run(line) == primary.run(line), "{line}");
    }
    run_all(&mut client, &["CONFIG SET maxmemory 4mb maxmemory-policy allkeys-lru"]);
    run_all(&mut primary, &["SET more 1"]);
    assert_eq!(stopped(&mut client), "the primary's data does not fit in the memory limit");
    assert_eq!(client.text("DBSIZE"), "2");
}

#[test]
fn a_configured_primary_is_followed_with_tls_until_the_cut_over() {
    let authority = Authority::new();
    let (ca, files) = (authority.file().display().to_string(), authority.sign(&["localhost"]));
    let (cert, key) = (files.cert.display().to_string(), files.key.display().to_string());
    let tls_port = Port::reserve();
    let port = tls_port.number().to_string();
    let tls = ["--tls-ca-cert-file", &ca, "--tls-cert-file", &cert, "--tls-key-file", &key];
    let source = Redis::start(REDIS_7, &[&tls[..], &["--tls-port", &port]].concat());
    let mut primary = source.client();
    run_all(
        &mut primary,
        &["ACL SETUSER copy on >hunter2 +psync +replconf", "SET k 1", "CONFIG SET requirepass other"],
    );

    let directory = temp_dir();
    let start = |password: &str| {
        TestNode::start_in(&directory, |command| {
            command.args([
                "--replicaof",
                "127.0.0.1",
                &port,
                "--masteruser",
                "copy",
                "--masterauth",
                password,
            ]);
            command
                .env("HYPERCACHE_REPLICAOF_GUARD", "true")
                .args(["--tls-replication", "yes", "--appendonly", "yes", "--log-dir", "logs/node-1"])
                .args(tls);
        })
    };
    let restart = |mut node: TestNode, password: &str| {
        node.signal(Signal::TERM);
        assert!(node.wait_for_exit().success());
        start(password)
    };
    let node = start("wrong");
    let mut client = node.client();
    wait_until("the password is refused", || info(&mut client, "master_link_error").starts_with("WRONGPASS"));
    assert!(client.text("SET k 2").starts_with("READONLY"));
    run_all(&mut client, &["CONFIG SET masterauth hunter2"]);
    assert!(!client.text("CONFIG GET masterauth").contains("hunter2"));
    catch_up(&mut client, &mut primary);

    let node = restart(node, "hunter2");
    let mut client = node.client();
    catch_up(&mut client, &mut primary);
    run_all(&mut client, &["REPLICAOF NO ONE", "INCR k"]);
    let node = restart(node, "hunter2");
    assert_eq!([info(&mut node.client(), "role"), node.client().text("GET k")], ["master", "2"]);
    for stream in ["node", "audit", "command"] {
        assert!(
            !std::fs::read_to_string(node.log(stream)).unwrap_or_default().contains("hunter2"),
            "{stream}"
        );
    }
}

fn backup(node: &TestNode, file: &std::path::Path) -> (bool, String) {
    let mut command = tool("redis-cli");
    let output = command.args(["-p", &node.resp.port().to_string(), "--rdb"]).arg(file).output().unwrap();
    (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn a_replica_receives_evictions_and_is_dropped_instead_of_missing_a_write() {
    let (server, node) =
        (Redis::start(REDIS_7, &[]), TestNode::configured("cache: {max_memory: 1MB, eviction_policy: lru}"));
    let (mut primary, mut replica) = (node.client(), server.client());
    replica_of(&mut replica, node.resp);
    catch_up(&mut replica, &mut primary);
    (0..60).for_each(|number| run_all(&mut primary, &[&format!("SETRANGE k{number} 50000 x")]));
    run_all(&mut primary, &["CONFIG SET maxmemory 0"]);
    let keys = wait_for("no eviction is under way", || {
        let keys = primary.text("DBSIZE");
        assert_eq!(primary.text("WAIT 1 20000"), "1");
        (primary.text("DBSIZE") == keys).then_some(keys)
    });
    assert!(keys.parse::<u32>().unwrap() < 30 && replica.text("DBSIZE") == keys, "{keys}");
    run_all(&mut primary, &["BF.ADD filter a"]);
    wait_until("the replica is dropped", || {
        node.lines("node").iter().any(|line| line["event.action"] == "redis-replica-dropped")
    });
    run_all(&mut primary, &["DEL filter", "SET later 1"]);
    catch_up(&mut replica, &mut primary);
    assert_eq!(replica.text("GET later"), "1");
}

#[test]
fn redis_cli_takes_a_backup_that_redis_loads() {
    let (node, directory) = (TestNode::start(), temp_dir());
    let (mut client, file) = (node.client(), directory.path().join("backup.rdb"));
    run_all(&mut client, &["SELECT 5", "SET k v EX 1000", "SADD set a b", "SETRANGE large 5000000 x"]);
    assert!(backup(&node, &file).0);
    let restored =
        Redis::start(REDIS_7, &["--dir", directory.path().to_str().unwrap(), "--dbfilename", "backup.rdb"]);
    let mut redis = restored.client();
    for line in ["SELECT 5", "GET k", "PEXPIRETIME k", "SCARD set", "GET large", "DBSIZE"] {
        assert!(redis.run(line) == client.run(line), "{line}");
    }
    run_all(&mut client, &["JSON.SET document $ 1"]);
    assert!(backup(&node, &file).0);
    assert!(node.client().text("SYNC").contains("JSON documents are not sent"));
    run_all(&mut client, &["BF.ADD filter a"]);
    let (has_succeeded, message) = backup(&node, &file);
    assert!(!has_succeeded && message.contains("key \"filter\": other servers cannot read"), "{message}");
    assert!(start_cluster(true)[0].client().text("SYNC").contains("SHARDED NO"));
}

#[test]
fn an_addition_to_a_damaged_hyperloglog_is_applied() {
    let (source, node) = (Redis::start(REDIS_7, &[]), TestNode::start());
    let (mut primary, mut client) = (source.client(), node.client());
    replica_of(&mut client, source.address);
    catch_up(&mut client, &mut primary);
    run_all(&mut primary, &["PFADD h a", "APPEND h junk", "PFADD h b c"]);
    catch_up(&mut client, &mut primary);
    assert_eq!(client.run("GET h"), primary.run("GET h"));
}

#[test]
fn generated_writes_are_applied() {
    crate::redis_replication::generated::standalone(REDIS_7);
}
