//! Nodes that have the name of a member, but another ID. Such a node replaces the member once the member is down.

use crate::NodeId;
use crate::gossip::Announcement;
use crate::map::Endpoint;
use crate::metadata::ClusterMetadata;

/// A running node that waits to replace the member with its `node.id`.
///
/// While the member is up, the namesake is a mistake: stop it, or give it another `node.id`. Once the member is down,
/// the replacement is automatic unless `has_only_copy`. In that case, start the member with its data directory, or run
/// `hypercache cluster recover --accept-data-loss` against another member, after which the namesake joins by itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Namesake {
    /// The namesake's RPC address.
    pub address: Endpoint,
    /// The member that the namesake would replace.
    pub member: NodeId,
    /// Whether the member may have persistent data that no other node has.
    pub has_only_copy: bool,
}

impl Namesake {
    /// Describes `node` as a namesake, if it has a member's name but is not a member.
    pub(crate) fn of(node: &Announcement, metadata: &ClusterMetadata) -> Option<Self> {
        let member = metadata.map.members.values().find(|member| member.name == node.name)?;
        (!metadata.map.members.contains_key(&node.id)).then(|| Self {
            address: node.endpoints.rpc.clone(),
            member: member.id,
            has_only_copy: !node.former_members.contains(&member.id) && metadata.has_only_copy(member.id),
        })
    }
}
