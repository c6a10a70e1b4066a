//! The settings of the `replicaof` section.

use std::path::PathBuf;

use crate::redis_conf::values::Kind;
use crate::setting::Conversion::Deferred;
use crate::setting::bound::{INT_MAX, count};
use crate::setting::declare::settings;
use crate::setting::form::{Print, Unparsed};
use crate::{EmptyPrimary, Secret, ServerAddress};

settings! {
    /// The `replicaof` section.
    #[derive(Eq)]
    ReplicaOf, ReplicaOfSection {
        /// The primary, as HOST:PORT. Its data replaces a standalone node's. A cluster begins to follow it only
        /// while it is empty. Empty means none.
        address: Option<ServerAddress> as Unparsed, env("HYPERCACHE_REPLICAOF"),
            flag("HOST:PORT", "Follow a Redis or Valkey primary, whose data replaces the node's [default: none]");
        /// The user on the primary. Empty means the default user.
        user: String, env("HYPERCACHE_REPLICAOF_USER"),
            flag("NAME", "User on that primary [default: its default user]"),
            redis(&["masteruser", "primaryuser"]), changeable_by_hook();
        /// Its password. Or set `password_file` to a file that contains it.
        password: Option<Secret>, secret(), env("HYPERCACHE_REPLICAOF_PASSWORD"),
            redis(&["masterauth", "primaryauth"]), changeable_by_hook();
        password_file as Option<PathBuf>, env("HYPERCACHE_REPLICAOF_PASSWORD_FILE"),
            flag("FILE", "File containing that user's password");
        /// Connect with TLS.
        tls: bool = false, env("HYPERCACHE_REPLICAOF_TLS"),
            flag("BOOL", "Connect to the primary with TLS: true or false"), redis(&["tls-replication"]),
            redis_conf(Deferred(Kind::YesNo)), changeable();
        /// The authorities to trust. Empty means `security.tls.ca_cert_file`, or else those of the system.
        ca_cert_file: Option<PathBuf>, env("HYPERCACHE_REPLICAOF_CA_CERT_FILE"),
            flag("FILE", "CA certificates for verifying the primary, in PEM");
        /// The client certificate and its key. Empty means the node's own, if it has one.
        cert_file: Option<PathBuf>;
        key_file: Option<PathBuf>;
        /// The priority for the primary's Sentinels. With 0 they never promote this node.
        priority: u32 = 0, range(count(0, INT_MAX)), env("HYPERCACHE_REPLICAOF_PRIORITY"),
            flag("N", "Priority for the primary's Sentinels; with 0 they never promote this node"),
            redis(&["replica-priority", "slave-priority"]), changeable();
        /// Whether those Sentinels list this node to their clients.
        announced: bool = false, env("HYPERCACHE_REPLICAOF_ANNOUNCED"),
            flag("BOOL", "Let those Sentinels list this node to their clients: true or false"),
            redis(&["replica-announced"]), changeable();
        /// The host under which the primary lists this node. Empty means the address of the connection.
        announce_ip: String, env("HYPERCACHE_REPLICAOF_ANNOUNCE_IP"),
            redis(&["replica-announce-ip", "slave-announce-ip"]), changeable_by_hook(), per_node();
        /// The port under which the primary lists this node. 0 means the RESP port.
        announce_port: u16 = 0, range(count(0, 65_535)), env("HYPERCACHE_REPLICAOF_ANNOUNCE_PORT"),
            redis(&["replica-announce-port", "slave-announce-port"]), changeable(), per_node();
        /// What the link does when the primary comes back without its data: `hold` keeps the data and waits
        /// for the operator, and `follow` replaces it, as Redis does. `auto` holds, except after a plain
        /// `REPLICAOF host port`.
        empty_primary: EmptyPrimary, env("HYPERCACHE_REPLICAOF_EMPTY_PRIMARY"),
            flag("ACTION", "When the primary comes back without its data: auto, hold or follow"),
            redis(&["replica-empty-primary"]), changeable_by_hook();
        /// Whether a cut-over outlasts a leftover `address`, and a primary's data is protected from Sentinels. With
        /// false, a standalone node behaves as in Redis, and `auto` follows an empty primary. False is the default for
        /// a replica that is started like `redis-server`. `priority` then defaults to 100, and `announced` to
        /// true.
        guard as bool, env("HYPERCACHE_REPLICAOF_GUARD"),
            print(|config| (!config.replicaof.is_unguarded).printed());
    }
    derived {
        /// `guard: false`: the configuration and Sentinels may replace the data, as in Redis.
        is_unguarded: bool = false;
    }
}
