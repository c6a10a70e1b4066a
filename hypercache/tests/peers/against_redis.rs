//! Sends the same commands to a node and to a real server, and compares the replies.
//!
//! The tests in this module use Redis 7.0. `against_redis_8` and `against_valkey` run the same comparisons with the
//! other peers. Redis 8.8 is the reference, and `differences` lists where a peer replies differently.

pub mod command_table;
mod dump;
mod events;
mod files;
mod scripts;

use hypercache_command::spec::Group;
use hypercache_command::table::table;
use hypercache_resp::frame::Frame;
use hypercache_test_support::{REDIS_7, TestNode};

use crate::support::against_redis::{
    CONVERSATION, Pair, SCRIPTS, compare_conversations, compare_families, standalone, start_peer, words,
};

#[test]
fn replies_match() {
    compare_families(REDIS_7, &standalone(), &[]);
}

/// The sparse encoding has the same bytes, and becomes dense at the same element.
#[test]
fn hyperloglogs_of_many_elements_have_the_same_bytes() {
    let redis = start_peer(REDIS_7);
    let node = TestNode::start();
    let mut pair = Pair::connect(&redis, &node, "HELLO 2");
    for batch in 0..400 {
        let elements = (0..10).map(|number| format!("element:{}", batch * 10 + number));
        let add: Vec<Vec<u8>> = ["PFADD".to_owned(), "h".to_owned()]
            .into_iter()
            .chain(elements)
            .map(String::into_bytes)
            .collect();
        for command in [add, words("GET h"), words("PFCOUNT h"), words("PFCOUNT h none")] {
            let [expected, got] = pair.send(&command);
            assert_eq!(expected, got, "{batch} {}", String::from_utf8_lossy(&command[0]));
        }
    }
    let [length, _] = pair.send(&words("STRLEN h"));
    assert_eq!(length, Frame::Integer(12_304), "the encoding is dense");
}

#[test]
fn every_family_has_a_script() {
    for command in table().all() {
        let group = command.spec.group;
        if group == Group::Scripting {
            // The line format cannot hold Lua programs, so `scripts` compares these.
            continue;
        }
        if command.name.contains('.') {
            // In Redis these commands come with modules, which the peers do not have.
            continue;
        }
        assert!(SCRIPTS.iter().any(|(known, _)| *known == group), "{} has none", group.name());
    }
}

#[test]
fn replies_to_random_commands_match() {
    compare_conversations(REDIS_7, &standalone(), CONVERSATION);
}
