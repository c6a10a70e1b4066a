//! Counts the runs of each script and function.
//!
//! A run adds to its script's own meter. A meter that has changed lists itself, so collecting them needs no Lua state and
//! never waits for a script.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

/// If more scripts run between two collections, the others are counted without their names.
const CHANGED_MAX: usize = 4096;

/// Calls, nanoseconds and errors.
pub type Amounts = [u64; 3];

/// One script's usage since the last collection.
#[derive(Debug, Default)]
pub struct Meter {
    name: Box<str>,
    amounts: [AtomicU64; 3],
    is_listed: AtomicBool,
}

impl Meter {
    #[inline]
    fn add(&self, amounts: Amounts) {
        for (total, amount) in self.amounts.iter().zip(amounts) {
            total.fetch_add(amount, SeqCst);
        }
    }

    fn take(&self) -> Amounts {
        self.is_listed.store(false, SeqCst);
        self.amounts.each_ref().map(|total| total.swap(0, SeqCst))
    }
}

/// The meters that have changed.
#[derive(Debug, Default)]
pub struct Usage {
    changed: Mutex<Vec<Arc<Meter>>>,
    unnamed: Meter,
}

impl Usage {
    #[inline]
    pub(super) fn add(&self, meter: &OnceLock<Arc<Meter>>, name: &str, amounts: Amounts) {
        let meter = meter.get_or_init(|| Arc::new(Meter { name: name.into(), ..Meter::default() }));
        meter.add(amounts);
        if !meter.is_listed.load(SeqCst) {
            self.list(meter);
        }
    }

    #[cold]
    fn list(&self, meter: &Arc<Meter>) {
        let mut changed = self.changed.lock();
        if changed.len() < CHANGED_MAX {
            meter.is_listed.store(true, SeqCst);
            changed.push(Arc::clone(meter));
        } else {
            self.unnamed.add(meter.take());
        }
    }

    /// Passes the usage since the last call to `count`, by digest or function name.
    pub fn collect(&self, mut count: impl FnMut(Option<&str>, Amounts)) {
        let changed = std::mem::take(&mut *self.changed.lock());
        changed.iter().for_each(|meter| count(Some(&meter.name), meter.take()));
        let unnamed = self.unnamed.take();
        if unnamed != Amounts::default() {
            count(None, unnamed);
        }
    }
}
