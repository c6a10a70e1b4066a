//! Reads every key, value and TTL of a server in a form that can be compared.

use std::collections::BTreeMap;

use hypercache_data::value::hyperloglog::Registers;
use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, text};

pub const DATABASES: [usize; 4] = [0, 2, 5, 15];

/// The expiration time and the content of each key, by database and name.
pub type Image = BTreeMap<(usize, String), String>;

fn items(frame: Frame) -> Vec<Frame> {
    match frame {
        Frame::Array(items) => items,
        other => panic!("not an array: {other:?}"),
    }
}

fn texts(frame: Frame) -> Vec<String> {
    items(frame).iter().map(text).collect()
}

fn fields(frame: Frame) -> BTreeMap<String, Frame> {
    items(frame).chunks(2).map(|pair| (text(&pair[0]), pair[1].clone())).collect()
}

pub fn image(client: &mut Client) -> Image {
    let mut image = Image::new();
    for database in DATABASES {
        assert_eq!(client.text(&format!("SELECT {database}")), "OK");
        for key in texts(client.run("KEYS *")) {
            if let Some(content) = content(client, &key) {
                let deadline = client.text(&format!("PEXPIRETIME {key}"));
                image.insert((database, key), format!("expires {deadline}, {content}"));
            }
        }
    }
    let libraries = items(client.run("FUNCTION LIST")).into_iter();
    for name in libraries.map(|library| text(&fields(library)["library_name"])) {
        image.insert((0, format!("library {name}")), String::new());
    }
    image
}

/// None for a hash whose fields have all expired, which a server may list until it removes them.
pub fn content(client: &mut Client, key: &str) -> Option<String> {
    let type_name = client.text(&format!("TYPE {key}"));
    let parts = match type_name.as_str() {
        "none" => return None,
        "string" => vec![string(&client.run(&format!("GET {key}")))],
        "list" => texts(client.run(&format!("LRANGE {key} 0 -1"))),
        "set" => {
            let mut members = texts(client.run(&format!("SMEMBERS {key}")));
            members.sort();
            members
        }
        "zset" => {
            let pairs = texts(client.run(&format!("ZRANGE {key} 0 -1 WITHSCORES")));
            // Servers print scores differently, and Redis's compact encoding has no negative zero.
            pairs
                .chunks(2)
                .map(|pair| format!("{} {}", pair[0], pair[1].parse::<f64>().unwrap() + 0.0))
                .collect()
        }
        "hash" => hash(client, key),
        "stream" => stream(client, key),
        _ => vec![format!("{:?}", client.run(&format!("DUMP {key}")))],
    };
    (!parts.is_empty()).then(|| format!("{type_name} {parts:?}"))
}

/// `PFCOUNT` caches its result in a HyperLogLog, and `migrate` does not copy a key again for that. So the cache counts
/// only if it is valid and wrong.
fn string(value: &Frame) -> String {
    if let Frame::Bulk(bytes) = value
        && let Ok(registers) = Registers::of(bytes)
        && (bytes[15] & 0x80 != 0 || bytes[8..16] == registers.cardinality().to_le_bytes())
    {
        return format!(
            "{:?}",
            registers.all().enumerate().filter(|(_, rank)| *rank > 0).collect::<Vec<_>>()
        );
    }
    format!("{value:?}")
}

fn hash(client: &mut Client, key: &str) -> Vec<String> {
    let pairs = fields(client.run(&format!("HGETALL {key}")));
    let describe = |(field, value): (String, Frame)| {
        let deadline = match client.run(&format!("HPEXPIRETIME {key} FIELDS 1 {field}")) {
            Frame::Error(error) if error.starts_with(b"ERR unknown command") => "-1".to_owned(),
            reply => texts(reply).concat(),
        };
        format!("{field}={} expires {deadline}", text(&value))
    };
    pairs.into_iter().map(describe).collect()
}

fn stream(client: &mut Client, key: &str) -> Vec<String> {
    let info = fields(client.run(&format!("XINFO STREAM {key} FULL COUNT 0")));
    let names = ["length", "last-generated-id", "max-deleted-entry-id", "entries-added", "entries"];
    let mut parts = Vec::from(names.map(|name| format!("{name} {}", text(&info[name]))));
    for group in items(info["groups"].clone()).into_iter().map(fields) {
        let names = ["name", "last-delivered-id", "entries-read", "pending"];
        parts.extend(names.map(|name| format!("{name} {}", text(&group[name]))));
        for consumer in items(group["consumers"].clone()).into_iter().map(fields) {
            let name = text(&consumer["name"]);
            // The consumer with an empty name holds the entries that Redis has released, and must hold some.
            if !name.is_empty() || consumer["pel-count"] == Frame::Integer(0) {
                parts.push(format!("consumer {name}"));
            }
        }
    }
    parts
}

#[track_caller]
pub fn assert_same(what: &str, client: &mut Client, expected: &Image) {
    let found = image(client);
    for key in expected.keys().chain(found.keys()) {
        assert_eq!(found.get(key), expected.get(key), "{what}: {key:?}; the node left, the source right");
    }
}
