//! Remembers how each replica's links have ended, across its connections. A replica retries forever, so it is the
//! primary that has to back off.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use hypercache_base::backoff::Backoff;

/// The delay after the first failure, and the limit up to which the delay doubles.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));
/// A link that works for this long clears the replica's failures.
const HEALTHY_AFTER: Duration = Duration::from_secs(60);
/// After this many consecutive links shorter than `HEALTHY_AFTER`, each further short link counts as a failure.
const SHORT_LINKS_MAX: u32 = 10;
/// A refused replica is no longer reported once it has not tried for this long.
const GONE_AFTER: Duration = Duration::from_secs(10);
const RECORDS_MAX: usize = 64;

const NOT_LOADED: &str = "the replica has disconnected without loading the RDB file; its log says why";
const UNSTABLE: &str = "the replica keeps disconnecting; its log says why";

/// A replica's host and announced port.
pub(super) type Peer = (String, u16);

#[derive(Default)]
pub(super) struct Attempts(BTreeMap<Peer, Record>);

#[derive(Default)]
struct Record {
    failures: u32,
    short_links: u32,
    penalty: Option<Penalty>,
    /// Why the replica's last request was refused, if it was.
    refusal: Option<String>,
    /// The last reason that was logged since the replica was healthy.
    logged: Option<String>,
    has_loaded_field_ttls: bool,
    seen: Option<Instant>,
}

/// A back-off, and the failure that caused it.
struct Penalty {
    until: Instant,
    reason: String,
    delays_partial_resyncs: bool,
}

/// A link that has ended.
pub(super) struct Link<'a> {
    /// Why this node ended the link, if it did.
    pub failure: Option<&'a str>,
    /// Whether it began with a full sync.
    pub is_full: bool,
    /// Whether its RDB file had hash field TTLs.
    pub has_field_ttls: bool,
    /// When the replica first acknowledged an offset.
    pub acknowledged: Option<Instant>,
}

/// A replica that keeps asking and is refused, as `INFO` shows it.
#[derive(Debug, Clone)]
pub struct Refused {
    /// The replica's host.
    pub host: String,
    /// The replica's port.
    pub port: u16,
    /// Why the replica is refused. The text names no key.
    pub reason: String,
}

impl Record {
    fn is_recent(&self, now: Instant) -> bool {
        self.seen.is_some_and(|seen| now < seen + GONE_AFTER)
    }
}

impl Attempts {
    /// The remaining time of the replica's back-off, and its reason. A partial resync is cheap, so it is delayed only
    /// if the replica's links keep ending early.
    pub(super) fn backoff(&self, peer: &Peer, is_full: bool, now: Instant) -> Option<(Duration, &str)> {
        let Penalty { until, reason, delays_partial_resyncs } = self.0.get(peer)?.penalty.as_ref()?;
        (now < *until && (is_full || *delays_partial_resyncs)).then(|| (*until - now, reason.as_str()))
    }

    pub(super) fn has_loaded_field_ttls(&self, peer: &Peer) -> bool {
        self.0.get(peer).is_some_and(|record| record.has_loaded_field_ttls)
    }

    /// Records a refusal. Returns false if it is a retry that is refused for the same reason.
    pub(super) fn refuse(&mut self, peer: &Peer, reason: &str, now: Instant) -> bool {
        let is_retry = self.0.get(peer).is_some_and(|record| record.is_recent(now));
        let record = self.record(peer, now);
        record.refusal = Some(reason.to_owned());
        record.logged.replace(reason.to_owned()).is_none_or(|logged| logged != reason || !is_retry)
    }

    pub(super) fn accept(&mut self, peer: &Peer, now: Instant) {
        self.record(peer, now).refusal = None;
    }

    pub(super) fn end(&mut self, peer: &Peer, link: &Link<'_>, now: Instant) {
        let record = self.record(peer, now);
        if link.is_full {
            record.has_loaded_field_ttls = link.has_field_ttls && link.acknowledged.is_some();
        }
        if link.acknowledged.is_some_and(|since| now.saturating_duration_since(since) >= HEALTHY_AFTER) {
            (record.failures, record.short_links, record.logged) = (0, 0, None);
        } else {
            record.short_links = record.short_links.saturating_add(1);
        }
        let not_loaded = (link.is_full && link.acknowledged.is_none()).then_some(NOT_LOADED);
        let unstable = (record.short_links > SHORT_LINKS_MAX).then_some(UNSTABLE);
        let failure = link.failure.or(not_loaded);
        if let Some(reason) = failure.or(unstable) {
            let delay = BACKOFF.delay(record.failures);
            record.failures = record.failures.saturating_add(1);
            let (until, reason) = (now + delay, reason.to_owned());
            record.penalty = Some(Penalty { until, reason, delays_partial_resyncs: failure.is_none() });
        }
    }

    /// Lets every replica try again immediately.
    pub(super) fn end_backoffs(&mut self) {
        self.0.values_mut().for_each(|record| (record.failures, record.penalty) = (0, None));
    }

    pub(super) fn refused(&self, now: Instant) -> Vec<Refused> {
        let refused = |((host, port), record): (&Peer, &Record)| {
            let reason = record.refusal.clone().filter(|_| *port != 0 && record.is_recent(now))?;
            Some(Refused { host: host.clone(), port: *port, reason })
        };
        self.0.iter().filter_map(refused).collect()
    }

    fn record(&mut self, peer: &Peer, now: Instant) -> &mut Record {
        if self.0.len() >= RECORDS_MAX
            && !self.0.contains_key(peer)
            && let Some(oldest) =
                self.0.iter().min_by_key(|(_, record)| record.seen).map(|(peer, _)| peer.clone())
        {
            self.0.remove(&oldest);
        }
        let record = self.0.entry(peer.clone()).or_default();
        record.seen = Some(now);
        record
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(is_full: bool, acknowledged: Option<Instant>) -> Link<'static> {
        Link { failure: None, is_full, has_field_ttls: false, acknowledged }
    }

    #[test]
    fn the_delay_doubles_until_a_link_is_healthy() {
        let (mut attempts, peer, mut now) = (Attempts::default(), ("a".to_owned(), 1), Instant::now());
        for (attempt, seconds) in [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300].into_iter().enumerate() {
            attempts.end(&peer, &link(true, None), now);
            assert_eq!(attempts.backoff(&peer, true, now), Some((Duration::from_secs(seconds), NOT_LOADED)));
            assert_eq!(attempts.backoff(&peer, false, now), None);
            assert_eq!(attempts.refuse(&peer, NOT_LOADED, now), attempt == 0);
            assert_eq!(attempts.refused(now).len(), 1);
            now += Duration::from_secs(seconds);
            assert_eq!(attempts.backoff(&peer, true, now), None);
        }
        assert!(attempts.refused(now).is_empty());
        let (slow, later) = (Link { failure: Some("slow"), ..link(true, Some(now)) }, now + HEALTHY_AFTER);
        attempts.end(&peer, &slow, later);
        assert_eq!(attempts.backoff(&peer, true, later), Some((BACKOFF.delay(0), "slow")));
    }

    #[test]
    fn partial_resyncs_in_a_loop_back_off_too() {
        let (mut attempts, peer, now) = (Attempts::default(), ("a".to_owned(), 1), Instant::now());
        for _ in 0..=SHORT_LINKS_MAX {
            assert_eq!(attempts.backoff(&peer, false, now), None);
            attempts.end(&peer, &link(false, Some(now)), now);
        }
        assert_eq!(attempts.backoff(&peer, false, now), Some((BACKOFF.delay(0), UNSTABLE)));
        (2..200).for_each(|port| attempts.accept(&("b".to_owned(), port), now));
        assert_eq!(attempts.0.len(), RECORDS_MAX);
    }
}
