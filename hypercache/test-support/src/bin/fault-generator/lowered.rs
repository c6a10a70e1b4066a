//! Starts a standalone node under a lower cgroup limit than it wrote its data with.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Outcome, Process};

use crate::connection::Pipeline;
use crate::data_types::samples;
use crate::operations::{Trait, processes};
use crate::run::{Run, ensure};
use crate::shape::{MB, default_memory_mb};
use crate::strings::chunks;
use crate::{checks, cold, protected, restart};

const NODE: usize = 0;

pub fn restart(run: &Run<'_>) {
    run.begin_stage("the start with a lowered limit");
    let result = if run.scenario.shape.eviction == "none" { keeps_all_data(run) } else { evicts(run) };
    result.unwrap_or_else(|problem| run.fail("lowered-limit", &problem));
}

/// The node starts with a part of its keys, and each has its value.
fn evicts(run: &Run<'_>) -> Result<(), String> {
    let (shape, fill) = (&run.scenario.shape, run.fill());
    let data_bytes = || checks::info_field(&mut run.connect(NODE), "memory", "used_memory_dataset");
    let mut keys: Vec<_> = samples().map(|sample| sample.key.to_owned()).collect();
    keys.extend(run.load.lanes.lock().iter().map(|lane| lane.key.clone()));
    keys.extend((0..fill.cold.count).flat_map(cold::names));
    let digests = || {
        let reads = Pipeline::of(keys.iter().map(|key| format!("DEBUG DIGEST-VALUE {key}")));
        run.connect(NODE).all_succeed(&reads)
    };
    let (bytes_before, before) = (data_bytes()?, digests()?);
    let protected_before = protected::remaining(&mut run.connect(NODE))?;
    // A document's TTL can expire or be removed. If the node has evicted the document before it reads that change, the
    // node must exit.
    let _node = if shape.needs_ttls() && run.scenario.has(Trait::Searches) {
        restart_or_raise(run)?
    } else {
        stop(run)?;
        start(run, shape.lowered_mb)?.map_err(|errors| format!("an evicting store exits: {errors}"))?
    };

    let missing = Frame::Array(vec![Frame::Simple("0".repeat(40).into())]);
    for ((key, before), after) in keys.iter().zip(before).zip(digests()?) {
        ensure(after == before || after == missing, || format!("{key} remains, but with another value"))?;
    }
    let mut connection = run.connect(NODE);
    let protected = protected::remaining(&mut connection)?;
    ensure(protected == protected_before, || {
        format!("{protected} of {protected_before} protected keys remain")
    })?;
    // A longer reply would have to reserve memory, which a full node may refuse.
    for numbers in chunks(0..run.load.strings_end(), fill.strings.block()) {
        fill.strings.verify(&mut connection, numbers)?;
    }
    let room = default_memory_mb(shape.lowered_mb) * MB;
    let bytes = data_bytes()?;
    run.note(&format!("{bytes} of {bytes_before} bytes remain"));
    // Compression alone can shrink the data by its ratio.
    let least = (bytes_before / (2 * shape.ratio)).min(room / 2);
    // The WAL has the erased data too, and a key that was evicted to make room for that data is evicted again at its
    // next write.
    let was_erased = run.scenario.has(Trait::Erases) || run.scenario.has(Trait::FollowsRedis);
    ensure(bytes >= least || was_erased, || {
        format!("only {bytes} of {bytes_before} bytes remain, with room for {room}")
    })?;
    connection.run("SET lowered 1").map(drop).map_err(|error| format!("an evicting store replies: {error}"))
}

fn keeps_all_data(run: &Run<'_>) -> Result<(), String> {
    let before = restart::contents(run)?;
    let _node = restart_or_raise(run)?;
    let Some(after) = restart::swept_contents(run, "lowered-limit", &before) else { return Ok(()) };
    ensure(after == before, || format!("the data has changed; {} of {} keys remain", after.keys, before.keys))
}

/// The node starts with the lowered limit. Alternatively, the node exits without changing its files, and names a limit
/// with which it starts.
fn restart_or_raise(run: &Run<'_>) -> Result<Process, String> {
    let sums = checksums(&stop(run)?);
    let errors = match start(run, run.scenario.shape.lowered_mb)? {
        Ok(node) => return Ok(node),
        Err(errors) => errors,
    };
    let needed =
        errors.split_once("needs about ").and_then(|(_, rest)| rest.split_once("MB")?.0.parse().ok());
    let needed = needed.ok_or(format!("the node exits without the size that it needs: {errors}"))?;
    let after = checksums(&data_files(run)?);
    ensure(after == sums, || format!("the node has changed its files from {sums} to {after}"))?;
    start(run, needed)?.map_err(|errors| format!("with the {needed} MB that it asked for: {errors}"))
}

/// Returns the data files. The files are synced, because a limit cannot be lowered below a cgroup's dirty pages.
fn stop(run: &Run<'_>) -> Result<Vec<PathBuf>, String> {
    processes::stop(run, NODE);
    let files = data_files(run)?;
    files.iter().try_for_each(|file| File::open(file)?.sync_all()).map_err(|error| error.to_string())?;
    Ok(files)
}

/// Returns the process once it is ready, or the last output of a process that has refused to start.
fn start(run: &Run<'_>, limit_mb: u64) -> Result<Result<Process, String>, String> {
    let process = {
        let cluster = &mut run.nodes.lock().cluster;
        cluster.limit_memory(NODE, limit_mb * MB);
        Process::spawn(&mut cluster.command(NODE))
    };
    let status = run.wait("lowered-limit", || match process.exit_status() {
        None => checks::is_ready(run, NODE).map(|()| None),
        status => Ok(status),
    });
    let errors = process.stderr();
    let errors = errors.lines().filter(|line| !line.contains(": RESP on ")).collect::<Vec<_>>().join(" ");
    run.note(&format!("with {limit_mb} MB, the exit status is {:?}: {errors}", status.flatten()));
    let kills = run.nodes.lock().cluster.cgroup(NODE).oom_kills();
    ensure(kills == 0, || format!("the node was OOM-killed at {limit_mb} MB"))?;
    match status.ok_or("the node neither starts nor exits")? {
        None => Ok(Ok(process)),
        Some(status) if status.code().is_some_and(|code| code != 0) => Ok(Err(errors)),
        Some(status) => Err(format!("the node ended with {status}: {errors}")),
    }
}

/// The WAL, the snapshots and the manifest.
fn data_files(run: &Run<'_>) -> Result<Vec<PathBuf>, String> {
    fn collect(path: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
        if path.is_dir() {
            return fs::read_dir(path)?.try_for_each(|entry| collect(&entry?.path(), files));
        }
        files.extend(path.exists().then(|| path.to_owned()));
        Ok(())
    }
    let (directory, mut files) = (run.nodes.lock().cluster.data_dir(NODE), Vec::new());
    for name in ["log", "snapshots", "manifest.json", "manifest.copy.json"] {
        collect(&directory.join(name), &mut files).map_err(|error| format!("{name}: {error}"))?;
    }
    files.sort();
    ensure(!files.is_empty(), || "the node has no data files".to_owned()).map(|()| files)
}

fn checksums(files: &[PathBuf]) -> String {
    Outcome::of(Command::new("cksum").args(files)).success()
}
