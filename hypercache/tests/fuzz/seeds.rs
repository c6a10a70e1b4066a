//! Valid inputs from which the fuzzed inputs are mutated.

use bytes::BytesMut;
use hypercache_cluster::wire::frame;
use hypercache_cluster_replication::backlog::{Position, Run};
use hypercache_cluster_replication::message;
use hypercache_cluster_replication::message::{
    CatchUpRequest, Mark, Message, PartitionEntries, ReplicaState, SyncChunk,
};
use hypercache_cluster_routing::forward::protocol::Outcome;
use hypercache_config::Compression;
use hypercache_data::keyspace::Keyspace;
use hypercache_data::keyspace::entry::NewValue;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_data::keyspace::setup::Setup;
use hypercache_data::rdb::payload;
use hypercache_data::value::limits::Limits;
use hypercache_persistence_files::log::frame::push_record;
use hypercache_persistence_files::record::ReplayInputs;
use hypercache_persistence_files::snapshot::parcel::{CaptureChunk, ShardCapture};
use hypercache_persistence_files::{block, record};
use hypercache_resp::frame::{Frame, FrameLimits, decode};
use hypercache_resp::{Protocol, ReplyWriter};
use hypercache_store::streams::Partition;

use crate::{dumped, engine, filters};

/// Seeds, grouped by the byte that selects their reader.
type Seeds = Vec<(u8, Vec<Vec<u8>>)>;

/// Seeds for `kept::run`.
pub fn persisted() -> Seeds {
    let mut requests = Vec::new();
    for (seed, line) in [(0, "SET key value"), (9, "SPOP set 2"), (0, "MSET a 1 b 2 c 3")] {
        let inputs = ReplayInputs { store: 1, now: 1_790_000_000_000, seed, default_ttl: seed * 1000 };
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        record::push(&mut requests, inputs, args.into_iter());
    }
    let mut records = Vec::new();
    [&b"first"[..], b"", &[7; 300]].iter().for_each(|one| push_record(&mut records, one));
    let packed =
        [Compression::Lz4, Compression::Zstd].map(|kind| block::compress(kind, &b"again and ".repeat(500)));
    vec![
        (0, entries()),
        (1, vec![requests]),
        (2, vec![records]),
        (3, packed.to_vec()),
        (4, vec![include_bytes!("../golden/log-1.hcl").to_vec()]),
        (
            5,
            vec![
                include_bytes!("../golden/snapshot-1-none.hcs").to_vec(),
                include_bytes!("../golden/snapshot-1-lz4.hcs").to_vec(),
                include_bytes!("../golden/snapshot-1-zstd.hcs").to_vec(),
            ],
        ),
    ]
}

/// Values of each type, encoded as in snapshots and full syncs.
fn entries() -> Vec<Vec<u8>> {
    let keyspace = Keyspace::new(1, Setup::plain(HashSeed(7)));
    let packing = ShardCapture::new(1, &std::sync::Arc::default());
    let values = dumped::values().into_iter().map(|dumped| {
        let sealed = payload::sealed(dumped, payload::VERSION);
        payload::value_of(&sealed, &Limits::DEFAULT).expect("the payload came from DUMP")
    });
    let mut shard = keyspace.lock(0);
    for (number, value) in (0_u64..).zip(values) {
        let key = format!("key:{number}");
        let deadline = (number % 3 == 0).then_some(1_790_000_000_000);
        shard.set(keyspace.hashed(key.as_bytes()), NewValue::Value(value), deadline, 1_700_000_000_000);
    }
    packing.begin(0, &mut shard).expect("nothing else is captured");
    packing.step(&mut shard, usize::MAX);
    let parcels = std::iter::from_fn(|| packing.next()).filter_map(|parcel| match parcel {
        CaptureChunk::Entries { bytes, .. } => Some(bytes),
        _ => None,
    });
    let parcels: Vec<Vec<u8>> = parcels.collect();
    assert!(parcels.iter().any(|parcel| parcel.len() > 100));
    parcels
}

/// Seeds for `nodes::run`.
pub fn nodes() -> Seeds {
    let (partition, last) = (
        Partition { group: hypercache_config::PlacementGroup::sharded(2), number: 3 },
        Position { era: 5, index: 9 },
    );
    let run = Run { after: last, era: 5, entries: vec!["one".into(), "".into(), vec![1; 200].into()] };
    let mark = Mark { partition, generation: 4, copy: 77, last };
    let messages = [
        Message::Entries(vec![PartitionEntries { partition, generation: 4, run: run.clone() }]),
        Message::CatchUpRequest(CatchUpRequest { partition, generation: 4, last }),
        Message::SyncStart(mark),
        Message::SyncEnd(mark),
        Message::SyncChunk(SyncChunk { partition, copy: 77, store: 1, time: 8, entries: "entries".into() }),
    ];
    let responses = vec![
        message::write_states(&[ReplicaState::Has(last), ReplicaState::IsAt(last), ReplicaState::Waits]),
        message::write_runs(last, &[run]),
    ];
    let mut frames = BytesMut::new();
    frame::put_plain(&mut frames, b"\x01\0\0\0\0\0\0\0\x01\0\xe8\x03\0\0body");
    frame::put_sign(&mut frames, 2, frame::PING);
    frame::put_answer(&mut frames, 1, &Ok("answer".into()));
    frame::put_answer(&mut frames, 2, &Err("refused".into()));
    let mut outcomes = Vec::new();
    Outcome::Ran("+OK\r\n").write(&mut outcomes);
    Outcome::<&str>::Elsewhere(12).write(&mut outcomes);
    let forwarded = ["RUN 3 12 127.0.0.1:5000 name user default 0", "STAY 1 2 3", "LEAVE 4"];
    let forwarded = forwarded.iter().map(|line| line.as_bytes().to_vec()).chain([outcomes]);
    vec![
        (0, vec![frames.to_vec()]),
        (1, messages.iter().map(Message::write).collect()),
        (2, responses),
        (3, forwarded.collect()),
    ]
}

/// Seeds for `filters::run`: the chunks of real filters.
pub fn filters(allocated: &impl Fn() -> u64) -> Vec<Vec<u8>> {
    let (mut session, mut reply) = (engine::session(1, 1), ReplyWriter::new(Protocol::Resp2));
    let mut all = Vec::new();
    for (number, kind) in ["CF", "BF"].into_iter().enumerate() {
        let mut run = |command: &str, more: &str| {
            let command = format!("{kind}.{command}");
            let mut parts = vec![command.as_bytes(), b"seed"];
            parts.extend(more.split(' ').map(str::as_bytes));
            let bytes =
                engine::TELEMETRY.scope(|| filters::execute(&parts, &mut session, &mut reply, allocated));
            decode(&bytes, &FrameLimits::default())
                .expect("the reply is valid RESP")
                .expect("the reply is complete")
                .0
        };
        run("RESERVE", if kind == "CF" { "64" } else { "0.01 64" });
        (0..40).for_each(|item| drop(run("ADD", &item.to_string())));
        let part = |frame: Frame| match frame {
            Frame::Array(parts) => match &parts[1] {
                Frame::Bulk(bytes) => bytes.to_vec(),
                other => panic!("{other:?}"),
            },
            other => panic!("{other:?}"),
        };
        let (header, chunk) = (part(run("SCANDUMP", "0")), part(run("SCANDUMP", "1")));
        let length = u8::try_from(header.len()).expect("a header is short");
        // As `filters::run` reads it: an even byte is a cuckoo filter, an odd one a Bloom filter.
        let kind = u8::try_from(number).expect("there are two kinds");
        all.push([&[kind, length], &header[..], &chunk].concat());
        engine::TELEMETRY.scope(|| filters::execute(&[b"DEL", b"seed"], &mut session, &mut reply, allocated));
    }
    all
}
