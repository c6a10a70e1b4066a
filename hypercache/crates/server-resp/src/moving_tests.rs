//! Tests that connections move between I/O threads without their clients noticing.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hypercache_command::{Call, Execution, ReplyError};
use hypercache_command_engine::Executor;
use hypercache_config as config;
use hypercache_fixtures::certificates::Authority;
use hypercache_fixtures::node::{Fixture, executor};
use hypercache_resp::ReplyWriter;
use hypercache_session::Session;
use hypercache_session::session::Port;
use hypercache_tls as tls;
use hypercache_tls::client::Credentials;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::assignments::Assignments;
use crate::listener::bind;
use crate::worker::Worker;
use crate::{Listener, Shared};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Answers `WHERE` with the name of the thread.
struct Located<E>(E);

impl<E: Executor> Executor for Located<E> {
    fn execute(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        if &call.args[0] != b"WHERE" {
            return self.0.execute(call, session, reply);
        }
        reply.raw(std::thread::current().name().unwrap().as_bytes());
        Ok(Execution::default())
    }
}

/// A listener with two I/O threads.
struct Server {
    fixture: Fixture,
    assignments: Arc<Assignments>,
    authority: Authority,
    address: SocketAddr,
    stop: watch::Sender<bool>,
    serving: JoinHandle<Vec<Worker>>,
}

trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

impl Server {
    fn start() -> Self {
        // A busy machine must not make the node shed load.
        let fixture = Fixture::with(|config| config.network.max_queue_delay = Duration::ZERO);
        let (authority, (stop, stopping)) = (Authority::new(), watch::channel(false));
        let (node, files) = (&fixture.node, authority.sign(&["localhost"]));
        let rules =
            config::Tls { cert_file: Some(files.cert), key_file: Some(files.key), ..config::Tls::default() };
        node.tls.replace(tls::State::load(rules).unwrap());
        let shared = Shared::of(node.dispatcher().services(), Arc::new(Located(executor(node))), stopping);
        let assignments = Arc::clone(&shared.assignments);
        let network = config::Network {
            io_threads: 2,
            adaptive_io_threads: false,
            shutdown_timeout: 2 * TIMEOUT,
            ..node.config.network.clone()
        };
        let socket = bind(([127, 0, 0, 1], 0).into(), 64).unwrap();
        let address = socket.local_addr().unwrap();
        let listener = Listener::new(&network, Arc::new(shared), [(socket, Port::Ordinary)], None);
        let serving = tokio::spawn(listener.unwrap().serve());
        Self { fixture, assignments, authority, address, stop, serving }
    }

    async fn connect(&self, encrypts: bool) -> Box<dyn Stream> {
        let socket = TcpStream::connect(self.address).await.unwrap();
        if !encrypts {
            return Box::new(socket);
        }
        let trust = Credentials { ca_cert_files: vec![self.authority.file()], ..Credentials::default() };
        let connector = tokio_rustls::TlsConnector::from(trust.client().unwrap());
        Box::new(connector.connect("localhost".try_into().unwrap(), socket).await.unwrap())
    }

    fn set_active(&self, threads: usize) {
        self.assignments.set_active(threads);
    }

    /// Stops the server, and checks that no connection delays or outlives the shutdown.
    async fn stop(self) {
        self.stop.send(true).unwrap();
        let workers = self.serving.await.unwrap();
        let joined = tokio::task::spawn_blocking(|| workers.into_iter().for_each(Worker::join));
        timeout(TIMEOUT, joined).await.unwrap().unwrap();
        assert_eq!(self.fixture.node.clients.len(), 1, "only the fixture's own client is left");
    }
}

async fn expect_reply(stream: &mut (impl AsyncRead + Unpin), expected: &str) {
    let mut received = vec![0; expected.len()];
    timeout(TIMEOUT, stream.read_exact(&mut received)).await.expect(expected).unwrap();
    assert_eq!(String::from_utf8_lossy(&received), expected);
}

async fn exchange(stream: &mut impl Stream, request: &str, expected: &str) {
    stream.write_all(request.as_bytes()).await.unwrap();
    expect_reply(stream, expected).await;
}

#[tokio::test]
async fn a_moved_connection_retains_its_session_and_partial_request() {
    for encrypts in [false, true] {
        let server = Server::start();
        let (stays, moves) = (&mut server.connect(false).await, &mut server.connect(encrypts).await);
        exchange(moves, "WHERE\r\nSELECT 1\r\nMULTI\r\n", "io-1+OK\r\n+OK\r\n").await;
        server.set_active(1);
        exchange(moves, "INCR n\r\n*2\r\n$4\r\nIN", "+QUEUED\r\n").await;
        exchange(moves, "CR\r\n$1\r\nn\r\nWHERE\r\nEXEC\r\n", "+QUEUED\r\nio-0*2\r\n:1\r\n:2\r\n").await;
        exchange(stays, "WHERE\r\nEXISTS n\r\nSELECT 1\r\n", "io-0:0\r\n+OK\r\n").await;

        server.set_active(2);
        exchange(moves, "PING\r\nBLPOP l 0\r\nGET n\r\n", "+PONG\r\n").await;
        exchange(stays, "LPUSH l x\r\n", ":1\r\n").await;
        expect_reply(moves, "*2\r\n$1\r\nl\r\n$1\r\nx\r\n$1\r\n2\r\n").await;
        exchange(moves, "WHERE\r\nSUBSCRIBE c\r\n", "io-1*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n").await;

        for number in 0..9 {
            server.set_active(1 + number % 2);
            exchange(stays, &format!("PUBLISH c {number}\r\n"), ":1\r\n").await;
            expect_reply(moves, &format!("*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\n{number}\r\n")).await;
        }
        exchange(moves, "WHERE\r\n", "io-0").await;
        exchange(stays, "CLIENT KILL TYPE pubsub\r\n", ":1\r\n").await;
        assert_eq!(timeout(TIMEOUT, moves.read(&mut [0])).await.unwrap().unwrap(), 0);
        server.stop().await;
    }
}

#[tokio::test]
async fn connections_report_their_incoming_cpu_and_swap_threads() {
    let Some(cpu) = hypercache_system::os::pin_to_current_cpu() else { return };
    let server = Server::start();
    let mut streams = [server.connect(false).await, server.connect(true).await];
    let assignments = &server.assignments;
    for (moves, threads) in [(vec![], [0, 1]), (vec![(0, 1), (1, 0)], [1, 0]), (vec![], [1, 0])] {
        assignments.revise(moves.into_iter().collect());
        for (stream, thread) in streams.iter_mut().zip(threads) {
            exchange(stream, "PING\r\n", "+PONG\r\n").await;
            exchange(stream, "WHERE\r\n", &format!("io-{thread}")).await;
        }
        let mut reports =
            Vec::from_iter(assignments.take_reports().iter().map(|it| (it.connection, it.thread, it.cpu)));
        reports.sort_unstable();
        assert_eq!(reports, [(0, threads[0], cpu), (1, threads[1], cpu)]);
    }
    assert_eq!(server.fixture.node.io_threads.moved_connections(), 2);
    server.stop().await;
}

#[tokio::test]
async fn nothing_is_lost_or_run_twice_while_connections_keep_moving() {
    const REQUESTS: usize = 5_000;
    let server = Server::start();
    let count = async |number: usize| {
        let (mut reader, mut writer) = tokio::io::split(server.connect(number >= 4).await);
        let requests = format!("*2\r\n$4\r\nINCR\r\n$1\r\n{number}\r\n").repeat(REQUESTS);
        let sending = async {
            for piece in requests.as_bytes().chunks(997) {
                writer.write_all(piece).await.unwrap();
                writer.flush().await.unwrap();
                tokio::task::yield_now().await;
            }
        };
        let receiving = async {
            for count in 1..=REQUESTS {
                expect_reply(&mut reader, &format!(":{count}\r\n")).await;
                server.set_active(rand::random_range(1..=2));
            }
        };
        tokio::join!(sending, receiving);
        (reader, writer)
    };
    let _open = futures_util::future::join_all((0..8).map(count)).await;
    server.stop().await;
}
