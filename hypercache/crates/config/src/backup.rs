//! The `backup` section: when scheduled backups run, where they go, and how many are kept.

mod location;
mod s3;
mod schedule;
#[cfg(test)]
mod tests;

pub use location::Location;
pub use s3::Credentials;
pub use s3::S3;
pub use s3::S3Access;
pub use schedule::Schedule;

use crate::cluster::NAME_BYTES_MAX;
use crate::cluster::is_name;
use crate::file::BackupSection;
use crate::notice::Findings;

/// The settings of scheduled backups.
#[derive(Debug, Clone, PartialEq)]
pub struct Backup {
    /// None if backups are not scheduled.
    pub schedule: Option<Schedule>,
    /// Always set if there is a schedule.
    pub destination: Option<Location>,
    /// The number of archives that retention keeps.
    pub keep: usize,
    /// Identifies the archives of this cluster or node. If it is none, a name is generated.
    pub name: Option<String>,
    /// Also used by the subcommands.
    pub s3: S3,
}

impl Default for Backup {
    fn default() -> Self {
        Self { schedule: None, destination: None, keep: 7, name: None, s3: S3::default() }
    }
}

pub(super) fn resolve(section: BackupSection, findings: &mut Findings) -> Backup {
    let (schedule, destination) = (given(section.schedule), given(section.destination));
    let is_given = (schedule.is_some(), destination.is_some());
    let backup = Backup {
        schedule: schedule
            .and_then(|text| text.parse().map_err(|error| findings.fault("backup.schedule", error)).ok()),
        destination: destination.and_then(|text| {
            Location::parse(text.as_ref()).map_err(|error| findings.fault("backup.destination", error)).ok()
        }),
        keep: section.keep.unwrap_or(Backup::default().keep),
        name: given(section.name),
        s3: s3::resolve(section.s3.unwrap_or_default(), findings),
    };
    match is_given {
        (true, false) => findings.fault(
            "backup.destination",
            "is missing: backup.schedule needs a directory or s3://bucket/prefix",
        ),
        (false, true) => findings.warn("backup.destination", "has no effect without backup.schedule"),
        _ => {}
    }
    if let Some(name) = backup.name.as_ref().filter(|name| !is_name(name)) {
        let message = format!(
            "is {name:?}, must be 1 to {NAME_BYTES_MAX} letters, digits, `-`, `_` or `.`, starting with a letter or digit"
        );
        findings.fault("backup.name", message);
    }
    if let Some(Location::Path(path)) = &backup.destination
        && path.is_file()
    {
        findings.fault("backup.destination", format!("{} is a file, must be a directory", path.display()));
    }
    backup
}

/// An empty value counts as unset.
fn given(text: Option<String>) -> Option<String> {
    text.map(|text| text.trim().to_owned()).filter(|text| !text.is_empty())
}
