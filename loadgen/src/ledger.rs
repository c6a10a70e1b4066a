//! Verifies reads against the earlier writes of a connection, which is the only writer of its keys.
//!
//! Each value is derived from its key and a version, so it can be checked without storing it. A request without a reply
//! may take effect at any later time, so both outcomes are accepted from then on.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hypercache_base::named_enum;
use hypercache_resp::frame::{Frame, FrameLimits, Kind, decode};

use crate::request::Workload;

/// The clock error that TTL checks tolerate.
const SLACK: Duration = Duration::from_millis(500);

/// The number of earlier versions that an unexpected value is compared with.
const VERSIONS_COMPARED: u32 = 1000;

/// The number of mismatches that are described. All are counted.
const EXAMPLES_MAX: usize = 10;

/// What counts as a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Strictness {
    /// Detect wrong and lost values.
    All,
    /// Detect wrong values only, for servers that may evict keys.
    Values,
}

/// The state of the keys at the start of a phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InitialState {
    Unknown,
    /// Every key holds version 0.
    Preloaded,
}

named_enum! {
    /// The kinds of mismatch.
    pub enum Fault as label {
        /// An acknowledged write is missing.
        Lost = "VERIFY_LOST",
        /// An earlier value of the key.
        Stale = "VERIFY_STALE",
        /// A deleted value has reappeared.
        Returned = "VERIFY_RETURNED",
        /// A value has outlived its TTL.
        Expired = "VERIFY_EXPIRED",
        /// A value that was never written to the key.
        Wrong = "VERIFY_WRONG",
    }
}

impl Fault {
    const fn description(self) -> &'static str {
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
struct KeyState {
    now: Held,
    /// The earliest and the latest time at which the key expires.
    end: Option<(Instant, Instant)>,
    /// The last version that was issued.
    newest: u32,
    /// States that requests without a reply may have caused, or may still cause.
    unsettled: Vec<Held>,
    /// Whether the key may expire at any time.
    may_expire: bool,
}

/// What a request does to one key.
#[derive(Debug, Clone, Copy)]
pub enum Step {
    Read,
    /// A read that sets a new TTL.
    Renew(Duration),
    Write(u32, Option<Duration>),
    Delete,
    Expire(Duration),
}

#[derive(Debug)]
struct Access {
    /// The index of the request in its pipeline.
    request: usize,
    number: u64,
    step: Step,
    settled: bool,
}

/// The expected state of one connection's keys.
#[derive(Debug)]
pub struct Ledger {
    workload: Arc<Workload>,
    strictness: Strictness,
    before: InitialState,
    states: HashMap<u64, KeyState>,
    accesses: Vec<Access>,
    requests: usize,
    sent: Instant,
    checked: u64,
    examples: Vec<String>,
}

impl Ledger {
    pub fn new(workload: Arc<Workload>, strictness: Strictness, before: InitialState) -> Self {
        Self {
            workload,
            strictness,
            before,
            states: HashMap::new(),
            accesses: Vec::new(),
            requests: 0,
            sent: Instant::now(),
            checked: 0,
            examples: Vec::new(),
        }
    }

    /// Starts a new pipeline. Unanswered requests of the previous one become uncertain.
    pub fn begin(&mut self) {
        for access in std::mem::take(&mut self.accesses) {
            if !access.settled {
                self.mark_uncertain(access.number, access.step);
            }
        }
        self.requests = 0;
        self.sent = Instant::now();
    }

    /// Starts the next request of the pipeline. The methods below record what it does.
    pub const fn next_request(&mut self) {
        self.requests += 1;
    }

    /// Returns the version to write.
    pub fn write(&mut self, number: u64, ttl: Option<Duration>) -> u32 {
        let state = self.state(number);
        state.newest = state.newest.wrapping_add(1);
        let version = state.newest;
        self.access(number, Step::Write(version, ttl));
        version
    }

    pub fn access(&mut self, number: u64, step: Step) {
        let request = self.requests.saturating_sub(1);
        self.accesses.push(Access { request, number, step, settled: false });
    }

    fn state(&mut self, number: u64) -> &mut KeyState {
        let now = match self.before {
            InitialState::Unknown => Held::Unknown,
            InitialState::Preloaded => Held::Version(0),
        };
        let may_expire = self.workload.ttl != crate::values::Ttl::None;
        let first = || KeyState { now, end: None, newest: 0, unsettled: Vec::new(), may_expire };
        self.states.entry(number).or_insert_with(first)
    }

    /// Checks the reply to a request of the pipeline. Returns the first mismatch.
    pub fn settle(&mut self, request: usize, raw: &[u8], kind: Kind<'_>, at: Instant) -> Option<Fault> {
        let first = self.accesses.partition_point(|access| access.request < request);
        let last = self.accesses.partition_point(|access| access.request <= request);
        let failed = matches!(kind, Kind::Error(_));
        let reads = self.accesses[first..last]
            .iter()
            .any(|access| matches!(access.step, Step::Read | Step::Renew(_)));
        let mut found = if reads && !failed { values(raw) } else { Vec::new() }.into_iter();
        let mut fault = None;
        for position in first..last {
            let Access { number, step, .. } = self.accesses[position];
            self.accesses[position].settled = true;
            if failed {
                // Most errors mean that nothing was written, but not all.
                self.mark_uncertain(number, step);
                continue;
            }
            let seen = match step {
                Step::Read | Step::Renew(_) => self.compare(number, found.next().flatten().as_deref(), at),
                Step::Delete | Step::Expire(_) if kind == Kind::Integer(0) => self.compare(number, None, at),
                _ => None,
            };
            self.apply(number, step, at);
            if let Some(seen) = seen {
                self.add_example(number, seen);
                fault = fault.or(Some(seen));
            }
        }
        fault
    }

    /// Records the effect of an acknowledged request.
    fn apply(&mut self, number: u64, step: Step, at: Instant) {
        let sent = self.sent;
        let end = |ttl: Duration| (sent + ttl, at + ttl + SLACK);
        let state = self.state(number);
        match step {
            Step::Read => {}
            Step::Renew(ttl) | Step::Expire(ttl) => {
                state.end = (state.now != Held::Nothing).then_some(end(ttl));
                state.may_expire &= !state.unsettled.is_empty();
            }
            Step::Write(version, ttl) => {
                state.now = Held::Version(version);
                state.end = ttl.map(end);
                state.may_expire &= !state.unsettled.is_empty();
            }
            Step::Delete => (state.now, state.end) = (Held::Nothing, None),
        }
    }

    /// Records the possible effect of a request with an unknown outcome.
    fn mark_uncertain(&mut self, number: u64, step: Step) {
        let state = self.state(number);
        match step {
            Step::Read => {}
            Step::Renew(_) | Step::Expire(_) => {
                state.may_expire = true;
                state.unsettled.push(Held::Nothing);
            }
            Step::Write(version, ttl) => {
                state.may_expire |= ttl.is_some();
                state.unsettled.push(Held::Version(version));
            }
            Step::Delete => state.unsettled.push(Held::Nothing),
        }
    }

    /// Compares a read with the expected state, and then adopts the observed state.
    fn compare(&mut self, number: u64, found: Option<&[u8]>, at: Instant) -> Option<Fault> {
        self.checked += 1;
        let (strictness, sent, workload) = (self.strictness, self.sent, Arc::clone(&self.workload));
        let is = |version: u32| found == Some(workload.values.of(number, version));
        let state = self.state(number);
        let now = state.now;
        let Some(_) = found else {
            let may_be_gone = state.may_expire
                || strictness == Strictness::Values
                || state.end.is_some_and(|(from, _)| at + SLACK >= from)
                || state.unsettled.contains(&Held::Nothing);
            state.now = Held::Nothing;
            return (matches!(now, Held::Version(_)) && !may_be_gone).then_some(Fault::Lost);
        };
        match now {
            Held::Unknown => return None,
            Held::Version(version) if is(version) => {
                return state.end.is_some_and(|(_, by)| sent > by).then_some(Fault::Expired);
            }
            _ => {}
        }
        let late =
            state.unsettled.iter().position(|held| matches!(held, Held::Version(version) if is(*version)));
        if let Some(position) = late {
            state.now = state.unsettled.swap_remove(position);
            (state.end, state.may_expire) =
                (None, state.may_expire || workload.ttl != crate::values::Ttl::None);
            return None;
        }
        // Report the mismatch only once. The next write makes the state known again.
        state.now = Held::Unknown;
        let earlier = state.newest.saturating_sub(VERSIONS_COMPARED)..=state.newest;
        Some(match now {
            _ if !earlier.rev().any(is) => Fault::Wrong,
            Held::Nothing => Fault::Returned,
            _ => Fault::Stale,
        })
    }

    fn add_example(&mut self, number: u64, fault: Fault) {
        if self.examples.len() < EXAMPLES_MAX {
            let mut key = Vec::new();
            self.workload.keys.pattern.write(b"", number, &mut key);
            self.examples.push(format!("{} {}", String::from_utf8_lossy(&key), fault.description()));
        }
    }

    /// Returns the number of reads verified since the last call, and descriptions of the first mismatches.
    pub fn take_results(&mut self) -> (u64, Vec<String>) {
        (std::mem::take(&mut self.checked), std::mem::take(&mut self.examples))
    }
}

/// Extracts the values from the reply to a read.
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

    struct Fixture(Ledger);

    impl Fixture {
        fn new(strictness: Strictness, before: InitialState) -> Self {
            Self(Ledger::new(Arc::new(crate::request::tests::workload("none", 0.0)), strictness, before))
        }

        fn one(&mut self, access: impl FnOnce(&mut Ledger), (raw, kind): (&[u8], Kind<'_>)) -> Option<Fault> {
            self.0.begin();
            self.0.next_request();
            access(&mut self.0);
            self.0.settle(0, raw, kind, Instant::now())
        }

        fn read(&mut self, version: Option<u32>) -> Option<Fault> {
            let Some(version) = version else { return self.one(|ledger| ledger.access(7, Step::Read), NULL) };
            let value = self.0.workload.values.of(7, version);
            let raw = [format!("${}\r\n", value.len()).as_bytes(), value, b"\r\n"].concat();
            self.one(|ledger| ledger.access(7, Step::Read), (&raw, Kind::Value(value.len())))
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

        /// Sends a write that gets no reply.
        fn lose_write(&mut self) {
            self.0.begin();
            self.0.next_request();
            self.0.write(7, None);
        }
    }

    #[test]
    fn consistent_reads_pass() {
        let mut fixture = Fixture::new(Strictness::All, InitialState::Preloaded);
        assert_eq!(fixture.read(Some(0)), None);
        fixture.write();
        assert_eq!((fixture.read(Some(1)), fixture.read(Some(1))), (None, None));
        assert_eq!(fixture.one(|ledger| ledger.access(7, Step::Delete), ONE), None);
        assert_eq!(fixture.read(None), None);
        assert_eq!(fixture.0.take_results(), (4, Vec::new()));
    }

    #[test]
    fn each_mismatch_is_classified_and_reported_once() {
        let mut fixture = Fixture::new(Strictness::All, InitialState::Preloaded);
        fixture.write();
        assert_eq!((fixture.read(Some(0)), fixture.read(Some(0))), (Some(Fault::Stale), None));
        fixture.write();
        assert_eq!((fixture.read(None), fixture.read(None)), (Some(Fault::Lost), None));
        assert_eq!(fixture.read(Some(2)), Some(Fault::Returned));
        fixture.write();
        let foreign = (&b"$3\r\nabc\r\n"[..], Kind::Value(3));
        assert_eq!(fixture.one(|ledger| ledger.access(7, Step::Read), foreign), Some(Fault::Wrong));
        let ttl = Duration::from_millis(1);
        fixture.one(
            |ledger| {
                ledger.write(7, Some(ttl));
            },
            OK,
        );
        std::thread::sleep(SLACK + 20 * ttl);
        assert_eq!(fixture.read(Some(4)), Some(Fault::Expired));
        let (checked, description) = fixture.0.take_results();
        assert_eq!((checked, description.len()), (7, 5));
        assert_eq!(description[1], "k7 lost its last acknowledged write");
    }

    #[test]
    fn an_unanswered_write_may_take_effect_at_any_time() {
        let mut fixture = Fixture::new(Strictness::All, InitialState::Preloaded);
        fixture.lose_write();
        assert_eq!(
            (fixture.read(Some(0)), fixture.read(Some(1)), fixture.read(Some(0))),
            (None, None, Some(Fault::Stale))
        );
        fixture.lose_write();
        fixture.write();
        assert_eq!((fixture.read(Some(3)), fixture.read(Some(2))), (None, None));
    }

    #[test]
    fn misses_are_accepted_with_eviction_or_without_a_preload() {
        let mut fixture = Fixture::new(Strictness::Values, InitialState::Preloaded);
        assert_eq!((fixture.read(None), fixture.read(Some(0))), (None, Some(Fault::Returned)));
        let mut fixture = Fixture::new(Strictness::All, InitialState::Unknown);
        assert_eq!((fixture.read(Some(9)), fixture.read(None)), (None, None));
        fixture.write();
        assert_eq!(fixture.read(None), Some(Fault::Lost));
    }

    #[test]
    fn an_expired_ttl_explains_a_miss() {
        let mut fixture = Fixture::new(Strictness::All, InitialState::Preloaded);
        fixture.one(
            |ledger| {
                ledger.write(7, Some(Duration::from_secs(60)));
            },
            OK,
        );
        assert_eq!(fixture.read(None), Some(Fault::Lost));
        fixture.one(
            |ledger| {
                ledger.write(7, Some(Duration::from_millis(1)));
            },
            OK,
        );
        assert_eq!(fixture.read(None), None);
    }

    #[test]
    fn each_value_of_a_batch_is_compared() {
        let mut fixture = Fixture::new(Strictness::All, InitialState::Preloaded);
        let value = fixture.0.workload.values.of(1, 0).to_vec();
        let raw = [format!("*2\r\n${}\r\n", value.len()).as_bytes(), &value, b"\r\n$-1\r\n"].concat();
        let both =
            |ledger: &mut Ledger| [1, 2].into_iter().for_each(|number| ledger.access(number, Step::Read));
        let items = Kind::Items { count: 2, nulls: 1, push: false };
        assert_eq!(fixture.one(both, (&raw, items)), Some(Fault::Lost));
        assert_eq!(fixture.0.take_results(), (2, vec!["k2 lost its last acknowledged write".to_owned()]));
    }
}
