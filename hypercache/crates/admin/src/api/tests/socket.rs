//! The server on a real socket: limits, metrics and shutdown.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};

use hypercache_server_http::metered_stream::MeteredStream;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::*;

/// The timeout of each test.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Runs `test` against a server that accepts at most `connections`, with the fixture's telemetry.
fn with_server<F: Future>(
    fixture: &Fixture,
    connections: usize,
    test: impl FnOnce(SocketAddr, JoinHandle<()>) -> F,
) -> F::Output {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    fixture.state.telemetry.scope(|| {
        runtime.block_on(async {
            let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = socket.local_addr().unwrap();
            fixture.state.settings.limit_connections(connections);
            let server = HttpServer::new(socket, Arc::clone(&fixture.state), fixture.router.clone());
            // If the drain used its full time, the test would time out.
            let serving = server.spawn(10 * TIMEOUT);
            timeout(TIMEOUT, test(address, serving)).await.expect("the test timed out")
        })
    })
}

async fn connect(address: SocketAddr) -> TcpStream {
    TcpStream::connect(address).await.unwrap()
}

/// Reads until the text ends with `end`.
async fn read_to(stream: &mut TcpStream, end: &str) -> String {
    let mut text = Vec::new();
    while !text.ends_with(end.as_bytes()) {
        let byte = stream.read_u8().await.unwrap_or_else(|error| {
            panic!("{error} after {}", String::from_utf8_lossy(&text));
        });
        text.push(byte);
    }
    String::from_utf8(text).unwrap()
}

async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    timeout(TIMEOUT, async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    })
    .await
    .unwrap_or_else(|_| panic!("{what}"));
}

const LIVE: &str = "GET /health/live HTTP/1.1\r\nhost: x\r\n\r\n";
const LIVE_BODY: &str = r#"{"status":"ok"}"#;

#[test]
fn shutdown_closes_idle_connections_immediately() {
    let fixture = Fixture::new();
    with_server(&fixture, 10, async |address, serving| {
        let (mut idle, mut silent) = (connect(address).await, connect(address).await);
        idle.write_all(LIVE.as_bytes()).await.unwrap();
        read_to(&mut idle, LIVE_BODY).await;
        until("both are connected", || fixture.state.load.open.load(Relaxed) == 2).await;
        fixture.stopping.send_replace(true);
        serving.await.unwrap();
        let mut rest = Vec::new();
        assert_eq!(
            (idle.read_to_end(&mut rest).await.unwrap(), silent.read_to_end(&mut rest).await.unwrap()),
            (0, 0)
        );
        assert_eq!(fixture.state.load.open.load(Relaxed), 0);
        assert!(TcpStream::connect(address).await.is_err(), "the listener is closed");
    });
}

#[test]
fn an_in_flight_request_completes_during_shutdown() {
    let fixture = Fixture::new();
    with_server(&fixture, 10, async |address, serving| {
        let mut stream = connect(address).await;
        let head =
            "PUT /api/cache/k HTTP/1.1\r\nhost: x\r\nexpect: 100-continue\r\ncontent-length: 10\r\n\r\n";
        stream.write_all(head.as_bytes()).await.unwrap();
        // The server sends this when it starts to wait for the body.
        assert!(read_to(&mut stream, "\r\n\r\n").await.starts_with("HTTP/1.1 100"));
        fixture.stopping.send_replace(true);
        stream.write_all(b"0123456789").await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 200") && answer.contains("connection: close"), "{answer}");
        serving.await.unwrap();
    });
    assert_eq!(fixture.command(&["GET", "k"]), Frame::Bulk("0123456789".into()));
}

#[test]
fn connections_over_the_limit_are_rejected_until_one_closes() {
    let fixture = Fixture::new();
    with_server(&fixture, 1, async |address, _serving| {
        let mut first = connect(address).await;
        first.write_all(LIVE.as_bytes()).await.unwrap();
        read_to(&mut first, LIVE_BODY).await;
        let mut second = connect(address).await;
        let mut answer = String::new();
        second.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 503"), "{answer}");
        drop(first);
        until("the first is gone", || fixture.state.load.open.load(Relaxed) == 0).await;
        let mut third = connect(address).await;
        third.write_all(LIVE.as_bytes()).await.unwrap();
        read_to(&mut third, LIVE_BODY).await;
    });
    let page = fixture.state.telemetry.render();
    assert!(page.contains("hypercache_connections_rejected_total{reason=\"max_connections\"} 1"), "{page}");
}

#[test]
fn socket_bytes_and_close_reasons_are_counted() {
    let fixture = Fixture::new();
    let mut answered = 0;
    let nonsense = "this is no HTTP\r\n\r\n";
    with_server(&fixture, 10, async |address, _serving| {
        let mut valid = connect(address).await;
        valid.write_all(LIVE.as_bytes()).await.unwrap();
        answered += read_to(&mut valid, LIVE_BODY).await.len();
        drop(valid);
        let mut invalid = connect(address).await;
        invalid.write_all(nonsense.as_bytes()).await.unwrap();
        let mut text = String::new();
        answered += invalid.read_to_string(&mut text).await.unwrap();
        assert!(text.starts_with("HTTP/1.1 400"), "{text}");
        drop(invalid);
        until("both are gone", || fixture.state.load.open.load(Relaxed) == 0).await;
    });
    let page = fixture.state.telemetry.render();
    let received = LIVE.len() + nonsense.len();
    for line in [
        format!("hypercache_network_receive_bytes_total{{proto=\"http\"}} {received}"),
        format!("hypercache_network_transmit_bytes_total{{proto=\"http\"}} {answered}"),
        "hypercache_connections_opened_total{proto=\"http\"} 2".to_owned(),
        "hypercache_connections_closed_total{proto=\"http\",reason=\"client\"} 1".to_owned(),
        "hypercache_connections_closed_total{proto=\"http\",reason=\"protocol_error\"} 1".to_owned(),
    ] {
        assert!(page.contains(&format!("{line}\n")), "{line} is not in {page}");
    }
}

#[test]
fn authentication_is_counted_once_per_connection() {
    let fixture = Fixture::with(Setup { password: Some("secret"), ..Setup::default() });
    with_server(&fixture, 10, async |address, _serving| {
        let mut stream = connect(address).await;
        for _ in 0..3 {
            let request = "HEAD /stats HTTP/1.1\r\nhost: x\r\nauthorization: Bearer secret\r\n\r\n";
            stream.write_all(request.as_bytes()).await.unwrap();
            assert!(read_to(&mut stream, "\r\n\r\n").await.starts_with("HTTP/1.1 200"));
        }
    });
    let page = fixture.state.telemetry.render();
    assert!(page.contains("hypercache_authentications_total{result=\"success\"} 1\n"), "{page}");
}

#[test]
fn a_body_that_is_too_long_is_refused_before_it_is_sent() {
    let fixture = Fixture::new();
    with_server(&fixture, 10, async |address, _serving| {
        let mut stream = connect(address).await;
        let head =
            "PUT /api/cache/k HTTP/1.1\r\nhost: x\r\nexpect: 100-continue\r\ncontent-length: 9000000\r\n\r\n";
        stream.write_all(head.as_bytes()).await.unwrap();
        assert!(read_to(&mut stream, "\r\n\r\n").await.starts_with("HTTP/1.1 413"));
    });
}

#[tokio::test]
async fn a_write_times_out_if_the_client_stops_reading() {
    let fixture = Fixture::new();
    let (near, mut far) = tokio::io::duplex(16);
    let stall_max = Duration::from_millis(20);
    let mut metered = MeteredStream::new(near, Arc::clone(fixture.state.telemetry.meters()), stall_max);
    let writing = tokio::spawn(async move { metered.write_all(&[0; 48]).await });
    let mut taken = [0; 16];
    far.read_exact(&mut taken).await.unwrap();
    let error = timeout(TIMEOUT, writing).await.unwrap().unwrap().unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);
}

/// Accepts every write but never flushes, like a TLS stream whose client has stopped reading.
struct NeverFlushes;

impl AsyncWrite for NeverFlushes {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<std::io::Result<usize>> {
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Pending
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Pending
    }
}

#[tokio::test]
async fn a_stalled_flush_times_out() {
    let fixture = Fixture::new();
    let mut metered = MeteredStream::new(
        NeverFlushes,
        Arc::clone(fixture.state.telemetry.meters()),
        Duration::from_millis(20),
    );
    metered.write_all(&[0; 48]).await.unwrap();
    let error = timeout(TIMEOUT, metered.flush()).await.unwrap().unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);
}
