//! Generates RESP or HTTP requests from a workload.

mod http;

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_resp::frame::Kind;
use hypercache_resp::reply::write_header;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::keys::{KeyPicker, KeySpace};
use crate::ledger::{Fault, InitialState, Ledger, Step, Strictness};
use crate::operation::{Mix, Operation};
use crate::recording::{Recording, Track};
use crate::semantic;
use crate::values::{Ttl, Values};

/// The string key that the deliberate errors use. It is written before the phase.
pub const TEXT_KEY: &[u8] = b"loadgen:text";

/// The TTL for commands that require one, if the workload has none.
const TTL_FALLBACK: Duration = Duration::from_secs(60);

const SCAN_COUNT: &[u8] = b"100";

pub const CHANNEL: &[u8] = b"loadgen:news";

/// The `LTRIM` start index, which bounds the length of a queue.
const BACKLOG: &[u8] = b"-1000";

/// In seconds.
pub const BLPOP_TIMEOUT: &[u8] = b"0.05";

/// The number of sorted sets that members are spread over.
const LEADERBOARDS: u64 = 16;

/// The largest `ZINCRBY` increment.
const POINTS_MAX: u64 = 100;

/// A script that increments a counter, which expires when idle.
pub const COUNTER: &[u8] =
    b"local count = redis.call('INCR', KEYS[1]) redis.call('EXPIRE', KEYS[1], 60) return count";

/// A script that computes for more than 10 ms.
const ARITHMETIC: &[u8] = b"local sum = 0 for number = 1, 3000000 do sum = sum + number % 7 end return sum";

#[derive(Debug, Clone)]
pub struct Workload {
    pub mix: Mix,
    pub keys: KeySpace,
    pub values: Values,
    pub ttl: Ttl,
    /// Keys per `MGET` or `MSET`.
    pub batch: usize,
    pub verify: Option<Strictness>,
    /// Commands to replay instead of the mix.
    pub recording: Option<Arc<Recording>>,
    /// The epoch of the timestamps in published messages.
    pub began: Instant,
}

/// Generates the requests of one connection.
#[derive(Debug)]
pub struct Generator {
    workload: Arc<Workload>,
    rng: SmallRng,
    picker: KeyPicker,
    /// This connection's index, and the number of connections.
    place: (usize, usize),
    ledger: Option<Ledger>,
    track: Option<Track>,
    /// The cursor of the next `SCAN`.
    cursor: u64,
    key: Vec<u8>,
    /// The number of `key`, unless it has an extra prefix such as `absent:`.
    number: Option<u64>,
}

impl Generator {
    /// The same seed generates the same requests. `before` is the initial state of the keys.
    pub fn new(
        workload: Arc<Workload>,
        seed: u64,
        connection: usize,
        connections: usize,
        before: InitialState,
    ) -> Self {
        let ledger = workload.verify.map(|strictness| Ledger::new(Arc::clone(&workload), strictness, before));
        let track = workload.recording.as_ref().map(|recording| recording.track(connection, connections));
        Self { ledger, track, ..Self::for_preload(workload, seed, connection, connections) }
    }

    /// A generator for the preload, without verification or replay.
    pub fn for_preload(workload: Arc<Workload>, seed: u64, connection: usize, connections: usize) -> Self {
        let picker = KeyPicker::new(&workload.keys, connection, connections);
        let rng = SmallRng::seed_from_u64(
            seed.wrapping_add((connection as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15)),
        );
        let place = (connection, connections);
        // Clone the workload, or all threads would contend on one reference count.
        let workload = Arc::new(Workload::clone(&workload));
        let (ledger, track) = (None, None);
        Self { workload, rng, picker, place, ledger, track, cursor: 0, key: Vec::new(), number: None }
    }

    pub fn rng(&mut self) -> &mut SmallRng {
        &mut self.rng
    }

    pub fn begin_group(&mut self) {
        if let Some(ledger) = &mut self.ledger {
            ledger.begin();
        }
        if let Some(track) = &mut self.track {
            track.skip_unwritten();
        }
    }

    /// The number of requests that remain. Only a replay has a limit.
    pub fn left(&self) -> usize {
        self.track.as_ref().map_or(usize::MAX, Track::left)
    }

    /// The recorded offset of the next request, or `None` if there is none.
    pub fn due(&self) -> Option<Duration> {
        self.track.as_ref()?.due(self.workload.recording.as_ref()?)
    }

    pub fn operation(&mut self) -> Operation {
        match (&mut self.track, &self.workload.recording) {
            (Some(track), Some(recording)) => track.draw(recording),
            _ => self.workload.mix.pick(&mut self.rng),
        }
    }

    /// Verifies the reply to a request of the pipeline.
    #[inline(always)]
    pub fn check(&mut self, request: usize, raw: &[u8], kind: Kind<'_>, at: Instant) -> Option<Fault> {
        self.ledger.as_mut()?.settle(request, raw, kind, at)
    }

    /// See [`Ledger::take_results`]. Returns `None` if verification is off.
    pub fn take_results(&mut self) -> Option<(u64, Vec<String>)> {
        self.ledger.as_mut().map(Ledger::take_results)
    }

    pub fn set_cursor(&mut self, cursor: u64) {
        self.cursor = cursor;
    }

    /// Appends one command to `out`.
    pub fn write_resp(&mut self, operation: Operation, out: &mut Vec<u8>) {
        let workload = Arc::clone(&self.workload);
        if let (Some(track), Some(recording)) = (&mut self.track, &workload.recording) {
            return track.write(recording, out);
        }
        if let Some(ledger) = &mut self.ledger {
            ledger.next_request();
        }
        match operation {
            Operation::Get => {
                self.keyed(out, 2, b"GET", true);
                self.record_access(Step::Read);
            }
            Operation::Del => {
                self.keyed(out, 2, b"DEL", false);
                self.record_access(Step::Delete);
            }
            Operation::Exists => self.keyed(out, 2, b"EXISTS", true),
            Operation::Ttl => self.keyed(out, 2, b"TTL", true),
            Operation::Set => self.set(&workload, out),
            Operation::Append => {
                self.keyed(out, 3, b"APPEND", false);
                argument(out, workload.values.pick(&mut self.rng));
            }
            Operation::Setex => {
                self.keyed(out, 4, b"SETEX", false);
                let ttl = self.ttl_seconds(&workload, out);
                argument(out, self.value(&workload, Some(ttl)));
            }
            Operation::Getex => {
                self.keyed(out, 4, b"GETEX", true);
                argument(out, b"EX");
                let ttl = self.ttl_seconds(&workload, out);
                self.record_access(Step::Renew(ttl));
            }
            Operation::Expire => {
                self.keyed(out, 3, b"EXPIRE", false);
                let ttl = self.ttl_seconds(&workload, out);
                self.record_access(Step::Expire(ttl));
            }
            Operation::Incr => {
                command(out, 2, b"INCR");
                self.draw_key(b"counter:");
                argument(out, &self.key);
            }
            Operation::Mget => {
                command(out, 1 + workload.batch, b"MGET");
                for _ in 0..workload.batch {
                    self.read_key();
                    argument(out, &self.key);
                    self.record_access(Step::Read);
                }
            }
            Operation::Mset => {
                command(out, 1 + 2 * workload.batch, b"MSET");
                for _ in 0..workload.batch {
                    self.draw_key(b"");
                    argument(out, &self.key);
                    argument(out, self.value(&workload, None));
                }
            }
            other => self.write_other(other, &workload, out),
        }
    }

    /// Appends a command that is not a string command.
    fn write_other(&mut self, operation: Operation, workload: &Workload, out: &mut Vec<u8>) {
        match operation {
            Operation::Scan => {
                write_command(
                    out,
                    &[b"SCAN", itoa::Buffer::new().format(self.cursor).as_bytes(), b"COUNT", SCAN_COUNT],
                );
            }
            Operation::Blpop => write_command(out, &[b"BLPOP", self.queue(), BLPOP_TIMEOUT]),
            Operation::Rpush => {
                self.queue();
                write_command(out, &[b"RPUSH", &self.key, workload.values.pick(&mut self.rng)]);
            }
            Operation::Ltrim => write_command(out, &[b"LTRIM", self.queue(), BACKLOG, b"-1"]),
            Operation::Zincrby => {
                let mut buffer = itoa::Buffer::new();
                let points = buffer.format(self.rng.random_range(1..=POINTS_MAX));
                write_command(out, &[b"ZINCRBY", &self.leaderboard(), points.as_bytes(), &self.key]);
            }
            Operation::Zrevrange => {
                write_command(out, &[b"ZREVRANGE", &self.leaderboard(), b"0", b"9", b"WITHSCORES"])
            }
            Operation::Zrevrank => write_command(out, &[b"ZREVRANK", &self.leaderboard(), &self.key]),
            Operation::Publish => {
                write_publish(out, CHANNEL, workload.began.elapsed(), workload.values.pick(&mut self.rng));
            }
            Operation::Eval => {
                self.draw_key(b"counter:");
                write_command(out, &[b"EVAL", COUNTER, b"1", &self.key]);
            }
            Operation::Answer => {
                let number = self.draw_key(semantic::PREFIX.as_bytes());
                semantic::write_answer(out, &self.key, number, workload.values.pick(&mut self.rng));
            }
            Operation::Knn => {
                self.read_key();
                semantic::write_lookup(out, self.number, &mut self.rng);
            }
            Operation::Slow => write_command(out, &[b"EVAL", ARITHMETIC, b"0"]),
            Operation::WrongType => write_command(out, &[b"LPUSH", TEXT_KEY, b"1"]),
            Operation::NotInteger => write_command(out, &[b"INCR", TEXT_KEY]),
            Operation::Unknown => write_command(out, &[b"NOSUCHCOMMAND", b"1"]),
            Operation::Arity => write_command(out, &[b"GET"]),
            Operation::NoScript => write_command(out, &[b"EVALSHA", &[b'0'; 40], b"0"]),
            Operation::WrongPass => write_command(out, &[b"AUTH", b"nobody", b"wrong"]),
            _ => write_command(out, &[b"PING"]),
        }
    }

    fn set(&mut self, workload: &Workload, out: &mut Vec<u8>) {
        let ttl = workload.ttl.pick(&mut self.rng);
        self.keyed(out, if ttl.is_some() { 5 } else { 3 }, b"SET", false);
        argument(out, self.value(workload, ttl));
        let Some(ttl) = ttl else { return };
        if ttl.subsec_millis() == 0 {
            argument(out, b"EX");
            number(out, ttl.as_secs());
        } else {
            argument(out, b"PX");
            number(out, u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX));
        }
    }

    /// Appends a command's name and key. If `reads` is set, the key may be a deliberate miss.
    #[inline(always)]
    fn keyed(&mut self, out: &mut Vec<u8>, arguments: usize, name: &[u8], reads: bool) {
        command(out, arguments, name);
        if reads {
            self.read_key();
        } else {
            self.draw_key(b"");
        }
        argument(out, &self.key);
    }

    /// Draws the key of a queue.
    fn queue(&mut self) -> &[u8] {
        self.draw_key(b"queue:");
        &self.key
    }

    /// Draws a key, which serves as a member, and returns the key of its sorted set.
    fn leaderboard(&mut self) -> Vec<u8> {
        format!("board:{}", self.draw_key(b"") % LEADERBOARDS).into_bytes()
    }

    /// The value to write to the current key.
    fn value<'w>(&mut self, workload: &'w Workload, ttl: Option<Duration>) -> &'w [u8] {
        match (self.number, workload.verify) {
            (Some(number), Some(_)) => {
                let version = self.ledger.as_mut().map_or(0, |ledger| ledger.write(number, ttl));
                workload.values.of(number, version)
            }
            (Some(number), None) if workload.values.is_from_file() => workload.values.of(number, 0),
            _ => workload.values.pick(&mut self.rng),
        }
    }

    /// Records an access to the current key, if verification is on.
    fn record_access(&mut self, step: Step) {
        if let (Some(ledger), Some(number)) = (&mut self.ledger, self.number) {
            ledger.access(number, step);
        }
    }

    fn read_key(&mut self) {
        let misses = self.workload.keys.miss_ratio;
        let absent = misses > 0.0 && self.rng.random_bool(misses);
        self.draw_key(if absent { b"absent:" } else { b"" });
    }

    /// Returns the key's number.
    fn draw_key(&mut self, family: &[u8]) -> u64 {
        self.key.clear();
        let (connection, connections) = self.place;
        let number = match self.ledger {
            Some(_) => self.picker.pick_own(connection, connections, &mut self.rng),
            None => self.picker.pick(&mut self.rng),
        };
        self.workload.keys.pattern.write(family, number, &mut self.key);
        self.number = family.is_empty().then_some(number);
        number
    }

    /// Appends a TTL in seconds and returns it.
    fn ttl_seconds(&mut self, workload: &Workload, out: &mut Vec<u8>) -> Duration {
        let seconds = whole_seconds(workload.ttl.pick(&mut self.rng).unwrap_or(TTL_FALLBACK));
        number(out, seconds);
        Duration::from_secs(seconds)
    }
}

pub fn write_command(out: &mut Vec<u8>, arguments: &[&[u8]]) {
    write_header(out, b'*', arguments.len() as i64);
    for part in arguments {
        argument(out, part);
    }
}

#[inline(always)]
fn command(out: &mut Vec<u8>, arguments: usize, name: &[u8]) {
    write_header(out, b'*', arguments as i64);
    argument(out, name);
}

#[inline(always)]
fn argument(out: &mut Vec<u8>, bytes: &[u8]) {
    write_header(out, b'$', bytes.len() as i64);
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

fn number(out: &mut Vec<u8>, number: u64) {
    argument(out, itoa::Buffer::new().format(number).as_bytes());
}

/// Appends a `PUBLISH` of a message that starts with its send time, in nanoseconds since `Workload::began`.
pub fn write_publish(out: &mut Vec<u8>, channel: &[u8], sent: Duration, text: &[u8]) {
    command(out, 3, b"PUBLISH");
    argument(out, channel);
    let mut buffer = itoa::Buffer::new();
    let sent = buffer.format(u64::try_from(sent.as_nanos()).unwrap_or(u64::MAX));
    write_header(out, b'$', (sent.len() + 1 + text.len()) as i64);
    for part in [sent.as_bytes(), b":", text, b"\r\n"] {
        out.extend_from_slice(part);
    }
}

/// Parses the send time of a message.
pub fn sent_at(message: &[u8]) -> Option<Duration> {
    let end = message.iter().position(|byte| *byte == b':')?;
    std::str::from_utf8(&message[..end]).ok()?.parse().ok().map(Duration::from_nanos)
}

/// Rounds down, but to at least 1: a TTL of zero would delete the key.
fn whole_seconds(ttl: Duration) -> u64 {
    ttl.as_secs().max(1)
}

#[cfg(test)]
pub mod tests {
    use hyper::Method;
    use hypercache_resp::frame::{Frame, FrameLimits, decode};

    use super::*;

    /// A workload with one key, `k0`, and three-byte values.
    pub fn workload(ttl: &str, miss_ratio: f64) -> Workload {
        Workload {
            mix: "get".parse().unwrap(),
            keys: KeySpace {
                pattern: "k#".parse().unwrap(),
                count: 1,
                choice: crate::keys::KeyChoice::Uniform,
                shares: None,
                miss_ratio,
            },
            values: Values::new("3".parse().unwrap(), 1),
            ttl: ttl.parse().unwrap(),
            batch: 2,
            verify: None,
            recording: None,
            began: Instant::now(),
        }
    }

    fn generator(ttl: &str, miss_ratio: f64) -> Generator {
        Generator::new(Arc::new(workload(ttl, miss_ratio)), 1, 0, 1, InitialState::Unknown)
    }

    fn sent(generator: &mut Generator, operation: Operation) -> Vec<String> {
        let mut out = Vec::new();
        generator.write_resp(operation, &mut out);
        let (frame, end) = decode(&out, &FrameLimits::default()).unwrap().unwrap();
        assert_eq!(end, out.len(), "{operation:?} is one whole command");
        let Frame::Array(items) = frame else { panic!("{operation:?} is not an array") };
        let text = |item: Frame| match item {
            Frame::Bulk(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            other => panic!("{other:?}"),
        };
        items.into_iter().map(text).collect()
    }

    #[test]
    fn every_operation_is_a_well_formed_command() {
        let mut generator = generator("none", 0.0);
        for operation in Operation::ALL {
            let pings = matches!(operation, Operation::Ping | Operation::Other);
            let words = sent(&mut generator, operation);
            assert_eq!(words == ["PING"], pings);
            if let Some(position) = operation.key_position().filter(|_| !pings) {
                assert!(words[position].contains("k0") || words[position].contains(':'), "{words:?}");
            }
        }
        assert_eq!(sent(&mut generator, Operation::Get), ["GET", "k0"]);
        assert_eq!(sent(&mut generator, Operation::Mget), ["MGET", "k0", "k0"]);
        assert_eq!(sent(&mut generator, Operation::Incr), ["INCR", "counter:k0"]);
        assert_eq!(sent(&mut generator, Operation::Set).len(), 3);
        assert_eq!(sent(&mut generator, Operation::Setex)[2], "60");
        assert_eq!(sent(&mut generator, Operation::Blpop), ["BLPOP", "queue:k0", "0.05"]);
        assert_eq!(sent(&mut generator, Operation::Rpush)[..2], ["RPUSH", "queue:k0"]);
        assert_eq!(sent(&mut generator, Operation::Ltrim), ["LTRIM", "queue:k0", "-1000", "-1"]);
        assert_eq!(sent(&mut generator, Operation::Zrevrank), ["ZREVRANK", "board:0", "k0"]);
        assert_eq!(sent(&mut generator, Operation::Eval)[2..], ["1", "counter:k0"]);
        assert_eq!(sent(&mut generator, Operation::Answer)[..2], ["HSET", "answer:k0"]);
        assert_eq!(sent(&mut generator, Operation::Knn)[..2], ["FT.SEARCH", "answers"]);
        let message = &sent(&mut generator, Operation::Publish)[2];
        assert!(sent_at(message.as_bytes()).unwrap() <= generator.workload.began.elapsed());
        assert_eq!(message.split(':').nth(1).unwrap().len(), 3);
        generator.set_cursor(17);
        assert_eq!(sent(&mut generator, Operation::Scan), ["SCAN", "17", "COUNT", "100"]);
    }

    #[test]
    fn ttls_and_misses_appear_in_commands() {
        assert_eq!(sent(&mut generator("7s", 0.0), Operation::Set)[3..], ["EX", "7"]);
        assert_eq!(sent(&mut generator("1500ms", 0.0), Operation::Set)[3..], ["PX", "1500"]);
        assert_eq!(sent(&mut generator("10ms", 0.0), Operation::Expire)[2], "1");
        assert_eq!(sent(&mut generator("none", 1.0), Operation::Get)[1], "absent:k0");
        assert_eq!(sent(&mut generator("none", 1.0), Operation::Del)[1], "k0");
    }

    #[test]
    fn http_requests() {
        let mut generator = generator("7s", 0.0);
        let put = generator.http(Operation::Set, "h:1", "?store=a");
        assert_eq!(
            (put.method(), put.uri().to_string()),
            (&Method::PUT, "/api/cache/k0?store=a&ttl_seconds=7".into())
        );
        assert_eq!(generator.http(Operation::Get, "h:1", "").uri(), "/api/cache/k0");
        assert_eq!(generator.http(Operation::Mset, "h:1", "").uri(), "/api/cache/batch/put");
        assert_eq!(generator.http(Operation::Del, "h:1", "").method(), Method::DELETE);
    }
}
