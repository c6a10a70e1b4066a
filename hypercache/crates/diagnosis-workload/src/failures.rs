//! The recent errors, refusals and disconnects, by client and reason. `DIAGNOSE` reports those that persist.
//!
//! Every place that counts a failure in a metric also records it here. The table is bounded: when it is full, new rows
//! lose their details, but no reason is ever left out.

use std::hash::{BuildHasher, Hash};
use std::net::IpAddr;
use std::sync::LazyLock;
use std::time::Instant;

use hashbrown::HashMap;
use hypercache_data::keyspace::entry::UnixMillis;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::activity::Source;
use crate::usage::Owner;

/// A gap longer than this ends a failure. The next occurrence resets the row's counts, unless the reason is in
/// `LOSSES`.
pub const PAUSE_SECONDS_MAX: u64 = 30;
/// How long a row is reported after its last occurrence.
const REPORTED_SECONDS: u64 = 60;
/// How long a row is reported after its last occurrence if messages were lost.
const LOSS_REPORTED_SECONDS: u64 = 300;
/// Once the table has this many rows, a new row has only a class and a reason.
const ROWS_MAX: usize = 256;
/// Once a host has this many rows, its new rows have only a class, a reason and the host.
const ROWS_PER_HOST_MAX: usize = 32;
const CHANNEL_BYTES_MAX: usize = 256;

/// The reasons for closing a connection that lose its unsent messages.
pub const LOSSES: [&str; 2] = ["output_limit", "evicted"];

static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);

/// What happened to a client, or what it did.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Class {
    /// The client disconnected other clients.
    Kill,
    /// The client added a script to the cache.
    NewScript,
    /// The client's connection was refused.
    Refusal,
    Authentication,
    /// The node closed its connection.
    Disconnect,
    /// A command or an HTTP request failed. This also stands for the classes of later versions.
    #[default]
    #[serde(other)]
    Command,
}

/// One occurrence. No field but `channel` may contain key text or values.
#[derive(Debug, Clone, Copy, Default)]
pub struct Occurrence<'a> {
    pub class: Class,
    /// An error code, or the `event.reason` of the log line.
    pub reason: &'static str,
    /// A command's name, or an HTTP method and route.
    pub command: &'a str,
    pub script: &'a str,
    /// More about the reason.
    pub message: &'a str,
    /// The user that the occurrence concerns, if the client is not logged in as that user.
    pub user: Option<&'a str>,
    pub channel: Option<&'a [u8]>,
    /// The index of the store, if the reason lies in one.
    pub store: Option<usize>,
}

impl Occurrence<'_> {
    pub fn new(class: Class, reason: &'static str) -> Self {
        Self { class, reason, ..Self::default() }
    }
}

/// The client that an occurrence concerns.
pub struct Party<'a> {
    pub id: u64,
    /// Its host is `None` if the address is unknown.
    pub source: Source,
    /// Called only for a new row, because it allocates.
    pub owner: &'a dyn Fn() -> Owner,
}

/// The occurrences with one client, reason and command, since the last long pause.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Failure {
    pub class: Class,
    pub reason: String,
    pub command: String,
    pub script: String,
    pub message: String,
    pub channel: Option<Box<[u8]>>,
    pub store: Option<usize>,
    /// Empty if the client is unknown.
    pub owner: Owner,
    pub address: Option<IpAddr>,
    pub count: u64,
    /// The first occurrence.
    pub since: UnixMillis,
    /// The number of different seconds with an occurrence.
    pub seconds: u64,
    /// Bit n is set if there was an occurrence n seconds ago.
    pub recent: u64,
    /// Seconds since the last occurrence.
    pub age: u64,
}

#[derive(Debug)]
struct Row {
    /// As of the last occurrence.
    failure: Failure,
    last: Instant,
    last_client: u64,
}

impl Row {
    /// The whole seconds that have begun between the last occurrence and `now`.
    fn age(&self, now: Instant) -> u64 {
        let second = |at: Instant| at.saturating_duration_since(*EPOCH).as_secs();
        second(now).saturating_sub(second(self.last))
    }

    fn at(&self, now: Instant) -> Failure {
        let age = self.age(now);
        Failure { age, recent: shifted(self.failure.recent, age), ..self.failure.clone() }
    }
}

fn shifted(recent: u64, seconds: u64) -> u64 {
    if seconds < u64::BITS.into() { recent << seconds } else { 0 }
}

/// One node's table. The key of a row is a hash of its client, reason and command, so a repetition allocates nothing.
#[derive(Debug, Default)]
pub struct Failures(Mutex<HashMap<u64, Row>>);

impl Failures {
    /// Whether the latest occurrence of a row is from this connection, at or after `since`.
    pub fn has_noted(&self, client_id: u64, since: Instant) -> bool {
        self.0.lock().values().any(|row| row.last_client == client_id && row.last >= since)
    }

    /// Returns the rows that are recent enough to report, and removes the older rows.
    pub fn recent(&self, now: Instant) -> Vec<Failure> {
        let mut rows = self.0.lock();
        forget(&mut rows, now);
        rows.values().map(|row| row.at(now)).collect()
    }

    pub fn note(
        &self,
        client: &Party<'_>,
        occurrence: Occurrence<'_>,
        (now, unix_now): (Instant, UnixMillis),
    ) {
        let Occurrence { class, reason, command, script, message, channel, store, .. } = occurrence;
        let Source { host, name, user: ref logged_in, .. } = client.source;
        let user = occurrence.user.or(logged_in.as_deref()).unwrap_or_default();
        let mut rows = self.0.lock();
        let mut key = hash(&rows, (class, reason, host, command, script, user, name, store));
        let (mut has_host, mut has_details) = (host.is_some(), true);
        if !rows.contains_key(&key) {
            forget(&mut rows, now);
            let of_host = rows.values().filter(|row| host.is_some() && row.failure.address == host).count();
            if of_host >= ROWS_PER_HOST_MAX || rows.len() >= ROWS_MAX {
                (key, has_details) = (hash(&rows, (class, reason, host)), false);
            }
            if rows.len() >= ROWS_MAX && !rows.contains_key(&key) {
                (key, has_host) = (hash(&rows, (class, reason)), false);
            }
        }
        let row = rows.entry(key).or_insert_with(|| {
            let mut failure = Failure { class, reason: reason.to_owned(), ..Failure::default() };
            if let Some(host) = host.filter(|_| has_host) {
                (failure.address, failure.owner.host) = (Some(host), host.to_string());
            }
            if has_details {
                (failure.command, failure.script, failure.store) =
                    (command.to_owned(), script.to_owned(), store);
            }
            if has_host && has_details {
                failure.owner = Owner { user: user.to_owned(), ..(client.owner)() };
            }
            Row { failure, last: now, last_client: client.id }
        });
        let (age, failure) = (row.age(now), &mut row.failure);
        if failure.count == 0 || age > PAUSE_SECONDS_MAX && !LOSSES.contains(&reason) {
            (failure.count, failure.seconds, failure.recent, failure.since) = (0, 0, 0, unix_now);
        }
        failure.seconds += u64::from(age > 0 || failure.count == 0);
        failure.count += 1;
        failure.recent = shifted(failure.recent, age) | 1;
        message.clone_into(&mut failure.message);
        if let Some(channel) = channel.filter(|channel| channel.len() <= CHANNEL_BYTES_MAX) {
            failure.channel = Some(channel.into());
        }
        (row.last, row.last_client) = (row.last.max(now), client.id);
    }
}

fn hash(rows: &HashMap<u64, Row>, key: impl Hash) -> u64 {
    rows.hasher().hash_one(key)
}

fn forget(rows: &mut HashMap<u64, Row>, now: Instant) {
    rows.retain(|_, row| {
        let age = row.age(now);
        age <= REPORTED_SECONDS
            || age <= LOSS_REPORTED_SECONDS && LOSSES.contains(&row.failure.reason.as_str())
    });
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;

    fn client(host: u16) -> Party<'static> {
        let [high, low] = host.to_be_bytes();
        let source = Source { host: Some([10, 0, high, low].into()), ..Source::default() };
        Party { id: 1, source, owner: &Owner::default }
    }

    fn at(second: u64) -> Instant {
        *EPOCH + Duration::from_secs(second)
    }

    #[test]
    fn a_row_counts_seconds_until_a_long_pause() {
        let (failures, client) = (Failures::default(), client(1));
        let note = |second| failures.note(&client, Occurrence::new(Class::Command, "ERR"), (at(second), 0));
        let state =
            |second| failures.recent(at(second)).first().map(|it| (it.count, it.seconds, it.recent, it.age));
        [0, 0, 1, 4].into_iter().for_each(note);
        assert_eq!(state(5), Some((4, 3, 0b11_0010, 1)));
        note(40);
        assert_eq!((state(40), state(101)), (Some((1, 1, 1, 0)), None));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(8))]

        #[test]
        fn the_table_is_bounded_and_loses_no_occurrence(
            hosts in 1..600_u16,
            occurrences in prop::collection::vec(any::<(u16, u8, bool)>(), 0..1500),
        ) {
            let failures = Failures::default();
            for (host, command, is_full) in &occurrences {
                let (command, reason) = (&command.to_string(), if *is_full { "OOM" } else { "ERR" });
                let occurrence = Occurrence { command, ..Occurrence::new(Class::Command, reason) };
                failures.note(&client(host % hosts), occurrence, (at(0), 0));
            }
            let rows = failures.recent(at(0));
            prop_assert!(rows.len() <= ROWS_MAX + 2);
            let full: u64 = rows.iter().filter(|it| it.reason == "OOM").map(|it| it.count).sum();
            prop_assert_eq!(full as usize, occurrences.iter().filter(|it| it.2).count());
        }
    }
}
