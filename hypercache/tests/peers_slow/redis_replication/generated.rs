//! Write commands that are generated from the syntax in the command table, and sent to a real server: alone, in
//! transactions and from scripts. A follower must end like that server's own replica, and an import like the server
//! after a restart. `TEST_BURSTS` makes a run longer.

use hypercache_command::spec::{Flags, Group, Run};
use hypercache_command::syntax::{Argument, Kind};
use hypercache_command::table::table;
use hypercache_command::{Command, syntax};
use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Redis, RedisKind, TestNode, temp_dir, text, wait_until};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::support::import::image::{assert_same, image};
use crate::support::import::imported;
use crate::support::redis_replication::{catch_up, info, replica_of, seed, start_cluster};

const BURST_COMMANDS: usize = 30;
/// Later writes would hide a difference, so the data is compared this often.
const BURSTS_PER_CHECK: usize = 10;
/// A server's write commands that are not in the table: translated ones, and those of arrays and vector sets.
const NOT_IN_TABLE: [&str; 7] = ["AR", "V", "RESTORE-ASKING", "TRIMSLOTS", "SFLUSH", "CLUSTER|", "PFDEBUG"];
const TYPES: &str = "string list set sorted-set hash stream geo hyperloglog";
const INTEGERS: &str = "0 1 1 1 2 2 3 10 -1 -1 -3 100 -2147483649 9223372036854775807 -9223372036854775808";
const DOUBLES: &str = "0 1 1 -2.5 3e2 0.1 -0.0 inf -inf 1e308 1e-320 0x10 .5 1e17";
const VALUES: &str =
    "a b m 0 1 12 -5 1.5 a-value-that-is-too-long-for-the-compact-encodings-0123456789-0123456789";
const IDS: &str = "0 $ 1-0 1-1 1-1 1-2 1-2 1-3 1-4 1-5 1-7 1-9";

struct Generator {
    random: StdRng,
    commands: Vec<&'static Command>,
}

impl Generator {
    fn new(primary: &mut Client) -> Self {
        let Frame::Array(names) = primary.run("ACL CAT write") else { panic!("no commands") };
        let mut names: Vec<_> = names.iter().map(|name| text(name).to_uppercase()).collect();
        names.sort();
        let mut commands = Vec::new();
        for name in names {
            match table().all().iter().find(|command| command.name == name) {
                Some(command) if matches!(command.spec.run, Run::Data(_)) => commands.push(command),
                Some(_) => {}
                None => {
                    assert!(NOT_IN_TABLE.iter().any(|it| name.starts_with(it)), "{name} cannot be applied")
                }
            }
        }
        commands.retain(|command| command.name != "PFDEBUG");
        Self { random: StdRng::seed_from_u64(seed()), commands }
    }

    fn pick(&mut self, words: &str) -> String {
        (*words.split(' ').collect::<Vec<_>>().choose(&mut self.random).unwrap()).to_owned()
    }

    fn word(&mut self, command: &Command, Argument { name, kind, .. }: &Argument) -> String {
        let group = if command.spec.group.name() == "bitmap" { "string" } else { command.spec.group.name() };
        let choices = match (kind, name.as_str(), command.name.as_str()) {
            (Kind::Key, ..) => {
                let is_own = TYPES.contains(group) && self.random.random_ratio(15, 16);
                return self.pick(if is_own { group } else { TYPES }) + &self.pick("0 0 1");
            }
            (_, "numkeys" | "numfields" | "numids", _) => "1 2",
            (_, "db" | "destination-db" | "index1" | "index2", _) => "0 2 5",
            // No TTL passes during the test, and none exceeds the limit for hash fields.
            (_, "seconds" | "milliseconds", _) => "100000000 200000000 0 -1",
            (Kind::UnixTime, name, _) if name.contains("milli") => "1 33000000000000 34000000000000",
            (Kind::UnixTime, ..) => "1 33000000000",
            (_, "ttl" | "min-idle-time", _) => "0",
            (_, "entries-added", _) => "3 10 100",
            (_, "timeout", _) => "0.001",
            (_, "group", _) => "g g h",
            (_, "id", "XADD") => "1-* 1-* 1-* 1-* 1-* 1-* 1-* *",
            (_, "id", "XREADGROUP") => "> > > 0",
            (_, "threshold", _) => "3 5 8 20 1-2",
            (_, name, _) if group == "stream" && (name.ends_with("id") || name == "start") => IDS,
            (_, name, _) if name.contains("digest") => "0123456789abcdef",
            (_, "encoding", _) => "u1 i8 u16 i64 u63",
            (_, "offset", _) => "0 1 77 300",
            (_, "min" | "max", name) if name.contains("LEX") => "- + [a (m",
            (_, "min" | "max", _) => "-inf +inf 0 (1 5 -1",
            (_, "longitude" | "latitude", _) => "0 13.4 13.41 -70.25 52.5",
            (_, "radius" | "width" | "height", _) => "1 500 20000",
            (_, name, _) if name.ends_with("pattern") => "# string* hash*->a nosort",
            (Kind::Integer, ..) => INTEGERS,
            (Kind::Double, ..) => DOUBLES,
            _ => VALUES,
        };
        self.pick(choices)
    }

    fn write(&mut self, command: &Command, argument: &Argument, words: &mut Vec<String>) {
        if argument.token.as_deref() == Some("BLOCK") || argument.optional && self.random.random_ratio(3, 5) {
            return;
        }
        for time in 0..self.random.random_range(1..=1 + usize::from(argument.multiple)) {
            words.extend(argument.token.clone().filter(|_| time == 0 || argument.multiple_token));
            match &argument.kind {
                Kind::OneOf(parts) => {
                    let part = parts.choose(&mut self.random).unwrap();
                    self.write(command, part, words);
                }
                Kind::Block(parts) => parts.iter().for_each(|part| self.write(command, part, words)),
                Kind::PureToken => {}
                _ => words.push(self.word(command, argument)),
            }
        }
    }

    /// A command of a group. Commands that create data are preferred.
    fn command(&mut self, group: Group, payload: &[u8]) -> Vec<Vec<u8>> {
        let weight = |command: &&Command| match command.name.as_str() {
            _ if command.spec.group != group => 0,
            "XADD" | "XREADGROUP" | "XGROUP|CREATE" => 150,
            name if name.starts_with("FLUSH") => 1,
            _ if command.spec.flags.has(Flags::DENYOOM) => 50,
            _ => 30,
        };
        let command = *self.commands.choose_weighted(&mut self.random, weight).unwrap();
        let mut words: Vec<String> = command.name.split('|').map(str::to_owned).collect();
        for argument in syntax::parse(command.spec.syntax).unwrap() {
            self.write(command, &argument, &mut words);
        }
        // Elements with equal text weights keep the order of a hash table, which differs between replicas.
        if words.iter().any(|word| word == "BY") {
            words.retain(|word| word != "ALPHA");
        }
        let mut words: Vec<_> = words.into_iter().map(String::into_bytes).collect();
        if command.name == "RESTORE" {
            words[3] = payload.to_vec();
        }
        if self.random.random_ratio(1, 8) {
            words.splice(..0, ["EVAL", "return redis.pcall(unpack(ARGV))", "0"].map(Vec::from));
        }
        words
    }

    fn burst(&mut self, primary: &mut Client) {
        let group = self.commands.choose(&mut self.random).unwrap().spec.group;
        let payload = match primary.run(&format!("DUMP {}0", self.pick(TYPES))) {
            Frame::Bulk(payload) => payload.to_vec(),
            _ => Vec::new(),
        };
        let is_transaction = self.random.random_ratio(1, 3);
        primary.run(if is_transaction { "MULTI" } else { "PING" });
        for _ in 0..BURST_COMMANDS {
            if self.random.random_ratio(1, 20) {
                primary.run(
                    &self
                        .pick("SELECT_0 SELECT_0 SELECT_0 SELECT_2 SELECT_15 PUBLISH_c_m SPUBLISH_c_m")
                        .replace('_', " "),
                );
            }
            primary.command(&self.command(group, &payload));
        }
        primary.run(if is_transaction { "EXEC" } else { "PING" });
    }
}

/// Writes to a new primary that `client` follows. Returns the primary and its own replica.
fn follow(kind: RedisKind, client: &mut Client, bursts: usize) -> (Redis, Redis) {
    let bursts = std::env::var("TEST_BURSTS").map_or(bursts, |bursts| bursts.parse().unwrap());
    let source = Redis::start(kind, &["--appendonly", "yes", "--stream-node-max-entries", "3"]);
    let (reference, mut primary) = (Redis::start(kind, &[]), source.client());
    let (mut replica, mut generator) = (reference.client(), Generator::new(&mut primary));
    replica_of(&mut replica, source.address);
    replica_of(client, source.address);
    catch_up(client, &mut primary);
    wait_until("both replicas are online", || primary.text("WAIT 2 100") == "2");
    let mut keys = 0;
    for check in 0..bursts / BURSTS_PER_CHECK {
        (0..BURSTS_PER_CHECK).for_each(|_| generator.burst(&mut primary));
        catch_up(client, &mut primary);
        catch_up(&mut replica, &mut primary);
        let expected = image(&mut replica);
        assert_same(&format!("check {check}"), client, &expected);
        keys += expected.len();
    }
    assert!(keys > bursts / 2, "only {keys} keys were compared");
    assert_eq!([info(&mut primary, "sync_full"), info(&mut primary, "sync_partial_ok")], ["2", "0"]);
    assert_eq!(client.text("REPLICAOF NO ONE"), "OK");
    (source, reference)
}

pub fn standalone(kind: RedisKind) {
    let directory = temp_dir();
    let start = || {
        TestNode::start_in(&directory, |command| {
            command.args(["--persistence", "aof_only"]);
        })
    };
    let mut node = start();
    let (mut source, reference) = follow(kind, &mut node.client(), 150);
    node.kill();
    assert_same("from the WAL", &mut start().client(), &image(&mut reference.client()));
    source.stop();
    assert_same("AOF", &mut imported(&source.aof()).client(), &image(&mut source.restart_on_aof().client()));
}

pub fn clustered(kind: RedisKind) {
    follow(kind, &mut start_cluster(true)[0].client(), 50);
}
