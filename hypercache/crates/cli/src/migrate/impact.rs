//! Warnings about what a migration costs the source. Most come from `INFO`, because `CONFIG` may be denied.

use std::time::{Duration, Instant};

use hypercache_redis_link::resp_client::Info;
use hypercache_resp::frame::Frame;
use indicatif::HumanBytes;

use crate::migrate::capacity::Census;
use crate::migrate::error::Result;
use crate::migrate::peer::Peer;
use crate::migrate::source::Source;

/// A conservative estimate of the speed of a full sync, in bytes per second.
const SYNC_SPEED: u64 = 20 << 20;
/// Redis's default output buffer limits for a replica. The first is the hard limit in bytes. The second is the soft
/// limit in bytes. The third is the number of seconds for which the soft limit may be exceeded.
const DEFAULT_BUFFER_LIMITS: [u64; 3] = [256 << 20, 64 << 20, 60];
/// The number of connections that the target opens to the source: the replication link and its lag probe.
const TARGET_CONNECTIONS: u64 = 2;

/// The effects of reading every key.
pub(super) fn of_reading(source: &Peer, census: &Census) -> Vec<String> {
    let (info, mut warnings) = (&source.initial, Vec::new());
    let evicts_by_use =
        info.text("maxmemory_policy").is_some_and(|it| it.ends_with("lru") || it.ends_with("lfu"));
    if evicts_by_use && info.number("maxmemory") > Some(0) && !source.has_no_touch {
        warnings.push(
            "the source refuses CLIENT NO-TOUCH, so the comparison counts as an access to every key and affects which \
             keys it evicts"
                .to_owned(),
        );
    }
    if census.has_unknown_sizes {
        warnings.push(
            "the source refuses MEMORY USAGE, so the memory estimate is rough, and a large value blocks the source while \
             it is read"
                .to_owned(),
        );
    }
    if let Some((bytes, key)) = &census.largest_whole {
        warnings.push(format!(
            "{key} has {} and is read as a whole, which blocks the source",
            HumanBytes(*bytes)
        ));
    }
    if let Some(scripts @ 1..) = info.number("number_of_cached_scripts") {
        warnings.push(format!(
            "{scripts} cached scripts are not migrated; clients must load them again on NOSCRIPT"
        ));
    }
    warnings
}

/// The effects of attaching a replica. Measures the write rate for `window`.
pub(super) fn of_replica(source: &mut Source, data_bytes: u64, window: Duration) -> Result<Vec<String>> {
    let (is_monitored, node) = (source.sentinels.is_some(), &mut source.nodes[0]);
    let mut warnings = vec![
        "while the target follows, the source counts it as a replica for WAIT and min-replicas-to-write, and FAILOVER \
         without TO may choose it"
            .to_owned(),
    ];
    if node.info("commandstats")?.text("cmdstat_wait").is_some() {
        warnings.push(
            "the source's clients use WAIT; add 1 to its number of replicas until the cut-over".to_owned(),
        );
    }
    if node.initial.text("min_slaves_good_slaves").is_some() {
        warnings.push(
            "the source has min-replicas-to-write set: the target can satisfy it in place of a real replica, and no \
             longer does after the cut-over"
                .to_owned(),
        );
    }
    let hello = node.try_call(["PUBSUB", "NUMSUB", "__sentinel__:hello"])?;
    if !is_monitored
        && matches!(hello, Some(Frame::Array(reply)) if matches!(reply[..], [_, Frame::Integer(1..)]))
    {
        warnings.push(
            "Sentinel monitors the source; with a redis+sentinel:// URL, this command survives a failover"
                .to_owned(),
        );
    }
    if node.setting("repl-diskless-sync")?.is_some_and(|value| value == "no") {
        warnings.push(
            "repl-diskless-sync is off, so the full sync rewrites the source's RDB file on its disk"
                .to_owned(),
        );
    }
    warnings.extend(resource_warnings(&node.initial));
    let limits = node.setting("client-output-buffer-limit")?;
    let limits = limits.as_deref().and_then(replica_limits).unwrap_or(DEFAULT_BUFFER_LIMITS);
    warnings.extend(buffer_warning(write_rate(node, window)?, data_bytes / SYNC_SPEED + 1, limits));
    Ok(warnings)
}

fn resource_warnings(info: &Info) -> Vec<String> {
    let (number, mut warnings) = (|name| info.number(name).unwrap_or(0), Vec::new());
    let (resident, machine) = (number("used_memory_rss"), number("total_system_memory"));
    if machine > 0 && 2 * resident > machine {
        warnings.push(format!(
            "the source forks for the full sync, and under writes can then need twice its {}; its machine has {}",
            HumanBytes(resident),
            HumanBytes(machine)
        ));
    }
    let backlog = if number("repl_backlog_active") == 0 { number("repl_backlog_size") } else { 0 };
    if backlog > 0 && (1..number("used_memory") + backlog).contains(&number("maxmemory")) {
        warnings.push(format!(
            "the source is near maxmemory, and its first replica adds a backlog of {}, so it may evict keys or refuse writes",
            HumanBytes(backlog)
        ));
    }
    let clients = number("connected_clients") + number("connected_slaves");
    if (1..=clients + TARGET_CONNECTIONS).contains(&number("maxclients")) {
        warnings.push(format!(
            "the source is near maxclients, and the target needs {TARGET_CONNECTIONS} connections"
        ));
    }
    warnings
}

/// The source's write rate, in bytes per second. Without a backlog, the replication offset does not advance, so the
/// bytes of all requests are counted instead.
fn write_rate(node: &mut Peer, window: Duration) -> Result<u64> {
    let (section, field) = match node.initial.number("repl_backlog_active") {
        Some(1) => ("replication", "master_repl_offset"),
        _ => ("stats", "total_net_input_bytes"),
    };
    let (before, began) = (node.info(section)?.number(field).unwrap_or(0), Instant::now());
    std::thread::sleep(window);
    let bytes = node.info(section)?.number(field).unwrap_or(0).saturating_sub(before);
    Ok((bytes as f64 / began.elapsed().as_secs_f64()) as u64)
}

fn replica_limits(setting: &str) -> Option<[u64; 3]> {
    let mut words = setting.split(' ').skip_while(|word| !["slave", "replica"].contains(word)).skip(1);
    let mut next = || words.next()?.parse().ok();
    Some([next()?, next()?, next()?])
}

fn buffer_warning(rate: u64, sync_seconds: u64, [hard, soft, soft_seconds]: [u64; 3]) -> Option<String> {
    let exceeds = |limit: u64, seconds: u64| limit > 0 && rate.saturating_mul(seconds) > limit;
    (exceeds(hard, sync_seconds) || exceeds(soft, sync_seconds.saturating_sub(soft_seconds))).then(|| {
        format!(
            "the source receives {} per second, which may exceed its client-output-buffer-limit for replicas during a \
             full sync of about {sync_seconds} s; it would then drop the link and fork again",
            HumanBytes(rate)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_write_rate_is_checked_against_both_buffer_limits() {
        let limits = replica_limits("normal 0 0 0 slave 1000 100 10 pubsub 5 5 5").unwrap();
        for (rate, seconds, warns) in [(100, 10, false), (101, 10, true), (10, 20, false), (10, 21, true)] {
            assert_eq!(buffer_warning(rate, seconds, limits).is_some(), warns, "{rate} {seconds}");
        }
        assert_eq!(buffer_warning(u64::MAX, 100, [0; 3]), None);
    }

    #[test]
    fn a_fork_that_may_not_fit_is_reported() {
        let warnings = |resident| {
            resource_warnings(&Info::new(
                format!("used_memory_rss:{resident}\r\ntotal_system_memory:100").as_bytes(),
            ))
        };
        assert!(warnings(50).is_empty() && warnings(51)[0].contains("forks"));
    }
}
