//! Generates the commands of one connection of a service.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use hyper::Request;
use hypercache_resp::frame::{Frame, FrameLimits, decode};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::services::{Behaviour, Service};
use crate::keys::{KeyPicker, KeySpace};
use crate::operation::Operation;
use crate::request::{BLPOP_TIMEOUT, COUNTER, write_command, write_publish};
use crate::semantic;
use crate::values::{ValueSize, Values};

/// List elements per `RPUSH` of the preload.
const ELEMENTS_PER_PUSH: u64 = 1000;

const FIELDS: [&str; 4] = ["name", "address", "plan", "settings"];

/// Share of the requests for records, or for searched hashes, that are writes.
const RECORD_UPDATES: f64 = 0.2;

/// Keys per `DEL` of a service that cleans up.
const KEYS_PER_DELETE: usize = 100;

/// Commands that are sent together.
#[derive(Debug, Default)]
pub struct Pipeline {
    /// The commands in RESP.
    pub bytes: Vec<u8>,
    /// Each command's operation, and the ID of the key to write if it misses.
    pub requests: Vec<(Operation, Option<u64>)>,
}

impl Pipeline {
    fn push(&mut self, words: &[&[u8]], refill: Option<u64>) {
        write_command(&mut self.bytes, words);
        self.requests.push((Operation::of_command(words[0]), refill));
    }

    /// The HTTP form of a pipeline that is one `GET`, or one `SET` with a TTL. `query` is empty or starts with `?`.
    pub fn over_http(&self, host: &str, query: &str) -> Request<Full<Bytes>> {
        let Ok(Some((Frame::Array(words), _))) = decode(&self.bytes, &FrameLimits::default()) else {
            unreachable!("a pipeline starts with a command")
        };
        let word = |at| if let Some(Frame::Bulk(word)) = words.get(at) { word.clone() } else { Bytes::new() };
        let path = format!("/api/cache/{}{query}", word(1).escape_ascii());
        let request = if self.requests[0].0 == Operation::Set {
            let separator = if query.is_empty() { '?' } else { '&' };
            Request::put(format!("{path}{separator}ttl_seconds={}", word(4).escape_ascii()))
        } else {
            Request::get(path)
        };
        let request = request.header("host", host).header("content-type", "application/octet-stream");
        request
            .body(Full::new(word(2)))
            .expect("the keys of services need no escaping, and the host was checked")
    }
}

#[derive(Debug)]
pub struct Traffic {
    service: Arc<Service>,
    rng: SmallRng,
    picker: KeyPicker,
    values: Values,
    /// The next ID that no other connection of the service uses.
    unused_id: u64,
    /// The first such ID.
    first_new_id: u64,
}

impl Traffic {
    /// The generator of the service's connection number `index`. New keys get IDs from `first_unused_id` up.
    pub fn new(service: Arc<Service>, index: usize, seed: u64, first_unused_id: u64) -> Self {
        let space = KeySpace {
            pattern: "#".parse().expect("the pattern is valid"),
            count: service.keys.max(1),
            choice: service.choice,
            miss_ratio: 0.0,
            shares: None,
        };
        Self {
            rng: SmallRng::seed_from_u64(seed),
            picker: KeyPicker::new(&space, index, service.connections),
            values: Values::new(service.value_size, seed),
            unused_id: first_unused_id + index as u64,
            first_new_id: first_unused_id + index as u64,
            service,
        }
    }

    pub fn rng(&mut self) -> &mut SmallRng {
        &mut self.rng
    }

    pub fn scheduled(&mut self) -> Pipeline {
        let mut pipeline = Pipeline::default();
        while pipeline.requests.len() < self.service.pipeline {
            self.request(&mut pipeline);
        }
        pipeline
    }

    fn request(&mut self, out: &mut Pipeline) {
        let id = self.service.first_id + self.picker.pick(&mut self.rng);
        let (key, prefix) = (self.service.key(id), self.service.prefix.as_bytes());
        match self.service.behaviour {
            Behaviour::Cache { updates, .. } if self.rng.random_bool(updates) => self.write(id, out),
            Behaviour::Cache { unique, .. } => {
                let id = if self.rng.random_bool(unique) { self.new_id() } else { id };
                out.push(&[b"GET", self.service.key(id).as_bytes()], Some(id));
            }
            Behaviour::Counters | Behaviour::Scripts => self.write(id, out),
            Behaviour::Records | Behaviour::Searches if self.rng.random_bool(RECORD_UPDATES) => {
                self.write(id, out)
            }
            Behaviour::Records => out.push(&[b"HGETALL", key.as_bytes()], None),
            Behaviour::Inserts => {
                let id = self.new_id();
                self.write(id, out);
                out.push(&[b"GET", self.service.key(id).as_bytes()], None);
            }
            Behaviour::Sorts(_) => {
                out.push(&[b"SORT_RO", key.as_bytes(), b"LIMIT", b"0", b"20", b"DESC"], None);
            }
            Behaviour::Searches => {
                semantic::write_lookup(&mut out.bytes, Some(id), &mut self.rng);
                out.requests.push((Operation::Knn, None));
            }
            Behaviour::Publishes(began) => {
                write_publish(&mut out.bytes, prefix, began.elapsed(), self.values.pick(&mut self.rng));
                out.requests.push((Operation::Publish, None));
            }
            Behaviour::Produces => out.push(&[b"RPUSH", prefix, self.values.pick(&mut self.rng)], None),
            Behaviour::Consumes => out.push(&[b"BLPOP", prefix, BLPOP_TIMEOUT], None),
            Behaviour::WrongType => out.push(&[b"GET", key.as_bytes()], None),
        }
    }

    /// Commands that delete the keys that this connection has added.
    pub fn deletions(&self) -> Vec<Pipeline> {
        let ids = (self.first_new_id..self.unused_id).step_by(self.service.connections);
        let keys: Vec<_> = ids.map(|id| self.service.key(id)).collect();
        let delete = |keys: &[String]| {
            let words: Vec<_> = [&b"DEL"[..]].into_iter().chain(keys.iter().map(String::as_bytes)).collect();
            let mut pipeline = Pipeline::default();
            pipeline.push(&words, None);
            pipeline
        };
        keys.chunks(KEYS_PER_DELETE).map(delete).collect()
    }

    /// Appends the commands that write the key with this ID.
    pub fn write(&mut self, id: u64, out: &mut Pipeline) {
        let key = self.service.key(id);
        let key = key.as_bytes();
        match self.service.behaviour {
            Behaviour::Cache { .. } | Behaviour::Inserts => {
                let size = self.service.first_value_bytes.filter(|_| id == self.service.first_id);
                let outsized = size.map(|size| Values::new(ValueSize::Fixed(size), id));
                let ttl = self.ttl_seconds();
                let value = outsized.as_ref().unwrap_or(&self.values).pick(&mut self.rng);
                match ttl {
                    Some(ttl) => out.push(&[b"SET", key, value, b"EX", ttl.as_bytes()], None),
                    None => out.push(&[b"SET", key, value], None),
                }
                return;
            }
            Behaviour::Counters => out.push(&[b"INCR", key], None),
            Behaviour::Records => {
                let mut words = vec![b"HSET", key];
                words.extend(
                    FIELDS.iter().flat_map(|field| [field.as_bytes(), self.values.pick(&mut self.rng)]),
                );
                out.push(&words, None);
            }
            Behaviour::Sorts(length) => self.write_list(key, length, out),
            Behaviour::Scripts => out.push(&[b"EVAL", COUNTER, b"1", key], None),
            Behaviour::Searches => {
                semantic::write_answer(&mut out.bytes, key, id, self.values.pick(&mut self.rng));
                out.requests.push((Operation::Answer, None));
            }
            // They have no keys of their own.
            Behaviour::Publishes(_) | Behaviour::Produces | Behaviour::Consumes | Behaviour::WrongType => {
                return;
            }
        }
        if let Some(ttl) = self.ttl_seconds() {
            out.push(&[b"EXPIRE", key, ttl.as_bytes()], None);
        }
    }

    fn write_list(&mut self, key: &[u8], length: u64, out: &mut Pipeline) {
        out.push(&[b"DEL", key], None);
        for _ in 0..length.div_ceil(ELEMENTS_PER_PUSH) {
            let numbers: Vec<_> =
                (0..ELEMENTS_PER_PUSH).map(|_| self.rng.random::<u32>().to_string()).collect();
            let mut words = vec![b"RPUSH", key];
            words.extend(numbers.iter().map(String::as_bytes));
            out.push(&words, None);
        }
    }

    fn ttl_seconds(&mut self) -> Option<String> {
        self.service.ttl.pick(&mut self.rng).map(|ttl| ttl.as_secs().max(1).to_string())
    }

    fn new_id(&mut self) -> u64 {
        let id = self.unused_id;
        self.unused_id += self.service.connections as u64;
        id
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::incident::names::Names;
    use crate::incident::services::{background, random_offender, shop_offender};
    use crate::incident::{ALL, Incident};

    /// The first commands of each of the service's connections.
    fn commands(service: &Service, seed: u64) -> Vec<Vec<String>> {
        let text = |frame| match frame {
            Frame::Bulk(word) => String::from_utf8(word.to_vec()).unwrap(),
            other => panic!("{other:?}"),
        };
        let mut commands = Vec::new();
        for index in 0..service.connections.min(3) {
            let mut traffic = Traffic::new(Arc::new(service.clone()), index, seed + index as u64, 1 << 40);
            for _ in 0..10 {
                let Pipeline { bytes, requests } = traffic.scheduled();
                assert_eq!(requests.len(), service.pipeline);
                let mut rest = bytes.as_slice();
                for _ in requests {
                    let Ok(Some((Frame::Array(words), length))) = decode(rest, &FrameLimits::default())
                    else {
                        panic!("not a command");
                    };
                    commands.push(words.into_iter().map(text).collect());
                    rest = &rest[length..];
                }
                assert!(rest.is_empty());
            }
        }
        commands
    }

    #[test]
    fn services_use_only_their_own_keys_and_repeat_with_the_seed() {
        for seed in 0..2 {
            let names = || Names::new(seed, "test");
            let mut services = background(Some(names()), 200);
            services.extend(
                ALL.iter().filter_map(|(_, incident, _)| Some(random_offender(names(), (*incident)?))),
            );
            for service in services {
                let sent = commands(&service, seed);
                assert_eq!(sent, commands(&service, seed));
                for words in sent {
                    let (prefix, id) = words[1].rsplit_once(':').unwrap();
                    assert_eq!(prefix, service.prefix);
                    assert!(id.parse::<u64>().unwrap() >= service.first_id);
                }
            }
        }
    }

    #[test]
    fn growing_services_never_reuse_a_key_and_differ_in_their_ttl() {
        for (incident, words_per_set) in [(Incident::MissingTtl, 3), (Incident::MemoryGrowth, 5)] {
            let sent = commands(&shop_offender(incident), 1);
            let mut keys = HashSet::new();
            for pair in sent.chunks(2) {
                assert_eq!((pair[0][0].as_str(), pair[0].len()), ("SET", words_per_set));
                assert_eq!(pair[1], ["GET", &pair[0][1]]);
                assert!(keys.insert(&pair[0][1]));
            }
        }
    }

    #[test]
    fn a_cache_has_an_http_form() {
        let service = Service { keys: 1, ttl: "7s".parse().unwrap(), ..Service::named("app", "review") };
        let mut traffic = Traffic::new(Arc::new(service), 0, 1, 0);
        let get = traffic.scheduled().over_http("h:1", "");
        assert_eq!(format!("{} {}", get.method(), get.uri()), "GET /api/cache/review:1000");
        let mut refill = Pipeline::default();
        traffic.write(1000, &mut refill);
        let put = refill.over_http("h:1", "?store=a");
        assert_eq!(
            format!("{} {}", put.method(), put.uri()),
            "PUT /api/cache/review:1000?store=a&ttl_seconds=7"
        );
        assert!(crate::http::body_bytes(&put) >= 100);
    }
}
