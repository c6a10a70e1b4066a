//! The `backup` section: when scheduled backups run, where they go, and how many are kept.

mod location;
mod s3;
mod schedule;
#[cfg(test)]
mod tests;

pub use location::Location;
pub use s3::{Credentials, S3Access};
pub use schedule::Schedule;

use crate::cluster::check_name;
use crate::notice::Findings;
use crate::sections::backup::BackupSection;
pub use crate::sections::backup::{Backup, S3};

pub(super) fn resolve(backup: &mut Backup, section: BackupSection, findings: &mut Findings) {
    let (schedule, destination) = (given(section.schedule), given(section.destination));
    let is_given = (schedule.is_some(), destination.is_some());
    backup.schedule =
        schedule.and_then(|text| text.parse().map_err(|error| findings.fault("backup.schedule", error)).ok());
    backup.destination = destination.and_then(|text| {
        Location::parse(text.as_ref()).map_err(|error| findings.fault("backup.destination", error)).ok()
    });
    backup.name = given(backup.name.take());
    s3::resolve(&mut backup.s3, findings);
    match is_given {
        (true, false) => findings.fault(
            "backup.destination",
            "is missing: backup.schedule needs a directory or s3://bucket/prefix",
        ),
        (false, true) => {
            findings.fault("backup.destination", "needs backup.schedule, or no backup is written")
        }
        _ => {}
    }
    if let Some(name) = &backup.name {
        check_name("backup.name", name, findings);
    }
    if let Some(Location::Path(path)) = &backup.destination
        && path.is_file()
    {
        findings.fault("backup.destination", format!("{} is a file, must be a directory", path.display()));
    }
}

/// An empty value counts as unset.
fn given(text: Option<String>) -> Option<String> {
    text.map(|text| text.trim().to_owned()).filter(|text| !text.is_empty())
}
