//! The definitions of search indexes on a standalone node: their commands, persistence, flushes and backups.

use hypercache_persistence_files::Manifest;
use hypercache_persistence_files::disk::RealDisk;
use hypercache_resp::frame::Frame;
use hypercache_test_support::{Cluster, TestNode, temp_dir, text, wait_until};

use crate::support::databases::expect;
use crate::support::search_definitions::{
    EXISTS, check_flushes, check_temporary, create, create_all, expect_pipelined, listed,
};

fn persistent() -> Cluster {
    Cluster::builder()
        .standalone()
        .persistence("aof+snapshot")
        .yaml("security: {enable_debug_command: local}")
        .start()
}

#[test]
fn indexes_are_created_listed_and_dropped() {
    let node = TestNode::start();
    let mut client = node.client();
    expect_pipelined(
        &mut client,
        &[
            (&create("a"), "OK"),
            (&create("a"), EXISTS),
            ("FT.CREATE a SCHEMA other NUMERIC", EXISTS),
            (&create("A"), "OK"),
            ("FT._LIST", "a A"),
            ("SELECT 1", "OK"),
            ("FT._LIST", ""),
            ("FT.DROPINDEX a", "Unknown Index name"),
            ("SELECT 0", "OK"),
            ("FT.DROPINDEX a KEEP", "ERR Unknown argument"),
            ("FT.DROPINDEX a", "OK"),
            ("FT.DROPINDEX a", "Unknown Index name"),
            ("MULTI", "OK"),
            (&create("b"), "ERR Command not allowed inside a transaction"),
            ("DISCARD", "OK"),
        ],
    );
    assert!(client.text("FT.CREATE b SCHEMA field COLOUR").starts_with("ERR "));
    client.run("HELLO 3");
    assert_eq!(client.run("FT._LIST"), Frame::Set(vec![Frame::Simple("A".into())]));
    wait_until("the changes are audited", || {
        let audit = node.lines("audit");
        let count = |action: &str| audit.iter().filter(|line| line["event.action"] == action).count();
        (count("search-index-created"), count("search-index-dropped")) == (2, 1)
    });
}

#[test]
fn the_size_and_number_of_definitions_are_limited() {
    let node = TestNode::configured("search: {max_indexes: 130}");
    let mut client = node.client();
    let too_large = "ERR the index definition exceeds the limit of 32 KiB";
    for prefix in [vec![b'p'; 40_000], vec![0xff; 20_000]] {
        let command: [&[u8]; 8] = [b"FT.CREATE", b"a", b"PREFIX", b"1", &prefix, b"SCHEMA", b"tag", b"TAG"];
        assert_eq!(text(&client.command(&command)), too_large);
    }
    (0..130).for_each(|number| expect(&mut client, &[(&create(&format!("i{number}")), "OK")]));
    expect(
        &mut client,
        &[(&create("a"), "ERR the store has reached its limit of indexes (search.max_indexes)")],
    );
    assert_eq!(text(&client.command(&["FT.DROPINDEX", "i0", ""])), "OK");
    expect(&mut client, &[(&create("a"), "OK")]);
}

#[test]
fn a_flush_drops_the_definitions_of_its_stores() {
    let node = TestNode::start();
    check_flushes(&node, true);
    create_all(&node, "0/a 1/b 2/c");
    assert_eq!(node.query("SELECT 1;FLUSHDB"), "OK");
    assert_eq!(listed(&node, "0 1 2"), "0/a 2/c");
    let aborted =
        [("WATCH k", "OK"), ("SET k 2", "OK"), ("MULTI", "OK"), ("FLUSHALL", "QUEUED"), ("EXEC", "(nil)")];
    expect_pipelined(&mut node.client(), &aborted);
    assert_eq!(listed(&node, "0 1 2"), "0/a 2/c");
    assert_eq!(node.query("FLUSHALL"), "OK");
    assert_eq!(listed(&node, "0 1 2"), "");
}

#[test]
fn definitions_stay_with_their_store_through_a_crash() {
    let mut cluster = persistent();
    let node = &cluster[0];
    for store in ["late PERSISTENCE disabled", "again PERSISTENCE aof_only"] {
        assert!(node.query(&format!("STORE CREATE {store}")).parse::<u8>().is_ok());
    }
    create_all(node, "0/flushed late/b again/gone 5/c 6/dropped");
    assert_eq!(node.query("SET k 1;FLUSHDB;SELECT 6;FT.DROPINDEX dropped"), "OK");
    create_all(node, "0/a");
    assert_eq!(node.query("SWAPDB 0 5;STORE ALTER late PERSISTENCE aof_only;STORE DROP again"), "OK");
    assert_eq!(node.query("STORE CREATE again PERSISTENCE aof_only"), "17");
    assert_eq!(node.query("DEBUG RELOAD;DEBUG LOADAOF"), "OK");
    let (stores, expected) = ("0 late again 5 6", "0/a late/b 5/c");
    assert_eq!(listed(node, stores), expected);
    cluster.kill(0);
    cluster.start(0);
    cluster[0].wait_until_ready();
    assert_eq!(listed(&cluster[0], stores), expected);
    cluster.stop(0);
    let output = cluster.cli(0, &["export", "dump.rdb", "--data-dir", "data"]).text();
    assert!(output.contains("search index b of store late is not exported"), "{output}");
}

#[test]
fn a_definition_that_does_not_parse_is_kept_until_it_is_dropped() {
    let mut cluster = persistent();
    create_all(&cluster[0], "0/a");
    cluster.stop(0);
    let (mut manifest, _) = Manifest::read(&RealDisk, &cluster.data_dir(0)).unwrap().unwrap();
    manifest.stores[0].indexes[0].args.extend([b"field".to_vec(), b"COLOUR".to_vec()]);
    manifest.write(&RealDisk, &cluster.data_dir(0)).unwrap();
    cluster.start(0);
    let node = &cluster[0];
    node.wait_until_ready();
    assert_eq!(listed(node, "0"), "0/a");
    assert!(node.query("FT.SEARCH a *").starts_with("ERR "));

    let file = cluster.directory(0).join("all.hcb").display().to_string();
    node.cli(&["backup", &file]).success();
    let error = node.cli(&["restore", &file, "--replace"]).failure();
    assert!(error.contains("cannot create search index a of store default"), "{error}");
    assert_eq!(node.query("FT.DROPINDEX a"), "OK");
    node.cli(&["restore", &file, "--allow-partial"]).success();
    assert_eq!(listed(node, "0"), "");
}

#[test]
fn a_restore_creates_the_indexes_of_its_stores() {
    let (work, source, target) = (temp_dir(), TestNode::start(), TestNode::start());
    let [file, rdb] = ["all.hcb", "dump.rdb"].map(|name| work.path().join(name).display().to_string());
    assert_eq!(source.query("SET k 1;STORE CREATE pages"), "16");
    create_all(&source, "0/a pages/b 7/c");
    source.cli(&["backup", &file]).success();
    let output = source.cli(&["export", &rdb]).text();
    assert!(output.contains("search index c of store db7 is not exported"), "{output}");

    target.cli(&["restore", &file, "--merge", "--store", "pages"]).success();
    assert_eq!(listed(&target, "0 pages"), "pages/b");
    assert_eq!(target.query("FT.CREATE a SCHEMA other TAG;FT.CREATE own SCHEMA other TAG"), "OK");
    let output = target.cli(&["restore", &file, "--merge"]).text();
    assert!(output.contains("the target keeps its search index a of store default"), "{output}");
    assert_eq!(listed(&target, "0 pages 7"), "0/a 0/own pages/b 7/c");
    let output = target.cli(&["restore", &file, "--replace"]).success();
    assert!(output.contains("search indexes: 3 new"), "{output}");
    assert_eq!(listed(&target, "0 pages 7"), "0/a pages/b 7/c");
}

#[test]
fn long_texts_and_doubles_are_compared_in_full() {
    crate::support::search::assert_exact(&mut TestNode::start().client());
}

#[test]
fn the_number_of_documents_includes_those_that_wait_to_be_indexed() {
    use crate::support::search::{CREATE, fill, info};

    let node = TestNode::start();
    let client = &mut node.client();
    fill(client, 0..3000);
    for other in ["HSET doc:invalid n text", "SETNX doc:string 1", "HSET other n 1"] {
        assert_eq!(client.text(other), "1");
    }
    // `FT.INFO` has almost no time to wait for the index, as on a busy machine.
    assert_eq!(client.query(&format!("CONFIG SET search-timeout 1;{CREATE}")), "OK");
    assert_eq!(info(client, "num_docs"), "3000");
    fill(client, 3000..6000);
    assert_eq!(client.query("DEL doc:1 doc:5999"), "2");
    assert_eq!(info(client, "num_docs"), "5998");
}

#[test]
fn a_temporary_index_is_dropped_when_it_is_unused() {
    check_temporary(&TestNode::start());
}
