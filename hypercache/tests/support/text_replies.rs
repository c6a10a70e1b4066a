//! The `TEXT` option, and the subcommands that print the same lines.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{TestNode, text, wait_for, wait_until};
use serde_json::json;

#[track_caller]
pub fn lines(reply: &Frame) -> Vec<String> {
    let Frame::Array(lines) = reply else { panic!("{reply:?}") };
    assert!(lines.iter().all(|line| matches!(line, Frame::Simple(_))), "{reply:?}");
    lines.iter().map(text).collect()
}

/// The lines of a command over RESP2, RESP3 and `/api/command`, and those of a subcommand.
pub fn pages(node: &TestNode, command: &str, subcommand: &str) -> Vec<String> {
    let (mut client, words) = (node.client(), Vec::from_iter(command.split(' ').chain(["TEXT"])));
    let resp2 = lines(&client.command_when_served(&words));
    client.run("HELLO 3");
    let resp3 = lines(&client.command_when_served(&words));
    let response = node.request("POST", "/api/command").json(&json!(words).to_string()).send().json();
    let http: Vec<String> = serde_json::from_value(response["result"].clone()).unwrap();
    let cli = node.cli(&Vec::from_iter(subcommand.split(' ')));
    assert!(matches!(cli.code, Some(0 | 3)), "{}", cli.text());
    [resp2, resp3, http].map(|lines| lines.join("\n")).into_iter().chain([cli.stdout]).collect()
}

pub fn check_reports(nodes: &[&TestNode]) {
    let mut client = nodes[0].client();
    client.text_when_served("CLIENT SETNAME billing");
    for line in
        ["SET bill:1 x EX 360000", "SET bill:2 x", "DEL bill:2", "RPUSH queue:mail a b c", "LPOP queue:mail"]
    {
        client.text_when_served(line);
    }
    for node in nodes {
        for (command, subcommand, part) in [
            ("WHY bill:1", "why bill:1", "\"bill:1\" exists and expires in 4 d 4 h.\n"),
            ("WHY bill:2", "why bill:2 --store 0", " by billing at 127.0.0.1:"),
            ("PREFIXES BY writes", "prefixes --by writes", "\nPATTERN  "),
            ("QUEUES COUNT 1", "queues --count 1", "queue:mail has a backlog of 2 entries"),
            ("CLIENT COSTS BY NAME", "clients --by name", "\nbilling  "),
            ("DIAGNOSE", "diagnose", " found"),
            ("DIAGNOSE SINCE 1h", "diagnose --since 1h", "\nPeriod: "),
            ("DIAGNOSE COMPARE", "diagnose --compare", "\nBaseline: "),
        ] {
            wait_until(&format!("{command} TEXT has {part}"), || {
                pages(node, command, subcommand).iter().all(|page| page.contains(part))
            });
        }
        let mut client = node.client();
        client.run("MULTI");
        client.run("WHY bill:2 text");
        let Frame::Array(replies) = client.run("EXEC") else { panic!("the transaction failed") };
        assert!(lines(&replies[0])[0].starts_with("\"bill:2\" was deleted "), "{replies:?}");
    }
}

pub const TEAMS: &str = "stores: [{ name: default }, \
    { name: orders, max_memory: 1MB, eviction: lru, value_compression: no }, { name: images }]";

/// Three users work through different nodes, and every node must report exactly what they did.
pub fn check_stores(nodes: &[&TestNode]) {
    let users = [("shop", "orders", 40), ("b\x1b[0m", "images", 10), ("audit", "orders,images", 2)];
    let (mut clients, mut sent) = (Vec::new(), [0; 2]);
    for ((user, stores, keys), node) in users.into_iter().zip(nodes.iter().cycle()) {
        let (mut client, rule) = (node.client(), format!("db={stores}"));
        client.command_when_served(&["ACL", "SETUSER", user, "on", ">x", "~*", "+@all", &rule]);
        assert_eq!(text(&client.command(&["AUTH", user, "x"])), "OK");
        for store in stores.split(',') {
            assert_eq!(client.text(&format!("SELECT {store}")), "OK");
            for key in (0..keys).map(|key| format!("{keys}:{key}")) {
                for words in [&["SET", &key, &"v".repeat(50_000)][..], &["STRLEN", &key], &["GET", "absent"]]
                {
                    // An overloaded cluster may refuse a command, which counts too.
                    wait_until("the command is served", || {
                        sent[usize::from(store == "images")] += 1;
                        !matches!(client.command(words), Frame::Error(_))
                    });
                }
            }
        }
        clients.push(client);
    }
    // Each store's name, hit ratio, evictions, commands and busiest user.
    let rows = |page: &str| {
        let table = page.lines().skip_while(|line| !line.starts_with("STORE")).skip(1);
        let rows = table.map(|line| Vec::from_iter(line.split_whitespace())).take_while(|it| !it.is_empty());
        Vec::from_iter(rows.map(|row| format!("{} {}", row[0], row[row.len() - 5..].join(" "))))
    };
    let kept: usize = clients[0].text_when_served("DBSIZE").parse().unwrap();
    let orders = |user: &str| format!("orders 50.0 % {} {} {user}", 42 - kept, sent[0]);
    let images = |user: &str| format!("images 50.0 % 0 {} {user}", sent[1]);
    for node in nodes {
        let complete = |pages: &Vec<String>| !pages.concat().contains("Incomplete");
        for page in wait_for("all nodes reply", || Some(pages(node, "STORE LIST", "stores")).filter(complete))
        {
            assert_eq!(rows(&page), ["default - - 0 0 -", &orders("shop"), &images(r"b\x1b[0m")], "{page}");
        }
        let row = &node.get("/api/usage").json()["stores"][1];
        assert_eq!(row["budget_bytes"], 1 << 20);
        assert!((500_000..1_500_000).contains(&row["used_bytes"].as_u64().unwrap()), "{row}");
    }
    let mut seen = |user: usize| rows(&lines(&clients[user].run("STORE LIST TEXT")).join("\n"));
    assert_eq!(seen(0), [orders("shop")]);
    assert_eq!(seen(2), [orders("(hidden)"), images("(hidden)")]);
    assert!(nodes[0].metrics().contains("_user_commands_total{store=\"orders\",user=\"shop\"}"));
}
