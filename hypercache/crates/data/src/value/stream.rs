//! Streams: entries with ascending IDs, and the groups of consumers that read them.

pub mod block;
mod claim_order;
pub mod consumer;
pub mod group;
pub mod id;
pub mod idempotency;
pub mod log;
pub mod references;
pub mod trim;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use crate::value::DataType;
use crate::value::relocation::{Progress, Relocation};
use crate::value::shareable::Merge;
use crate::value::stream::group::Group;
use crate::value::stream::id::Id;
use crate::value::stream::idempotency::Idempotency;
use crate::value::stream::log::Log;
use crate::value::tree_size::tree_bytes;

/// Bytes of a group and its reference counts. Excludes the group's own allocations.
const GROUP_BYTES: usize = size_of::<Group>() + 2 * size_of::<usize>();

#[derive(Debug, Default)]
pub struct Stream {
    log: Log,
    /// A group that a frozen view shares is copied when the group is first changed.
    groups: BTreeMap<Box<[u8]>, Arc<Group>>,
    group_bytes: usize,
    /// None until the stream is configured or gets a record. Shared with frozen views like a group.
    idempotency: Option<Arc<Idempotency>>,
}

impl Stream {
    pub fn new() -> Self {
        Self::default()
    }

    /// The stream's entries.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// The stream's entries, for changing them.
    pub fn log_mut(&mut self) -> &mut Log {
        &mut self.log
    }

    /// The state of duplicate detection.
    pub fn idempotency(&self) -> &Idempotency {
        static UNUSED: Idempotency = Idempotency::new();
        self.idempotency.as_deref().unwrap_or(&UNUSED)
    }

    /// The state of duplicate detection, for changing it.
    pub fn idempotency_mut(&mut self) -> &mut Idempotency {
        Arc::make_mut(self.idempotency.get_or_insert_with(|| Arc::new(Idempotency::new())))
    }

    /// Frees some of the idempotency records that have expired.
    #[inline]
    pub fn expire_records(&mut self, now: u64) {
        if let Some(state) = self.idempotency.as_mut().filter(|state| state.has_expired(now)) {
            Arc::make_mut(state).expire(now);
        }
    }

    /// Whether any group has entries that `XNACK` has released.
    pub fn has_released(&self) -> bool {
        self.groups.values().any(|group| group.released_len() > 0)
    }

    /// Whether the stream has state that the encodings before Redis 8 cannot hold.
    pub fn needs_redis_8(&self) -> bool {
        self.idempotency().is_used() || self.has_released()
    }

    /// Groups in the order of their names.
    pub fn groups(&self) -> impl ExactSizeIterator<Item = (&[u8], &Group)> {
        self.groups.iter().map(|(name, group)| (&**name, &**group))
    }

    /// The first group whose name is not less than this one.
    pub(crate) fn group_from(&self, name: &[u8]) -> Option<(&[u8], &Group)> {
        let mut groups = self.groups.range::<[u8], _>((Bound::Included(name), Bound::Unbounded));
        groups.next().map(|(name, group)| (&**name, &**group))
    }

    /// The group of this name.
    pub fn group(&self, name: &[u8]) -> Option<&Group> {
        self.groups.get(name).map(Arc::as_ref)
    }

    /// The bytes that a change of this group copies, because a frozen view shares it.
    pub fn shared_group_bytes(&self, name: &[u8]) -> usize {
        self.groups
            .get(name)
            .filter(|group| Arc::strong_count(group) > 1)
            .map_or(0, |group| group.heap_bytes())
    }

    /// Calls `change` with the named group and the stream's entries. Returns `None` if there is no such
    /// group.
    pub fn change_group<R>(&mut self, name: &[u8], change: impl FnOnce(&mut Group, &Log) -> R) -> Option<R> {
        let group = self.groups.get_mut(name)?;
        let before = group.heap_bytes();
        let result = change(Arc::make_mut(group), &self.log);
        self.group_bytes = self.group_bytes - before + group.heap_bytes();
        Some(result)
    }

    /// Adds a group with a last delivered ID and, if known, an entries-read counter. Returns false if the
    /// name is taken.
    pub fn create_group(&mut self, name: &[u8], last: Id, read: Option<i64>) -> bool {
        if self.groups.contains_key(name) {
            return false;
        }
        let group = Group::new(last, read);
        self.group_bytes += bytes_of(name, &group);
        self.groups.insert(name.into(), Arc::new(group));
        true
    }

    /// Removes a group. Returns whether it existed.
    pub fn remove_group(&mut self, name: &[u8]) -> bool {
        let Some(group) = self.groups.remove(name) else { return false };
        self.group_bytes -= bytes_of(name, &group);
        if self.groups.is_empty() {
            self.groups.clear();
        }
        true
    }

    fn map_bytes(&self) -> usize {
        tree_bytes::<(Box<[u8]>, Arc<Group>)>(self.groups.len())
    }

    #[cfg(test)]
    pub(super) fn counted_heap_bytes(&self) -> usize {
        let groups = self.groups.iter().map(|(name, group)| bytes_of(name, group));
        self.log.counted_heap_bytes()
            + self.map_bytes()
            + groups.sum::<usize>()
            + self.idempotency.as_deref().map_or(0, Idempotency::bytes)
    }
}

impl DataType for Stream {
    const NAMES: &[&str] = &["stream"];

    fn encoding(&self) -> &'static str {
        "stream"
    }

    /// B-tree sizes are estimated from their element counts.
    fn heap_bytes(&self) -> usize {
        self.log.heap_bytes()
            + self.map_bytes()
            + self.group_bytes
            + self.idempotency.as_deref().map_or(0, Idempotency::bytes)
    }

    fn share(&mut self) -> Self {
        Self {
            log: self.log.share(),
            groups: self.groups.clone(),
            idempotency: self.idempotency.clone(),
            ..*self
        }
    }

    fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        relocation.each(3, |relocation, part| match part {
            0 => {
                self.idempotency.as_mut().map_or(Ok(()), |state| relocation.arc(state, Idempotency::relocate))
            }
            1 => relocation.map(&mut self.groups, |relocation, group| {
                self.group_bytes -= group.heap_bytes();
                let progress = relocation.arc(group, Group::relocate);
                self.group_bytes += group.heap_bytes();
                progress
            }),
            _ => self.log.relocate(relocation),
        })
    }

    fn merge(&mut self, budget: usize) -> Merge {
        self.log.blocks.merge(budget)
    }
}

fn bytes_of(name: &[u8], group: &Group) -> usize {
    GROUP_BYTES + name.len() + group.heap_bytes()
}

/// A clone has no spare capacity.
impl Clone for Stream {
    fn clone(&self) -> Self {
        let groups: BTreeMap<Box<[u8]>, _> =
            self.groups().map(|(name, group)| (name.into(), Arc::new(group.clone()))).collect();
        let group_bytes = groups.iter().map(|(name, group)| bytes_of(name, group)).sum();
        let idempotency = self.idempotency.as_deref().cloned().map(Arc::new);
        Self { log: self.log.clone(), groups, group_bytes, idempotency }
    }
}

impl PartialEq for Stream {
    fn eq(&self, other: &Self) -> bool {
        self.log == other.log && self.groups == other.groups && self.idempotency() == other.idempotency()
    }
}

#[cfg(test)]
mod tests;
