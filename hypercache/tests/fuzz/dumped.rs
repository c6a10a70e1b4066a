//! Seed payloads: the `DUMP` output of small and large values of each type.

use std::time::Instant;

use hypercache_command::Call;
use hypercache_command::table::table;
use hypercache_command_engine::Executor;
use hypercache_data::rdb::payload;
use hypercache_resp::frame::{Frame, FrameLimits, decode};
use hypercache_resp::{OwnedArgs, Protocol, ReplyWriter};

use crate::engine;

const LINES: [&str; 14] = [
    "SET k hello",
    "SET k 12345",
    "SETRANGE k 3000 x",
    "RPUSH k a 1 -70000 long-enough-to-be-no-number 9223372036854775807",
    "SADD k 1 2 3 70000 5000000000",
    "SADD k a b 7",
    "ZADD k 1 a 2.5 b -inf c",
    "HSET k f v g 12 h 5000000000",
    "HSET k f v g w|HPEXPIRE k 100000000 FIELDS 1 f",
    "XADD k 1-1 f v g w|XADD k 1-2 f v g w|XADD k 2-1 other 1|XDEL k 1-2|XGROUP CREATE k g 0|XREADGROUP GROUP g c COUNT 1 STREAMS k >",
    "SETRANGE s 100 x|GET s|SADD k ''|SADD k a-member-that-is-longer-than-64-bytes-0123456789-0123456789-0123456789",
    "ZADD k 3 a-member-that-is-longer-than-64-bytes-0123456789-0123456789-0123456789 4 b",
    "HSET k f a-value-that-is-longer-than-64-bytes-0123456789-0123456789-0123456789-0123456789",
    "PFADD k a b c d e f g",
];

/// Payloads of Redis 8.8: a stream with a released entry and an idempotent producer, an array, and a string with
/// metadata.
pub const REDIS_8_8: [&[u8]; 3] = [
    b"\x1b\x01\x10\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\xc3\x33\x3b\x11\x3b\0\0\0\x14\0\x03\x01\0\x01\x01\
      \x01\x81\x66\x02\0\x01\x02\x20\x0a\x05\0\x01\x81\x76\x02\x04\x20\x0a\0\x01\xe0\x01\x0a\x09\xf4\
      \x33\x0d\x97\xb7\xa2\x01\0\0\x09\x80\x1d\x01\x01\xff\x03\x81\0\0\x01\xa2\xb7\x97\x0d\x34\0\x01\
      \0\0\0\x03\x01\x01\x67\x02\0\x02\x02\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x07\0\0\
      \0\0\0\0\0\x02\0\0\0\0\0\0\0\0\x25\x66\x8c\xb7\xa2\x01\0\0\x01\x01\x01\x63\x25\x66\x8c\xb7\xa2\
      \x01\0\0\x25\x66\x8c\xb7\xa2\x01\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x01\
      \0\0\0\0\0\0\0\0\x40\x64\x40\x64\x01\x01\x70\x01\x01\x69\x81\0\0\x01\xa2\xb7\x97\x0d\x34\0\x01\
      \0",
    b"\x1c\x06\x01\0\0\x03\x01\x78\x01\x01\x0c\0\0\0\0\0\0\0\x02\x02\0\0\0\0\0\0\xf8\x3f\x03\x03\x03\
      \x61\x62\x63\x04\x03\0\x80\0\x01\x86\xa0\x03\x03\x66\x61\x72",
    b"\xf3\x01\x01\0\0\x10\x02\x05\0\0\x01v",
];

/// The payloads without version and checksum.
pub fn values() -> Vec<Vec<u8>> {
    let executor = engine::executor();
    let run = |line: &str| run(&*executor, line);
    let dumped = LINES.iter().map(|lines| {
        run("FLUSHALL");
        for line in lines.split('|') {
            run(line);
        }
        let Frame::Bulk(dumped) = run("DUMP k") else { panic!("{lines} leaves no key") };
        payload::opened(&dumped).expect("the checksum is valid").to_vec()
    });
    dumped.collect()
}

fn run(executor: &dyn Executor, line: &str) -> Frame {
    let args = OwnedArgs::new(line.split_whitespace());
    let mut reply = ReplyWriter::new(Protocol::Resp2);
    let call = Call {
        command: table().resolve(args.view()),
        args: args.view(),
        received: Instant::now(),
        position: 0,
    };
    let outcome = executor.execute(&call, &mut engine::session(1, 1), &mut reply);
    assert!(outcome.is_ok(), "{line}: {outcome:?}");
    let (frame, _) = decode(reply.bytes(), &FrameLimits::default())
        .expect("the reply is valid RESP")
        .expect("the reply is complete");
    frame
}
