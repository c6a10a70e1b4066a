//! A replica gets what it can load. Otherwise it is refused with one error, and its retries cost no full sync.

use hypercache_test_support::{Client, TestNode};

use super::{catch_up, replica_of};

pub fn follow(replica: &mut Client, node: &TestNode) -> Client {
    let mut primary = node.client();
    replica_of(replica, node.resp);
    catch_up(replica, &mut primary);
    primary
}
