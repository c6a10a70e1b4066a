//! `hypercache log verify`: lists the contents of a data directory and checks them for corruption.

use std::path::Path;
use std::sync::Arc;

use hypercache_persistence_files::disk::{Disk, RealDisk};
use hypercache_persistence_files::survey::{FoundLog, FoundStore, Survey};

use crate::log::time;

/// Prints the report. Returns whether the directory is intact.
pub(super) fn verify(directory: &Path) -> Result<bool, String> {
    let survey = inspect(directory)?;
    print!("{}", report(&survey));
    println!("{}: {}", directory.display(), verdict(&survey));
    Ok(survey.damages.is_empty())
}

pub fn inspect(directory: &Path) -> Result<Survey, String> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    Survey::of(&disk, directory).map_err(|error| error.to_string())
}

fn verdict(survey: &Survey) -> String {
    match survey.damages.len() {
        0 => "no corruption found".to_owned(),
        1 => "1 corrupt region; see hypercache log repair --help".to_owned(),
        regions => format!("{regions} corrupt regions; see hypercache log repair --help"),
    }
}

/// Lists the snapshots, the WAL and any corruption.
pub fn report(survey: &Survey) -> String {
    let mut lines: Vec<String> = survey.stores.iter().flat_map(of_store).collect();
    lines.push(of_log(&survey.log));
    if let Some(tail) = &survey.log.tail {
        lines.push(format!(
            "  the WAL ends with an incomplete write ({} bytes), which recovery truncates",
            tail.bytes
        ));
    }
    lines.extend(survey.damages.iter().map(|damage| {
        format!("CORRUPT {} at byte {}: {}", damage.path.display(), damage.offset, damage.reason)
    }));
    lines.iter().map(|line| format!("{line}\n")).collect()
}

fn of_store(store: &FoundStore) -> impl Iterator<Item = String> {
    let entry = &store.store_entry;
    let logged =
        entry.logged_since.map_or(String::new(), |since| format!(", in the WAL since record {since}"));
    let none = if store.snapshots.is_empty() { ", no snapshot" } else { "" };
    let head = format!("store {}{logged}{none}", entry.name);
    let snapshots = store.snapshots.iter().map(|snapshot| {
        let file = &snapshot.file;
        let (keys, state) = if snapshot.is_intact {
            (snapshot.keys.to_string(), "")
        } else {
            (format!("{} of {}", snapshot.keys, file.keys), ", corrupt")
        };
        format!(
            "  snapshot {}: {keys} keys at record {}, {}, {} bytes{state}",
            file.file,
            file.covered,
            time(file.taken_at),
            file.bytes
        )
    });
    std::iter::once(head).chain(snapshots.collect::<Vec<_>>())
}

fn of_log(log: &FoundLog) -> String {
    let files = if log.segments == 1 { "1 file" } else { &*format!("{} files", log.segments) };
    let head = format!("WAL: {files}, {} bytes", log.bytes);
    match (log.first, log.last) {
        (Some((first, made_at)), Some((last, _))) if first == last => {
            format!("{head}, 1 write: record {first}, {}", time(made_at))
        }
        (Some((first, began)), Some((last, ended))) => {
            let (count, began, ended) = (log.records, time(began), time(ended));
            format!("{head}, {count} writes: records {first} to {last}, {began} to {ended}")
        }
        _ => format!("{head}, no writes since the snapshots"),
    }
}
