//! The same commands to a real Redis and to a node, with somebody listening: the same events in the same order.

use hypercache::command::spec::Group;
use hypercache::resp::frame::Frame;
use hypercache_test_support::Client;
use hypercache_test_support::REDIS_7;
use hypercache_test_support::REDIS_8;
use hypercache_test_support::Redis;
use hypercache_test_support::RedisKind;
use hypercache_test_support::TestNode;
use hypercache_test_support::text;
use rand::RngExt;
use rand::SeedableRng;
use rand::rngs::StdRng;

use crate::against_redis::CONVERSATION;
use crate::against_redis::Pair;
use crate::against_redis::SHAPES;
use crate::against_redis::differences;
use crate::against_redis::filled;
use crate::against_redis::scripts_for;
use crate::against_redis::standalone;
use crate::against_redis::start_peer;
use crate::against_redis::words;

/// Hears the events of one server.
struct Listener {
    ears: Client,
    mouth: Client,
}

impl Listener {
    fn connect(peer: RedisKind, address: std::net::SocketAddr) -> Self {
        let [mut ears, mouth] = [address; 2].map(Client::connect);
        // Without the letters for what has expired: when a sweep meets a key is left to each.
        let added = if peer.mark == REDIS_8.mark { "ocSTIV" } else { "" };
        assert_eq!(ears.text(&format!("CONFIG SET notify-keyspace-events KEg$lshztnm{added}")), "OK");
        ears.run("PSUBSCRIBE __*__:*");
        ears.run("SUBSCRIBE end-of-command");
        Self { ears, mouth }
    }

    /// The events since the last call, as channel and payload.
    fn events(&mut self) -> Vec<(String, String)> {
        // By another connection than the one that runs the commands, which may be inside of `MULTI`.
        self.mouth.run("PUBLISH end-of-command now");
        let mut events = Vec::new();
        loop {
            let (Frame::Array(parts) | Frame::Push(parts)) = self.ears.reply() else { panic!("no message") };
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

struct Listeners([Listener; 2]);

impl Listeners {
    fn connect(peer: RedisKind, redis: &Redis, node: &TestNode) -> Self {
        Self([redis.address, node.resp].map(|address| Listener::connect(peer, address)))
    }

    /// What both have heard since the last call.
    fn events(&mut self) -> [Vec<(String, String)>; 2] {
        self.0.each_mut().map(Listener::events)
    }
}

#[test]
fn every_family_tells_what_redis_tells() {
    compare_families(REDIS_7, &standalone());
}

pub fn compare_families(peer: RedisKind, node: &TestNode) {
    let redis = start_peer(peer);
    let mut faults = Vec::new();
    let mut listeners = Listeners::connect(peer, &redis, node);
    let mut heard = 0;
    // These scripts are about the connection or the server's settings.
    let excluded = [Group::PubSub, Group::Connection, Group::Server, Group::Transactions];
    for (name, script) in scripts_for(peer, &excluded) {
        let mut pair = Pair::connect(&redis, node, "HELLO 3");
        listeners.events();
        for line in script.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            pair.ask(&words(line));
            let [wanted, got] = listeners.events();
            heard += got.len();
            if wanted != got && !differences::in_events(peer, line) {
                faults.push(format!("{name} {line}\n    peer {wanted:?}\n    node {got:?}"));
            }
        }
    }
    assert!(heard > 100, "only {heard} events");
    assert!(faults.is_empty(), "{} differ:\n{}", faults.len(), faults.join("\n"));
}

#[test]
fn long_random_conversations_tell_alike() {
    compare_conversations(REDIS_7, &standalone(), CONVERSATION);
}

pub fn compare_conversations(peer: RedisKind, node: &TestNode, commands: usize) {
    let redis = start_peer(peer);
    let seed = std::env::var("TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut random = StdRng::seed_from_u64(seed);
    let shapes: Vec<&str> = SHAPES.lines().filter(|line| !line.starts_with('#')).collect();
    let mut pair = Pair::connect(&redis, node, "HELLO 3");
    let mut listeners = Listeners::connect(peer, &redis, node);
    let mut said: Vec<String> = Vec::new();
    for _ in 0..commands {
        let parts = filled(shapes[random.random_range(0..shapes.len())], &mut random);
        let line = parts.iter().map(|part| part.escape_ascii().to_string()).collect::<Vec<_>>().join(" ");
        if differences::is_omitted(peer, &line, pair.in_transaction) || differences::in_events(peer, &line) {
            continue;
        }
        said.push(line);
        pair.ask(&parts);
        let [wanted, got] = listeners.events();
        let last = &said[said.len().saturating_sub(30)..];
        assert_eq!(wanted, got, "Redis left, the node right; TEST_SEED={seed}\n{}", last.join("\n"));
    }
}
