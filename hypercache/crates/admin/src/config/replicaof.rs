//! The parameters of the link to a Redis primary. The credentials and the announced address apply to its next
//! connection.

use hypercache_config::{ReplicaOf, Secret, ServerAddress};

use crate::NodeState;
use crate::config::parameter::{Parameter, fixed, settable, setter};
use crate::config::values::{HIDDEN, format_secret, owned, word_of};

pub const PARAMETERS: &[Parameter] = &[
    settable(
        "replicaof.announce_ip",
        |node| settings(node).announce_ip.clone(),
        setter!(host, |node, host| settings(node).announce_ip = host),
    ),
    settable(
        "replicaof.empty_primary",
        |node| settings(node).empty_primary.word().to_owned(),
        setter!(word_of, |node, policy| {
            settings(node).empty_primary = policy;
            node.redis_replication.follower.note_settings_changed();
        }),
    ),
    settable(
        "replicaof.password",
        |node| format_secret(settings(node).password.is_some()),
        setter!(owned, |node, text| settings(node).password = password(node, text)),
    ),
    settable(
        "replicaof.user",
        |node| settings(node).user.clone(),
        setter!(owned, |node, user| settings(node).user = user),
    )
    .secret(),
    fixed("replicaof", primary),
];

fn host(text: &str) -> Result<String, &'static str> {
    let is_valid = text.is_empty() || ServerAddress::new(text, 0).is_some();
    is_valid.then(|| text.to_owned()).ok_or("argument must be a host name or an IP address")
}

fn password(node: &NodeState, text: String) -> Option<Secret> {
    match text.as_str() {
        // `CONFIG UNSET` sets the value that was shown at startup.
        HIDDEN => node.config.replicaof.password.clone(),
        "" => None,
        _ => Some(Secret(text)),
    }
}

fn settings(node: &NodeState) -> parking_lot::MutexGuard<'_, ReplicaOf> {
    node.redis_replication.follower.settings.lock()
}

fn primary(node: &NodeState) -> String {
    node.redis_replication.follower.primary().map(|it| format!("{} {}", it.host, it.port)).unwrap_or_default()
}
