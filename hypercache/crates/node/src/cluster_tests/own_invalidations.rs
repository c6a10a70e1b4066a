//! A caching client has the invalidation for its own write as soon as it has the reply.

use super::*;

/// Pipelines that increment the key `$k`.
const WRITES: [&str; 6] = [
    "INCR $k",
    "PING; INCR $k; EXISTS a b c d e f; PING",
    "MSET a 1 b 1 c 1 d 1; INCR $k",
    "MULTI; INCR $k; EXEC",
    "WATCH $k; MULTI; INCR $k; EXEC",
    "EVAL return(redis.call('INCR',KEYS[1])) 1 $k",
];

/// Caches one key as redis-py does: it applies the invalidations that have arrived, and waits for none.
struct CachingClient {
    connection: Connection,
    key: String,
    cached: Option<usize>,
}

impl CachingClient {
    async fn new(mut connection: Connection, setup: &str, key: &str) -> Self {
        connection.call("HELLO 3").await;
        let mut client = Self { connection, key: key.to_owned(), cached: None };
        assert_eq!(client.run(&format!("{setup}; SET $k 0")).await, "+OK");
        client
    }

    /// Applies a message if it is an invalidation, and returns it otherwise.
    fn take(&mut self, message: String) -> Option<String> {
        assert!(!message.starts_with('-'), "{message}");
        if !message.starts_with('>') {
            return Some(message);
        }
        if message.split(' ').any(|word| word == self.key || word == "_") {
            self.cached = None;
        }
        None
    }

    async fn write(&mut self, commands: &str) -> usize {
        self.connection.write(commands.replace("$k", &self.key)).await
    }

    /// Reads replies, and returns the last.
    async fn read(&mut self, count: usize) -> String {
        let mut replies = Vec::new();
        while replies.len() < count {
            let message = self.connection.read().await;
            replies.extend(self.take(message));
        }
        while let Some(message) = self.connection.buffered() {
            assert_eq!(self.take(message), None);
        }
        replies.pop().unwrap()
    }

    async fn run(&mut self, commands: &str) -> String {
        let count = self.write(commands).await;
        self.read(count).await
    }

    async fn get(&mut self) -> usize {
        if self.cached.is_none() {
            self.cached = Some(self.run("GET $k").await.split(' ').nth(1).unwrap().parse().unwrap());
        }
        self.cached.unwrap()
    }

    /// If another node leads the key, that node answers the write before the invalidation is delivered.
    async fn assert_reads_own_writes(&mut self, group: &Group, node: u32, leader: u32) {
        for write in WRITES {
            let before = self.get().await;
            let invalidation = group.network.hold_requests(Route::new(leader, node, Kind::Publish));
            let count = self.write(write).await;
            let race = async {
                if node != leader {
                    invalidation.reached().await;
                    group.until_received(node).await;
                }
                drop(invalidation);
            };
            tokio::join!(self.read(count), race);
            assert_eq!(self.get().await, before + 1, "{write} on {}", self.key);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_reads_its_own_writes_through_every_node_and_port() {
    let group = Group::sharded(2, |config| config.stores[1].sharded = false).await;
    for mode in ["CLIENT TRACKING ON", "CLIENT TRACKING ON BCAST"] {
        for leader in [0, 1] {
            let mut client = CachingClient::new(group.connect(0).await, mode, &key_of(leader, "n", 0)).await;
            client.assert_reads_own_writes(&group, 0, leader).await;
        }
    }
    // The cluster port forwards the unsharded store, which node 0 leads. Node 2 has no subscriptions yet.
    for connection in [group.connect_to_cluster_port(2).await, group.connect(2).await] {
        let mut client = CachingClient::new(connection, "CLIENT TRACKING ON; SELECT other", "n").await;
        client.assert_reads_own_writes(&group, 2, 0).await;
    }
}

/// One client's node becomes the leader, and the other client's node forwards to that leader. Then the leader changes
/// back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_reads_its_own_writes_while_the_leader_changes() {
    let group = Group::unsharded().await;
    let mut clients = Vec::new();
    for node in [1, 2] {
        let key = format!("n{node}");
        clients.push((node, CachingClient::new(group.connect(node).await, "CLIENT TRACKING ON", &key).await));
    }
    for (from, to) in [(0, 1), (1, 0)] {
        let handover = group.pause(from, Point::HandoverDrained);
        let mut values = Vec::new();
        for (_, client) in &mut clients {
            values.push(client.get().await);
        }
        group.prefer(to);
        handover.reached().await;
        for (node, client) in &mut clients {
            client.write("INCR $k").await;
            group.until_received(*node).await;
        }
        drop(handover);
        for ((_, client), before) in clients.iter_mut().zip(values) {
            for value in before + 1..before + 4 {
                client.read(1).await;
                assert_eq!(client.get().await, value, "{} after the handover to {to}", client.key);
                client.write("INCR $k").await;
            }
            client.read(1).await;
        }
        group.until_settled().await;
    }
}
