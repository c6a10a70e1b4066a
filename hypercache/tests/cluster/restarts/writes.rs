//! Numbered writes through every node, and a search for them in a node's files.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::Duration;

use hypercache_test_support::{Client, text, wait_until, wire};

const PIPELINE_DEPTH: usize = 8;

/// Version 0 stands for no value.
#[derive(Default)]
pub struct Key {
    pub slot: usize,
    pub sent: u64,
    pub acknowledged: u64,
}

pub type Keys = BTreeMap<String, Key>;

/// A value names its key and its version, so it can be found in a file.
pub fn value(key: &str, version: u64) -> String {
    format!("<{key}={version}>")
}

/// Counts the acknowledged writes of all writers.
#[derive(Default)]
pub struct Writes(AtomicUsize);

impl Writes {
    pub fn wait_for(&self, more: usize) {
        let target = self.0.load(Relaxed) + more;
        wait_until("the writes are acknowledged", || self.0.load(Relaxed) >= target);
    }

    /// Writes until the node is gone. Half of the writes create a key, and half overwrite one.
    pub fn write(&self, address: SocketAddr) -> Keys {
        let (mut keys, mut reusable) = (Keys::new(), VecDeque::new());
        while let Ok(mut client) = Client::try_connect(address) {
            while self.write_batch(&mut client, address, &mut keys, &mut reusable).is_some() {
                thread::sleep(Duration::from_millis(10));
            }
        }
        keys
    }

    /// A key is overwritten only after an acknowledged write, because a write with an unknown outcome could run later.
    fn write_batch(
        &self,
        client: &mut Client,
        address: SocketAddr,
        keys: &mut Keys,
        reusable: &mut VecDeque<String>,
    ) -> Option<()> {
        let mut batch: Vec<_> = reusable.drain(..reusable.len().min(PIPELINE_DEPTH / 2)).collect();
        while batch.len() < PIPELINE_DEPTH {
            let name = format!("key:{}:{}", address.port(), keys.len());
            let slot = client.try_text(&format!("CLUSTER KEYSLOT {name}"))?.parse().ok()?;
            keys.insert(name.clone(), Key { slot, ..Key::default() });
            batch.push(name);
        }
        let commands = batch.iter().flat_map(|name| {
            let key = keys.get_mut(name).unwrap();
            key.sent += 1;
            wire(&["SET", name, &value(name, key.sent)])
        });
        client.try_send(&commands.collect::<Vec<_>>());
        for name in batch {
            if text(&client.try_reply()?) == "OK" {
                keys.entry(name.clone()).and_modify(|key| key.acknowledged = key.sent);
                reusable.push_back(name);
                self.0.fetch_add(1, Relaxed);
            }
        }
        Some(())
    }
}

/// Raises `newest` to the versions in a directory. The files are searched as bytes, independently of the server.
pub fn find_versions(directory: &Path, newest: &mut BTreeMap<String, u64>) {
    for path in fs::read_dir(directory).into_iter().flatten().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            find_versions(&path, newest);
            continue;
        }
        let bytes = fs::read(path).unwrap();
        for rest in String::from_utf8_lossy(&bytes).split("<key:").skip(1) {
            let pair = rest.split_once('>').and_then(|(value, _)| value.split_once('='));
            if let Some((name, Ok(version))) = pair.map(|(name, version)| (name, version.parse())) {
                let known = newest.entry(format!("key:{name}")).or_default();
                *known = (*known).max(version);
            }
        }
    }
}
