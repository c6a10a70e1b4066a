//! Gives all nodes the same secret for hashing keys in logs and spans.
//!
//! Each node draws a random secret at startup. Whenever the members change, it exchanges secrets with them, and both sides
//! adopt the older one. The secret exists only in memory. It is not derived from `cluster.secret`, which may be unset or
//! guessable.

use std::sync::{Arc, Weak};
use std::time::Duration;

use hypercache_base::backoff::Backoff;
use hypercache_cluster::Cluster;
use hypercache_cluster::peers::Kind;
use hypercache_cluster::survey::{Query, Responder, Scope};
use hypercache_store::clock::unix_millis;
use hypercache_telemetry::Telemetry;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The first and the longest wait before missing nodes are asked again.
const RETRY: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));

/// Ordered by age, oldest first. It has no `Debug`, so that it cannot be logged.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Secret {
    created_at: u64,
    key: [u64; 2],
}

/// The secret in use.
struct Current {
    secret: Mutex<Secret>,
    telemetry: Telemetry,
}

impl Current {
    /// Uses and returns the older of the two secrets.
    fn merge(&self, offered: Secret) -> Secret {
        let mut secret = self.secret.lock();
        *secret = offered.min(*secret);
        self.telemetry.redaction().set_secret(secret.key);
        *secret
    }
}

impl Query for Secret {
    const NAME: &'static str = "key-hash-secret";
    const KIND: Kind = Kind::KeyHash;
    type Source = Current;
    type Reply = Self;

    fn answer(&self, current: &Current) -> Result<Self, String> {
        Ok(current.merge(*self))
    }
}

/// Starts the exchange, which runs until the node stops.
pub fn start(own_name: &str, cluster: &Arc<Cluster>, telemetry: &Telemetry) {
    let secret = Secret { created_at: unix_millis(), key: rand::random() };
    telemetry.redaction().set_secret(secret.key);
    let current = Arc::new(Current { secret: Mutex::new(secret), telemetry: telemetry.clone() });
    cluster.answer(Kind::KeyHash, Arc::new(Responder::default().with::<Secret>(&current)));
    cluster.spawn(exchange(own_name.to_owned(), Arc::downgrade(cluster), current));
}

async fn exchange(own_name: String, cluster: Weak<Cluster>, current: Arc<Current>) {
    let Some(mut metadata) = cluster.upgrade().map(|cluster| cluster.metadata_updates()) else { return };
    let mut retry = RETRY;
    loop {
        let members = metadata.borrow().map.members.clone();
        let Some(scope) = cluster.upgrade().map(|cluster| Scope::all(&own_name, Some(&cluster))) else {
            return;
        };
        let own = *current.secret.lock();
        let survey = scope.ask(own, Arc::clone(&current)).await;
        for (_, secret) in survey.replies {
            current.merge(secret);
        }
        let changed = async { metadata.wait_for(|now| now.map.members != members).await.is_ok() };
        let delay = retry.next_delay();
        tokio::select! {
            is_running = changed => if is_running { retry = RETRY } else { return },
            () = tokio::time::sleep(delay), if !survey.missing.is_empty() => {}
        }
    }
}
