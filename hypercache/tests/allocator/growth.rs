//! Every data command of the table is accounted for, and cannot take a full node beyond its limit.
//!
//! The node runs on the test's thread, so the allocator's counters for that thread are exact.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use hypercache_base::budget::{BUDGET, Process, Purpose};
use hypercache_command::spec::{Flags, Group};
use hypercache_command::table::table;
use hypercache_command::{Call, Command};
use hypercache_command_engine::Executor;
use hypercache_config::{Eviction, LimitSource, ProcessLimit};
use hypercache_fixtures::node::Fixture;
use hypercache_resp::{OwnedArgs, Protocol, ReplyWriter};
use hypercache_session::session::Frontend;
use hypercache_session::{Registration, Session};
use hypercache_store::pressure::{Level, Reading};
use hypercache_test_support::in_own_process;

use crate::uses;
use crate::uses::Use;

/// The number of keys on which each use of a command is repeated.
const KEYS: usize = 8;
const PROCESS_LIMIT: usize = 100 << 20;
/// How far the accounted memory of the keys may differ from the allocated memory.
const ERROR_PERCENT: u64 = 20;
const ERROR_BYTES: u64 = 64 * KEYS as u64;

/// The resident memory that the budget sees.
static RESIDENT: AtomicUsize = AtomicUsize::new(0);

struct Simulated;

impl Process for Simulated {
    fn resident_bytes(&self) -> usize {
        RESIDENT.load(Relaxed)
    }

    fn reclaim(&self, _: usize) {}

    fn make_room(&self, _: usize, _: bool) {}

    fn refused(&self, _: Purpose, _: usize) {}
}

/// The bytes that this thread has allocated and not freed.
fn allocated() -> u64 {
    use hypercache_system::allocator::{thread_allocated_bytes, thread_freed_bytes};
    thread_allocated_bytes().unwrap().wrapping_sub(thread_freed_bytes().unwrap())
}

/// A node whose clients take turns.
struct Node {
    executor: Box<dyn Executor>,
    clients: Vec<(Session, Registration)>,
    fixture: Fixture,
    payload: Vec<u8>,
    chunk: Vec<u8>,
    has_ttl: bool,
}

impl Node {
    fn new(eviction: Eviction) -> Self {
        let fixture = Fixture::with(|config| {
            config.cache.shards = 2;
            config.stores[0].eviction = eviction;
        });
        let connect = |port| {
            let (registration, client) = fixture.connect(port);
            // Commands never block an HTTP client.
            (Session::new(client, Frontend::Http, fixture.node.authenticator.anonymous(), 1), registration)
        };
        let (executor, clients) = (Box::new(fixture.node.dispatcher()), (2000..2003).map(connect).collect());
        let mut node =
            Self { executor, clients, fixture, payload: Vec::new(), chunk: Vec::new(), has_ttl: false };
        node.must("CONFIG SET value-compression no", 0);
        node
    }

    fn used(&self) -> u64 {
        self.fixture.node.registry.used_bytes()
    }

    /// Runs a use on the keys with this number. Their names differ in length, so that they are in different size classes.
    fn run<S: AsRef<str>>(&mut self, words: &[S], number: usize) -> Result<Vec<u8>, String> {
        let width = 1 + number % KEYS;
        let args = OwnedArgs::new(words.iter().map(|word| match word.as_ref() {
            "KEY" => format!("key:{number:0width$}").into_bytes(),
            "OTHER" => format!("two:{number:0width$}").into_bytes(),
            "NEW" => format!("new:{number:060}").into_bytes(),
            "NAME" => format!("name:{number:030}").into_bytes(),
            "PAYLOAD" => self.payload.clone(),
            "CHUNK" => self.chunk.clone(),
            word => word.into(),
        }));
        let (received, mut reply) = (Instant::now(), ReplyWriter::new(Protocol::Resp2));
        let call = Call { command: table().resolve(args.view()), args: args.view(), received, position: 0 };
        let turn = number % self.clients.len();
        let session = &mut self.clients[turn].0;
        session.begin_batch(received);
        let result = self.executor.execute(&call, session, &mut reply);
        result.map(|_| reply.take()).map_err(|error| error.to_string())
    }

    #[track_caller]
    fn must(&mut self, commands: &str, number: usize) -> Vec<u8> {
        let mut reply = Vec::new();
        for line in commands.split("; ") {
            reply = self.run(&Vec::from_iter(line.split(' ')), number).expect(line);
        }
        reply
    }

    /// Serializes the data that the commands of a seed create.
    fn set_seed(&mut self, seed: &str, group: Group) {
        self.must(&format!("FLUSHALL SYNC; {seed}"), KEYS);
        let last_string = |reply: Vec<u8>, lines: usize| {
            let string = reply.splitn(lines + 1, |byte| *byte == b'\n').last().unwrap();
            string[..string.len() - 2].to_vec()
        };
        self.payload = last_string(self.must("DUMP KEY", KEYS), 1);
        self.has_ttl = self.must("TTL KEY", KEYS) != b":-1\r\n";
        self.chunk = match group {
            Group::Bloom => last_string(self.must("BF.SCANDUMP KEY 0", KEYS), 3),
            Group::Cuckoo => last_string(self.must("CF.SCANDUMP KEY 0", KEYS), 3),
            _ => Vec::new(),
        };
    }

    /// Replaces all data with the keys that a use needs for `count` repetitions.
    fn prepare(&mut self, words: &Use, count: usize) {
        self.must("FLUSHALL SYNC", 0);
        let ttl = if self.has_ttl { 9_999_000 } else { 0 };
        for key in
            ["KEY", "OTHER"].into_iter().filter(|key| *key == "KEY" || words.iter().any(|it| it == key))
        {
            (0..count).for_each(|number| drop(self.must(&format!("RESTORE {key} {ttl} PAYLOAD"), number)));
        }
    }

    /// Removes all data. Returns how much of it was accounted for, and how much was allocated.
    fn measure(&mut self) -> (u64, u64) {
        let registry = self.fixture.node.registry.clone();
        let accounted = || {
            registry.used_bytes() + registry.all().map(|it| it.keyspace().recall_bytes() as u64).sum::<u64>()
        };
        let before = (accounted(), allocated());
        self.must("FLUSHALL SYNC", 0);
        (
            before.0.saturating_sub(accounted()),
            before.1.wrapping_sub(allocated()).cast_signed().max(0).cast_unsigned(),
        )
    }

    /// Runs `work` with the data and the process at their limits.
    fn when_full<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        self.fixture.node.registry.set_limit_bytes(self.used());
        RESIDENT.store(PROCESS_LIMIT, Relaxed);
        // The budget measures the process only once small amounts have added up.
        for bytes in [4096, 64, 1] {
            while BUDGET.charge(Purpose::Reply, bytes).is_ok() {}
        }
        let result = work(self);
        self.fixture.node.registry.set_limit_bytes(0);
        RESIDENT.store(0, Relaxed);
        result
    }

    /// Compares the count of the protected keys with a recount.
    fn check_protected_keys(&self) -> Option<String> {
        self.fixture.node.registry.all().filter(|store| store.has_protection()).find_map(|store| {
            let (counted, mut found) = (store.keyspace().protected(), (0, 0));
            store.keyspace().scan(0, usize::MAX, |seen| {
                if store.protects(seen.key()) {
                    found = (found.0 + 1, found.1 + seen.footprint());
                }
            });
            ((counted.keys, counted.bytes) != found)
                .then(|| format!("{counted:?} is counted, and {found:?} exists"))
        })
    }

    /// Repeats a valid use, first with ample memory and then on a full node. Returns what is wrong.
    fn check(&mut self, command: &Command, words: &Use) -> Option<String> {
        self.prepare(words, KEYS);
        let before = self.used();
        (0..KEYS).for_each(|number| drop(self.run(words, number)));
        let grows = self.used() > before;
        if let Some(problem) = self.check_protected_keys() {
            return Some(problem);
        }
        let frees =
            self.used() + KEYS as u64 * 16 <= before && !words.iter().any(|it| it == "OTHER" || it == "NEW");
        let (accounted, allocated) = self.measure();
        if accounted.abs_diff(allocated) > allocated * ERROR_PERCENT / 100 + ERROR_BYTES {
            return Some(format!("{accounted} bytes are accounted for, and {allocated} are allocated"));
        }
        self.prepare(words, KEYS);
        self.when_full(|node| {
            // A removal from a large collection moves an element to another block, which may then be a size class larger.
            let limit = node.used() + node.used() / 64;
            (0..KEYS).find_map(|number| {
                let before = node.used();
                let is_refused = node.run(words, number).is_err_and(|error| error.starts_with("OOM"));
                if node.used() > limit {
                    Some(format!("it took a full node {} bytes beyond its limit", node.used() - limit))
                } else if is_refused && node.used() != before {
                    Some("it was refused after a change".to_owned())
                } else {
                    (is_refused && frees && !grows && !uses::is_admitted_first(command))
                        .then(|| "it frees memory, but was refused".to_owned())
                }
            })
        })
    }
}

/// Checks the commands that `is_selected` accepts.
fn check_commands(node: &mut Node, is_selected: impl Fn(&Command) -> bool) {
    BUDGET.limit(PROCESS_LIMIT, Simulated);
    let mut problems = BTreeSet::new();
    for command in uses::commands().filter(|command| is_selected(command)) {
        let (all, mut has_run, mut last_error) = (uses::uses(command), false, String::new());
        // For a read, or a write that is admitted before it runs, the options do not affect whether it is refused.
        let is_decided = !command.spec.flags.has(Flags::WRITE) || uses::is_admitted_first(command);
        let has_filter = command.name.starts_with("FILTER");
        node.must(&format!("STORE ALTER 0 FILTER {}", if has_filter { "ON" } else { "OFF" }), 0);
        for seed in uses::seeds(command.spec.group) {
            node.set_seed(&seed, command.spec.group);
            let valid = all.iter().filter(|words| {
                node.prepare(words, 1);
                node.run(words, 0).map_err(|error| last_error = error).is_ok()
            });
            let valid: Vec<_> = valid.take(if is_decided { 2 } else { usize::MAX }).collect();
            has_run |= !valid.is_empty();
            for words in valid {
                let problem = node.check(command, words);
                problems.extend(problem.map(|it| format!("{} after {seed:.20}: {it}", words.join(" "))));
            }
        }
        if !has_run {
            problems
                .insert(format!("{} {}: no use is valid: {last_error}", command.name, command.spec.syntax));
        }
    }
    assert!(problems.is_empty(), "{}", Vec::from_iter(problems).join("\n"));
}

#[test]
fn no_write_takes_a_full_node_beyond_its_limit() {
    in_own_process(|| {
        check_commands(&mut Node::new(Eviction::None), |command| command.spec.flags.has(Flags::WRITE))
    });
}

#[test]
#[ignore = "too slow for `cargo test`"]
fn no_write_evicts_a_protected_key_or_takes_a_node_that_is_full_of_them_beyond_its_limit() {
    in_own_process(|| {
        let mut node = Node::new(Eviction::Lru);
        node.must("CONFIG SET no-evict-prefixes key:,two:,new:,name:", 0);
        check_commands(&mut node, |command| command.spec.flags.has(Flags::WRITE));
        assert_eq!(node.fixture.node.registry.evicted_keys(), 0);
    });
}

#[test]
fn no_read_takes_a_full_node_beyond_its_limit() {
    in_own_process(|| {
        check_commands(&mut Node::new(Eviction::None), |command| !command.spec.flags.has(Flags::WRITE))
    });
}

/// Returns the error code of a command, or `OK`.
fn outcome(node: &mut Node, line: &str) -> String {
    let error = node.run(&Vec::from_iter(line.split(' ')), 0).err();
    error.map_or("OK".to_owned(), |error| error.split(' ').next().unwrap().to_owned())
}

#[test]
fn bookkeeping_may_exceed_max_memory_by_half_and_a_queue_is_drained_regardless() {
    in_own_process(|| {
        let mut node = Node::new(Eviction::None);
        node.must("SETRANGE large 4000000 x; MSET a 1 b 1; HSET h f 1 g 1; HEXPIRE h 9999 FIELDS 1 f", 0);
        node.must("XADD queue 1-1 f v; XGROUP CREATE queue g 0", 0);
        node.must(&format!("CONFIG SET maxmemory {}", node.used() * 3 / 4), 0);
        assert_eq!(["SET c 1", "EXPIRE a 9999"].map(|line| outcome(&mut node, line)), ["OOM", "OK"]);

        node.must(&format!("CONFIG SET maxmemory {}", node.used() / 2), 0);
        for line in ["EXPIRE b 9999", "GETEX b EX 9999", "HEXPIRE h 9999 FIELDS 2 f g", "RENAME b longer"] {
            assert_eq!(outcome(&mut node, line), "OOM", "{line}");
        }
        assert_eq!(node.must("TTL b", 0), b":-1\r\n");
        node.must("EXPIRE a 8888; HEXPIRE h 8888 FIELDS 2 f none; HEXPIRE h 8888 XX FIELDS 1 g", 0);
        node.must("EXPIRE none 1; RENAME b c; MOVE c 1; EXPIRE large 0", 0);
        node.must("CONFIG SET maxmemory 0; SETRANGE large 4000000 x; CONFIG SET maxmemory 1", 0);
        node.must("XREADGROUP GROUP g c STREAMS queue >; XAUTOCLAIM queue g d 0 0; XACK queue g 1-1", 0);
    });
}

#[test]
fn a_key_cannot_move_to_a_store_that_is_far_beyond_its_limit() {
    in_own_process(|| {
        let mut node = Node::new(Eviction::None);
        node.must("SETRANGE large 4000000 x; SET small 1; STORE ALTER 1 MAXMEMORY 1mb", 0);
        assert_eq!(["MOVE large 1", "MOVE small 1"].map(|line| outcome(&mut node, line)), ["OOM", "OK"]);
        assert_eq!(node.must("STRLEN large", 0), b":4000001\r\n");
    });
}

/// No thread monitors the process here, as if its readings were late. Each write also takes memory that is not accounted.
#[test]
fn writes_stop_at_the_limit_of_the_process_without_a_reading() {
    in_own_process(|| {
        let mut node = Node::new(Eviction::None);
        node.payload = vec![b'v'; 2000];
        node.must("SET KEY PAYLOAD", 0);
        let resident = || hypercache_telemetry::process::footprint_bytes().unwrap();
        let (registry, limit) = (std::sync::Arc::clone(&node.fixture.node.registry), resident() + (64 << 20));
        registry.pressure.set_limit(ProcessLimit { bytes: limit, source: LimitSource::Configured });
        let reading = Reading { resident_bytes: resident(), allocated_bytes: 0 };
        registry.pressure.note(reading, node.used(), Level::Normal, None, 0);
        let mut unaccounted = Vec::new();
        let refusal = (1..100_000).find_map(|number| {
            unaccounted.push(vec![1_u8; 500]);
            node.run(&["SET", "KEY", "PAYLOAD"], number).err()
        });
        assert!(refusal.unwrap().starts_with("OOM"));
        let (resident, mark) = (resident(), Level::Critical.mark(limit));
        assert!(resident.abs_diff(mark) < 2 << 20, "{resident} bytes are resident instead of {mark}");
    });
}

#[test]
fn an_evicting_store_makes_room_for_ttls() {
    in_own_process(|| {
        let mut node = Node::new(Eviction::Lru);
        (0..2000).for_each(|number| drop(node.must("HSET KEY f v", number)));
        let limit = node.used();
        node.fixture.node.registry.set_limit_bytes(limit);
        for number in 0..2000 {
            node.must("EXPIRE KEY 9999; HEXPIRE KEY 9999 FIELDS 1 f", number);
            assert!(node.used() <= limit + 2048, "{} bytes beyond the limit", node.used() - limit);
        }
    });
}

#[test]
fn a_script_that_has_written_finishes_in_the_headroom() {
    in_own_process(|| {
        BUDGET.limit(PROCESS_LIMIT, Simulated);
        let script =
            "redis.call('SET', 'first', 1) for i = 1, 9 do redis.call('SETRANGE', i, 300000, 'x') end";
        for (eviction, percent, finishes) in [
            (Eviction::Lru, 98, true),
            (Eviction::Lru, 99, false),
            (Eviction::None, 96, true),
            (Eviction::None, 97, false),
        ] {
            let mut node = Node::new(eviction);
            RESIDENT.store(PROCESS_LIMIT / 100 * percent, Relaxed);
            let result = node.run(&["EVAL", script, "0"], 0);
            assert_eq!(result.is_ok(), finishes, "{eviction:?} at {percent} %: {result:?}");
            assert_eq!(outcome(&mut node, "SETRANGE plain 300000 x"), "OOM");
            RESIDENT.store(0, Relaxed);
        }
    });
}

#[test]
fn small_scripts_that_pass_the_limit_cannot_add_up() {
    in_own_process(|| {
        BUDGET.limit(PROCESS_LIMIT, Simulated);
        let mut node = Node::new(Eviction::None);
        node.must("SET filler 1", 0);
        node.when_full(|node| {
            for start in ["redis.call('DEL', 'none')", "#!lua flags=allow-oom\n"] {
                let result = node.run(&["EVAL", &format!("{start} redis.call('SET', 'new', 1)"), "0"], 0);
                assert!(result.as_ref().is_err_and(|error| error.contains("OOM")), "{result:?}");
            }
        });
    });
}
