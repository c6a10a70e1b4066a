//! Which hosts hold a node's connections, and whose idle connections or subscriptions pile up.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_diagnosis_workload::usage::Owner;
use hypercache_session::topics::TOPICS;
use hypercache_session::{Client, Clients};
use hypercache_store::clock::unix_millis;
use serde::{Deserialize, Serialize};

use crate::vitals::PERIOD_TICKS;

/// The share of `maxclients` from which a node is near its limit, as in the alert rules.
pub(crate) const NEAR_LIMIT: f64 = 0.8;
/// A connection is idle after this long without a command.
const IDLE: Duration = Duration::from_secs(4);
/// The hosts with the most idle connections are followed.
const HOSTS_MAX: usize = 16;
/// Idle connections leak if they grow in this many consecutive periods of one of these numbers of samples.
const PERIODS: usize = 4;
const SCALES: [usize; 3] = [1, 8, 64];
/// The least growth over those periods, unless a tenth of the limit is less.
const GROWTH_MIN: usize = 20;
const SUBSCRIPTION_GROWTH_MIN: usize = 1000;
/// How long the largest holder is remembered, which covers the refusals that it has caused.
const REMEMBERED: Duration = Duration::from_secs(60);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Connections {
    pub open: usize,
    pub limit: usize,
    /// Whether the open file limit has lowered `limit`.
    pub lacks_descriptors: bool,
    /// The host with the most connections, if the node is near its limit or just was.
    pub largest: Option<Holder>,
    pub leaks: Vec<Holder>,
    pub subscriptions: Vec<SubscriptionLeak>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct SubscriptionLeak {
    pub host: String,
    pub subscriptions: usize,
    /// Per second.
    pub growth: f64,
    pub since: UnixMillis,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Holder {
    /// Its newest idle connection, or else its newest one. It always has the host.
    pub owner: Owner,
    pub open: usize,
    pub idle: usize,
    #[serde(skip)]
    pub subscriptions: usize,
    /// New idle connections per second, if they leak.
    pub growth: f64,
    /// When the leak began.
    pub since: Option<UnixMillis>,
}

/// Each host's latest state, and an amount at each sample, the newest first.
type Followed = BTreeMap<IpAddr, (Holder, VecDeque<usize>)>;

#[derive(Debug, Default)]
pub(super) struct Hosts {
    /// By idle connections.
    followed: Followed,
    subscribers: Followed,
    largest: Option<(Holder, Instant)>,
}

/// The hosts with the most idle connections, and those with the most subscriptions.
type Sample = [Vec<(IpAddr, Holder)>; 2];

impl Hosts {
    pub(super) fn measure(clients: &Clients) -> Sample {
        [largest(clients, |holder| holder.idle), largest(clients, |holder| holder.subscriptions)]
    }

    pub(super) fn add_sample(&mut self, [idle, subscribers]: Sample) {
        follow(&mut self.followed, idle, |holder| holder.idle);
        follow(&mut self.subscribers, subscribers, |holder| holder.subscriptions);
    }

    pub(super) fn connections(
        &mut self,
        clients: &Clients,
        (limit, lacks_descriptors): (usize, bool),
        now: Instant,
    ) -> Connections {
        let open = clients.len();
        if open as f64 > limit as f64 * NEAR_LIMIT {
            self.largest = largest(clients, |it| it.open).into_iter().next().map(|(_, holder)| (holder, now));
        }
        self.largest.take_if(|(_, seen)| now - *seen > REMEMBERED);
        let leaks = self.followed.values().filter_map(|(holder, samples)| {
            let (growth, seconds) = leak(samples, GROWTH_MIN.min(limit / 10))?;
            Some(Holder {
                growth,
                since: Some(unix_millis().saturating_sub(seconds * 1000)),
                ..holder.clone()
            })
        });
        let largest = self.largest.as_ref().map(|(holder, _)| holder.clone());
        let subscriptions = self.subscribers.values().filter_map(|(holder, samples)| {
            let (growth, seconds) = leak(samples, SUBSCRIPTION_GROWTH_MIN)?;
            let (host, since) = (holder.owner.host.clone(), unix_millis().saturating_sub(seconds * 1000));
            Some(SubscriptionLeak { host, subscriptions: holder.subscriptions, growth, since })
        });
        let (leaks, subscriptions) = (leaks.collect(), subscriptions.collect());
        Connections { open, limit, lacks_descriptors, largest, leaks, subscriptions }
    }
}

fn follow(followed: &mut Followed, hosts: Vec<(IpAddr, Holder)>, amount: fn(&Holder) -> usize) {
    let mut before = std::mem::take(followed);
    for (host, holder) in hosts {
        let mut samples = before.remove(&host).map_or_else(|| VecDeque::from([0]), |(_, samples)| samples);
        samples.push_front(amount(&holder));
        samples.truncate(PERIODS * SCALES[SCALES.len() - 1] + 1);
        followed.insert(host, (holder, samples));
    }
}

/// The hosts with the most of something, the largest first.
fn largest(clients: &Clients, amount: fn(&Holder) -> usize) -> Vec<(IpAddr, Holder)> {
    let mut hosts = BTreeMap::<IpAddr, (Holder, bool, Arc<Client>)>::new();
    for client in clients.in_any_order() {
        let is_idle = client.idle() >= IDLE;
        let (holder, was_idle, example) =
            hosts.entry(client.host()).or_insert_with(|| (Holder::default(), is_idle, Arc::clone(&client)));
        (holder.open, holder.idle) = (holder.open + 1, holder.idle + usize::from(is_idle));
        holder.subscriptions += TOPICS.iter().map(|topic| client.subscriptions.of(*topic)).sum::<usize>();
        if (is_idle, client.id) > (*was_idle, example.id) {
            (*was_idle, *example) = (is_idle, client);
        }
    }
    let mut hosts: Vec<_> = hosts.into_iter().collect();
    hosts.sort_by_key(|(_, (holder, ..))| Reverse(amount(holder)));
    let described = hosts.into_iter().take(HOSTS_MAX).map(|(host, (holder, _, example))| {
        (host, Holder { owner: Owner { host: host.to_string(), ..example.owner() }, ..holder })
    });
    described.collect()
}

/// The growth per second and its duration in seconds, if it is steady. A pool that opens at once, or that fills ever more
/// slowly, does not leak.
fn leak(samples: &VecDeque<usize>, growth_min: usize) -> Option<(f64, u64)> {
    SCALES.into_iter().find_map(|scale| {
        let step = |period: usize| {
            let grown = samples.get(period * scale)?.checked_sub(*samples.get((period + 1) * scale)?)?;
            (grown > 0).then_some(grown)
        };
        let steps: Vec<_> = (0..).map_while(step).collect();
        let latest = steps.get(..PERIODS)?;
        let (total, fastest) = (latest.iter().sum::<usize>(), *latest.iter().max()?);
        // The oldest period may have seen only the beginning of the leak.
        let is_steady = latest[..PERIODS - 1].iter().all(|step| step * 3 >= fastest);
        let seconds = |periods: usize| (periods * scale) as u64 * PERIOD_TICKS;
        (is_steady && total >= growth_min)
            .then(|| (total as f64 / seconds(PERIODS) as f64, seconds(steps.len())))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_steady_growth_is_a_leak() {
        let leak = |oldest_first: &[usize]| leak(&oldest_first.iter().rev().copied().collect(), GROWTH_MIN);
        assert_eq!(leak(&[5, 5, 13, 21, 29, 37]), Some((1.0, 32)));
        assert!(leak(&[0, 2, 42, 82, 122]).is_some());
        let slow: Vec<_> = (0..40).collect();
        assert_eq!(leak(&slow), Some((0.125, 256)));
        for healthy in
            [[0, 200, 200, 200, 200], [0, 100, 150, 170, 175], [0, 1, 2, 3, 4], [10, 40, 20, 50, 80]]
        {
            assert_eq!(leak(&healthy), None, "{healthy:?}");
        }
    }
}
