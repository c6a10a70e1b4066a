//! Active expiry of keys and hash fields.

use crate::keyspace::departure::Departure;
use crate::keyspace::entry::{Entry, UnixMillis};
use crate::keyspace::shard::{Expiration, Noted, Shard, Swept, protection};

/// Fields that have expired from a hash.
#[derive(Debug)]
pub struct ExpiredFields {
    /// The key of the hash.
    pub key: Vec<u8>,
    /// The names of the fields.
    pub fields: Vec<Vec<u8>>,
}

impl Shard {
    /// Removes up to `budget` keys and fields that have expired by `now`. It finishes a table segment, and then goes to
    /// the one with the longest overdue key.
    pub fn sweep(&mut self, now: UnixMillis, budget: u64) -> Swept {
        self.sweep_naming(now, budget, &mut |_, _| {}, &mut Vec::new(), None)
    }

    /// Like `sweep`, but calls `report` for each affected key. Adds removed entries to `garbage`, to be dropped after
    /// unlocking, and the expired fields to `names`: one element for each `Expiration::Fields`.
    pub fn sweep_naming(
        &mut self,
        now: UnixMillis,
        budget: u64,
        report: &mut dyn FnMut(&[u8], Expiration),
        garbage: &mut Vec<Entry>,
        names: Option<&mut Vec<ExpiredFields>>,
    ) -> Swept {
        let now = self.time(now);
        self.set_time(now);
        let mut swept = Swept::default();
        while let Some((deadline, hash)) = self.table.next_due(self.last_swept.take(), now) {
            self.last_swept = Some(hash);
            if swept.keys >= budget {
                swept.more = true;
                return swept;
            }
            let entry = self
                .let_go(hash, Departure::Expired, now, |entry| entry.deadline() == Some(deadline))
                .expect("a deadline that is due was read from its entry");
            report(entry.key(), Expiration::Key);
            swept.expired(&entry, now - deadline);
            garbage.push(entry);
        }
        self.sweep_sessions(now, budget, &mut swept, report, garbage);
        self.sweep_fields(now, budget, &mut swept, report, names);
        swept
    }

    fn sweep_fields(
        &mut self,
        now: UnixMillis,
        budget: u64,
        swept: &mut Swept,
        report: &mut dyn FnMut(&[u8], Expiration),
        mut names: Option<&mut Vec<ExpiredFields>>,
    ) {
        while let Some((deadline, hash)) = self.field_deadlines.first_due(now) {
            let left = budget.saturating_sub(swept.keys + swept.fields);
            if left == 0 {
                swept.more = true;
                return;
            }
            self.about_to_change(hash);
            let due = |entry: &Entry| entry.earliest_part() == Some(deadline);
            let Some(entry) = self.table.find_by_mut(hash, due) else {
                self.field_deadlines.remove(deadline, hash);
                continue;
            };
            let before = Noted::of(entry);
            let budget = usize::try_from(left).unwrap_or(usize::MAX);
            let mut removed = names.is_some().then(Vec::new);
            let fields = entry.change(|value| {
                value.as_hash_mut().map_or(0, |hash| hash.remove_due(now, budget, removed.as_mut()))
            });
            let (after, emptied) = (Noted::of(entry), entry.value().is_empty_collection());
            protection::note(&mut self.protection, (hash, entry), before, after);
            report(entry.key(), Expiration::Fields { emptied });
            if let (Some(names), Some(fields)) = (&mut names, removed) {
                names.push(ExpiredFields { key: entry.key().to_vec(), fields });
            }
            self.watches.note(hash);
            self.note_change(hash, before, after);
            swept.fields += fields as u64;
            swept.bytes += before.bytes.saturating_sub(after.bytes) as u64;
            swept.lag_max = swept.lag_max.max(now - deadline);
            if emptied {
                let removed = self.remove_by(hash, Departure::Expired, |entry| {
                    entry.plain().is_some_and(|value| value.is_empty_collection())
                });
                if let Some(entry) = removed {
                    self.journal.left(hash, &entry, Departure::Expired, now);
                    swept.bytes += entry.footprint() as u64;
                }
            }
            // Two keys with the same hash and field deadline share one index element.
            if self.table.find_by(hash, due).is_some() {
                self.field_deadlines.insert(deadline, hash);
            }
        }
    }
}
