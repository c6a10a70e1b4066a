//! Reads that replicas serve under read leases.
//!
//! A lease can lapse on a busy machine, so a test repeats a read until the replica serves it. Every reply must be right.

use hypercache_command::context::Place;
use hypercache_store::streams::{ForwardReason, Streams};

use super::*;

/// A keyspace notification suspends the read leases.
fn without_notifications(config: &mut Config) {
    config.cache.keyspace_events.clear();
}

/// Ways to read `key`.
const READS: [&str; 4] = [
    "GET key",
    "MULTI; GET key; EXEC",
    "EVAL return(redis.call('GET',KEYS[1])) 1 key",
    "EVAL_RO redis.call('GET','other')return(redis.call('GET','key')) 0",
];

/// The reply to a read, unless the node forwards it.
async fn try_read_locally(group: &Group, node: u32, read: &str) -> Option<String> {
    let is_read = |request: &Request| {
        [&b"GET"[..], b"EXISTS"].iter().any(|name| request.body.windows(name.len()).any(|it| it == *name))
    };
    let forwarded = group.network.hold_requests(Route::new(node, None, Kind::Forward).matching(is_read));
    let mut client = group.connect(node).await;
    tokio::select! {
        mut replies = client.pipeline(read) => replies.pop().map(|reply| reply.replace("*1 ", "")),
        () = forwarded.reached() => None,
    }
}

async fn read_locally(group: &Group, node: u32, read: &str) -> String {
    let began = Instant::now();
    loop {
        if let Some(reply) = try_read_locally(group, node, read).await {
            return reply;
        }
        assert!(began.elapsed() < TIMEOUT, "node {node} does not serve {read}");
    }
}

async fn assert_forwarded(group: &Group, node: u32) {
    for read in READS {
        assert_eq!(try_read_locally(group, node, read).await, None, "{read}");
    }
}

/// Both replicas have served `key`, whose value is `old`. Returns a client of the leader.
async fn serve_old_value(group: &Group) -> Connection {
    let mut writer = group.connect(0).await;
    assert_eq!(writer.call("SET key old").await, "+OK");
    for (node, read) in READS.into_iter().flat_map(|read| [(1, read), (2, read)]) {
        assert_eq!(read_locally(group, node, read).await, "$3 old");
    }
    writer
}

/// Lets only node 1 have the value `new`. Node 2 may still serve the old one.
async fn write_to_one_replica(group: &Group) -> (Connection, Hold) {
    let mut writer = serve_old_value(group).await;
    let cut = group.network.hold_requests(Route::new(0, 2, Kind::Replicate));
    writer.write("SET key new").await;
    until("node 1 has the write", || group.has_value(1, b"new")).await;
    (writer, cut)
}

/// Lets the leader acknowledge the write without node 2, which can neither renew its read lease nor have it revoked.
async fn acknowledge_without_replica(group: &Group, writer: &mut Connection) -> [Hold; 2] {
    let routes = [Route::new(2, 0, Kind::ReadLease), Route::new(0, 2, Kind::ReadLease)];
    let cut = routes.map(|route| group.network.hold_requests(route));
    group.drop_late_replicas();
    assert_eq!(writer.read().await, "+OK");
    cut
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_is_cut_off_serves_no_stale_read() {
    let group = Group::unsharded_with(3, without_notifications).await;
    let (mut writer, _cut) = write_to_one_replica(&group).await;
    let replica = group.replication(NodeId(1));
    let (partition, hash) =
        (group.partition_of("key"), Place::of(replica.registry(), 0, b"key").unwrap().hash);
    until("node 1 has a lease, and refuses only the unconfirmed key", || {
        let time = replica.read_time(partition, hash, Instant::now());
        assert!(time.is_err());
        time == Err(ForwardReason::Uncommitted)
    })
    .await;
    assert_forwarded(&group, 1).await;
    let _cut = acknowledge_without_replica(&group, &mut writer).await;
    assert_forwarded(&group, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn planted_faults_cause_stale_reads() {
    let group = Group::unsharded_with(3, without_notifications).await;
    group.replication(NodeId(1)).plant_read_fault("uncommitted");
    group.replication(NodeId(2)).plant_read_fault("no-lease");
    let (mut writer, _cut) = write_to_one_replica(&group).await;
    assert_eq!(read_locally(&group, 1, "GET key").await, "$3 new");
    assert_eq!(read_locally(&group, 2, "GET key").await, "$3 old");
    let _cut = acknowledge_without_replica(&group, &mut writer).await;
    assert_eq!(read_locally(&group, 2, "GET key").await, "$3 old");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_replica_serves_no_stale_read() {
    let group = Group::unsharded_with(3, without_notifications).await;
    let (mut writer, mut reader) = (serve_old_value(&group).await, group.connect(1).await);
    let frozen = group.freeze(1);
    group.drop_late_replicas();
    assert_eq!(writer.call("SET key new").await, "+OK");
    // By its own map, the node is still in sync.
    assert!(group.views[1].map().get(group.partition_of("key")).unwrap().is_current(NodeId(1)));
    reader.write("GET key").await;
    group.until_received(1).await;
    assert!(!group.has_value(1, b"new"));
    drop(frozen);
    assert_eq!(reader.read().await, "$3 new");
    assert_eq!(read_locally(&group, 1, "GET key").await, "$3 new");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_reads_the_write_that_it_was_told_about() {
    let group = Group::unsharded_with(3, without_notifications).await;
    let mut subscriber = group.connect(2).await;
    subscriber.call("SUBSCRIBE changes").await;
    let mut writer = serve_old_value(&group).await;
    let cut = group.network.hold_requests(Route::new(0, 1, None));
    group.drop_late_replicas();
    writer.write("MULTI; SET key new; PUBLISH changes key; EXEC").await;
    assert_eq!(subscriber.read().await, "*3 $7 message $7 changes $3 key");
    assert!(!group.has_value(1, b"new"));
    assert_forwarded(&group, 1).await;
    drop(cut);
    assert_eq!(group.connect(1).await.call("GET key").await, "$3 new");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_serves_a_write_as_soon_as_it_has_the_answer() {
    let group = Group::unsharded_with(3, without_notifications).await;
    let (mut client, began) = (group.connect(1).await, Instant::now());
    for count in 1_u32.. {
        read_locally(&group, 1, "GET other").await;
        // A renewal would also notify the replica that the write is confirmed.
        let _renewals = group.network.hold_responses(Route::new(1, 0, Kind::ReadLease));
        let value = format!("${} {count}", count.ilog10() + 1);
        let replies = client.pipeline("MULTI; INCR n; EXEC; GET n").await;
        assert_eq!(replies[2..], [format!("*1 :{count}"), value.clone()]);
        if let Some(reply) = try_read_locally(&group, 1, "GET n").await {
            return assert_eq!(reply, value);
        }
        assert!(began.elapsed() < TIMEOUT, "the replica forwards the read");
    }
}

/// Node 1 applies the write one partition at a time. The values are so large that node 1 acknowledges some partitions
/// before it has received all of them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_to_several_partitions_appears_atomically() {
    let group = Group::sharded(3, without_notifications).await;
    let keys: Vec<_> = (0..PARTITIONS).step_by(3).map(|partition| key_in(partition, "key", 0)).collect();
    let (all, value) = (format!("EXISTS {}", keys.join(" ")), "v".repeat(600_000));
    for node in [1, 2] {
        assert_eq!(read_locally(&group, node, &all).await, ":0");
    }
    let pause_all = || group.pause_arrivals(1, Point::Applying, 0..usize::MAX);
    let (mut writer, mut step) = (group.connect(0).await, pause_all());
    writer.write(format!("MSET {} {value}", keys.join(&format!(" {value} ")))).await;
    let applied = || group.keys_on(1);
    let (mut is_visible, mut partial_states) = (false, 0);
    while applied() < keys.len() {
        until("the next entry arrives", || step.is_reached() || applied() == keys.len()).await;
        partial_states += usize::from((1..keys.len()).contains(&applied()));
        let reads = keys.iter().map(|key| (format!("EXISTS {key}"), ":1")).chain([(all.clone(), ":6")]);
        for (read, whole) in reads {
            for node in [2, 1] {
                let Some(reply) = try_read_locally(&group, node, &read).await else { continue };
                assert!(reply == whole || reply == ":0" && !is_visible, "{read} on node {node}: {reply}");
                is_visible |= reply == whole;
            }
        }
        step = pause_all();
    }
    drop(step);
    assert!(partial_states > 0);
    assert_eq!(writer.read().await, "+OK");
    assert_eq!(read_locally(&group, 2, &all).await, ":6");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_shows_no_state_between_the_commands_of_a_transaction_or_script() {
    let group = Group::unsharded_with(3, without_notifications).await;
    let (mut writer, mut reader) = (group.connect(1).await, group.connect(2).await);
    assert_eq!([writer.call("MSET a 0 b 0").await, reader.call("READONLY").await], ["+OK"; 2]);
    let writes = [
        "MULTI; SET old 1; FLUSHDB; SET a $v; SET b $v; EXEC",
        "EVAL redis.call('set','old',1)redis.call('flushdb')redis.call('set','a',$v)redis.call('set','b',$v) 0",
    ];
    for (value, (write, done)) in (1..).zip(writes.into_iter().flat_map(|it| [(it, 0), (it, 1), (it, 2)])) {
        let halfway = group.pause_arrivals(2, Point::CommandApplied, done..done + 1);
        let count = writer.write(write.replace("$v", &value.to_string())).await;
        halfway.reached().await;
        let replica = group.replication(NodeId(2));
        let keyspace = replica.registry().get(0).unwrap().keyspace();
        for key in ["a", "b", "old"] {
            let shard = Place::of(replica.registry(), 0, key.as_bytes()).unwrap().shard;
            assert!(keyspace.try_lock_for(shard, Duration::ZERO).is_none(), "{key} can be read");
        }
        reader.write("MGET a b old").await;
        drop(halfway);
        assert_eq!(reader.read().await, format!("*3 $1 {value} $1 {value} $-1"));
        writer.read_many(count).await;
    }
}
