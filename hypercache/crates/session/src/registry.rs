//! The registry of connected clients.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use hashbrown::HashMap;
use hypercache_diagnosis_workload::failures::Failures;
use hypercache_diagnosis_workload::usage::Ledger;
use parking_lot::Mutex;

use crate::limits::ClientPool;
use crate::rules::{ActiveRule, ClientRules, Counts, Report};
use crate::tally::Tally;
use crate::{Client, CloseReason};

/// The IDs of a cluster node start in this range. Nodes exchange only the low 31 bits of an ID.
const ID_OFFSETS: Range<u64> = 1 << 20..1 << 29;

#[derive(Debug, Default)]
pub struct Clients {
    id_offset: u64,
    last_id: AtomicU64,
    admitted: AtomicU64,
    refused: AtomicU64,
    connected: Mutex<HashMap<u64, Arc<Client>>>,
    pub pool: Arc<ClientPool>,
    pub ledger: Ledger,
    pub failures: Failures,
    pub rules: Arc<ClientRules>,
}

/// A client's entry in the registry. Dropping it unregisters the client.
#[derive(Debug)]
pub struct Registration {
    clients: Arc<Clients>,
    client: Arc<Client>,
}

impl Clients {
    /// A registry whose IDs start at a random offset, so that an ID from another node is very unlikely to match a local
    /// client.
    pub fn of_cluster_node() -> Self {
        let id_offset = rand::random_range(ID_OFFSETS);
        Self { id_offset, last_id: AtomicU64::new(id_offset), ..Self::default() }
    }

    pub fn next_id(&self) -> u64 {
        self.last_id.fetch_add(1, Relaxed) + 1
    }

    /// Whether a client of this process has or had this ID.
    pub fn has_issued(&self, id: u64) -> bool {
        self.id_offset < id && id <= self.last_id.load(Relaxed)
    }

    /// Registers a client, unless `limit` clients are already connected.
    pub fn register(
        self: &Arc<Self>,
        address: SocketAddr,
        local: SocketAddr,
        limit: usize,
    ) -> Option<Registration> {
        let mut connected = self.connected.lock();
        if connected.len() >= limit {
            self.refused.fetch_add(1, Relaxed);
            return None;
        }
        self.admitted.fetch_add(1, Relaxed);
        let mut client = Client::new(self.next_id(), address, local);
        client.pool = Arc::clone(&self.pool);
        client.account();
        *client.shares.get_mut() = Some(Default::default());
        client.set_shares(&[(Tally::Connected, 1)]);
        let client = Arc::new(client);
        connected.insert(client.id, Arc::clone(&client));
        Some(Registration { clients: Arc::clone(self), client })
    }

    /// Brings the ledger and the connections' paces up to date.
    pub fn collect_usage(&self) {
        let clients = self.in_any_order();
        clients.iter().for_each(|client| self.collect(client));
        self.rules.select_fast(&clients);
    }

    /// Updates a client's memory in the pool, and evicts the largest clients if the total exceeds the limit.
    #[inline]
    pub fn account(&self, client: &Client) {
        client.account();
        if self.pool.excess_bytes() > 0 {
            self.evict();
        }
    }

    /// Disconnects the largest clients until the total is within the limit. Returns their number.
    pub fn evict(&self) -> usize {
        if self.pool.excess_bytes() == 0 {
            return 0;
        }
        let connected = self.connected.lock();
        // The pool's total can still include a client that has just left or shrunk, so the excess comes from this list.
        let staying = connected.values().filter(|client| client.close_reason().is_none());
        let mut all: Vec<_> = staying.map(|client| (client.memory().total, client)).collect();
        let held: usize = all.iter().map(|(bytes, _)| bytes).sum();
        let mut excess = held.saturating_sub(self.pool.effective_limit());
        all.retain(|(_, client)| !client.no_evict());
        all.sort_unstable_by_key(|(bytes, client)| (std::cmp::Reverse(*bytes), client.id));
        let mut evicted = 0;
        for (bytes, client) in all {
            if excess == 0 {
                break;
            }
            client.disconnect(CloseReason::Evicted);
            excess = excess.saturating_sub(bytes);
            evicted += 1;
        }
        evicted
    }

    /// The number of connections accepted since startup.
    pub fn admitted(&self) -> u64 {
        self.admitted.load(Relaxed)
    }

    /// The number of connections rejected because of `maxclients` since startup.
    pub fn refused(&self) -> u64 {
        self.refused.load(Relaxed)
    }

    pub fn len(&self) -> usize {
        self.connected.lock().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The connected clients in ID order, without those that are being closed.
    pub fn all(&self) -> Vec<Arc<Client>> {
        let mut all = self.in_any_order();
        all.sort_unstable_by_key(|client| client.id);
        all
    }

    /// As `all`, but unsorted.
    pub fn in_any_order(&self) -> Vec<Arc<Client>> {
        self.matching(|_| true)
    }

    /// The clients that `matches` accepts, in any order. `matches` runs under the registry's lock, so it must not use
    /// the registry.
    pub fn matching(&self, matches: impl Fn(&Arc<Client>) -> bool) -> Vec<Arc<Client>> {
        let connected = self.connected.lock();
        connected
            .values()
            .filter(|client| matches(client) && client.close_reason().is_none())
            .cloned()
            .collect()
    }

    /// The client with this id, unless it is being closed.
    pub fn get(&self, id: u64) -> Option<Arc<Client>> {
        self.connected.lock().get(&id).filter(|client| client.close_reason().is_none()).cloned()
    }
}

impl Registration {
    pub fn client(&self) -> &Arc<Client> {
        &self.client
    }

    pub fn clients(&self) -> &Clients {
        &self.clients
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.clients.connected.lock().remove(&self.client.id);
        self.clients.collect(&self.client);
        self.client.leave_pool();
    }
}

impl Clients {
    /// The rules in force, each with its counts and the number of this node's connections that it applies to.
    pub fn rule_reports(&self) -> Vec<Report> {
        let rules = self.rules.active();
        let clients = if rules.is_empty() { Vec::new() } else { self.in_any_order() };
        self.rules.select_fast(&clients);
        let report = |active: &Arc<ActiveRule>| {
            let connections = clients.iter().filter(|client| active.applies_to(client)).count() as u64;
            Report { rule: active.rule.clone(), counts: Counts { connections, ..active.counts() } }
        };
        rules.iter().map(report).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_client_is_evicted_for_the_memory_of_one_that_is_leaving() {
        let clients = Arc::new(Clients::default());
        let here = SocketAddr::from(([127, 0, 0, 1], 1));
        let [large, small] = [(); 2].map(|()| clients.register(here, here, 2).unwrap());
        large.client().note_task(1_000_000);
        clients.pool.set_pressure_limit(Some(100_000));
        assert_eq!(clients.evict(), 1);
        // The first step of dropping a registration.
        clients.connected.lock().remove(&large.client().id);
        assert_eq!((clients.evict(), small.client().close_reason()), (0, None));
    }

    #[test]
    fn dropping_a_registration_frees_a_slot_under_the_limit() {
        let clients = Arc::new(Clients::default());
        let here = SocketAddr::from(([127, 0, 0, 1], 1));
        let first = clients.register(here, here, 2).unwrap();
        let second = clients.register(here, here, 2).unwrap();
        assert!(clients.register(here, here, 2).is_none());
        assert_eq!(clients.all().iter().map(|client| client.id).collect::<Vec<_>>(), [1, 2]);
        drop(first);
        assert_eq!((clients.len(), clients.get(1).is_none()), (1, true));
        assert_eq!(clients.register(here, here, 2).unwrap().client().id, 3);
        drop(second);
        assert!(clients.is_empty());
        assert_eq!((clients.admitted(), clients.refused()), (3, 1));
    }

    #[test]
    fn a_closing_client_is_hidden_but_counts_towards_the_limit() {
        let clients = Arc::new(Clients::default());
        let here = SocketAddr::from(([127, 0, 0, 1], 1));
        let victim = clients.register(here, here, 1).unwrap();
        victim.client().disconnect(CloseReason::Killed);
        assert_eq!((clients.all().len(), clients.get(1).is_none(), clients.len()), (0, true, 1));
        assert!(clients.register(here, here, 1).is_none());
    }

    #[tokio::test]
    async fn a_kill_reaches_a_connection_that_is_not_waiting_yet() {
        let here = SocketAddr::from(([127, 0, 0, 1], 1));
        let client = Client::new(1, here, here);
        client.disconnect(CloseReason::Idle);
        client.disconnect(CloseReason::Killed);
        assert_eq!(client.until_disconnected().await, CloseReason::Idle);
    }

    #[tokio::test]
    async fn a_disconnect_wakes_all_waiters() {
        let here = SocketAddr::from(([127, 0, 0, 1], 1));
        let client = Client::new(1, here, here);
        let mut first = std::pin::pin!(client.until_disconnected());
        let mut second = std::pin::pin!(client.until_disconnected());
        tokio::select! {
            biased;
            _ = &mut first => panic!("the client is still connected"),
            _ = &mut second => panic!("the client is still connected"),
            () = std::future::ready(()) => {}
        }
        client.disconnect(CloseReason::Killed);
        // The second waiter is woken even though the first is not polled again.
        assert_eq!(second.await, CloseReason::Killed);
    }
}
