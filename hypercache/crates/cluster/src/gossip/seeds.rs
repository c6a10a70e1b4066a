//! The configured seeds: their addresses, and which of them answer.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::lookup_host;
use tokio::time::Instant;

use crate::gossip::contacts::canonical;

/// How long a seed must have answered if its address differs from the address that its node advertises, as behind NAT.
/// By then that node is among the live nodes.
const STEADY: Duration = Duration::from_secs(3);
/// A silence longer than this ends a seed's run of uninterrupted answers.
const SILENCE: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct Seeds {
    names: Vec<String>,
    /// The address of this node's socket.
    local: SocketAddr,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The addresses of each name. A name that does not resolve has none.
    resolved: Vec<Vec<SocketAddr>>,
    /// The first and the last of the uninterrupted answers from a seed's address.
    answers: BTreeMap<SocketAddr, (Instant, Instant)>,
    /// The advertised addresses of the live nodes, including this one.
    live: BTreeSet<SocketAddr>,
}

impl Seeds {
    pub fn new(names: Vec<String>, local: SocketAddr) -> Self {
        let state = State { resolved: vec![Vec::new(); names.len()], ..State::default() };
        Self { names, local, state: Mutex::new(state) }
    }

    /// Looks the names up again.
    pub async fn resolve(&self) {
        for (index, name) in self.names.iter().enumerate() {
            let mut found: Vec<SocketAddr> = lookup_host(name).await.into_iter().flatten().collect();
            let has_own_family = |address: &SocketAddr| address.is_ipv4() == self.local.is_ipv4();
            if found.iter().any(has_own_family) {
                found.retain(has_own_family);
            }
            self.state.lock().resolved[index] = found;
        }
    }

    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.state.lock().resolved.concat()
    }

    pub fn contains(&self, address: SocketAddr) -> bool {
        self.state.lock().resolved.iter().any(|addresses| addresses.contains(&canonical(address)))
    }

    /// Records an authenticated datagram.
    pub fn received(&self, from: SocketAddr) {
        let (from, now) = (canonical(from), Instant::now());
        let mut state = self.state.lock();
        if state.resolved.iter().any(|addresses| addresses.contains(&from)) {
            let known = state.answers.get(&from).filter(|(_, last)| now - *last < SILENCE);
            let first = known.map_or(now, |(first, _)| *first);
            state.answers.insert(from, (first, now));
        }
    }

    pub fn set_live(&self, live: BTreeSet<SocketAddr>) {
        self.state.lock().live = live;
    }

    /// Whether every seed has sent something.
    pub fn have_all_replied(&self) -> bool {
        self.failing(|_| true).is_empty()
    }

    /// The seeds that have not answered lately.
    pub fn silent(&self) -> Vec<&str> {
        self.failing(|(_, last)| last.elapsed() < SILENCE)
    }

    /// The seeds that must answer before a cluster forms, because they may already belong to a cluster. A silent
    /// minority is not awaited if the first seed answers and `expect` is a majority of the seeds, because two separate
    /// groups of nodes cannot both meet that condition.
    pub fn awaited(&self, expect: usize) -> Vec<&str> {
        let silent = self.failing(|(first, last)| last - first >= STEADY && last.elapsed() < SILENCE);
        let half = self.names.len() / 2;
        let has_first = self.names.first().is_some_and(|first| !silent.contains(&first.as_str()));
        if has_first && expect > half && self.names.len() - silent.len() > half { Vec::new() } else { silent }
    }

    /// The seeds that do not resolve, or that have an address with neither a live node nor sufficient answers.
    fn failing(&self, is_sufficient: impl Fn((Instant, Instant)) -> bool) -> Vec<&str> {
        let state = self.state.lock();
        let answers = |address: &SocketAddr| {
            *address == self.local
                || state.live.contains(address)
                || state.answers.get(address).copied().is_some_and(&is_sufficient)
        };
        let seeds = self.names.iter().zip(&state.resolved);
        let failing = seeds.filter(|(_, addresses)| addresses.is_empty() || !addresses.iter().all(answers));
        failing.map(|(name, _)| name.as_str()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    /// The seeds of the node at port 1.
    async fn seeds(ports: &[u16]) -> Seeds {
        let seeds = Seeds::new(ports.iter().map(|port| at(*port).to_string()).collect(), at(1));
        seeds.resolve().await;
        seeds
    }

    #[tokio::test]
    async fn a_cluster_forms_without_a_seed_only_if_no_other_can() {
        for (ports, live, expect, awaited) in [
            (&[][..], &[][..], 1, 0),
            (&[1], &[], 1, 0),
            (&[2], &[], 1, 1),
            (&[1, 2], &[], 1, 1),
            (&[1, 2], &[2], 1, 0),
            (&[1, 2, 3], &[2], 1, 1),
            (&[1, 2, 3, 4], &[2, 3], 3, 0),
            (&[4, 1, 2, 3], &[2, 3], 3, 1),
            (&[1, 2, 3, 4, 5, 6], &[2, 3], 3, 3),
        ] {
            let seeds = seeds(ports).await;
            seeds.set_live(live.iter().copied().map(at).collect());
            assert_eq!(seeds.awaited(expect).len(), awaited, "{ports:?} {live:?} {expect}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_that_no_node_advertises_must_answer_steadily() {
        let seeds = seeds(&[2]).await;
        for _ in 0..=STEADY.as_secs() {
            assert_eq!(seeds.awaited(1), ["127.0.0.1:2"]);
            seeds.received(at(2));
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        assert!(seeds.awaited(1).is_empty());
        tokio::time::sleep(SILENCE).await;
        seeds.received(at(2));
        assert_eq!(seeds.awaited(1).len(), 1);
    }
}
