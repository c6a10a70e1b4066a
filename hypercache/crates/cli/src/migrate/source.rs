//! The source: one server, or the primaries of a Redis Cluster.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use hypercache_command::spec::Flags;
use hypercache_command::table::table;
use hypercache_config::ServerAddress;
use hypercache_data::keyspace::slot::{SLOTS, slot_of};
use hypercache_redis_link::resp_client::{Info, Server};
use hypercache_resp::frame::Frame;

use crate::migrate::POLL_BACKOFF;
use crate::migrate::error::{Error, Result, refuse, unexpected};
use crate::migrate::peer::{Peer, Timeouts, items};
use crate::migrate::sentinel::Sentinels;
use crate::migrate::url::Location;

/// Sentinel replaces a primary that hangs, so a request does not wait for it as long as usual.
const MONITORED_REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// The longest chain of replicas that is traced to its primary.
const CHAIN_MAX: usize = 8;

type Slots = Vec<(RangeInclusive<i64>, ServerAddress)>;

pub(super) struct Source {
    pub nodes: Vec<Peer>,
    /// If the source is a replica, the server that accepts the writes.
    pub upstream: Option<Peer>,
    pub sentinels: Option<Sentinels>,
    /// Whether the source supports `PEXPIRETIME`, which Redis 7.0 added.
    pub has_exact_ttls: bool,
    /// Whether databases that do not move have keys. Their writes count as `Activity` too.
    pub has_other_databases: bool,
    /// The slot ranges. Empty unless the source is a Redis Cluster.
    slots: Slots,
}

/// A place in a replication stream.
pub(super) struct Position {
    pub id: String,
    offset: u64,
}

impl Position {
    /// Whether a replica with this `INFO replication` has come this far.
    pub(super) fn is_reached_by(&self, replica: &Info) -> bool {
        replica.text("master_link_status") == Some("up")
            && replica.text("master_replid") == Some(&self.id)
            && replica.number("slave_repl_offset") >= Some(self.offset)
    }
}

/// Counters that a write changes. The replication offset is unsuitable: expiry, `PUBLISH` and `PING` move it too.
pub(super) struct Activity {
    /// `rdb_changes_since_last_save`, followed by `rdb_saves` and `rdb_last_save_time`, which reveal a reset by a save.
    changes: Option<[u64; 3]>,
    /// The calls of write commands, including those that change nothing.
    write_calls: Option<u64>,
}

impl Activity {
    pub(super) fn is_unknown(&self) -> bool {
        self.changes.is_none() && self.write_calls.is_none()
    }
}

impl Source {
    pub(super) fn connect(location: &Location, timeouts: Timeouts) -> Result<Self> {
        let (first, sentinels) = match location {
            Location::Server(server) => (Peer::connect("the source", server, timeouts)?, None),
            Location::Sentinels(sentinels) => {
                (connect_monitored(sentinels, timeouts)?, Some(sentinels.clone()))
            }
        };
        if first.initial.text("redis_mode").or(first.initial.text("server_mode")) == Some("sentinel") {
            return refuse("--from names a Sentinel; use redis+sentinel://HOST:PORT/SERVICE");
        }
        if first.initial.number("loading") == Some(1) {
            return Err(Error::Unavailable("the source is loading its data".to_owned()));
        }
        let mut source = Self {
            nodes: vec![first],
            upstream: None,
            sentinels,
            has_exact_ttls: false,
            has_other_databases: false,
            slots: Vec::new(),
        };
        if source.nodes[0].initial.number("cluster_enabled") == Some(1) {
            source.connect_primaries()?;
        } else {
            source.upstream = find_upstream(&source.nodes[0])?;
        }
        source.check_current()?;
        // A cluster may redirect the key, but it checks the name and the permission first.
        source.has_exact_ttls = match source.nodes[0].try_call(["PEXPIRETIME", "hypercache-probe"]) {
            Err(Error::Unavailable(reason)) if reason.contains("MOVED ") => true,
            reply => reply?.is_some(),
        };
        Ok(source)
    }

    fn connect_primaries(&mut self) -> Result<()> {
        self.slots = read_slots(&mut self.nodes[0])?;
        if !(0..SLOTS as i64).all(|slot| self.slots.iter().any(|(range, _)| range.contains(&slot))) {
            return Err(Error::Unreachable("the source: some hash slots have no primary".to_owned()));
        }
        let entry = self.nodes.remove(0);
        for (_, address) in &self.slots {
            if self.nodes.iter().all(|node| node.server.address != *address) {
                let server = Server { address: address.clone(), ..entry.server.clone() };
                self.nodes.push(Peer::connect("the source's node", &server, entry.timeouts)?);
            }
        }
        Ok(())
    }

    pub(super) fn is_cluster(&self) -> bool {
        !self.slots.is_empty()
    }

    /// The first node's default `INFO` sections, as read when connecting.
    pub(super) fn info(&self) -> &Info {
        &self.nodes[0].initial
    }

    /// The run IDs of the nodes, which change with each restart and failover.
    pub(super) fn processes(&self) -> String {
        self.nodes.iter().filter_map(|node| node.initial.text("run_id")).collect()
    }

    /// Fails unless these servers still have all writes: no failover has begun, and a replica keeps up with its
    /// primary.
    pub(super) fn check_current(&mut self) -> Result<()> {
        let moved = || Err(Error::Unavailable("the source is failing over".to_owned()));
        if let Some(sentinels) = &self.sentinels
            && sentinels.resolve()?.primary != self.nodes[0].server.address
        {
            return moved();
        }
        if self.is_cluster() && read_slots(&mut self.nodes[0])? != self.slots {
            return Err(Error::Unavailable("the source's hash slots have moved".to_owned()));
        }
        for primary in self.primaries() {
            let info = primary.info("replication")?;
            // `FAILOVER` pauses the writers, which then continue on another server.
            let is_failing_over =
                info.text("master_failover_state").is_some_and(|state| state != "no-failover");
            if is_failing_over || followed_address(&info).is_some() {
                return moved();
            }
        }
        if self.upstream.is_some() { self.await_replica() } else { Ok(()) }
    }

    fn await_replica(&mut self) -> Result<()> {
        let (position, began, mut backoff) = (self.position()?, Instant::now(), POLL_BACKOFF);
        loop {
            let info = self.nodes[0].info("replication")?;
            check_link(&info)?;
            if position.is_reached_by(&info) {
                return Ok(());
            }
            if began.elapsed() > self.nodes[0].timeouts.busy {
                let problem = "the source is a replica that is behind its primary; migrate from the primary";
                return Err(Error::Unreachable(problem.to_owned()));
            }
            std::thread::sleep(backoff.next_delay());
        }
    }

    /// The servers that accept the writes.
    fn primaries(&mut self) -> &mut [Peer] {
        self.upstream.as_mut().map_or(&mut self.nodes, std::slice::from_mut)
    }

    /// The end of the primary's replication stream.
    pub(super) fn position(&mut self) -> Result<Position> {
        let info = self.primaries()[0].info("replication")?;
        let id = info.text("master_replid").unwrap_or_default().to_owned();
        Ok(Position { id, offset: info.number("master_repl_offset").unwrap_or(0) })
    }

    /// The index of the node that has a key.
    pub(super) fn node_of(&self, key: &[u8]) -> usize {
        let slot = i64::from(slot_of(key));
        let owner = self.slots.iter().find(|(range, _)| range.contains(&slot)).map(|(_, address)| address);
        self.nodes.iter().position(|node| Some(&node.server.address) == owner).unwrap_or(0)
    }

    pub(super) fn select(&mut self, database: u64) -> Result<()> {
        self.nodes.iter_mut().try_for_each(|node| node.select(database))
    }

    /// The databases that have keys on any node.
    pub(super) fn databases(&mut self) -> Result<BTreeSet<u64>> {
        Ok(self.keyspace()?.into_iter().map(|(database, _)| database).collect())
    }

    pub(super) fn count_keys(&mut self) -> Result<u64> {
        Ok(self.keyspace()?.into_iter().map(|(_, keys)| keys).sum())
    }

    /// The number of keys in each database of each node.
    fn keyspace(&mut self) -> Result<Vec<(u64, u64)>> {
        let mut counts = Vec::new();
        for node in &mut self.nodes {
            counts.extend(node.keyspace()?);
        }
        Ok(counts)
    }

    pub(super) fn activity(&mut self) -> Result<Activity> {
        let mut activity = Activity { changes: Some([0; 3]), write_calls: Some(0) };
        for primary in self.primaries() {
            let info = primary.info("persistence")?;
            let number = |name| info.number(name).unwrap_or(0);
            activity.changes = activity.changes.zip(info.number("rdb_changes_since_last_save")).map(
                |([changes, saves, time], more)| {
                    [changes + more, saves + number("rdb_saves"), time + number("rdb_last_save_time")]
                },
            );
            let calls = write_calls(&primary.info("commandstats")?);
            activity.write_calls = activity.write_calls.zip(calls).map(|(sum, more)| sum + more);
        }
        Ok(activity)
    }

    /// Whether the source has received no write since `before`. Either counter can change without a write, so one
    /// unchanged counter is enough. A source that reports neither counter counts as idle.
    pub(super) fn is_idle_since(&mut self, before: &Activity) -> Result<bool> {
        let now = self.activity()?;
        Ok((now.changes.is_some() && now.changes == before.changes)
            || (now.write_calls.is_some() && now.write_calls == before.write_calls)
            || now.is_unknown())
    }
}

/// The total calls of write commands, or none without command statistics. Unknown commands count as writes.
fn write_calls(statistics: &Info) -> Option<u64> {
    let calls = statistics.fields().filter_map(|(name, line)| {
        let command = table().find(name.strip_prefix("cmdstat_")?.as_bytes());
        let may_write = command.is_none_or(|command| command.spec.flags.has(Flags::WRITE));
        Some(if may_write { statistic(line, "calls")? } else { 0 })
    });
    calls.reduce(|sum, more| sum + more)
}

/// A number in a line of `INFO` such as `keys=3,expires=0`.
pub(super) fn statistic(line: &str, name: &str) -> Option<u64> {
    line.split(',').find_map(|item| item.strip_prefix(name)?.strip_prefix('=')?.parse().ok())
}

/// The primary in a replica's `INFO replication`. A cluster member that forwards writes to its leader counts as a
/// primary.
pub(super) fn followed_address(info: &Info) -> Option<ServerAddress> {
    if info.number("replica_forwards_writes") == Some(1) {
        return None;
    }
    Some(ServerAddress {
        host: info.text("master_host")?.to_owned(),
        port: info.text("master_port")?.parse().ok()?,
    })
}

fn connect_monitored(sentinels: &Sentinels, timeouts: Timeouts) -> Result<Peer> {
    let server = Server { address: sentinels.resolve()?.primary, ..sentinels.primary.clone() };
    match Peer::connect("the source", &server, Timeouts { request: MONITORED_REQUEST_TIMEOUT, ..timeouts }) {
        Err(Error::Unreachable(reason)) => Err(Error::Unavailable(reason)),
        Ok(peer) if followed_address(&peer.initial).is_some() => {
            Err(Error::Unavailable(format!("Sentinel names {}, which is not a primary", server.address)))
        }
        connected => connected,
    }
}

fn check_link(replica: &Info) -> Result<()> {
    match followed_address(replica) {
        None => Err(Error::Unavailable("the source has become a primary".to_owned())),
        Some(_) if replica.text("master_link_status") == Some("up") => Ok(()),
        Some(primary) => Err(Error::Unreachable(format!(
            "the source is a replica whose link to {primary} is down, so it may lack writes; migrate from the primary"
        ))),
    }
}

/// Finds the primary of a source that is a replica. Only the primary knows whether the replica is up to date.
fn find_upstream(source: &Peer) -> Result<Option<Peer>> {
    let mut upstream: Option<Peer> = None;
    for _ in 0..CHAIN_MAX {
        let info = &upstream.as_ref().unwrap_or(source).initial;
        let Some(address) = followed_address(info) else { return Ok(upstream) };
        check_link(info)?;
        let server = Server { address, ..source.server.clone() };
        let role = "the source is a replica, which can be checked only against its primary";
        upstream = Some(Peer::connect(role, &server, source.timeouts)?);
    }
    refuse("the source is a replica, and its chain of primaries has no end")
}

/// The ranges in ascending order, each with its primary.
fn read_slots(node: &mut Peer) -> Result<Slots> {
    let mut slots = Slots::new();
    for range in items(node.call(["CLUSTER", "SLOTS"])?)? {
        let [Frame::Integer(first), Frame::Integer(last), Frame::Array(primary), ..] = &items(range)?[..]
        else {
            return Err(unexpected());
        };
        let [host, Frame::Integer(port), ..] = &primary[..] else { return Err(unexpected()) };
        // A node that does not know its own address reports none.
        let host = match host {
            Frame::Bulk(host) if !host.is_empty() => String::from_utf8_lossy(host).into_owned(),
            _ => node.server.address.host.clone(),
        };
        slots.push((
            *first..=*last,
            ServerAddress { host, port: u16::try_from(*port).map_err(|_| unexpected())? },
        ));
    }
    slots.sort_by_key(|(range, _)| *range.start());
    Ok(slots)
}
