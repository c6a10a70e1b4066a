//! Reads and sets jemalloc's controls (`mallctl`) by name.

#![expect(unsafe_code, reason = "the controls are a C interface")]

use std::ffi::{CStr, c_void};
use std::ptr::from_mut;

use tikv_jemalloc_sys::{mallctlbymib, mallctlnametomib};

/// The most components that the name of a control has.
const COMPONENTS_MAX: usize = 8;

/// A control whose name has been looked up.
#[derive(Debug)]
pub(super) struct Control {
    mib: [usize; COMPONENTS_MAX],
    len: usize,
}

impl Control {
    pub(super) fn new(name: &CStr) -> Option<Self> {
        let (mut mib, mut len) = ([0; COMPONENTS_MAX], COMPONENTS_MAX);
        // SAFETY: the name is NUL-terminated, and `mib` has `len` elements.
        let error = unsafe { mallctlnametomib(name.as_ptr(), mib.as_mut_ptr(), &raw mut len) };
        (error == 0).then_some(Self { mib, len })
    }

    /// Reads the value into `old` and sets it to `new`, if given. Returns `None` if jemalloc rejects the call, for
    /// example because a type has the wrong size.
    pub(super) fn exchange<Old, New>(&self, old: Option<&mut Old>, new: Option<&mut New>) -> Option<()> {
        let mut old_len = if old.is_some() { size_of::<Old>() } else { 0 };
        let new_len = if new.is_some() { size_of::<New>() } else { 0 };
        let old = old.map_or(std::ptr::null_mut(), |old| from_mut(old).cast::<c_void>());
        let new = new.map_or(std::ptr::null_mut(), |new| from_mut(new).cast::<c_void>());
        let old_len_at = if old.is_null() { std::ptr::null_mut() } else { &raw mut old_len };
        // SAFETY: the MIB comes from `mallctlnametomib`, and jemalloc accesses only the given lengths. It writes
        // integers, for which every bit pattern is valid, or a C `bool` for a switch. It looks up the addresses that it
        // is given without dereferencing them.
        let error = unsafe { mallctlbymib(self.mib.as_ptr(), self.len, old, old_len_at, new, new_len) };
        (error == 0).then_some(())
    }
}

pub(super) fn read<T: Default>(name: &CStr) -> Option<T> {
    let mut value = T::default();
    Control::new(name)?.exchange::<T, ()>(Some(&mut value), None)?;
    Some(value)
}

/// Sets a control and returns its previous value.
pub(super) fn replace<T: Default>(name: &CStr, mut value: T) -> Option<T> {
    let mut previous = T::default();
    Control::new(name)?.exchange(Some(&mut previous), Some(&mut value))?;
    Some(previous)
}
