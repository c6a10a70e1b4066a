//! Wakes couriers once a thread has done all that is ready there.
//!
//! A courier that is woken for the first write of a round sends that alone, often on the writer's own processor, and the others wait until it is answered.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::Weak;

use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::runtime::Handle;
use tokio::runtime::RuntimeFlavor;
use tokio::sync::Notify;

thread_local! {
    /// What this thread has yet to ring.
    static OWED: RefCell<Weak<Peal>> = const { RefCell::new(Weak::new()) };
}

/// Bells that ring when it is dropped: so they do even where a runtime ends before its task has run.
#[derive(Default)]
struct Peal(Mutex<SmallVec<[Arc<Notify>; 4]>>);

impl Drop for Peal {
    fn drop(&mut self) {
        self.0.get_mut().iter().for_each(|bell| bell.notify_one());
    }
}

/// Rings a bell behind the tasks that are ready on this thread; at once where they stand in no one line.
pub fn ring_soon(bell: &Arc<Notify>) {
    let Some(peal) = OWED.with_borrow(Weak::upgrade).or_else(begin) else { return bell.notify_one() };
    let mut bells = peal.0.lock();
    if !bells.iter().any(|known| Arc::ptr_eq(known, bell)) {
        bells.push(Arc::clone(bell));
    }
}

fn begin() -> Option<Arc<Peal>> {
    let runtime =
        Handle::try_current().ok().filter(|own| own.runtime_flavor() == RuntimeFlavor::CurrentThread)?;
    let peal = Arc::<Peal>::default();
    OWED.set(Arc::downgrade(&peal));
    let held = Arc::clone(&peal);
    runtime.spawn(async move { drop(held) });
    Some(peal)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn has_rung(bell: &Notify) -> bool {
        bell.notified().now_or_never().is_some()
    }

    #[test]
    fn bells_ring_behind_what_is_ready_or_when_the_runtime_ends() {
        let bells = [Arc::<Notify>::default(), Arc::default()];
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            for _ in 0..2 {
                bells.iter().chain(&bells).for_each(ring_soon);
                assert!(!bells.iter().any(|bell| has_rung(bell)));
                tokio::spawn(async {}).await.unwrap();
                assert!(bells.iter().all(|bell| has_rung(bell)));
            }
            ring_soon(&bells[0]);
        });
        drop(runtime);
        assert!(has_rung(&bells[0]) && !has_rung(&bells[1]));
    }

    #[test]
    fn without_a_runtime_they_ring_at_once() {
        let bell = Arc::default();
        ring_soon(&bell);
        assert!(has_rung(&bell));
    }
}
