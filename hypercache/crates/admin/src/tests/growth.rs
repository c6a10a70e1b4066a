//! Counts what commands allocate on a small node, and on one with ten times its clients, users and rules.

use hypercache_system::allocator::{Jemalloc, thread_allocated_bytes};

use crate::fixture::Fixture;
use crate::shared_state::own_users;

#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

const COMMANDS: [&str; 7] = [
    "INFO clients",
    "CONFIG GET maxmemory*",
    "CLIENT KILL ADDR 127.0.0.1:9",
    "ACL SETUSER new on",
    "ACL SETUSER user1 -@read",
    "ACL DELUSER user2",
    "ACL DRYRUN wide GET 50:key",
];

fn allocated(size: u16) -> [u64; COMMANDS.len()] {
    let mut fixture = Fixture::new();
    let _clients = Vec::from_iter((0..size).map(|port| fixture.connect(1000 + port)));
    for number in 0..size {
        fixture.raw(&format!("ACL SETUSER user{number} on >secret +@read ~*"));
    }
    fixture
        .raw(&format!("ACL SETUSER wide +get{}", String::from_iter((0..size).map(|it| format!(" ~{it}:*")))));
    own_users::open(&fixture.node, true).unwrap();
    let costs = COMMANDS.map(|command| {
        // The first calls fill caches and write the file of users.
        fixture.raw(&command.replace("user", "user1").replace("new", "old"));
        let before = thread_allocated_bytes().unwrap();
        assert!(!fixture.raw(command).starts_with('-'), "{command}");
        thread_allocated_bytes().unwrap() - before
    });
    // The file has every edit, and a crash during the next one loses no other.
    let path = fixture.node.config.node.data_dir.join("users.json");
    std::fs::write(&path, [std::fs::read(&path).unwrap(), b"{\"remove\":[\"us\0\0".to_vec()].concat())
        .unwrap();
    let users = crate::shared_state::users::definitions_of(&fixture.node.authenticator.users.everyone());
    assert_eq!(own_users::read(&fixture.node), Ok(Some(users)));
    costs
}

#[test]
fn commands_allocate_no_more_on_a_larger_node() {
    for ((command, small), large) in COMMANDS.into_iter().zip(allocated(100)).zip(allocated(1000)) {
        assert!(large < small + 4096, "{command}: {small} bytes, then {large}");
    }
}
