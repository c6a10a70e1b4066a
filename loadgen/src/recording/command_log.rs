//! Parses a node's command log. It has the name, key and size of each command but no values, so values are generated.

use std::borrow::Cow;

use hypercache_base::epoch::since_epoch;
use serde::Deserialize;

use super::{Line, Recorded};

/// The maximum size of a generated value.
const VALUE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Templates for the commands that can be rebuilt from a key and a size. `K` is the key, `V` is a value that pads the
/// command to its recorded size, and other words are literal.
const TEMPLATES: &[(&str, &str)] = &[
    ("APPEND", "K V"),
    ("DBSIZE", ""),
    ("DECR", "K"),
    ("DEL", "K"),
    ("ECHO", "V"),
    ("EXISTS", "K"),
    ("EXPIRE", "K 60"),
    ("GET", "K"),
    ("GETDEL", "K"),
    ("GETEX", "K"),
    ("GETRANGE", "K 0 -1"),
    ("GETSET", "K V"),
    ("HDEL", "K V"),
    ("HEXISTS", "K V"),
    ("HGET", "K V"),
    ("HGETALL", "K"),
    ("HINCRBY", "K field 1"),
    ("HKEYS", "K"),
    ("HLEN", "K"),
    ("HMGET", "K V"),
    ("HSET", "K field V"),
    ("HVALS", "K"),
    ("INCR", "K"),
    ("INCRBY", "K 1"),
    ("LLEN", "K"),
    ("LPOP", "K"),
    ("LPUSH", "K V"),
    ("LRANGE", "K 0 99"),
    ("LTRIM", "K 0 999"),
    ("MGET", "K"),
    ("MSET", "K V"),
    ("PERSIST", "K"),
    ("PEXPIRE", "K 60000"),
    ("PFADD", "K V"),
    ("PFCOUNT", "K"),
    ("PING", ""),
    ("PSETEX", "K 60000 V"),
    ("PTTL", "K"),
    ("RPOP", "K"),
    ("RPUSH", "K V"),
    ("SADD", "K V"),
    ("SCARD", "K"),
    ("SET", "K V"),
    ("SETEX", "K 60 V"),
    ("SETNX", "K V"),
    ("SISMEMBER", "K V"),
    ("SMEMBERS", "K"),
    ("SPOP", "K"),
    ("SREM", "K V"),
    ("STRLEN", "K"),
    ("TOUCH", "K"),
    ("TTL", "K"),
    ("TYPE", "K"),
    ("UNLINK", "K"),
    ("XADD", "K MAXLEN ~ 10000 * field V"),
    ("XLEN", "K"),
    ("ZADD", "K 1 V"),
    ("ZCARD", "K"),
    ("ZINCRBY", "K 1 V"),
    ("ZRANGE", "K 0 99"),
    ("ZRANK", "K V"),
    ("ZREM", "K V"),
    ("ZREVRANGE", "K 0 99"),
    ("ZREVRANK", "K V"),
    ("ZSCORE", "K V"),
];

#[derive(Debug, Deserialize)]
struct Entry<'l> {
    #[serde(rename = "@timestamp", borrow)]
    timestamp: Cow<'l, str>,
    #[serde(rename = "event.action", borrow)]
    action: Cow<'l, str>,
    #[serde(rename = "db.operation.name", borrow)]
    name: Option<Cow<'l, str>>,
    #[serde(rename = "hypercache.store", borrow, default)]
    store: Cow<'l, str>,
    #[serde(rename = "hypercache.key.text", borrow)]
    key: Option<Cow<'l, str>>,
    #[serde(rename = "hypercache.key.hash", borrow)]
    key_hash: Option<Cow<'l, str>>,
    #[serde(rename = "hypercache.request_bytes", default)]
    bytes: usize,
    #[serde(rename = "hypercache.client.id", default)]
    client: u64,
    #[serde(rename = "sample.weight")]
    weight: Option<f64>,
}

/// Returns `None` if the line is not a log entry.
pub fn parse(line: &[u8]) -> Option<Line> {
    let entry: Entry<'_> = serde_json::from_slice(line).ok()?;
    let (Some(name), "command-executed") = (&entry.name, &*entry.action) else { return Some(Line::Nothing) };
    let Some((_, template)) = TEMPLATES.iter().find(|(known, _)| known == name) else {
        return Some(Line::Skipped(name.replace('|', " ")));
    };
    let key = entry.key.as_ref().or(entry.key_hash.as_ref());
    if template.contains('K') && key.is_none() {
        return Some(Line::Skipped("commands without their key (telemetry.log.keys: off)".to_owned()));
    }
    let at = since_epoch(humantime::parse_rfc3339(&entry.timestamp).ok()?);
    Some(Line::Command(Recorded {
        at,
        client: entry.client.to_string(),
        store: entry.store.clone().into_owned(),
        arguments: arguments(name, template, key.map_or("", |key| key), entry.bytes),
        weight: entry.weight.filter(|weight| weight.is_finite()).unwrap_or(1.0),
    }))
}

fn arguments(name: &str, template: &str, key: &str, bytes: usize) -> Vec<Vec<u8>> {
    let mut arguments = vec![name.as_bytes().to_vec()];
    let plain = |word: &str| if word == "K" { key.as_bytes().to_vec() } else { word.as_bytes().to_vec() };
    arguments.extend(template.split_ascii_whitespace().map(plain));
    if let Some(value) = template.split_ascii_whitespace().position(|word| word == "V") {
        let others = arguments.iter().map(Vec::len).sum::<usize>() - 1;
        arguments[value + 1] = vec![b'v'; bytes.saturating_sub(others).clamp(1, VALUE_BYTES_MAX)];
    }
    arguments
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn line(fields: &str) -> Option<Line> {
        let line = format!(
            r#"{{"@timestamp":"2026-12-18T16:53:36.250000Z","event.action":"command-executed",{fields}}}"#
        );
        parse(line.as_bytes())
    }

    #[test]
    fn a_command_keeps_its_key_and_its_size() {
        let fields = r#""db.operation.name":"SETEX","hypercache.key.text":"user:1","hypercache.store":"web",
            "hypercache.client.id":7,"hypercache.request_bytes":30,"sample.weight":4.0"#;
        let Some(Line::Command(recorded)) = line(fields) else { panic!("expected a command") };
        let expected = ["SETEX", "user:1", "60", "vvvvvvvvvvvvvvvvv"].map(|word| word.as_bytes().to_vec());
        assert_eq!(recorded.arguments, expected);
        assert_eq!(expected.iter().map(Vec::len).sum::<usize>(), 30);
        assert_eq!((recorded.client.as_str(), recorded.store.as_str(), recorded.weight), ("7", "web", 4.0));
        assert_eq!(recorded.at, Duration::from_millis(1_797_612_816_250));
        let hashed = r#""db.operation.name":"GET","hypercache.key.hash":"ab12""#;
        let Some(Line::Command(recorded)) = line(hashed) else { panic!("expected a command") };
        assert_eq!(recorded.arguments, [b"GET".to_vec(), b"ab12".to_vec()]);
    }

    #[test]
    fn commands_that_cannot_be_rebuilt_are_skipped() {
        assert_eq!(line(r#""db.operation.name":"CONFIG|GET""#), Some(Line::Skipped("CONFIG GET".into())));
        assert!(matches!(line(r#""db.operation.name":"GET""#), Some(Line::Skipped(_))));
        assert_eq!(parse(br#"{"@timestamp":"x","event.action":"store-evicted"}"#), Some(Line::Nothing));
        assert_eq!(parse(b"{nonsense"), None);
    }

    #[test]
    fn templates_are_sorted_and_have_at_most_one_value() {
        assert!(TEMPLATES.is_sorted_by_key(|(name, _)| name));
        for (_, template) in TEMPLATES {
            assert!(template.split(' ').filter(|word| *word == "V").count() < 2, "{template}");
        }
    }
}
