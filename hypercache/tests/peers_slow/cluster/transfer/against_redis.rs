//! Files of a real Redis go into a running cluster, and the cluster's export goes back.

use hypercache_test_support::{Cluster, REDIS_7, Redis, STABLE_LEADERS, temp_dir};

use crate::support::cluster::transfer::data::{assert_same, image};
use crate::support::cluster::transfer::{fails, succeeds, url};

const USED: [usize; 3] = [0, 2, 15];

#[test]
fn rdb_and_aof_files_go_into_a_cluster_and_back() {
    let work = temp_dir();
    let redis = Redis::start_in(REDIS_7, &work, &["--appendonly", "yes", "--appendfsync", "no"]);
    let mut client = redis.client();
    for database in USED {
        crate::support::cluster::transfer::data::fill_common(&mut client, database, database as u64);
    }
    // A cluster could not run these, because their keys belong to different nodes.
    crate::support::cluster::transfer::data::run(
        &mut client,
        &["SUNIONSTORE union key:15:2 key:15:9 key:15:16", "RENAME key:15:1 renamed"],
    );
    crate::support::cluster::transfer::data::pipeline(
        &mut client,
        &[vec!["FUNCTION", "LOAD", crate::support::cluster::transfer::data::LIBRARY], vec!["SAVE"]],
    );
    let expected = image(&mut client, &USED);

    let cluster = Cluster::builder().factor(2).yaml(STABLE_LEADERS).start();
    for file in ["dump.rdb", "appendonlydir --replace"] {
        succeeds(work.path(), &format!("import {file} {}", url(&cluster[0])));
        assert_same(&image(&mut cluster[1].client(), &USED), &expected);
    }
    fails(work.path(), &format!("import dump.rdb {}", url(&cluster[0])), "already has");
    let dump = std::fs::read(work.path().join("dump.rdb")).unwrap();
    std::fs::write(work.path().join("cut.rdb"), &dump[..dump.len() - 20]).unwrap();
    fails(work.path(), &format!("import cut.rdb --replace {}", url(&cluster[0])), "cut.rdb");

    let back = temp_dir();
    succeeds(back.path(), &format!("export dump.rdb --server redis-7.0 {}", url(&cluster[2])));
    let other = Redis::start_in(REDIS_7, &back, &[]);
    assert_same(&image(&mut other.client(), &USED), &expected);
    assert_eq!(other.client().text("FCALL answer 0"), "42");
}
