//! Blocked clients whose node fails, or whose keys get another leader.

use super::*;

/// The first element is a blocking command that consumes an element. The second is the command that feeds it. The third
/// is a command that returns 1 if nothing was consumed.
const CONSUMERS: [(&str, &str, &str); 9] = [
    ("BLPOP $k 0", "RPUSH $k x", "LLEN $k"),
    ("BRPOP $k 0", "RPUSH $k x", "LLEN $k"),
    ("BLMOVE $k $k:to LEFT LEFT 0", "RPUSH $k x", "LLEN $k"),
    ("BRPOPLPUSH $k $k:to 0", "RPUSH $k x", "LLEN $k"),
    ("BLMPOP 0 1 $k LEFT", "RPUSH $k x", "LLEN $k"),
    ("BZPOPMIN $k 0", "ZADD $k 1 x", "ZCARD $k"),
    ("BZPOPMAX $k 0", "ZADD $k 1 x", "ZCARD $k"),
    ("BZMPOP 0 1 $k MIN", "ZADD $k 1 x", "ZCARD $k"),
    (
        "XREADGROUP GROUP g c BLOCK 0 STREAMS $k >",
        "XADD $k * x 1",
        "EVAL return(1-redis.call('XPENDING',KEYS[1],'g')[1]) 1 $k",
    ),
];

/// A key that node 0 initially leads.
fn key(name: &str, number: usize) -> String {
    format!("{{{}}}{name}{number}", key_of(0, "tag", 0))
}

/// Blocks one client of a node in each command of `CONSUMERS`.
async fn block(group: &Group, node: u32, name: &str) -> Vec<Connection> {
    let mut clients = Vec::new();
    for (number, (command, ..)) in CONSUMERS.iter().enumerate() {
        let (mut client, key) = (group.connect(node).await, key(name, number));
        if command.starts_with("XREADGROUP") {
            assert_eq!(client.call(format!("XGROUP CREATE {key} g $ MKSTREAM")).await, "+OK");
        }
        client.write(command.replace("$k", &key)).await;
        clients.push(client);
    }
    clients
}

/// Adds an element to each key of `block`. Returns the commands that consumed their element.
async fn feed(client: &mut Connection, name: &str) -> Vec<&'static str> {
    let mut consumed = Vec::new();
    for (number, (command, push, count)) in CONSUMERS.iter().enumerate() {
        let replies = client.pipeline(format!("{push}; {count}").replace("$k", &key(name, number))).await;
        assert!(!replies[0].starts_with('-') && [":0", ":1"].contains(&&*replies[1]), "{push}: {replies:?}");
        consumed.extend((replies[1] == ":0").then_some(*command));
    }
    consumed
}

async fn assert_served(clients: &mut [Connection]) {
    for (client, (command, ..)) in clients.iter_mut().zip(CONSUMERS) {
        let reply = client.read().await;
        assert!(reply.contains("$1 x"), "{command}: {reply}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocked_clients_that_are_gone_consume_nothing() {
    let mut group = Group::sharded(1, persistent).await;
    let mut leader = group.connect(0).await;
    for fault in ["disconnect", "restart", "down"] {
        let mut clients = block(&group, 1, fault).await;
        leader.until_blocked(CONSUMERS.len()).await;
        let _silence = match fault {
            "disconnect" => {
                clients.clear();
                leader.until_blocked(0).await;
                None
            }
            "restart" => {
                group.crash(1);
                group.restart(1).await;
                group.until_settled().await;
                leader.until_blocked(0).await;
                None
            }
            // No connection breaks, so only the map shows that the node is gone.
            _ => {
                let silence = group.freeze(1);
                group.mark_down(1);
                Some(silence)
            }
        };
        assert_eq!(feed(&mut leader, fault).await, [""; 0], "{fault}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocked_clients_of_a_frozen_node_consume_nothing_until_it_resumes() {
    const LEASE: Duration = Duration::from_millis(750);
    let group = Group::sharded(1, persistent).await;
    let mut leader = group.connect(0).await;
    let renewing = async {
        loop {
            group.views[1].lease_until(Instant::now() + LEASE);
            tokio::time::sleep(LEASE / 20).await;
        }
    };
    let blocking = async {
        let clients = block(&group, 1, "frozen").await;
        leader.until_blocked(CONSUMERS.len()).await;
        clients
    };
    let mut clients = tokio::select! {
        biased;
        clients = renewing => clients,
        clients = blocking => clients,
    };
    let frozen = group.freeze(1);
    // A frozen node does not notice the end of its lease.
    group.renew_lease(1);
    // The leader has one thread for forwarded requests, so after this command the leader has seen the last report of
    // the lease.
    group.connect(2).await.check(&[(&format!("DEL {}", key("none", 0)), ":0")]).await;
    tokio::time::sleep(LEASE).await;
    assert_eq!(feed(&mut leader, "frozen").await, [""; 0]);
    drop(frozen);
    assert_served(&mut clients).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocked_clients_and_watchers_follow_a_handover() {
    let group = Group::sharded(2, persistent).await;
    let (mut clients, mut watchers, watched) = (Vec::new(), Vec::new(), key("watched", 0));
    // The nodes are the old leader, the new leader, and one without a replica.
    for node in 0..3 {
        clients.push(block(&group, node, &format!("through{node}:")).await);
        for watches_more in [false, true] {
            let mut watcher = group.connect(node).await;
            assert_eq!(watcher.call(format!("WATCH {watched}")).await, "+OK");
            watchers.push((watcher, node, watches_more));
        }
    }
    group.connect(0).await.until_blocked(3 * CONSUMERS.len()).await;
    // Longer than a forwarded command is retried.
    tokio::time::sleep(Duration::from_millis(3200)).await;
    group.hand_over_to(1).await;
    let keys = format!(" total_blocking_keys:{} ", 3 * CONSUMERS.len());
    group.connect(1).await.until_reply_has("INFO clients", &keys).await;
    // The new leader counts each of its own clients only once.
    for (node, clients) in [(0, 1), (1, 3), (2, 1)] {
        group.connect(node).await.until_blocked(clients * CONSUMERS.len()).await;
    }
    let mut producer = group.connect(2).await;
    for (node, clients) in clients.iter_mut().enumerate() {
        feed(&mut producer, &format!("through{node}:")).await;
        assert_served(clients).await;
    }
    for (mut watcher, node, watches_more) in watchers {
        if watches_more {
            assert_eq!(watcher.call(format!("WATCH {}", key("other", 0))).await, "+OK");
        }
        let replies = watcher.pipeline(format!("MULTI; INCR {watched}; EXEC")).await;
        assert_eq!(replies, ["+OK", "+QUEUED", "*-1"], "through node {node}");
    }
}
