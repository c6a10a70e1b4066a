//! The known differences between a node and each peer.

use std::sync::LazyLock;

use hypercache_data::value::glob;
use hypercache_resp::frame::Frame;
use hypercache_test_support::{RedisKind, VALKEY};

/// One pattern of `differences.txt`, which describes the fields.
struct Difference {
    aspect: String,
    peers: String,
    pattern: String,
}

static DIFFERENCES: LazyLock<Vec<Difference>> = LazyLock::new(|| {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/support/against_redis/differences.txt");
    let read = |line: &str| {
        let mut fields = line.splitn(3, ' ');
        let [aspect, peers, pattern] = [(); 3].map(|()| fields.next().expect(line).to_owned());
        Difference { aspect, peers, pattern }
    };
    let text = std::fs::read_to_string(path).unwrap();
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(read).collect()
});

/// Phrases in the script errors of Redis, and what Valkey has in their place.
const VALKEY_PHRASES: [(&str, &str); 5] = [
    ("This Redis command", "This Valkey command"),
    ("Redis command", "command"),
    ("Lua redis lib command", "Command"),
    ("redis lib call", "call"),
    (" redis.", " server."),
];

fn is_listed(aspect: &str, peer: RedisKind, text: &str) -> bool {
    DIFFERENCES.iter().any(|it| {
        it.aspect == aspect
            && it.peers.contains(peer.mark)
            && glob::matches(it.pattern.as_bytes(), text.as_bytes())
    })
}

/// Whether a random sequence omits a command, because later replies could differ too.
pub fn is_omitted(peer: RedisKind, line: &str, in_transaction: bool) -> bool {
    is_listed("random", peer, line) || in_transaction && in_reply(peer, line)
}

/// Whether the peer's reply to a command may differ.
pub fn in_reply(peer: RedisKind, line: &str) -> bool {
    is_listed("reply", peer, line)
}

/// Whether the peer's keyspace events for a command may differ.
pub fn in_events(peer: RedisKind, line: &str) -> bool {
    is_listed("events", peer, line)
}

/// Whether the peer's result of a Lua script may differ.
pub fn in_script(peer: RedisKind, script: &str) -> bool {
    is_listed("script", peer, script)
}

/// A script's reply as comparable text. Valkey's errors name neither Redis nor the script's digest.
pub fn script_reply(peer: RedisKind, reply: &Frame) -> String {
    let mut text = format!("{reply:?}");
    if peer.mark != VALKEY.mark {
        return text;
    }
    if let Some((message, rest)) = text.rsplit_once(" script: ")
        && let Some((_digest, place)) = rest.split_once(", on ")
    {
        text = format!("{message} script: on {place}");
    }
    VALKEY_PHRASES.iter().fold(text, |text, (redis, valkey)| text.replace(redis, valkey))
}
