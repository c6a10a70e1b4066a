//! Names the memory limit that binds a store, and the step that raises it.

use hypercache_base::human;
use hypercache_base::memory_policy::{Fill, RESIDENT_GOAL, WRITES};

use crate::registry::LimitKind;
use crate::{Registry, Store};

impl Registry {
    /// The limit at which a store refuses writes or evicts keys now, or else the limit that it will reach first.
    pub fn binding_limit(&self, store: &Store) -> LimitKind {
        if let Some(reached) = self.limit_reached(store) {
            return reached.reason;
        }
        let share = if store.evicts() { RESIDENT_GOAL } else { WRITES };
        let (resident_bytes, data_bytes) = self.measure_process();
        let of_process = match self.pressure.eviction_limit_bytes().filter(|_| store.evicts()) {
            Some(target) => (target.max(1), data_bytes),
            None => (share.of(self.pressure.limit().bytes), resident_bytes),
        };
        let limits = [
            (LimitKind::Store, (store.limit_bytes(), store.census().total_bytes() as u64)),
            (LimitKind::Node, (self.limit_bytes(), data_bytes)),
            (LimitKind::Process, of_process),
        ];
        let limits = limits.into_iter().filter(|(_, (limit, _))| *limit != 0);
        let nearest = limits.min_by_key(|(_, (limit, used))| i128::from(*limit) - i128::from(*used));
        nearest.map_or(LimitKind::Process, |(kind, _)| kind)
    }

    /// How an operator raises a limit of a store, as a sentence without its period.
    pub fn remedy(&self, store: &Store, kind: LimitKind) -> String {
        let (process, size) = (self.pressure.limit(), |bytes: u64| human::bytes(bytes as f64));
        let (step, bytes) = match kind {
            LimitKind::Process | LimitKind::Replica => return process.remedy(),
            LimitKind::Node | LimitKind::Shared => {
                let bytes = self.limit_bytes();
                (format!("Raise maxmemory ({}) with CONFIG SET maxmemory", size(bytes)), bytes)
            }
            LimitKind::Store => {
                let (bytes, name) = (store.limit_bytes(), store.name());
                let step = format!(
                    "Raise the store's max_memory ({}) with STORE ALTER {name} MAXMEMORY",
                    size(bytes)
                );
                (step, bytes)
            }
        };
        if process.bytes != 0 && bytes >= Fill::CAPACITY.data_within(process.bytes) {
            format!("The process has no room for more data. {}. {step}", process.remedy())
        } else {
            step
        }
    }
}
