//! The parameter `maxmemory-policy`.

use hypercache_config::Eviction;
use hypercache_config::Eviction::{Lfu, Lru, Random, VolatileLfu, VolatileLru, VolatileRandom, VolatileTtl};

use crate::NodeState;
use crate::config::parameter::{Change, Parameter, text};
use crate::config::values::{DatabaseChange, choice};

/// The policies, in Redis's order.
const POLICIES: [Eviction; 8] =
    [VolatileLru, VolatileLfu, VolatileRandom, VolatileTtl, Lru, Lfu, Random, Eviction::None];

pub const PARAMETERS: &[Parameter] = &[text("cache.eviction_policy", policy, Change::Databases(set_policy))];

/// The policy of the numbered databases. Named stores have their own.
pub fn policy(node: &NodeState) -> String {
    node.registry.get(0).map_or(Eviction::None, |store| store.eviction()).redis_name().to_owned()
}

fn set_policy(node: &NodeState, value: &str) -> Result<DatabaseChange, String> {
    let policy = choice(value, &POLICIES.map(|policy| (policy.redis_name(), policy)))?;
    if node.registry.get(0).is_some_and(|store| store.eviction() == Eviction::Session) {
        return Err("the default store uses session eviction; change it with STORE ALTER".to_owned());
    }
    Ok(Box::new(move |rules| {
        if rules.eviction != Eviction::Session {
            rules.eviction = policy;
        }
    }))
}
