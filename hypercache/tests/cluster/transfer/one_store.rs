//! A backup, an export or a restore of one store neither reads nor changes another.

use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_test_support::{Cluster, STABLE_LEADERS, StopOnDrop, TestNode, temp_dir};

use crate::support::cluster::transfer::data::{DATABASES, assert_same, fill, image, run};
use crate::support::cluster::transfer::{fails, setting, succeeds, url};
use crate::support::released::releases_with;

/// Gives the user `team` these rules, and returns the options with which it connects.
fn team(place: &Path, node: &TestNode, rules: &str) -> String {
    std::fs::write(place.join("password"), "secret").unwrap();
    assert_eq!(node.query(&format!("ACL SETUSER team reset on >secret {rules}")), "OK");
    format!("{} --user team --password-file password", url(node))
}

#[test]
fn a_team_restores_its_store_and_no_other() {
    let builder = || Cluster::builder().yaml(STABLE_LEADERS);
    for options in [builder().standalone().size(1), builder().factor(2), builder().factor(3).sharded(false)] {
        let (cluster, work) = (options.start(), temp_dir());
        let (place, node, mut client) = (work.path(), &cluster[0], cluster[0].client());
        fill(&mut client);
        run(&mut client, &["SELECT pages", "FT.CREATE docs SCHEMA a TAG", "CONFIG SET slowlog-max-len 7"]);
        let expected = image(&mut client, &DATABASES);
        succeeds(place, &format!("backup all.hcb {}", url(node)));
        run(&mut client, &["STORE ALTER pages MAXMEMORY 9mb", "CONFIG SET slowlog-max-len 8"]);
        for (store, node) in ["pages", "sessions", "9", "default"].into_iter().zip(cluster.running().cycle())
        {
            let team = team(place, node, &format!("db={store} ~* +@all -@dangerous +restore +flushdb"));
            succeeds(place, &format!("backup {store}.hcb --store {store} {team}"));
            fails(place, &format!("restore {store}.hcb {team}"), "already has");
            for source in [format!("{store}.hcb"), format!("all.hcb --store {store}")] {
                run(&mut client, &[&format!("SELECT {store}"), "FLUSHDB", "SET later 1"]);
                succeeds(place, &format!("restore {source} --replace {team}"));
                assert_same(&image(&mut client, &DATABASES), &expected);
            }
            succeeds(place, &format!("restore {store}.hcb --merge {team}"));
        }
        let archive = String::from_utf8_lossy(&std::fs::read(place.join("pages.hcb")).unwrap()).into_owned();
        let inventory = node.get("/api/admin/inventory?only=pages").text();
        assert!(
            ["sessions", "db9", "slowlog"].iter().all(|it| !archive.contains(it) && !inventory.contains(it))
        );

        // An operator also restores the store's settings, and a store that was dropped.
        run(&mut client, &["STORE ALTER default EVICTION lru", "STORE ALTER pages EVICTION none"]);
        run(&mut client, &["STORE ALTER 1 EVICTION random", "STORE DROP sessions"]);
        for source in ["pages.hcb", "sessions.hcb", "all.hcb --store 0"] {
            succeeds(place, &format!("restore {source} --replace {}", url(node)));
        }
        assert_same(&image(&mut client, &DATABASES), &expected);
        assert_eq!(["0", "1", "pages"].map(|it| setting(node, it, "eviction")), ["none", "random", "lfu"]);
        assert_eq!(setting(node, "pages", "max-memory"), (9 << 20).to_string());
        let kept = ["CONFIG GET slowlog-max-len", "FCALL answer 1 a", "SELECT pages", "FT._LIST"];
        assert_eq!(kept.map(|line| client.query(line)), ["slowlog-max-len\n8", "42", "OK", "docs"]);
    }
}

#[test]
fn fewer_rights_and_bad_input_change_nothing() {
    let (work, node) = (
        temp_dir(),
        TestNode::configured(
            "stores: [{name: default}, {name: own}, {name: hidden}]\nsearch: {max_indexes: 1}",
        ),
    );
    let (place, mut client) = (work.path(), node.client());
    run(&mut client, &["SELECT own", "SETRANGE large 999999 x"]);
    succeeds(place, &format!("backup own.hcb --store own {}", url(&node)));
    run(&mut client, &["FLUSHDB", "SET later 1", "STORE ALTER own MAXMEMORY 300kb VALUECOMPRESSION no"]);
    for rules in ["db=own ~a* +@all", "db=own %R~* +@all", "db=own ~* +@read", "db=hidden ~* +@all"] {
        for line in ["backup new.hcb", "export new.rdb", "restore own.hcb --replace"] {
            fails(place, &format!("{line} --store own {}", team(place, &node, rules)), "HTTP 403");
        }
    }
    let (team, archive) =
        (team(place, &node, "db=own ~* +@all"), std::fs::read(place.join("own.hcb")).unwrap());
    std::fs::write(place.join("cut.hcb"), &archive[..archive.len() - 1]).unwrap();
    for (line, reason) in [
        ("backup new.hcb", "without --store"),
        ("restore own.hcb --replace", "does not fit"),
        ("restore cut.hcb --replace", "truncated"),
        ("restore own.hcb --replace --store default", "has no store default"),
    ] {
        fails(place, &format!("{line} {team}"), reason);
    }
    let raise =
        r#""altered_stores": [{"id": 1, "index": 1, "name": "own", "settings": {"max_memory": "1GB"}}]"#;
    let too_many =
        r#""indexes": {"1": [{"id": 1, "args": "a SCHEMA f TAG"}, {"id": 2, "args": "b SCHEMA f TAG"}]}"#;
    for (change, status) in [(raise, 403), (r#""indexes": {"2": []}"#, 400), (too_many, 400)] {
        let request = node.request("POST", "/api/admin/restore?only=own").basic_auth("team", "secret");
        assert_eq!(
            request.json(&format!(r#"{{"replace": true, "stores": [], {change}}}"#)).send().status,
            status
        );
    }
    assert_eq!(client.query("KEYS *"), "later");
}

#[test]
fn a_full_store_is_restored_while_another_fills_the_node() {
    let yaml = "cache: {max_memory: 6MB, eviction_policy: lru, value_compression: no}\n\
                stores: [{name: default}, {name: jobs, max_memory: 2MB, eviction: none}]";
    let (work, node, stop) = (temp_dir(), TestNode::configured(yaml), AtomicBool::new(false));
    let (place, mut jobs, mut other) = (work.path(), node.client(), node.client());
    run(&mut jobs, &["SELECT jobs"]);
    run(&mut jobs, &Vec::from_iter((0..1700).map(|at| format!("SETRANGE {at} 999 x"))));
    // The last write takes the store beyond its budget.
    run(&mut jobs, &["SETRANGE large 499999 x"]);
    let mut write = |at| assert_eq!(other.text(&format!("SETRANGE {at} 9999 x")), "10000");
    (0..700).for_each(&mut write);
    let team = team(place, &node, "db=jobs ~* +@all -@admin");
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&stop);
        scope.spawn(|| (700..).take_while(|_| !stop.load(Relaxed)).for_each(write));
        succeeds(place, &format!("backup jobs.hcb --store jobs {team}"));
        succeeds(place, &format!("restore jobs.hcb --replace {team}"));
    });
    assert_eq!(jobs.text("DBSIZE"), "1701");
}

#[test]
fn one_store_of_a_released_archive_is_restored_and_exported_as_database_0() {
    for release in releases_with("standalone.hcb") {
        let mut cluster = Cluster::builder().standalone().size(1).persistence("aof_only").start();
        let (place, archive) = (cluster.directory(0).to_owned(), release.join("standalone.hcb"));
        run(&mut cluster[0].client(), &["SET mine 1", "STORE CREATE fast INDEX 40"]);
        succeeds(&place, &format!("restore {} --store fast {}", archive.display(), url(&cluster[0])));
        succeeds(&place, &format!("export 0.rdb --allow-partial --store 40 {}", url(&cluster[0])));
        succeeds(
            &place,
            &format!("export 1.rdb --allow-partial --store fast --archive {}", archive.display()),
        );
        cluster.stop(0);
        succeeds(&place, "export 2.rdb --allow-partial --store fast --data-dir data");
        let target = TestNode::start();
        for file in 0..3 {
            let output = succeeds(&place, &format!("import {file}.rdb --replace {}", url(&target)));
            let expected = format!("loaded {} keys in 1 stores and 0 function", target.query("DBSIZE"));
            assert!(output.contains(&expected) && target.query("EXISTS mine") == "0", "{output}");
        }
    }
}
