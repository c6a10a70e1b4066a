use hypercache_config::PlacementGroup;

use super::*;
use crate::streams::Partition;

/// The size of the test process, which a flush measures, is negligible in this unit.
const GB: u64 = 1 << 30;

fn partition(number: u16) -> Scope {
    Scope::Partition(Partition { group: PlacementGroup::sharded(3), number })
}

fn group(factor: u8) -> Scope {
    Scope::Groups(vec![PlacementGroup::sharded(factor)])
}

/// A queue with a simulated clock.
struct World {
    queue: Queue,
    now: Instant,
}

impl World {
    fn new() -> Self {
        Self { queue: Queue::default(), now: Instant::now() }
    }

    fn enter(&mut self, work: Work, scope: Scope) -> (u64, Arc<Control>) {
        self.queue.enter(work, scope, self.now).unwrap()
    }

    fn start(&mut self, work: Work, scope: Scope) -> (u64, Arc<Control>) {
        let job = self.enter(work, scope);
        assert!(self.starts_after(0, job.0), "{work:?} must not wait");
        job
    }

    fn starts_after(&mut self, seconds: u64, id: u64) -> bool {
        self.now += Duration::from_secs(seconds);
        self.queue.try_start(id, self.now)
    }
}

#[test]
fn work_on_different_keys_runs_concurrently_except_snapshots() {
    let mut world = World::new();
    world.start(Work::FullSync, partition(0));
    world.start(Work::FullSync, partition(1));
    world.start(Work::Replace, partition(2));
    world.start(Work::Snapshot, group(1));
    for (work, scope) in [(Work::Snapshot, group(2)), (Work::FullSync, partition(0))] {
        let (id, _) = world.enter(work, scope);
        assert!(!world.starts_after(3600, id));
    }
}

#[test]
fn full_syncs_hurry_and_cancel_snapshots_but_do_not_starve_them() {
    let mut world = World::new();
    for grace in [2, 8, 32, 128] {
        let (snapshot, control) = world.start(Work::Snapshot, group(3));
        assert_eq!(control.is_hurried(), grace > 2, "a repeated snapshot is not paced");
        let (sync, _) = world.enter(Work::FullSync, partition(0));
        assert!(!world.starts_after(grace - 1, sync));
        assert_eq!((control.is_hurried(), control.cancellation()), (true, None));
        assert!(world.starts_after(1, sync), "it does not wait for the snapshot's thread");
        assert_eq!(control.cancellation(), Some("full_sync"));
        world.queue.leave(snapshot);
        world.queue.leave(sync);
    }
    let (snapshot, _) = world.start(Work::Snapshot, group(3));
    world.queue.leave(snapshot);
    assert!(!world.start(Work::Snapshot, group(3)).1.is_hurried());
}

#[test]
fn an_old_snapshot_goes_before_full_syncs_but_never_before_a_replica() {
    let mut world = World::new();
    world.start(Work::FullSync, partition(0));
    let (snapshot, _) = world.enter(Work::Snapshot, group(3));
    world.start(Work::FullSync, partition(1));
    assert!(!world.starts_after(30, snapshot));
    let (late, _) = world.enter(Work::FullSync, partition(2));
    assert!(!world.starts_after(0, late));
    world.start(Work::Replace, partition(3));
}

#[test]
fn a_slow_backup_is_cancelled_for_other_work() {
    for (work, grace) in [(Work::FullSync, 10), (Work::UrgentSnapshot, 10), (Work::Snapshot, 300)] {
        let mut world = World::new();
        let (_, control) = world.start(Work::Backup, partition(0));
        let (id, _) = world.enter(work, partition(0));
        assert!(!world.starts_after(grace - 1, id) && control.is_hurried());
        assert!(world.starts_after(1, id));
        assert_eq!(control.cancellation(), Some(work.word()));
    }
}

#[test]
fn a_failed_attempt_keeps_its_place_for_a_while() {
    let captures = Captures::default();
    let snapshot = captures.try_claim(Work::Snapshot, group(3)).unwrap();
    assert!(captures.try_claim(Work::Replace, partition(0)).is_none());
    assert_eq!(snapshot.cancellation(), Some("replica_sync"));
    drop(snapshot);
    assert!(captures.try_claim(Work::Snapshot, group(3)).is_none());
    let _replace = captures.try_claim(Work::Replace, partition(0)).unwrap();
    let expected = Status { running: vec![Work::Replace], waiting: vec![Work::Snapshot], cancelled: 1 };
    assert_eq!(captures.status(), expected);
    assert_eq!(captures.0.queue.lock().status(Instant::now() + Duration::from_secs(3)).waiting, []);
}

#[test]
fn a_capture_is_cancelled_only_for_memory_that_the_process_lacks() {
    let captures = Captures::default();
    let flushed = |resident, bytes| {
        captures.relieve(resident * GB, 1000 * GB);
        let claim = captures.try_claim(Work::Snapshot, Scope::Node).unwrap();
        claim.control.add_flushed(bytes * GB);
        claim
    };
    let claim = flushed(300, 250);
    assert_eq!((claim.control.is_hurried(), captures.retained_bytes()), (true, 250 * GB));
    captures.relieve(790 * GB, 1000 * GB);
    assert_eq!(claim.cancellation(), None);
    captures.relieve(810 * GB, 1000 * GB);
    assert_eq!(claim.cancellation(), Some("memory"));
    drop(claim);
    for _ in 0..2 {
        assert_eq!(flushed(700, 200).cancellation(), Some("flush"));
    }
    assert_eq!(flushed(700, 200).cancellation(), None, "the fourth attempt may use more memory");
    assert_eq!(flushed(900, 30).cancellation(), None, "a small capture always runs");
}

#[test]
fn a_shutdown_ends_all_work_but_snapshots() {
    let captures = Captures::default();
    let sync = captures.try_claim(Work::FullSync, partition(0)).unwrap();
    let close = || {
        captures.close();
        true
    };
    assert!(captures.claim(Work::RedisSync, partition(0), close).is_none());
    assert_eq!(sync.cancellation(), Some("shutdown"));
    assert!(captures.try_claim(Work::Backup, partition(1)).is_none());
    assert!(captures.claim(Work::UrgentSnapshot, Scope::Node, || false).is_some());
}
