//! Every blocking command, crossed with every way to end its wait, at every stage. No element is lost or delivered twice.

use hypercache_cluster::peers::Request;
use hypercache_command::spec::Flags;
use hypercache_command::table::table;

use super::*;

/// The first element is a blocking command. The second is the command that gives it the element `job`. `#` stands for
/// the key.
const COMMANDS: [(&str, &str); 10] = [
    ("BLPOP # 0", "RPUSH # job"),
    ("BRPOP # 0", "RPUSH # job"),
    ("BLMOVE # #:taken LEFT LEFT 0", "RPUSH # job"),
    ("BRPOPLPUSH # #:taken 0", "RPUSH # job"),
    ("BLMPOP 0 1 # LEFT", "RPUSH # job"),
    ("BZPOPMIN # 0", "ZADD # 1 job"),
    ("BZPOPMAX # 0", "ZADD # 1 job"),
    ("BZMPOP 0 1 # MIN", "ZADD # 1 job"),
    ("XREADGROUP GROUP g c NOACK BLOCK 0 STREAMS # >", "XADD # * f job"),
    ("XREAD BLOCK 0 STREAMS # 0-0", "XADD # * f job"),
];

const LEADER: u32 = 0;
/// The node of the producers, which runs throughout.
const BYSTANDER: u32 = 1;
const FORWARDER: u32 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    NodeStops,
    Kill,
    /// The client closes its sending side, and still reads.
    HalfClose,
    Unblock,
    UnblockWithError,
    PermissionRevoked,
    Timeout,
    /// After `Handover` and `LeaderStops`, the wait continues on the next leader.
    Handover,
    LeaderStops,
}

/// Where the command is when its wait ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    RequestInTransit,
    Blocked,
    /// The command is served after its node has begun to recall it.
    RecallInTransit,
    /// The command is served, and the replicas have not acknowledged the write.
    CommitPending,
    AnswerInTransit,
}

struct Worker {
    command: String,
    push: String,
    id: String,
    connection: Connection,
    /// Ends this worker's wait.
    operator: Connection,
    producer: Connection,
}

struct Case {
    group: Group,
    workers: Vec<Worker>,
    /// The workers' node.
    node: u32,
    ending: Ending,
    stopping: Option<Stopping>,
}

fn starts(request: &Request, word: &[u8]) -> bool {
    request.body.split(|byte| *byte == b'\n').nth(2).is_some_and(|first| first.starts_with(word))
}

fn runs() -> Route {
    Route::new(FORWARDER, LEADER, Kind::Forward).matching(|request| starts(request, b"RUN"))
}

fn recalls() -> Route {
    Route::new(FORWARDER, LEADER, Kind::Forward).matching(|request| starts(request, b"LEAVE"))
}

impl Case {
    async fn new(node: u32, ending: Ending) -> Self {
        let group =
            Group::unsharded_with(3, |config| config.network.shutdown_timeout = Duration::from_secs(120))
                .await;
        for each in [LEADER, BYSTANDER, FORWARDER] {
            group.connect(each).await.check(&[("ACL SETUSER worker on nopass ~* +@all", "+OK")]).await;
        }
        let mut workers = Vec::new();
        for (number, (command, push)) in COMMANDS.into_iter().enumerate() {
            let key = format!("queue{number}");
            let (mut connection, mut producer) = (group.connect(node).await, group.connect(BYSTANDER).await);
            if push.starts_with("XADD") {
                producer.check(&[(&format!("XGROUP CREATE {key} g 0 MKSTREAM"), "+OK")]).await;
            }
            connection.check(&[("AUTH worker x", "+OK")]).await;
            let id = connection.call("CLIENT ID").await[1..].to_owned();
            let (command, push) = (command.replace('#', &key), push.replace('#', &key));
            workers.push(Worker {
                command,
                push,
                id,
                connection,
                operator: group.connect(node).await,
                producer,
            });
        }
        Self { group, workers, node, ending, stopping: None }
    }

    async fn send(&mut self) {
        for Worker { command, connection, .. } in &mut self.workers {
            let timeout = |word| if word == "0" && self.ending == Ending::Timeout { "1" } else { word };
            connection.write(command.split(' ').map(timeout).collect::<Vec<_>>().join(" ")).await;
        }
    }

    async fn until_blocked(&self, clients: usize) {
        let waiters = Arc::clone(&self.group.node(LEADER).state.waiters);
        until(&format!("{clients} clients are blocked"), || waiters.len() == clients).await;
    }

    async fn push(&mut self) {
        for Worker { push, producer, .. } in &mut self.workers {
            producer.write(&*push).await;
        }
    }

    async fn until_pushed(&mut self) {
        for Worker { producer, .. } in &mut self.workers {
            let reply = producer.read().await;
            assert!(!reply.starts_with('-'), "{reply}");
        }
    }

    async fn begin_ending(&mut self) {
        for Worker { id, connection, operator, .. } in &mut self.workers {
            match self.ending {
                Ending::Kill => {
                    operator.check(&[(&format!("CLIENT KILL ID {id}"), ":1"), ("PING", "+PONG")]).await
                }
                Ending::HalfClose => connection.close_sending_side().await,
                Ending::Unblock => drop(operator.write(format!("CLIENT UNBLOCK {id}")).await),
                Ending::UnblockWithError => drop(operator.write(format!("CLIENT UNBLOCK {id} ERROR")).await),
                Ending::PermissionRevoked => operator.check(&[("ACL SETUSER worker -@all", "+OK")]).await,
                Ending::NodeStops | Ending::Timeout | Ending::Handover | Ending::LeaderStops => {}
            }
        }
        let stops = match self.ending {
            Ending::NodeStops => Some(self.node),
            Ending::LeaderStops => Some(LEADER),
            _ => None,
        };
        let hands_over = stops == Some(LEADER) || self.ending == Ending::Handover;
        let handover = hands_over.then(|| self.group.pause(LEADER, Point::HandoverBegun));
        self.stopping = stops.map(|node| self.group.cluster.begin_stop(node));
        if self.ending == Ending::Handover {
            self.group.prefer(BYSTANDER);
        }
        if let Some(handover) = handover {
            handover.reached().await;
        }
    }

    /// Ends the waits, and returns when the workers' node has recalled their commands, if it has to.
    async fn end(&mut self, recalls: Hold) -> Hold {
        self.begin_ending().await;
        if self.node != LEADER && !self.continues() && self.ending != Ending::Timeout {
            // `XREAD` consumes nothing, so its node does not wait for the answer.
            until("the commands are recalled", || recalls.count() >= COMMANDS.len() - 1).await;
        }
        recalls
    }

    fn continues(&self) -> bool {
        matches!(self.ending, Ending::Handover | Ending::LeaderStops)
    }

    /// Ends the waits at a stage. Returns whether the elements have been pushed.
    async fn race(&mut self, stage: Stage) -> bool {
        let network = Arc::clone(&self.group.network);
        let held = match stage {
            Stage::RequestInTransit => Some(network.hold_requests(runs())),
            Stage::AnswerInTransit => Some(network.hold_responses(runs())),
            _ => None,
        };
        self.send().await;
        let all_are_held = || held.as_ref().is_some_and(|held| held.count() == COMMANDS.len());
        match stage {
            Stage::RequestInTransit => until("the requests are held", all_are_held).await,
            _ if self.ending == Ending::Timeout => {}
            _ => self.until_blocked(COMMANDS.len()).await,
        }
        match stage {
            Stage::RequestInTransit | Stage::Blocked => {
                drop(self.end(network.hold_responses(recalls())).await);
                return false;
            }
            Stage::RecallInTransit => {
                let _recalls = self.end(network.hold_requests(recalls())).await;
                self.push().await;
                self.until_blocked(0).await;
            }
            Stage::CommitPending => {
                // A message without entries asks whether a successor is running.
                let entries = Route::new(LEADER, None, Kind::Replicate).matching(|it| it.body.len() > 1);
                let replication = network.hold_requests(entries);
                self.push().await;
                self.until_blocked(0).await;
                replication.reached().await;
                drop(self.end(network.hold_responses(recalls())).await);
            }
            Stage::AnswerInTransit => {
                self.push().await;
                until("the answers are held", all_are_held).await;
                drop(self.end(network.hold_responses(recalls())).await);
            }
        }
        true
    }

    /// Whether `reply` is the expected reply to a wait that has ended without an element. None is a closed connection.
    fn is_unserved(&self, reply: Option<&str>) -> bool {
        match self.ending {
            Ending::NodeStops | Ending::Kill | Ending::HalfClose => reply.is_none(),
            Ending::Unblock | Ending::Timeout => matches!(reply, Some("*-1" | "$-1")),
            Ending::UnblockWithError => reply == Some("-UNBLOCKED client unblocked via CLIENT UNBLOCK"),
            Ending::PermissionRevoked => reply.is_some_and(|reply| reply.starts_with("-NOPERM")),
            Ending::Handover | Ending::LeaderStops => false,
        }
    }

    async fn check(mut self, stage: Stage) {
        let is_served = self.race(stage).await;
        if let Some(stopping) = self.stopping.take() {
            self.group.finish_stop(stopping).await;
        }
        if self.continues() {
            self.group.until(|map| map.partitions().all(|(_, it)| it.leader != Some(NodeId(LEADER)))).await;
            if !is_served {
                self.push().await;
            }
        }
        let mut replies = Vec::new();
        for worker in &mut self.workers {
            replies.push(worker.connection.try_read().await);
        }
        if !is_served && !self.continues() {
            self.push().await;
        }
        self.until_pushed().await;
        for (mut worker, reply) in std::mem::take(&mut self.workers).into_iter().zip(replies) {
            let case =
                format!("{} on node {}, {:?}, {stage:?}: {reply:?}", worker.command, self.node, self.ending);
            let is_delivered = reply.as_ref().is_some_and(|reply| reply.contains("job"));
            let only_reads = worker.command.starts_with("XREAD ");
            assert!(is_delivered || self.is_unserved(reply.as_deref()), "{case}");
            assert!(only_reads || is_delivered == (is_served || self.continues()), "{case}");
            let again = worker.producer.pipeline(format!("MULTI; {}; EXEC", worker.command)).await;
            assert_eq!(again[2].contains("job"), only_reads || !is_delivered, "{case}, then {again:?}");
            if matches!(self.ending, Ending::Unblock | Ending::UnblockWithError) {
                assert_eq!(worker.operator.read().await, if is_delivered { ":0" } else { ":1" }, "{case}");
            }
        }
    }
}

#[test]
fn the_table_has_every_blocking_command() {
    for command in table().all().iter().filter(|command| command.spec.flags.has(Flags::BLOCKING)) {
        assert!(
            COMMANDS.iter().any(|(line, _)| line.split(' ').next() == Some(&command.name)),
            "{}",
            command.name
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "too slow for `cargo test`"]
async fn an_element_is_either_delivered_or_left_however_a_wait_ends() {
    use Ending::*;
    use Stage::*;
    let by_own_node = &[NodeStops, Kill, HalfClose, Unblock, UnblockWithError, PermissionRevoked][..];
    let table = [
        (
            FORWARDER,
            by_own_node,
            &[RequestInTransit, Blocked, RecallInTransit, CommitPending, AnswerInTransit][..],
        ),
        (FORWARDER, &[LeaderStops], &[RequestInTransit, Blocked, CommitPending, AnswerInTransit]),
        // A leader does not choose a successor that is behind.
        (FORWARDER, &[Handover], &[RequestInTransit, Blocked, AnswerInTransit]),
        (FORWARDER, &[Timeout], &[Blocked]),
        (LEADER, by_own_node, &[Blocked, CommitPending]),
        (LEADER, &[Handover, Timeout], &[Blocked]),
    ];
    for (node, endings, stages) in table {
        for ending in endings {
            for stage in stages {
                eprintln!("node {node}, {ending:?}, {stage:?}");
                Case::new(node, *ending).await.check(*stage).await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forwarded_write_is_answered_before_its_connection_closes() {
    for (commands, last_reply) in
        [("LPOP jobs", "$3 job"), ("WATCH jobs; MULTI; LPOP jobs; EXEC", "*1 $3 job")]
    {
        for stops in [false, true] {
            let mut group = Group::unsharded().await;
            let (mut client, mut operator) = (group.connect(FORWARDER).await, group.connect(FORWARDER).await);
            operator.check(&[("RPUSH jobs job", ":1")]).await;
            let id = client.call("CLIENT ID").await[1..].to_owned();
            let (first, last) = commands.rsplit_once("; ").unwrap_or(("", commands));
            client.pipeline(first).await;
            let answer = group.network.hold_responses(runs());
            client.write(last).await;
            answer.reached().await;
            let stopping = stops.then(|| group.cluster.begin_stop(FORWARDER));
            if stops {
                assert_eq!(operator.try_read().await, None);
            } else {
                operator.check(&[(&format!("CLIENT KILL ID {id}"), ":1"), ("PING", "+PONG")]).await;
            }
            drop(answer);
            assert_eq!(
                [client.try_read().await, client.try_read().await],
                [Some(last_reply.to_owned()), None]
            );
            if let Some(stopping) = stopping {
                group.finish_stop(stopping).await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_half_closed_connection_runs_the_rest_of_its_pipeline() {
    let group = Group::unsharded().await;
    // On the leader, the script waits for the script thread. On another node, the transaction is forwarded alone.
    for commands in ["EVAL for\ti=1,3e6\tdo\tend 0", "WATCH jobs; MULTI; LPOP jobs; EXEC"] {
        for node in [LEADER, FORWARDER] {
            let mut client = group.connect(node).await;
            let count = client.write(format!("DEL after; {commands}; INCR after")).await;
            client.close_sending_side().await;
            assert_eq!(client.read_many(count).await[count - 1], ":1", "{commands} on node {node}");
            assert_eq!(client.try_read().await, None);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_half_close_ends_a_blocking_command_only_if_it_blocks() {
    let group = Group::unsharded().await;
    let mut producer = group.connect(BYSTANDER).await;
    for (blocking, push) in COMMANDS.map(|(it, push)| (it.replace('#', "jobs"), push.replace('#', "jobs"))) {
        for has_job in [true, false] {
            producer.call("FLUSHDB").await;
            if blocking.starts_with('X') {
                producer.call("XGROUP CREATE jobs g 0 MKSTREAM").await;
            }
            if has_job {
                producer.call(&push).await;
            }
            let mut client = group.connect(FORWARDER).await;
            client.write(format!("{blocking}; INCR after")).await;
            client.close_sending_side().await;
            if has_job {
                assert!(client.read().await.contains("job"), "{blocking}");
                assert_eq!(client.read().await, ":1", "{blocking}");
            }
            assert_eq!(client.try_read().await, None, "{blocking}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_that_the_leader_has_paused_is_recalled() {
    let group = Group::unsharded().await;
    let (mut worker, mut leader) =
        (group.connect(FORWARDER).await, group.connect_to_cluster_port(LEADER).await);
    leader.check(&[("RPUSH jobs job", ":1"), ("CLIENT PAUSE 600000 WRITE", "+OK")]).await;
    let id = worker.call("CLIENT ID").await[1..].to_owned();
    let request = group.network.hold_requests(runs());
    worker.write("BLPOP jobs 0").await;
    request.reached().await;
    drop(request);
    group.connect(FORWARDER).await.check(&[(&format!("CLIENT UNBLOCK {id}"), ":1")]).await;
    assert_eq!(worker.read().await, "*-1");
    leader.check(&[("CLIENT UNPAUSE", "+OK"), ("LPOP jobs", "$3 job")]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_hands_out_no_job_that_a_worker_could_not_record() {
    let mut group = Group::unsharded().await;
    let (mut producer, mut served) = (group.connect(LEADER).await, group.connect(FORWARDER).await);
    let (mut idle, mut late) = (group.connect(FORWARDER).await, group.connect(FORWARDER).await);
    idle.write("BLPOP empty 0").await;
    producer.until_blocked(1).await;
    producer.check(&[("RPUSH jobs first second", ":2")]).await;
    let answer = group.network.hold_responses(runs());
    served.write("BLPOP jobs 0").await;
    answer.reached().await;

    let refused = group.pause(FORWARDER, Point::ConsumersRefused);
    let stopping = group.cluster.begin_stop(FORWARDER);
    refused.reached().await;
    drop(answer);
    assert_eq!(served.read().await, "*2 $4 jobs $5 first");
    served.check(&[("SADD taken first", ":1")]).await;
    late.write("INCR before; BLPOP jobs 0; INCR after").await;
    assert_eq!(late.read().await, ":1");
    assert_eq!([late.try_read().await, idle.try_read().await], [None, None]);
    drop(refused);
    group.finish_stop(stopping).await;
    producer.check(&[("LRANGE jobs 0 -1", "*1 $6 second"), ("EXISTS after", ":0")]).await;
}
