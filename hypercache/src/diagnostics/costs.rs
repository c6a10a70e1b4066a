//! Attributes execution time to key patterns and to clients, on the node that received the command.

use std::sync::Arc;
use std::sync::OnceLock;

use crate::client::Clients;
use crate::client::Session;
use crate::command::Call;
use crate::command::spec::Run;
use crate::command::spec::SessionCommand;
use crate::store::Registry;
use crate::store::prefixes::Figure;
use crate::store::prefixes::Sample;
use crate::store::prefixes::Sampler;

/// A command that runs for this long is expensive, in nanoseconds.
const EXPENSIVE_NS: u64 = 1_000_000;
/// A command with more keys is represented by its first ones.
const KEYS_MAX: usize = 32;

thread_local! {
    static EXECUTIONS: Sampler = const { Sampler::new() };
}

/// Where execution time is counted.
#[derive(Debug, Default)]
pub struct Costs {
    registry: OnceLock<Arc<Registry>>,
    clients: OnceLock<Arc<Clients>>,
}

impl Costs {
    /// Starts to count in these stores and in the ledger of these clients.
    pub fn attribute_to(&self, registry: &Arc<Registry>, clients: &Arc<Clients>) {
        self.clients.get_or_init(|| Arc::clone(clients));
        self.registry.get_or_init(|| Arc::clone(registry));
    }

    /// Counts an executed command for the patterns of its keys, if it is sampled.
    #[inline(always)]
    pub(super) fn executed(&self, call: &Call<'_>, session: &Session, ns: u64) {
        if EXECUTIONS.with(|sampler| sampler.is_due(ns)) {
            self.count(call, session, ns);
        }
    }

    #[cold]
    #[inline(never)]
    fn count(&self, call: &Call<'_>, session: &Session, ns: u64) {
        let (registry, now) = (self.registry.get(), session.now());
        let budget = registry.map_or(0, |registry| registry.prefix_settings().samples());
        let weight = EXECUTIONS.with(|sampler| sampler.weigh(ns, budget, now));
        // What a script calls is part of what the script costs.
        let (Some(weight), Some(registry), false) = (weight, registry, session.in_script || session.for_peer)
        else {
            return;
        };
        let Some(store) = registry.selected(session.selected()) else { return };
        let keys =
            || call.command.spec.keys.positions(call.args).filter_map(|at| call.args.get(at)).take(KEYS_MAX);
        let group = keys().count();
        for key in keys() {
            let amounts = &[(Figure::Cpu, ns as f64 / 1e9 / group as f64)];
            store.prefixes().add(registry.prefix_settings(), Sample { key, amounts, weight, group, now });
        }
    }

    /// Counts the execution time of a client's own command. `lock_wait_ns` is the part that it spent waiting for locks.
    #[inline(always)]
    pub fn charge(&self, call: &Call<'_>, session: &Session, ns: u64, lock_wait_ns: impl FnOnce() -> u64) {
        session.client.meter.executed(ns);
        if ns >= EXPENSIVE_NS {
            self.note_expensive(call, session, ns.saturating_sub(lock_wait_ns()));
        }
    }

    /// An O(1) command that takes long was interrupted, and an admin command may have waited for other nodes.
    #[cold]
    #[inline(never)]
    fn note_expensive(&self, call: &Call<'_>, session: &Session, ns: u64) {
        let spec = call.command.spec;
        let does_work = match spec.run {
            Run::Data(_) => spec.complexity != "O(1)",
            Run::Script(_) | Run::Session(SessionCommand::Exec) => true,
            _ => false,
        };
        if does_work
            && ns >= EXPENSIVE_NS
            && !session.for_peer
            && let Some(clients) = self.clients.get()
        {
            clients.ledger().note_expensive(&session.client, &call.command.name, ns);
        }
    }
}
