//! `STORE ALTER … SHARDED` and `REPLICAS` on a cluster with data.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::JoinHandle;
use std::time::Duration;

use hypercache::resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text, wait_for, wait_until, wire};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::Value;

use crate::support::databases::{expect, setting};

/// A deadline in 2096.
pub const LATER: u64 = 4_000_000_000_000;

pub fn client(node: &TestNode, store: &str) -> Client {
    let mut client = node.client();
    expect(&mut client, &[(&format!("SELECT {store}"), "OK")]);
    client
}

pub fn pipeline(client: &mut Client, commands: &[String]) -> Vec<Frame> {
    let wires: Vec<_> = commands.iter().map(|line| wire(&line.split(' ').collect::<Vec<_>>())).collect();
    client.send(wires.concat());
    let replies: Vec<Frame> = commands.iter().map(|_| client.reply()).collect();
    let error = replies.iter().zip(commands).find(|(reply, _)| matches!(reply, Frame::Error(_)));
    assert!(error.is_none(), "{error:?}");
    replies
}

/// Writes keys of every type, half of them with a TTL. At 1 KB per second they take more than a minute to copy.
pub fn fill(node: &TestNode, store: &str) {
    let commands = (0..60).flat_map(|at| {
        [
            format!("SET string:{at} {store}{}", format!("{at:x}-").repeat(10)),
            format!(
                "SET large:{at} {}",
                (0..1500).map(|it| (it * (at + 7919)).to_string()).collect::<String>()
            ),
            format!("RPUSH list:{at} a b {at}"),
            format!("HSET hash:{at} a 1 b {at}"),
            format!("HPEXPIREAT hash:{at} {} FIELDS 1 a", LATER + at),
            format!("SADD set:{at} 1 2 {at}"),
            format!("ZADD zset:{at} 1 a {at} b"),
            format!("XADD stream:{at} 1-{at} a b"),
            format!("XGROUP CREATE stream:{at} readers 0"),
            format!("BF.ADD bloom:{at} {at}"),
            format!("PEXPIREAT {}:{at} {}", ["string", "list", "zset"][at as usize % 3], LATER + at),
        ]
    });
    pipeline(&mut client(node, store), &commands.collect::<Vec<_>>());
}

/// The serialized value and the deadline of each key that matches.
pub fn contents(node: &TestNode, store: &str, pattern: &str) -> BTreeMap<String, (Frame, String)> {
    let mut client = client(node, store);
    let Frame::Array(keys) = client.command(&["KEYS", pattern]) else { panic!("KEYS failed") };
    let keys: Vec<String> = keys.iter().map(text).collect();
    let mut all = |command: &str| {
        pipeline(&mut client, &keys.iter().map(|key| format!("{command} {key}")).collect::<Vec<_>>())
    };
    let (values, deadlines) = (all("DUMP"), all("PEXPIRETIME"));
    keys.iter().cloned().zip(values.into_iter().zip(deadlines.iter().map(text))).collect()
}

/// The value and the deadline of each of the writer's keys.
pub type Written = BTreeMap<String, (String, String)>;

/// A client that sets, deletes and reads the keys `w:*` of database 0, and checks each read.
pub struct Writer {
    pub stop: Arc<AtomicBool>,
    pub thread: JoinHandle<(Written, Vec<String>)>,
}

impl Writer {
    pub fn start(address: SocketAddr, mut written: Written, seed: u64) -> Self {
        println!("seed {seed}");
        let stop = Arc::<AtomicBool>::default();
        let stopped = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            let (mut random, mut client, mut errors) =
                (StdRng::seed_from_u64(seed), Client::connect(address), Vec::new());
            // A failover may leave a command without a result. All of these can be repeated.
            let mut run = |line: String| {
                wait_for("the command has a result", || {
                    client.try_send(&wire(&line.split(' ').collect::<Vec<_>>()));
                    match client.try_reply() {
                        None => client = Client::connect(address),
                        Some(error @ Frame::Error(_)) => errors.push(text(&error)),
                        Some(reply) => return Some(text(&reply)),
                    }
                    None
                })
            };
            while !stopped.load(Relaxed) {
                let (key, value) = (format!("w:{}", random.random_range(0..100)), random.random::<u32>());
                let known = written.get(&key).map_or("(nil)", |(value, _)| value);
                assert_eq!(run(format!("GET {key}")), known, "{key}");
                let deadline = LATER + u64::from(value);
                let (command, deadline) = match value % 4 {
                    0 => (format!("DEL {key}"), None),
                    1 => (format!("SET {key} {value}"), Some("-1".to_owned())),
                    _ => (format!("SET {key} {value} PXAT {deadline}"), Some(deadline.to_string())),
                };
                run(command);
                written.remove(&key);
                written.extend(deadline.map(|deadline| (key, (value.to_string(), deadline))));
                std::thread::sleep(Duration::from_millis(2));
            }
            (written, errors)
        });
        Self { stop, thread }
    }

    /// What was acknowledged, and the error replies.
    pub fn finish(self) -> (Written, Vec<String>) {
        self.stop.store(true, Relaxed);
        self.thread.join().unwrap()
    }
}

pub fn written_keys(node: &TestNode) -> Written {
    let mut client = node.client();
    let keys = contents(node, "0", "w:*").into_iter();
    keys.map(|(key, (_, deadline))| (key.clone(), (client.text(&format!("GET {key}")), deadline))).collect()
}

pub fn alter(node: &TestNode, options: &str) {
    expect(&mut node.client(), &[(&format!("STORE ALTER {options}"), "OK")]);
}

/// Waits until the only migration has copied some keys, but not all.
pub fn wait_until_halfway(node: &TestNode) -> Value {
    wait_for("some keys are copied", || {
        let migration = node.status()["migrations"][0].take();
        let [copied, keys] = ["copied_keys", "keys"].map(|field| migration[field].as_u64().unwrap());
        (copied > 0 && copied < keys).then_some(migration)
    })
}

pub fn wait_until_placed(node: &TestNode, store: &str, placement: [&str; 2]) {
    let mut last = String::new();
    wait_until("the migration has finished", || {
        let status = node.status();
        let is_target = |it: &&Value| it["replication_factor"].as_u64() == placement[1].parse().ok();
        let target = status["partitions"].as_array().unwrap().iter().find(is_target);
        let progress = format!("{} {:?}", status["migrations"], target.map(Value::to_string));
        if progress != last {
            println!("{progress}");
            last = progress;
        }
        let is_placed = ["sharded", "replication-factor"].map(|name| setting(node, store, name)) == placement;
        is_placed && status["migrations"][0].is_null()
    });
}
