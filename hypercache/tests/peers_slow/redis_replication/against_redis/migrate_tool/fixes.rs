//! Each printed fix is applied as printed, and removes its difference.

use std::process::Command;

use hypercache_fixtures::certificates::Authority;
use hypercache_test_support::{Outcome, Port, REDIS_8, Redis, TestNode, program, temp_dir, tool};

/// The source's flags, the target's flags or commands, and the differences. One after `!` remains, and has no fix.
const CASES: [(&str, &str, &str); 8] = [
    (
        "--appendonly yes --appendfsync always --maxmemory 64mb --maxmemory-policy volatile-ttl --databases 32 \
         --notify-keyspace-events Exn --maxclients 500 --proto-max-bulk-len 2gb --client-query-buffer-limit 2gb",
        "CONFIG SET maxclients 100 timeout 3600",
        "appendonly is;appendfsync is;maxmemory is;maxmemory-policy is;databases is;notify-keyspace-events is;\
         maxclients is;proto-max-bulk-len is;client-query-buffer-limit is;timeout is",
    ),
    (
        "--maxmemory-policy allkeys-lrm --proto-max-bulk-len 4gb --client-query-buffer-limit 8gb --databases 100",
        "",
        "!maxmemory-policy is;!proto-max-bulk-len is;!client-query-buffer-limit is;!databases is",
    ),
    ("--save 60 1000 --rename-command FLUSHALL x --rename-command DEBUG y", "", "save is;FLUSHALL;DEBUG"),
    (
        "--appendonly yes --appendfsync always --save 60 1",
        "CONFIG SET appendonly yes appendfsync always;SELECT 1;SET key 1;\
         STORE ALTER db1 PERSISTENCE disabled FSYNC no EVICTION random TTL 1h",
        "appendonly is;appendfsync is;save is;maxmemory-policy is;default TTL",
    ),
    (
        "--user a on >1 ~* +get --user b on >2 ~b +get --user c on >3 --user d off --user e on >5 --user f on nopass",
        "ACL SETUSER a on >1 ~a +get;ACL SETUSER b on >2 ~* +@all;ACL SETUSER c on >x;ACL SETUSER d on >4;\
         ACL SETUSER e on nopass",
        "a has permissions;b has more;c has a password;d is disabled;e has a password;f can log in",
    ),
    ("--bind 0.0.0.0", "--resp-addr 0.0.0.0:0 --protected-mode no", "protected-mode is"),
    ("--protected-mode no", "--resp-addr 0.0.0.0:0 --protected-mode no", "bind is"),
    (
        "--port 0 --tls-port PORT --tls-cert-file CERT --tls-key-file KEY --tls-ca-cert-file CA",
        "",
        "loss of access: tls-auth-clients is;loss of encryption: port is",
    ),
];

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

fn assert_removed(differences: &str, reports: &[String]) {
    let last = reports.last().unwrap();
    assert!(last.contains("safe to switch"), "{last}");
    for difference in differences.split(';') {
        let text = difference.trim_start_matches('!');
        assert!(reports[0].contains(text), "{text}: {}", reports[0]);
        let fix = last.split_once(text).and_then(|(_, rest)| rest.lines().nth(1));
        assert_eq!(fix, (text != difference).then_some("  no fix exists"), "{text}: {last}");
    }
}

#[test]
fn each_printed_fix_removes_its_difference() {
    let authority = Authority::new();
    let files = authority.sign(&["localhost", "127.0.0.1"]);
    let [ca, cert, key] = [authority.file(), files.cert, files.key].map(|path| path.display().to_string());
    for (source_flags, target, differences) in CASES {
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
        if target.contains("db1") {
            source.client().query("SELECT 1;SET key 1");
        }
        let (flags, commands) = if target.starts_with("--") { (target, "") } else { ("", target) };
        let (mut variables, mut arguments) = (String::new(), flags.to_owned());
        let mut reports = Vec::new();
        while reports.last().is_none_or(|report: &String| report.contains("fix: ")) {
            assert!(reports.len() < 5, "{reports:#?}");
            let addresses = "HYPERCACHE_RESP_ADDR=127.0.0.1:0 HYPERCACHE_HTTP_ADDR=127.0.0.1:0";
            let line =
                format!("{addresses} HYPERCACHE_PERSISTENCE=disabled {variables} exec \"$0\" {arguments}");
            let mut node = TestNode::spawn(
                tool("bash").args(["-c", &line]).arg(program()).current_dir(directory.path()),
            );
            if reports.is_empty() && !commands.is_empty() {
                assert_eq!(node.query(commands), "OK");
            }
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
        assert_removed(differences, &reports);
    }
}
