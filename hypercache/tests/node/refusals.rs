//! A refusal comes before any effect.

use std::net::TcpListener;

use hypercache_command::spec::{Flags, Run};
use hypercache_command::table::table;
use hypercache_command_engine::transaction::runs_immediately;
use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, Disk, TestNode, text, wait_until};

use crate::support::refusals::{CONFIG, WRITES, Write, assert_degraded, load, send, uses};

const NONE: [&str; 0] = [];

/// Asserts that `node` refuses every write of the client that `refuse` returns.
fn assert_refuses_all(node: &TestNode, refusals: &[&str], refuse: impl FnOnce() -> Client) {
    let (target, observer) = (TestNode::start(), &mut node.client());
    let migration = Write::migration(&target);
    let writes = || WRITES.iter().chain([&migration]);
    load(observer, writes());
    assert_eq!(send((&mut refuse(), observer), writes(), refusals), NONE);
    assert_eq!(target.query("DBSIZE"), "0");
}

fn login(node: &TestNode, rules: &str) -> Client {
    let mut client = node.client();
    assert_eq!(client.query(&format!("ACL SETUSER app reset on >p {rules};AUTH app p")), "OK");
    client
}

fn with_faults(persistence: &str) -> Cluster {
    Cluster::builder().standalone().faults().persistence(persistence).yaml(CONFIG).start()
}

#[test]
fn by_a_failing_disk() {
    for persistence in ["snapshot_only", "aof_only"] {
        let cluster = with_faults(persistence);
        let node = &cluster[0];
        assert_refuses_all(node, &["MISCONF"], || {
            cluster.set_disk(0, Disk::Full);
            node.client().try_text(if persistence == "aof_only" { "SET unacknowledged 1" } else { "SAVE" });
            wait_until("writes are refused", || node.client().text("PING").starts_with("MISCONF"));
            node.client()
        });
        assert_degraded(node);
    }
}

#[test]
fn by_a_replica() {
    let (node, primary) = (TestNode::configured(CONFIG), TcpListener::bind("127.0.0.1:0").unwrap());
    assert_refuses_all(&node, &["READONLY"], || {
        assert_eq!(
            node.query(&format!("REPLICAOF 127.0.0.1 {}", primary.local_addr().unwrap().port())),
            "OK"
        );
        node.client()
    });
    assert_degraded(&node);
}

#[test]
fn for_lack_of_permission() {
    let node = TestNode::configured(CONFIG);
    let refusals = ["NOPERM", "ACL failure in script"];
    assert_refuses_all(&node, &refusals, || login(&node, "~witness +@all -flushall -flushdb -swapdb"));
    // `MIGRATE` removes its key as that user.
    let target = TestNode::start();
    let migration = [Write::migration(&target)];
    let clients = (&mut login(&node, "~* +@all -del"), &mut node.client());
    assert_eq!(send(clients, &migration, &refusals), NONE);
    assert_eq!(target.query("DBSIZE"), "0");
}

#[test]
fn by_a_client_rule() {
    let node = TestNode::configured(CONFIG);
    assert_refuses_all(&node, &["temporary rule"], || {
        let client = login(&node, "~* +@all");
        let names =
            Vec::from_iter(WRITES.iter().map(|it| it.command.name.as_str()).chain(["MIGRATE", "EVAL"]));
        for (number, names) in names.chunks(32).enumerate() {
            let rule = format!("RULE SET stop{number} USER app COMMANDS {} DENY FOR 1h", names.join(","));
            assert_eq!(node.query(&rule), "1");
        }
        client
    });
}

#[test]
fn by_a_full_node() {
    let node = TestNode::configured(CONFIG);
    let observer = &mut node.client();
    let writes =
        || WRITES.iter().filter(|it| !it.command.spec.flags.has_any(Flags::FLUSHES.and(Flags::SWAPS_STORES)));
    load(observer, writes());
    observer.run("SETRANGE ballast 4000000 x");
    assert_eq!(observer.text("CONFIG SET maxmemory 2mb"), "OK");
    let (growing, others): (Vec<_>, Vec<_>) = writes().partition(|it| uses::is_admitted_first(it.command));
    assert_eq!(send((&mut node.client(), observer), growing, &["OOM"]), NONE);
    assert_ne!(send((&mut node.client(), observer), others, &["OOM"]), NONE);
    assert_degraded(&node);
}

#[test]
fn no_command_fails_only_because_it_is_in_a_transaction() {
    // `MONITOR` fails in Redis too. The others end the node or suppress replies.
    const LEFT_OUT: [&str; 3] = ["MONITOR", "DEBUG", "CLIENT|REPLY"];
    let (node, peer) = (TestNode::configured(CONFIG), TestNode::start());
    let peer = format!("127.0.0.1 {}", peer.resp.port());
    let mut lines = vec![format!("MIGRATE {peer} 1 0 60000"), format!("REPLICAOF {peer} GUARD")];
    for command in table().all().iter().filter(|it| !matches!(it.spec.run, Run::Container | Run::Unknown)) {
        match command.name.as_str() {
            name if runs_immediately(command) || LEFT_OUT.iter().any(|it| name.starts_with(it)) => {}
            "MIGRATE" | "PFSELFTEST" => {}
            name @ ("REPLICAOF" | "SLAVEOF") => lines.push(format!("{name} NO ONE")),
            _ => lines.push(uses::uses(command)[0].join(" ")),
        }
    }
    for line in lines {
        let mut client = node.client();
        assert_eq!(client.query("MULTI;SET witness 1"), "QUEUED");
        let (queued, executed) = (client.text(&line), client.run("EXEC"));
        match executed {
            Frame::Array(replies) if matches!(replies[1], Frame::Error(_)) => {
                assert!(matches!(node.client().run(&line), Frame::Error(_)), "{line}: {}", text(&replies[1]));
            }
            executed => assert_eq!(queued != "QUEUED", text(&executed).starts_with("EXECABORT"), "{line}"),
        }
    }
}

/// Publishes the keys of database 1, and discards those of database 0.
fn publish(node: &TestNode, stores: &str) -> String {
    let mut client = node.client();
    assert_eq!(client.query(&format!("SELECT 1;MULTI;SWAPDB {stores}")), "QUEUED");
    assert_eq!(client.text("FLUSHDB"), "QUEUED");
    client.query("EXEC")
}

#[test]
fn a_swap_in_a_transaction_runs_or_aborts_it() {
    let values = |node: &TestNode| [node.query("GET k"), node.query("SELECT 1;GET k")];
    for persistence in ["snapshot_only", "aof_only"] {
        let mut cluster = with_faults(persistence);
        let node = &cluster[0];
        assert_eq!(node.query("SET k old;SELECT 1;SET k new;SAVE"), "OK");
        node.query("STORE CREATE volatile PERSISTENCE disabled");
        assert!(publish(node, "1 volatile").starts_with("EXECABORT"));
        if persistence == "aof_only" {
            cluster.set_disk(0, Disk::Full);
            assert!(publish(node, "0 1").starts_with("EXECABORT"));
            cluster.set_disk(0, Disk::Healthy);
            wait_until("writes resume", || node.client().text("PING") == "PONG");
        }
        assert_eq!(values(node), ["old", "new"]);
        assert_eq!(publish(node, "0 1"), "OK\nOK");
        assert_eq!(values(node), ["new", ""]);
        cluster.kill(0);
        cluster.start(0);
        // Without a WAL, a crash loses the whole transaction.
        assert_eq!(values(&cluster[0]), if persistence == "aof_only" { ["new", ""] } else { ["old", "new"] });
    }
}

#[test]
fn no_write_follows_a_refusal_that_a_transaction_could_not_foresee() {
    let node = TestNode::configured(CONFIG);
    assert_eq!(node.query("SELECT 1;SETRANGE ballast 4000000 x"), "4000001");
    assert_eq!(node.query("STORE ALTER 1 MAXMEMORY 2mb;SET k 1"), "OK");
    for (first, outcome) in [("GET k", "EXECABORT"), ("INCR n", "1\nOOM")] {
        let mut client = node.client();
        for line in ["MULTI", first, "MOVE k 1", "FLUSHDB"] {
            client.run(line);
        }
        let reply = client.query("EXEC");
        assert!(reply.starts_with(outcome), "{reply}");
        assert_eq!(client.text("GET k"), "1");
    }
}

#[test]
fn a_user_who_may_not_flush_cannot_empty_a_store() {
    let (node, primary) = (TestNode::configured(CONFIG), TcpListener::bind("127.0.0.1:0").unwrap());
    let primary = format!("127.0.0.1 {}", primary.local_addr().unwrap().port());
    node.query("STORE CREATE pages EVICTION lru");
    assert_eq!(node.query("SELECT pages;FT.CREATE all SCHEMA f TEXT;SETRANGE k 4000000 x"), "4000001");
    let mut client = login(&node, "~* +@all -flushall -flushdb");
    assert_eq!(client.text("SELECT pages"), "OK");
    let ways = format!(
        "STORE DROP pages;STORE ALTER pages MAXMEMORY 2mb;STORE ALTER pages TTL 1h maxmemory 2m;BULK DELETE MATCH *;\
         BULK DELETE MATCH ?*;BULK EXPIRE 1 MATCH [^x]*;FT.DROPINDEX all DD;REPLICAOF {primary};SLAVEOF {primary}"
    );
    for line in ways.split(';') {
        assert!(client.text(line).starts_with("NOPERM"), "{line}");
    }
    let request = |method, path| node.request(method, path).basic_auth("app", "p");
    assert_eq!(request("DELETE", "/api/stores/pages").send().status, 403);
    assert_eq!(request("POST", "/api/command").json(r#"["BULK","DELETE","MATCH","*"]"#).send().status, 403);
    assert_eq!(client.text("EXISTS k"), "1");
    for line in ["STORE ALTER pages MAXMEMORY 1gb", "BULK DELETE MATCH * DRYRUN", "REPLICAOF NO ONE"] {
        assert!(!matches!(client.run(line), Frame::Error(_)), "{line}");
    }
    assert!(!client.text("BULK DELETE MATCH tmp:*").starts_with("NOPERM"));
    assert_eq!(login(&node, "~* +@all -flushall").text("STORE DROP pages"), "OK");
}
