//! The parameters that state what the node assumes about Redis replicas, because it cannot query a replica. A change
//! applies to a replica's next connection.

use hypercache_redis_link::primary::{Assumptions, Primary};

use crate::NodeState;
use crate::config::parameter::{Parameter, held, settable};
use crate::config::values::word;

pub const PARAMETERS: &[Parameter] = &[
    held(
        "redis-replica-databases",
        |node| primary(node).assumptions().databases as i64,
        |node, count| primary(node).assume(|it| it.databases = count as usize),
    ),
    held(
        "redis-replica-json",
        |node| primary(node).assumptions().json.into(),
        |node, has_json| primary(node).assume(|it| it.json = has_json != 0),
    ),
    settable(
        "redis-replica-server",
        |node| primary(node).assumptions().server.to_owned(),
        |node, value| {
            let server = word(value, &Assumptions::SERVERS)?;
            Ok(Box::new(move || primary(node).assume(|it| it.server = server)))
        },
    ),
];

fn primary(node: &NodeState) -> &Primary {
    &node.redis_replication.primary
}
