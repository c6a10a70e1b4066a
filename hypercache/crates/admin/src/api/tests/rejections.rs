//! Rejected requests and their error responses.

use hypercache_command::error::LOADING;
use hypercache_server_http::problem::Problem;

use super::*;

#[tokio::test]
async fn errors_describe_the_invalid_input() {
    let fixture = Fixture::new();
    let long = "k".repeat(9000);
    let cases = [
        (
            fixture.put("k", json!({"value": 1, "ttl_hours": 1, "ttl": "1h"})).await,
            StatusCode::BAD_REQUEST,
            "several",
        ),
        (
            fixture.put("k", json!({"value": 1, "ttl_seconds": -1})).await,
            StatusCode::BAD_REQUEST,
            "ttl_seconds",
        ),
        (fixture.put("k?ttl=1s", json!({"value": 1, "ttl": "1h"})).await, StatusCode::BAD_REQUEST, "twice"),
        (fixture.put("k", json!({"valeu": 1})).await, StatusCode::BAD_REQUEST, "valeu"),
        (fixture.put("k?ttl_secs=1", json!({"value": 1})).await, StatusCode::BAD_REQUEST, "ttl_secs"),
        (
            fixture.put("k?nx=true&xx=true", json!({"value": 1})).await,
            StatusCode::BAD_REQUEST,
            "syntax error",
        ),
        (fixture.put(&long, json!({"value": 1})).await, StatusCode::BAD_REQUEST, "8192"),
        (fixture.call("PUT", "/api/cache/k", "{\"value\": ").await, StatusCode::BAD_REQUEST, "line 1 column"),
        (
            fixture.call("PUT", "/api/cache/k", vec![b'x'; 2 << 20]).await,
            StatusCode::PAYLOAD_TOO_LARGE,
            "http_max_body",
        ),
        (fixture.call("PUT", "/api/cache/", "{}").await, StatusCode::METHOD_NOT_ALLOWED, "Allow"),
        (fixture.call("GET", "/nowhere", "").await, StatusCode::NOT_FOUND, "openapi"),
        (
            fixture.call("POST", "/api/cache/batch/get", "{\"keys\":[]}").await,
            StatusCode::BAD_REQUEST,
            "no item",
        ),
    ];
    for ((status, problem), expected, words) in cases {
        assert_eq!(status, expected, "{problem}");
        assert!(problem["detail"].as_str().unwrap().contains(words), "{problem} should mention {words}");
        assert_eq!(problem["status"], json!(expected.as_u16()));
    }
}

#[tokio::test]
async fn a_wrong_method_returns_405_with_the_allowed_methods() {
    let response = Fixture::new().send(Request::post("/health").body(Body::empty()).unwrap()).await;
    assert_eq!(response.status(), StatusCode::METHOD_NOT_ALLOWED);
    assert!(response.headers()["allow"].to_str().unwrap().contains("GET"));
    assert_eq!(response.headers()["content-type"], "application/problem+json");
}

#[tokio::test]
async fn a_full_store_returns_507_and_degrades_health() {
    let fixture = Fixture::with(Setup { limit: 1000, ..Setup::default() });
    let big = json!({"value": "x".repeat(2000)});
    assert_eq!(fixture.put("a?store=small", big.clone()).await.0, StatusCode::OK);
    let (status, problem) = fixture.put("b?store=small", big).await;
    assert_eq!((status, &problem["code"]), (StatusCode::INSUFFICIENT_STORAGE, &json!("OOM")));
    assert_eq!(fixture.call("GET", "/health", "").await.1["status"], json!("degraded"));
}

#[tokio::test]
async fn a_password_guards_all_but_health() {
    let fixture = Fixture::with(Setup { password: Some("secret"), ..Setup::default() });
    for (path, status) in
        [("/health", 200), ("/health/live", 200), ("/health/ready", 200), ("/metrics", 401), ("/stats", 401)]
    {
        let response = fixture.send(Request::get(path).body(Body::empty()).unwrap()).await;
        assert_eq!(response.status().as_u16(), status, "{path}");
        assert_eq!(response.headers().contains_key("www-authenticate"), status == 401, "{path}");
    }
    // default:secret, :secret, eve:secret, default:wrong
    let authorizations = [
        ("Basic ZGVmYXVsdDpzZWNyZXQ=", 200),
        ("Basic OnNlY3JldA==", 200),
        ("Bearer secret", 200),
        ("Basic ZXZlOnNlY3JldA==", 401),
        ("Basic ZGVmYXVsdDp3cm9uZw==", 401),
        ("Bearer wrong", 401),
        ("Basic ???", 401),
        ("Digest x", 401),
    ];
    for (authorization, status) in authorizations {
        let request =
            Request::get("/stats").header("authorization", authorization).body(Body::empty()).unwrap();
        assert_eq!(fixture.send(request).await.status().as_u16(), status, "{authorization}");
    }
    let fixture = Fixture::with(Setup { password: Some("sésame"), ..Setup::default() });
    let request = Request::get("/stats").header("authorization", "Bearer sésame".as_bytes());
    assert_eq!(fixture.send(request.body(Body::empty()).unwrap()).await.status().as_u16(), 200);
}

#[tokio::test]
async fn a_key_of_another_type_is_a_conflict() {
    let fixture = Fixture::new();
    fixture.command(&["HSET", "hash", "field", "1"]);
    let (status, problem) = fixture.get("hash").await;
    assert_eq!((status, &problem["code"]), (StatusCode::CONFLICT, &json!("WRONGTYPE")));
    let (_, answer) = fixture.call("POST", "/api/cache/batch/get", r#"{"keys":["hash"]}"#).await;
    assert_eq!(answer["items"][0]["found"], json!(false));
    assert_eq!(fixture.put("hash", json!({"value": 1})).await.0, StatusCode::OK, "a write replaces any type");
    assert_eq!(fixture.get("hash").await.1["value"], json!(1));
}

#[tokio::test]
async fn write_parameters_are_rejected_on_get_and_delete() {
    let fixture = Fixture::new();
    fixture.put("k", json!({"value": 1})).await;
    for method in ["GET", "DELETE"] {
        for query in ["nx=true", "xx=true", "ttl=1s", "ttl_seconds=1", "ttl_hours=1", "sotre=small"] {
            let (status, problem) = fixture.call(method, &format!("/api/cache/k?{query}"), "").await;
            let name = query.split('=').next().unwrap();
            assert_eq!(status, StatusCode::BAD_REQUEST, "{method} {query}");
            assert!(problem["detail"].as_str().unwrap().contains(name), "{problem}");
        }
    }
    assert_eq!(fixture.get("k").await.0, StatusCode::OK);
}

#[tokio::test]
async fn batches_accept_only_json() {
    let fixture = Fixture::new();
    for kind in ["text/plain", "application/octet-stream", "multipart/form-data"] {
        for path in ["/api/cache/batch/get", "/api/cache/batch/put"] {
            let body = Body::from(r#"{"items":[{"key":"k","value":1}]}"#);
            let request = Request::post(path).header("content-type", kind).body(body).unwrap();
            assert_eq!(
                fixture.send(request).await.status(),
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "{kind} {path}"
            );
        }
    }
    assert_eq!(fixture.get("k").await.0, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn health_ignores_invalid_credentials() {
    let fixture = Fixture::with(Setup { password: Some("secret"), ..Setup::default() });
    let request =
        Request::get("/health/live").header("authorization", "Bearer old").body(Body::empty()).unwrap();
    assert_eq!(fixture.send(request).await.status(), StatusCode::OK);
}

#[tokio::test]
async fn a_stopping_node_is_alive_and_not_ready() {
    let fixture = Fixture::new();
    assert_eq!(fixture.call("GET", "/health/ready", "").await.0, StatusCode::OK);
    fixture.stopping.send_replace(true);
    for (path, status) in [("/health/live", 200), ("/health/ready", 503), ("/health", 503)] {
        assert_eq!(fixture.call("GET", path, "").await.0.as_u16(), status, "{path}");
    }
}

#[tokio::test]
async fn a_node_that_loads_is_alive_and_not_ready() {
    let fixture = Fixture::new();
    let loading = &fixture.state.durability.loading;
    loading.begin(1_700_000_000, 200);
    loading.advance(50, 3);
    let (status, body) = fixture.call("GET", "/health/ready", "").await;
    assert_eq!((status.as_u16(), &body["status"]), (503, &json!("loading")));
    assert_eq!(body["loading"]["loaded_percent"], json!(25.0));
    for (path, status) in [("/health/live", 200), ("/health", 503)] {
        assert_eq!(fixture.call("GET", path, "").await.0.as_u16(), status, "{path}");
    }
    loading.end();
    assert_eq!(fixture.call("GET", "/health/ready", "").await.0, StatusCode::OK);
}

#[test]
fn a_loading_error_has_a_retry_after_header() {
    let response = Problem::from(LOADING).document("/api/cache/k", "");
    assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(response.headers()["retry-after"], "1");
}
