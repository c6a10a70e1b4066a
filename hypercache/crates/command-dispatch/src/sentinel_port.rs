//! The Sentinel port, on which a node acts only as a Sentinel.

use std::sync::Arc;

use hypercache_command::Names;
use hypercache_command::spec::Flags;
use hypercache_config::Config;
use hypercache_session::pubsub::Broker;

/// The state that the Sentinel port does not share with the other ports.
#[derive(Clone)]
pub struct SentinelPort {
    /// The port's commands. They omit `PUBLISH`, which only other Sentinels may send, and `SHUTDOWN`, which would stop
    /// a node that has data.
    pub names: Names,
    /// The port's own broker. It carries only Sentinel's events, so applications cannot forge them.
    pub broker: Arc<Broker>,
}

impl SentinelPort {
    /// `names` are the command names of the other ports.
    pub fn new(names: &Names, config: &Config) -> Self {
        let broker = Arc::<Broker>::default();
        broker.set_subscriptions_max(config.network.max_subscriptions);
        Self { names: names.clone().limited_to(Flags::SENTINEL), broker }
    }
}
