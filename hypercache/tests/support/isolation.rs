//! Stores with random budgets and policies, beside stores that overfill the node.

use std::collections::BTreeMap;

use hypercache_test_support::{Client, TestNode, text, wait_until};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::support::protected_prefixes::{MB, VALUE_BYTES, run, value};

pub const NODE: &str = "cache: {max_memory: 8MB}";
const CAPACITY: u64 = 8 * MB;
const POLICIES: [&str; 7] =
    ["none", "lru", "lfu", "random", "volatile-lru", "volatile-ttl", "lru NOEVICTPREFIXES kept:"];
/// The stores that stay within their budgets.
const MODEST: [&str; 2] = ["modest-1", "modest-2"];
/// The first has a budget, and the others have none.
const GREEDY: [&str; 4] = ["greedy", "shared-1", "shared-2", "shared-3"];

pub struct Teams {
    random: SmallRng,
    /// The commands that created the stores, for a failure's message.
    setup: String,
    /// Each modest store's keys, and the bytes that it may still write.
    modest: BTreeMap<&'static str, (Vec<String>, u64)>,
    values: Vec<String>,
    next_key: u32,
}

impl Teams {
    pub fn create(client: &mut Client, seed: u64) -> Self {
        let (mut random, mut commands, mut modest) =
            (SmallRng::seed_from_u64(seed), Vec::new(), BTreeMap::new());
        for (at, name) in MODEST.into_iter().chain(GREEDY).enumerate() {
            let budget = if at <= MODEST.len() { random.random_range(MB..CAPACITY / 3) } else { 0 };
            let (policy, compression) = (POLICIES.choose(&mut random).unwrap(), ["no", "auto"][at % 2]);
            commands.push(format!(
                "STORE CREATE {name} MAXMEMORY {budget} VALUECOMPRESSION {compression} EVICTION {policy}"
            ));
            // The rest is for size classes and hash tables.
            modest.extend(MODEST.contains(&name).then_some((name, (Vec::new(), budget / 2))));
        }
        let setup = commands.join(";");
        run(client, &setup);
        Self { random, setup, modest, values: (0..16).map(value).collect(), next_key: 0 }
    }

    /// The greedy stores write twice the capacity. The modest stores spend half of what they have left meanwhile.
    pub fn write(&mut self, client: &mut Client) {
        let floors: BTreeMap<_, _> = self.modest.iter().map(|(name, (_, left))| (*name, left / 2)).collect();
        let mut written = 0;
        while written < 2 * CAPACITY {
            let name = *[&MODEST[..], &GREEDY].concat().choose(&mut self.random).unwrap();
            run(client, &format!("SELECT {name}"));
            let (prefix, has_ttl) =
                (["kept", "page"].choose(&mut self.random).unwrap(), self.random.random());
            for _ in 0..if MODEST.contains(&name) { 2 } else { 20 } {
                self.next_key += 1;
                let key = format!("{prefix}:{}", self.next_key);
                let value =
                    &self.values[self.next_key as usize % 16][..self.random.random_range(1..VALUE_BYTES)];
                let bytes = value.len() as u64 + 200;
                let modest = self.modest.get_mut(name);
                if modest.as_ref().is_some_and(|(_, left)| *left < floors[name] + bytes) {
                    break;
                }
                let command = ["SET", &key, value, "EX", "100000"];
                let reply = text(&client.command_when_served(&command[..if has_ttl { 5 } else { 3 }]));
                assert!(
                    reply == "OK" || modest.is_none() && reply.starts_with("OOM"),
                    "{name}: {reply}\n{}",
                    self.setup
                );
                match modest {
                    Some((keys, left)) => (_, *left) = (keys.push(key), *left - bytes),
                    None => written += bytes,
                }
            }
        }
    }

    /// No modest store has lost a key, and the node has not paid for that with more than its capacity.
    pub fn assert_unharmed(&self, node: &TestNode) {
        let mut client = node.client();
        for (name, (keys, _)) in &self.modest {
            run(&mut client, &format!("SELECT {name}"));
            let lost = keys.iter().filter(|key| client.text_when_served(&format!("EXISTS {key}")) != "1");
            assert_eq!((keys.is_empty(), lost.count()), (false, 0), "{name}\n{}", self.setup);
        }
        let used = || node.get("/stats").json()["memory"]["data_bytes"].as_u64().unwrap();
        wait_until(&format!("the node is within its capacity\n{}", self.setup), || {
            used() <= CAPACITY + CAPACITY / 16
        });
    }
}
