//! A partition's older entries on disk, for replicas that are further behind than the backlog reaches.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use hypercache_persistence_files::scratch::{Extent, SpoolFile, SpoolSpace};

use crate::backlog::Run;
use crate::message;

/// A run of entries in a file.
#[derive(Debug, Clone)]
pub struct Stored {
    extent: Extent,
    /// The number of its last entry.
    last: u64,
}

impl Stored {
    /// Reads the run, without the entries up to `index`.
    pub fn read_after(&self, index: u64) -> io::Result<Run> {
        let mut run = message::read_run(self.extent.read()?.into()).map_err(io::Error::other)?;
        if index > run.after.index {
            run.entries.drain(..(index - run.after.index) as usize);
            (run.after.era, run.after.index) = (run.era, index);
        }
        Ok(run)
    }
}

/// The unit in which disk space is released.
#[derive(Debug)]
struct Segment {
    file: SpoolFile,
    /// The number of the entry before its first.
    after: u64,
    runs: Vec<Stored>,
}

/// Consecutive entries of one partition.
#[derive(Debug, Default)]
pub struct Spool {
    segments: VecDeque<Segment>,
}

impl Spool {
    /// The positions from which a replica can resume with the spool's next entry.
    pub fn range(&self) -> Range<u64> {
        let last = self.segments.back().and_then(|segment| segment.runs.last());
        self.segments.front().zip(last).map_or(0..0, |(first, last)| first.after..last.last)
    }

    /// The size of its files.
    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.file.bytes()).sum()
    }

    /// Appends a run. If it does not follow the last one, the spool starts again with it.
    pub fn push(&mut self, space: &Arc<SpoolSpace>, run: &Run) -> io::Result<()> {
        if self.range().end != run.after.index {
            self.segments.clear();
        }
        let bytes = message::write_run(run);
        // A full spool is tried many times per second, which must not create a file each time.
        space.check(bytes.len())?;
        let mut segment =
            match self.segments.pop_back_if(|segment| segment.file.bytes() < space.chunk_bytes()) {
                Some(open) => open,
                None => Segment { file: SpoolFile::create(space)?, after: run.after.index, runs: Vec::new() },
            };
        let last = run.after.index + run.entries.len() as u64;
        let appended = segment.file.append(&bytes);
        let appended = appended.map(|extent| segment.runs.push(Stored { extent, last }));
        if !segment.runs.is_empty() {
            self.segments.push_back(segment);
        }
        appended
    }

    /// The runs that follow the entry at `index`: about `bytes_max`, and at least one unless the spool lacks it.
    pub fn after(&self, index: u64, bytes_max: u64) -> Vec<Stored> {
        if !self.range().contains(&index) {
            return Vec::new();
        }
        let first = self.segments.partition_point(|segment| segment.after <= index) - 1;
        let runs = self.segments.range(first..).flat_map(|segment| &segment.runs);
        let mut bytes = 0;
        let fits = |run: &&Stored| {
            let before = bytes;
            bytes += run.extent.bytes();
            before < bytes_max
        };
        runs.skip_while(|run| run.last <= index).take_while(fits).cloned().collect()
    }

    /// Deletes the files that hold only entries up to `index`.
    pub fn release_through(&mut self, index: u64) {
        let is_old = |segment: &mut Segment| segment.runs.last().is_some_and(|run| run.last <= index);
        while self.segments.pop_front_if(is_old).is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::backlog::Position;

    const BYTES_MAX: u64 = 1000;

    fn entry(index: u64) -> Bytes {
        index.to_string().into()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn resumes_from_every_entry_within_its_limit_and_leaves_no_files(
            steps in vec((1..6_u64, proptest::option::weighted(0.2, 0..30_u64)), 0..60),
        ) {
            let directory = tempfile::tempdir().unwrap();
            let space = Arc::new(SpoolSpace::new(directory.path().to_owned(), BYTES_MAX));
            let (mut spool, mut last, mut needed) = (Spool::default(), 0, 0);
            for (count, release) in steps {
                let entries = (last + 1..=last + count).map(entry).collect();
                let run = Run { after: Position { era: 1, index: last }, era: 1, entries };
                match spool.push(&space, &run) {
                    Ok(()) => last += count,
                    Err(_) => prop_assert!(space.bytes() + message::write_run(&run).len() as u64 > BYTES_MAX),
                }
                needed = last.min(needed + release.unwrap_or(0));
                spool.release_through(needed);
                prop_assert!(space.bytes() <= BYTES_MAX);
            }
            for index in needed..last {
                let runs = spool.after(index, u64::MAX).into_iter().map(|run| run.read_after(index).unwrap());
                let runs: Vec<Run> = runs.collect();
                prop_assert_eq!(runs[0].after, Position { era: 1, index });
                prop_assert!(runs.into_iter().flat_map(|run| run.entries).eq((index + 1..=last).map(entry)));
                prop_assert_eq!(spool.after(index, 1).len(), 1);
            }
            prop_assert!(spool.after(last, 1).is_empty());
            prop_assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
            drop(spool);
            prop_assert_eq!(space.bytes(), 0);
        }
    }
}
