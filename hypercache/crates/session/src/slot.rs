//! Per-client state that a higher crate owns.
//!
//! Blocking, routing and Redis replication each attach state to a session, and they all import `Session`. A slot holds
//! such state without naming its type, so this crate imports none of them. Each slot has one type, which the field's
//! comment names. Dropping the slot drops the state, which is how remote sessions and queue places end with the connection.

use std::any::Any;

const ONE_TYPE: &str = "a slot is used with one type only";

/// An optional value whose type only the owning module knows. The typed methods panic on any other type.
#[derive(Debug, Default)]
pub struct Slot(Option<Box<dyn Any + Send + Sync>>);

impl Slot {
    pub const EMPTY: Self = Self(None);

    pub fn new<T: Any + Send + Sync>(value: T) -> Self {
        Self(Some(Box::new(value)))
    }

    #[inline]
    pub fn is_some(&self) -> bool {
        self.0.is_some()
    }

    #[inline]
    pub fn is_none(&self) -> bool {
        self.0.is_none()
    }

    /// Replaces the value with one that is already boxed.
    #[inline]
    pub fn set<T: Any + Send + Sync>(&mut self, value: Box<T>) {
        self.0 = Some(value);
    }

    #[inline]
    pub fn clear(&mut self) {
        self.0 = None;
    }

    #[inline]
    pub fn get<T: Any>(&self) -> Option<&T> {
        self.0.as_deref().map(|value| value.downcast_ref().expect(ONE_TYPE))
    }

    /// Borrows the value, after creating it if the slot is empty.
    pub fn get_or_insert_with<T: Any + Send + Sync>(&mut self, create: impl FnOnce() -> T) -> &mut T {
        self.0.get_or_insert_with(|| Box::new(create())).downcast_mut().expect(ONE_TYPE)
    }

    #[inline]
    pub fn take<T: Any>(&mut self) -> Option<Box<T>> {
        self.0.take().map(|value| value.downcast().expect(ONE_TYPE))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn the_value_is_created_once_and_dropped_with_the_slot() {
        let (value, mut slot) = (Arc::new(7), Slot::EMPTY);
        slot.get_or_insert_with(|| Arc::clone(&value));
        assert_eq!(**slot.get_or_insert_with(|| Arc::new(8)), 7);
        assert_eq!(Arc::strong_count(&value), 2);
        drop(slot);
        assert_eq!(Arc::strong_count(&value), 1);
    }

    #[test]
    #[should_panic(expected = "one type only")]
    fn another_type_is_a_bug() {
        Slot::new(7_u32).get::<u64>();
    }
}
