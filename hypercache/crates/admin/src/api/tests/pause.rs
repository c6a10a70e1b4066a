//! `CLIENT PAUSE` also applies to HTTP requests.

use hypercache_session::pause::Held;

use super::*;

const LONG: Duration = Duration::from_secs(3600);

#[tokio::test]
async fn a_pause_of_writes_holds_writes_until_it_ends() {
    let fixture = Arc::new(Fixture::new());
    fixture.put("k", json!({"value": 1})).await;
    fixture.state.pause.begin(Held::Writes, LONG);
    assert_eq!(fixture.get("k").await.1["value"], json!(1), "reads are not paused");
    assert_eq!(fixture.call("GET", "/health", "").await.0, StatusCode::OK);
    let writing = tokio::spawn({
        let fixture = Arc::clone(&fixture);
        async move { fixture.put("k", json!({"value": 2})).await.0 }
    });
    tokio::task::yield_now().await;
    assert_eq!(fixture.get("k").await.1["value"], json!(1));
    assert!(!writing.is_finished());
    fixture.state.pause.end();
    assert_eq!(writing.await.unwrap(), StatusCode::OK);
    assert_eq!(fixture.get("k").await.1["value"], json!(2));
}

#[tokio::test]
async fn a_stop_does_not_wait_for_a_pause() {
    let fixture = Arc::new(Fixture::new());
    fixture.state.pause.begin(Held::All, LONG);
    let reading = tokio::spawn({
        let fixture = Arc::clone(&fixture);
        async move { fixture.call("POST", "/api/command", r#"["GET","k"]"#).await }
    });
    tokio::task::yield_now().await;
    fixture.stopping.send_replace(true);
    let (status, problem) = reading.await.unwrap();
    assert_eq!((status, &problem["code"]), (StatusCode::SERVICE_UNAVAILABLE, &json!("STOPPING")));
}
