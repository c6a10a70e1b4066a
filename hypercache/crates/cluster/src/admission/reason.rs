//! Why a node waits or is refused, and what the log says about it.

use thiserror::Error;

use crate::NodeId;
use crate::identity::JoinPromise;
use crate::map::Endpoint;
use crate::metadata::Refused;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Reason {
    #[error(
        "a cluster contacts this address, but this node's seeds do not lead to that cluster. If this node is to join \
         it, list the gossip addresses of its running members in cluster.seeds, and restart this node. Otherwise remove \
         this address from that cluster's seeds"
    )]
    NoSeed,
    #[error(
        "the peer's seeds do not lead to this cluster, or also lead to another one; correct its cluster.seeds if it is \
         to join"
    )]
    OtherSeeds,
    #[error(
        "the peer belongs to another cluster, although the cluster name and the secret match; give each cluster only \
         its own nodes as seeds"
    )]
    OtherCluster,
    #[error(
        "one of the two nodes belongs to a cluster that was started from copies of the other's data directories. If \
         this is one cluster that has moved, add its new addresses to cluster.seeds on the node that stayed. Otherwise \
         give each cluster only its own nodes as seeds"
    )]
    OtherLineage,
    #[error(
        "the node is known at {known}, not at {claimed}; a new address is accepted once gossip has lost the old one"
    )]
    OtherAddress { known: Endpoint, claimed: Endpoint },
    #[error("the node's new address {0} is accepted once gossip has found it")]
    UnknownAddress(Endpoint),
    #[error(
        "another process with this node's ID is running at {0}, so one data directory is a copy of the other. To start \
         this one as a new node, give it an empty data directory, its own node.id and its own addresses. To start a new \
         cluster from copies, give them their own addresses, and cluster.seeds that name only each other; if fewer than \
         a majority of the nodes were copied, run `hypercache cluster force-quorum` on one copy first. To replace the \
         other process with this one, stop the other first"
    )]
    Duplicate(Endpoint),
    #[error(
        "waiting, because the node's previous process accepts connections but does not answer; stop that process if \
         this one is to replace it"
    )]
    StalledTwin,
    #[error(
        "this node has keys but no cluster state, and the cluster has already formed; joining would discard the keys, \
         so they were left unchanged. To add them to the cluster, run `hypercache export FILE` on this data directory, \
         then `hypercache import FILE --url URL --merge` with a member's HTTP URL. To join without them, move the data \
         directory aside. If this node was a member and lost its cluster/ directory, import only keys that have no \
         other replica"
    )]
    UnknownKeys,
    #[error("fewer than cluster.expect nodes are running")]
    TooFewNodes,
    #[error("a seed may belong to a cluster already")]
    Seeds,
    #[error("two nodes have the same name; give each node a unique node.id")]
    SameName { original: NodeId, namesake: NodeId },
    #[error("it is still loading its data")]
    Loading,
    #[error("a cluster has formed, and has not invited this node yet")]
    Uninvited,
    #[error("{0}")]
    Settings(String),
    #[error("{}", .0.refusal())]
    Promised(JoinPromise),
    #[error("its seeds do not lead to this cluster")]
    NotSeeded,
    #[error("it has keys of its own, which only a new cluster can take over")]
    OwnKeys,
    #[error("it runs an older build than the rest of the cluster; upgrade it")]
    OlderBuild,
    #[error("{}", Refused::NameTaken(*.0))]
    NameTaken(NodeId),
    #[error("{}", Refused::OnlyCopy(*.0))]
    OnlyCopy(NodeId),
    #[error(
        "the member with this name may still have the only copy of some keys in its memory; it is replaced once its \
         process has ended or been unreachable for 10 seconds"
    )]
    InMemory(NodeId),
}
