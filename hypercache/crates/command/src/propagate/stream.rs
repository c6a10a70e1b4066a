//! Stream writes as commands of Redis 7.0.
//!
//! Only a handler knows which entries it has changed, so most stream handlers call these methods themselves.

use hypercache_data::value::stream::Stream;
use hypercache_data::value::stream::group::Pending;
use hypercache_data::value::stream::id::Id;
use hypercache_data::value::stream::references::References;
use hypercache_resp::Args;

use crate::propagate::{Out, Propagation};
use crate::spec::Spec;

/// The most IDs in one command.
const IDS_MAX: usize = 1024;

/// An `XGROUP` subcommand, then the group's position: Redis 7.0 does not limit `ENTRIESREAD` to the number of entries added.
pub fn group_position(to: &mut Propagation<'_, '_>, _: &Spec, args: Args<'_>) {
    to.out().push(args.iter());
    to.position(&args[2], &args[3]);
}

impl Propagation<'_, '_> {
    /// Adds a new entry.
    pub fn added(&mut self, key: &[u8], id: Id, fields: Args<'_>) {
        self.out().push([b"XADD", key, &id.text()].into_iter().chain(fields.iter()));
    }

    /// Adds the deletion of entries.
    pub fn deleted(&mut self, key: &[u8], ids: &[Id]) {
        self.out().push_ids(&[b"XDEL", key], ids);
    }

    /// Adds the acknowledgement of entries in one group, or in all.
    pub fn acknowledged(&mut self, key: &[u8], group: Option<&[u8]>, ids: &[Id]) {
        let Some((mut out, stream)) = self.find_stream(key) else { return };
        match group {
            Some(name) => out.push_ids(&[b"XACK", key, name], ids),
            None => stream.groups().for_each(|(name, _)| out.push_ids(&[b"XACK", key, name], ids)),
        }
    }

    /// Adds the result of a trim. `DELREF` and `ACKED` need the removed IDs, in ascending order.
    pub fn trimmed(&mut self, key: &[u8], ids: &[Id], references: References) {
        if references == References::Delete {
            self.acknowledged(key, None, ids);
        }
        let Some((mut out, stream)) = self.find_stream(key) else { return };
        let log = stream.log();
        // `ACKED` can remove entries behind one that stays. `XDEL` raises the greatest deleted ID, which a
        // trim does not.
        let gaps = &ids[ids.partition_point(|id| log.is_empty() || *id < log.first_id())..];
        out.push_ids(&[b"XDEL", key], gaps);
        if gaps.last().is_some_and(|id| *id > log.greatest_deleted_id) {
            out.push([
                b"XSETID",
                key,
                &log.last_id().text(),
                b"MAXDELETEDID",
                &log.greatest_deleted_id.text(),
            ]);
        }
        out.push([b"XTRIM", key, b"MAXLEN", log.len().to_string().as_bytes()]);
    }

    /// Adds the result of a read or a claim by `consumer`, which has taken or dropped these pending entries.
    pub fn claims(&mut self, key: &[u8], group: &[u8], consumer: &[u8], ids: &[Id]) {
        self.out().push([b"XGROUP", &b"CREATECONSUMER"[..], key, group, consumer]);
        self.pending(key, group, ids);
        self.position(key, group);
    }

    /// Adds an `XNACK` that has released these entries.
    pub fn released(&mut self, xnack: Args<'_>, ids: &[Id]) {
        let before = self.batch.commands();
        self.pending(&xnack[1], &xnack[2], ids);
        self.for_nodes(self.batch.commands() - before, xnack.iter());
    }

    /// Adds commands that recreate the current state of these pending entries. A released one goes to the
    /// consumer with an empty name.
    fn pending(&mut self, key: &[u8], group: &[u8], ids: &[Id]) {
        let Some((mut out, stream)) = self.find_stream(key) else { return };
        let Some(state) = stream.group(group) else { return };
        for id in ids {
            match state.pending().get(id) {
                None => out.push([b"XACK", key, group, &id.text()]),
                // A claim of a deleted entry would drop it.
                Some(_) if !stream.log().contains(*id) => {}
                Some(Pending { consumer, delivered, deliveries }) => {
                    let (time, count) = (delivered.to_string(), deliveries.to_string());
                    let options =
                        [b"TIME", time.as_bytes(), b"RETRYCOUNT", count.as_bytes(), b"FORCE", b"JUSTID"];
                    let consumer = state.consumer(*consumer).name();
                    out.push([b"XCLAIM", key, group, consumer, b"0", &id.text()].into_iter().chain(options));
                }
            }
        }
    }

    fn position(&mut self, key: &[u8], group: &[u8]) {
        let Some((mut out, stream)) = self.find_stream(key) else { return };
        let Some(state) = stream.group(group) else { return };
        let (last, read) = (state.last_id().text(), state.entries_read().unwrap_or(-1).to_string());
        out.push([b"XGROUP", &b"SETID"[..], key, group, &last, b"ENTRIESREAD", read.as_bytes()]);
    }

    fn find_stream(&mut self, key: &[u8]) -> Option<(Out<'_>, &Stream)> {
        let (out, found) = self.find(key);
        Some((out, found?.plain()?.as_stream()?))
    }
}

impl Out<'_> {
    /// Adds a command that ends with IDs, unless there are none.
    fn push_ids(&mut self, head: &[&[u8]], ids: &[Id]) {
        for ids in ids.chunks(IDS_MAX) {
            let texts: Vec<_> = ids.iter().map(|id| id.text()).collect();
            self.push(head.iter().copied().chain(texts.iter().map(|text| &text[..])));
        }
    }
}
