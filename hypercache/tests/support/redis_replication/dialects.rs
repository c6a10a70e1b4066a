//! Streams and files of sources that the tests cannot run: RedisJSON, Redis 6.2 and Redis 8.10. They are written from
//! those servers' source code and formats.

use std::io::Write as _;

use hypercache_test_support::{Client, TestNode, temp_dir, wait_until, wire};

use super::info;
use crate::support::import::{aof, imported};
use crate::support::redis_replication::hostile::Mock;

/// What a source sends, and the replies that it then gives.
pub struct Case {
    pub rdb: Vec<u8>,
    pub stream: Vec<u8>,
    pub replies: Vec<(&'static str, &'static str)>,
}

pub fn string(bytes: &[u8]) -> Vec<u8> {
    [&[u8::try_from(bytes.len()).unwrap()], bytes].concat()
}

/// The elements of an array reply are separated by spaces.
#[track_caller]
pub fn expect(client: &mut Client, replies: &[(&str, &str)]) {
    for (line, expected) in replies {
        assert_eq!(client.query(line).replace('\n', " "), *expected, "{line}");
    }
}

/// An RDB file without a checksum.
pub fn rdb(format: u8, version: &str, body: &[u8]) -> Vec<u8> {
    let header = format!("REDIS{format:04}");
    [header.as_bytes(), b"\xfa", &string(b"redis-ver"), &string(version.as_bytes()), body, b"\xff", &[0; 8]]
        .concat()
}

impl Case {
    /// Each line of `script` is a command, or `? COMMAND = REPLY` for the end.
    pub fn new(rdb: Vec<u8>, script: &'static str) -> Self {
        let (checks, lines): (Vec<_>, Vec<_>) = script
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty())
            .partition(|line| line.starts_with("? "));
        let replies = checks.iter().map(|line| line[2..].split_once(" = ").unwrap()).collect();
        Self { rdb, stream: aof(&lines), replies }
    }

    pub fn follow(&self, client: &mut Client) {
        let mock = Mock::followed_by(client);
        let (mut link, _) = mock.accept();
        let header = format!("+FULLRESYNC abc 1\r\n${}\r\n", self.rdb.len());
        link.write_all(&[header.as_bytes(), &self.rdb, &self.stream].concat()).unwrap();
        wait_until("the stream is applied", || {
            assert_ne!(info(client, "master_link_state"), "stopped", "{}", info(client, "master_link_error"));
            info(client, "slave_repl_offset") == (1 + self.stream.len()).to_string()
        });
        assert_eq!(client.text("REPLICAOF NO ONE"), "OK");
        expect(client, &self.replies);
    }

    pub fn import(&self) {
        let directory = temp_dir();
        let file = directory.path().join("appendonly.aof");
        std::fs::write(&file, [&self.rdb[..], &self.stream].concat()).unwrap();
        expect(&mut imported(&file).client(), &self.replies);
    }

    pub fn follow_and_restart(&self, flags: &[&str]) {
        let directory = temp_dir();
        let start = || {
            TestNode::start_in(&directory, |command| {
                command.args(["--persistence", "aof_only"]).args(flags);
            })
        };
        let mut node = start();
        self.follow(&mut node.client());
        node.kill();
        expect(&mut start().client(), &self.replies);
    }

    pub fn check(&self) {
        self.follow_and_restart(&[]);
        self.import();
    }
}

pub const JSON_2: &str = r#"
    JSON.SET refilled $ {"a":1}
    PEXPIREAT refilled 33000000000000
    JSON.DEL refilled $.a
    JSON.SET refilled $.b 2
    ? JSON.GET refilled = {"b":2}
    ? PEXPIRETIME refilled = 33000000000000
    JSON.SET emptied $ [1,2]
    JSON.FORGET emptied $[*]
    RENAME emptied renamed
    ? JSON.GET renamed = []
    JSON.SET skipped $ {"a":1}
    JSON.MSET skipped $.a 2 skipped $.x.y 3 other $ 1
    ? JSON.GET skipped = {"a":2}
    ? JSON.GET other = 1
    JSON.SET stale $ {"a":{"b":1}}
    JSON.MSET stale $.a {} stale $.a.b 2 stale $.n 1 stale $.n 2
    ? JSON.GET stale = {"a":{},"n":1}
    JSON.SET wrapped $ [9223372036854775807,3,9223372036854775807]
    JSON.NUMINCRBY wrapped $[0] 1
    JSON.NUMPOWBY wrapped [1] 2 ignored
    JSON.NUMMULTBY wrapped $[2] 2
    ? JSON.GET wrapped = [-9223372036854775808,9,-2]
    JSON.SET twice $ {"n":[1],"l":[1,2,3],"s":"a","t":true}
    MULTI
    JSON.NUMINCRBY twice $.n[0,0] 1
    JSON.DEL twice $.l[0,0]
    JSON.STRAPPEND twice $["s","s"] "b"
    JSON.TOGGLE twice $["t","t"]
    EXEC
    ? JSON.GET twice = {"n":[3],"l":[3],"s":"abb","t":true}
    JSON.SET clamped $ [{"a":1},2,3]
    JSON.SET clamped $[-9].b 5
    JSON.NUMINCRBY clamped $[-9].* 1
    JSON.ARRPOP clamped $ last
    ? JSON.GET clamped = [{"a":2,"b":6},2]
    JSON.SET trailing $ {"a":[1],"b":[2]}}
    JSON.ARRAPPEND trailing $.a 2x
    JSON.CLEAR trailing $.b $.a
    ? JSON.GET trailing = {"a":[1,2],"b":[]}
    JSON.SET names $ {"a\"]\n\\'é":1,"":2}
    JSON.NUMINCRBY names $.* 1
    ? JSON.GET names = {"a\"]\n\\'é":2,"":3}
    JSON.SET nested $ [[1,2],[3,4],5]
    JSON.ARRINSERT nested $..* 0 0
    JSON.ARRTRIM nested $[1] 1 1
    JSON.MERGE nested $[2] {"a":{"b":null}}
    ? JSON.GET nested = [[0,1,2],[3],{"a":{}}]
"#;

pub const REDIS_6: &str = r"
    XADD s 1-1 f v
    XGROUP CREATE s g 0
    XCLAIM s g first 0 1-1 TIME 5 RETRYCOUNT 1 FORCE JUSTID LASTID 1-1
    XDEL s 1-1
    XCLAIM s g second 0 1-1 TIME 9 RETRYCOUNT 2 FORCE JUSTID LASTID 1-1
    ? XGROUP DELCONSUMER s g first = 0
    ? XPENDING s g = 1 1-1 1-1 second 1
    DECRBY n -9223372036854775808
    ? GET n = -9223372036854775808
    SCRIPT LOAD return(redis.call('incr','loaded'))
    EVALSHA d510f482cf910d8a56c69a480c13ebb42beb5b4e 0
    ? GET loaded = 1
    SADD set c a d b
    EVAL redis.call('set','joined',table.concat(redis.call('smembers','set')),'EX',100000) 0
    ? GET joined = abcd
    EVAL redis.call('expire','set',0);redis.call('rename','n','m');redis.call('rename','m','n') 0
    ? TYPE set = none
    EVAL redis.call('incr','failed');redis.call('lpush','failed',1);redis.call('incr','failed') 0
    ? GET failed = 1
    EVAL redis.call('select',2);redis.call('set','elsewhere',1) 0
    EVAL redis.call('append','random',math.random(1000)) 0
    EVAL redis.call('append','random',math.random(1000)) 0
    ? GET random = 171171
    ? EXISTS elsewhere = 0
    SCRIPT FLUSH
";

/// A listpack of small integers and short strings.
pub fn listpack(elements: &[&str]) -> Vec<u8> {
    let entry = |element: &&str| match element.parse::<u8>() {
        Ok(number) => vec![number, 1],
        Err(_) => [&[0x80 | element.len() as u8], element.as_bytes(), &[element.len() as u8 + 1]].concat(),
    };
    let entries: Vec<u8> = elements.iter().flat_map(entry).collect();
    let bytes = (entries.len() as u32 + 7).to_le_bytes();
    string(&[&bytes[..], &[elements.len() as u8, 0], &entries, &[0xff]].concat())
}

/// A payload as `HIMPORT` propagates it.
pub fn without_checksum(parts: &[&[u8]]) -> Vec<u8> {
    [&parts.concat()[..], &[15, 0], &[0; 8]].concat()
}

pub fn redis_8_10() -> Case {
    let body = [
        b"\xf2\x07\x02\x03age\x04name\xfe\x00\x1e\x06packed",
        &listpack(&["7", "36", "Ada"])[..],
        b"\x20\x05plain\x07\xc0\x29\x04Alan\x00\x04text\x01v",
    ];
    let script = r#"
        ? HMGET packed age name = 36 Ada
        ? HMGET plain age name = 41 Alan
        ? GET text = v
        ? HMGET imported age name = 5 Eve
        ? HMGET wide age name = 6 Bob
        RPUSH from 1 2 3 4 5 6 7
        LMOVEM from to LEFT LEFT COUNT 2 OBO
        LMOVEM from to LEFT LEFT EXACTLY 2 BULK
        LMOVEM from to RIGHT RIGHT COUNT 9 BULK
        PEXPIREAT to 33000000000000
        LMOVEM to to RIGHT RIGHT COUNT 2 OBO
        MULTI
        LMOVEM to to LEFT RIGHT
        EXEC
        ? LRANGE to 0 -1 = 4 2 1 5 7 6 3
        ? PEXPIRETIME to = 33000000000000
        JSON.SET gone $ {"a":1}
        JSON.DEL gone $.a
        ? EXISTS from gone = 0
        JSON.SET old-module $ {"a":1}
        JSON.DEL old-module $.a
        JSON.SET old-module $.b 2
        ? JSON.GET old-module = {"b":2}
        JSON.SET unsigned $ [9223372036854775807]
        JSON.NUMINCRBY unsigned $[0] 1
        ? JSON.GET unsigned = [9223372036854775808]
        MULTI
        XADD s IDMP p r 1-1 f v
        XADD s IDMP p r * f v
        EXEC
        ? XLEN s = 1
    "#;
    let mut case = Case::new(rdb(15, "8.10.0", &body.concat()), script);
    let packed = without_checksum(&[b"\x1d\x00", &listpack(&["age", "name"]), &listpack(&["0", "5", "Eve"])]);
    let plain = without_checksum(&[b"\x1f\x01\x02\x03age\x04name\x016\x03Bob"]);
    case.stream.extend(wire(&[&b"RESTORE"[..], b"imported", b"0", &packed, b"REPLACE"]));
    case.stream.extend(wire(&[&b"RESTORE"[..], b"wide", b"0", &plain, b"REPLACE"]));
    case
}
