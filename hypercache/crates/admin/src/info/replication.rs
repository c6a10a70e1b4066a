//! `INFO replication`.

use hypercache_diagnosis::Viewer;
use hypercache_redis_link::follower::{Phase, Report};
use hypercache_redis_link::primary::Refused;
use hypercache_store::clock::unix_millis;
use hypercache_store::feed::BACKLOG_BYTES;

use crate::info::{Facts, Page};
use crate::role::{Link, Role, ShownReplica};
use crate::{role, source_sentinel};

/// The replication ID of a node that has no stream.
const NO_ID: &str = "0000000000000000000000000000000000000000";

/// `# Replication`. As in Redis, only a replica has `master_host` and the like.
pub fn replication(facts: &Facts<'_>, page: &mut Page) {
    let (node, feed) = (facts.node, &facts.node.registry.feed);
    let Role { link: to_member, replicas, offset } = Role::shown_to(facts.session, node);
    let (report, stream) = (source_sentinel::report(facts.session, node), feed.position());
    page.line("role", if report.is_some() || to_member.is_some() { "slave" } else { "master" });
    if let Some(report) = &report {
        link(report, &node.viewer(facts.session), page);
    } else if let Some(link) = &to_member {
        member_link(link, offset, page);
    }
    let is_visible = |index| node.visible_stores(facts.session).iter().any(|store| store.index() == index);
    if let Some(route) = node.redis_replication.follower.route().filter(|route| is_visible(route.index)) {
        page.line("master_link_store", &route.store);
        page.line("master_link_database", route.database);
        report.iter().for_each(|it| page.line("master_link_written_offset", it.status.written_offset));
    }
    page.line("connected_slaves", role::connected(node, facts.session.store, replicas.len()));
    for (number, ShownReplica { host, port, state, offset, lag_seconds }) in replicas.iter().enumerate() {
        page.line(
            &format!("slave{number}"),
            format!("ip={host},port={port},state={state},offset={offset},lag={lag_seconds}"),
        );
    }
    for (number, Refused { host, port, reason }) in
        node.redis_replication.primary.refused().iter().enumerate()
    {
        // Clients split the line at commas and equals signs.
        let reason = reason.replace([',', '=', '\r', '\n'], "");
        page.line(&format!("refused_replica{number}"), format!("ip={host},port={port},reason={reason}"));
    }
    let (id, offset) = match &report {
        Some(report) => (report.status.id.as_deref(), report.status.offset),
        None => (stream.as_ref().map(|stream| stream.id.as_str()), offset),
    };
    page.line("master_failover_state", "no-failover");
    page.line("master_replid", id.unwrap_or(NO_ID));
    page.line("master_replid2", NO_ID);
    page.line("master_repl_offset", offset);
    page.line("second_repl_offset", -1);
    page.line("repl_backlog_active", u8::from(stream.is_some() || !replicas.is_empty()));
    let (size, first, length) = match (&stream, feed.backlog_bytes()) {
        (Some(end), length) => (BACKLOG_BYTES, end.offset.saturating_sub(length) + 1, length),
        (None, _) => {
            let bytes = node.durability.replication().map_or(0, |replication| replication.entries().1 as u64);
            (bytes, 0, bytes)
        }
    };
    page.line("repl_backlog_size", size);
    page.line("repl_backlog_first_byte_offset", first);
    page.line("repl_backlog_histlen", length);
}

/// Writes the fields of a Redis 8.8 replica, in Redis's order. A cluster member has no single replication connection,
/// so it has no connection history to report.
fn member_link(Link { master, phase }: &Link, offset: u64, page: &mut Page) {
    let is_up = *phase == Phase::Connected;
    link_head((&master.host, master.port), *phase, if is_up { 0 } else { -1 }, offset, page);
    page.line("replica_full_sync_buffer_size", 0);
    page.line("replica_full_sync_buffer_peak", 0);
    page.line("master_current_sync_attempts", 0);
    page.line("master_total_sync_attempts", 0);
    if is_up {
        page.line("master_link_up_since_seconds", 0);
        page.line("master_client_io_thread", 0);
    } else {
        page.line("master_link_down_since_seconds", -1);
    }
    page.line("total_disconnect_time_sec", 0);
    page.line("slave_priority", 100);
    page.line("slave_read_only", 0);
    page.line("replica_announced", 1);
    page.line("replica_forwards_writes", 1);
}

/// The fields with which both kinds of link begin.
fn link_head((host, port): (&str, u16), phase: Phase, idle_seconds: i64, offset: u64, page: &mut Page) {
    page.line("master_host", host);
    page.line("master_port", port);
    page.line("master_link_status", if phase == Phase::Connected { "up" } else { "down" });
    page.line("master_last_io_seconds_ago", idle_seconds);
    page.line("master_sync_in_progress", u8::from(phase == Phase::Sync));
    page.line("slave_read_repl_offset", offset);
    page.line("slave_repl_offset", offset);
}

fn link(
    Report { primary, status, owner, priority, is_announced, .. }: &Report,
    viewer: &Viewer,
    page: &mut Page,
) {
    let seconds_since =
        |time: Option<u64>| time.map_or(-1, |time| (unix_millis().saturating_sub(time) / 1000).cast_signed());
    let is_up = status.phase == Phase::Connected;
    let idle_seconds = seconds_since(status.last_io.filter(|_| is_up));
    link_head((&primary.host, primary.port), status.phase, idle_seconds, status.offset, page);
    if status.phase == Phase::Sync {
        let (total, read) = (status.sync_total_bytes.unwrap_or(0), status.sync_read_bytes);
        page.line("master_sync_total_bytes", total);
        page.line("master_sync_read_bytes", read);
        page.line("master_sync_left_bytes", total.saturating_sub(read));
        let percent = if total == 0 { 0.0 } else { 100.0 * read as f64 / total as f64 };
        page.line("master_sync_perc", format!("{percent:.2}"));
        page.line("master_sync_last_io_seconds_ago", seconds_since(status.last_io));
        page.line("master_sync_keys", status.sync_keys);
    }
    if !is_up {
        page.line("master_link_down_since_seconds", seconds_since(status.down_since));
    }
    page.line("slave_priority", *priority);
    page.line("slave_read_only", 1);
    page.line("replica_announced", u8::from(*is_announced));
    page.line("master_link_state", status.phase.word());
    page.line("master_link_owner", owner.as_deref().unwrap_or_default());
    if let Some(error) = &status.error {
        // The details after the summary can name a key.
        let parts = error.split_once(": ").filter(|_| !viewer.sees_all_keys());
        page.line("master_link_error", parts.map_or(error.as_str(), |(summary, _)| summary));
        if let Some(reply) = status.psync_error.as_deref().filter(|_| viewer.sees_all_keys()) {
            page.line("master_link_psync_error", reply);
        }
    }
    let warnings = status.warning_line();
    if !warnings.is_empty() {
        page.line("master_link_warnings", warnings);
    }
    if let Some((bytes, millis)) = status.lag {
        page.line("slave_lag_bytes", bytes);
        page.line("slave_lag_seconds", format!("{:.3}", millis as f64 / 1000.0));
    }
}
