//! Gathers what gossip and the metadata show of nodes that are not members yet, for the controller and for `next_step`.

use std::time::Duration;

use crate::NodeId;
use crate::admission::{Candidate, Data, Founders, Namesake};
use crate::gossip::{Announcement, LiveNodes};
use crate::metadata::ClusterMetadata;

/// The live nodes as founders. Only the controller of the node `me` knows its data, which counts as empty here.
pub fn founders(me: NodeId, live: &LiveNodes, expect: usize) -> Founders {
    let promise = live.get(&me).and_then(|own| own.join_promise);
    let formed = live.values().filter(|node| node.has_formed);
    let mut nodes: Vec<_> = live.values().collect();
    nodes.sort_by_key(|node| (&node.name, node.claim.started, node.id));
    let pairs = nodes.windows(2).filter(|pair| pair[0].name == pair[1].name);
    // Prefer two that run for certain: if both have the same address, the earlier process has ended.
    let pair = pairs.min_by_key(|pair| pair[0].endpoints.rpc == pair[1].endpoints.rpc);
    Founders {
        nodes: live.len(),
        expect,
        members: formed.filter_map(|node| Some((node.join_promise?.cluster, node.id))).collect(),
        same_name: pair.map(|pair| [pair[0].id, pair[1].id]),
        is_loading: live.values().any(|node| !node.is_ready),
        awaits_seeds: live.values().any(|node| node.awaits_seeds),
        has_promised: promise.is_some(),
        has_invited: promise.is_some_and(|promise| promise.asked_by == me),
        data: Data::Empty,
    }
}

/// A node as a candidate. Only the Raft leader knows how long its namesake has been silent, which is zero here.
pub fn candidate(node: &Announcement, metadata: &ClusterMetadata) -> Candidate {
    let is_new = !metadata.map.members.contains_key(&node.id);
    let namesake = metadata.map.members.values().find(|member| is_new && member.name == node.name);
    Candidate {
        is_loading: node.join_promise.is_none() && !node.is_ready,
        is_outdated: is_new && node.feature_level < metadata.feature_level,
        namesake: namesake.map(|member| Namesake {
            member: member.id,
            is_up: metadata.map.is_live(member.id),
            has_left_its_data: node.former_members.contains(&member.id),
            has_lost_its_address: member.endpoints.rpc == node.endpoints.rpc,
            is_needed: metadata.stores_needing(member.id).next().is_some(),
            has_only_copy: metadata.has_only_copy(member.id),
            silent_for: Duration::ZERO,
        }),
    }
}
