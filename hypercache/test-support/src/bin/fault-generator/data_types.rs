//! The keys of every data type. In the commands, `KEY` stands for the key and `ID` for the number of a write.
//!
//! An architecture test requires a lane or a sample that is named after each reply of `TYPE`.

use std::collections::BTreeMap;

use hypercache_test_support::edge_values::FORMS;

use crate::compact_samples::COMPACT_SAMPLES;
use crate::ledger::Lane;
use crate::random::Random;

/// In a lane that mixes forms, this many writes in a row have the same one.
const WRITES_PER_FORM: u64 = 4;

/// A key that is written throughout a run, and whose value shows which writes it has received.
pub struct LaneType {
    pub name: &'static str,
    pub write: &'static str,
    pub read: &'static str,
    /// Turns the leaves of the read's reply into write numbers, with one item for each time that a write ran.
    pub decode: fn(&[String]) -> Vec<u64>,
    pub is_ordered: bool,
    /// Whether `#ID` is a whole element, so that an integer, a UUID or another form of ID can replace it.
    has_elements: bool,
    /// Whether Redis without modules has the type.
    pub is_core: bool,
}

const fn ordered(name: &'static str, write: &'static str, read: &'static str) -> LaneType {
    LaneType { name, write, read, decode: marked, is_ordered: true, has_elements: true, is_core: true }
}

const fn counted(name: &'static str, write: &'static str, read: &'static str) -> LaneType {
    LaneType { decode: with_counts, is_ordered: false, ..ordered(name, write, read) }
}

pub const LIST: LaneType = ordered("list", "RPUSH KEY #ID", "LRANGE KEY 0 -1");

pub const LANE_TYPES: &[LaneType] = &[
    LIST,
    LaneType { has_elements: false, ..ordered("string", "APPEND KEY #ID", "GET KEY") },
    counted("hash", "HINCRBY KEY #ID 1", "HGETALL KEY"),
    counted("zset", "ZINCRBY KEY 1 #ID", "ZRANGE KEY 0 -1 WITHSCORES"),
    LaneType { is_ordered: false, ..ordered("set", "SADD KEY #ID", "SMEMBERS KEY") },
    ordered("stream", "XADD KEY * write #ID", "XRANGE KEY - +"),
    LaneType {
        has_elements: false,
        ..ordered("transaction", "MULTI; APPEND KEY #; APPEND KEY ID; EXEC", "GET KEY")
    },
    ordered("script", "EVAL return(redis.call('rpush','KEY','#ID')) 1 KEY", "LRANGE KEY 0 -1"),
    LaneType {
        is_ordered: false,
        has_elements: false,
        is_core: false,
        ..ordered("json", r##"JSON.MERGE KEY $ {"#ID":1}"##, "JSON.GET KEY")
    },
];

impl Lane {
    pub fn next_command(&self, seed: u64) -> String {
        let id = self.writes.len() as u64;
        self.kind
            .write
            .replace("#ID", &self.element(seed, id))
            .replace("ID", &id.to_string())
            .replace("KEY", &self.key)
    }

    /// The write numbers in the leaves of the read's reply. An element that differs in any byte counts as lost.
    pub fn decode(&self, seed: u64, leaves: Vec<String>) -> Vec<u64> {
        let ids: BTreeMap<_, _> =
            (0..self.writes.len() as u64).map(|id| (self.element(seed, id), id)).collect();
        let mark = |leaf: String| ids.get(&leaf).map_or(leaf, |id| format!("#{id}"));
        (self.kind.decode)(&leaves.into_iter().map(mark).collect::<Vec<_>>())
    }

    /// A third of the lanes keep the mark, a third have one form, and a third start with integers and mix all forms.
    /// The choice has its own generator, so it does not affect what a seed draws for the scenario.
    fn element(&self, seed: u64, id: u64) -> String {
        let mut random =
            Random(self.key.bytes().fold(seed, |state, byte| Random(state ^ u64::from(byte)).number()));
        match (self.kind.has_elements, random.below(3)) {
            (false, _) | (_, 0) => format!("#{id}"),
            (_, 1) => random.pick(FORMS).1(id),
            _ => FORMS[(id / WRITES_PER_FORM) as usize % FORMS.len()].1(id),
        }
    }
}

/// The number after each `#`. A mark without a number becomes `u64::MAX`, which no write has.
fn marked(leaves: &[String]) -> Vec<u64> {
    let digits = |rest: &str| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok();
    leaves
        .iter()
        .flat_map(|leaf| leaf.split('#').skip(1))
        .map(|rest| digits(rest).unwrap_or(u64::MAX))
        .collect()
}

fn with_counts(leaves: &[String]) -> Vec<u64> {
    leaves.chunks(2).flat_map(|pair| marked(&pair[..1]).repeat(if pair[1] == "1" { 1 } else { 2 })).collect()
}

/// A key that is written once, and must give the same reply at the end.
pub struct Sample {
    pub key: &'static str,
    pub write: &'static str,
    pub read: &'static str,
    pub is_core: bool,
}

const fn core(key: &'static str, write: &'static str, read: &'static str) -> Sample {
    Sample { key, write, read, is_core: true }
}

const fn module(key: &'static str, write: &'static str, read: &'static str) -> Sample {
    Sample { key, write, read, is_core: false }
}

pub fn samples() -> impl Iterator<Item = &'static Sample> {
    SAMPLES.iter().chain(&*COMPACT_SAMPLES)
}

const SAMPLES: &[Sample] = &[
    core("ttl", "SET KEY value PXAT 9000000000000", "PEXPIRETIME KEY"),
    core("bitmap", "SETBIT KEY 7 1; SETBIT KEY 9000 1", "BITCOUNT KEY"),
    core("hyperloglog", "PFADD KEY a b c d", "PFCOUNT KEY"),
    core("geo", "GEOADD KEY 13.36 38.11 a 15.08 37.50 b", "GEOHASH KEY a b"),
    core(
        "group",
        "XADD KEY 1-1 a b; XGROUP CREATE KEY g 0; XREADGROUP GROUP g c STREAMS KEY >",
        "XPENDING KEY g",
    ),
    module(
        "field-ttl",
        "HSET KEY a 1 b 2; HPEXPIREAT KEY 9000000000000 FIELDS 1 a",
        "HPEXPIRETIME KEY FIELDS 2 a b",
    ),
    module("MBbloom--", "BF.MADD KEY a b c", "BF.MEXISTS KEY a b c d"),
    module("MBbloomCF", "CF.ADD KEY a; CF.ADD KEY a", "CF.COUNT KEY a"),
    module("ReJSON-RL", "JSON.SET KEY $ [1,2]", "JSON.GET KEY"),
    module("CMSk-TYPE", "CMS.INITBYDIM KEY 50 3; CMS.INCRBY KEY a 3 b 5", "CMS.QUERY KEY a b"),
    module("TopK-TYPE", "TOPK.RESERVE KEY 2; TOPK.INCRBY KEY a 3 b 5", "TOPK.LIST KEY WITHCOUNT"),
    module("TDIS-TYPE", "TDIGEST.CREATE KEY; TDIGEST.ADD KEY 1 2 3 4", "TDIGEST.QUANTILE KEY 0 0.5 1"),
];

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::ledger::{Outcome, Span, Write};

    #[test]
    fn elements_of_every_form_decode_to_their_writes() {
        let write =
            Write { span: Span { start: Duration::ZERO, end: Duration::ZERO }, outcome: Outcome::Unknown };
        let lane = Lane { store: "default", key: "list:0".into(), kind: &LIST, writes: vec![write; 500] };
        for seed in 0..100 {
            let elements = (0..500).map(|id| lane.element(seed, id)).collect();
            assert_eq!(lane.decode(seed, elements), Vec::from_iter(0..500), "seed {seed}");
        }
    }
}
