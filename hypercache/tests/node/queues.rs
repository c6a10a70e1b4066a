//! `QUEUES`, and the findings about queues, streams and locks.

use hypercache_test_support::{TestNode, wait_until};

use crate::support::costs::words;
use crate::support::queues::{check_queues, queues, run};

#[test]
fn queues_are_discovered_and_other_collections_are_not() {
    let node = TestNode::start();
    check_queues(&[&node]);
    let mut client = node.client();
    for (command, error) in
        [("QUEUES COUNT 0", "ERR COUNT"), ("QUEUES STORE no", "NOSTORE"), ("QUEUES X", "ERR")]
    {
        assert!(client.text(command).starts_with(error), "{command}");
    }
    run(&mut client, "ACL SETUSER app on >secret +queues ~emails; AUTH app secret");
    let reply = words(&client.run("QUEUES"));
    assert!(reply.contains("emails") && !reply.contains("orders") && !reply.contains("wait"), "{reply}");
    run(&mut node.client(), "FLUSHALL");
    wait_until("the queues are empty", || queues(&node).iter().all(|queue| queue["depth"] == 0));
}
