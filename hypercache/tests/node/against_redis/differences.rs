//! The known differences between a node and each peer.

use hypercache::resp::frame::Frame;
use hypercache::value::glob;

use crate::import::source::Kind;
use crate::import::source::VALKEY;

/// The peers that differ (`7`: Redis 7.0, `8`: Redis 8.8, `v`: Valkey 9.1), glob patterns of the commands, and the reason.
type Difference = (&'static str, &'static [&'static str], &'static str);

const REPLIES: &[Difference] = &[
    ("78v", &["MODULE LIST"], "each server lists its own built-in modules"),
    ("8v", &["ROLE"], "the peer advances its replication offset even without replicas"),
    ("8v", &["SORT numbers"], "the node still sorts an empty string as 0, as Redis 7 does"),
    ("7v", &["NOSUCH"], "Redis 8 omits the empty argument list from the error"),
    ("7v", &["GEOPOS *", "GEO* WITHCOORD*"], "Redis 8 prints coordinates in their shortest exact form"),
    ("7", &["XINFO GROUPS *"], "Redis 7.0 miscounts the lag after entries are trimmed"),
    ("v", &["CLUSTER KEYSLOT *", "READONLY", "READWRITE"], "Valkey allows these without a cluster"),
    ("v", &["OBJECT ENCODING long"], "Valkey embeds longer strings"),
    (
        "v",
        &["CLIENT * ID x", "GEOSEARCH * FROMMEMBER none *", "MULTI", "WATCH *"],
        "Valkey words the error differently",
    ),
];

const EVENTS: &[Difference] = &[
    ("78v", &["SORT*"], "key misses follow the order of a set's members, which is unspecified"),
    ("7", &["SETBIT *", "BITFIELD*"], "Redis 7.0 has other rules for writes that change no bit"),
    (
        "7",
        &["XREADGROUP *", "XCLAIM *", "XAUTOCLAIM *"],
        "Redis 7.0 creates a consumer only when it gets entries",
    ),
];

const SCRIPTS: &[Difference] = &[
    ("7", &["return os"], "Redis 7.0 has no os library"),
    ("7", &["redis.log(9,*"], "Redis 7.0 words the error differently"),
    ("v", &["#!python*", "*'client','nosuch'*"], "Valkey words the error differently"),
];

/// Phrases in the script errors of Redis, and what Valkey has in their place.
const VALKEY_PHRASES: [(&str, &str); 5] = [
    ("This Redis command", "This Valkey command"),
    ("Redis command", "command"),
    ("Lua redis lib command", "Command"),
    ("redis lib call", "call"),
    (" redis.", " server."),
];

fn is_listed(differences: &[Difference], peer: Kind, text: &str) -> bool {
    let of_peer = differences.iter().filter(|(peers, ..)| peers.contains(peer.mark));
    of_peer
        .flat_map(|(_, patterns, _)| *patterns)
        .any(|pattern| glob::matches(pattern.as_bytes(), text.as_bytes()))
}

/// Whether the peer's reply to a command may differ.
pub fn in_reply(peer: Kind, line: &str) -> bool {
    is_listed(REPLIES, peer, line)
}

/// Whether the peer's keyspace events for a command may differ.
pub fn in_events(peer: Kind, line: &str) -> bool {
    is_listed(EVENTS, peer, line)
}

/// Whether the peer's result of a Lua script may differ.
pub fn in_script(peer: Kind, script: &str) -> bool {
    is_listed(SCRIPTS, peer, script)
}

/// A script's reply as comparable text. Valkey's errors name neither Redis nor the script's digest.
pub fn script_reply(peer: Kind, reply: &Frame) -> String {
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
