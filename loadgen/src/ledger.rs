//! What a connection knows of the keys that it alone writes, and whether what it reads fits to that.
//!
//! Each value is made from its key and a version, so it tells by itself whether it is the right one. What a request has done that got no
//! answer is unknown, now and later: both outcomes fit from then on.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use std::time::Instant;

use bytes::Bytes;
use hypercache_protocol::resp::frame::Frame;
use hypercache_protocol::resp::frame::FrameLimits;
use hypercache_protocol::resp::frame::Kind;
use hypercache_protocol::resp::frame::decode;

use crate::request::Workload;

/// How far a server's clock may be off where a time to live is concerned.
const SLACK: Duration = Duration::from_millis(500);

/// Earlier versions that a wrong value is compared with.
const VERSIONS_COMPARED: u32 = 1000;

/// Faults that are told in words; all are counted.
const TOLD_MAX: usize = 10;

/// What counts as a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Strictness {
    /// Detect wrong and lost values.
    All,
    /// Detect wrong values only, for servers that may evict keys.
    Values,
}

/// What keys hold when a phase begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Before {
    /// Nobody knows.
    Unknown,
    /// Their first version.
    Preloaded,
}

/// How a read does not fit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// A value that was written and acknowledged is not there.
    Lost,
    /// An earlier value of the key.
    Stale,
    /// A value that was deleted.
    Returned,
    /// A value whose time to live is over.
    Expired,
    /// None of its values.
    Wrong,
}

impl Fault {
    /// Its name in reports.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Lost => "VERIFY_LOST",
            Self::Stale => "VERIFY_STALE",
            Self::Returned => "VERIFY_RETURNED",
            Self::Expired => "VERIFY_EXPIRED",
            Self::Wrong => "VERIFY_WRONG",
        }
    }

    const fn words(self) -> &'static str {
        match self {
            Self::Lost => "lost its last acknowledged write",
            Self::Stale => "returned a stale value",
            Self::Returned => "reappeared after it was deleted",
            Self::Expired => "still exists after its TTL expired",
            Self::Wrong => "returned a value that was never written to it",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Held {
    Unknown,
    Nothing,
    Version(u32),
}

#[derive(Debug)]
struct Life {
    now: Held,
    /// From when on it may be gone, and when it must be.
    end: Option<(Instant, Instant)>,
    /// The last version that was given out.
    newest: u32,
    /// What requests without an answer may have made of it, or may still do.
    unsettled: Vec<Held>,
    /// Whether it may go at any time.
    may_go: bool,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Read,
    /// A read that gives it a new time to live.
    Renew(Duration),
    Write(u32, Option<Duration>),
    Delete,
    Expire(Duration),
}

#[derive(Debug)]
struct Claim {
    /// Position of the request in its group.
    request: usize,
    number: u64,
    step: Step,
    settled: bool,
}

/// The keys of one connection.
#[derive(Debug)]
pub struct Ledger {
    workload: Arc<Workload>,
    strictness: Strictness,
    before: Before,
    lives: HashMap<u64, Life>,
    claims: Vec<Claim>,
    requests: usize,
    sent: Instant,
    checked: u64,
    told: Vec<String>,
}

impl Ledger {
    /// Knows only what was `before`.
    pub fn new(workload: Arc<Workload>, strictness: Strictness, before: Before) -> Self {
        Self {
            workload,
            strictness,
            before,
            lives: HashMap::new(),
            claims: Vec::new(),
            requests: 0,
            sent: Instant::now(),
            checked: 0,
            told: Vec::new(),
        }
    }

    /// A new group of requests begins. What the last one got no answer for stays unsettled.
    pub fn begin(&mut self) {
        for claim in std::mem::take(&mut self.claims) {
            if !claim.settled {
                self.doubt(claim.number, claim.step);
            }
        }
        self.requests = 0;
        self.sent = Instant::now();
    }

    /// The next request of the group begins.
    pub const fn next_request(&mut self) {
        self.requests += 1;
    }

    /// It reads a key.
    pub fn read(&mut self, number: u64) {
        self.claim(number, Step::Read);
    }

    /// It reads a key and gives it a new time to live.
    pub fn renew(&mut self, number: u64, ttl: Duration) {
        self.claim(number, Step::Renew(ttl));
    }

    /// It writes a key; gives the version that it writes.
    pub fn write(&mut self, number: u64, ttl: Option<Duration>) -> u32 {
        let life = self.life(number);
        life.newest = life.newest.wrapping_add(1);
        let version = life.newest;
        self.claim(number, Step::Write(version, ttl));
        version
    }

    /// It deletes a key.
    pub fn delete(&mut self, number: u64) {
        self.claim(number, Step::Delete);
    }

    /// It gives a key a time to live.
    pub fn expire(&mut self, number: u64, ttl: Duration) {
        self.claim(number, Step::Expire(ttl));
    }

    fn claim(&mut self, number: u64, step: Step) {
        let request = self.requests.saturating_sub(1);
        self.claims.push(Claim { request, number, step, settled: false });
    }

    fn life(&mut self, number: u64) -> &mut Life {
        let now = match self.before {
            Before::Unknown => Held::Unknown,
            Before::Preloaded => Held::Version(0),
        };
        let may_go = self.workload.ttl != crate::values::Ttl::None;
        let first = || Life { now, end: None, newest: 0, unsettled: Vec::new(), may_go };
        self.lives.entry(number).or_insert_with(first)
    }

    /// Takes the reply to a request of the group; gives the first fault that it shows.
    pub fn settle(&mut self, request: usize, raw: &[u8], kind: Kind<'_>, at: Instant) -> Option<Fault> {
        let first = self.claims.partition_point(|claim| claim.request < request);
        let last = self.claims.partition_point(|claim| claim.request <= request);
        let failed = matches!(kind, Kind::Error(_));
        let reads =
            self.claims[first..last].iter().any(|claim| matches!(claim.step, Step::Read | Step::Renew(_)));
        let mut found = if reads && !failed { values(raw) } else { Vec::new() }.into_iter();
        let mut fault = None;
        for position in first..last {
            let Claim { number, step, .. } = self.claims[position];
            self.claims[position].settled = true;
            if failed {
                // Most errors say that nothing was done, but not all.
                self.doubt(number, step);
                continue;
            }
            let seen = match step {
                Step::Read | Step::Renew(_) => self.compare(number, found.next().flatten().as_deref(), at),
                Step::Delete | Step::Expire(_) if kind == Kind::Integer(0) => self.compare(number, None, at),
                _ => None,
            };
            self.apply(number, step, at);
            if let Some(seen) = seen {
                self.tell(number, seen);
                fault = fault.or(Some(seen));
            }
        }
        fault
    }

    /// Takes note of what a request has done.
    fn apply(&mut self, number: u64, step: Step, at: Instant) {
        let sent = self.sent;
        let end = |ttl: Duration| (sent + ttl, at + ttl + SLACK);
        let life = self.life(number);
        match step {
            Step::Read => {}
            Step::Renew(ttl) | Step::Expire(ttl) => {
                life.end = Some(end(ttl)).filter(|_| life.now != Held::Nothing);
                life.may_go &= !life.unsettled.is_empty();
            }
            Step::Write(version, ttl) => {
                life.now = Held::Version(version);
                life.end = ttl.map(end);
                life.may_go &= !life.unsettled.is_empty();
            }
            Step::Delete => (life.now, life.end) = (Held::Nothing, None),
        }
    }

    /// Takes note of what a request may have done, or may still do.
    fn doubt(&mut self, number: u64, step: Step) {
        let life = self.life(number);
        match step {
            Step::Read => {}
            Step::Renew(_) | Step::Expire(_) => {
                life.may_go = true;
                life.unsettled.push(Held::Nothing);
            }
            Step::Write(version, ttl) => {
                life.may_go |= ttl.is_some();
                life.unsettled.push(Held::Version(version));
            }
            Step::Delete => life.unsettled.push(Held::Nothing),
        }
    }

    /// Compares what a key holds with what it should, and believes what it sees.
    fn compare(&mut self, number: u64, found: Option<&[u8]>, at: Instant) -> Option<Fault> {
        self.checked += 1;
        let (strictness, sent, workload) = (self.strictness, self.sent, Arc::clone(&self.workload));
        let is = |version: u32| found == Some(workload.values.of(number, version));
        let life = self.life(number);
        let now = life.now;
        let Some(_) = found else {
            let may_be_gone = life.may_go
                || strictness == Strictness::Values
                || life.end.is_some_and(|(from, _)| at + SLACK >= from)
                || life.unsettled.contains(&Held::Nothing);
            life.now = Held::Nothing;
            return (matches!(now, Held::Version(_)) && !may_be_gone).then_some(Fault::Lost);
        };
        match now {
            Held::Unknown => return None,
            Held::Version(version) if is(version) => {
                return life.end.is_some_and(|(_, by)| sent > by).then_some(Fault::Expired);
            }
            _ => {}
        }
        let late =
            life.unsettled.iter().position(|held| matches!(held, Held::Version(version) if is(*version)));
        if let Some(position) = late {
            life.now = life.unsettled.swap_remove(position);
            (life.end, life.may_go) = (None, life.may_go || workload.ttl != crate::values::Ttl::None);
            return None;
        }
        // It is told once, and the next write settles what is right.
        life.now = Held::Unknown;
        let earlier = life.newest.saturating_sub(VERSIONS_COMPARED)..=life.newest;
        Some(match now {
            _ if !earlier.rev().any(is) => Fault::Wrong,
            Held::Nothing => Fault::Returned,
            _ => Fault::Stale,
        })
    }

    fn tell(&mut self, number: u64, fault: Fault) {
        if self.told.len() < TOLD_MAX {
            let mut key = Vec::new();
            self.workload.keys.pattern.write(b"", number, &mut key);
            self.told.push(format!("{} {}", String::from_utf8_lossy(&key), fault.words()));
        }
    }

    /// How many reads were compared since the last call, and the first faults in words.
    pub fn take_news(&mut self) -> (u64, Vec<String>) {
        (std::mem::take(&mut self.checked), std::mem::take(&mut self.told))
    }
}

/// The values of a reply to a read.
fn values(raw: &[u8]) -> Vec<Option<Bytes>> {
    let value = |frame| match frame {
        Frame::Bulk(bytes) | Frame::Simple(bytes) => Some(bytes),
        _ => None,
    };
    match decode(raw, &FrameLimits::default()) {
        Ok(Some((Frame::Array(items), _))) => items.into_iter().map(value).collect(),
        Ok(Some((frame, _))) => vec![value(frame)],
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OK: (&[u8], Kind<'_>) = (b"+OK\r\n", Kind::Status(b"OK"));
    const ONE: (&[u8], Kind<'_>) = (b":1\r\n", Kind::Integer(1));
    const NULL: (&[u8], Kind<'_>) = (b"$-1\r\n", Kind::Null);

    struct Told(Ledger);

    impl Told {
        fn new(strictness: Strictness, before: Before) -> Self {
            Self(Ledger::new(Arc::new(crate::request::tests::workload("none", 0.0)), strictness, before))
        }

        fn one(&mut self, claim: impl FnOnce(&mut Ledger), (raw, kind): (&[u8], Kind<'_>)) -> Option<Fault> {
            self.0.begin();
            self.0.next_request();
            claim(&mut self.0);
            self.0.settle(0, raw, kind, Instant::now())
        }

        fn read(&mut self, version: Option<u32>) -> Option<Fault> {
            let Some(version) = version else { return self.one(|ledger| ledger.read(7), NULL) };
            let value = self.0.workload.values.of(7, version);
            let raw = [format!("${}\r\n", value.len()).as_bytes(), value, b"\r\n"].concat();
            self.one(|ledger| ledger.read(7), (&raw, Kind::Value(value.len())))
        }

        fn write(&mut self) {
            assert_eq!(
                self.one(
                    |ledger| {
                        ledger.write(7, None);
                    },
                    OK
                ),
                None
            );
        }

        /// A write that gets no answer.
        fn lose_write(&mut self) {
            self.0.begin();
            self.0.next_request();
            self.0.write(7, None);
        }
    }

    #[test]
    fn what_fits_is_no_fault() {
        let mut told = Told::new(Strictness::All, Before::Preloaded);
        assert_eq!(told.read(Some(0)), None);
        told.write();
        assert_eq!((told.read(Some(1)), told.read(Some(1))), (None, None));
        assert_eq!(told.one(|ledger| ledger.delete(7), ONE), None);
        assert_eq!(told.read(None), None);
        assert_eq!(told.0.take_news(), (4, Vec::new()));
    }

    #[test]
    fn each_lie_is_found_once_and_has_its_name() {
        let mut told = Told::new(Strictness::All, Before::Preloaded);
        told.write();
        assert_eq!((told.read(Some(0)), told.read(Some(0))), (Some(Fault::Stale), None));
        told.write();
        assert_eq!((told.read(None), told.read(None)), (Some(Fault::Lost), None));
        assert_eq!(told.read(Some(2)), Some(Fault::Returned));
        told.write();
        let foreign = (&b"$3\r\nabc\r\n"[..], Kind::Value(3));
        assert_eq!(told.one(|ledger| ledger.read(7), foreign), Some(Fault::Wrong));
        let ttl = Duration::from_millis(1);
        told.one(
            |ledger| {
                ledger.write(7, Some(ttl));
            },
            OK,
        );
        std::thread::sleep(SLACK + 20 * ttl);
        assert_eq!(told.read(Some(4)), Some(Fault::Expired));
        let (checked, words) = told.0.take_news();
        assert_eq!((checked, words.len()), (7, 5));
        assert_eq!(words[1], "k7 lost its last acknowledged write");
    }

    #[test]
    fn what_got_no_answer_may_have_happened_or_happen_later() {
        let mut told = Told::new(Strictness::All, Before::Preloaded);
        told.lose_write();
        assert_eq!(
            (told.read(Some(0)), told.read(Some(1)), told.read(Some(0))),
            (None, None, Some(Fault::Stale))
        );
        told.lose_write();
        told.write();
        assert_eq!((told.read(Some(3)), told.read(Some(2))), (None, None));
    }

    #[test]
    fn who_evicts_may_lose_keys_and_nothing_is_known_without_a_preload() {
        let mut told = Told::new(Strictness::Values, Before::Preloaded);
        assert_eq!((told.read(None), told.read(Some(0))), (None, Some(Fault::Returned)));
        let mut told = Told::new(Strictness::All, Before::Unknown);
        assert_eq!((told.read(Some(9)), told.read(None)), (None, None));
        told.write();
        assert_eq!(told.read(None), Some(Fault::Lost));
    }

    #[test]
    fn a_time_to_live_that_is_over_explains_a_miss() {
        let mut told = Told::new(Strictness::All, Before::Preloaded);
        told.one(
            |ledger| {
                ledger.write(7, Some(Duration::from_secs(60)));
            },
            OK,
        );
        assert_eq!(told.read(None), Some(Fault::Lost));
        told.one(
            |ledger| {
                ledger.write(7, Some(Duration::from_millis(1)));
            },
            OK,
        );
        assert_eq!(told.read(None), None);
    }

    #[test]
    fn each_value_of_a_batch_is_compared() {
        let mut told = Told::new(Strictness::All, Before::Preloaded);
        let value = told.0.workload.values.of(1, 0).to_vec();
        let raw = [format!("*2\r\n${}\r\n", value.len()).as_bytes(), &value, b"\r\n$-1\r\n"].concat();
        let both = |ledger: &mut Ledger| [1, 2].into_iter().for_each(|number| ledger.read(number));
        let items = Kind::Items { count: 2, nulls: 1, push: false };
        assert_eq!(told.one(both, (&raw, items)), Some(Fault::Lost));
        assert_eq!(told.0.take_news(), (2, vec!["k2 lost its last acknowledged write".to_owned()]));
    }
}
