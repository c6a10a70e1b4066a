//! The settings of the `cluster` section.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::Secret;
use crate::file::ReplicationFactor;
use crate::read::Names;
use crate::setting::bound::{TB, bytes, count, days, millis, minutes, seconds, time};
use crate::setting::declare::settings;
use crate::units::Size;

settings! {
    Cluster, ClusterSection {
        /// Run as a cluster member. If false, the node is standalone and this section has no effect.
        enabled: bool = false, env("HYPERCACHE_CLUSTER_ENABLED"),
            flag("BOOL", "Run as a cluster member instead of standalone: true or false");
        /// Cluster name, in the same format as `node.id`. Nodes with a different name are rejected.
        name: String = "hypercache".to_owned(), env("HYPERCACHE_CLUSTER_NAME"), flag("NAME", "Cluster name");
        /// Gossip addresses of other nodes, such as node-2:7946. The list may include this node, so all nodes
        /// can share it.
        seeds: Vec<String> as Names, env("HYPERCACHE_CLUSTER_SEEDS"),
            flag("HOST:PORT,...", "Gossip addresses of other nodes, such as node-1:7946,node-2:7946");
        /// Number of nodes needed to bootstrap the cluster. More can join later. Must be the same on all
        /// nodes.
        expect: usize = 3, range(count(1, 64)), env("HYPERCACHE_CLUSTER_EXPECT"),
            flag("COUNT", "Number of nodes needed to bootstrap the cluster");
        /// If nodes bring different keys for one partition to a new cluster, keep the contents that most
        /// nodes share, or else the fullest, and set the others aside. If false, the cluster does not form.
        keep_fullest: bool = false, env("HYPERCACHE_CLUSTER_KEEP_FULLEST");
        /// Serve reads from this node's in-sync replicas instead of forwarding them. They are as current as
        /// reads at the leader.
        replica_reads: bool = true, env("HYPERCACHE_CLUSTER_REPLICA_READS"), redis(&["replica-reads"]),
            changeable();
        /// Make `INFO`, `ROLE` and `HELLO` report a node that does not lead the selected store as a replica of
        /// its leader, for programs that expect one primary. The node still forwards writes. If false, every
        /// node reports that it is a primary.
        report_roles: bool = false, env("HYPERCACHE_CLUSTER_REPORT_ROLES"), redis(&["report-roles"]),
            changeable();
        /// Failure domain of the node, such as a rack or data centre, in the same format as `node.id`. Empty
        /// means none. Replicas are spread over zones. Any node, also a standalone one, reports it to clients
        /// as `availability_zone`.
        zone: String, env("HYPERCACHE_CLUSTER_ZONE");
        /// Address for cluster-aware Redis clients. `network.resp_addr` serves any key to any client.
        cluster_addr: SocketAddr = local(8180), env("HYPERCACHE_CLUSTER_ADDR"),
            flag("HOST:PORT", "Address for cluster-aware Redis clients");
        /// UDP address for node discovery.
        gossip_addr: SocketAddr = local(7946), env("HYPERCACHE_GOSSIP_ADDR"),
            flag("HOST:PORT", "UDP address for node discovery");
        /// TCP address for traffic between nodes.
        rpc_addr: SocketAddr = local(7966), env("HYPERCACHE_RPC_ADDR"),
            flag("HOST:PORT", "TCP address for traffic between nodes");
        /// Addresses to advertise when they differ from the listen addresses, as in a container.
        announce: Announce as AnnounceSection;
        /// Number of partitions into which the hash slots are divided. Each has one leader. Must be a power
        /// of two, at most `cache.shards`. Range: 1 to 64.
        partitions: usize = 16;
        /// Replication factor for stores that do not set their own: 1, 2, 3 or 5, at most `expect`. Defaults to
        /// 3, or to `expect` if that is lower.
        replication_factor: Option<u8> as ReplicationFactor, documented_default(""),
            env("HYPERCACHE_REPLICATION_FACTOR"),
            flag("COUNT", "Default replication factor in a cluster: 1, 2, 3 or 5");
        /// Whether stores are sharded unless they set `sharded` themselves. Sharding lets a store outgrow one
        /// node, but the keys of a script or a transaction then need the same hash tag.
        sharded: bool = false, env("HYPERCACHE_CLUSTER_SHARDED"),
            flag("BOOL", "Whether stores in a cluster are sharded by default; false gives each store one leader");
        /// Heartbeat interval of the Raft leader.
        heartbeat: Duration = millis(150), range(time(millis(20), seconds(10)));
        /// An election starts after one to two times this long without a heartbeat. An isolated node stops
        /// serving keys within this time, and other nodes take over its partitions. Must be at least three
        /// times `heartbeat`.
        election_timeout: Duration = millis(750), range(time(millis(100), minutes(1)));
        /// How far this node's clock may be from that of the majority. Beyond this, the node hands over its
        /// partitions and uses the majority's time. 0 disables the check.
        max_clock_offset: Duration = seconds(1), range(time(millis(100), days(1)).or_zero());
        /// Disk space in the data directory for the writes that out-of-sync replicas still need. The node
        /// also uses no more than a quarter of the free space. A replica that misses more needs a full sync.
        /// 0 keeps these writes in memory only.
        spool_max_size: u64 as Size = 4 << 30, range(bytes(0, 1024 * TB)),
            env("HYPERCACHE_CLUSTER_SPOOL_MAX_SIZE");
        /// Shared secret that authenticates nodes to each other: at least 16 bytes, the same on all nodes.
        /// Required if there is a password. Prefer `secret_file`, the path of a file that contains only the secret.
        secret: Option<Secret>, secret(), env("HYPERCACHE_CLUSTER_SECRET");
        secret_file as PathBuf, env("HYPERCACHE_CLUSTER_SECRET_FILE"),
            flag("FILE", "File containing the shared secret that authenticates nodes to each other");
        /// The old secret, while you rotate it: the node accepts peers that have either one. Prefer
        /// `previous_secret_file`. `none` accepts peers without a secret. docs/security.md has the steps.
        previous_secret: Option<Secret>, secret(), env("HYPERCACHE_CLUSTER_PREVIOUS_SECRET");
        previous_secret_file as PathBuf, env("HYPERCACHE_CLUSTER_PREVIOUS_SECRET_FILE");
    }
}

settings! {
    /// The addresses that a node announces if they differ from its listen addresses.
    #[derive(Eq)]
    Announce, AnnounceSection {
        /// Advertised host name or IP address. Empty uses the listen addresses.
        host: String, env("HYPERCACHE_ANNOUNCE_HOST");
        /// Host advertised to clients, if it differs from `host`.
        client_host: String, env("HYPERCACHE_ANNOUNCE_CLIENT_HOST");
        /// Advertised port. 0 uses the listen port.
        resp_port: u16 = 0, env("HYPERCACHE_ANNOUNCE_RESP_PORT");
        http_port: u16 = 0, env("HYPERCACHE_ANNOUNCE_HTTP_PORT");
        cluster_port: u16 = 0, env("HYPERCACHE_ANNOUNCE_CLUSTER_PORT");
        sentinel_port: u16 = 0, env("HYPERCACHE_ANNOUNCE_SENTINEL_PORT");
        gossip_port: u16 = 0;
        rpc_port: u16 = 0;
    }
}

fn local(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}
