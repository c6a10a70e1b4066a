//! Feature levels, which keep a cluster working during a rolling upgrade.
//!
//! Each node announces by gossip the highest level that its build supports. The Raft leader raises the cluster's level
//! once every member announces a higher one. No node proposes a change that needs a level above the cluster's, so an
//! older build never reads a Raft entry that it does not understand. The level never goes down, and a node below it is
//! not admitted.

use std::collections::BTreeSet;

use crate::NodeId;
use crate::gossip::LiveNodes;
use crate::metadata::{Change, ClusterMetadata};

/// A feature level. Builds that announce none have level 0.
pub type Level = u32;

/// Adds `Change::CreateDatabase` and `Change::SwapDatabases`.
pub const DATABASES: Level = 1;

/// Elects the leader of a partition from what its replicas report, when every in-sync replica has restarted.
pub const RECOVERY: Level = 2;

/// Keeps ACL users and function libraries in the cluster metadata.
pub const SHARED_STATE: Level = 2;

/// Adds unsharded placement groups.
pub const PLACEMENT_GROUPS: Level = 3;

/// Adds timings to forwarded replies, and requests for another node's diagnostics.
pub const CLUSTER_TELEMETRY: Level = 4;

/// Sends large values in pieces, and places replicas by free memory.
pub const MEMORY_LIMITS: Level = 4;

/// Lets a cluster follow a Redis primary.
pub const REDIS_REPLICATION: Level = 4;

/// Adds the write commands of Redis 8 and Valkey 9, JSON documents and sketches.
pub const REDIS_8: Level = hypercache_data::value::data_type::REDIS_8_LEVEL;

/// Adds the forms of `REPLAPPLY` that reproduce the results of a particular kind of Redis primary.
pub const PRIMARY_DIALECTS: Level = 6;

/// Adds the store setting `value_compression`. Leaders may then hold more data than fits uncompressed.
pub const VALUE_COMPRESSION: Level = hypercache_data::keyspace::compression::FEATURE_LEVEL;

/// Adds read leases, under which in-sync replicas serve reads.
pub const REPLICA_READS: Level = 8;

/// Adds search indexes.
pub const SEARCH: Level = 9;

/// Adds the safeguards against wrong clocks, unstable leaders and operating mistakes.
pub const SAFEGUARDS: Level = 10;

/// Adds `GEO` fields to search indexes.
pub const GEO_FIELDS: Level = 10;

/// Adds the setting `search.max_indexes`.
pub const INDEX_LIMIT: Level = 10;

/// Lets a forwarded batch hold several transactions.
pub const PIPELINED_TRANSACTIONS: Level = 10;

/// Lets each node mirror the subscriber counts of the others.
pub const SUBSCRIBER_COUNTS: Level = 11;

/// Lets a node announce its last Raft entry and its next step by gossip.
pub const NEXT_STEP: Level = 11;

/// Gives each node its own range of client IDs, and lets `CLIENT` reach the clients of other nodes.
pub const CLIENT_IDS: Level = 11;

/// Adds temporary client rules, which every node must apply.
pub const CLIENT_RULES: Level = 11;

/// Records planned stops in the cluster map.
pub const PLANNED_STOPS: Level = 11;

/// Records the starts and the progress of each node, so that a rollback of its data is detected.
pub const STARTS: Level = 11;

/// Adds `Change::AdmitEmpty`, and the sender's cluster in every gossip datagram.
pub const NAMESAKES: Level = 11;

/// Adds the store setting `no_evict_prefixes`.
pub const NO_EVICT_PREFIXES: Level = 11;

/// The highest level that this build supports.
pub const SUPPORTED: Level = 11;

const _: () =
    assert!(hypercache_data::value::view::has_all_types(SUPPORTED), "a data type needs a higher `SUPPORTED`");

/// Whether the cluster can use a feature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Support {
    /// Every member supports it.
    Active,
    /// The member of this name runs an older build.
    Outdated(String),
    /// Not yet known: the cluster is forming, or a member has been down since before the upgrade.
    Pending,
}

/// Whether the features of `level` can be used.
pub fn support(level: Level, metadata: &ClusterMetadata, live_nodes: &LiveNodes) -> Support {
    if metadata.feature_level >= level {
        return Support::Active;
    }
    let mut members = metadata.map.members.keys().filter_map(|id| live_nodes.get(id));
    let outdated = members.find(|member| member.feature_level < level);
    outdated.map_or(Support::Pending, |member| Support::Outdated(member.name.clone()))
}

/// The change that raises a cluster of these members from level `present`, if all are up and support a higher one.
pub fn raise(members: BTreeSet<NodeId>, present: Level, live_nodes: &LiveNodes) -> Option<Change> {
    let announced = |id| live_nodes.get(id).map_or(0, |member| member.feature_level);
    let level = members.iter().map(announced).min()?.min(SUPPORTED);
    (level > present).then_some(Change::RaiseFeatureLevel { level, members })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture;
    use crate::gossip::Announcement;

    /// Node 1 and so on, which announce these levels.
    fn live_nodes(levels: &[Level]) -> LiveNodes {
        let announcement = |(id, level): (u32, &Level)| {
            (NodeId(id), Announcement { feature_level: *level, ..fixture::announcement(id, 1) })
        };
        (1..).zip(levels).map(announcement).collect()
    }

    #[test]
    fn a_feature_waits_for_every_member() {
        let mut metadata = ClusterMetadata::default();
        metadata.map.members =
            (1..=3).map(|id| fixture::member(id, 1)).map(|member| (member.id, member)).collect();
        let members = || metadata.map.members.keys().copied().collect::<BTreeSet<_>>();
        let outdated = Support::Outdated("node-2".to_owned());
        for (levels, expected) in [(&[1, 0, 1][..], outdated), (&[1, 1], Support::Pending)] {
            assert_eq!(support(DATABASES, &metadata, &live_nodes(levels)), expected);
            assert_eq!(raise(members(), 0, &live_nodes(levels)), None);
        }
        let upgraded = live_nodes(&[SUPPORTED + 1; 3]);
        let change = Change::RaiseFeatureLevel { level: SUPPORTED, members: members() };
        assert_eq!(raise(members(), 0, &upgraded), Some(change));
        assert_eq!(raise(members(), SUPPORTED, &upgraded), None);
        metadata.feature_level = SUPPORTED;
        assert_eq!(support(DATABASES, &metadata, &live_nodes(&[1])), Support::Active);
    }
}
