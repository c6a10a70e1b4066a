use crate::NodeId;
use crate::claim::Claim;
use crate::features;
use crate::gossip::Announcement;
use crate::identity::ClusterId;
use crate::label::{Affiliation, Label};
use crate::map::{Endpoint, Endpoints, Member, MemberStatus};

/// A member with all its endpoints on this loopback port.
pub(crate) fn member(id: u32, port: u16) -> Member {
    let at = Endpoint { host: "127.0.0.1".to_owned(), port };
    let endpoints = Endpoints { resp: at.clone(), cluster: at.clone(), http: at.clone(), rpc: at };
    Member {
        id: NodeId(id),
        name: format!("node-{id}"),
        zone: String::new(),
        endpoints,
        standing: MemberStatus::Up,
    }
}

/// The announcement of `member(id, port)`, which has loaded its data and has no metadata.
pub(crate) fn announcement(id: u32, port: u16) -> Announcement {
    let Member { id, name, zone, endpoints, .. } = member(id, port);
    Announcement {
        id,
        name,
        zone,
        join_promise: None,
        has_formed: false,
        is_ready: true,
        feature_level: features::SUPPORTED,
        version: String::new(),
        commit: String::new(),
        sentinel_port: None,
        reported_zone: None,
        trouble: None,
        awaits_seeds: false,
        claim: Claim { process: id.0.into(), ..Claim::new(endpoints.rpc.clone(), id.0.into()) },
        gossip: endpoints.rpc.clone(),
        former_members: [].into(),
        endpoints,
    }
}

/// Every state of a process in two clusters and a fork of the first.
pub(crate) fn labels() -> Vec<Label> {
    let mut labels = Vec::new();
    for (id, lineage) in [(1, None), (1, Some(0)), (1, Some(5)), (2, Some(0))] {
        for affiliation in [None, Some(Affiliation { id: ClusterId(id), lineage })] {
            for promise in [None, Some(ClusterId(id))] {
                labels.push(Label { node: NodeId(7), promise, affiliation, hops: 2, is_to_seed: id == 1 });
            }
        }
    }
    labels
}
