//! Bugs that a test plants in replica reads, to show that the checks find them. Only a debug build has them.

#[cfg(debug_assertions)]
use hypercache_config::environment::REPLICA_READ_FAULT_VARIABLE;
#[cfg(debug_assertions)]
use hypercache_telemetry::{Event, events::config::ConfigWarned};

use crate::Replication;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadFault {
    /// A replica continues to serve reads after its lease has expired.
    NoLease,
    /// A replica reads keys whose last write is not confirmed.
    Uncommitted,
}

#[cfg(debug_assertions)]
impl Replication {
    /// Plants the fault with this name, and logs a warning.
    pub fn plant_read_fault(&self, name: &str) {
        let is_planted = match name {
            "no-lease" => self.read_leases.fault.set(ReadFault::NoLease).is_ok(),
            "uncommitted" => self.read_leases.fault.set(ReadFault::Uncommitted).is_ok(),
            _ => false,
        };
        let message = if is_planted {
            format!("the planted fault {name} is active; this node can serve stale reads")
        } else {
            format!("{name} is ignored; a node can have one of the planted faults no-lease and uncommitted")
        };
        let warning = ConfigWarned { name: REPLICA_READ_FAULT_VARIABLE, message: &message };
        self.deps.telemetry.scope(|| warning.emit());
    }

    pub(crate) fn plant_read_fault_of_environment(&self) {
        if let Some(name) = std::env::var(REPLICA_READ_FAULT_VARIABLE).ok().filter(|name| !name.is_empty()) {
            self.plant_read_fault(&name);
        }
    }

    pub(super) fn has_read_fault(&self, fault: ReadFault) -> bool {
        self.read_leases.fault.get() == Some(&fault)
    }
}

#[cfg(not(debug_assertions))]
impl Replication {
    #[inline(always)]
    pub(super) fn has_read_fault(&self, _: ReadFault) -> bool {
        false
    }
}
