//! The `/api/admin` routes.

use hypercache_config::{NodePersistence, PersistenceMode};
use hypercache_persistence::OpenParams;
use hypercache_persistence_files::disk::RealDisk;

use super::*;

/// A fixture whose default store persists to a temporary directory.
fn persistent_fixture(setup: Setup<'_>) -> (Fixture, tempfile::TempDir) {
    let fixture = Fixture::with(setup);
    let directory = tempfile::tempdir().unwrap();
    let state = &fixture.state;
    state.registry.alter(b"0", |rules| rules.persistence.mode = PersistenceMode::AofAndSnapshot).unwrap();
    let opening = OpenParams {
        disk: Arc::new(RealDisk),
        directory: directory.path(),
        registry: &state.registry,
        settings: &NodePersistence::default(),
        loading: &state.durability.loading,
        telemetry: &state.telemetry,
    };
    state.durability.open(opening, None).unwrap();
    (fixture, directory)
}

/// A sample of each response, with the name of its schema.
pub(super) async fn responses() -> Vec<(&'static str, Value)> {
    let (fixture, _directory) = persistent_fixture(Setup::default());
    fixture.put("a", json!({"value": 1})).await;
    let mut responses = vec![(
        "PersistenceStatistics",
        Fixture::new().call("GET", "/api/admin/persistence-stats", "").await.1,
    )];
    for (name, method, path) in [
        ("PersistenceStatistics", "GET", "persistence-stats"),
        ("SnapshotsWritten", "POST", "snapshot"),
        ("SnapshotsWritten", "POST", "aof-rewrite"),
        ("BackupMade", "POST", "backup"),
        ("PersistenceStatistics", "GET", "persistence-stats"),
    ] {
        let (status, answer) = fixture.call(method, &format!("/api/admin/{path}"), "").await;
        assert_eq!(status, StatusCode::OK, "{path}: {answer}");
        responses.push((name, answer));
    }
    responses
}

#[tokio::test]
async fn a_snapshot_is_on_disk_before_the_response() {
    let (fixture, directory) = persistent_fixture(Setup::default());
    fixture.put("a", json!({"value": 1})).await;
    let (_, written) = fixture.call("POST", "/api/admin/snapshot?store=default", "").await;
    assert_eq!(
        (&written["stores"][0]["name"], &written["stores"][0]["keys"]),
        (&json!("default"), &json!(1))
    );
    assert_eq!(std::fs::read_dir(directory.path().join("snapshots")).unwrap().count(), 1);
    let (_, body) = fixture.call("GET", "/api/admin/persistence-stats", "").await;
    assert_eq!(body["stores"][0]["snapshot"]["keys"], json!(1));
    assert_eq!((&body["log"]["state"], &body["log"]["last_record"]), (&json!("whole"), &json!(1)));
    assert_eq!(body["snapshots"]["last"]["reason"], json!("command"));
    let (status, problem) = fixture.call("POST", "/api/admin/snapshot?store=small", "").await;
    assert_eq!((status, &problem["code"]), (StatusCode::CONFLICT, &json!("NOTHING_KEPT")));
    assert_eq!(fixture.call("POST", "/api/admin/snapshot?store=nowhere", "").await.0, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn admin_routes_fail_without_persistence() {
    let fixture = Fixture::new();
    for path in ["snapshot", "aof-rewrite", "backup"] {
        let (status, problem) = fixture.call("POST", &format!("/api/admin/{path}"), "").await;
        assert_eq!((status, &problem["code"]), (StatusCode::CONFLICT, &json!("NOTHING_KEPT")), "{path}");
    }
    fixture.state.durability.loading.begin(1, 1);
    let (status, problem) = fixture.call("POST", "/api/admin/snapshot", "").await;
    assert_eq!((status, &problem["code"]), (StatusCode::SERVICE_UNAVAILABLE, &json!("LOADING")));
}

#[tokio::test]
async fn a_web_page_and_a_user_without_the_command_are_refused() {
    let (fixture, directory) = persistent_fixture(Setup { password: Some("secret"), ..Setup::default() });
    let ask = async |password: &str, origin: bool| {
        let mut request =
            Request::post("/api/admin/backup").header("authorization", format!("Bearer {password}"));
        if origin {
            request = request.header("origin", "http://localhost:9080");
        }
        fixture.send(request.body(Body::empty()).unwrap()).await.status()
    };
    assert_eq!(ask("wrong", false).await, StatusCode::UNAUTHORIZED);
    assert_eq!(ask("secret", true).await, StatusCode::FORBIDDEN);
    assert_eq!(ask("secret", false).await, StatusCode::OK);
    assert_eq!(std::fs::read_dir(directory.path().join("backups")).unwrap().count(), 1);
    let rules = [&b"on"[..], b">pw", b"~*", b"+@read"];
    fixture.state.authenticator.users.change("reader", &rules).unwrap();
    let request = Request::post("/api/admin/backup").header("authorization", "Basic cmVhZGVyOnB3");
    let refused = fixture.send(request.body(Body::empty()).unwrap()).await;
    assert_eq!(refused.status(), StatusCode::FORBIDDEN);
    assert_eq!(std::fs::read_dir(directory.path().join("backups")).unwrap().count(), 1);
}
