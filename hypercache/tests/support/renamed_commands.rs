//! `rename-command`.

use std::path::Path;
use std::process::Command;

use hypercache_test_support::{Client, FREE_PORTS, hypercache, text};

/// `LPUSH` and `RPUSH` swap their names.
pub const RENAMES: [[&str; 2]; 9] = [
    ["set", "hushSet"],
    ["CONFIG", "hushb840fc02d524045429941cc15f59e41cb7be6c52"],
    ["FLUSHALL", ""],
    ["DEL", ""],
    ["RESTORE", ""],
    ["DBSIZE", ""],
    ["LPUSH", "tmp"],
    ["RPUSH", "LPUSH"],
    ["tmp", "RPUSH"],
];
pub const CONFIG: &str = RENAMES[1][1];

pub fn flags() -> Vec<&'static str> {
    RENAMES.iter().flat_map(|[from, to]| ["--rename-command", from, to]).collect()
}

pub fn server(directory: &Path) -> Command {
    let mut command = hypercache(directory);
    command
        .args(["redis-server", "--appendonly", "yes", "--log-dir", "logs", "--command-log", "all"])
        .args(FREE_PORTS);
    command
}

/// What Redis does with `RENAMES`.
pub fn check_replies(connect: impl Fn() -> Client) {
    let (mut client, mut monitor) = (connect(), connect());
    assert_eq!(client.text(&format!("{CONFIG} SET slowlog-log-slower-than 0")), "OK");
    assert_eq!(monitor.text("MONITOR"), "OK");
    assert_eq!(client.text("hushSet k v"), "OK");
    assert!(text(&monitor.reply()).ends_with(r#"] "hushSet" "k" "v""#));
    assert!(client.query("SLOWLOG GET 1").contains("hushSet\nk\nv"));
    for (line, expected) in [
        ("HUSHSET k w; GET k", "w"),
        ("hushset k", "ERR wrong number of arguments for 'set' command"),
        ("LPUSH l a b", "2"),
        ("RPUSH l c", "3"),
        ("LRANGE l 0 -1", "c\na\nb"),
        ("EVAL return(redis.call('hushset','s','1')) 0", "OK"),
        ("EVAL return(redis.call('lpush','l','d')) 0", "4"),
        ("LINDEX l -1", "d"),
        ("COMMAND INFO set", ""),
        ("COMMAND DOCS set flushall", ""),
        ("COMMAND GETKEYS hushset a b", "a"),
        ("COMMAND GETKEYS set a b", "ERR Invalid command specified"),
        ("COMMAND LIST FILTERBY PATTERN flushall", ""),
        ("COMMAND LIST FILTERBY PATTERN hush*", ""),
        ("COMMAND LIST FILTERBY PATTERN set", "set"),
        ("ACL SETUSER app on nopass ~* +@all -set -flushall", "OK"),
        ("ACL DRYRUN app set a b", "ERR Command 'set' not found"),
    ] {
        assert_eq!(client.query(line), expected, "{line}");
    }
    for (line, expected) in [
        ("SET k v", "ERR unknown command 'SET'"),
        ("flushall", "ERR unknown command 'flushall'"),
        ("config get port", "ERR unknown command 'config'"),
        ("tmp l a", "ERR unknown command 'tmp'"),
        ("EVAL return(redis.call('set','s','1')) 0", "ERR Unknown Redis command called from script"),
        ("EVAL return(redis.call('del','s')) 0", "ERR Unknown Redis command called from script"),
        ("COMMAND INFO hushset", "set\n-3\n"),
        ("COMMAND DOCS hushset", "set\nsummary\n"),
        ("ACL SETUSER other +hushset", "ERR Error in ACL SETUSER modifier '+hushset': Unknown command"),
        ("MULTI; DEL k", "ERR unknown command 'DEL'"),
        ("EXEC", "EXECABORT"),
        ("MULTI; hushset k x", "QUEUED"),
        ("EXEC", "OK"),
    ] {
        let reply = client.query(line);
        assert!(reply.starts_with(expected), "{line}: {reply}");
    }
    let name = CONFIG.to_uppercase();
    assert_eq!(
        client.text(&format!("{CONFIG} what")),
        format!("ERR unknown subcommand 'what'. Try {name} HELP.")
    );
    assert!(client.query(&format!("{CONFIG} HELP")).starts_with(&format!("{name} <subcommand>")));
    let statistics = client.query("INFO commandstats");
    assert!(
        statistics.contains("cmdstat_set:") && statistics.contains("cmdstat_config|set:"),
        "{statistics}"
    );
    assert!(!statistics.contains("hush") && !client.query("COMMAND").contains("hush"));
    assert!(client.query("AUTH app any; hushset k v").starts_with("NOPERM"));
}
