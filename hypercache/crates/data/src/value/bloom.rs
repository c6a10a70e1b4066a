//! Scalable Bloom filters: probabilistic sets with false positives but no false negatives (Paulo Sérgio
//! Almeida, Carlos Baquero, Nuno Preguiça, David Hutchison: Scalable Bloom Filters, Information Processing
//! Letters 101, 2007).
//!
//! A scaling filter adds a sub-filter, called a link, when the last one is full. The first link gets half of
//! the target error rate and each later link half of its predecessor's, so the total stays within the target.

pub mod form;
pub mod link;

use crate::value::bloom::link::{Hashes, Link, Shape};
use crate::value::relocation::{Progress, Relocation};
use crate::value::shareable::Merge;
use crate::value::{DataType, string};

/// Maximum number of links.
pub const LINKS_MAX: usize = 1000;
/// Maximum total size of the links, the same as for a string.
pub const BYTES_MAX: u64 = string::BYTES_MAX as u64;
/// The default capacity; RedisBloom's `bf-initial-size`.
pub const USUAL_CAPACITY: u64 = 100;
/// The ratio of a link's error rate to its predecessor's.
const TIGHTENING: f64 = 0.5;

/// Filter parameters.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Settings {
    /// The maximum false positive rate, strictly between 0 and 1.
    pub rate: f64,
    /// The capacity of a new link as a multiple of the previous link's; at least 1.
    pub expansion: u32,
    /// Whether the filter adds links when it is full.
    pub scales: bool,
}

impl Settings {
    /// RedisBloom's defaults.
    pub const USUAL: Self = Self { rate: 0.01, expansion: 2, scales: true };

    pub fn link_rate(&self, number: usize) -> f64 {
        let halvings = if self.scales { number + 1 } else { 0 };
        (0..halvings).fold(self.rate, |rate, _| rate * TIGHTENING)
    }

    /// The bytes of the links that a new filter with this capacity needs for `items`. 0 if it cannot be
    /// created.
    pub fn bytes_for(&self, capacity: u64, items: u64) -> usize {
        self.bytes_of_links(0, capacity, items.max(1), BYTES_MAX)
    }

    /// The bytes of the links from number `first` on that hold `items`, as far as they fit in `bytes_max`.
    fn bytes_of_links(&self, first: usize, mut capacity: u64, mut items: u64, bytes_max: u64) -> usize {
        let mut total = 0;
        for number in first..if self.scales { LINKS_MAX } else { 1 } {
            let shape = if items > 0 { Shape::new(capacity, self.link_rate(number)) } else { None };
            let Some(shape) = shape.filter(|shape| shape.bytes() <= bytes_max - total) else { break };
            total += shape.bytes();
            items = items.saturating_sub(capacity);
            capacity = capacity.saturating_mul(self.expansion.into());
        }
        total as usize
    }
}

/// Why an item cannot be inserted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Full {
    /// The filter does not scale.
    Size,
    /// Another link would exceed the link count or size limit.
    Growth,
}

/// A Bloom filter.
#[derive(Debug, Clone, PartialEq)]
pub struct Bloom {
    settings: Settings,
    links: Vec<Link>,
    bit_bytes: usize,
}

impl Bloom {
    /// Creates an empty filter. Returns `None` if it would exceed the size limit.
    pub fn new(capacity: u64, settings: Settings) -> Option<Self> {
        let shape = Shape::new(capacity, settings.link_rate(0)).filter(|shape| shape.bytes() <= BYTES_MAX)?;
        let mut filter = Self { settings, links: Vec::new(), bit_bytes: 0 };
        filter.push(Link::new(shape));
        Some(filter)
    }

    fn push(&mut self, link: Link) {
        self.bit_bytes += link.data().len();
        self.links.push(link);
    }

    /// The filter's parameters.
    pub fn settings(&self) -> Settings {
        self.settings
    }

    /// The filter's links, the oldest first.
    pub fn links(&self) -> &[Link] {
        &self.links
    }

    /// The number of items inserted, excluding those that already appeared to be present.
    pub fn items(&self) -> u64 {
        self.links.iter().fold(0, |sum, link| sum.saturating_add(link.items()))
    }

    /// The total capacity of the links.
    pub fn capacity(&self) -> u64 {
        self.links.iter().fold(0, |sum, link| sum.saturating_add(link.shape().capacity))
    }

    /// Whether the item may be present.
    pub fn contains(&self, item: &[u8]) -> bool {
        let hashes = Hashes::of(item);
        self.links.iter().rev().any(|link| link.contains(hashes))
    }

    /// Inserts an item. Returns false if it already appeared to be present. An error leaves the filter
    /// unchanged.
    pub fn insert(&mut self, item: &[u8]) -> Result<bool, Full> {
        if self.contains(item) {
            return Ok(false);
        }
        if self.links.last().is_none_or(Link::is_full) {
            let shape = self.next_shape()?;
            self.push(Link::new(shape));
        }
        self.links.last_mut().expect("a filter has a link").insert(Hashes::of(item));
        Ok(true)
    }

    /// The most bytes that inserting `items` allocates.
    pub fn growth_bytes<'a>(&self, items: impl ExactSizeIterator<Item = &'a [u8]>) -> usize {
        let Some(last) = self.links.last() else { return 0 };
        let room = last.shape().capacity.saturating_sub(last.items());
        if items.len() as u64 <= room {
            return 0;
        }
        let excess = (items.filter(|item| !self.contains(item)).count() as u64).saturating_sub(room);
        let capacity = last.shape().capacity.saturating_mul(self.settings.expansion.into());
        self.settings.bytes_of_links(self.links.len(), capacity, excess, BYTES_MAX - self.bit_bytes as u64)
    }

    fn next_shape(&self) -> Result<Shape, Full> {
        if !self.settings.scales {
            return Err(Full::Size);
        }
        let last = self.links.last().map_or(USUAL_CAPACITY, |link| link.shape().capacity);
        let capacity = last.checked_mul(self.settings.expansion.into()).ok_or(Full::Growth)?;
        let shape = Shape::new(capacity, self.settings.link_rate(self.links.len())).ok_or(Full::Growth)?;
        let total = shape.bytes().saturating_add(self.bit_bytes as u64);
        if self.links.len() < LINKS_MAX && total <= BYTES_MAX { Ok(shape) } else { Err(Full::Growth) }
    }
}

impl DataType for Bloom {
    const NAMES: &[&str] = &["MBbloom--"];

    fn heap_bytes(&self) -> usize {
        self.links.capacity() * size_of::<Link>() + self.bit_bytes
    }

    fn share(&mut self) -> Self {
        Self { links: self.links.iter_mut().map(Link::share).collect(), ..*self }
    }

    fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        relocation
            .each_leaf(self.links.len(), |relocation, at| relocation.byte_array(&mut self.links[at].data))
    }

    fn merge(&mut self, budget: usize) -> Merge {
        self.links.iter_mut().map(|link| link.data.merge(budget)).fold(Merge::Done, Merge::max)
    }
}

#[cfg(test)]
mod tests;
