//! JSON documents by path.

use super::*;

const URL: &str = "/api/stores/default/json/doc";

#[tokio::test]
async fn a_document_is_read_and_written_by_path_and_keeps_its_key_order() {
    let fixture = Fixture::new();
    for (method, query, body) in [
        ("PUT", "", r#"{"z":1,"a":{"n":1},"b":{"n":2},"gone":0}"#),
        ("PUT", "?path=$..n", "9007199254740993"),
        ("PUT", "?path=$.c&nx=true", "null"),
        ("PATCH", "?path=$.a", r#"{"n":null,"m":true}"#),
        ("DELETE", "?path=$.gone", ""),
    ] {
        let (status, problem) = fixture.call(method, &format!("{URL}{query}"), body).await;
        assert_eq!(status, StatusCode::NO_CONTENT, "{method} {query}: {problem}");
    }
    let patch = Request::patch(URL).header("content-type", "application/merge-patch+json");
    assert_eq!(fixture.send(patch.body(Body::from(r#"{"z":2}"#)).unwrap()).await.status(), 204);
    let response = bytes(fixture.send(Request::get(URL).body(Body::empty()).unwrap()).await).await;
    assert_eq!(
        String::from_utf8(response).unwrap(),
        r#"{"key":"doc","store":"default","value":{"z":2,"a":{"m":true},"b":{"n":9007199254740993},"c":null}}"#
    );
    for (path, matches) in [("$..m", json!([true])), ("$.c", json!([null])), ("$.none", json!([]))] {
        assert_eq!(fixture.call("GET", &format!("{URL}?path={path}"), "").await.1["matches"], matches);
    }
    assert_eq!(fixture.call("DELETE", URL, "").await.0, StatusCode::NO_CONTENT);
    for method in ["GET", "DELETE"] {
        assert_eq!(fixture.call(method, URL, "").await.1["code"], "NO_SUCH_KEY");
    }
}

#[tokio::test]
async fn a_refused_request_changes_nothing() {
    let fixture = Fixture::new();
    fixture.command(&["JSON.SET", "doc", "$", r#"{"a":1}"#]);
    fixture.command(&["SET", "doc-text", "x"]);
    let deep = "[".repeat(1000) + &"]".repeat(1000);
    for (method, suffix, body, expected) in [
        ("PUT", "", "{", 400),
        ("PUT", "", "", 400),
        ("PUT", "", &deep, 400),
        ("PATCH", "", "{} {}", 400),
        ("PUT", "?path=$%5B", "1", 400),
        ("DELETE", "?path=", "", 400),
        ("DELETE", "?path=a", "", 400),
        ("DELETE", "?paht=$.a", "", 400),
        ("PUT", "?nx=true&xx=true", "1", 400),
        ("PUT", "-new?path=$.a", "1", 400),
        ("PUT", "?path=$.x.y", "1", 404),
        ("PATCH", "?path=$.x.y", "1", 404),
        ("DELETE", "?path=$.x", "", 404),
        ("PUT", "?nx=true", "1", 412),
        ("PUT", "?path=$.x&xx=true", "1", 412),
        ("PUT", "-text", "1", 409),
        ("GET", "-text", "", 409),
        ("DELETE", "-text", "", 409),
    ] {
        let (status, problem) = fixture.call(method, &format!("{URL}{suffix}"), body.to_owned()).await;
        assert_eq!(status, expected, "{method} {suffix}: {problem}");
        assert_eq!(fixture.call("GET", URL, "").await.1["value"], json!({"a": 1}));
    }
    let text = Request::put(URL).header("content-type", "text/plain").body(Body::from("1")).unwrap();
    assert_eq!(fixture.send(text).await.status(), StatusCode::UNSUPPORTED_MEDIA_TYPE);
    assert_eq!(fixture.command(&["DBSIZE"]), Frame::Integer(2));
}
