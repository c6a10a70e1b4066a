//! `no-evict-prefixes`, as clients and operators see it.

use hypercache_test_support::{Outcome, TestNode, node_command, temp_dir, text, wire};

use crate::support::protected_prefixes::{KEYS_PER_MB, MB, count, run, write};

/// A node that starts under a lower process limit evicts keys. Replay then cannot rebuild a protected key that was
/// derived from an evicted key.
#[cfg(target_os = "linux")]
#[test]
fn a_start_under_a_lower_limit_keeps_every_protected_key_or_fails() {
    const PAGES: u32 = 400;
    let (directory, page) = (temp_dir(), "x".repeat(250_000));
    let limit = (*crate::support::memory::IDLE_BYTES + 48 * MB).to_string();
    let command = |limit: &str| {
        let mut command = node_command(directory.path());
        command.args(["--memory-limit", limit]).env("HYPERCACHE_PERSISTENCE", "aof_only");
        command.env("HYPERCACHE_VALUE_COMPRESSION", "no").env("HYPERCACHE_MAX_MEMORY", "0");
        command
    };
    let start = |limit: &str| {
        let node = TestNode::spawn(&mut command(limit));
        node.wait_until_ready();
        node
    };
    let fill = |store: &str, last: &dyn Fn(u32) -> String| {
        let mut node = start("4GB");
        let mut client = node.client();
        run(&mut client, &format!("STORE CREATE {store} EVICTION lru NOEVICTPREFIXES job:; SELECT {store}"));
        client.run("CONFIG SET auto-aof-rewrite-percentage 0");
        write(&mut client, "job:", 0..4 * KEYS_PER_MB);
        for number in 0..PAGES {
            client.send(wire(&["SET", &format!("page:{number}"), &page]));
            assert_eq!(text(&client.reply()), "OK");
        }
        (0..PAGES).for_each(|number| assert_eq!(client.query(&last(number)), "1"));
        client.run("WAITAOF 1 0 0");
        node.kill();
    };
    fill("read", &|number| format!("COPY job:{} page:{number} REPLACE", number % KEYS_PER_MB));
    let mut node = start(&limit);
    let mut client = node.client();
    client.text_when_served("SELECT read");
    assert_eq!(count(&mut client, "job:", 0..4 * KEYS_PER_MB), 4 * KEYS_PER_MB);
    assert!(count(&mut client, "page:", 0..PAGES) < PAGES, "nothing was evicted");
    node.stop();

    // The results are small, so the protected keys would fit.
    fill("derived", &|number| {
        format!("RENAME page:{number} job:new:{number}; SET job:new:{number} v; EXISTS job:new:{number}")
    });
    let errors = Outcome::of(&mut command(&limit)).failure();
    assert!(errors.contains("needs about"), "{errors}");
    let node = start("4GB");
    let mut client = node.client();
    client.text_when_served("SELECT derived");
    assert_eq!(count(&mut client, "job:new:", 0..PAGES), PAGES);
}
