//! A store within its budget is never evicted or refused because of another store.

use hypercache_test_support::{Client, TestNode, temp_dir, text};

use crate::support::isolation::{NODE, Teams};
use crate::support::protected_prefixes::{KEYS_PER_MB, count, run, try_write, value, write};

#[test]
fn no_store_within_its_budget_is_harmed() {
    let seed: u64 = std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap());
    for seed in (0..4).map(|case| seed.wrapping_mul(4).wrapping_add(case)) {
        let directory = temp_dir();
        std::fs::write(
            directory.path().join("node.yaml"),
            format!("{NODE}\npersistence: {{mode: aof_only}}"),
        )
        .unwrap();
        let start = || TestNode::start_in(&directory, |command| _ = command.args(["--config", "node.yaml"]));
        let mut node = start();
        let mut teams = Teams::create(&mut node.client(), seed);
        teams.write(&mut node.client());
        node.stop();
        let node = start();
        teams.write(&mut node.client());
        teams.assert_unharmed(&node);
    }
}

fn client_of(node: &TestNode, store: &str) -> Client {
    let mut client = node.client();
    run(&mut client, &format!("SELECT {store}"));
    client
}

#[test]
fn only_keys_that_can_be_evicted_borrow_unused_budget() {
    let node = TestNode::configured("cache: {max_memory: 8MB, value_compression: no}");
    run(
        &mut node.client(),
        "STORE CREATE jobs MAXMEMORY 6mb; STORE CREATE images; STORE CREATE pages EVICTION volatile-lru",
    );
    let [mut jobs, mut images, mut pages] = ["jobs", "images", "pages"].map(|store| client_of(&node, store));
    let refused = try_write(&mut images, "image:", 0..4 * KEYS_PER_MB).len() as u32;
    assert!(refused.abs_diff(2 * KEYS_PER_MB) <= 2, "{refused} writes were refused");
    // The TTL may be part of the write, or follow it.
    for number in 0..4 * KEYS_PER_MB {
        let (key, value) = (format!("page:{number}"), value(number));
        let command = ["SET", &key, &value, "EX", "100000"];
        assert_eq!(text(&pages.command(&command[..if number % 2 == 0 { 3 } else { 5 }])), "OK");
        run(&mut pages, &format!("EXPIRE {key} 100000"));
    }
    assert_eq!(count(&mut pages, "page:", 0..4 * KEYS_PER_MB), 4 * KEYS_PER_MB);
    assert!(pages.text("MOVE page:0 images").starts_with("OOM"));
    // Small keys with a TTL do not make large ones without a TTL look evictable.
    (0..2000).for_each(|number| run(&mut pages, &format!("SET small:{number} 1 EX 100000")));
    assert!(try_write(&mut pages, "lasting:", 0..KEYS_PER_MB).len() as u32 >= KEYS_PER_MB - 3);
    run(&mut pages, "SET small:0 2 EX 100000");
    write(&mut jobs, "job:", 0..5 * KEYS_PER_MB);
    assert!(count(&mut pages, "page:", 0..4 * KEYS_PER_MB) < 2 * KEYS_PER_MB);
}

#[test]
fn a_write_counts_against_the_store_that_it_reaches() {
    let node = TestNode::configured("cache: {max_memory: 4MB, value_compression: no}");
    run(&mut node.client(), "STORE CREATE jobs MAXMEMORY 3mb; STORE CREATE images");
    let [mut jobs, mut images] = ["jobs", "images"].map(|store| client_of(&node, store));
    assert!(!try_write(&mut images, "image:", 0..2 * KEYS_PER_MB).is_empty());
    run(&mut jobs, "SET image:0 1");
    for (client, to, is_full) in [(&mut jobs, "images", true), (&mut images, "jobs", false)] {
        let script = format!("redis.call('SELECT','{to}') return redis.call('SET','scripted',1)");
        let mut replies = vec![
            client.text(&format!("COPY image:0 copy DB {to}")),
            text(&client.command(&["EVAL", &script, "0"])),
        ];
        run(client, &format!("MULTI; SELECT {to}"));
        replies.extend([client.text("SET queued 1"), client.text("EXEC")]);
        let refusals =
            replies.iter().filter(|reply| reply.starts_with("OOM") || reply.starts_with("EXECABORT"));
        assert_eq!(refusals.count(), if is_full { 4 } else { 0 }, "{to}: {replies:?}");
    }
    assert_eq!(jobs.text("EXISTS copy scripted queued"), "3");
    let script =
        "redis.call('SET','first',1) redis.call('SELECT','images') return redis.call('SET','second',1)";
    assert!(text(&jobs.command(&["EVAL", script, "0"])).starts_with("OOM"));
}
