//! Checks that a node and a peer emit the same keyspace events, in the same order, for the same commands.

use hypercache_command::spec::Group;
use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, REDIS_8, Redis, RedisKind, TestNode, text};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{Pair, SHAPES, filled, scripts_for, start_peer, words};

/// Collects the keyspace events of one server.
pub struct Listener {
    pub subscriber: Client,
    pub publisher: Client,
}

impl Listener {
    pub fn connect(peer: RedisKind, address: std::net::SocketAddr) -> Self {
        let [mut subscriber, publisher] = [address; 2].map(Client::connect);
        // Expiry events are off, because each server's sweep has its own timing.
        let added = if peer.mark == REDIS_8.mark { "ocSTIV" } else { "" };
        assert_eq!(subscriber.text(&format!("CONFIG SET notify-keyspace-events KEg$lshztnm{added}")), "OK");
        subscriber.run("PSUBSCRIBE __*__:*");
        subscriber.run("SUBSCRIBE end-of-command");
        Self { subscriber, publisher }
    }

    /// The events since the last call, as channel and payload.
    pub fn events(&mut self) -> Vec<(String, String)> {
        // Publish the marker on a separate connection, because the one that runs the commands may be inside `MULTI`.
        self.publisher.run("PUBLISH end-of-command now");
        let mut events = Vec::new();
        loop {
            let (Frame::Array(parts) | Frame::Push(parts)) = self.subscriber.reply() else {
                panic!("no message")
            };
            let parts: Vec<String> = parts.iter().map(text).collect();
            match parts.as_slice() {
                [kind, _, channel, payload] if kind == "pmessage" => {
                    events.push((channel.clone(), payload.clone()));
                }
                _ => return events,
            }
        }
    }
}

pub struct Listeners([Listener; 2]);

impl Listeners {
    pub fn connect(peer: RedisKind, redis: &Redis, node: &TestNode) -> Self {
        Self([redis.address, node.resp].map(|address| Listener::connect(peer, address)))
    }

    /// The events of both servers since the last call.
    pub fn events(&mut self) -> [Vec<(String, String)>; 2] {
        self.0.each_mut().map(Listener::events)
    }
}

pub fn compare_families(peer: RedisKind, node: &TestNode) {
    let redis = start_peer(peer);
    let mut mismatches = Vec::new();
    let mut listeners = Listeners::connect(peer, &redis, node);
    let mut received = 0;
    // These scripts are about the connection or the server's settings.
    let excluded = [Group::PubSub, Group::Connection, Group::Server, Group::Transactions];
    for (name, script) in scripts_for(peer, &excluded) {
        let mut pair = Pair::connect(&redis, node, "HELLO 3");
        listeners.events();
        for line in script.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            pair.send(&words(line));
            let [expected, got] = listeners.events();
            received += got.len();
            if expected != got && !crate::support::against_redis::differences::in_events(peer, line) {
                mismatches.push(format!("{name} {line}\n    peer {expected:?}\n    node {got:?}"));
            }
        }
    }
    assert!(received > 100, "only {received} events");
    assert!(mismatches.is_empty(), "{} differ:\n{}", mismatches.len(), mismatches.join("\n"));
}

pub fn compare_conversations(peer: RedisKind, node: &TestNode, commands: usize) {
    let redis = start_peer(peer);
    let seed = std::env::var("TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut random = StdRng::seed_from_u64(seed);
    let shapes: Vec<&str> = SHAPES.lines().filter(|line| !line.starts_with('#')).collect();
    let mut pair = Pair::connect(&redis, node, "HELLO 3");
    let mut listeners = Listeners::connect(peer, &redis, node);
    let mut sent: Vec<String> = Vec::new();
    for _ in 0..commands {
        let parts = filled(shapes[random.random_range(0..shapes.len())], &mut random);
        let line = parts.iter().map(|part| part.escape_ascii().to_string()).collect::<Vec<_>>().join(" ");
        if crate::support::against_redis::differences::is_omitted(peer, &line, pair.in_transaction)
            || crate::support::against_redis::differences::in_events(peer, &line)
        {
            continue;
        }
        sent.push(line);
        pair.send(&parts);
        let [expected, got] = listeners.events();
        let last = &sent[sent.len().saturating_sub(30)..];
        assert_eq!(expected, got, "left: peer, right: node; TEST_SEED={seed}\n{}", last.join("\n"));
    }
}
