//! Data commands over RESP and HTTP.

use hypercache_test_support::{Client, TestNode, text, wait_until};

use crate::support::counting::Metrics;

#[test]
fn stores_are_isolated_and_have_their_own_settings() {
    let node = TestNode::configured(
        "stores:\n- name: default\n- name: sessions\n  default_ttl: 1h\n- name: small\n  max_memory: 64KB\n  value_compression: no\n",
    );
    let mut client = node.client();
    assert_eq!(client.text("SET k default"), "OK");
    assert_eq!(client.text("SELECT sessions"), "OK");
    assert_eq!(client.text("GET k"), "(nil)");
    assert_eq!(client.text("SET k session"), "OK");
    assert!(client.text("TTL k").parse::<u32>().is_ok_and(|left| left > 3500 && left <= 3600));
    assert_eq!(client.text("SELECT 0"), "OK");
    assert_eq!((client.text("GET k"), client.text("TTL k")), ("default".to_owned(), "-1".to_owned()));
    assert_eq!(client.text("SELECT 16"), "ERR DB index is out of range");
    assert_eq!(client.text("SELECT small"), "OK");
    let value = "x".repeat(1000);
    let refused = (0..1000).map(|n| client.text(&format!("SET k{n} {value}"))).find(|reply| reply != "OK");
    assert_eq!(refused.as_deref(), Some("OOM command not allowed when used memory > 'maxmemory'."));
    for header in ["", "#!lua\n"] {
        let script = format!("{header}return redis.call('SET', 'scripted', ARGV[1])");
        let reply = text(&client.command(&["EVAL", &script, "0", &value]));
        assert!(reply.starts_with("OOM"), "{reply}");
    }
    assert_eq!(client.text("GET k0").len(), 1000);
    // Commands that need no memory still run, and can free some.
    assert_eq!(
        (client.text("DEL k0 k1 k2 k3"), client.text("SET again 1")),
        ("4".to_owned(), "OK".to_owned())
    );
    assert_eq!(client.text("SELECT default"), "OK");
    assert_eq!(client.text(&format!("SET other {value}")), "OK");
    let page = node.metrics();
    assert!(
        page.contains("hypercache_writes_refused_total{store=\"small\",reason=\"store_limit\"} 3"),
        "{page}"
    );
    assert!(node.get("/api/cache/k?store=sessions").text().contains("\"session\""));
}

#[test]
fn the_node_memory_limit_applies_to_the_sum_of_all_stores() {
    let node = TestNode::configured(
        "cache: { max_memory: 128KB, value_compression: no }\nstores: [{ name: default }, { name: other }]\n",
    );
    let mut client = node.client();
    let value = "x".repeat(1000);
    let fill =
        |client: &mut Client| (0..1000).find(|n| client.text(&format!("SET k{n} {value}")) != "OK").unwrap();
    let capacity = fill(&mut client);
    assert!((50..=131).contains(&capacity), "{capacity} values of 1000 bytes");
    client.run("SELECT other");
    assert!(client.text("SET k v").starts_with("OOM "));
    assert_eq!(client.text("CONFIG SET maxmemory 256kb"), "OK");
    assert_eq!(client.text("SET k v"), "OK");
    let more = fill(&mut client);
    assert!((50..=150).contains(&more), "{more} values of 1000 bytes");
    assert_eq!(client.text("CONFIG SET maxmemory 0"), "OK");
    assert_eq!(client.text("SET k v"), "OK");
}

#[test]
fn keys_expire_without_being_accessed() {
    let node = TestNode::start();
    let mut client = node.client();
    for n in 0..100 {
        client.run(&format!("SET k{n} v PX 50"));
    }
    client.run("SET stays v");
    wait_until("the expired keys are gone", || client.text("DBSIZE") == "1");
    wait_until("the sweep has counted them", || Metrics::of(&node).sum("expired_keys_total", &[]) == 100.0);
}

#[test]
fn resp_and_http_share_the_same_data() {
    let node = TestNode::start();
    let mut client = node.client();
    client.run("SET from:resp 12");
    assert!(node.get("/api/cache/from:resp").text().contains("\"value\":12"));
    node.request("PUT", "/api/cache/from%20http").json(r#"{"value": {"a": [1, "x"]}, "ttl": "90s"}"#).send();
    let reply = client.command(&["GET", "from http"]);
    assert_eq!(text(&reply), r#"{"a": [1, "x"]}"#);
    let left = text(&client.command(&["TTL", "from http"]));
    assert!(left.parse::<u32>().is_ok_and(|left| left > 80 && left <= 90), "{left}");
}

#[test]
fn no_touch_reads_leave_the_idle_time_unchanged() {
    let node = TestNode::start();
    let (mut client, mut silent) = (node.client(), node.client());
    client.run("SET k v");
    assert_eq!(silent.text("CLIENT NO-TOUCH ON"), "OK");
    let idle = |client: &mut Client| client.text("OBJECT IDLETIME k").parse::<u64>().unwrap();
    wait_until("the key has idled", || {
        silent.text("GET k");
        idle(&mut client) >= 2
    });
    wait_until("TOUCH has reset the idle time", || silent.text("TOUCH k") == "1" && idle(&mut client) == 0);
}

#[test]
fn a_command_on_many_fields_of_a_small_hash_equals_one_command_per_field() {
    let node = TestNode::start();
    let mut client = node.client();
    let name =
        |number: usize| if number.is_multiple_of(3) { number.to_string() } else { format!("f{number}") };
    let names = |start: usize, step: usize| (start..330).step_by(step).map(name).collect::<Vec<_>>();
    let pairs = (0..300).map(|number| format!("{} {}", name(number), name(number + 1))).collect::<Vec<_>>();
    for key in ["many", "single"] {
        assert_eq!(client.text(&format!("HSET {key} {}", pairs.join(" "))), "300");
    }
    for (command, start, step) in [
        ("HPEXPIREAT $ 9000000000000", 0, 2),
        ("HPEXPIREAT $ 8000000000000 LT", 0, 3),
        ("HPEXPIRETIME $", 0, 1),
        ("HPERSIST $", 0, 4),
        ("HGETEX $ PXAT 7000000000000", 1, 3),
        ("HPEXPIREAT $ 1", 1, 5),
        ("HGETDEL $", 2, 4),
        ("HPERSIST $", 0, 1),
        ("HGETDEL $", 0, 1),
    ] {
        let mut fields = names(start, step);
        fields.reverse();
        fields.push(name(start));
        let mut run = |key: &str, fields: &[String]| {
            let line = format!("{} FIELDS {} {}", command.replace('$', key), fields.len(), fields.join(" "));
            let hypercache_resp::frame::Frame::Array(replies) = client.run(&line) else { panic!("{line}") };
            replies
        };
        let singly: Vec<_> = fields.chunks(1).flat_map(|field| run("single", field)).collect();
        assert_eq!(run("many", &fields), singly, "{command}");
        let deadlines = format!("HPEXPIRETIME $ FIELDS 330 {}", names(0, 1).join(" "));
        for read in ["HGETALL $", "OBJECT ENCODING $", "EXISTS $", &deadlines] {
            let [many, single] = ["many", "single"].map(|key| client.run(&read.replace('$', key)));
            assert_eq!(many, single, "{read:.20} after {command}");
        }
    }
}
