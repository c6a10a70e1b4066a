//! `SCAN` across the cluster. The cursor is a position in hash order, and hashes begin with the partition. Partitions are therefore
//! read in order, each at its leader, until the page is full.

use hypercache_data::keyspace::Keyspace;
use hypercache_data::keyspace::table::Position;
use hypercache_data::value::number;
use hypercache_resp::{Args, OwnedArgs, ReplyWriter};

use crate::merge::{elements, text};
use crate::plan::{Anchor, Part, Planner};

/// The default `COUNT`.
const COUNT: usize = 10;

/// What a scan has found so far.
#[derive(Debug, Default)]
pub struct ClusterScan {
    next: Position,
    keys: Vec<u8>,
    count: usize,
    /// Whether the last leader has visited all its keys.
    is_over: bool,
}

impl ClusterScan {
    /// Adds a node's page, without the keys of the partitions from `end` on, which another node leads. Returns none if
    /// the page is malformed.
    pub fn add(&mut self, page: &[u8], end: usize, keyspace: &Keyspace) -> Option<()> {
        let [cursor, keys] = elements(page)?[..] else { return None };
        let cursor = u64::try_from(number::decimal(text(cursor)?)?).ok()?;
        let is_own = |key: &&[u8]| text(key).is_some_and(|key| keyspace.partition_of(key) < end);
        for key in elements(keys)?.into_iter().filter(is_own) {
            self.keys.extend_from_slice(key);
            self.count += 1;
        }
        self.is_over = cursor == 0 || keyspace.partition_at(cursor) >= end;
        self.next = match self.is_over {
            true if end >= keyspace.partitions() => 0,
            true => keyspace.partition_begin(end),
            false => cursor,
        };
        Some(())
    }

    /// Whether the scan has ended, or has returned or visited `COUNT` keys. A pattern may match none of those.
    pub fn are_enough(&self, args: Args<'_>) -> bool {
        let is_count = |at: &usize| args[*at].eq_ignore_ascii_case(b"COUNT");
        let asked =
            (2..args.len()).step_by(2).find(is_count).and_then(|at| number::decimal(args.get(at + 1)?));
        let wanted = asked.and_then(|count| usize::try_from(count).ok()).unwrap_or(COUNT);
        self.next == 0 || !self.is_over || self.count >= wanted
    }

    /// The next request, and the partition at which another leader takes over.
    pub fn turn(&self, args: Args<'_>, store: usize, planner: &Planner<'_>) -> Option<(Part, usize)> {
        let at = planner.registry.get(store)?.keyspace().partition_at(self.next);
        let (leader, end) = planner.scan_run(store, at)?;
        let mut request = OwnedArgs::new([&args[0], self.next.to_string().as_bytes()]);
        args.from(2).iter().for_each(|arg| request.push(arg));
        let mut part = Part::new(leader, Anchor::Partition(at));
        part.requests.push(request);
        Some((part, end))
    }

    pub fn write(&self, reply: &mut ReplyWriter) {
        reply.array(2);
        reply.bulk(self.next.to_string());
        reply.array(self.count);
        reply.raw(&self.keys);
    }
}
