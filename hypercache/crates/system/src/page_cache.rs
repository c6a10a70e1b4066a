//! What the system keeps of files in memory.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::background::Courtesy;
use crate::os::drop_cached_pages;

/// Pages of a file of up to so many bytes are soon freed.
const SHORT_BYTES_MAX: u64 = 2 << 20;
/// So many bytes are given up in one step.
const STEP_BYTES: u64 = 256 << 10;
/// Linux keeps pages in folios of up to this size, aligned to it, and gives up only those that lie wholly in a range.
const FOLIO_BYTES_MAX: u64 = 2 << 20;

/// Has the system free, in steps, the pages of a file that is about to be removed. Else it does so as the file goes, in one call that keeps a processor
/// for milliseconds. Nothing changes for who reads the file, and what fails here only makes that call longer.
///
/// Pages that are not yet on disk stay, and the system begins to write them.
pub fn release(path: &Path) {
    drop(release_in_steps(path));
}

fn release_in_steps(path: &Path) -> io::Result<()> {
    let found = std::fs::symlink_metadata(path)?;
    // One with a second name stays.
    if found.len() <= SHORT_BYTES_MAX || found.nlink() > 1 {
        return Ok(());
    }
    let (file, mut courtesy) = (File::open(path)?, Courtesy::begin());
    for step in 0..found.len().div_ceil(STEP_BYTES) {
        let (begin, end) = (step * STEP_BYTES, (step + 1) * STEP_BYTES);
        let from = begin - begin % FOLIO_BYTES_MAX;
        drop_cached_pages(&file, from..end)?;
        courtesy.step();
    }
    Ok(())
}

#[cfg(all(target_os = "linux", not(feature = "portable")))]
#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    /// Bytes that this thread has had read from disks; 0 where the system does not count them.
    fn from_disks() -> u64 {
        let counts = std::fs::read_to_string("/proc/thread-self/io").unwrap_or_default();
        counts.lines().find_map(|line| line.strip_prefix("read_bytes: ")?.parse().ok()).unwrap_or(0)
    }

    #[test]
    fn pages_go_and_bytes_stay_unless_the_file_has_another_name() {
        // Beside the test binary: the temporary directory may be in memory.
        let folder = tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
        let (path, other) = (folder.path().join("long"), folder.path().join("other"));
        let bytes: Vec<u8> = (0..=250).cycle().take((4 << 20) + 1000).collect();
        let mut file = File::create_new(&path).unwrap();
        file.write_all(&bytes).unwrap();
        file.sync_all().unwrap();
        let missed = || {
            let before = from_disks();
            assert!(std::fs::read(&path).unwrap() == bytes);
            from_disks() - before
        };
        drop_cached_pages(&file, 0..8 << 20).unwrap();
        let all = missed();
        assert!(all > 0, "this test needs a file system whose disk reads are counted");
        release(&path);
        assert!(missed() >= all * 3 / 4);
        std::fs::hard_link(&path, other).unwrap();
        release(&path);
        assert!(missed() <= all / 4);
    }
}
