//! A list of entries that an operator has set for a time, such as mutes and client rules.
//!
//! A cluster stores the list as JSON among its settings. A standalone node holds it in memory.

use std::time::Duration;

use hypercache_cluster::Cluster;
use hypercache_cluster::metadata::ClusterMetadata;
use hypercache_cluster::raft::ProposeError;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_store::clock::unix_millis;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(super) const ENTRIES_MAX: usize = 64;
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) trait Entry: Clone + Serialize + DeserializeOwned {
    /// The name of the list among the cluster's settings.
    const SETTING: &str;

    /// When the entry ends.
    fn until(&self) -> UnixMillis;
}

#[derive(Debug)]
pub(super) enum EditError {
    TooMany,
    Unconfirmed(ProposeError),
}

/// The entries of a standalone node.
pub(super) struct List<T>(pub Mutex<Vec<T>>);

impl<T> Default for List<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Entry> List<T> {
    /// The entries that have not ended.
    pub(super) fn current(&self, cluster: Option<&Cluster>) -> Vec<T> {
        let mut entries = match cluster {
            Some(cluster) => stored(&cluster.metadata_updates().borrow()),
            None => self.0.lock().clone(),
        };
        let now = unix_millis();
        entries.retain(|entry: &T| entry.until() > now);
        entries
    }

    /// Removes the entries for which `is_replaced` holds, and adds `new`. Returns whether anything has changed. In a
    /// cluster, the call blocks until the reachable nodes have the change.
    pub(super) fn edit(
        &self,
        cluster: Option<&Cluster>,
        is_replaced: impl Fn(&T) -> bool,
        new: Option<&T>,
    ) -> Result<bool, EditError> {
        let Some(cluster) = cluster else {
            return apply(&mut self.0.lock(), is_replaced, new, unix_millis());
        };
        let mut outcome = Ok(false);
        let update = |metadata: &ClusterMetadata| {
            let mut entries = stored(metadata);
            outcome = apply(&mut entries, &is_replaced, new, unix_millis());
            serde_json::to_string(&entries).ok().filter(|_| matches!(outcome, Ok(true)))
        };
        cluster.update_setting(T::SETTING, COMMIT_TIMEOUT, update).map_err(EditError::Unconfirmed)?;
        outcome
    }
}

/// The entries in the cluster's metadata, including the entries that have ended since the last edit.
pub(super) fn stored<T: Entry>(metadata: &ClusterMetadata) -> Vec<T> {
    let json = metadata.shared.settings.entries.get(T::SETTING).and_then(|entry| entry.value.as_deref());
    json.and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
}

/// Returns whether the edit has changed `entries`. Dropping the entries that have ended does not count as a change.
fn apply<T: Entry>(
    entries: &mut Vec<T>,
    is_replaced: impl Fn(&T) -> bool,
    new: Option<&T>,
    now: UnixMillis,
) -> Result<bool, EditError> {
    entries.retain(|entry| entry.until() > now);
    let before = entries.len();
    entries.retain(|entry| !is_replaced(entry));
    let Some(new) = new else { return Ok(entries.len() < before) };
    if entries.len() >= ENTRIES_MAX {
        return Err(EditError::TooMany);
    }
    entries.push(new.clone());
    Ok(true)
}

#[cfg(test)]
mod tests {
    use hypercache_diagnosis_reports::findings::Mute;

    use super::*;

    fn edit(mutes: &mut Vec<Mute>, culprit: &str, until: Option<u64>, now: u64) -> Result<bool, EditError> {
        let new = until.map(|until| Mute { kind: "hot-key".to_owned(), culprit: culprit.to_owned(), until });
        apply(mutes, |mute| mute.culprit == culprit, new.as_ref(), now)
    }

    #[test]
    fn a_full_list_accepts_renewals_and_makes_room_as_entries_end() {
        let mut mutes = Vec::new();
        for number in 0..ENTRIES_MAX {
            assert!(edit(&mut mutes, &number.to_string(), Some(10_000), 0).unwrap());
        }
        assert!(matches!(edit(&mut mutes, "new", Some(10_000), 0), Err(EditError::TooMany)));
        assert!(edit(&mut mutes, "7", Some(60_000), 0).unwrap());
        assert!(edit(&mut mutes, "new", Some(20_000), 10_000).unwrap());
        assert_eq!(mutes.iter().map(|mute| mute.until).collect::<Vec<_>>(), [60_000, 20_000]);
        assert!(edit(&mut mutes, "7", None, 10_000).unwrap());
        assert!(!edit(&mut mutes, "7", None, 10_000).unwrap());
    }
}
