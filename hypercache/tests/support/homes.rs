//! A user who may not use database 0 starts in its own store.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{TestNode, text, wire};

const DENIED: &str = "NOPERM No permissions to access database";
const NO_HOME: &str = "NOPERM No permissions to access database: none of the user's stores exists";
const TEAM: &str = "on >pw ~* &* +@all -@admin -function -migrate";

/// The key `k` holds the name of its store.
pub fn start_in_own_stores(node: &TestNode) {
    for (store, index) in [("shop", "16"), ("blog", "17")] {
        assert_eq!(node.query(&format!("STORE CREATE {store}")), index);
        node.query(&format!("ACL SETUSER {store} {TEAM} db={store};SELECT {store};SET k {store}"));
    }
    node.query("SET k default;CONFIG SET notify-keyspace-events E$");
    check_rules(node);
    check_connections(node);
    check_notifications(node);
    check_changes(node);
}

fn check_rules(node: &TestNode) {
    for (rules, over_resp, over_http) in [
        ("~* +@all db=shop", "shop", "shop"),
        ("~* +@all db=17", "blog", "blog"),
        ("~* +@all db=blog,later,shop", "shop", "shop"),
        ("~* +@all db=0,shop", "default", "default"),
        ("+ping (~* +@all db=blog) (~* +@read db=shop)", "blog", "blog"),
        ("~* +get db=db3,shop", "(nil)", r#"{"result":null}"#),
        ("~* +@all db=later (~* +get db=blog)", NO_HOME, NO_HOME),
    ] {
        assert_eq!(node.query(&format!("ACL SETUSER app reset on >pw {rules}")), "OK");
        let request = node.request("POST", "/api/command").basic_auth("app", "pw");
        let body = request.json(r#"["GET","k"]"#).send().text();
        assert!(body.contains(over_http.trim_start_matches("NOPERM ")), "{rules}: {body}");
        let mut client = node.client();
        client.send([wire(&["HELLO", "2", "AUTH", "app", "pw"]), wire(&["GET", "k"])].concat());
        client.reply();
        assert_eq!(text(&client.reply()), over_resp, "{rules}");
    }
}

fn check_connections(node: &TestNode) {
    node.query(&format!("ACL SETUSER five {TEAM} db=5"));
    for (commands, reply) in [
        ("AUTH five pw;SET k 5;AUTH default pw;SELECT 5;GET k", "5"),
        ("AUTH shop pw;SELECT 0;GET k", "shop"),
        ("AUTH shop pw;AUTH blog pw;GET k", "blog"),
        ("AUTH shop pw;SELECT 0;AUTH default pw;GET k", "default"),
        ("AUTH shop pw;SELECT shop;AUTH default pw;GET k", "shop"),
        ("SELECT blog;AUTH shop pw;GET k", "shop"),
        ("AUTH shop pw;EVAL return(redis.call('SELECT',0)and(redis.call('GET','k'))) 1 k", "shop"),
        ("ACL DRYRUN shop GET k", "OK"),
    ] {
        assert_eq!(node.query(commands), reply, "{commands}");
    }
    let mut shop = node.client();
    assert!(shop.query("AUTH shop pw;CLIENT INFO").contains(" db=16 "));
    for line in "SELECT default;SELECT 17;MOVE k 0;COPY k k DB 0;SWAPDB 0 16;FLUSHALL;SCRIPT FLUSH".split(';')
    {
        assert_eq!(shop.text(line), DENIED, "{line}");
    }
    assert_eq!(["MULTI", "SELECT 0", "GET k"].map(|line| shop.text(line)), ["OK", "QUEUED", "QUEUED"]);
    assert_eq!(shop.query("EXEC"), "OK\nshop");
    let get = |path| node.request("GET", path).basic_auth("shop", "pw").send();
    assert_eq!(get("/api/cache/k").json()["value"], "shop");
    node.query("ACL SETUSER shop reset on >pw (~* &* +@all db=shop)");
    assert!(get("/api/cache/k?store=typo").text().contains("existing stores: shop\""));
}

fn check_notifications(node: &TestNode) {
    let subscribers =
        [("SUBSCRIBE __keyevent@0__:set", "@0__:set\nshop"), ("PSUBSCRIBE *", "@16__:set\nshop")];
    for (subscription, first) in subscribers {
        let mut client = node.client();
        client.query(&format!("AUTH shop pw;{subscription}"));
        for store in ["default", "blog", "shop", "shop"] {
            assert_eq!(node.query(&format!("SELECT {store};SET {store} 1;DEL {store}")), "1");
        }
        for _ in 0..2 {
            let Frame::Array(parts) = client.reply() else { panic!("{subscription}: no message") };
            let message = parts.iter().map(text).collect::<Vec<_>>().join("\n");
            assert!(message.ends_with(first), "{subscription}: {message}");
        }
    }
}

/// One connection stays open, as in a pool.
fn check_changes(node: &TestNode) {
    let mut client = node.client();
    for (change, commands, reply) in [
        ("ACL SETUSER shop clearselectors ~* +@all db=shop", "AUTH shop pw;GET k", "shop"),
        ("ACL SETUSER shop db=shop,3", "GET k", "shop"),
        ("ACL SETUSER shop db=shop;STORE DROP shop", "GET k", NO_HOME),
        ("STORE CREATE other", "GET k", NO_HOME),
        ("STORE CREATE shop", "SET k new;GET k", "new"),
        ("ACL SETUSER shop db=blog", "WATCH k;GET k", "blog"),
        ("ACL SETUSER shop db=shop", "GET k", DENIED),
        ("PING", "UNWATCH;SELECT shop;GET k", "new"),
        ("ACL SETUSER shop db=blog", "GET k", DENIED),
        ("ACL SETUSER default db=shop", "RESET", "RESET"),
        ("PING", "GET k", "new"),
    ] {
        node.query(change);
        assert_eq!(client.query(commands), reply, "{change}: {commands}");
    }
    assert_eq!(node.query("GET k"), "new");
}
