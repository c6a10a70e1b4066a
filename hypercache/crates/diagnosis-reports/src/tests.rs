mod sample;

use hypercache_resp::{Protocol, ReplyWriter};
use serde::Serialize;
use serde_json::{Value, json};

use crate::client_rules::Rules;
use crate::clients::Clients;
use crate::comparison::Comparison;
use crate::coverage::Coverage;
use crate::findings::Diagnosis;
use crate::prefixes::Prefixes;
use crate::queues::Queues;
use crate::resp::{Fields, Spelling};
use crate::tests::sample::sample;
use crate::timeline::Timeline;
use crate::why::Life;

/// 2027-01-05 15:33:20 UTC.
const NOW: u64 = 1_799_163_200_000;

#[track_caller]
fn check(lines: &[String], expected: &str) {
    let page = lines.join("\n");
    assert!(page == expected.trim_start_matches('\n'), "\n{page}\n");
}

fn why(key: &[u8], report: &Value, now: u64) -> Vec<String> {
    sample::<Life>(report.clone()).lines(key, now)
}

fn findings(report: &Value, now: u64) -> Vec<String> {
    sample::<Diagnosis>(report.clone()).lines(&[], now)
}

fn timeline(report: &Value, now: u64) -> Vec<String> {
    sample::<Timeline>(report.clone()).lines(now)
}

fn comparison(report: &Value, now: u64) -> Vec<String> {
    sample::<Comparison>(report.clone()).lines(now)
}

fn prefixes(report: &Value, by: Option<&str>) -> Vec<String> {
    sample::<Prefixes>(report.clone()).lines(by, &[])
}

fn queues(report: &Value) -> Vec<String> {
    sample::<Queues>(report.clone()).lines(sample::<Coverage>(report.clone()).missing())
}

fn clients(report: &Value, by: Option<&str>) -> Vec<String> {
    sample::<Clients>(report.clone()).lines(by, &[])
}

fn client(name: &str) -> Value {
    json!({ "via": "resp", "client": 7, "name": name, "address": "10.0.0.7:5000", "user": "default" })
}

fn event(kind: &str, seconds_ago: u64, by: &Value, ttl_ms: Option<u64>) -> Value {
    json!({
        "event": kind, "at": NOW - seconds_ago * 1000, "by": by, "size_bytes": 2048, "ttl_ms": ttl_ms,
        "age_seconds": 290, "idle_seconds": 12, "hits": 3,
    })
}

fn key_report(state: &str, events: &[Value], flushed: &Value) -> Value {
    json!({
        "state": state, "type": "string", "encoding": "raw", "size_bytes": 2048, "ttl_ms": 3_300_000,
        "age_seconds": 300, "idle_seconds": 12, "hits": 3, "written_at": NOW - 300_000, "policy": "lru",
        "written_by": { "trace_id": null }, "limit_bytes": 1 << 20, "flushed": flushed, "events": events,
    })
}

#[test]
fn a_remedy_is_printed_on_one_line_and_rules_are_listed() {
    let line =
        "RULE SET limit-exporter-3fa9 NAME exporter HOST 10.0.0.41 COMMANDS set PREFIX 'a  b:' RATE 2 FOR 1h";
    let (mut report, shown) = (diagnosis(), |lines: Vec<String>| lines.join("\n"));
    report["findings"][0]["remedy"] = line.into();
    report["findings"][0]["remedy_details"] = json!({ "summary": "The rule limits SET." });
    report["rules"] = json!([{ "headline": "The rule r refuses KEYS for another 5 min." }]);
    let page = shown(findings(&report, NOW));
    assert!(page.contains(&format!("\n  Remedy:   {line}\n            The rule limits SET.\n")), "{page}");
    assert!(page.contains("\n[rule] The rule r refuses KEYS for another 5 min.\n"), "{page}");

    let mut report = diagnosis();
    report["findings"][0]["remedies"] = json!([{ "summary": "The rule r was set." }]);
    assert!(shown(timeline(&report, NOW)).contains("\n  Remedy:   The rule r was set.\n"));
}

fn change() -> Value {
    json!({ "time": NOW - 260_000, "client": "10.0.0.41", "detail": "the first use of this pattern" })
}

fn diagnosis() -> Value {
    json!({
        "status": "critical", "summary": "1 problem found, 1 critical.", "from": NOW - 3_600_000, "to": NOW,
        "findings": [{
            "kind": "data-evicted", "severity": "critical", "store": "default", "culprit": "export:*",
            "headline": "exporter at 10.0.0.41 has filled 89 % of the store with export:* since 15:29 UTC, which \
                evicts session:*.",
            "evidence": "Its 52K keys take 57 MiB.", "action": "Stop or slow down these writes.", "trace_id": null,
            "since": NOW - 260_000, "started": NOW - 260_000, "ended": NOW - 20_000, "cause": change(),
            "symptoms": [
                { "kind": "data-evicted", "culprit": "session:*" }, { "kind": "needs-memory", "culprit": "default" },
            ],
        }],
        "forecasts": [{ "culprit": "node-1", "evidence": "The disk is full in 3 d." }],
        "notices": [{ "headline": "web misses v2:page:*.", "since": NOW - 40_000 }],
        "shifts": [
            { "headline": "Writes rose from 20 to 900 per second.", "summary": "More.", "since": NOW - 240_000 },
            { "summary": "CPU time rose from 1 % to 9 %.", "measure": "cpu", "since": NOW - 230_000 },
        ],
        "changes": [change()], "gaps": [{ "from": NOW - 3_600_000, "to": NOW - 3_000_000 }],
    })
}

fn compared() -> Value {
    json!({
        "conclusion": "exporter has begun to write export:*.", "before_incident": true,
        "summary": "2 totals changed. Writes rose from 20 to 900 per second. Only 30 s of the baseline was recorded.",
        "period": { "from": NOW - 65_000, "to": NOW - 5000 }, "baseline": { "from": NOW - 335_000, "to": NOW - 275_000 },
        "shifts": [
            {
                "measure": "writes", "summary": "Writes rose from 20 to 900 per second. Mostly: host 10.0.0.41.",
                "unit": "per_second", "before": 20, "after": 900, "repeats": null,
                "rows": [{ "label": "SET from exporter", "share": 0.9 }, { "label": "DEL from web", "share": 0.1 }],
                "flows": [{ "command": "SET", "pattern": "export:*", "host": "10.0.0.41", "share": 0.9 }],
            },
            {
                "measure": "cpu", "summary": "CPU time rose from 1.0 % to 40.0 % of a core.", "harmful": true,
                "unit": "cores", "before": 0.01, "after": 0.4, "repeats": "writes", "rows": [],
                "subjects": [{ "dimension": "client", "name": "exporter", "share": 1.0 }],
            },
        ],
        "changes": [change()],
    })
}

fn tables() -> Value {
    json!({
        "prefixes": [
            {
                "store": "default", "prefix": "page:*", "keys": 12_400, "memory_bytes": 3 << 20, "no_ttl_ratio": 0.0,
                "misses": 0, "role": "cache", "writers": [{ "client": "web" }],
                "recent": { "reads_per_second": 950.0, "writes_per_second": 0.0, "hit_ratio": 0.996 },
            },
            {
                "store": "default", "prefix": "用户:*", "keys": 7, "memory_bytes": 1 << 20, "no_ttl_ratio": 1.0,
                "misses": 0, "role": "unknown", "recent": { "reads_per_second": 0.0, "hit_ratio": null },
            },
        ],
        "queues": [{
            "store": "jobs", "key": "mail", "role": "work", "depth": 1200, "backlog": 1200, "in_per_second": 40.0,
            "out_per_second": 0.0, "consumers": 0, "seconds_since_consumed": 95.0, "last_consumer": "10.0.0.9:6000",
            "groups": [{ "name": "senders", "lag": 1200, "pending": 2, "oldest_pending_seconds": 95.0, "consumers": 1 }],
        }],
        "clients": [
            {
                "name": "web", "user": "app", "library": "redis-py", "cpu_seconds": 12.5, "errors": 0,
                "recent": { "cpu_ratio": 0.12, "commands_per_second": 3400.0 },
            },
            { "name": "", "user": "default", "library": "", "host": "10.0.0.9", "cpu_seconds": 0.002, "errors": 4 },
        ],
    })
}

#[test]
fn why_begins_with_the_fate_of_the_key() {
    let (web, none) = (client("web"), Value::Null);
    let created = event("created", 300, &web, Some(3_600_000));
    let after = |kind, by, ttl| vec![event(kind, 10, by, ttl), created.clone()];
    let flush = json!({ "at": NOW - 5000, "by": client("admin") });
    let (hidden, job) = (json!({ "via": "resp" }), json!({ "via": "bulk", "job": "j1" }));
    let flushed = "was deleted 5 s ago, when the store was flushed.";
    for (state, events, flush, expected) in [
        ("present", vec![], &flush, "exists and expires in 55 min."),
        ("never_seen", vec![], &none, "does not exist, and this store has no record of it."),
        ("deleted", after("deleted", &web, None), &flush, "was deleted 10 s ago by web at 10.0.0.7:5000."),
        ("deleted", after("deleted", &hidden, None), &none, "was deleted 10 s ago."),
        ("deleted", after("deleted", &job, None), &none, "was deleted 10 s ago in bulk job j1."),
        ("deleted", vec![created.clone(), event("deleted", 400, &web, None)], &flush, flushed),
        ("deleted", vec![], &none, "was deleted."),
        ("expired", after("expired", &none, Some(0)), &none, "expired 10 s ago."),
        ("expired", after("expired", &none, None), &none, "expired 10 s ago with its last field."),
        ("expired", vec![created.clone()], &none, "expired."),
        ("evicted", vec![], &none, "was evicted."),
    ] {
        assert_eq!(why(b"k", &key_report(state, &events, flush), NOW)[0], format!("\"k\" {expected}"));
    }
    check(
        &why(b"page:1", &key_report("evicted", &after("evicted", &none, Some(3_310_000)), &none), NOW),
        r#"
"page:1" was evicted 10 s ago to free memory.
Store:   eviction policy lru, memory limit 1 MB
Value:   2 KB in memory, 55 min of its TTL left
Reads:   3 in 4 min 50 s, idle for the last 12 s
History: 5 min ago  created by web at 10.0.0.7:5000, TTL 1 h"#,
    );
}

#[test]
fn why_fits_eight_lines_and_names_the_last_writer() {
    let mut traced = client("cleaner");
    traced["trace_id"] = "abc".into();
    for state in ["present", "deleted", "expired", "evicted", "never_seen"] {
        for flush in [Value::Null, json!({ "at": NOW, "by": traced })] {
            for (newest, count) in
                [state, "ttl_changed"].into_iter().flat_map(|it| [0, 1, 5, 62].map(|n| (it, n)))
            {
                let mut events = vec![event(newest, 1, &traced, Some(5))];
                events
                    .extend((0..count).map(|n| event("ttl_changed", 2, &client(&format!("c{n}")), Some(5))));
                events.push(event("created", 3, &client("writer"), None));
                let lines = why(b"k", &key_report(state, &events, &flush), NOW);
                assert!(
                    lines.len() <= 8 && lines[lines.len() - 1].contains("created by writer"),
                    "{lines:#?}"
                );
            }
        }
    }
}

#[test]
fn an_incident_has_its_headline_and_its_action_first() {
    check(
        &findings(&diagnosis(), NOW),
        "
Critical: 1 problem found, 1 critical.

[critical] exporter at 10.0.0.41 has filled 89 % of the store with export:*
           since 15:29 UTC, which evicts session:*.
  Action:   Stop or slow down these writes.
  Symptoms: data-evicted (session:*), needs-memory (default)
  Cause:    the first use of this pattern by 10.0.0.41, 4 min ago
  Evidence: Its 52K keys take 57 MiB.
  Finding:  data-evicted: export:* (store default), began 4 min ago

[forecast] node-1: The disk is full in 3 d.
[change] 40 s ago: web misses v2:page:*.
[change] 4 min ago: Writes rose from 20 to 900 per second. Also changed:
         CPU time.",
    );
    let past = timeline(&diagnosis(), NOW).join("\n");
    for part in
        ["the last 1 h (14:33:20 to 15:33:20 UTC)", "(15:29:00 UTC), lasted 4 min", "no history for 10 min"]
    {
        assert!(past.contains(part), "{part} is not in\n{past}");
    }
}

#[test]
fn a_comparison_has_its_conclusion_first() {
    check(
        &comparison(&compared(), NOW),
        "
exporter has begun to write export:*.
Only 30 s of the baseline was recorded.
Period:   the last 1 min (15:32:15 to 15:33:15 UTC)
Baseline: 1 min before the incident (15:27:45 to 15:28:45 UTC)

TOTAL               BEFORE  AFTER  EXPLAINED BY
Writes                20/s  900/s   90 % SET from exporter
                                    10 % DEL from web
CPU time (harmful)     1 %   40 %  see Writes

Events:
15:29:00 UTC  4 min ago  the first use of this pattern by 10.0.0.41",
    );
}

#[test]
fn a_finding_that_was_recorded_without_a_headline_shows_its_title() {
    let mut report = diagnosis();
    report["findings"][0]["headline"] = Value::Null;
    let page = timeline(&report, NOW).join("\n");
    for part in ["\n[critical] data-evicted: export:* (store default)\n", "\n  Time:     began 4 min ago"] {
        assert!(page.contains(part), "{part} is not in\n{page}");
    }
}

#[test]
fn resp_has_the_order_and_the_number_forms_of_the_type() {
    #[derive(Serialize)]
    struct Inner {
        z_count: u64,
        a_ratio: f64,
    }
    #[derive(Serialize)]
    struct Outer {
        rows: Vec<Inner>,
        #[serde(flatten)]
        inner: Inner,
        others: (bool, Option<u64>, &'static str),
    }
    let inner = |z_count, a_ratio| Inner { z_count, a_ratio };
    let report =
        Outer { rows: vec![inner(u64::MAX, 0.1)], inner: inner(1, 1.0), others: (true, None, "\"é_") };
    let expected = "%4 $4 rows *1 %2 $7 z-count :9223372036854775807 $7 a-ratio ,0.1 $7 z-count :1 $7 a-ratio ,1 \
                    $6 others *3 #t _ $4 \"é_ ";
    for (spelling, expected) in
        [(Spelling::Hyphens, expected), (Spelling::Underscores, &expected.replace('-', "_"))]
    {
        let mut reply = ReplyWriter::new(Protocol::Resp3);
        Fields::of(&report).write(spelling, 0, &mut reply);
        assert_eq!(String::from_utf8_lossy(reply.bytes()).replace("\r\n", " "), expected);
    }
}

#[test]
fn tables_are_aligned_and_have_no_empty_columns() {
    check(
        &prefixes(&tables(), None),
        "
page:* uses the most memory: 3 MB, 75 % of the listed total.

PATTERN  MEMORY   KEYS  NO TTL  READS/S    HITS  ROLE   TOP WRITER
page:*     3 MB  12.4K     0 %      950  99.6 %  cache  web
用户:*     1 MB      7   100 %        0       -  -      -",
    );
    assert_eq!(prefixes(&tables(), Some("MISSES"))[0], "No pattern has had any misses.");
    check(
        &queues(&tables()),
        "
mail in store jobs has a backlog of 1.2K entries, growing by 40 per second.
It has no consumer. The last one was 10.0.0.9:6000, 95 s ago.

QUEUE  STORE  ROLE  BACKLOG  IN/S  OUT/S  CONSUMERS  CONSUMED
mail   jobs   work     1.2K    40      0          0  95 s ago

STREAM  STORE  GROUP     LAG  PENDING  OLDEST PENDING  CONSUMERS
mail    jobs   senders  1.2K        2      1 min 35 s          1",
    );
    check(
        &clients(&tables(), None),
        "
web uses the most CPU: 12 % of a core, at 3.4K commands/s.

CLIENT    USER     LIBRARY    CPU  COMMANDS/S  CPU TIME  ERRORS
web       app      redis-py  12 %        3.4K    12.5 s       0
10.0.0.9  default  -          0 %           0      2 ms       4",
    );
    let partial = json!({ "queues": [], "missing_nodes": [{ "node": "node-2", "reason": "timeout" }] });
    check(&queues(&partial), "No queues found.\nIncomplete: no reply from node-2 (timeout).");
}

/// The JSON pointers to all values in a document.
fn pointers(value: &Value, path: &str) -> Vec<String> {
    let children: Vec<(String, &Value)> = match value {
        Value::Object(map) => map.iter().map(|(name, child)| (name.clone(), child)).collect(),
        Value::Array(items) => items.iter().enumerate().map(|(at, child)| (at.to_string(), child)).collect(),
        _ => Vec::new(),
    };
    let nested = children.into_iter().flat_map(|(name, child)| pointers(child, &format!("{path}/{name}")));
    nested.chain([path.to_owned()]).collect()
}

/// Renders the report with each of its fields replaced by each extreme value that the field's type allows.
fn check_extremes<T>(fields: Value, lines: impl Fn(&T) -> Vec<String>)
where
    T: hypercache_server_http::openapi::schema::Schema + Serialize + serde::de::DeserializeOwned,
{
    let original = json!(sample::<T>(fields));
    let mut rendered = 0;
    for pointer in pointers(&original, "") {
        for value in [json!(UNSAFE_TEXT), json!(u64::MAX), Value::Null] {
            let mut report = original.clone();
            *report.pointer_mut(&pointer).unwrap() = value;
            let Ok(report) = serde_json::from_value(report) else { continue };
            let all = lines(&report).concat();
            assert!(!all.contains(|c: char| c.is_control() || "\u{202e}\u{2028}".contains(c)), "{pointer}");
            rendered += 1;
        }
    }
    assert!(rendered > 15, "{rendered}");
}

const UNSAFE_TEXT: &str = "a\r\n+OK\x1b[2J\u{9b}\u{202e}\u{2028}";

#[test]
fn no_field_can_inject_a_control_character_or_cause_a_panic() {
    let events = [event("deleted", 1, &client("a"), Some(1)), event("created", 2, &client("b"), None)];
    for state in ["present", "deleted", "never_seen"] {
        let report = key_report(state, &events, &json!({ "by": client("c") }));
        check_extremes(report, |it: &Life| it.lines(UNSAFE_TEXT.as_bytes(), NOW));
    }
    let missing = [sample(json!({ "node": UNSAFE_TEXT, "reason": UNSAFE_TEXT }))];
    let mut current = diagnosis();
    current["findings"][0]["remedy_details"] = json!({});
    check_extremes(current, |it: &Diagnosis| it.lines(&missing, NOW));
    check_extremes(diagnosis(), |it: &Timeline| it.lines(NOW));
    check_extremes(compared(), |it: &Comparison| it.lines(NOW));
    check_extremes(tables(), |it: &Prefixes| it.lines(None, &[]));
    check_extremes(tables(), |it: &Queues| it.lines(&[]));
    check_extremes(tables(), |it: &Clients| it.lines(None, &[]));
    check_extremes(json!({ "rules": [{ "commands": ["get"] }] }), |it: &Rules| it.lines(&[]));
    let answer = |key: &[u8]| why(key, &json!({ "state": "expired" }), NOW).remove(0);
    assert_eq!(answer(b"caf\xc3\xa9\xff\n"), r#""café\xff\n" expired."#);
    let (start, end) = ("a".repeat(22), "b".repeat(22));
    assert_eq!(answer((start.repeat(999) + &end).as_bytes()), format!("\"{start}...{end}\" expired."));
}
