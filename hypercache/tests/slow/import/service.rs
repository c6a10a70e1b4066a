//! A service that changes from Redis to a node with the same arguments, and back.

mod room;

use hypercache_test_support::TestNode;
use rand::{RngExt as _, SeedableRng as _};

use crate::support::import::service::{Service, rdb};

#[test]
fn data_that_does_not_fit_is_refused_with_a_limit_that_suffices() {
    const KEYS: u16 = 900;
    let mut random = rand::rngs::SmallRng::seed_from_u64(1);
    let mut items = Vec::new();
    for key in 0..KEYS {
        let mut value = vec![0_u8; 100_000];
        random.fill(&mut value[..]);
        items.extend([&b"\0\x02"[..], &key.to_be_bytes(), b"\x80\0\x01\x86\xa0", &value].concat());
    }
    let service = Service::new("--maxmemory-policy|allkeys-lru|--memory-limit|100MB");
    service.write("dump.rdb", &rdb("REDIS0009", &items, '1'), -10);
    let errors = service.refusal();
    let (_, needed) = errors.split_once("it needs a limit of about ").expect(&errors);
    let needed = needed.split('.').next().unwrap();
    let service = Service { arguments: vec!["--maxmemory-policy", "allkeys-lru"], ..service };
    let node = TestNode::spawn(service.command().args(["--memory-limit", needed]));
    assert_eq!(node.query("SET new 1; DBSIZE"), (KEYS + 2).to_string());
}
