//! What lies on disk, for those who run the node.

use super::*;
use crate::config::DataFolder;
use crate::config::PersistenceMode;
use crate::persistence::disk::RealDisk;
use crate::recovery::Opening;

/// A bench whose default store is kept below a folder.
fn kept(setup: Setup<'_>) -> (Bench, tempfile::TempDir) {
    let bench = Bench::with(setup);
    let folder = tempfile::tempdir().unwrap();
    let state = &bench.state;
    state.registry.alter(b"0", |rules| rules.persistence.mode = PersistenceMode::AofAndSnapshot).unwrap();
    let opening = Opening {
        disk: Arc::new(RealDisk),
        folder: folder.path(),
        registry: &state.registry,
        settings: &DataFolder::default(),
        loading: &state.durability.loading,
        telemetry: &state.telemetry,
    };
    state.durability.open(opening, None).unwrap();
    (bench, folder)
}

/// All answers, each with the name of its schema.
pub(super) async fn answers() -> Vec<(&'static str, Value)> {
    let (bench, _folder) = kept(Setup::default());
    bench.put("a", json!({"value": 1})).await;
    let mut answers =
        vec![("PersistenceStatistics", Bench::new().call("GET", "/api/admin/persistence-stats", "").await.1)];
    for (name, method, path) in [
        ("PersistenceStatistics", "GET", "persistence-stats"),
        ("SnapshotsWritten", "POST", "snapshot"),
        ("SnapshotsWritten", "POST", "aof-rewrite"),
        ("BackupMade", "POST", "backup"),
        ("PersistenceStatistics", "GET", "persistence-stats"),
    ] {
        let (status, answer) = bench.call(method, &format!("/api/admin/{path}"), "").await;
        assert_eq!(status, StatusCode::OK, "{path}: {answer}");
        answers.push((name, answer));
    }
    answers
}

#[tokio::test]
async fn a_snapshot_is_there_when_the_answer_comes() {
    let (bench, folder) = kept(Setup::default());
    bench.put("a", json!({"value": 1})).await;
    let (_, written) = bench.call("POST", "/api/admin/snapshot?store=default", "").await;
    assert_eq!(
        (&written["stores"][0]["name"], &written["stores"][0]["keys"]),
        (&json!("default"), &json!(1))
    );
    assert_eq!(std::fs::read_dir(folder.path().join("snapshots")).unwrap().count(), 1);
    let (_, told) = bench.call("GET", "/api/admin/persistence-stats", "").await;
    assert_eq!(told["stores"][0]["snapshot"]["keys"], json!(1));
    assert_eq!((&told["log"]["state"], &told["log"]["last_record"]), (&json!("whole"), &json!(1)));
    assert_eq!(told["snapshots"]["last"]["reason"], json!("command"));
    let (status, problem) = bench.call("POST", "/api/admin/snapshot?store=small", "").await;
    assert_eq!((status, &problem["code"]), (StatusCode::CONFLICT, &json!("NOTHING_KEPT")));
    assert_eq!(bench.call("POST", "/api/admin/snapshot?store=nowhere", "").await.0, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn where_nothing_is_kept_that_is_told() {
    let bench = Bench::new();
    for path in ["snapshot", "aof-rewrite", "backup"] {
        let (status, problem) = bench.call("POST", &format!("/api/admin/{path}"), "").await;
        assert_eq!((status, &problem["code"]), (StatusCode::CONFLICT, &json!("NOTHING_KEPT")), "{path}");
    }
    bench.state.durability.loading.begin(1, 1);
    let (status, problem) = bench.call("POST", "/api/admin/snapshot", "").await;
    assert_eq!((status, &problem["code"]), (StatusCode::SERVICE_UNAVAILABLE, &json!("LOADING")));
}

#[tokio::test]
async fn a_web_page_and_a_user_without_the_command_are_refused() {
    let (bench, folder) = kept(Setup { password: Some("secret"), ..Setup::default() });
    let ask = async |password: &str, origin: bool| {
        let mut request =
            Request::post("/api/admin/backup").header("authorization", format!("Bearer {password}"));
        if origin {
            request = request.header("origin", "http://localhost:9080");
        }
        bench.send(request.body(Body::empty()).unwrap()).await.status()
    };
    assert_eq!(ask("wrong", false).await, StatusCode::UNAUTHORIZED);
    assert_eq!(ask("secret", true).await, StatusCode::FORBIDDEN);
    assert_eq!(ask("secret", false).await, StatusCode::OK);
    assert_eq!(std::fs::read_dir(folder.path().join("backups")).unwrap().count(), 1);
    let rules = [&b"on"[..], b">pw", b"~*", b"+@read"];
    bench.state.authenticator.users().change("reader", &rules).unwrap();
    let request = Request::post("/api/admin/backup").header("authorization", "Basic cmVhZGVyOnB3");
    let refused = bench.send(request.body(Body::empty()).unwrap()).await;
    assert_eq!(refused.status(), StatusCode::FORBIDDEN);
    assert_eq!(std::fs::read_dir(folder.path().join("backups")).unwrap().count(), 1);
}
