//! The requests that await a response, by request number.

use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::peers::{CallError, Kind};

#[derive(Debug)]
pub struct Waiter {
    pub answer: oneshot::Sender<Result<Bytes, CallError>>,
    pub kind: Kind,
    pub since: Instant,
    pub deadline: Instant,
    /// The offset of its frame in all bytes ever queued on the line.
    pub at: u64,
}

#[derive(Debug, Default)]
struct Slot {
    /// Increases with each use of the slot, so that a late response matches nothing.
    round: u32,
    waiter: Option<Waiter>,
}

#[derive(Debug, Default)]
pub struct Pending {
    slots: Vec<Slot>,
    free: Vec<u32>,
}

impl Pending {
    pub fn waiting(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    pub fn earliest_deadline(&self) -> Option<Instant> {
        self.slots.iter().filter_map(|slot| Some(slot.waiter.as_ref()?.deadline)).min()
    }

    /// Adds a request and returns its number.
    pub fn add(&mut self, waiter: Waiter) -> u64 {
        let index = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot::default());
            // There is one slot per pending request, so memory runs out long before this overflows.
            u32::try_from(self.slots.len() - 1).unwrap_or(u32::MAX)
        });
        let slot = &mut self.slots[index as usize];
        slot.round = slot.round.wrapping_add(1);
        slot.waiter = Some(waiter);
        u64::from(slot.round) << 32 | u64::from(index)
    }

    /// Removes the request with this number, if it is still pending.
    pub fn take(&mut self, number: u64) -> Option<Waiter> {
        let index = u32::try_from(number & u64::from(u32::MAX)).ok()?;
        let slot = self.slots.get_mut(index as usize)?;
        if u64::from(slot.round) != number >> 32 {
            return None;
        }
        let waiter = slot.waiter.take()?;
        self.free.push(index);
        Some(waiter)
    }

    /// Removes all requests that match, and returns them with their numbers.
    pub fn take_where(&mut self, holds: impl Fn(&Waiter) -> bool) -> Vec<(u64, Waiter)> {
        let of_slot = |(index, slot): (usize, &Slot)| {
            let number = u64::from(slot.round) << 32 | index as u64;
            slot.waiter.as_ref().filter(|waiter| holds(waiter)).map(|_| number)
        };
        let numbers: Vec<u64> = self.slots.iter().enumerate().filter_map(of_slot).collect();
        numbers.into_iter().filter_map(|number| Some((number, self.take(number)?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiter(at: u64) -> Waiter {
        let now = Instant::now();
        Waiter { answer: oneshot::channel().0, kind: Kind::Meta, since: now, deadline: now, at }
    }

    #[test]
    fn each_request_is_taken_once_and_a_late_response_matches_nothing() {
        let mut pending = Pending::default();
        let (first, second) = (pending.add(waiter(1)), pending.add(waiter(2)));
        assert_eq!(pending.take(first).unwrap().at, 1);
        assert!(pending.take(first).is_none());
        let third = pending.add(waiter(3));
        assert!(third != first && pending.take(first).is_none());
        assert_eq!(pending.waiting(), 2);
        assert!(pending.take(u64::MAX).is_none());
        let taken = pending.take_where(|waiter| waiter.at > 2);
        assert_eq!(
            taken.iter().map(|(number, waiter)| (*number, waiter.at)).collect::<Vec<_>>(),
            [(third, 3)]
        );
        assert_eq!(pending.take(second).unwrap().at, 2);
        assert_eq!(pending.waiting(), 0);
    }
}
