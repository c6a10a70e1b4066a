//! `no-evict-prefixes`, as clients and operators see it.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{
    FREE_PORTS, Outcome, TestNode, hypercache, node_command, temp_dir, text, wait_for, wait_until, wire,
};
use serde_json::{Value, json};

use crate::support::counting::Metrics;
use crate::support::protected_prefixes::{
    CACHE, KEYS_PER_MB, MB, count, overflow, run, store, try_write, write,
};

fn finding(node: &TestNode, kind: &str) -> Option<Value> {
    node.get("/api/diagnose").json()["findings"].as_array()?.iter().find(|it| it["kind"] == kind).cloned()
}

#[test]
fn the_setting_is_accepted_and_shown_everywhere() {
    let node = TestNode::configured(
        "cache: {no_evict_prefixes: ['a b', 'Job:']}\nstores: {own: {no_evict_prefixes: ''}}",
    );
    let mut client = node.client();
    assert!(client.query("CONFIG GET no-evict-prefixes").contains(r"a\x20b Job:"));
    assert_eq!(store(&node, "own")["no_evict_prefixes"], json!([]));
    run(&mut client, "STORE CREATE made NOEVICTPREFIXES Big:,x; SELECT 9; SET Job:1 v; SET job:1 v");
    assert_eq!(store(&node, "made")["no_evict_prefixes"], json!(["Big:", "x"]));
    let info = client.query("STORE INFO 9");
    assert!(info.contains("Job:") && info.contains("protected-bytes"), "{info}");

    let altered = node.request("PATCH", "/api/stores/made").json(r#"{"no_evict_prefixes": ["c d"]}"#).send();
    assert_eq!(altered.json()["no_evict_prefixes"], json!([r"c\x20d"]));
    client.query("SELECT made");
    client.command(&["SET", "c d1", "v"]);
    let bytes = store(&node, "made")["protected_bytes"].as_u64().unwrap();
    assert!(bytes > 0 && client.text("INFO stores").contains(&format!("protected_bytes={bytes}")));
    wait_until("the gauge is set", || {
        Metrics::of(&node).sum("store_protected_bytes", &["made"]) == bytes as f64
    });

    client.query("ACL SETUSER app on nopass +@all ~Job:*; AUTH app any");
    for command in ["STORE INFO 0", "CONFIG GET *no?evict?prefixes"] {
        let reply = client.query(command);
        assert!(reply.contains("Job:") && !reply.contains("x20"), "{command}: {reply}");
    }
    for command in [
        "STORE ALTER 0 NOEVICTPREFIXES Job:",
        "CONFIG SET NO-EVICT-PREFIXES Job:",
        "CONFIG UNSET no-evict-prefixes",
    ] {
        let reply = client.query(command);
        assert!(reply.contains("may not read"), "{command}: {reply}");
    }
    assert_eq!(store(&node, "default")["no_evict_prefixes"], json!([r"a\x20b", "Job:"]));
    run(&mut client, "STORE ALTER 0 TTL 1h; STORE ALTER own NOEVICTPREFIXES Job:");
}

#[test]
fn redis_conf_takes_several_prefixes() {
    let directory = temp_dir();
    let path = directory.path().join("redis.conf");
    let load = |line: &str| {
        std::fs::write(&path, line).unwrap();
        TestNode::try_spawn(hypercache(directory.path()).arg(&path).args(FREE_PORTS))
    };
    let node = load(r#"no-evict-prefixes job: "a: b:" 'my\x20key'"#).unwrap();
    assert!(node.query("CONFIG GET no-evict-prefixes").contains(r"job: a: b: my\x20key"));
    drop(node);
    for (line, reason) in
        [(r#"job: """#, "an empty prefix"), ("job:*", "literal"), ("job: # jobs", "comment")]
    {
        let errors = load(&format!("no-evict-prefixes {line}")).err().unwrap();
        assert!(errors.contains(reason), "{line}: {errors}");
    }
}

#[test]
fn a_session_store_refuses_the_setting_in_either_order() {
    let node = TestNode::start();
    let mut client = node.client();
    run(&mut client, "STORE CREATE sessions EVICTION session; STORE CREATE jobs NOEVICTPREFIXES job:");
    assert_eq!(client.query("SELECT 5; STORE ALTER 5 EVICTION session"), "OK");
    for command in [
        "STORE ALTER sessions NOEVICTPREFIXES job:",
        "STORE ALTER jobs EVICTION session",
        "STORE CREATE both EVICTION session NOEVICTPREFIXES job:",
        "STORE ALTER 5 NOEVICTPREFIXES job:",
    ] {
        let reply = client.text(command);
        assert!(
            reply.contains("no_evict_prefixes: must be empty in a store with session"),
            "{command}: {reply}"
        );
    }
    assert_eq!(client.text("CONFIG SET no-evict-prefixes job:"), "OK");
    assert_eq!(
        ["default", "db5"].map(|it| store(&node, it)["no_evict_prefixes"].clone()),
        [json!(["job:"]), json!([])]
    );
    let directory = temp_dir();
    let mut command = node_command(directory.path());
    command.env("HYPERCACHE_EVICTION_POLICY", "session").env("HYPERCACHE_NO_EVICT_PREFIXES", "job:");
    assert!(TestNode::try_spawn(&mut command).err().unwrap().contains("session eviction"));
}

#[test]
fn protection_follows_the_name_and_the_store_of_a_key() {
    let node = TestNode::configured(CACHE);
    let mut client = node.client();
    client.query("SELECT 1; SELECT 2; SELECT 0; CONFIG SET no-evict-prefixes job:");
    client.run("STORE ALTER 2 NOEVICTPREFIXES other:");
    run(
        &mut client,
        "SELECT 2; SET job:swapped v; SET job:moved v; MOVE job:moved 1; SET other:left v; SWAPDB 0 2",
    );
    run(
        &mut client,
        "SELECT 0; MSET a v b v job:out v job:deleted v; RENAME a job:renamed; COPY b job:copied",
    );
    run(&mut client, "RENAME job:out out; DEL job:deleted; SET job:fleeting v PX 1");
    let Frame::Bulk(payload) = client.run("DUMP b") else { panic!("no payload") };
    client.command(&[&b"RESTORE"[..], b"job:restored", b"0", &payload]);
    overflow(&mut client);

    client.run("CONFIG SET maxmemory 1");
    wait_until("only the protected keys are left", || client.text("DBSIZE") == "4");
    assert_eq!(client.text("EXISTS job:swapped job:renamed job:copied job:restored"), "4");
    assert_eq!(client.query("SELECT 1; EXISTS job:moved"), "1");
}

#[test]
fn a_finding_warns_before_protected_keys_fill_the_store() {
    let node = TestNode::configured(CACHE);
    let mut client = node.client();
    client.run("CONFIG SET no-evict-prefixes job:");
    write(&mut client, "job:", 0..KEYS_PER_MB);
    overflow(&mut client);
    assert_eq!(finding(&node, "protected-memory"), None);

    write(&mut client, "job:", 0..3 * KEYS_PER_MB);
    let warning = wait_for("the warning", || finding(&node, "protected-memory"));
    assert_eq!((&warning["severity"], &warning["culprit"]), (&json!("warning"), &json!("default")));

    let refusals = try_write(&mut client, "job:", 0..5 * KEYS_PER_MB);
    assert!(!refusals.is_empty() && refusals.iter().all(|reply| reply.starts_with("OOM")), "{refusals:?}");
    let accepted = 5 * KEYS_PER_MB - refusals.len() as u32;
    assert_eq!(
        [count(&mut client, "job:", 0..accepted), count(&mut client, "page:", 0..12 * KEYS_PER_MB)],
        [accepted, 0]
    );
    wait_until("the refusals are explained", || {
        finding(&node, "store-full")
            .is_some_and(|it| it.to_string().contains("protected by no-evict-prefixes"))
    });
    client.query("DEL job:0 job:1 job:2");
    write(&mut client, "page:", 0..100);
}

#[test]
fn a_restart_keeps_the_setting_unless_the_configured_list_has_changed() {
    let directory = temp_dir();
    let start = |prefixes: &str| {
        TestNode::start_in(&directory, |command| {
            command.env("HYPERCACHE_PERSISTENCE", "aof_only");
            command.envs((!prefixes.is_empty()).then_some(("HYPERCACHE_NO_EVICT_PREFIXES", prefixes)));
        })
    };
    let lists = |node: &TestNode| {
        node.wait_until_ready();
        ["default", "db3"].map(|name| store(node, name)["no_evict_prefixes"].to_string())
    };
    let has_warned = |node: &TestNode| {
        node.lines("node").iter().any(|it| it.to_string().contains("replaces the value that a command"))
    };
    let mut node = start("");
    let mut client = node.client();
    client.query("STORE CREATE jobs EVICTION lru MAXMEMORY 3MB VALUECOMPRESSION no NOEVICTPREFIXES job:");
    client.query("SELECT 3; SET k v; CONFIG SET no-evict-prefixes set:; SELECT jobs");
    write(&mut client, "job:", 0..KEYS_PER_MB);
    overflow(&mut client);
    node.stop();

    let mut node = start("");
    assert_eq!(lists(&node), [r#"["set:"]"#; 2]);
    let mut client = node.client();
    client.run("SELECT jobs");
    overflow(&mut client);
    assert_eq!(count(&mut client, "job:", 0..KEYS_PER_MB), KEYS_PER_MB);
    node.stop();
    assert!(!has_warned(&node));

    for (configured, expected) in [("file:", r#"["file:"]"#), ("file:", r#"["file:"]"#), ("", "[]")] {
        node = start(configured);
        assert_eq!(lists(&node), [expected; 2]);
        node.stop();
    }
    assert!(has_warned(&node));
}

#[test]
fn a_restore_keeps_the_protection() {
    let (source, target, directory) = (TestNode::configured(CACHE), TestNode::configured(CACHE), temp_dir());
    let mut client = source.client();
    run(&mut client, "STORE ALTER default NOEVICTPREFIXES other:; SET other:1 v");
    run(&mut client, "STORE CREATE jobs EVICTION lru MAXMEMORY 3MB VALUECOMPRESSION no NOEVICTPREFIXES job:");
    run(&mut client, "SELECT jobs");
    write(&mut client, "job:", 0..KEYS_PER_MB);
    let archive = directory.path().join("all.hcb").display().to_string();
    source.cli(&["backup", &archive]).success();

    let restored = target.cli(&["restore", &archive]);
    let warnings = restored.stderr.clone();
    restored.success();
    assert!(!warnings.contains("no-evict-prefixes"), "{warnings}");
    assert!(target.query("CONFIG GET no-evict-prefixes").contains("other:"));
    let mut client = target.client();
    run(&mut client, "SELECT jobs");
    overflow(&mut client);
    assert_eq!(count(&mut client, "job:", 0..KEYS_PER_MB), KEYS_PER_MB);
}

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
