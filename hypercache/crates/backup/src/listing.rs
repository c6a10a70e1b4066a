//! The archives in a destination.
//!
//! A scheduled backup has up to three entries there. `OWNER-TIME.hcb` is the archive. Its marker, with the suffix
//! `.pending`, exists from before the first byte is written until the archive has a receipt. The receipt, with the
//! suffix `.json`, is written once the archive has been read back. An archive that has neither is never deleted.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use crate::destination::Destination;

const ARCHIVE_SUFFIX: &str = ".hcb";
const RECEIPT_SUFFIX: &str = ".json";
const MARKER_SUFFIX: &str = ".pending";
/// The end of the temporary name of an `OutputFile`.
const PARTIAL_SUFFIX: &str = ".partial";
/// The end of the year 9999.
const TIME_MAX: u64 = 253_402_300_799;

/// Describes a scheduled backup that has been verified.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// The only cluster or standalone node that may delete the archive.
    pub owner: String,
    /// The owner without its generated ID. It stays the same when all nodes are replaced.
    pub source: String,
    /// Orders the archives of one owner, even if clocks have jumped.
    pub sequence: u64,
    /// When the backup began, in Unix seconds.
    pub time: u64,
    /// The node that ran it.
    pub node: String,
    pub keys: u64,
    pub bytes: u64,
    /// The scheduled time of the owner's next backup; 0 if it is unknown.
    #[serde(default)]
    pub next: u64,
    /// The owner began with data that may be a copy of another owner's.
    #[serde(default)]
    pub is_copy: bool,
}

impl Receipt {
    /// The name of its archive.
    pub fn archive(&self) -> String {
        archive_name(&self.owner, self.time)
    }

    pub(super) fn write(&self, destination: &Destination) -> io::Result<()> {
        destination.write(&receipt_name(&self.archive()), &serde_json::to_vec_pretty(self)?)
    }

    /// Deletes the archive first, so that an interruption leaves only a receipt, which `Listing::tidy` removes.
    pub(super) fn delete(&self, destination: &Destination) -> io::Result<()> {
        destination.delete(&self.archive())?;
        destination.delete(&receipt_name(&self.archive()))
    }
}

/// A Unix time in RFC 3339 format.
pub fn format_time(seconds: u64) -> String {
    humantime::format_rfc3339_seconds(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds.min(TIME_MAX)))
        .to_string()
}

pub(super) fn archive_name(owner: &str, time: u64) -> String {
    format!("{owner}-{}{ARCHIVE_SUFFIX}", format_time(time).replace(['-', ':'], ""))
}

fn receipt_name(archive: &str) -> String {
    format!("{archive}{RECEIPT_SUFFIX}")
}

pub(super) fn marker_name(archive: &str) -> String {
    format!("{archive}{MARKER_SUFFIX}")
}

/// Whether an entry is an archive of this owner, or is named like such an archive plus a suffix.
fn belongs_to(owner: &str, name: &str) -> bool {
    let rest = name.strip_prefix(owner).and_then(|rest| rest.strip_prefix('-'));
    rest.and_then(|rest| rest.split_once(ARCHIVE_SUFFIX)).is_some_and(|(time, _)| {
        time.replace(|character: char| character.is_ascii_digit(), "0") == "00000000T000000Z"
    })
}

/// What is known about an archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Condition {
    Verified(Receipt),
    /// A scheduled backup that is running or was interrupted.
    Pending,
    /// The archive has no receipt, or its receipt does not match.
    Unverified,
}

#[derive(Debug, Default)]
pub struct Listing {
    /// The size and the condition of each archive, by name.
    pub archives: BTreeMap<String, (u64, Condition)>,
    /// The sizes of all entries.
    entries: BTreeMap<String, u64>,
}

impl Listing {
    /// Lists the archives of one owner, or all archives.
    pub fn read(destination: &Destination, owner: Option<&str>) -> io::Result<Self> {
        let entries = destination.list(owner.unwrap_or_default())?.into_iter();
        let entries = entries.filter(|entry| owner.is_none_or(|owner| belongs_to(owner, &entry.name)));
        let entries: BTreeMap<_, _> = entries.map(|entry| (entry.name, entry.bytes)).collect();
        let mut archives = BTreeMap::new();
        for (name, &bytes) in entries.iter().filter(|(name, _)| name.ends_with(ARCHIVE_SUFFIX)) {
            let json = if entries.contains_key(&receipt_name(name)) {
                destination.read(&receipt_name(name))?
            } else {
                None
            };
            let receipt = json.and_then(|json| serde_json::from_slice::<Receipt>(&json).ok());
            let condition =
                match receipt.filter(|receipt| receipt.archive() == *name && receipt.bytes == bytes) {
                    Some(receipt) => Condition::Verified(receipt),
                    None if entries.contains_key(&marker_name(name)) => Condition::Pending,
                    None => Condition::Unverified,
                };
            archives.insert(name.clone(), (bytes, condition));
        }
        Ok(Self { archives, entries })
    }

    pub fn receipts(&self) -> impl Iterator<Item = &Receipt> {
        self.archives.values().filter_map(|(_, condition)| match condition {
            Condition::Verified(receipt) => Some(receipt),
            Condition::Pending | Condition::Unverified => None,
        })
    }

    /// The last verified archive. The listing must cover only one owner.
    pub(super) fn newest(&self) -> Option<&Receipt> {
        self.receipts().max_by_key(|receipt| (receipt.sequence, receipt.time))
    }

    /// An unfinished backup that began after this time.
    pub(super) fn pending_after(&self, time: u64) -> Option<String> {
        let limit = archive_name("", time);
        let is_later = |archive: &&str| {
            archive.rfind('-').is_some_and(|start| archive[start..] > *limit.as_str())
                && !matches!(self.archives.get(*archive), Some((_, Condition::Verified(_))))
        };
        self.entries
            .keys()
            .filter_map(|name| name.strip_suffix(MARKER_SUFFIX))
            .find(is_later)
            .map(str::to_owned)
    }

    /// Removes the leftovers of interrupted backups and deletions. The listing must cover only one owner, and that
    /// owner must be running no other backup.
    pub(super) fn tidy(&self, destination: &Destination) -> io::Result<()> {
        let tidy = |name: &String| match (name.strip_suffix(MARKER_SUFFIX), name.strip_suffix(RECEIPT_SUFFIX))
        {
            (Some(archive), _) if archive.ends_with(ARCHIVE_SUFFIX) => match self.archives.get(archive) {
                Some((_, Condition::Verified(_))) => destination.delete(name),
                _ => discard(destination, archive),
            },
            (_, Some(archive))
                if archive.ends_with(ARCHIVE_SUFFIX) && !self.entries.contains_key(archive) =>
            {
                destination.delete(name)
            }
            _ => Ok(()),
        };
        self.entries.keys().try_for_each(tidy)
    }
}

/// Removes every trace of a backup that has not finished. The marker goes last, so that this can be repeated.
pub(super) fn discard(destination: &Destination, archive: &str) -> io::Result<()> {
    let marker = marker_name(archive);
    match destination {
        Destination::Directory(_) => {
            let entries = destination.list(archive)?;
            let mut partial = entries.iter().filter(|entry| entry.name.ends_with(PARTIAL_SUFFIX));
            partial.try_for_each(|entry| destination.delete(&entry.name))?;
        }
        Destination::Bucket(bucket, prefix) => {
            if let Some(upload_id) = destination.read(&marker)?.filter(|id| !id.is_empty()) {
                bucket.abort(&format!("{prefix}{archive}"), &String::from_utf8_lossy(&upload_id))?;
            }
        }
    }
    [receipt_name(archive).as_str(), archive, &marker]
        .into_iter()
        .try_for_each(|name| destination.delete(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tidying_removes_only_what_this_owner_has_left_unfinished() {
        let directory = tempfile::tempdir().unwrap();
        let destination = Destination::Directory(directory.path().to_owned());
        let write = |name: &str| destination.write(name, b"data").unwrap();
        let receipt =
            |owner: &str, time| Receipt { owner: owner.to_owned(), time, bytes: 4, ..Receipt::default() };
        let name = |time| archive_name("shop", time);
        // A verified archive, one of another owner, and one whose size has changed.
        for receipt in [receipt("shop", 1), receipt("shop-2", 1), Receipt { bytes: 5, ..receipt("shop", 2) }]
        {
            write(&receipt.archive());
            receipt.write(&destination).unwrap();
        }
        let foreign = [name(3), format!("{}.copy", name(4)), marker_name(&archive_name("shop-2", 4))];
        foreign.iter().map(String::as_str).chain(["shop-monday.hcb", "shop.txt"]).for_each(write);
        let kept = Listing::read(&destination, None).unwrap().entries;
        for left in [
            marker_name(&name(1)),
            marker_name(&name(4)),
            format!("{}.0a0b0c0d.partial", name(4)),
            name(5),
            marker_name(&name(5)),
            receipt_name(&name(5)),
            receipt_name(&name(6)),
        ] {
            write(&left);
        }
        let listing = Listing::read(&destination, Some("shop")).unwrap();
        let conditions: Vec<_> = listing.archives.values().map(|(_, condition)| condition.clone()).collect();
        let verified = Condition::Verified(receipt("shop", 1));
        assert_eq!(conditions, [verified, Condition::Unverified, Condition::Unverified, Condition::Pending]);
        listing.tidy(&destination).unwrap();
        assert_eq!(Listing::read(&destination, None).unwrap().entries, kept);
    }
}
