//! Going back estimates the memory that Redis needs.

use std::sync::Arc;

use hypercache_test_support::{Client, Outcome, text, wait_until};

use super::Service;

/// Runs `body` for `i` from 1 to `count`. `r` runs a command, and `x` makes a text of some length.
pub fn repeat(client: &mut Client, count: u32, body: &str) {
    for first in (1..=count).step_by(1000) {
        let script = format!(
            "local r, x = redis.call, function(n) return string.rep('text ', n / 5) end \
             for i = {first}, {} do {body} end return 1",
            count.min(first + 999)
        );
        assert_eq!(text(&client.command(&["EVAL", &script, "0"])), "1");
    }
}

/// The `maxmemory` and the memory limit that a message names, in bytes.
pub fn needs(outcome: &Outcome) -> [u64; 2] {
    let message = outcome.text();
    ["Redis needs about ", " and a memory limit of "].map(|before| {
        let (_, rest) = message.split_once(before).expect(&message);
        rest.split_once("MB").unwrap().0.parse::<u64>().unwrap() << 20
    })
}

/// A stopped node with 12 MB of text. The keys `new:*` were read last. The keys `permanent:*` are the oldest, and have no
/// TTL.
pub fn filled() -> Service {
    let service = Service::new("");
    let mut node = service.start();
    let mut client = node.client();
    repeat(&mut client, 200, "r('SET', 'permanent:' .. i, x(10000))");
    wait_until("the keys are idle", || client.text("OBJECT IDLETIME permanent:200") != "0");
    repeat(&mut client, 100, "r('SET', 'new:' .. i, x(10000), 'EX', 86400)");
    repeat(&mut client, 900, "r('SET', 'old:' .. i, x(10000), 'EX', 86400)");
    wait_until("the keys are idle", || client.text("OBJECT IDLETIME old:900") != "0");
    repeat(&mut client, 100, "r('GET', 'new:' .. i)");
    assert_eq!(client.text("SAVE"), "OK");
    node.stop();
    service
}

pub fn with_arguments(service: &Service, arguments: &'static str) -> Service {
    Service { volume: Arc::clone(&service.volume), ..Service::new(arguments) }
}
