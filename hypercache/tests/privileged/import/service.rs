//! A service that changes from Redis to a node with the same arguments, and back.

use hypercache_test_support::{FREE_PORTS, MemoryCgroup, TestNode, program, temp_dir};

#[test]
fn no_data_limit_is_derived_from_the_container() {
    let (volume, cgroup) = (temp_dir(), MemoryCgroup::create());
    cgroup.set_limit(512 << 20);
    let mut command = cgroup.command(&program());
    let node = TestNode::spawn(command.current_dir(volume.path()).arg("redis-server").args(FREE_PORTS));
    assert_eq!(node.query("CONFIG GET maxmemory"), "maxmemory\n0");
}
