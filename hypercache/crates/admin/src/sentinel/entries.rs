//! The entries of `SENTINEL MASTER`, `REPLICAS` and `SENTINELS`: maps of strings, with Redis's fields in Redis's order.
//!
//! Fields about Sentinel's own polling, such as `last-ping-sent`, are always 0.

use hypercache_cluster::map::Endpoint;
use hypercache_resp::ReplyWriter;

use crate::sentinel::topology::{Instance, Master, Replica, Topology, address_of};

pub(super) fn master(topology: &Topology, master: &Master, reply: &mut ReplyWriter) {
    let flags = if master.leader.is_some() { "master" } else { "s_down,o_down,master,disconnected" };
    let fields = [
        ("info-refresh", "0"),
        ("role-reported", "master"),
        ("role-reported-time", "0"),
        ("config-epoch", &master.epoch.to_string()),
        ("num-slaves", &master.replicas.len().to_string()),
        ("num-other-sentinels", &topology.others().count().to_string()),
        ("quorum", &topology.quorum.to_string()),
        ("failover-timeout", "0"),
        ("parallel-syncs", "0"),
    ];
    write(topology, (&master.name, flags), master.leader.as_ref(), &fields, reply);
}

pub(super) fn replica(topology: &Topology, master: &Master, replica: &Replica, reply: &mut ReplyWriter) {
    let instance = &replica.instance;
    let flags = if instance.is_up() { "slave" } else { "s_down,slave,disconnected" };
    let Endpoint { host, port } = address_of(master.leader.as_ref());
    let fields = [
        ("info-refresh", "0"),
        ("role-reported", "slave"),
        ("role-reported-time", "0"),
        ("master-link-down-time", "0"),
        ("master-link-status", if instance.is_up() && replica.is_in_sync { "ok" } else { "err" }),
        ("master-host", &host),
        ("master-port", &port.to_string()),
        ("slave-priority", "100"),
        ("slave-repl-offset", "0"),
        ("replica-announced", "1"),
    ];
    write(topology, (&instance.address.to_string(), flags), Some(instance), &fields, reply);
}

/// Writes the entry of another node in its role as a Sentinel.
pub(super) fn sentinel(topology: &Topology, instance: &Instance, reply: &mut ReplyWriter) {
    let flags = if instance.is_up() { "sentinel" } else { "s_down,sentinel,disconnected" };
    let fields = [("last-hello-message", "0"), ("voted-leader", "?"), ("voted-leader-epoch", "0")];
    write(topology, (&instance.id, flags), Some(instance), &fields, reply);
}

/// Writes the fields that every entry has, then `specific`.
fn write(
    topology: &Topology,
    (name, flags): (&str, &str),
    instance: Option<&Instance>,
    specific: &[(&str, &str)],
    reply: &mut ReplyWriter,
) {
    let Endpoint { host, port } = address_of(instance);
    let common = [
        ("name", name),
        ("ip", &host),
        ("port", &port.to_string()),
        ("runid", instance.map_or("", |instance| &instance.id)),
        ("flags", flags),
        ("link-pending-commands", "0"),
        ("link-refcount", "1"),
        ("last-ping-sent", "0"),
        ("last-ok-ping-reply", "0"),
        ("last-ping-reply", "0"),
        ("down-after-milliseconds", &topology.down_after.as_millis().to_string()),
    ];
    reply.map(common.len() + specific.len());
    for (field, value) in common.iter().chain(specific) {
        reply.field(field).bulk(value);
    }
}
