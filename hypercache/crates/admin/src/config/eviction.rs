//! Parameters of the memory limit and the eviction policy.

use hypercache_config::Eviction;
use hypercache_config::Eviction::{Lfu, Lru, Random, VolatileLfu, VolatileLru, VolatileRandom, VolatileTtl};

use crate::NodeState;
use crate::config::parameter::{Parameter, applied, held, settable};
use crate::config::values::{Apply, choice};

/// The policies, in Redis's order.
const POLICIES: [Eviction; 8] =
    [VolatileLru, VolatileLfu, VolatileRandom, VolatileTtl, Lru, Lfu, Random, Eviction::None];

pub const PARAMETERS: &[Parameter] = &[
    applied("cache.max_memory", |node, bytes| {
        node.registry.set_limit_bytes(bytes as u64);
        node.limit_clients();
        node.registry.eviction.wake();
    }),
    settable("cache.eviction_policy", policy, set_policy),
    held(
        "maxmemory-eviction-tenacity",
        |node| node.registry.eviction.tenacity() as i64,
        |node, tenacity| node.registry.eviction.set_tenacity(tenacity.unsigned_abs()),
    ),
    held(
        "maxmemory-samples",
        |node| node.registry.eviction.samples() as i64,
        |node, samples| node.registry.eviction.set_samples(samples as usize),
    ),
];

/// The policy of the numbered databases. Named stores have their own.
pub fn policy(node: &NodeState) -> String {
    node.registry.get(0).map_or(Eviction::None, |store| store.eviction()).redis_name().to_owned()
}

/// Parses Redis's name of a policy.
pub(super) fn parse_policy(value: &str) -> Result<Eviction, String> {
    choice(value, &POLICIES.map(|policy| (policy.redis_name(), policy)))
}

fn set_policy<'a>(node: &'a NodeState, value: &str) -> Result<Apply<'a>, String> {
    let rule = parse_policy(value)?;
    if node.registry.get(0).is_some_and(|store| store.eviction() == Eviction::Session) {
        return Err("the default store uses session eviction; change it with STORE ALTER".to_owned());
    }
    Ok(Box::new(move || {
        // This cannot fail: only a change to or from session eviction moves keys.
        drop(node.registry.alter_databases(|rules| {
            if rules.eviction != Eviction::Session {
                rules.eviction = rule;
            }
        }));
        node.registry.eviction.wake();
    }))
}
