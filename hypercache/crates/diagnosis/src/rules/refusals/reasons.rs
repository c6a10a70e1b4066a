//! What is known about particular failure reasons. An unlisted reason still becomes a finding.

use hypercache_diagnosis_workload::failures::Class;

use crate::kind::Kind;

/// Which failures must persist together, and what their finding blames.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Blame {
    /// The failures of one client, or else the failures of many clients together.
    Clients,
    /// The failures of one client. Scattered failures among many clients are normal.
    Client,
    /// The failures of one client with one script.
    ClientAndScript,
    /// The new scripts of one client.
    Generator,
    /// All failures together. The node is blamed, because the clients have done nothing wrong.
    Node,
}

pub(super) struct Reason {
    pub names: &'static [&'static str],
    pub blame: Blame,
    /// The number of distinct seconds in which the failure must occur.
    pub seconds: u64,
    /// The kinds of finding that report the failure's cause.
    pub explained_by: &'static [Kind],
    pub action: &'static str,
}

const OTHER: Reason = Reason {
    names: &[],
    blame: Blame::Clients,
    seconds: 5,
    explained_by: &[],
    action: "Find the client's address in the node's log, and check the client's own log.",
};

const OTHER_ERROR: Reason = Reason {
    action: "Find the client's failed commands in the command log or in its own log, and correct them.",
    ..OTHER
};

pub(super) fn find(class: Class, name: &str) -> &'static Reason {
    let other = if class == Class::Command { &OTHER_ERROR } else { &OTHER };
    REASONS.iter().find(|reason| reason.names.contains(&name)).unwrap_or(other)
}

pub(super) const REASONS: &[Reason] = &[
    Reason {
        names: &["max_connections"],
        blame: Blame::Node,
        explained_by: &[Kind::ConnectionsRefused],
        action: "Find the hosts that hold the connections with CLIENT LIST, or raise maxclients.",
        ..OTHER
    },
    Reason {
        names: &["max_http_connections"],
        blame: Blame::Node,
        action: "Reuse HTTP connections, or raise maxclients, which limits them too.",
        ..OTHER
    },
    Reason {
        names: &["accept_failed"],
        blame: Blame::Node,
        action: "Raise the process's open file limit (ulimit -n), or lower maxclients so that it fits.",
        ..OTHER
    },
    Reason {
        names: &["protected_mode"],
        action: "Set a password. On a trusted network you can instead disable protected mode.",
        ..OTHER
    },
    Reason {
        names: &["tls_handshake"],
        action: "Check that the client uses TLS, trusts the node's certificate and, if one is required, sends its \
                 own.",
        ..OTHER
    },
    Reason {
        names: &["NOAUTH"],
        action: "The client sends no credentials. Configure its password.",
        ..OTHER
    },
    Reason {
        names: &["wrong_password", "unknown_user", "user_disabled"],
        action: "Correct the client's credentials, or the user's entry in ACL LIST. If you do not know the host, \
                 exclude it in your firewall.",
        ..OTHER
    },
    Reason {
        names: &["too_many_failures"],
        action: "Correct the credentials of every client on this host. Its logins as that user are refused for a minute \
                 after too many failures.",
        ..OTHER
    },
    Reason {
        names: &["NOPERM"],
        action: "ACL LOG shows what was denied. Grant it to the user, or stop the client from asking for it.",
        ..OTHER
    },
    Reason {
        names: &["WRONGTYPE"],
        action: "Two code paths use one key name for different types. TYPE and WHY show a key's type and its writer.",
        ..OTHER
    },
    Reason {
        names: &["CROSSSLOT"],
        action: "Give the keys of one command the same hash tag, such as {user:1}, or use an unsharded store.",
        ..OTHER
    },
    Reason {
        names: &["READONLY"],
        blame: Blame::Node,
        action: "This server is a replica of a Redis primary; INFO replication names it. Point the clients at the \
                 primary, or promote this server with REPLICAOF NO ONE.",
        ..OTHER
    },
    Reason {
        names: &["NOSCRIPT"],
        blame: Blame::ClientAndScript,
        action: "The client does not load the script after this error. Make it fall back to EVAL or SCRIPT LOAD.",
        ..OTHER
    },
    Reason {
        names: &["NOGROUP"],
        action: "The stream or its consumer group no longer exists. Create it again with XGROUP CREATE and MKSTREAM.",
        ..OTHER
    },
    Reason {
        names: &["ERR unknown command"],
        action: "Check the command's name. COMMAND LIST returns the commands that this server has.",
        ..OTHER
    },
    Reason {
        names: &["ERR script failed"],
        action: "Correct the script or its arguments. The command log has the error message.",
        ..OTHER
    },
    Reason {
        names: &["OOM"],
        blame: Blame::Node,
        seconds: 1,
        explained_by: &[Kind::StoreFull],
        action: "Raise the store's max_memory, maxmemory or the container's limit, whichever is the lowest, or find \
                 what fills it with PREFIXES. In a cluster, a full replica also refuses writes.",
    },
    Reason {
        names: &["OOM large request"],
        explained_by: &[Kind::MemoryPressure],
        action: "The request needs more memory than is free. Send or request less at a time, or raise the \
                 container's memory limit. If node.memory_limit is lower, raise that setting and restart the node.",
        ..OTHER
    },
    Reason {
        names: &["BUSY"],
        blame: Blame::Node,
        explained_by: &[Kind::ExpensiveClient],
        action: "A script runs for too long. CLIENT COSTS BY SCRIPT shows which; SCRIPT KILL ends one that has not \
                 written.",
        ..OTHER
    },
    Reason {
        names: &["BUSY overloaded"],
        blame: Blame::Node,
        action: "The node sheds load. Find the busiest clients with CLIENT COSTS, or add CPU or nodes.",
        ..OTHER
    },
    Reason {
        names: &["MISCONF", "log_failed"],
        blame: Blame::Node,
        explained_by: &[Kind::WalFailing],
        action: "The node cannot persist writes. Check the data directory's disk.",
        ..OTHER
    },
    Reason {
        names: &["CLUSTERDOWN", "TRYAGAIN", "ERR server failure", "not_replicated"],
        blame: Blame::Node,
        explained_by: &[Kind::ClusterFault],
        action: "If this continues, follow `hypercache cluster status`.",
        ..OTHER
    },
    Reason {
        names: &["NOREPLICAS"],
        blame: Blame::Node,
        explained_by: &[Kind::ClusterFault, Kind::RedundancyLost],
        action: "Too few replicas were in sync to accept writes. If this continues, follow `hypercache cluster status`.",
        ..OTHER
    },
    Reason {
        names: &["MASTERDOWN"],
        blame: Blame::Node,
        explained_by: &[Kind::PrimaryLinkDown],
        action: "Restore the link to the Redis primary; INFO replication shows its state.",
        ..OTHER
    },
    Reason {
        names: &["LOADING"],
        blame: Blame::Node,
        seconds: 30,
        action: "The node is still loading its data. Send it clients only when /health/ready succeeds.",
        ..OTHER
    },
    Reason {
        names: &["output_limit"],
        seconds: 1,
        action: "The client does not read as fast as it receives, and has lost replies or messages. Make it read \
                 faster or request less, or raise client-output-buffer-limit. A stream keeps messages for a slow \
                 reader.",
        ..OTHER
    },
    Reason {
        names: &["evicted"],
        seconds: 1,
        action: "All clients together exceeded their memory limit, and this one was among the largest. Make it read \
                 its replies sooner, or raise maxmemory-clients.",
        ..OTHER
    },
    Reason {
        names: &["query_buffer"],
        action: "Send smaller commands, or raise client-query-buffer-limit.",
        ..OTHER
    },
    Reason {
        names: &["protocol_error"],
        action: "The client does not speak this port's protocol, or exceeds a size limit. Check its port and its TLS \
                 setting. The node's log has the violated rule.",
        ..OTHER
    },
    Reason {
        names: &["idle"],
        blame: Blame::Client,
        action: "The idle timeout closes its connections. Make the client close them or send PING, or raise \
                 `timeout`.",
        ..OTHER
    },
    Reason {
        names: &["unauthenticated"],
        action: "The client connects but does not authenticate in time. Configure its password.",
        ..OTHER
    },
    Reason {
        names: &["killed"],
        explained_by: &[Kind::ClientsKilled],
        action: "CLIENT KILL, or a change to its ACL user, disconnects the client. The audit log has the ACL changes.",
        ..OTHER
    },
    Reason {
        names: &["CLIENT KILL"],
        blame: Blame::Client,
        action: "Stop the job that runs CLIENT KILL, or deny the command with an ACL rule (-client|kill).",
        ..OTHER
    },
    Reason {
        names: &["new_script"],
        blame: Blame::Generator,
        seconds: 15,
        action: "The application builds values into its scripts, so each one is compiled and cached. Pass them in \
                 KEYS and ARGV.",
        ..OTHER
    },
];
