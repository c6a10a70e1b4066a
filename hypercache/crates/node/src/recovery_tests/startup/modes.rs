//! Changes of a store's persistence while the node runs.

use super::*;

/// Takes the snapshots that are due, or that a stop would take.
fn settle(world: &World) {
    for _ in 0..3 {
        world.storage().take_due_snapshots(unix_millis() + 3_600_000).unwrap();
    }
}

#[test]
fn a_crash_after_two_changes_leaves_a_state_that_the_store_has_had() {
    let pairs = modes().into_iter().flat_map(|second| modes().map(|third| [second, third]));
    let cases =
        pairs.flat_map(|pair| (0..3).flat_map(move |store| [(store, pair, false), (store, pair, true)]));
    for (store, [second, third], settles) in cases {
        let mut world = World::start(&FaultyDisk::default(), NodePersistence::default()).unwrap();
        let select = format!("SELECT {store}");
        world.fill(&[&select, "SET k a"]);
        settle(&world);
        for (mode, letter) in [(second, 'b'), (third, 'c')] {
            let alter = format!("STORE ALTER {store} PERSISTENCE {} FSYNC always", mode.word());
            world.fill(&[&alter, &format!("APPEND k {letter}")]);
        }
        world.storage().log.sync().unwrap();
        if settles {
            settle(&world);
        }
        let mut again = World::start(&world.end(Tear::All), NodePersistence::default()).unwrap();
        again.fill(&[&select]);
        let value = again.run("GET k").lines().nth(1).unwrap_or_default().to_owned();
        let is_complete = settles && third != PersistenceMode::Disabled
            || [modes()[store], second, third].iter().all(|it| it.logs());
        let expected = if is_complete { &["abc"][..] } else { &["a", "ab", "abc"] };
        assert!(expected.contains(&&*value), "store {store}, {second:?}, {third:?}, {settles}: {value}");
    }
}

#[test]
fn the_files_of_a_store_without_persistence_do_not_pin_the_wal() {
    let mut world = World::start(&FaultyDisk::default(), NodePersistence::default()).unwrap();
    world.fill(&["SELECT 1", "SET k 1", "STORE ALTER 1 PERSISTENCE disabled"]);
    settle(&world);
    assert_eq!(world.manifest().stores.iter().find(|it| it.name == "orders").unwrap().needs_after(), None);
    let mut again = World::start(&world.end(Tear::All), NodePersistence::default()).unwrap();
    again.fill(&["SELECT 1"]);
    assert_eq!(again.run("GET k"), "$1\r\n1\r\n");
}
