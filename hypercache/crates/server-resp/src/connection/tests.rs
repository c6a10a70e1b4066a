//! Tests how requests are read, and that no reply is sent before its write is persisted.

use std::io::ErrorKind;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_command::{Call, Execution, ReplyError};
use hypercache_command_engine::Executor;
use hypercache_config::{Compression, Fsync};
use hypercache_fixtures::faulty_disk::{Fault, FaultyDisk};
use hypercache_fixtures::node::Fixture;
use hypercache_persistence::durability::Durability;
use hypercache_persistence_files::Log;
use hypercache_persistence_files::log::{AppendOptions, LogOptions};
use hypercache_resp::ReplyWriter;
use hypercache_session::Registration;
use hypercache_session::session::Port;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::sync::watch;

use super::*;

/// A connection on the first thread.
fn begin(registration: Registration, shared: &Shared) -> Box<ConnectionState> {
    ConnectionState::begin(
        Admission { registration, port: Port::Ordinary, assignment: shared.assignments.assign(0) },
        shared,
    )
}

/// The arrivals per socket poll of a thread that replies immediately.
const ALONE: u32 = 1;
/// The arrivals per socket poll of a thread that uses rounds.
const CROWDED: u32 = 50;

/// The buffers of a thread that has seen `found` arrivals per poll.
fn buffers(found: u32) -> Rc<Buffers> {
    let buffers = Rc::new(Buffers::new());
    buffers.round.find(found);
    buffers
}

/// Appends a WAL record for each command, and replies `OK`.
struct Logging {
    durability: Arc<Durability>,
    fsync: Fsync,
}

impl Executor for Logging {
    fn execute(
        &self,
        _call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        let handling = AppendOptions { store: 0, fsync: self.fsync, compression: Compression::None };
        let log = self.durability.log().expect("the test has opened a WAL");
        session.note_logged(log.append(b"record", handling), self.fsync);
        reply.ok();
        Ok(Execution::default())
    }
}

struct Bench {
    fixture: Fixture,
    disk: FaultyDisk,
    shared: Arc<Shared>,
    _stop: watch::Sender<bool>,
}

impl Bench {
    fn new(fsync: Fsync) -> Self {
        let (fixture, disk) = (Fixture::new(), FaultyDisk::default());
        let durability = Arc::new(Durability::default());
        let opened = Log::open(
            Arc::new(disk.clone()),
            Path::new("/log"),
            7,
            LogOptions::default(),
            1,
            b"stores",
            None,
        );
        durability.set_log(Arc::new(opened.unwrap()));
        let (stop, stopping) = watch::channel(false);
        let executor = Arc::new(Logging { durability: Arc::clone(&durability), fsync });
        let mut shared = Shared::of(fixture.node.dispatcher().services(), executor, stopping);
        shared.node.durability = durability;
        let shared = Arc::new(shared);
        Self { fixture, disk, shared, _stop: stop }
    }

    /// Sends two pipelined commands, and reads until both replies arrive or the connection closes.
    async fn pipeline(&self, port: u16, found: u32) -> String {
        let (mut client, server) = tokio::io::duplex(4096);
        let (registration, _) = self.fixture.connect(port);
        let serving =
            serve(server, begin(registration, &self.shared), Arc::clone(&self.shared), buffers(found));
        let talking = async {
            client.write_all(b"PING\r\nPING\r\n").await.unwrap();
            let (mut all, mut part) = (Vec::new(), [0; 64]);
            while all.len() < 10 {
                match client.read(&mut part).await.unwrap() {
                    0 => break,
                    read => all.extend_from_slice(&part[..read]),
                }
            }
            drop(client);
            String::from_utf8(all).unwrap()
        };
        tokio::join!(serving, talking).1
    }
}

#[tokio::test(flavor = "current_thread")]
async fn acknowledged_writes_meet_the_fsync_policy() {
    for fsync in [Fsync::Never, Fsync::Periodic, Fsync::Always] {
        let bench = Bench::new(fsync);
        for (port, found) in [(2000, ALONE), (2001, CROWDED)] {
            assert_eq!(bench.pipeline(port, found).await, "+OK\r\n+OK\r\n");
            let log = bench.shared.node.durability.log().unwrap();
            assert_eq!(log.written(), log.appended());
            assert!(fsync != Fsync::Always || log.synced() == log.appended());
        }
    }
}

#[tokio::test(flavor = "current_thread")]
async fn a_write_is_not_acknowledged_if_the_wal_fails() {
    for (fsync, call) in [(Fsync::Periodic, "append"), (Fsync::Always, "append"), (Fsync::Always, "sync")] {
        for found in [ALONE, CROWDED] {
            let bench = Bench::new(fsync);
            bench.disk.fail_only(call, 1, Fault::From(ErrorKind::StorageFull));
            assert_eq!(bench.pipeline(2000, found).await, "", "{fsync:?} {call} {found}");
            assert!(bench.shared.node.durability.log().unwrap().check().is_err());
        }
    }
}

#[tokio::test(flavor = "current_thread")]
async fn connections_that_are_ready_together_share_a_write() {
    let bench = Bench::new(Fsync::Periodic);
    let writes = bench.shared.node.durability.log().unwrap().tally().writes;
    let all =
        tokio::join!(bench.pipeline(2000, ALONE), bench.pipeline(2001, ALONE), bench.pipeline(2002, ALONE));
    assert_eq!([all.0, all.1, all.2], ["+OK\r\n+OK\r\n"; 3]);
    assert!(bench.shared.node.durability.log().unwrap().tally().writes < writes + 3);
}

/// Counts batches, and answers each command with its last argument.
#[derive(Default)]
struct Echoing {
    batches: AtomicUsize,
}

impl Executor for Echoing {
    fn execute(
        &self,
        call: &Call<'_>,
        _: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        self.batches.fetch_add((call.position == 0).into(), Relaxed);
        reply.raw(&call.args[call.args.len() - 1]);
        Ok(Execution::default())
    }
}

/// Serves connections on one thread, each of which has already sent one `SET` per value. Checks that each gets its own
/// replies in order, and returns the number of batches.
async fn batches_for(connections: &[Vec<String>], found: u32) -> usize {
    let (fixture, executor, (_stop, stopping)) =
        (Fixture::new(), Arc::<Echoing>::default(), watch::channel(false));
    let shared = Arc::new(Shared::of(fixture.node.dispatcher().services(), executor.clone(), stopping));
    let buffers = buffers(found);
    let talk = async |(values, port): (&Vec<String>, u16)| {
        let (mut client, server) = tokio::io::duplex(4 << 20);
        let set =
            |value: &String| format!("*3\r\n$3\r\nSET\r\n$4\r\n{port}\r\n${}\r\n{value}\r\n", value.len());
        client.write_all(values.iter().map(set).collect::<String>().as_bytes()).await.unwrap();
        client.shutdown().await.unwrap();
        serve(server, begin(fixture.connect(port).0, &shared), Arc::clone(&shared), Rc::clone(&buffers))
            .await;
        let mut replies = String::new();
        client.read_to_string(&mut replies).await.unwrap();
        assert!(replies == values.concat(), "wrong replies on port {port}");
    };
    futures_util::future::join_all(connections.iter().zip(2000..).map(talk)).await;
    executor.batches.load(Relaxed)
}

#[tokio::test(flavor = "current_thread")]
async fn a_long_pipeline_is_read_in_full_chunks_for_any_request_size() {
    for length in (60..70).chain([300, 5000]) {
        let values = (0..(1 << 20) / (length + 30)).map(|number| format!("{number:0length$}")).collect();
        let batches = batches_for(&[values], ALONE).await;
        assert!(
            (25..=70).contains(&batches),
            "{batches} batches for a megabyte with values of {length} bytes"
        );
    }
}

#[tokio::test(flavor = "current_thread")]
async fn connections_of_one_round_get_their_own_replies() {
    let lengths = [1, 200, round::COPIED_BYTES_MAX - 40, round::COPIED_BYTES_MAX + 1];
    let values =
        |number: usize| vec![format!("{number:0length$}", length = lengths[number % 4]); 1 + number % 3];
    for found in [ALONE, CROWDED] {
        assert_eq!(batches_for(&(0..40).map(values).collect::<Vec<_>>(), found).await, 40);
    }
}

/// Records how many replies have been sent before each command runs.
#[derive(Default)]
struct Watching {
    clients: Mutex<Vec<UnixStream>>,
    replies: Mutex<Vec<usize>>,
}

impl Executor for Watching {
    fn execute(
        &self,
        _: &Call<'_>,
        _: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        let has_reply = |client: &&UnixStream| rustix::io::ioctl_fionread(client).unwrap() > 0;
        self.replies.lock().push(self.clients.lock().iter().filter(has_reply).count());
        reply.ok();
        Ok(Execution::default())
    }
}

#[tokio::test(flavor = "current_thread")]
async fn a_reply_waits_for_other_connections_only_in_a_round() {
    for (found, replies) in [(ALONE, [0, 1, 2]), (CROWDED, [0, 0, 0])] {
        let (fixture, executor, (_stop, stopping)) =
            (Fixture::new(), Arc::<Watching>::default(), watch::channel(false));
        let (shared, buffers) = (
            Arc::new(Shared::of(fixture.node.dispatcher().services(), executor.clone(), stopping)),
            buffers(found),
        );
        let mut served = Vec::new();
        for port in 2000..2003 {
            let (mut client, server) = tokio::net::UnixStream::pair().unwrap();
            client.write_all(b"PING\r\n").await.unwrap();
            client.shutdown().await.unwrap();
            server.ready(Interest::READABLE).await.unwrap();
            server.ready(Interest::WRITABLE).await.unwrap();
            executor.clients.lock().push(client.into_std().unwrap());
            served.push(serve(
                server,
                begin(fixture.connect(port).0, &shared),
                Arc::clone(&shared),
                Rc::clone(&buffers),
            ));
        }
        futures_util::future::join_all(served).await;
        assert_eq!(*executor.replies.lock(), replies);
    }
}

#[tokio::test(flavor = "current_thread")]
async fn a_buffered_reply_counts_as_unsent_until_it_is_flushed() {
    for found in [ALONE, CROWDED] {
        let (fixture, (_stop, stopping)) = (Fixture::new(), watch::channel(false));
        let shared =
            Arc::new(Shared::of(fixture.node.dispatcher().services(), Arc::<Echoing>::default(), stopping));
        let ((mut client, server), (registration, _)) = (tokio::io::duplex(64), fixture.connect(2000));
        let counted = Arc::clone(registration.client());
        // Like a TLS stream, it accepts a reply immediately and sends it on flush.
        let server = tokio::io::BufWriter::new(server);
        let talking = async {
            client.write_all(format!("ECHO {:01000}\r\n", 0).as_bytes()).await.unwrap();
            client.read_exact(&mut [0; 10]).await.unwrap();
            assert_eq!(counted.memory().unsent, 1000);
            client.read_exact(&mut [0; 990]).await.unwrap();
            assert_eq!(counted.memory().unsent, 0);
            drop(client);
        };
        tokio::join!(serve(server, begin(registration, &shared), shared, buffers(found)), talking);
    }
}
