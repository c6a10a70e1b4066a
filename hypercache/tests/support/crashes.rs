//! A standalone node ends again and again while clients write, and each start has the data that its mode guarantees.

use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;
use std::time::Duration;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, StopOnDrop, TestNode, text, wait_until, wire};

pub const WRITERS: usize = 4;

/// Small, so that WAL segments and snapshots are created and deleted all the time.
pub const LIMITS: &str =
    "segment_size: 128KB, rewrite_min_size: 512KB, snapshot_interval: 1s, fsync_interval: 100ms";

/// How a process ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    Kill,
    /// A kill after the node has taken a snapshot by itself.
    KillAfterSnapshot,
    /// A kill during or just after the work that this command starts.
    KillDuring(&'static str),
    /// A kill after the node was frozen for a while.
    KillAfterPause,
    Stop,
}

/// Each writer appends the numbers from 1 to its own list, in transactions that also set a key and increment a field.
#[derive(Default)]
pub struct Lists {
    pub acknowledged: [AtomicU64; WRITERS],
    pub refusals: AtomicU64,
}

impl Lists {
    /// Runs the writers until `meanwhile` returns.
    pub fn write(&self, cluster: &mut Cluster, meanwhile: impl FnOnce(&mut Cluster)) {
        let (address, stop) = (cluster[0].resp, &AtomicBool::new(false));
        thread::scope(|scope| {
            let _stop = StopOnDrop(stop);
            for writer in 0..WRITERS {
                scope.spawn(move || {
                    while !stop.load(Relaxed) {
                        self.append_until_error(address, writer, stop);
                        thread::sleep(Duration::from_millis(10));
                    }
                });
            }
            meanwhile(cluster);
        });
    }

    pub fn append_until_error(&self, address: SocketAddr, writer: usize, stop: &AtomicBool) -> Option<()> {
        let (mut client, list) = (Client::try_connect(address).ok()?, format!("list{writer}"));
        let last: u64 = client.try_text(&format!("LLEN {list}"))?.parse().ok()?;
        let acknowledged = self.acknowledged[writer].load(Relaxed);
        assert!(last >= acknowledged, "{list} has shrunk from {acknowledged} to {last} in a running node");
        for number in (last + 1..).take_while(|_| !stop.load(Relaxed)) {
            let (value, ttl) = (number.to_string(), (1 << (number % 16)).to_string());
            let transaction = [
                wire(&["MULTI"]),
                wire(&["RPUSH", &list, &value]),
                wire(&["SET", &format!("last{writer}"), &value]),
                wire(&["HINCRBY", "counts", &list, "1"]),
                // Unchecked keys, which make the files grow, and expire in the WAL and in snapshots.
                wire(&["SET", &format!("brief{writer}:{number}"), &"v".repeat(500), "PX", &ttl]),
                wire(&["EXEC"]),
            ];
            client.try_send(&transaction.concat());
            for _ in &transaction {
                if let Frame::Error(error) = client.read_reply().ok()? {
                    self.refusals.fetch_add(error.starts_with(b"MISCONF").into(), Relaxed);
                    return None;
                }
            }
            self.acknowledged[writer].store(number, Relaxed);
        }
        Some(())
    }

    pub fn wait_for_writes(&self, count: u64) {
        let total = || self.acknowledged.iter().map(|last| last.load(Relaxed)).sum::<u64>();
        let wanted = total() + count;
        wait_until("enough writes are acknowledged", || total() >= wanted);
    }

    /// No list has a gap, and no transaction is partial. With `is_durable`, no acknowledged write is missing.
    pub fn verify(&self, node: &TestNode, is_durable: bool, after: &str) {
        node.wait_until_ready();
        for (writer, acknowledged) in self.acknowledged.iter().enumerate() {
            let Frame::Array(list) = node.client().run(&format!("LRANGE list{writer} 0 -1")) else {
                panic!("after {after}, list{writer} cannot be read")
            };
            let last = list.len() as u64;
            let wrong = list.iter().zip(1..).find(|(found, number)| text(found) != number.to_string());
            assert_eq!(wrong, None, "after {after}, list{writer} has a gap");
            let expected = acknowledged.swap(last, Relaxed);
            assert!(last >= expected || !is_durable, "after {after}, list{writer} has {last} of {expected}");
            for read in [format!("GET last{writer}"), format!("HGET counts list{writer}")] {
                let found = node.query(&read).parse().unwrap_or(0);
                assert_eq!(found, last, "after {after}, {read} shows a partial transaction");
            }
        }
    }
}

pub fn standalone(mode: &str, fsync: &str) -> Cluster {
    let yaml = format!("persistence: {{mode: {mode}, fsync: {fsync}, {LIMITS}}}");
    Cluster::builder().standalone().yaml(&yaml).flags(&["--io-threads", "2"]).build()
}

/// Ends a node under load in each of these ways, and checks its data after each start.
pub fn survives(mode: &str, fsync: &str, ends: &[End]) {
    let (mut cluster, lists) = (standalone(mode, fsync), Lists::default());
    cluster.start(0);
    cluster[0].wait_until_ready();
    for end in ends {
        lists.write(&mut cluster, |cluster| {
            lists.wait_for_writes(300);
            let node = &mut cluster[0];
            match end {
                End::Kill => {}
                End::KillAfterSnapshot => wait_until("the node has taken a snapshot", || {
                    let info = node.query("INFO persistence");
                    !info.contains("rdb_saves:0") || !info.contains("aof_rewrites:0")
                }),
                End::KillDuring(command) => {
                    wait_until("the work is accepted", || node.query(command).starts_with("Background"));
                    // The node looks for such work ten times per second.
                    thread::sleep(Duration::from_millis(rand::random_range(0..200)));
                }
                End::KillAfterPause => {
                    node.freeze();
                    // Longer than the snapshot interval.
                    thread::sleep(Duration::from_millis(1200));
                    node.resume();
                    lists.wait_for_writes(100);
                }
                End::Stop => return drop(node.stop()),
            }
            node.kill();
        });
        cluster.start(0);
        let after = format!("{end:?} with {mode} and fsync {fsync}");
        lists.verify(&cluster[0], mode != "snapshot_only" || *end == End::Stop, &after);
    }
}
