//! Bodies without a content type, or with the one that `curl -d` adds.

use super::*;

const FORM: &str = "application/x-www-form-urlencoded";
const UNTYPED: [Option<&str>; 3] =
    [None, Some(FORM), Some("Application/X-WWW-Form-Urlencoded; charset=UTF-8")];

async fn send(fixture: &Fixture, route: &str, kind: Option<&str>, body: &[u8]) -> (u16, Value) {
    let (method, path) = route.split_once(' ').unwrap();
    let mut request = Request::builder().method(method).uri(path);
    if let Some(kind) = kind {
        request = request.header("content-type", kind);
    }
    let response = fixture.send(request.body(Body::from(body.to_vec())).unwrap()).await;
    (response.status().as_u16(), serde_json::from_slice(&bytes(response).await).unwrap())
}

fn bulk(value: impl AsRef<[u8]>) -> Frame {
    Frame::Bulk(value.as_ref().to_vec().into())
}

#[tokio::test]
async fn an_envelope_stores_its_value_and_ttl() {
    let fixture = Fixture::new();
    for kind in UNTYPED {
        for (body, stored, ttl) in [
            (r#"{"value":"10","ttl_hours":1}"#, "10", json!(3600.0)),
            (r#" {"ttl":"90s", "value":"{\"a\":1}"} "#, r#"{"a":1}"#, json!(90.0)),
            (r#"{"value":{"a":1.50},"ttl_seconds":60}"#, r#"{"a":1.50}"#, json!(60.0)),
            (r#"{"value":"","ttl_hours":null}"#, "", Value::Null),
            (r#"{"value":null}"#, "null", Value::Null),
        ] {
            let (status, answer) = send(&fixture, "PUT /api/cache/k", kind, body.as_bytes()).await;
            assert_eq!((status, &answer["ttl_seconds"]), (200, &ttl), "{body}");
            assert_eq!(fixture.command(&["GET", "k"]), bulk(stored), "{body}");
        }
    }
}

#[tokio::test]
async fn other_bodies_are_stored_unchanged() {
    let fixture = Fixture::new();
    let envelope = br#"{"value":"10","ttl_hours":1}"#;
    let typed = ["text/plain", "application/octet-stream"].map(|kind| (Some(kind), &envelope[..]));
    let others: [&[u8]; 10] = [
        b"",
        b"value=10&ttl_hours=1",
        b"a+b%20c",
        b"\"10\"",
        b"[1,null,null,null]",
        b"{}",
        b"{not json}",
        br#"{"value":21.5,"unit":"C","ttl":"1h"}"#,
        b"{\"value\":1,\"ttl\":\"1h\"}\n{\"value\":2}",
        b"{\"value\":\"\xff\"}",
    ];
    let untyped = UNTYPED.into_iter().flat_map(|kind| others.map(|body| (kind, body)));
    for (kind, body) in typed.into_iter().chain(untyped) {
        let (status, answer) = send(&fixture, "PUT /api/cache/k", kind, body).await;
        assert_eq!((status, &answer["ttl_seconds"]), (200, &Value::Null), "{answer}");
        assert_eq!(fixture.command(&["GET", "k"]), bulk(body));
    }
}

#[tokio::test]
async fn a_bad_ttl_is_an_error_and_keeps_the_old_value() {
    let fixture = Fixture::new();
    fixture.command(&["SET", "k", "old"]);
    for kind in [None, Some(FORM), Some("application/json")] {
        for (ttl, expected) in [
            (r#""ttl_hours":-1"#, "ttl_hours must be a duration"),
            (r#""ttl_hours":"1""#, "ttl_hours must be a number"),
            (r#""ttl":60"#, "use ttl_seconds"),
            (r#""ttl":"soon""#, "ttl must be a duration"),
            (r#""ttl":"1h","ttl_hours":1"#, "only one of"),
            (r#""ttl_hour":1"#, "unknown field `ttl_hour`"),
            (r#""ttl_hours":"#, "line 1 column"),
        ] {
            let body = format!(r#"{{"value":"new",{ttl}}}"#);
            let (status, problem) = send(&fixture, "PUT /api/cache/k", kind, body.as_bytes()).await;
            assert_eq!(status, 400, "{body}");
            assert!(problem["detail"].as_str().unwrap().contains(expected), "{problem}");
        }
    }
    assert_eq!(fixture.command(&["GET", "k"]), bulk("old"));
}

#[tokio::test]
async fn the_other_routes_accept_untyped_json() {
    for kind in UNTYPED {
        let fixture = Fixture::new();
        for (route, body, expected) in [
            ("PUT /api/stores/0/strings/n", r#"{"value":"10"}"#, 200),
            ("POST /api/stores/0/counters/n", r#"{"by":5}"#, 200),
            ("PUT /api/stores/0/keys/n/ttl", r#"{"ttl":"1h"}"#, 200),
            ("PUT /api/stores/0/hashes/h/fields/f", r#"{"value":"7"}"#, 200),
            ("PUT /api/stores/0/hashes/h/fields/f", r#"{"value":"8","ttl":"1h"}"#, 400),
            ("POST /api/cache/batch/put", r#"{"items":[{"key":"b","value":"x"}]}"#, 200),
            ("POST /api/command", r#"["APPEND","b","y"]"#, 200),
            ("POST /api/command", "command=PING", 400),
        ] {
            let (status, answer) = send(&fixture, route, kind, body.as_bytes()).await;
            assert_eq!(status, expected, "{route}: {answer}");
        }
        assert_eq!(fixture.command(&["GET", "n"]), bulk("15"));
        assert_eq!(fixture.command(&["HGET", "h", "f"]), bulk("7"));
        assert_eq!(fixture.command(&["GET", "b"]), bulk("xy"));
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(39),
        ..ProptestConfig::default()
    })]

    #[test]
    fn any_string_in_an_untyped_envelope_is_stored_exactly(text in prop_oneof![
        any::<String>(),
        json_value().prop_map(|value| value.to_string()),
    ]) {
        let body = json!({"value": text, "ttl_seconds": 2}).to_string();
        let opened = envelope::open(&axum::http::HeaderMap::new(), body.as_bytes());
        prop_assert_eq!(opened, Ok((text.into_bytes().into(), Some(2000))));
    }
}
