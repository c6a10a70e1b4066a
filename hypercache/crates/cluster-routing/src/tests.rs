//! Checks that every command in the table has a deliberately chosen route.

use std::collections::BTreeSet;

use hypercache_command::spec::{Flags, Keys, Merge, ReadKind, Route, Run};
use hypercache_command::table::table;

/// Commands that can run on several nodes.
const SEVERAL: &[(&str, Route)] = &[
    ("DBSIZE", Route::Holders(Merge::Sum)),
    ("DEL", Route::EachKey(Merge::Sum)),
    ("EXISTS", Route::EachKey(Merge::Sum)),
    ("FILTER|MEXISTS", Route::EachKey(Merge::ByKey)),
    ("FLUSHALL", Route::Holders(Merge::Alike)),
    ("FLUSHDB", Route::Holders(Merge::Alike)),
    ("FT.AGGREGATE", Route::Holders(Merge::Combined)),
    ("FT.CURSOR", Route::Holders(Merge::Combined)),
    ("FT.INFO", Route::Holders(Merge::Combined)),
    ("FT.SEARCH", Route::Holders(Merge::Combined)),
    ("FUNCTION|DELETE", Route::Members(Merge::Alike)),
    ("FUNCTION|FLUSH", Route::Members(Merge::Alike)),
    ("FUNCTION|KILL", Route::Members(Merge::Success)),
    ("FUNCTION|LOAD", Route::Members(Merge::Alike)),
    ("FUNCTION|RESTORE", Route::Members(Merge::Alike)),
    ("JSON.MGET", Route::EachKey(Merge::ByKey)),
    ("KEYS", Route::Holders(Merge::Concat)),
    ("MGET", Route::EachKey(Merge::ByKey)),
    ("MSET", Route::EachKey(Merge::Alike)),
    ("MSETEX", Route::EachKey(Merge::Alike)),
    ("PUBLISH", Route::Members(Merge::Sum)),
    ("PUBSUB|CHANNELS", Route::Members(Merge::Distinct)),
    ("PUBSUB|NUMPAT", Route::Members(Merge::Sum)),
    ("PUBSUB|NUMSUB", Route::Members(Merge::Tally)),
    ("PUBSUB|SHARDCHANNELS", Route::Members(Merge::Distinct)),
    ("PUBSUB|SHARDNUMSUB", Route::Members(Merge::Tally)),
    ("RANDOMKEY", Route::Holders(Merge::Any)),
    ("SCAN", Route::Scan),
    ("SCRIPT|EXISTS", Route::Members(Merge::Least)),
    ("SCRIPT|FLUSH", Route::Members(Merge::Alike)),
    ("SCRIPT|KILL", Route::Members(Merge::Success)),
    ("SCRIPT|LOAD", Route::Members(Merge::Alike)),
    ("SPUBLISH", Route::Members(Merge::Sum)),
    ("SWAPDB", Route::Members(Merge::Alike)),
    ("TOUCH", Route::EachKey(Merge::Sum)),
    ("UNLINK", Route::EachKey(Merge::Sum)),
    ("WAIT", Route::Holders(Merge::Least)),
    ("WAITAOF", Route::Holders(Merge::Least)),
];

/// Keyless data and script commands that run on the node that receives them.
const ABOUT_THIS_NODE: &[&str] = &[
    "DEBUG|DIGEST",
    "DEBUG|RELOAD",
    "FILTER|INFO",
    "FUNCTION|DUMP",
    "FUNCTION|LIST",
    "FUNCTION|STATS",
    "HOTKEYS|TOP",
    "JSON.DEBUG|HELP",
    "MRC",
    "OBJECT|HELP",
    "PFSELFTEST",
    "SCRIPT|DEBUG",
    "SCRIPT|SHOW",
    "XGROUP|HELP",
    "XINFO|HELP",
];

#[test]
fn each_command_has_an_explicit_route() {
    let (mut several, mut here) = (BTreeSet::new(), BTreeSet::new());
    for command in table().all().iter().skip(1) {
        let (spec, name) = (command.spec, command.name.as_str());
        let works_on_data = matches!(spec.run, Run::Data(_) | Run::Script(_));
        match spec.answered_by() {
            Route::Keys => assert!(spec.keys != Keys::None, "{name}"),
            Route::Here if works_on_data => {
                here.insert(name);
            }
            Route::Here => {}
            route => {
                assert_eq!(SEVERAL.iter().find(|(known, _)| *known == name), Some(&(name, route)));
                several.insert(name);
            }
        }
        if let Route::EachKey(_) = spec.answered_by() {
            assert!(
                matches!(spec.keys, Keys::Range { last: ..0, .. } | Keys::NumkeysPairs { .. }),
                "{name} cannot be split"
            );
        }
        // A blocking command goes to one node, so that it can be cancelled when the client disconnects.
        assert!(!spec.flags.has(Flags::BLOCKING) || spec.answered_by() == Route::Keys, "{name}");
    }
    assert_eq!(several, SEVERAL.iter().map(|(name, _)| *name).collect());
    assert_eq!(here, ABOUT_THIS_NODE.iter().copied().collect());
}

#[test]
fn replicas_serve_only_reads_of_named_keys_that_do_not_block() {
    for command in table().all() {
        let (spec, blocks) = (command.spec, command.spec.flags.has(Flags::BLOCKING));
        assert_eq!(spec.timeout.is_some(), blocks, "{command:?}");
        if spec.read_kind != ReadKind::LeaderOnly {
            assert!(command.read_kind == spec.read_kind && !blocks, "{command:?}");
        }
    }
    let kinds = ["GET", "TTL", "OBJECT|FREQ", "HSCAN", "SET"]
        .map(|name| table().find(name.as_bytes()).unwrap().read_kind);
    assert_eq!(
        kinds,
        [ReadKind::Access, ReadKind::Inspection, ReadKind::Statistics, ReadKind::LeaderOnly, ReadKind::Other]
    );
}
