//! Applies a command whose keys belong to different nodes, such as `RENAME` in a sharded store.
//!
//! The keys are copied to a private store, the command runs there, and the keys that it has changed are copied back. The
//! link is the only writer, so nothing can change them in between. The cost grows with the size of the values.

use std::collections::BTreeSet;

use hypercache_cluster_routing::local::{Failure, LocalClient};
use hypercache_command::ReplyError;
use hypercache_command::families::database::store_arguments;
use hypercache_command::table::table;
use hypercache_command::translate::Clock;
use hypercache_command_engine::replay;
use hypercache_command_engine::replay::ReplayError;
use hypercache_config as config;
use hypercache_config::Config;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_persistence_files::record::{ReplayInputs, Request};
use hypercache_resp::frame::{Frame, decode_own};
use hypercache_resp::{Args, OwnedArgs, Protocol, ReplyWriter};
use hypercache_store::Registry;

pub(super) struct Scratch(Registry);

impl Scratch {
    pub(super) fn new() -> Self {
        let cache = config::Cache { shards: 1, miss_ratio_curves: false, ..Config::default().cache };
        Self(Registry::new(&[config::Store::named("scratch".to_owned())], &cache, HashSeed(rand::random())))
    }

    /// Applies a command to the selected database of `client`, and returns its reply.
    pub(super) fn apply(
        &self,
        client: &mut LocalClient,
        (database, clock): (usize, Clock),
        args: Args<'_>,
    ) -> Result<Vec<u8>, Failure> {
        let result = self.copy_and_run(client, (database, clock), args);
        let emptied = self.run(OwnedArgs::new(["FLUSHDB", "SYNC"]).view(), clock);
        emptied.map_err(|error| Failure { command: "FLUSHDB", error }).and(result)
    }

    fn copy_and_run(
        &self,
        client: &mut LocalClient,
        (database, clock): (usize, Clock),
        args: Args<'_>,
    ) -> Result<Vec<u8>, Failure> {
        let command = table().resolve(args);
        if let Some(target) = store_arguments(command, args).next().filter(|_| command.name == "COPY") {
            let write = describe(&args[1], &args[2], |args| client.call(args.view().iter()))?;
            let here = OwnedArgs::new(["SELECT", &database.to_string()]);
            return [OwnedArgs::new([b"SELECT", &args[target]]), write, here]
                .iter()
                .try_for_each(|it| client.send(it.view()))
                .map(|()| b":1\r\n".to_vec());
        }
        let failed = |error| Failure { command: &command.name, error };
        let mut run = |args: OwnedArgs| self.run(args.view(), clock).and_then(|it| read(&it)).map_err(failed);
        let mut keys: Vec<&[u8]> = command.spec.keys.positions(args).map(|at| &args[at]).collect();
        keys.sort_unstable();
        keys.dedup();
        let mut before = Vec::new();
        for key in &keys {
            run(describe(key, key, |args| client.call(args.view().iter()))?)?;
            before.push(describe(key, key, &mut run)?);
        }
        if command.spec.uses_undeclared_keys(args) {
            let elements = run(OwnedArgs::new([b"SORT_RO", &args[1], b"BY", b"nosort"]))?;
            for key in pattern_keys(args, &elements) {
                run(describe(&key, &key, |args| client.call(args.view().iter()))?)?;
            }
        }
        let reply = self.run(args, clock).map_err(failed)?;
        for (key, before) in keys.into_iter().zip(before) {
            let after = describe(key, key, &mut run)?;
            if !after.view().iter().eq(before.view().iter()) {
                client.send(after.view())?;
            }
        }
        Ok(reply.bytes().to_vec())
    }

    fn run(&self, args: Args<'_>, clock: Clock) -> Result<ReplyWriter, ReplyError> {
        let request = Request { inputs: ReplayInputs { now: clock.frozen, ..ReplayInputs::default() }, args };
        let mut reply = ReplyWriter::new(Protocol::Resp2);
        replay::run(&self.0, 0, &request, &mut reply).map_err(|error| match error {
            ReplayError::Refused { reason, .. } => reason,
            error => ReplyError::relayed("ERR", error.to_string()),
        })?;
        Ok(reply)
    }
}

/// The keys that the patterns of `SORT` can name for these elements.
fn pattern_keys(args: Args<'_>, elements: &Frame) -> BTreeSet<Vec<u8>> {
    let Frame::Array(elements) = elements else { return BTreeSet::new() };
    let mut keys = BTreeSet::new();
    for pattern in args.from(2).iter() {
        let Some(star) = memchr::memchr(b'*', pattern) else { continue };
        let (prefix, rest) = (&pattern[..star], &pattern[star + 1..]);
        let arrow = memchr::memmem::find(rest, b"->").filter(|at| at + 2 < rest.len());
        let suffix = &rest[..arrow.unwrap_or(rest.len())];
        keys.extend(elements.iter().filter_map(|element| match element {
            Frame::Bulk(element) => Some([prefix, element, suffix].concat()),
            _ => None,
        }));
    }
    keys
}

fn read(reply: &ReplyWriter) -> Result<Frame, ReplyError> {
    decode_own(reply.bytes()).ok_or(ReplyError::err("cannot decode a command's reply"))
}

/// Reads `key` through `run`, and returns the command that gives `target` the same state.
fn describe(
    key: &[u8],
    target: &[u8],
    mut run: impl FnMut(OwnedArgs) -> Result<Frame, Failure>,
) -> Result<OwnedArgs, Failure> {
    let Frame::Bulk(payload) = run(OwnedArgs::new([b"DUMP", key]))? else {
        return Ok(OwnedArgs::new([b"DEL", target]));
    };
    let deadline = match run(OwnedArgs::new([b"PEXPIRETIME", key]))? {
        Frame::Integer(deadline) => deadline.max(0),
        _ => 0,
    };
    Ok(OwnedArgs::new([b"RESTORE", target, deadline.to_string().as_bytes(), &payload, b"REPLACE", b"ABSTTL"]))
}
