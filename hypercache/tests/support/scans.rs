//! A scan that completes returns every element, whatever happens between its pages.

use std::collections::BTreeSet;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, TestNode, text};

pub const COMMANDS: [&str; 4] = ["SCAN", "HSCAN hash", "SSCAN set", "ZSCAN zset"];
pub const ELEMENTS: usize = 600;

pub struct Scan {
    pub command: &'static str,
    /// None once the scan is complete.
    pub cursor: Option<u64>,
    pub seen: BTreeSet<String>,
}

impl Scan {
    pub fn new(command: &'static str) -> Self {
        Self { command, cursor: Some(0), seen: BTreeSet::new() }
    }

    /// Writes the elements, and reads half of them with each command.
    pub fn begin_all(client: &mut Client, elements: usize) -> [Self; 4] {
        fill(client, elements);
        COMMANDS.map(|command| {
            let mut scan = Self::new(command);
            scan.advance_to(client, elements / 2);
            scan
        })
    }

    /// Reads the remaining pages.
    pub fn assert_complete(self, client: &mut Client, elements: usize) {
        let command = self.command;
        assert_eq!(self.finish(client).len(), elements, "{command}");
    }

    /// Reads pages until the scan has seen this many elements, or is complete.
    pub fn advance_to(&mut self, client: &mut Client, elements: usize) {
        while let Some(cursor) = self.cursor.filter(|_| self.seen.len() < elements) {
            let line = format!("{} {cursor} COUNT 7", self.command);
            let reply = client.command_when_served(&Vec::from_iter(line.split(' ')));
            let Frame::Array(parts) = &reply else { panic!("{line}: {}", text(&reply)) };
            let Frame::Array(page) = &parts[1] else { panic!("{line}: {}", text(&reply)) };
            self.seen.extend(page.iter().map(text).filter(|it| it.starts_with("e:")));
            let next: u64 = text(&parts[0]).parse().unwrap();
            assert!(next < 1 << 53, "JavaScript cannot hold {next}");
            self.cursor = Some(next).filter(|next| *next != 0);
        }
    }

    pub fn finish(mut self, client: &mut Client) -> BTreeSet<String> {
        self.advance_to(client, usize::MAX);
        self.seen
    }
}

pub fn fill(client: &mut Client, elements: usize) {
    let (long, pairs) =
        ("v".repeat(70), |pair: &dyn Fn(usize) -> String| (0..elements).map(pair).collect::<String>());
    client.text_when_served(&format!("MSET{}", pairs(&|at| format!(" e:{at} 1"))));
    client.text_when_served(&format!("HSET hash{}", pairs(&|at| format!(" e:{at} {long}"))));
    client.text_when_served(&format!("SADD set{}", pairs(&|at| format!(" e:{at}"))));
    client.text_when_served(&format!("ZADD zset{}", pairs(&|at| format!(" {at} e:{at}"))));
}

/// Runs the four scans through the node `asked`, and calls each of `events` in their course.
pub fn assert_complete(cluster: &mut Cluster, asked: usize, events: &[&dyn Fn(&mut Cluster)]) {
    fill(&mut cluster[asked].client(), ELEMENTS);
    let mut scans = COMMANDS.map(Scan::new);
    for (number, event) in (1..).zip(events) {
        let client = &mut cluster[asked].client();
        scans.iter_mut().for_each(|scan| scan.advance_to(client, number * ELEMENTS / (events.len() + 1)));
        event(cluster);
    }
    scans.into_iter().for_each(|scan| scan.assert_complete(&mut cluster[asked].client(), ELEMENTS));
}

pub fn compressed_node() -> TestNode {
    let node = TestNode::configured("security: {enable_debug_command: local}");
    assert_eq!(node.query("DEBUG COMPRESSION FORCE"), "OK");
    fill(&mut node.client(), 100);
    assert!(node.query("DEBUG OBJECT hash").contains("compressed:1"));
    node
}
