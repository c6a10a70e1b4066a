//! A caching client gets an invalidation before any reply that follows the write.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text, wait_until, wire};

pub const ROUNDS: u64 = 60;
pub const MODES: [&str; 2] = ["CLIENT TRACKING ON", "CLIENT TRACKING ON BCAST PREFIX {k}"];

/// Caches the key `{k}`, and applies messages only as they arrive before a reply.
pub struct Reader {
    pub client: Client,
    pub cached: Option<u64>,
}

impl Reader {
    pub fn new(node: &TestNode, mode: &str) -> Self {
        let mut client = node.client();
        client.run("HELLO 3");
        assert_eq!(client.text(mode), "OK");
        Self { client, cached: None }
    }

    pub fn reply(&mut self) -> String {
        loop {
            match self.client.reply() {
                Frame::Push(_) => self.cached = None,
                reply => return text(&reply),
            }
        }
    }

    pub fn ask(&mut self, command: &[&str]) -> String {
        self.client.send(wire(command));
        self.reply()
    }

    pub fn get(&mut self) -> u64 {
        let value = self.cached.unwrap_or_else(|| self.ask(&["GET", "{k}"]).parse().unwrap());
        *self.cached.insert(value)
    }
}

/// Many keys delay the invalidation of the last one.
pub fn write(value: u64) -> Vec<u8> {
    let pairs = (0..100).flat_map(|at| [format!("{{k}}{at}"), "1".to_owned()]);
    wire(&Vec::from_iter(
        ["MSET".to_owned()].into_iter().chain(pairs).chain(["{k}".to_owned(), value.to_string()]),
    ))
}

pub fn assert_in_order(reading: &TestNode, writing: &TestNode) {
    let mut writer = writing.client();
    for mode in MODES {
        assert_eq!(writer.text("SET {k} 0"), "OK");
        let mut reader = Reader::new(reading, mode);
        for round in 1..=ROUNDS {
            assert_eq!(reader.get(), round - 1, "{mode}");
            if round % 4 == 0 {
                reader.client.send(wire(&["BLPOP", "jobs{k}", "0"]));
                wait_until("the reader is blocked", || {
                    reading.query("INFO clients").contains("blocked_clients:1")
                });
                writer.send([write(round), wire(&["LPUSH", "jobs{k}", "job"])].concat());
                assert_eq!([writer.reply(), writer.reply()].map(|reply| text(&reply)), ["OK", "1"]);
                assert!(reader.reply().contains(r#""job""#));
            } else {
                writer.send(write(round));
                assert_eq!(text(&writer.reply()), "OK");
                assert_eq!(reader.ask(&["PING"]), "PONG");
            }
        }
    }
}

/// An invalidation that overtook the read of its key, and was not repeated, would leave that value cached.
pub fn assert_never_stale(reading: &TestNode, writing: &TestNode) {
    for mode in MODES {
        assert_eq!(writing.query("SET {k} 0"), "OK");
        let (mut reader, acknowledged) = (Reader::new(reading, mode), AtomicU64::new(0));
        assert_eq!(reader.get(), 0);
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                let mut client = writing.client();
                (0..5 * ROUNDS)
                    .for_each(|_| acknowledged.store(client.text("INCR {k}").parse().unwrap(), SeqCst));
            });
            let mut is_last = false;
            while !is_last {
                is_last = writer.is_finished();
                let least = acknowledged.load(SeqCst);
                reader.ask(&["PING"]);
                assert!(reader.get() >= least, "{mode}");
            }
        });
    }
}
