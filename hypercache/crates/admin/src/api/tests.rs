mod admin;
mod browser;
mod children;
mod collections;
mod command;
mod console;
mod description;
mod documents;
mod failures;
mod mrc;
mod pause;
mod recent;
mod rejections;
mod socket;
mod untyped;

use std::net::SocketAddr;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode};
use axum::response::Response;
use hypercache_command::Names;
use hypercache_command::table::table;
use hypercache_command_dispatch::{SentinelPort, Services};
use hypercache_command_engine::profiler::Profiler;
use hypercache_command_engine::{Disposal, Engine, Executor, Observed};
use hypercache_command_script::Scripting;
use hypercache_config::{Config, RedisVersion, Secret, Store as StoreRules};
use hypercache_data::keyspace::key::HashSeed;
use hypercache_diagnosis::accounting::Accounting;
use hypercache_resp::frame::Frame;
use hypercache_security::{Authenticator, Guarded};
use hypercache_server_http::run::{Caller, Runner};
use hypercache_server_http::server::Load;
use hypercache_server_http::{HttpServer, envelope};
use hypercache_session::io_threads::IoThreads;
use hypercache_session::pubsub::Notifier;
use hypercache_session::settings::Settings;
use hypercache_store::Registry;
use hypercache_telemetry::{NodeIdentity, Telemetry, TraceContext};
use proptest::prelude::*;
use serde_json::{Value, json};
use tokio::sync::watch;
use tower::ServiceExt;

use super::*;

/// An HTTP router over real stores, without a socket.
struct Fixture {
    router: Router,
    state: Arc<HttpState>,
    stopping: watch::Sender<bool>,
}

#[derive(Default)]
struct Setup<'a> {
    password: Option<&'a str>,
    allowed_hosts: &'a [&'a str],
    /// The memory limit of the second store, in bytes.
    limit: u64,
    /// The default TTL of the second store.
    default_ttl: Duration,
    /// The false positive rate of the default store's key filter.
    key_filter: Option<f64>,
    /// Replaces the executor chain.
    executor: Option<Arc<dyn Executor>>,
}

impl Fixture {
    fn new() -> Self {
        Self::with(Setup::default())
    }

    fn with(setup: Setup<'_>) -> Self {
        let mut quiet = Config::default().telemetry;
        (quiet.log.stdout, quiet.log.files) = (false, false);
        let node = NodeIdentity { id: "node-1".to_owned(), version: "0" };
        let (telemetry, _guard) =
            Telemetry::builder(&quiet, &node, command_names(), store_names()).build().unwrap();
        Self::with_telemetry(telemetry, setup)
    }

    fn with_telemetry(telemetry: Telemetry, setup: Setup<'_>) -> Self {
        let Setup { password, allowed_hosts, limit, default_ttl, key_filter, executor } = setup;
        let mut config = Config::without_persistence();
        let name = store_names()[1].clone();
        config.stores.push(StoreRules { name, max_memory: limit, default_ttl, ..config.stores[0].clone() });
        config.stores[0].cuckoo_filter = key_filter.or(config.stores[0].cuckoo_filter);
        let registry = Arc::new(Registry::new(&config.stores, &config.cache, HashSeed(1)));
        let authenticator = Authenticator::new(password.map(|text| Secret(text.to_owned())))
            .with_allowed_hosts(allowed_hosts.iter().map(|&host| host.to_owned()).collect());
        let authenticator = Arc::new(authenticator.over(Arc::clone(&registry)));
        let notifier = Arc::new(Notifier::new(Arc::clone(&registry), Arc::default(), Arc::default()));
        let disposal = Disposal::start().unwrap();
        let accounting = Accounting::new(
            Arc::clone(&registry),
            Arc::default(),
            Arc::clone(&notifier),
            Arc::default(),
            Arc::default(),
            telemetry.clone(),
            || 0,
        );
        let (stores, profiler) = (Arc::clone(&registry), Arc::new(Profiler::new(Duration::MAX)));
        let observed = Arc::clone(&profiler);
        let engine =
            Engine::new(stores, disposal, telemetry.clone(), Arc::clone(&notifier), Arc::default(), observed);
        let guarded = Guarded::new(engine, Arc::clone(&authenticator), Arc::default(), || false);
        let (stopping, seen) = watch::channel(false);
        let services = Services {
            debug_command: config.security.enable_debug_command,
            io_threads: Arc::new(IoThreads::new(1)),
            broker: Arc::default(),
            sentinel_port: SentinelPort::new(&Names::default(), &config),
            notifier,
            scripting: Arc::new(Scripting::new(Arc::clone(&registry), RedisVersion::IMPLEMENTED).unwrap()),
            registry: Arc::clone(&registry),
            clients: Arc::default(),
            settings: Arc::new(Settings::new(&config, Arc::clone(&registry))),
            pause: Arc::default(),
            tls: Arc::default(),
            authenticator,
            telemetry: telemetry.clone(),
            names: Names::default(),
            durability: Arc::default(),
            router: None,
            profiler: Arc::clone(&profiler),
            cluster: None,
            redis_version: RedisVersion::IMPLEMENTED,
        };
        let state = HttpState {
            has_joined_raft: false.into(),
            bulk_jobs: crate::fixture::bulk_jobs(&services),
            diagnosis: crate::fixture::diagnoser(&registry, &Arc::default(), &profiler, &telemetry),
            node: "node-1".to_owned(),
            executor: executor.unwrap_or_else(|| {
                Arc::new(Observed::new(guarded, telemetry.clone(), Arc::clone(&profiler)))
            }),
            accounting: Arc::new(accounting),
            archived_settings: Box::new(Default::default),
            data_dir: std::env::temp_dir(),
            max_body: 1 << 20,
            max_indexes: 1024,
            started: Instant::now(),
            stopping: seen,
            load: Load::default(),
            services,
        };
        let state = Arc::new(state);
        Self { router: routes::router(Arc::clone(&state)), state, stopping }
    }

    /// Runs a command directly, bypassing the routes.
    fn command(&self, parts: &[&str]) -> Frame {
        let nowhere = SocketAddr::from(([127, 0, 0, 1], 1));
        let trace = TraceContext { trace_id: 1, span_id: 1, sampled: false, remote: false, state: None };
        let user = self.state.authenticator.anonymous();
        let caller = Caller { address: nowhere, local_address: nowhere, client_id: 1, user, trace };
        let mut runner = Runner::new(&self.state, &caller, self.state.registry.get(0).unwrap());
        let mut running = std::pin::pin!(runner.run(parts));
        match running.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(reply) => reply.unwrap(),
            Poll::Pending => panic!("only a pause can make a command wait"),
        }
    }

    async fn send(&self, request: Request<Body>) -> Response {
        self.router.clone().oneshot(request).await.unwrap()
    }

    async fn call(&self, method: &str, path: &str, body: impl Into<Body>) -> (StatusCode, Value) {
        let request = Request::builder().method(method).uri(path).header("content-type", "application/json");
        let response = self.send(request.body(body.into()).unwrap()).await;
        let status = response.status();
        (status, serde_json::from_slice(&bytes(response).await).unwrap_or(Value::Null))
    }

    /// Sends a request below `/api/stores/default` with a JSON body. Null sends an empty body.
    async fn call_store(&self, method: &str, path: &str, body: Value) -> (StatusCode, Value) {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        self.call(method, &format!("/api/stores/default{path}"), body).await
    }

    async fn put(&self, key: &str, body: Value) -> (StatusCode, Value) {
        self.call("PUT", &format!("/api/cache/{key}"), body.to_string()).await
    }

    async fn get(&self, key: &str) -> (StatusCode, Value) {
        self.call("GET", &format!("/api/cache/{key}"), Body::empty()).await
    }
}

fn command_names() -> Vec<String> {
    table().all().iter().map(|command| command.name.clone()).collect()
}

fn store_names() -> Vec<String> {
    vec!["default".to_owned(), "small".to_owned()]
}

async fn bytes(response: Response) -> Vec<u8> {
    to_bytes(response.into_body(), usize::MAX).await.unwrap().to_vec()
}

#[tokio::test]
async fn a_key_is_written_read_and_removed() {
    let fixture = Fixture::new();
    let (status, answer) = fixture.put("user:1", json!({"value": {"name": "Ada"}, "ttl_hours": 1})).await;
    assert_eq!((status, &answer["ttl_seconds"]), (StatusCode::OK, &json!(3600.0)));
    let (status, answer) = fixture.get("user:1").await;
    assert_eq!(
        (status, &answer["value"], &answer["key"]),
        (StatusCode::OK, &json!({"name": "Ada"}), &json!("user:1"))
    );
    assert!(answer["ttl_seconds"].as_f64().is_some_and(|left| left > 3500.0 && left <= 3600.0));
    assert_eq!(fixture.call("DELETE", "/api/cache/user:1", "").await.0, StatusCode::NO_CONTENT);
    let (status, problem) = fixture.get("user:1").await;
    assert_eq!((status, &problem["code"]), (StatusCode::NOT_FOUND, &json!("NO_SUCH_KEY")));
    assert_eq!(problem["trace_id"].as_str().map(str::len), Some(32));
    assert_eq!(fixture.call("DELETE", "/api/cache/user:1", "").await.0, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn binary_values_round_trip() {
    let fixture = Fixture::new();
    let raw: Vec<u8> = (0..=255).collect();
    let put = Request::put("/api/cache/a%2Fb?ttl=90s").header("content-type", "image/png");
    assert_eq!(fixture.send(put.body(raw.clone().into()).unwrap()).await.status(), StatusCode::OK);
    let get = Request::get("/api/cache/a%2Fb").header("accept", "application/octet-stream");
    let response = fixture.send(get.body(Body::empty()).unwrap()).await;
    assert!(response.headers()["x-hypercache-ttl-seconds"].to_str().unwrap().parse::<f64>().unwrap() > 80.0);
    assert_eq!(bytes(response).await, raw);
    let (_, answer) = fixture.get("a%2Fb").await;
    assert_eq!((&answer["key"], answer["value_base64"].is_string()), (&json!("a/b"), true));
    let head = fixture.send(Request::head("/api/cache/a%2Fb").body(Body::empty()).unwrap()).await;
    assert_eq!((head.status(), bytes(head).await.len()), (StatusCode::OK, 0));
}

#[tokio::test]
async fn nx_xx_and_store_parameters_are_applied() {
    let fixture = Fixture::new();
    assert_eq!(fixture.put("k?nx=true&store=small", json!({"value": 1})).await.0, StatusCode::OK);
    assert_eq!(
        fixture.put("k?nx=true&store=1", json!({"value": 2})).await.0,
        StatusCode::PRECONDITION_FAILED
    );
    assert_eq!(fixture.put("other?xx=true", json!({"value": 2})).await.0, StatusCode::PRECONDITION_FAILED);
    assert_eq!(fixture.get("k?store=small").await.1["value"], json!(1));
    assert_eq!(fixture.get("k").await.0, StatusCode::NOT_FOUND);
    let (status, problem) = fixture.get("k?store=nowhere").await;
    assert_eq!((status, &problem["code"]), (StatusCode::NOT_FOUND, &json!("NO_SUCH_STORE")));
    assert!(problem["detail"].as_str().unwrap().contains("small"));
}

#[tokio::test]
async fn the_default_ttl_of_a_store_is_returned_when_it_applies() {
    let fixture = Fixture::with(Setup { default_ttl: Duration::from_secs(60), ..Setup::default() });
    assert_eq!(fixture.put("k?store=small", json!({"value": 1})).await.1["ttl_seconds"], json!(60.0));
    assert!(fixture.get("k?store=small").await.1["ttl_seconds"].as_f64().is_some_and(|left| left > 30.0));
    let (_, answer) = fixture.put("k?store=small", json!({"value": 1, "ttl": "2s"})).await;
    assert_eq!(answer["ttl_seconds"], json!(2.0));
    assert_eq!(fixture.put("k", json!({"value": 1})).await.1["ttl_seconds"], Value::Null);
}

#[tokio::test]
async fn values_are_shared_between_resp_and_http() {
    let fixture = Fixture::new();
    for (stored, shown) in [
        ("plain text", json!("plain text")),
        ("12", json!(12)),
        ("012", json!("012")),
        (r#"{"a":[true,null]}"#, json!({"a": [true, null]})),
        (r#""quoted""#, json!("quoted")),
        ("", json!("")),
    ] {
        fixture.command(&["SET", "k", stored]);
        assert_eq!(fixture.get("k").await.1["value"], shown, "{stored}");
    }
    for (value, stored) in [
        (json!("plain text"), "plain text"),
        (json!(12), "12"),
        (json!("12"), "\"12\""),
        (json!({"a": 1}), "{\"a\":1}"),
    ] {
        fixture.put("k", json!({"value": value})).await;
        assert_eq!(fixture.command(&["GET", "k"]), Frame::Bulk(stored.to_owned().into()), "{value}");
        assert_eq!(fixture.get("k").await.1["value"], value);
    }
}

#[tokio::test]
async fn keys_that_look_like_routes_are_reached_encoded() {
    let fixture = Fixture::new();
    fixture.command(&["SET", "stats", "mine"]);
    assert_eq!(fixture.get("%73tats").await.1["value"], json!("mine"));
    fixture.command(&["SET", "batch/get", "mine"]);
    assert_eq!(fixture.get("batch%2Fget").await.1["value"], json!("mine"));
}

#[tokio::test]
async fn batches_return_a_result_per_item() {
    let fixture = Fixture::new();
    let items = json!({"items": [{"key": "a", "value": 1, "ttl": "1h"}, {"key": "b", "value": "text"}]});
    let (status, answer) = fixture.call("POST", "/api/cache/batch/put", items.to_string()).await;
    assert_eq!((status, &answer["stored"]), (StatusCode::OK, &json!(2)));
    let (_, answer) =
        fixture.call("POST", "/api/cache/batch/get", json!({"keys": ["a", "x", "b"]}).to_string()).await;
    assert_eq!((&answer["hits"], &answer["misses"]), (&json!(2), &json!(1)));
    let left = answer["items"][0]["ttl_seconds"].as_f64().unwrap();
    assert!(left > 3500.0 && left <= 3600.0, "{left}");
    assert_eq!((&answer["items"][0]["found"], &answer["items"][0]["value"]), (&json!(true), &json!(1)));
    assert_eq!(answer["items"][1], json!({"key": "x", "found": false, "value": null, "ttl_seconds": null}));
    assert_eq!(answer["items"][2], json!({"key": "b", "found": true, "value": "text", "ttl_seconds": null}));
    let bad = json!({"items": [{"key": "c", "value": 1}, {"key": "", "value": 1}]});
    let (status, problem) = fixture.call("POST", "/api/cache/batch/put", bad.to_string()).await;
    assert_eq!(status, StatusCode::BAD_REQUEST, "{problem}");
    assert_eq!(fixture.get("c").await.0, StatusCode::NOT_FOUND, "nothing is written before all are checked");
    let many: Vec<_> = (0..1001).map(|n| n.to_string()).collect();
    assert_eq!(
        fixture.call("POST", "/api/cache/batch/get", json!({"keys": many}).to_string()).await.0,
        StatusCode::BAD_REQUEST
    );
}

#[tokio::test]
async fn requests_appear_in_stats_and_metrics() {
    let fixture = Fixture::new();
    fixture.put("k", json!({"value": 1})).await;
    fixture.get("k").await;
    fixture.get("missing").await;
    let (_, stats) = fixture.call("GET", "/stats", "").await;
    assert_eq!(
        stats["cache"],
        json!({
            "hits": 1, "misses": 1, "hit_ratio": 0.5,
            "misses_by_reason": {"never_seen": 1, "deleted": 0, "expired": 0, "evicted": 0},
        })
    );
    let commands = &stats["commands"];
    let latency = commands["by_name"]["GETPTTL"]["latency"].as_array().unwrap();
    assert_eq!(latency.len(), commands["latency_bounds_seconds"].as_array().unwrap().len() + 1);
    assert_eq!(latency.iter().map(|count| count.as_u64().unwrap()).sum::<u64>(), 2, "{commands}");
    assert_eq!(commands["by_name"]["DEL"], Value::Null, "it was never called");
    let (_, cache) = fixture.call("GET", "/api/cache/stats", "").await;
    assert_eq!((&cache["stores"][0]["name"], &cache["stores"][0]["keys"]), (&json!("default"), &json!(1)));
    let response = fixture.send(Request::get("/metrics").body(Body::empty()).unwrap()).await;
    assert_eq!(response.headers()["content-type"], "text/plain; version=0.0.4; charset=utf-8");
    let page = String::from_utf8(bytes(response).await).unwrap();
    let counted =
        "hypercache_command_duration_seconds_count{command=\"GETPTTL\",store=\"default\",outcome=\"ok\"} 2";
    assert!(page.contains(counted), "{page}");
}

#[tokio::test]
async fn the_callers_trace_is_continued() {
    let fixture = Fixture::new();
    let id = "4bf92f3577b34da6a3ce929d0e0e4736";
    let request = Request::get("/api/cache/k").header("traceparent", format!("00-{id}-00f067aa0ba902b7-01"));
    let response = fixture.send(request.body(Body::empty()).unwrap()).await;
    assert_eq!(response.headers()["x-hypercache-trace-id"], id);
    let problem: Value = serde_json::from_slice(&bytes(response).await).unwrap();
    assert_eq!(problem["trace_id"], json!(id));
}

fn json_value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>()
            .prop_filter("JSON has finite numbers only", |number| number.is_finite())
            .prop_map(Value::from),
        any::<String>().prop_map(Value::from),
        "[0-9]{1,5}".prop_map(Value::from),
    ];
    leaf.prop_recursive(3, 24, 6, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..6).prop_map(Value::from),
            prop::collection::btree_map(any::<String>(), inner, 0..6).prop_map(Value::from_iter),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn any_json_value_round_trips(values in prop::collection::vec(json_value(), 1..8)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let fixture = Fixture::new();
            for value in values {
                assert_eq!(fixture.put("k", json!({"value": value})).await.0, StatusCode::OK);
                assert_eq!(fixture.get("k").await.1["value"], value);
            }
        });
    }

    #[test]
    fn arbitrary_bodies_never_panic(bodies in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..60), 1..8)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let fixture = Fixture::new();
            for body in bodies {
                for path in ["/api/cache/batch/get", "/api/cache/batch/put"] {
                    assert_ne!(fixture.call("POST", path, body.clone()).await.0, StatusCode::INTERNAL_SERVER_ERROR);
                }
                for (method, path) in [
                    ("PUT", "/api/cache/k"),
                    ("POST", "/api/command"),
                    ("PATCH", "/api/stores/0/hashes/h"),
                    ("POST", "/api/stores/0/zsets/z"),
                ] {
                    assert_ne!(fixture.call(method, path, body.clone()).await.0, StatusCode::INTERNAL_SERVER_ERROR);
                }
            }
        });
    }
}
