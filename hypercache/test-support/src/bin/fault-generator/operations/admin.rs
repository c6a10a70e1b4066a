//! Snapshots, backups, restores, merges, flushes and changes of a store.

use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::Duration;

use hypercache_test_support::{Process, TestNode, hypercache, temp_dir};
use socket2::{Domain, Socket, Type};

use crate::checks;
use crate::connection::Connection;
use crate::ledger::{Erasure, Expected, History, Outcome, Span, Write};
use crate::load::hold;
use crate::run::{Run, ensure, list};
use crate::shape::MB;

const MERGED_KEYS: usize = 50;
const LARGE_BYTES: usize = 2_200_000;

/// Runs a subcommand against this node, or another one if it is stopped.
pub fn cli(run: &Run<'_>, node: usize, directory: &Path, arguments: &str) -> Result<(), String> {
    let node = run.reachable(node);
    let address = run.nodes.lock().http(node);
    cli_at(run, address, directory, arguments)
}

fn cli_at(run: &Run<'_>, address: SocketAddr, directory: &Path, arguments: &str) -> Result<(), String> {
    let url = format!("http://{address}");
    let process = Process::spawn(hypercache(directory).args(arguments.split(' ')).args(["--url", &url]));
    let status = run.wait("operation", || {
        process.exit_status().ok_or_else(|| format!("{arguments} is running: {}", process.stderr()))
    });
    run.note(&format!("{arguments} has returned"));
    ensure(status.is_some_and(|status| status.success()), || {
        let errors = process.stderr();
        format!("{arguments}: {}", errors.lines().last().unwrap_or_default())
    })
}

pub fn snapshot(run: &Run<'_>, _: usize, duration: Duration) {
    let end = run.now() + duration;
    while run.now() < end {
        for node in run.members() {
            let address = run.nodes.lock().resp(node);
            // A snapshot may be running, and a node may be away.
            drop(Connection::new(address, Duration::from_millis(300)).run("BGSAVE"));
        }
        thread::sleep(Duration::from_millis(400));
    }
}

fn take_backup(run: &Run<'_>, node: usize, directory: &Path) -> Option<Span> {
    run.operate(|| {
        let start = run.now();
        cli(run, node, directory, "backup all.hcb").map(|()| Span { start, end: run.now() })
    })
}

pub fn backup(run: &Run<'_>, node: usize, _: Duration) {
    let directory = temp_dir();
    let Some(span) = take_backup(run, node, directory.path()) else { return };
    run.finally(move |run| check_archive(run, directory.path(), "all.hcb", span));
}

/// Restores an archive that was written during `span` into a new node, and checks its data.
pub fn check_archive(run: &Run<'_>, directory: &Path, name: &str, span: Span) {
    let target = TestNode::start();
    target.wait_until_ready();
    if let Err(error) = cli_at(run, target.http, directory, &format!("restore {name}")) {
        return run.fail("backup-data", &error);
    }
    let mut history = History { copied: Some(span.start), ..*run.history.lock() };
    match history.erasure {
        Some(erasure) if erasure.span.start > span.end => history.erasure = None,
        // The archive may have any part of the data.
        Some(erasure) if erasure.span.end >= span.start => history.loss = Some(Duration::MAX),
        _ => {}
    }
    checks::has_data(run, "backup-data", &history, || run.connect_to(target.resp));
}

/// The download blocks, and keeps its capture open, once the partition exceeds the socket buffers.
pub fn slow_backup(run: &Run<'_>, node: usize, duration: Duration) {
    // The route refuses while another capture is running.
    let download = run.wait("operation", || {
        let node = run.reachable(node);
        let (_, inventory) = run.get(node, "/api/admin/inventory")?;
        let group = inventory["replicas"].as_object().and_then(|groups| groups.keys().next());
        let group = group.ok_or(format!("the inventory has no placement group: {inventory}"))?;
        let address = run.nodes.lock().http(node);
        begin_download(address, &format!("/api/admin/partition?group={group}&number=0"))
            .map_err(|it| it.to_string())
    });
    hold(run, duration);
    drop(download);
}

fn begin_download(address: SocketAddr, path: &str) -> std::io::Result<Socket> {
    let mut socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_recv_buffer_size(4096)?;
    socket.set_read_timeout(Some(Duration::from_secs(30)))?;
    socket.connect(&address.into())?;
    socket.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
    let mut head = [0; 12];
    socket.read_exact(&mut head)?;
    if head.ends_with(b"200") {
        return Ok(socket);
    }
    Err(std::io::Error::other(format!("{path}: {}", String::from_utf8_lossy(&head))))
}

/// Runs an operation that deletes all keys, and records when it may have done so.
pub fn erase(run: &Run<'_>, backup: Option<Span>, mut attempt: impl FnMut() -> Result<(), String>) -> bool {
    let (start, mut attempts) = (run.now(), 0);
    let has_succeeded = run
        .operate(|| {
            attempts += 1;
            attempt()
        })
        .is_some();
    if attempts > 1 {
        // A failed attempt may still be under way, for example behind a cut. The recovery ends that.
        run.note("waiting until earlier attempts cannot take effect");
        checks::settles(run, "convergence");
    }
    let mut history = run.history.lock();
    history.erasure = Some(Erasure { span: Span { start, end: run.now() }, backup });
    if !has_succeeded {
        history.loss = Some(run.now());
    }
    has_succeeded
}

pub fn restore(run: &Run<'_>, node: usize, _: Duration) {
    let directory = temp_dir();
    let Some(span) = take_backup(run, node, directory.path()) else { return };
    thread::sleep(Duration::from_millis(300));
    // The manual says to keep applications away.
    run.load
        .paused(|| erase(run, Some(span), || cli(run, node, directory.path(), "restore all.hcb --replace")));
}

/// Merges small keys, one that is sent in parts, and one that the target already has, while the load runs.
pub fn merge(run: &Run<'_>, node: usize, _: Duration) {
    let (directory, source) = (temp_dir(), TestNode::start());
    source.wait_until_ready();
    let mut lines: Vec<_> = (0..MERGED_KEYS).map(|number| format!("SET merged:{number} file")).collect();
    lines.push(format!("SET merged:kept file;SETRANGE merged:large {LARGE_BYTES} file"));
    let filled = run.connect_to(source.resp).run(&lines.join(";"));
    if let Err(error) = filled.and_then(|_| cli_at(run, source.http, directory.path(), "backup all.hcb")) {
        return run.fail("operation", &error);
    }
    drop(source);
    let (start, shape, mut attempts) = (run.now(), &run.scenario.shape, 0);
    // The load and the other operations need some room too, and the fill may not be compressed yet.
    let fill = (shape.fill * if shape.is_compressible() { shape.ratio } else { 1 }).min(100);
    let may_be_full = shape.memory_mb * MB * (100 - fill) / 100 < LARGE_BYTES as u64 * 3 / 2;
    let merged = run.operate(|| {
        attempts += 1;
        command(run, node, "SET merged:kept live")?;
        match cli(run, node, directory.path(), "restore all.hcb --merge") {
            Err(error)
                if may_be_full
                    && error.contains("does not fit")
                    && error.ends_with("Nothing was changed") =>
            {
                Ok(false)
            }
            result => result.map(|()| true),
        }
    });
    let merges = run.scenario.steps.iter().filter(|step| step.operation.name == "merge").count();
    if merged == Some(false) && attempts == 1 && merges == 1 {
        run.finally(|run| {
            let found =
                run.wait("data", || run.connect(run.reachable(0)).text("EXISTS merged:0 merged:large"));
            if found.is_some_and(|count| count != "0") {
                run.fail("data", "a merge that was refused has written keys");
            }
        });
    }
    if merged != Some(true) {
        return;
    }
    let write = Write { span: Span { start, end: run.now() }, outcome: Outcome::Acknowledged };
    run.finally(move |run| {
        if run.history.lock().expects(write) != Expected::Present {
            return;
        }
        let found = run.wait("data", || {
            let mut connection = run.connect(run.reachable(0));
            let reads = ["GET merged:kept".to_owned(), format!("GETRANGE merged:large {LARGE_BYTES} -1")];
            let reads =
                reads.into_iter().chain((0..MERGED_KEYS).map(|number| format!("GET merged:{number}")));
            reads.map(|read| connection.text(&read)).collect::<Result<Vec<_>, _>>()
        });
        if let Some(found) = found.filter(|it| it[0] != "live" || it[1..].iter().any(|value| value != "file"))
        {
            run.fail("data", &format!("the merged keys are {found:?}"));
        }
    });
}

pub fn flush(run: &Run<'_>, node: usize, _: Duration) {
    erase(run, None, || command(run, node, "FLUSHALL"));
}

pub fn alter(run: &Run<'_>, node: usize, _: Duration) {
    let persistence = if run.scenario.shape.is_persistent() { "COMPRESSION lz4 FSYNC always" } else { "" };
    run.operate(|| command(run, node, &format!("STORE ALTER default FILTER ON {persistence}")));
}

pub fn compression(run: &Run<'_>, node: usize, duration: Duration) {
    for setting in ["yes", "no", "auto"] {
        run.operate(|| command(run, node, &format!("STORE ALTER default VALUECOMPRESSION {setting}")));
        thread::sleep(duration);
    }
}

/// The factor never falls, so the guarantees of the shape still hold.
pub fn migrate(run: &Run<'_>, node: usize, _: Duration) {
    let shape = &run.scenario.shape;
    let (sharded, factor) = (if shape.is_sharded() { "NO" } else { "YES" }, shape.factor.max(2));
    let alter =
        format!("STORE ALTER default SHARDED {sharded} REPLICAS {factor} RATE {}mb", shape.memory_mb / 4 + 1);
    // Compressible data fits twice only once the nodes have compressed it.
    let once_it_fits = || match command(run, node, &alter) {
        Err(error) if shape.is_compressible() && error.contains("would not fit") => Err(error),
        result => Ok(result),
    };
    if run.operate(|| run.wait("operation", once_it_fits).transpose()).flatten().is_none() {
        return;
    }
    run.finally(move |run| {
        let status = run.status(run.reachable(0)).unwrap_or_default();
        let partition =
            list(&status["partitions"]).iter().find(|it| list(&it["stores"]).contains(&"default".into()));
        let has_migrated = partition.is_some_and(|it| it["sharded"] != run.scenario.shape.is_sharded());
        if !has_migrated {
            run.fail("operation", &format!("the store has not migrated: {}", status["cancelled_migration"]));
        }
    });
}

fn command(run: &Run<'_>, node: usize, command: &str) -> Result<(), String> {
    run.connect(run.reachable(node)).run(command).map(drop).map_err(|error| format!("{command}: {error}"))
}
