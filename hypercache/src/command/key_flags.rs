//! How commands access their keys, in the terms of Redis's key specifications.

use crate::command::Command;
use crate::command::spec::Flags;
use crate::resp::Args;

/// How a command uses a key: whether it reads or writes it, and what it does to the data.
pub type KeyFlags = &'static [&'static str];

/// Reads only metadata, such as existence or length.
const ABOUT: KeyFlags = &["RO"];
const READ: KeyFlags = &["RO", "access"];
const INSERT: KeyFlags = &["RW", "insert"];
const UPDATE: KeyFlags = &["RW", "update"];
const DELETE: KeyFlags = &["RW", "delete"];
const READ_AND_INSERT: KeyFlags = &["RW", "access", "insert"];
const READ_AND_UPDATE: KeyFlags = &["RW", "access", "update"];
const READ_AND_DELETE: KeyFlags = &["RW", "access", "delete"];
const OVERWRITE: KeyFlags = &["OW", "update"];
const CREATE: KeyFlags = &["OW", "insert"];
const REMOVE: KeyFlags = &["RM", "delete"];
/// The flags depend on the arguments.
const VARIABLE: KeyFlags = &["RW", "access", "update", "variable_flags"];
const VARIABLE_DELETE: KeyFlags = &["RW", "delete", "variable_flags"];
/// Not a key, but routed like one in a cluster.
const NO_KEY: KeyFlags = &["not_key"];

/// The flags of a command's keys, in order. The last entry applies to all remaining keys.
pub fn of(command: &Command) -> &'static [KeyFlags] {
    match command.name.as_str() {
        "EXISTS" | "HEXISTS" | "HLEN" | "HSTRLEN" | "LLEN" | "MEMORY|USAGE" | "OBJECT|ENCODING"
        | "OBJECT|FREQ" | "OBJECT|IDLETIME" | "OBJECT|REFCOUNT" | "SCARD" | "SISMEMBER" | "STRLEN"
        | "TOUCH" | "TYPE" | "WATCH" | "XLEN" | "ZCARD" => &[ABOUT],
        "SPUBLISH" | "SSUBSCRIBE" | "SUNSUBSCRIBE" => &[NO_KEY],
        "PFCOUNT" | "PFDEBUG" => &[&["RW", "access"]],
        "EVAL" | "EVALSHA" | "FCALL" => &[READ_AND_UPDATE],
        "BITFIELD" | "SET" => &[VARIABLE],
        "APPEND"
        | "HSETNX"
        | "LINSERT"
        | "LPUSH"
        | "LPUSHX"
        | "PFADD"
        | "RPUSH"
        | "RPUSHX"
        | "SADD"
        | "XGROUP|CREATE"
        | "XGROUP|CREATECONSUMER" => &[INSERT],
        "EXPIRE" | "EXPIREAT" | "GEOADD" | "HEXPIRE" | "HEXPIREAT" | "HMSET" | "HPERSIST" | "HPEXPIRE"
        | "HPEXPIREAT" | "HSET" | "HSETEX" | "LSET" | "PERSIST" | "PEXPIRE" | "PEXPIREAT" | "SETRANGE"
        | "XACK" | "XADD" | "XCFGSET" | "XCLAIM" | "XGROUP|SETID" | "XIDMPRECORD" | "XNACK" | "XSETID"
        | "ZADD" => &[UPDATE],
        "HDEL" | "LREM" | "LTRIM" | "SREM" | "XAUTOCLAIM" | "XDEL" | "XDELEX" | "XGROUP|DELCONSUMER"
        | "XGROUP|DESTROY" | "XTRIM" | "ZREM" | "ZREMRANGEBYLEX" | "ZREMRANGEBYRANK" | "ZREMRANGEBYSCORE" => {
            &[DELETE]
        }
        "BLMPOP" | "BLPOP" | "BRPOP" | "BZMPOP" | "BZPOPMAX" | "BZPOPMIN" | "GETDEL" | "HGETDEL"
        | "LMPOP" | "LPOP" | "MIGRATE" | "RPOP" | "SPOP" | "ZMPOP" | "ZPOPMAX" | "ZPOPMIN" => {
            &[READ_AND_DELETE]
        }
        "BLMOVE" | "BRPOPLPUSH" | "LMOVE" | "RPOPLPUSH" | "SMOVE" => &[READ_AND_DELETE, INSERT],
        "MSET" | "MSETEX" | "PSETEX" | "RESTORE" | "SETEX" => &[OVERWRITE],
        "MSETNX" | "SETNX" => &[CREATE],
        "DEL" | "DELIFEQ" | "UNLINK" => &[REMOVE],
        "RENAME" => &[READ_AND_DELETE, OVERWRITE],
        "RENAMENX" => &[READ_AND_DELETE, CREATE],
        "BITOP" | "GEOSEARCHSTORE" | "SDIFFSTORE" | "SINTERSTORE" | "SUNIONSTORE" | "ZDIFFSTORE"
        | "ZINTERSTORE" | "ZRANGESTORE" | "ZUNIONSTORE" => &[OVERWRITE, READ],
        "PFMERGE" => &[READ_AND_INSERT, READ],
        "COPY" | "GEORADIUS" | "GEORADIUSBYMEMBER" | "SORT" => &[READ, OVERWRITE],
        "CMS.MERGE" => &[UPDATE, READ],
        "TDIGEST.MERGE" => &[READ_AND_UPDATE, READ],
        "DELEX" => &[VARIABLE_DELETE],
        "XACKDEL" => &[&["RW", "update", "delete"]],
        "XREADGROUP" => &[READ],
        _ if command.spec.flags.has(Flags::WRITE) => &[READ_AND_UPDATE],
        _ => &[READ],
    }
}

/// The flags of the command's key number `index`, given these arguments.
pub fn of_key(command: &Command, args: Args<'_>, index: usize) -> KeyFlags {
    let all = of(command);
    let flags = all[index.min(all.len() - 1)];
    if flags != VARIABLE && flags != VARIABLE_DELETE {
        return flags;
    }
    // Search only the options, because the value of `SET` may be any word.
    let says = |from: usize, word: &[u8]| args.from(from).iter().any(|said| said.eq_ignore_ascii_case(word));
    let compares = |from| ["IFEQ", "IFNE", "IFDEQ", "IFDNE"].iter().any(|word| says(from, word.as_bytes()));
    match command.name.as_str() {
        "DELEX" if compares(2) => DELETE,
        "DELEX" => REMOVE,
        "SET" if says(3, b"GET") => READ_AND_UPDATE,
        "SET" if compares(3) => UPDATE,
        "SET" => OVERWRITE,
        "BITFIELD" if !says(2, b"SET") && !says(2, b"INCRBY") => READ,
        _ => READ_AND_UPDATE,
    }
}
