//! `CLUSTER SLOT-STATS`, for the slots of the selected store that this node leads.
//!
//! Writes maintain no count by slot. The command scans the slots' partitions on a background thread instead.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use hypercache_command::args::integer;
use hypercache_command::error::SYNTAX;
use hypercache_command::{Flow, ReplyError};
use hypercache_command_engine::profiler::slots::{Metrics, SlotUsage, Usage};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::seen::Seen;
use hypercache_data::keyspace::slot::SLOTS;
use hypercache_resp::{Args, ReplyWriter};
use hypercache_store::Store;
use hypercache_system::background::Yielder;

use crate::background::can_wait;
use crate::cluster::{LOCKED, Topology, lock_timeout, parse_slot, slot_ranges};
use crate::{Context, Outcome, background};

const BAD_METRIC: ReplyError = ReplyError::err("Unrecognized sort metric for ORDERBY.");
const BAD_LIMIT: ReplyError =
    ReplyError::err("Limit has to lie in between 1 and 16384 (maximum number of slots).");
const REPEATED: ReplyError = ReplyError::err("Multiple filters of the same type are disallowed.");

/// The statistics of one slot.
struct Row {
    slot: u16,
    keys: u64,
    bytes: u64,
    usage: Usage,
}

struct Column {
    name: &'static str,
    is_enabled: fn(Metrics) -> bool,
    value: fn(&Row) -> u64,
}

const COLUMNS: &[Column] = &[
    Column { name: "key-count", is_enabled: |_| true, value: |row| row.keys },
    Column { name: "memory-bytes", is_enabled: |on| on.memory, value: |row| row.bytes },
    Column { name: "cpu-usec", is_enabled: |on| on.cpu, value: |row| row.usage.execution_ns / 1000 },
    Column { name: "network-bytes-in", is_enabled: |on| on.net, value: |row| row.usage.bytes_in },
    Column { name: "network-bytes-out", is_enabled: |on| on.net, value: |row| row.usage.bytes_out },
];

struct Order {
    by: &'static Column,
    is_descending: bool,
    limit: usize,
}

struct Query {
    columns: Vec<&'static Column>,
    slots: RangeInclusive<u16>,
    order: Option<Order>,
}

impl Query {
    fn parse(args: Args<'_>, metrics: Metrics) -> Result<Self, ReplyError> {
        let columns: Vec<_> = COLUMNS.iter().filter(|column| (column.is_enabled)(metrics)).collect();
        if args[2].eq_ignore_ascii_case(b"ORDERBY") {
            let by = columns.iter().find(|column| args[3].eq_ignore_ascii_case(column.name.as_bytes()));
            let order = parse_order(by.ok_or(BAD_METRIC)?, args.from(4))?;
            return Ok(Self { columns, slots: 0..=SLOTS - 1, order: Some(order) });
        }
        if !args[2].eq_ignore_ascii_case(b"SLOTSRANGE") || args.len() != 5 {
            return Err(ReplyError::misused_subcommand(args));
        }
        let (start, end) = (parse_slot(&args[3])?, parse_slot(&args[4])?);
        if start > end {
            return Err(ReplyError::text(format!(
                "Start slot number {start} is greater than end slot number {end}"
            )));
        }
        Ok(Self { columns, slots: start..=end, order: None })
    }

    /// Writes the reply. The rows are in slot order, which also decides ties.
    fn write(&self, mut rows: Vec<Row>, reply: &mut ReplyWriter) {
        if let Some(Order { by, is_descending, limit }) = self.order {
            rows.sort_by_key(|row| if is_descending { u64::MAX - (by.value)(row) } else { (by.value)(row) });
            rows.truncate(limit);
        }
        reply.array(rows.len());
        for row in &rows {
            reply.array(2);
            reply.integer(row.slot.into());
            reply.map(self.columns.len());
            for column in &self.columns {
                reply.field(column.name).integer((column.value)(row).cast_signed());
            }
        }
    }
}

fn parse_order(by: &'static Column, options: Args<'_>) -> Result<Order, ReplyError> {
    let (mut words, mut limit, mut is_descending) = (options.iter(), None, None);
    while let Some(word) = words.next() {
        let is_repeated = if word.eq_ignore_ascii_case(b"LIMIT") {
            let count =
                integer(words.next().ok_or(SYNTAX)?).ok().filter(|count| (1..=SLOTS.into()).contains(count));
            limit.replace(count.ok_or(BAD_LIMIT)? as usize).is_some()
        } else if word.eq_ignore_ascii_case(b"ASC") || word.eq_ignore_ascii_case(b"DESC") {
            is_descending.replace(word.eq_ignore_ascii_case(b"DESC")).is_some()
        } else {
            return Err(SYNTAX);
        };
        if is_repeated {
            return Err(REPEATED);
        }
    }
    Ok(Order { by, is_descending: is_descending.unwrap_or(true), limit: limit.unwrap_or(SLOTS.into()) })
}

pub(super) fn slot_stats(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let topology = Topology::of(cx.node)?;
    let query = Query::parse(args, cx.node.profiler.slots.metrics())?;
    let ranges = led_ranges(&topology, cx.session.store, &query.slots);
    let (registry, profiler) = (Arc::clone(&cx.node.registry), Arc::clone(&cx.node.profiler));
    let (selected, now, timeout) = (cx.session.selected(), cx.session.now(), lock_timeout(cx.session));
    let answer = move |reply: &mut ReplyWriter, between: &mut dyn FnMut()| {
        let mut rows = Vec::new();
        if let Some(store) = registry.selected(selected) {
            for slots in ranges {
                rows.extend(measure(store, &profiler.slots, slots, now, timeout, between)?);
            }
        }
        query.write(rows, reply);
        Ok(())
    };
    if !can_wait(cx.session) {
        return answer(reply, &mut || ()).map(|()| Flow::Continue);
    }
    background::run(cx, move |_, reply| {
        let mut yielder = Yielder::begin();
        answer(reply, &mut || yielder.step())
    })
}

/// The parts of `wanted` that this node leads in a store.
fn led_ranges(
    topology: &Topology<'_>,
    store: usize,
    wanted: &RangeInclusive<u16>,
) -> Vec<RangeInclusive<u16>> {
    let planner = topology.router.planner(&topology.map);
    let ranges = slot_ranges(planner.partitions(store).unwrap_or_default(), &topology.map);
    let led = ranges
        .into_iter()
        .filter(|range| range.leader.id == topology.me)
        .map(|range| range.slots.into_inner());
    led.map(|(start, end)| (start as u16).max(*wanted.start())..=(end as u16).min(*wanted.end()))
        .filter(|slots| !slots.is_empty())
        .collect()
}

fn measure(
    store: &Store,
    usage: &SlotUsage,
    slots: RangeInclusive<u16>,
    now: UnixMillis,
    timeout: Option<Duration>,
    between: &mut dyn FnMut(),
) -> Result<Vec<Row>, ReplyError> {
    let first = *slots.start();
    let mut rows: Vec<_> =
        slots.clone().map(|slot| Row { slot, keys: 0, bytes: 0, usage: usage.of(store, slot) }).collect();
    let count = |slot: u16, entry: Seen<'_>| {
        if !entry.expired(now) {
            let row = &mut rows[usize::from(slot - first)];
            row.keys += 1;
            row.bytes += entry.footprint() as u64;
        }
        true
    };
    store.keyspace().visit_slots(slots, timeout, count, between).map_err(|_| LOCKED)?;
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use hypercache_resp::{OwnedArgs, Protocol};

    use super::*;

    fn parse(options: &str) -> Result<Query, ReplyError> {
        let words: Vec<_> = ["CLUSTER", "SLOT-STATS"].into_iter().chain(options.split(' ')).collect();
        Query::parse(OwnedArgs::new(&words).view(), Metrics::default())
    }

    #[test]
    fn invalid_arguments_are_refused() {
        for (options, error) in [
            ("SLOTSRANGE 1", "unknown subcommand"),
            ("OTHER 1 2", "unknown subcommand"),
            ("SLOTSRANGE 0 16384", "Invalid or out of range slot"),
            ("SLOTSRANGE 2 1", "Start slot number 2 is greater than end slot number 1"),
            ("ORDERBY cpu-usec", "Unrecognized sort metric"),
            ("ORDERBY key-count LIMIT", "syntax error"),
            ("ORDERBY key-count UP", "syntax error"),
            ("ORDERBY key-count LIMIT 0", "Limit has to"),
            ("ORDERBY key-count LIMIT 16385", "Limit has to"),
            ("ORDERBY key-count LIMIT 1 LIMIT 1", "Multiple filters"),
            ("ORDERBY key-count ASC DESC", "Multiple filters"),
        ] {
            assert!(parse(options).is_err_and(|found| found.text.starts_with(error)), "{options}");
        }
    }

    #[test]
    fn rows_are_ordered_by_the_metric_and_then_by_slot() {
        let keys = [1, 5, 0, 5];
        for (options, slots) in [
            ("ORDERBY key-count", &[1, 3, 0, 2][..]),
            ("orderby KEY-COUNT asc limit 3", &[2, 0, 1]),
            ("SLOTSRANGE 0 3", &[0, 1, 2, 3]),
        ] {
            let rows =
                (0..).zip(keys).map(|(slot, keys)| Row { slot, keys, bytes: 0, usage: Usage::default() });
            let mut reply = ReplyWriter::new(Protocol::Resp3);
            parse(options).unwrap().write(rows.collect(), &mut reply);
            let row =
                |slot: &usize| format!("*2\r\n:{slot}\r\n%1\r\n$9\r\nkey-count\r\n:{}\r\n", keys[*slot]);
            let expected = format!("*{}\r\n{}", slots.len(), slots.iter().map(row).collect::<String>());
            assert_eq!(String::from_utf8(reply.take()).unwrap(), expected, "{options}");
        }
    }
}
