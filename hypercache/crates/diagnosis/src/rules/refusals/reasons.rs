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
    pub blame: Blame,
    /// The number of distinct seconds in which the failure must occur.
    pub seconds: u64,
    /// The kinds of finding that report the failure's cause.
    pub explained_by: &'static [Kind],
    pub action: &'static str,
}

pub(super) fn find(class: Class, name: &str) -> Reason {
    let blame = match name {
        _ if node_action(name).is_some() => Blame::Node,
        "idle" | "CLIENT KILL" => Blame::Client,
        "NOSCRIPT" => Blame::ClientAndScript,
        "new_script" => Blame::Generator,
        _ => Blame::Clients,
    };
    let seconds = match name {
        "OOM" | "output_limit" | "evicted" => 1,
        "new_script" => 15,
        "LOADING" => 30,
        _ => 5,
    };
    let explained_by: &[Kind] = match name {
        "max_connections" => &[Kind::ConnectionsRefused],
        "OOM" => &[Kind::StoreFull],
        "OOM large request" => &[Kind::MemoryPressure],
        "BUSY" => &[Kind::ExpensiveClient],
        "MISCONF" | "log_failed" => &[Kind::WalFailing],
        "CLUSTERDOWN" | "TRYAGAIN" | "ERR server failure" | "not_replicated" => &[Kind::ClusterFault],
        "NOREPLICAS" => &[Kind::ClusterFault, Kind::RedundancyLost],
        "MASTERDOWN" => &[Kind::PrimaryLinkDown],
        "killed" => &[Kind::ClientsKilled],
        _ => &[],
    };
    let general = match class {
        Class::Command => "Correct the failed commands, which the command log or the client's log shows.",
        _ => "Find the client's address in the node's log, and check the client's own log.",
    };
    let action = node_action(name).or(client_action(name)).unwrap_or(general);
    Reason { blame, seconds, explained_by, action }
}

/// None unless the node is to blame.
fn node_action(name: &str) -> Option<&'static str> {
    Some(match name {
        "max_connections" => "Find who holds the connections with CLIENT LIST, or raise maxclients.",
        "max_http_connections" => "Reuse HTTP connections, or raise maxclients, which limits them too.",
        "accept_failed" => "Raise the open file limit (ulimit -n), or lower maxclients so that it fits.",
        "READONLY" => {
            "This server is a replica of a Redis primary; INFO replication names it. Point the clients at the \
             primary, or promote this server with REPLICAOF NO ONE."
        }
        "OOM" => {
            "Raise the store's max_memory, maxmemory or the container's limit, whichever is the lowest, or find \
             what fills it with PREFIXES. In a cluster, a full replica also refuses writes."
        }
        "BUSY" => "CLIENT COSTS BY SCRIPT shows the slow script; SCRIPT KILL ends one that has not written.",
        "BUSY overloaded" => "Find the busiest clients with CLIENT COSTS, or add CPU or nodes.",
        "MISCONF" | "log_failed" => "The node cannot persist writes. Check the data directory's disk.",
        "CLUSTERDOWN" | "TRYAGAIN" | "ERR server failure" | "not_replicated" | "NOREPLICAS" => {
            "If this continues, follow `hypercache cluster status`."
        }
        "MASTERDOWN" => "Restore the link to the Redis primary; INFO replication shows its state.",
        "LOADING" => "The node is still loading its data. Send it clients only when /health/ready succeeds.",
        _ => return None,
    })
}

fn client_action(name: &str) -> Option<&'static str> {
    Some(match name {
        "protected_mode" => "Set a password. On a trusted network you can instead disable protected mode.",
        "tls_handshake" => {
            "Check that the client uses TLS, trusts the node's certificate, and sends its own if one is required."
        }
        "NOAUTH" => "The client sends no credentials. Configure its password.",
        "wrong_password" | "unknown_user" | "user_disabled" => {
            "Correct the client's credentials, or the user's entry in ACL LIST. If you do not know the host, \
             exclude it in your firewall."
        }
        "too_many_failures" => {
            "Correct the credentials of every client on this host. Its logins as that user are refused for a minute \
             after too many failures."
        }
        "NOPERM" => "ACL LOG shows what was denied. Grant it to the user, or make the client stop asking.",
        "WRONGTYPE" => {
            "Two code paths use one key name for different types. TYPE and WHY show a key's type and its writer."
        }
        "CROSSSLOT" => "Give a command's keys one hash tag, such as {user:1}, or use an unsharded store.",
        "NOSCRIPT" => "Make the client fall back to EVAL or SCRIPT LOAD after this error.",
        "NOGROUP" => "Create the stream and its consumer group again, with XGROUP CREATE and MKSTREAM.",
        "ERR unknown command" => "Check the command's name against those in COMMAND LIST.",
        "ERR script failed" => "Correct the script or its arguments. The command log has the error message.",
        "OOM large request" => {
            "The request needs more memory than is free. Send or request less at a time, or raise the \
             container's memory limit. If node.memory_limit is lower, raise that setting and restart the node."
        }
        "output_limit" => {
            "Make the client read faster or request less, or raise client-output-buffer-limit. It has lost replies \
             or messages; a stream keeps messages for a slow reader."
        }
        "evicted" => {
            "All clients together exceeded their memory limit, and this one was among the largest. Make it read \
             its replies sooner, or raise maxmemory-clients."
        }
        "query_buffer" => "Send smaller commands, or raise client-query-buffer-limit.",
        "protocol_error" => {
            "The client does not speak this port's protocol, or exceeds a size limit. Check its port and its TLS \
             setting. The node's log has the violated rule."
        }
        "idle" => "Make the client close its idle connections or send PING, or raise `timeout`.",
        "unauthenticated" => "The client connects but does not authenticate in time. Configure its password.",
        "killed" => {
            "CLIENT KILL, or a change to its ACL user, disconnects the client. The audit log has the ACL changes."
        }
        "CLIENT KILL" => "Stop the job that runs CLIENT KILL, or deny it with an ACL rule (-client|kill).",
        "new_script" => {
            "Pass values to scripts in KEYS and ARGV. Each script with built-in values is compiled and cached separately."
        }
        _ => return None,
    })
}
