//! A source with search indexes. No server here has Redis Search, so its files and streams are built by hand.

use hypercache_test_support::TestNode;

use crate::support::import::run_all;
use crate::support::redis_replication::migrate_tool::migrate;
use crate::support::redis_replication::search_indexes::named;

/// The source is another node, because it has `FT._LIST`.
#[test]
fn migrate_gives_no_all_clear_while_the_target_lacks_an_index() {
    let source = TestNode::start();
    let lines = ["HSET doc:1 t a", "FT.CREATE one SCHEMA t TEXT", "FT.CREATE two SCHEMA t TEXT"];
    run_all(&mut source.client(), &lines);
    for method in ["psync", "scan"] {
        let target = TestNode::start();
        run_all(&mut target.client(), &[lines[1]]);
        let (code, output) = migrate(source.resp, target.resp, &["--method", method]);
        assert_eq!((code, named(&output).0), (1, vec!["two"]), "{output}");
        run_all(&mut target.client(), &[lines[2]]);
        assert_eq!(migrate(source.resp, target.resp, &["--method", method]).0, 0);
        assert!(target.query("FT.SEARCH two *").contains("doc:1"));
    }
    run_all(&mut source.client(), &["ACL SETUSER default -ft._list"]);
    let (code, output) = migrate(source.resp, TestNode::start().resp, &[]);
    assert!(code == 0 && output.contains("Not checked: search indexes"), "{output}");
}
