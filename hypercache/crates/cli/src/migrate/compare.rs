//! One pass over all keys of both sides.

use bytes::Bytes;
use hypercache_resp::OwnedArgs;
use hypercache_resp::frame::Frame;

use crate::ProgressDisplay;
use crate::migrate::error::{Error, Result};
use crate::migrate::peer::{Peer, Scan};
use crate::migrate::stage::Stage;
use crate::migrate::value::{Dumped, Precision, are_equal};
use crate::migrate::{Migration, read, target};

/// A key that differs, and what the source has.
pub(super) struct Difference {
    pub key: Bytes,
    pub expected: Option<Dumped>,
}

/// Receives the target, the database that it has selected, and some of the differences there.
type Found<'a> = &'a mut dyn FnMut(&mut Peer, u64, Vec<Difference>) -> Result<()>;

impl Migration<'_> {
    pub(super) fn precision(&self) -> Precision {
        Precision {
            has_exact_ttls: self.source.has_exact_ttls,
            is_copy: self.progress.stage.get() == Stage::Copying,
        }
    }

    /// Selects a database on both sides. Returns false if the source cannot have it, because of its `databases` setting.
    pub(super) fn select(&mut self, database: u64) -> Result<bool> {
        self.target.select(database)?;
        match self.source.select(database) {
            Err(Error::Permanent(_)) if !self.source.databases()?.contains(&database) => Ok(false),
            selected => selected.map(|()| true),
        }
    }

    /// Returns the number of the source's keys. The keys that only the target has come first, so that a copy frees their
    /// memory before it needs it.
    pub(super) fn compare(&mut self, phase: &'static str, found: Found<'_>) -> Result<u64> {
        for index in target::key_counts(&mut self.target)?.into_keys() {
            self.find_extra_keys(phase, self.source.nodes[0].pinned.unwrap_or(index as u64), found)?;
        }
        let (display, total, mut keys) = (ProgressDisplay::counting_keys(), self.source.count_keys()?, 0);
        let precision = self.precision();
        for database in self.source.databases()? {
            self.select(database)?;
            for index in 0..self.source.nodes.len() {
                let mut scan = Scan::default();
                while let Some(page) = scan.next_page(&mut self.source.nodes[index])? {
                    self.check_deadline(phase)?;
                    let (is_exact, node) = (self.source.has_exact_ttls, &mut self.source.nodes[index]);
                    for batch in read::batches(&read::measure(node, page)?) {
                        let expected = read::read(node, batch, is_exact)?;
                        let actual = read::read(&mut self.target, batch, is_exact)?;
                        keys += expected.iter().flatten().count() as u64;
                        let differences =
                            batch.iter().zip(expected).zip(actual).filter_map(|((key, expected), actual)| {
                                let differs = !are_equal(expected.as_ref(), actual.as_ref(), precision);
                                differs.then(|| Difference { key: key.name.clone(), expected })
                            });
                        found(&mut self.target, database, differences.collect())?;
                    }
                    display.show(phase, keys.min(total), total);
                }
            }
        }
        Ok(keys)
    }

    fn find_extra_keys(&mut self, phase: &str, database: u64, found: Found<'_>) -> Result<()> {
        let (is_on_source, mut scan) = (self.select(database)?, Scan::default());
        while let Some(mut page) = scan.next_page(&mut self.target)? {
            self.check_deadline(phase)?;
            if is_on_source {
                let mut by_node = vec![Vec::new(); self.source.nodes.len()];
                page.drain(..).for_each(|key| by_node[self.source.node_of(&key)].push(key));
                for (node, keys) in self.source.nodes.iter_mut().zip(by_node) {
                    page.extend(select_keys(node, keys, b"EXISTS", |reply| reply == 0)?);
                }
            }
            // A key may have expired on the source since the page was read.
            let lasts = |ttl| ttl == -1 || ttl >= super::QUIET_TIME.as_millis() as i64;
            let extra = select_keys(&mut self.target, page, b"PTTL", lasts)?;
            found(
                &mut self.target,
                database,
                extra.into_iter().map(|key| Difference { key, expected: None }).collect(),
            )?;
        }
        Ok(())
    }
}

/// The keys for which a command's integer reply meets a condition.
fn select_keys(
    server: &mut Peer,
    keys: Vec<Bytes>,
    command: &[u8],
    holds: impl Fn(i64) -> bool,
) -> Result<Vec<Bytes>> {
    let replies =
        server.pipeline(&keys.iter().map(|key| OwnedArgs::new([command, key])).collect::<Vec<_>>())?;
    let is_selected = |reply: &Frame| matches!(reply, Frame::Integer(number) if holds(*number));
    Ok(keys.into_iter().zip(replies).filter(|(_, reply)| is_selected(reply)).map(|(key, _)| key).collect())
}
