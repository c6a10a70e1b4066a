//! Scripts and functions, over real connections.

mod lua_bugs;

use hypercache_test_support::TestNode;

use crate::support::scripts::eval;

#[test]
fn script_memory_is_limited() {
    let node = TestNode::start();
    let mut client = node.client();
    let hungry = "local t = {} for i = 1, 1e9 do t[i] = ('x'):rep(1e6) .. i end";
    let refused = eval(&mut client, hungry, &[], &[]);
    assert!(
        refused.starts_with("ERR Error running script ") && refused.ends_with(", not enough memory"),
        "{refused}"
    );
    assert_eq!(eval(&mut client, "return 'well'", &[], &[]), "well");
    let info = client.text("INFO memory");
    assert!(info.contains("number_of_cached_scripts:2"), "{info}");
}
