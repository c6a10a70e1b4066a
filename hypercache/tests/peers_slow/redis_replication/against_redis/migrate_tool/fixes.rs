//! Each printed fix is applied as printed, and removes its difference.

use std::process::Command;

use hypercache_fixtures::certificates::Authority;
use hypercache_test_support::{Outcome, Port, REDIS_8, Redis, TestNode, program, temp_dir, tool};

/// The source's flags, the target's flags, and the differences. One after `!` remains, and must say that it has no fix.
const CASES: [(&str, &str, &str); 8] = [
    (
        "--appendonly yes --appendfsync always --maxmemory 64mb --maxmemory-policy volatile-ttl --databases 32 \
         --notify-keyspace-events Exn --maxclients 500 --proto-max-bulk-len 2gb --client-query-buffer-limit 2gb",
        "--max-connections 100 --config idle.yaml",
        "appendonly is;appendfsync is;maxmemory is;maxmemory-policy is;databases is;notify-keyspace-events is;\
         maxclients is;proto-max-bulk-len is;client-query-buffer-limit is;timeout is",
    ),
    (
        "--maxmemory-policy allkeys-lrm --proto-max-bulk-len 4gb --client-query-buffer-limit 8gb --databases 100",
        "",
        "!maxmemory-policy is;!proto-max-bulk-len is;!client-query-buffer-limit is;!databases is",
    ),
    (
        "--save 60 1000 --maxmemory-policy allkeys-lfu --rename-command FLUSHALL x --rename-command DEBUG y",
        "--config stores.yaml",
        "save is;default TTL;on the store pages;disabled DEBUG",
    ),
    (
        "--appendonly yes --appendfsync always",
        "--config stores.yaml",
        "appendonly is yes on the source but no on the store",
    ),
    (
        "--user a on >1 ~* +get --user b on >2 ~b +get --user c on >3 ~* +get --user d off --user e on >5 --user f on nopass",
        "--config users.yaml",
        "user a has permissions;user b has more;user c has a password;user d is disabled;user e has a password;user f can",
    ),
    ("--bind 0.0.0.0", "--resp-addr 0.0.0.0:0 --protected-mode no", "protected-mode is"),
    ("--protected-mode no", "--resp-addr 0.0.0.0:0 --protected-mode no", "bind is"),
    (
        "--port 0 --tls-port PORT --tls-cert-file CERT --tls-key-file KEY --tls-ca-cert-file CA",
        "",
        "loss of access: tls-auth-clients is;loss of encryption: port is",
    ),
];
const FILES: [(&str, &str); 3] = [
    ("idle.yaml", "network: {idle_timeout: 1h}"),
    ("stores.yaml", "stores: [{name: default, default_ttl: 1h}, {name: pages, index: 1}]"),
    ("users.yaml", "security: {users_file: users.acl}"),
];
const USERS: &str =
    "user a on >1 ~a +get\nuser b on >2 ~* +@all\nuser c on >x ~* +get\nuser d on >4\nuser e on nopass\n";

/// Runs a fix's command, or adds its variable or flags to the target's next start.
fn apply(fix: &str, variables: &mut String, arguments: &mut String) {
    if let Some((_, line)) = fix.split_once("run: ") {
        return assert_eq!(Outcome::of(tool("sh").args(["-c", line])).text().trim(), "OK", "{line}");
    }
    match fix.split('`').nth(1).expect(fix) {
        words if words.starts_with("HYPERCACHE_") => words.clone_into(variables),
        words if words.starts_with("--resp-addr") => {
            *arguments = arguments.replace("--resp-addr 0.0.0.0:0", words)
        }
        words if !arguments.contains(words) => *arguments += &format!(" {words}"),
        _ => {}
    }
}

#[test]
fn each_printed_fix_removes_its_difference() {
    let authority = Authority::new();
    let files = authority.sign(&["localhost", "127.0.0.1"]);
    let [ca, cert, key] = [authority.file(), files.cert, files.key].map(|path| path.display().to_string());
    for (source_flags, target_flags, differences) in CASES {
        let (port, directory) = (Port::reserve(), temp_dir());
        let fill = |text: &str| {
            let text =
                text.replace(" PORT", &format!(" {}", port.number())).replace(" CA ", &format!(" {ca} "));
            text.replace(" CERT", &format!(" {cert}")).replace(" KEY", &format!(" {key}"))
        };
        let flags = fill(&format!("{source_flags} "));
        let source = Redis::start(REDIS_8, &Vec::from_iter(flags.split_whitespace()));
        let is_tls = source_flags.contains("--tls-port");
        let from = if is_tls { format!("rediss://{}", port.address()) } else { source.address.to_string() };
        if target_flags.contains("stores") {
            source.client().query("SELECT 1;SET key 1");
        }
        for (name, text) in FILES.into_iter().chain([("users.acl", USERS)]) {
            std::fs::write(directory.path().join(name), text).unwrap();
        }
        let (mut variables, mut arguments) = (String::new(), target_flags.to_owned());
        let mut reports = Vec::new();
        while reports.last().is_none_or(|report: &String| report.contains("fix: ")) {
            assert!(reports.len() < 5, "{reports:#?}");
            let addresses = "HYPERCACHE_RESP_ADDR=127.0.0.1:0 HYPERCACHE_HTTP_ADDR=127.0.0.1:0";
            let line =
                format!("{addresses} HYPERCACHE_PERSISTENCE=disabled {variables} exec \"$0\" {arguments}");
            let mut node = TestNode::spawn(
                tool("bash").args(["-c", &line]).arg(program()).current_dir(directory.path()),
            );
            let scheme = if arguments.contains("--tls-require") { "rediss" } else { "redis" };
            let migrate = |flags: &[&str]| {
                let mut command = Command::new(program());
                command.args([
                    "migrate",
                    "--from",
                    &from,
                    "--to",
                    &format!("{scheme}://127.0.0.1:{}", node.resp.port()),
                ]);
                command.args([
                    "--cacert",
                    &ca,
                    "--cert",
                    &cert,
                    "--key",
                    &key,
                    "--method",
                    "scan",
                    "--replace",
                ]);
                Outcome::of(command.args(flags)).text()
            };
            let report = migrate(&[]);
            for fix in report.lines().filter_map(|line| line.strip_prefix("  fix: ")) {
                if let Some(group) = fix.strip_prefix("add --carry-over ").filter(|_| !fix.contains("run: "))
                {
                    migrate(&["--accept-loss", "access", "--carry-over", group]);
                } else {
                    apply(&fill(fix), &mut variables, &mut arguments);
                }
            }
            node.stop();
            reports.push(report);
        }
        let last = reports.last().unwrap();
        assert!(last.contains("safe to switch"), "{last}");
        for difference in differences.split(';') {
            let text = difference.trim_start_matches('!');
            assert!(reports[0].contains(text), "{text}: {}", reports[0]);
            let fix = last.split_once(text).and_then(|(_, rest)| rest.lines().nth(1));
            assert_eq!(fix, (text != difference).then_some("  no fix exists"), "{text}: {last}");
        }
    }
}
