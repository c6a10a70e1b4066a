//! Writes of random bytes, and a record of their outcomes.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use xxhash_rust::xxh3::xxh3_64;

use crate::deployment::LONG_TIMEOUT;
use crate::support::reservations::{MB, is_oom};

const FIELD_BYTES: usize = 1000;
const FIELDS_PER_COMMAND: usize = 500;

#[derive(Clone, Copy)]
enum Expected {
    String {
        bytes: usize,
    },
    Hash {
        fields: usize,
    },
    /// Refused or deleted.
    Absent,
}

pub struct Writes {
    noise: Vec<u8>,
    keys: Mutex<BTreeMap<String, Expected>>,
    next_key: AtomicUsize,
    /// Acknowledged keys that did not exist when they were deleted.
    missing: AtomicUsize,
}

pub fn connect(node: &TestNode) -> Client {
    let client = node.client();
    client.set_timeout(LONG_TIMEOUT);
    client
}

/// Returns false for `-OOM`, and fails on any other error.
fn accepts(client: &mut Client, command: &[&[u8]]) -> bool {
    let reply = client.command(command);
    assert!(is_oom(&reply) || !matches!(reply, Frame::Error(_)), "{}", text(&reply));
    !is_oom(&reply)
}

fn field_names(first: usize) -> Vec<String> {
    (first..first + FIELDS_PER_COMMAND).map(|number| number.to_string()).collect()
}

impl Writes {
    pub fn new() -> Self {
        let mut noise = vec![0; 2 * MB];
        StdRng::seed_from_u64(1).fill(&mut noise[..]);
        Self { noise, keys: Mutex::default(), next_key: 0.into(), missing: 0.into() }
    }

    fn new_key(&self, tag: &str) -> String {
        format!("{tag}key:{}", self.next_key.fetch_add(1, Relaxed))
    }

    fn value(&self, name: &str, bytes: usize) -> &[u8] {
        &self.noise[xxh3_64(name.as_bytes()) as usize % MB..][..bytes]
    }

    /// Writes strings of `bytes` each. Returns false if `-OOM` has stopped it.
    pub fn fill(&self, node: &TestNode, total: usize, bytes: usize, tag: &str) -> bool {
        let mut client = connect(node);
        (0..total / bytes).all(|_| {
            let key = self.new_key(tag);
            let is_set = accepts(&mut client, &[b"SET", key.as_bytes(), self.value(&key, bytes)]);
            self.keys.lock().insert(key, if is_set { Expected::String { bytes } } else { Expected::Absent });
            is_set
        })
    }

    /// Writes one hash. Returns false if `-OOM` has stopped it.
    pub fn grow_hash(&self, node: &TestNode, fields: usize) -> bool {
        let (mut client, key) = (connect(node), self.new_key(""));
        (0..fields).step_by(FIELDS_PER_COMMAND).all(|first| {
            let (names, mut command) = (field_names(first), vec![b"HSET", key.as_bytes()]);
            command.extend(names.iter().flat_map(|name| [name.as_bytes(), self.value(name, FIELD_BYTES)]));
            let is_set = accepts(&mut client, &command);
            if is_set {
                self.keys.lock().insert(key.clone(), Expected::Hash { fields: first + FIELDS_PER_COMMAND });
            }
            is_set
        })
    }

    pub fn string_bytes(&self) -> usize {
        self.keys.lock().values().map(|it| if let Expected::String { bytes } = it { *bytes } else { 0 }).sum()
    }

    pub fn delete(&self, node: &TestNode, percent: usize) {
        let (mut client, mut keys) = (connect(node), self.keys.lock());
        let present = keys.iter_mut().filter(|(_, expected)| !matches!(expected, Expected::Absent));
        for (_, (key, expected)) in present.enumerate().filter(|(number, _)| number % 100 < percent) {
            let deleted: usize = client.text(&format!("DEL {key}")).parse().unwrap();
            self.missing.fetch_add(1 - deleted, Relaxed);
            *expected = Expected::Absent;
        }
    }

    /// Reads every key. Returns how many acknowledged ones are missing, or were when they were deleted.
    pub fn verify(&self, node: &TestNode) -> usize {
        let (mut client, mut missing) = (connect(node), self.missing.load(Relaxed));
        let is_value = |reply: &Frame, name: &str, bytes| matches!(reply, Frame::Bulk(found) if **found == *self.value(name, bytes));
        for (key, expected) in self.keys.lock().iter() {
            match *expected {
                Expected::Absent => assert_eq!(client.text(&format!("EXISTS {key}")), "0", "{key}"),
                Expected::String { bytes } => match client.command(&["GET", key]) {
                    Frame::Null => missing += 1,
                    reply => assert!(is_value(&reply, key, bytes), "{key} is {:.100}", text(&reply)),
                },
                Expected::Hash { fields } => {
                    assert_eq!(client.text(&format!("HLEN {key}")), fields.to_string(), "{key}");
                    for names in (0..fields).step_by(FIELDS_PER_COMMAND).map(field_names) {
                        let reply = client.run(&format!("HMGET {key} {}", names.join(" ")));
                        let Frame::Array(values) = &reply else { panic!("{key}: {}", text(&reply)) };
                        for (index, name) in names.iter().enumerate() {
                            assert!(is_value(&values[index], name, FIELD_BYTES), "{key} has a wrong {name}");
                        }
                    }
                }
            }
        }
        missing
    }
}
