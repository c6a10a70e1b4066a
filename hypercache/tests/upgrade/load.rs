//! Writes through every node of a cluster, and records which writes were acknowledged.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::thread;
use std::time::Duration;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, StopOnDrop, TestNode, text, wait_until, wire};
use parking_lot::Mutex;

const PIPELINE_DEPTH: usize = 8;
/// Limits the load to a rate that a debug build sustains on a busy machine.
const PAUSE: Duration = Duration::from_millis(20);

/// The last versions of a key. 0 means none.
#[derive(Clone, Copy, Default)]
struct Versions {
    acknowledged: u64,
    sent: u64,
}

/// Half of the writes create a key, and half overwrite one. A value names its key and its version.
#[derive(Default)]
pub struct Load {
    keys: Mutex<BTreeMap<String, Versions>>,
    acknowledged: AtomicUsize,
}

impl Load {
    /// Runs one writer per node until `meanwhile` returns.
    pub fn run(&self, cluster: &mut Cluster, meanwhile: impl FnOnce(&mut Cluster)) {
        let stop = &AtomicBool::new(false);
        thread::scope(|scope| {
            let _stop = StopOnDrop(stop);
            for writer in 0..cluster.size() {
                let address = cluster.addresses(writer).0;
                scope.spawn(move || self.write(writer, address, stop));
            }
            meanwhile(cluster);
        });
    }

    fn write(&self, writer: usize, address: SocketAddr, stop: &AtomicBool) {
        let mut new_keys = (0..).map(|number| format!("key:{writer}:{number}"));
        // A key is overwritten only after an acknowledged write: one with an unknown outcome could be applied later.
        let (mut reusable, mut connection) = (VecDeque::new(), None);
        while !stop.load(Relaxed) {
            thread::sleep(PAUSE);
            let Some(mut client) = connection.take().or_else(|| Client::try_connect(address).ok()) else {
                continue;
            };
            let reused = reusable.drain(..reusable.len().min(PIPELINE_DEPTH / 2));
            let batch: Vec<_> = reused.chain(&mut new_keys).take(PIPELINE_DEPTH).collect();
            connection = self.send(&mut client, batch, &mut reusable).map(|()| client);
        }
    }

    /// Writes the next version of each key. Returns `None` if the connection ends.
    fn send(&self, client: &mut Client, batch: Vec<String>, written: &mut VecDeque<String>) -> Option<()> {
        let set = |key: &String| {
            let mut keys = self.keys.lock();
            let versions = keys.entry(key.clone()).or_default();
            versions.sent += 1;
            wire(&["SET", key, &format!("{key}={}", versions.sent)])
        };
        client.try_send(&batch.iter().flat_map(set).collect::<Vec<_>>());
        for key in batch {
            if text(&client.read_reply().ok()?) == "OK" {
                self.keys.lock().entry(key.clone()).and_modify(|it| it.acknowledged = it.sent);
                self.acknowledged.fetch_add(1, Relaxed);
                written.push_back(key);
            }
        }
        Some(())
    }

    pub fn wait_for_writes(&self, count: usize) {
        let wanted = self.acknowledged.load(Relaxed) + count;
        wait_until("enough writes are acknowledged", || self.acknowledged.load(Relaxed) >= wanted);
    }

    /// No key is older than its last acknowledged write. The writers may be running. Returns the number of keys.
    pub fn verify(&self, node: &TestNode) -> usize {
        let (keys, mut client) = (Vec::from_iter(self.keys.lock().clone()), node.client());
        for batch in keys.chunks(1000) {
            client.send(batch.iter().flat_map(|(key, _)| wire(&["GET", key])).collect::<Vec<_>>());
            for (key, before) in batch {
                let reply = match client.reply() {
                    // A busy machine can cause a failover at any time.
                    Frame::Error(_) => node.client().command_when_served(&["GET", key]),
                    reply => reply,
                };
                let value = if reply == Frame::Null { format!("{key}=0") } else { text(&reply) };
                let mut allowed = before.acknowledged..=self.keys.lock()[key].sent;
                let is_right = allowed.any(|version| value == format!("{key}={version}"));
                assert!(is_right, "{key} is {value}, but version {} was acknowledged", before.acknowledged);
            }
        }
        keys.len()
    }
}
