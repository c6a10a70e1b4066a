//! Tests of the node protocol over real sockets.

use std::path::Path;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use futures_util::future::join_all;
use hypercache_config::Secret;
use hypercache_fixtures::faulty_disk::FaultyDisk;
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::host::Host;
use crate::network::Network;
use crate::peers::Respond;
use crate::refusal::Refusal;

/// A handler that echoes, delays or refuses, depending on the body.
struct Echo {
    calls: Arc<AtomicU32>,
    stuck: Arc<AtomicU32>,
}

/// Counts a request until it is cancelled.
struct Guard(Arc<AtomicU32>);

impl Drop for Guard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl Respond for Echo {
    fn respond(&self, from: NodeId, request: Request) -> Answer<String> {
        self.calls.fetch_add(1, Relaxed);
        let stuck = Arc::clone(&self.stuck);
        Box::pin(async move {
            match &request.body[..] {
                b"refuse" => Err(format!("node {from} asks too much")),
                b"never" => {
                    stuck.fetch_add(1, Relaxed);
                    let _guard = Guard(stuck);
                    std::future::pending().await
                }
                b"late" => {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                    Ok(request.body)
                }
                _ => Ok(request.body),
            }
        })
    }
}

struct Node {
    wire: Wire,
    endpoint: Endpoint,
    calls: Arc<AtomicU32>,
    /// The number of requests with the body `never` that have started and are not cancelled.
    stuck: Arc<AtomicU32>,
}

impl Node {
    async fn until_stuck(&self, count: u32) {
        let polling = async {
            while self.stuck.load(Relaxed) != count {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        timeout(SOON, polling)
            .await
            .unwrap_or_else(|_| panic!("{:?} requests instead of {count}", self.stuck));
    }
}

fn node(number: u32, secret: &str) -> Node {
    let identity = Identity::open(Arc::new(FaultyDisk::default()), Path::new("/cluster"), || number).unwrap();
    let local = LocalNode {
        tls: Arc::default(),
        version: "1",
        cluster: "shop".to_owned(),
        name: format!("node-{number}"),
        identity: Arc::new(identity),
        key: Key::new("shop", Some(&Secret(secret.to_owned()))),
    };
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let datagrams = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let endpoint = Endpoint { host: "127.0.0.1".to_owned(), port: listener.local_addr().unwrap().port() };
    let network = Network::new(listener, datagrams).unwrap();
    let wire = Wire::start(local, None, network.connector, network.listener);
    let (calls, stuck) = (Arc::<AtomicU32>::default(), Arc::<AtomicU32>::default());
    wire.answer(Kind::Forward, Arc::new(Echo { calls: Arc::clone(&calls), stuck: Arc::clone(&stuck) }));
    Node { wire, endpoint, calls, stuck }
}

fn request(body: &[u8], deadline: Duration) -> Request {
    Request { kind: Kind::Forward, body: Bytes::copy_from_slice(body), deadline, trace: None }
}

const SOON: Duration = Duration::from_secs(10);
const TWO: NodeId = NodeId(2);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_requests_each_get_their_response() {
    let (one, two) = (node(1, "s"), node(2, "s"));
    one.wire.learn(TWO, two.endpoint.clone());
    let late = one.wire.call(TWO, request(b"late", SOON));
    let bodies: Vec<Bytes> = (0..2000_u32).map(|number| number.to_le_bytes().repeat(30).into()).collect();
    let answers = join_all(bodies.iter().map(|body| one.wire.call(TWO, request(body, SOON)))).await;
    assert!(answers.into_iter().eq(bodies.into_iter().map(Ok)));
    assert_eq!(late.await, Ok(Bytes::from_static(b"late")));
    let refused = one.wire.call(TWO, request(b"refuse", SOON)).await;
    assert_eq!(refused, Err(CallError::Refused("node 1 asks too much".into())));
    let large = vec![7; 5 << 20];
    assert_eq!(one.wire.call(TWO, request(&large, SOON)).await.unwrap().len(), large.len());
    let to_itself = two.wire.call(TWO, request(b"me", SOON)).await;
    assert_eq!(to_itself, Ok(Bytes::from_static(b"me")));
    assert_eq!(one.wire.tally().of(Kind::Forward), [2002, 1, 0, 0]);
    let unknown = Request { kind: Kind::Publish, ..request(b"", SOON) };
    let refused = one.wire.call(TWO, unknown).await.unwrap_err().to_string();
    assert!(refused.contains("does not accept publish requests"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_out_and_dropped_requests_are_cancelled() {
    let (one, two) = (node(1, "s"), node(2, "s"));
    one.wire.learn(TWO, two.endpoint.clone());
    let waiting = one.wire.call(TWO, request(b"never", Duration::from_secs(3600)));
    two.until_stuck(1).await;
    let overdue = one.wire.call(TWO, request(b"never", Duration::from_secs(1))).await;
    assert_eq!(overdue, Err(CallError::Lost(TWO)));
    // Requests arrive in order, so the overdue one has arrived before this one.
    assert!(one.wire.call(TWO, request(b"late", SOON)).await.is_ok());
    two.until_stuck(1).await;
    drop(waiting);
    two.until_stuck(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn abandoning_a_node_fails_its_pending_requests() {
    let (one, two) = (node(1, "s"), node(2, "s"));
    one.wire.learn(TWO, two.endpoint.clone());
    assert!(one.wire.call(TWO, request(b"there", SOON)).await.is_ok());
    let mut waiting = one.wire.call(TWO, request(b"never", Duration::from_secs(3600)));
    two.until_stuck(1).await;
    one.wire.abandon(NodeId(3));
    assert!(timeout(Duration::from_millis(50), &mut waiting).await.is_err());
    one.wire.abandon(TWO);
    assert_eq!(waiting.await, Err(CallError::Lost(TWO)));
    for _ in 0..100 {
        assert_eq!(one.wire.call(TWO, request(b"back", SOON)).await, Ok(Bytes::from_static(b"back")));
        one.wire.abandon(TWO);
    }
    let (asked, _) =
        (one.wire.call(TWO, request(b"never", Duration::from_secs(3600))), one.wire.abandon(TWO));
    assert!(timeout(SOON, asked).await.unwrap().is_err(), "an earlier request fails");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreachable_is_distinguished_from_lost() {
    let one = node(1, "s");
    assert_eq!(one.wire.call(TWO, request(b"a", SOON)).await, Err(CallError::Unreachable(TWO)));
    // A proxy that the test can abort to cut the connection.
    let two = node(2, "s");
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    one.wire.learn(TWO, Endpoint { port, ..two.endpoint.clone() });
    let target = two.endpoint.port;
    let proxy = tokio::spawn(async move {
        let (mut inside, _) = listener.accept().await.unwrap();
        let mut outside = TcpStream::connect(("127.0.0.1", target)).await.unwrap();
        tokio::io::copy_bidirectional(&mut inside, &mut outside).await.unwrap();
    });
    while one.wire.call(TWO, request(b"a", SOON)).await.is_err() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let waiting = one.wire.call(TWO, request(b"never", SOON));
    two.until_stuck(1).await;
    proxy.abort();
    assert_eq!(waiting.await, Err(CallError::Lost(TWO)), "the outcome is unknown");
    one.wire.learn(TWO, two.endpoint.clone());
    while one.wire.call(TWO, request(b"a", SOON)).await.is_err() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    one.wire.close();
    assert_eq!(one.wire.call(TWO, request(b"a", SOON)).await, Err(CallError::Unreachable(TWO)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_reports_the_requests_that_it_did_not_start() {
    let (one, two) = (node(1, "s"), node(2, "s"));
    one.wire.learn(TWO, two.endpoint.clone());
    let begun = one.wire.call(TWO, request(b"never", SOON));
    two.until_stuck(1).await;
    let (has_responses, mut responses) = tokio::sync::watch::channel(());
    let asking = tokio::spawn(async move {
        let mut outcomes = Vec::new();
        // Send until the node has stopped, and collect the requests in flight then.
        while !matches!(outcomes.last(), Some(Err(_))) {
            outcomes.extend(join_all((0..200).map(|_| one.wire.call(TWO, request(b"a", SOON)))).await);
            has_responses.send_replace(());
        }
        outcomes
    });
    responses.changed().await.unwrap();
    two.wire.shut_down(SOON).await;
    assert_eq!(begun.await, Err(CallError::Lost(TWO)), "the request started and has no response");
    let outcomes = asking.await.unwrap();
    assert!(outcomes.iter().any(Result::is_ok));
    assert!(outcomes.iter().all(|outcome| outcome.is_ok() || *outcome == Err(CallError::Unreachable(TWO))));
}

/// Longer than the keepalive timeout.
const HELD_UP: Duration = Duration::from_millis(4500);

/// Replies with the name of its thread. The body `hold` blocks that thread first.
struct Resident(Host);

impl RespondShared for Resident {
    fn respond(self: Arc<Self>, _: NodeId, request: Request) -> Answer<Refusal> {
        let thread = std::thread::current().name().unwrap_or_default().to_owned();
        let working = self.0.runtime.spawn(async move {
            if request.body == "hold" {
                std::thread::sleep(HELD_UP);
            }
        });
        Box::pin(
            async move { working.await.map(|()| thread.into()).map_err(|error| error.to_string().into()) },
        )
    }

    fn home(&self, _: NodeId, _: Kind) -> Option<Handle> {
        Some(self.0.runtime.clone())
    }
}

fn host(name: &str) -> Host {
    Host::start(std::thread::Builder::new().name(name.to_owned())).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "too slow for `cargo test`"]
async fn a_connection_moves_to_its_handler_thread_and_survives_its_stall() {
    let (one, two) = (node(1, "s"), node(2, "s"));
    one.wire.learn(TWO, two.endpoint.clone());
    let ask = |body: &[u8]| one.wire.call(TWO, Request { kind: Kind::Replicate, ..request(body, 6 * SOON) });
    assert!(matches!(ask(b"").await, Err(CallError::Refused(_))), "no handler is registered yet");
    two.wire.answer(Kind::Replicate, Arc::new(Resident(host("resident"))));
    // The connection serves requests on its old thread until it has moved.
    let moving = async { while ask(b"").await.unwrap() != "resident" {} };
    tokio::time::timeout(6 * SOON, moving).await.expect("the connection moves");
    assert_eq!(ask(b"hold").await, Ok("resident".into()));
    two.wire.shut_down(6 * SOON).await;
    assert_eq!(ask(b"").await, Err(CallError::Unreachable(TWO)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "too slow for `cargo test`"]
async fn a_stalled_caller_does_not_consider_its_peer_lost() {
    let (one, two, caller) = (node(1, "s"), node(2, "s"), host("caller"));
    one.wire.learn(TWO, two.endpoint.clone());
    let asking = caller.runtime.spawn(async move {
        one.wire.call(TWO, request(b"first", SOON)).await.unwrap();
        let under_way = one.wire.call(TWO, request(b"late", 6 * SOON));
        tokio::task::yield_now().await;
        std::thread::sleep(HELD_UP);
        under_way.await
    });
    assert_eq!(asking.await.unwrap(), Ok("late".into()));
}

/// Blocks a thread until the result is dropped.
async fn block(host: &Host) -> std::sync::mpsc::Sender<()> {
    let ((begin, begun), (release, released)) = (tokio::sync::oneshot::channel(), std::sync::mpsc::channel());
    host.runtime.spawn(async move {
        begin.send(()).unwrap();
        released.recv().unwrap_err();
    });
    begun.await.unwrap();
    release
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_replication_connection_moves_to_its_caller_and_leaves_it_when_it_blocks() {
    let (one, two, base, caller) = (node(1, "s"), node(2, "s"), host("base"), host("caller"));
    let tasks = RoamingTasks::start(&base.runtime);
    one.wire.replicate_on(&tasks);
    one.wire.learn(TWO, two.endpoint.clone());
    two.wire.answer(Kind::Replicate, Arc::new(Echo { calls: Arc::clone(&two.calls), stuck: Arc::default() }));
    let ask = |body: &[u8]| {
        timeout(6 * SOON, one.wire.call(TWO, Request { kind: Kind::Replicate, ..request(body, 6 * SOON) }))
    };
    assert_eq!(ask(b"first").await, Ok(Ok("first".into())));

    let blocked_base = block(&base).await;
    let visiting = Arc::clone(&tasks);
    caller.runtime.spawn(async move { visiting.visit() }).await.unwrap();
    assert_eq!(ask(b"visit").await, Ok(Ok("visit".into())));

    let _blocked_caller = block(&caller).await;
    let in_flight = ask(b"late");
    tasks.run_here(|| {});
    drop(blocked_base);
    assert_eq!(in_flight.await, Ok(Ok("late".into())));
    assert_eq!((two.calls.load(Relaxed), two.wire.inner.conversations.len()), (3, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runtimes_have_lines_of_their_own_which_end_with_them() {
    let (one, two) = (node(1, "s"), node(2, "s"));
    one.wire.learn(TWO, two.endpoint.clone());
    let callers: Vec<Host> = (0..OWN_LINES_MAX + 3).map(|_| host("caller")).collect();
    let ask = |caller: &Host, body: &[u8]| {
        let _there = caller.runtime.enter();
        one.wire.call(TWO, request(body, 6 * SOON))
    };
    for caller in callers.iter().chain(&callers) {
        assert_eq!(ask(caller, b"a").await, Ok("a".into()));
    }
    assert_eq!(two.wire.inner.conversations.len(), OWN_LINES_MAX + 1);
    let (ended, other) = (ask(&callers[0], b"never"), ask(&callers[1], b"late"));
    assert!(callers[0].stop(std::time::Instant::now() + 6 * SOON));
    assert!(timeout(SOON, ended).await.unwrap().is_err());
    assert_eq!(other.await, Ok("late".into()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_another_secret_gets_no_answer() {
    let (one, two) = (node(1, "s"), node(2, "another"));
    one.wire.learn(TWO, two.endpoint.clone());
    two.wire.learn(NodeId(1), one.endpoint.clone());
    assert_eq!(one.wire.call(TWO, request(b"a", SOON)).await, Err(CallError::Unreachable(TWO)));
    let answer = two.wire.call(NodeId(1), request(b"a", SOON)).await;
    assert_eq!(answer, Err(CallError::Unreachable(NodeId(1))));
    assert_eq!(one.calls.load(Relaxed) + two.calls.load(Relaxed), 0, "no handler was called");
}
