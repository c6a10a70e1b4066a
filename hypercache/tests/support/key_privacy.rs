//! No command or route shows a restricted user the names of other keys, unless Redis does.

use hypercache_command::Command;
use hypercache_command::spec::Flags;
use hypercache_command::table::table;
use hypercache_resp::OwnedArgs;
use hypercache_test_support::{Cluster, ClusterBuilder, TestNode, text, wait_until, wire};
use serde_json::{Value, json};

use crate::support::import::run_all;

/// The prefix of the keys that `alice` may not read.
pub const FOREIGN: &str = "zebra";

/// These show every key to a user who may run them.
pub const AS_IN_REDIS: &str = "KEYS SCAN RANDOMKEY CLUSTER|GETKEYSINSLOT SLOWLOG|GET COMMANDLOG|GET MONITOR SYNC PSYNC \
    /api/slowlog /api/stores/{store}/keys";
/// These would remove what was planted, stop or stall the node, or connect to another server.
pub const DISRUPTIVE: &str = "FLUSHALL FLUSHDB SWAPDB HOTKEYS|STOP HOTKEYS|RESET CONFIG|RESETSTAT SLOWLOG|RESET SHUTDOWN \
    DEBUG|PANIC DEBUG|RELOAD DEBUG|LOADAOF FAILOVER CLUSTER|FAILOVER CLUSTER|RESET SENTINEL|FAILOVER \
    CLUSTER|MEET SENTINEL|MONITOR MIGRATE REPLICAOF SLAVEOF PFSELFTEST";

/// Requests whose replies name the keys of both prefixes.
pub const REPORTS: &[&str] = &[
    "HOTKEYS GET",
    "HOTKEYS TOP",
    "HOTKEYS TOP BY bytes",
    "HOTKEYS TOP BY size COUNT 2",
    "MULTI;EXISTS alice:1;HOTKEYS TOP BY size;EXEC",
    "DIAGNOSE",
    "PREFIXES",
    "QUEUES",
    "DIAGNOSE TEXT",
    "PREFIXES TEXT",
    "QUEUES TEXT",
    "CONFIG GET prefix-patterns",
    "CONFIG GET prefix-roles",
    "/api/command HOTKEYS TOP BY size",
    "/api/diagnose",
    "/api/hotkeys",
    "/api/hotkeys?by=size",
    "/api/prefixes",
    "/api/queues",
];

pub fn is_among(names: &str, name: &str) -> bool {
    names.split(' ').any(|it| it == name)
}

/// Sends a `GET` request, a command to `/api/command`, or RESP commands that semicolons separate.
pub fn ask(node: &TestNode, user: &str, request: &str) -> String {
    let http = |method, path| node.request(method, path).basic_auth(user, "x");
    if let Some(command) = request.strip_prefix("/api/command ") {
        return http("POST", "/api/command")
            .json(&Value::from_iter(command.split(' ')).to_string())
            .send()
            .text();
    }
    if request.starts_with('/') {
        return http("GET", request).send().text();
    }
    let mut client = node.client();
    assert_eq!(client.text_when_served(&format!("AUTH {user} x")), "OK");
    let commands = Vec::from_iter(request.split(';').map(|line| wire(&Vec::from_iter(line.split(' ')))));
    client.send(commands.concat());
    commands.iter().map_while(|_| client.try_reply()).map(|reply| text(&reply)).collect()
}

#[track_caller]
pub fn assert_private(request: &str, reply: &str) {
    if let Some(at) = reply.find(FOREIGN) {
        let start = reply.floor_char_boundary(at.saturating_sub(300));
        panic!("{request} shows a foreign key: {}{FOREIGN}", &reply[start..at]);
    }
}

/// Starts the nodes, and gives each prefix a big key, a pinned pattern and a bulk job.
pub fn start(builder: ClusterBuilder, keys: &str) -> Cluster {
    let yaml = "security: {enable_debug_command: local}";
    let cluster = builder.yaml(yaml).env("HYPERCACHE_LOG_KEYS", keys).start();
    let mut client = cluster[0].client();
    for rules in
        ["admin ~* &* +@all", "alice ~alice:* %W~z* +@all", "prometheus -@all +info", "revoked +info +get"]
    {
        assert_eq!(client.text_when_served(&format!("ACL SETUSER {rules} on >x")), "OK");
    }
    for (name, value) in
        [("prefix-patterns", "zebra:* alice:*"), ("prefix-roles", "zebra:*=cache alice:*=cache")]
    {
        assert_eq!(text(&client.command_when_served(&["CONFIG", "SET", name, value])), "OK");
    }
    for (prefix, bytes) in [(FOREIGN, 3 << 20), ("alice", 1 << 20)] {
        client.command_when_served(&["SET", &format!("{prefix}:big"), &"v".repeat(bytes)]);
        client.text_when_served(&format!("BULK DELETE MATCH {prefix}:old:* DRYRUN"));
    }
    for node in cluster.running() {
        let mut client = node.client();
        // It fails on a node that is tracking already.
        client.run("HOTKEYS START METRICS 2 CPU NET");
        client.command_when_served(&["EVAL", "redis.log(redis.LOG_WARNING, KEYS[1])", "1", "zebra:logged"]);
        run_all(&mut client, &["DEBUG LOG zebra:debugged"]);
    }
    cluster
}

/// Uses a hot key and a queue of each prefix until the condition holds, because the statistics are sampled.
pub fn load_until(node: &TestNode, what: &str, holds: impl Fn() -> bool) {
    let mut commands = Vec::new();
    for (prefix, reads) in [(FOREIGN, 1500), ("alice", 300)] {
        // The quotes in the queue's name must not inject further metric labels.
        let queue = format!("{prefix}:queue:\\\",store=\"}}");
        commands.extend([wire(&["RPUSH", &queue, "a", "b"]), wire(&["LPOP", &queue])]);
        commands.extend(vec![wire(&["GET", &format!("{prefix}:hot")]); reads]);
    }
    let mut client = node.client();
    wait_until(what, || {
        holds() || {
            client.send(commands.concat());
            commands.iter().for_each(|_| drop(client.reply()));
            false
        }
    });
}

/// Checks that `control` sees the text `foreign` on one of the nodes, and that `alice` sees only `own`.
pub fn check(nodes: &[&TestNode], request: &str, (control, foreign): (&str, &str), own: &str) {
    let replies = |user| nodes.iter().map(|node| ask(node, user, request)).collect::<String>();
    load_until(nodes[0], &format!("{request} shows {foreign} to {control}, and {own} to alice"), || {
        replies(control).contains(foreign) && {
            let reply = replies("alice");
            assert_private(request, &reply);
            reply.contains(own)
        }
    });
}

pub fn check_telemetry(nodes: &[&TestNode], key_field: &str) {
    for field in [key_field, "hypercache.script.text", "error.message"] {
        let [foreign, own] = [FOREIGN, "(hidden)"].map(|it| format!("\"{field}\":\"{it}"));
        check(nodes, "/api/events", ("admin", &foreign), &own);
    }
    check_label(nodes, "prefix");
    check_label(nodes, "queue");
    nodes.iter().for_each(|node| assert_private("/metrics", &ask(node, "revoked", "/metrics")));
}

pub fn check_label(nodes: &[&TestNode], label: &str) {
    let [foreign, own] = [FOREIGN, "alice"].map(|prefix| format!("{label}=\"{prefix}:"));
    for control in ["admin", "prometheus"] {
        check(nodes, "/metrics", (control, &foreign), &own);
    }
}

/// A finding is recorded after two evaluations, which take ten seconds.
pub fn check_history(nodes: &[&TestNode]) {
    check_label(nodes, "culprit");
    check(nodes, "/api/events", ("admin", "culprit\":\"zebra:"), "culprit\":\"alice:");
    for request in ["DIAGNOSE SINCE 1h", "/api/diagnose?since=1h", "/api/history"] {
        check(nodes, request, ("admin", FOREIGN), "alice:");
    }
}

pub fn check_reports(node: &TestNode) {
    REPORTS.iter().for_each(|request| check(&[node], request, ("admin", FOREIGN), "alice:"));
    check(&[node], "BULK LIST", ("admin", FOREIGN), "jobs");
    check(&[node], "HOTKEYS TOP BY size COUNT 1", ("admin", "zebra:big"), "alice:big");
    wait_until("KEYS shows every key", || ask(node, "alice", "KEYS *").contains(FOREIGN));
}

/// A command with its required arguments: a key that `alice` may use, and otherwise `filler`.
pub fn example(command: &Command, filler: &str) -> String {
    let mut words: Vec<_> = command.name.split('|').collect();
    words.resize(words.len().max(command.spec.arity.unsigned_abs().into()), filler);
    for at in command.spec.keys.positions(OwnedArgs::new(&words).view()) {
        if let Some(word) = words.get_mut(at) {
            *word = "alice:1";
        }
    }
    words.join(" ")
}

pub fn try_all_commands(node: &TestNode) {
    let is_tried = |it: &&Command| !is_among(AS_IN_REDIS, &it.name) && !is_among(DISRUPTIVE, &it.name);
    let mut over_http = vec![json!(["INFO", "everything"])];
    for command in table().all().iter().filter(is_tried) {
        assert!(!command.spec.syntax.contains("host port"), "add {} to DISRUPTIVE", command.name);
        let [zero, star] = ["0", "*"].map(|filler| example(command, filler));
        // The key takes the transaction to the leader.
        let mut request = format!("MULTI;EXISTS alice:1;{zero};EXEC");
        if !command.spec.flags.has(Flags::BLOCKING) {
            request += &if zero == star { format!(";{zero}") } else { format!(";{zero};{star}") };
        }
        assert_private(&request, &ask(node, "alice", &request));
        over_http.push(star.split(' ').collect());
    }
    for pipeline in over_http.chunks(100) {
        let request = node.request("POST", "/api/command").basic_auth("alice", "x");
        let response = request.json(&json!(pipeline).to_string()).send().success().json();
        for (command, result) in pipeline.iter().zip(response["results"].as_array().unwrap()) {
            assert_private(&command.to_string(), &result.to_string());
        }
    }
}

/// Calls each operation without a query, and with each of `queries` that it accepts.
pub fn try_all_routes(node: &TestNode, queries: &[(&str, &str)]) {
    let document = node.get("/api/openapi.json").success().json();
    for (template, operations) in document["paths"].as_object().unwrap() {
        let segments = template.split('/').map(|segment| match segment {
            "{store}" => "default",
            _ if segment.starts_with('{') => "alice:1",
            _ => segment,
        });
        let path = Vec::from_iter(segments).join("/");
        let is_tried = |(method, _): &(&String, &Value)| match method.as_str() {
            "get" => !is_among(AS_IN_REDIS, template),
            method => is_among("put post patch delete", method),
        };
        for (method, operation) in operations.as_object().unwrap().iter().filter(is_tried) {
            let parameters = operation["parameters"].to_string();
            let accepted = queries.iter().filter(|(name, _)| parameters.contains(&json!(name).to_string()));
            for target in accepted.map(|(name, value)| format!("{path}?{name}={value}")).chain([path.clone()])
            {
                let request = node.request(&method.to_uppercase(), &target).basic_auth("alice", "x");
                let response =
                    if operation["requestBody"].is_null() { request } else { request.json("{}") }.send();
                assert_ne!(response.status, 401, "{method} {target}");
                assert_private(&format!("{method} {target}"), &response.text());
            }
        }
    }
}
