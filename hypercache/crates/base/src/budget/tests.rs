use std::sync::Arc;

use proptest::prelude::*;

use super::*;

const MB: usize = 1_000_000;

#[derive(Default)]
struct Memory {
    used: AtomicUsize,
    unused: AtomicUsize,
    evictable: AtomicUsize,
    refusals: AtomicUsize,
}

impl Process for Arc<Memory> {
    fn resident_bytes(&self) -> usize {
        self.used.load(SeqCst) + self.unused.load(SeqCst)
    }

    fn reclaim(&self, _: usize) {
        self.unused.store(0, SeqCst);
    }

    fn make_room(&self, _: usize, _: bool) {
        self.used.fetch_sub(self.evictable.swap(0, SeqCst), SeqCst);
    }

    fn refused(&self, _: Purpose, _: usize) {
        self.refusals.fetch_add(1, SeqCst);
    }
}

fn limited() -> (Budget, Arc<Memory>) {
    let (budget, memory) = (Budget::new(), Arc::<Memory>::default());
    budget.limit(100 * MB, Arc::clone(&memory));
    (budget, memory)
}

#[test]
fn keys_are_evicted_only_for_a_request_or_data_of_a_moderate_size() {
    let (budget, memory) = limited();
    memory.used.store(90 * MB, SeqCst);
    memory.evictable.store(60 * MB, SeqCst);
    assert!(budget.check(Purpose::Reply, 10 * MB).is_err());
    assert!(budget.charge(Purpose::Reply, 10 * MB).is_err());
    assert!(budget.check(Purpose::Request, 26 * MB).is_err());
    assert!(budget.charge(Purpose::Write, 26 * MB).is_err());
    assert_eq!(memory.used.load(SeqCst), 90 * MB);
    assert!(budget.check(Purpose::Request, 25 * MB).is_ok());
    memory.used.store(90 * MB, SeqCst);
    memory.evictable.store(60 * MB, SeqCst);
    assert!(budget.charge(Purpose::Write, 25 * MB).is_ok());
}

#[test]
fn a_full_process_refuses_only_large_or_accumulated_amounts() {
    let (budget, memory) = limited();
    memory.used.store(95 * MB, SeqCst);
    assert!(budget.reserve(Purpose::Write, BYTES_MIN - 1).is_ok());
    assert!(budget.reserve(Purpose::Reply, 2 * MB).is_ok());
    assert!(budget.reserve(Purpose::Reply, usize::MAX).is_err());
    assert_eq!((0..10).filter(|_| budget.charge(Purpose::Write, BYTES_MIN / 4).is_ok()).count(), 3);
    assert_eq!(memory.refusals.load(SeqCst), 8);
}

#[test]
fn threads_never_exceed_the_limit_together() {
    let (budget, memory) = limited();
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                while let Ok(_reserved) = budget.reserve(Purpose::Write, MB) {
                    std::thread::yield_now();
                    memory.used.fetch_add(MB, SeqCst);
                }
            });
        }
    });
    assert!((80 * MB..=95 * MB).contains(&memory.used.load(SeqCst)));
}

proptest! {
    #[test]
    fn grants_exactly_what_fits(steps in prop::collection::vec((1..60_usize, 0..50_usize, any::<bool>()), 1..40)) {
        let (budget, memory) = limited();
        let mut open = Vec::new();
        for (wanted, used, releases) in steps {
            memory.used.store(used * MB, SeqCst);
            memory.unused.store(30 * MB, SeqCst);
            let held: usize = open.iter().map(|(size, _)| size).sum();
            let granted = budget.reserve(Purpose::Write, wanted * MB);
            prop_assert_eq!(granted.is_ok(), used + held + wanted <= 95);
            open.extend(granted.map(|reservation| (wanted, reservation)));
            if releases {
                open.pop();
            }
        }
        drop(open);
        prop_assert_eq!(budget.reserved_bytes(), 0);
    }
}
