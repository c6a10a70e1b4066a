//! One pass over all keys of both sides.

use std::io;

use crate::cli::ProgressDisplay;
use crate::cli::migrate::Migration;
use crate::cli::migrate::about;
use crate::cli::migrate::source;
use crate::cli::migrate::source::Scan;
use crate::cli::migrate::value::Dumped;
use crate::cli::migrate::value::Reader;
use crate::resp::frame::Frame;

/// A key that differs, and what the source has.
pub(super) struct Difference<'a> {
    pub database: u64,
    pub key: &'a [u8],
    pub expected: Option<Dumped>,
}

impl Migration {
    pub(super) fn reader(&self) -> Reader {
        Reader { is_exact: self.source.has_exact_ttls }
    }

    pub(super) fn select(&mut self, database: u64) -> io::Result<()> {
        self.source.select(database).map_err(about("the source"))?;
        source::select(&mut self.target, database).map_err(about("the target"))
    }

    /// Calls `found` for each key that differs. Returns the number of the source's keys.
    pub(super) fn compare(
        &mut self,
        phase: &'static str,
        mut found: impl FnMut(Difference<'_>) -> io::Result<()>,
    ) -> io::Result<u64> {
        let (reader, display, mut keys) = (self.reader(), ProgressDisplay::counting_keys(), 0);
        let (from, to) = (about("the source"), about("the target"));
        let mut databases = self.source.databases().map_err(&from)?;
        let total = self.count_keys().map_err(&from)?;
        databases.extend(source::databases(&mut self.target).map_err(&to)?);
        for database in databases {
            self.select(database)?;
            for index in 0..self.source.nodes.len() {
                let mut scan = Scan::default();
                while let Some(page) = scan.next_page(&mut self.source.nodes[index]).map_err(&from)? {
                    self.check_deadline(phase)?;
                    let node = &mut self.source.nodes[index];
                    for key in &page {
                        reader.ask(node, key);
                        reader.ask(&mut self.target, key);
                    }
                    self.target.flush().map_err(&to)?;
                    for key in &page {
                        let expected = reader.read(node).map_err(&from)?;
                        keys += u64::from(expected.is_some());
                        if !reader.are_equal(
                            expected.as_ref(),
                            reader.read(&mut self.target).map_err(&to)?.as_ref(),
                        ) {
                            found(Difference { database, key, expected })?;
                        }
                    }
                    display.show(phase, keys.min(total), total);
                }
            }
            self.find_extra_keys(database, &mut found)?;
        }
        Ok(keys)
    }

    pub(super) fn count_keys(&mut self) -> io::Result<u64> {
        let mut total = 0;
        for node in &mut self.source.nodes {
            let count =
                |(_, line): (&str, &str)| line.strip_prefix("keys=")?.split(',').next()?.parse::<u64>().ok();
            total += node.info("keyspace")?.fields().filter_map(count).sum::<u64>();
        }
        Ok(total)
    }

    /// Finds the keys that only the target has.
    fn find_extra_keys(
        &mut self,
        database: u64,
        found: &mut impl FnMut(Difference<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut scan = Scan::default();
        while let Some(page) = scan.next_page(&mut self.target).map_err(about("the target"))? {
            let nodes: Vec<usize> = page.iter().map(|key| self.source.node_of(key)).collect();
            page.iter()
                .zip(&nodes)
                .for_each(|(key, node)| self.source.nodes[*node].send([b"EXISTS", &key[..]]));
            let mut extra = Vec::new();
            for (key, node) in page.iter().zip(nodes) {
                if self.source.nodes[node].success().map_err(about("the source"))? == Frame::Integer(0) {
                    extra.push(key);
                }
            }
            // A key may have expired on both sides since the page was read.
            let reader = self.reader();
            extra.iter().for_each(|key| reader.ask(&mut self.target, key));
            for key in extra {
                if !reader
                    .are_equal(None, reader.read(&mut self.target).map_err(about("the target"))?.as_ref())
                {
                    found(Difference { database, key, expected: None })?;
                }
            }
        }
        Ok(())
    }
}
