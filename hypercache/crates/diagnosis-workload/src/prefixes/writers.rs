//! The clients that write a pattern most.

use std::net::IpAddr;

/// When all are taken, a new client replaces the one with the fewest writes.
const SLOTS: usize = 8;
/// The time constant of the counts, in seconds with writes.
const FADING_SECONDS: f64 = 20.0;

/// The connections of one host that have the same name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Writer {
    /// The number of the name in `names::CLIENTS`, or 0 for none.
    pub name: u32,
    pub host: IpAddr,
}

/// Recent writes: all, those that left a key without a TTL, and those with an implausible TTL.
pub type WriteCounts = [f64; 3];

#[derive(Debug, Clone, Default)]
pub struct Writers {
    pub top: Vec<(Writer, WriteCounts)>,
    /// Of all clients.
    pub total: WriteCounts,
}

impl Writers {
    pub(super) fn add(&mut self, writer: Writer, counts: WriteCounts) {
        let add = |sums: &mut WriteCounts| sums.iter_mut().zip(counts).for_each(|(sum, more)| *sum += more);
        add(&mut self.total);
        if let Some((_, known)) = self.top.iter_mut().find(|(known, _)| *known == writer) {
            add(known);
        } else if self.top.len() < SLOTS {
            self.top.push((writer, counts));
        } else if let Some(least) = self.top.iter_mut().min_by(|left, right| left.1[0].total_cmp(&right.1[0]))
        {
            *least = (writer, counts);
        }
    }

    pub(super) fn fade(&mut self, seconds: f64) {
        let kept = (-seconds / FADING_SECONDS).exp();
        let counts = self.top.iter_mut().map(|(_, counts)| counts).chain([&mut self.total]);
        counts.flatten().for_each(|count| *count = (*count * kept).max(0.0));
    }
}
