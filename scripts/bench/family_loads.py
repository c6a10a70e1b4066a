"""What is asked of each family of commands, and the data that it is asked of.

A case is one command, or several with `;` between them that leave the data as it was. `{key}` stands for a random number below the count of keys, `{same}` for one
that is the same throughout a case and that no other connection uses, `{few}` for one below a hundredth of the count, and `{item}` for one below 100. Collections have 10 items, 100 (`m:`), or as many as there are keys (`big:`).
"""

VALUE = "x" * 64
LIMITER = "local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end return n"
READING_LOOP = "local all = {} for i = 1, #KEYS do all[i] = redis.call('GET', KEYS[i]) end return all"
WRITING_LOOP = "for i = 1, #KEYS do redis.call('SET', KEYS[i], ARGV[1]) end return #KEYS"
CODING = "return cjson.encode(cjson.decode(ARGV[1]))"
WALKING = "local sum = 0 for name, n in pairs({a = 1, b = 2, c = 3}) do sum = bit.bxor(sum, bit.lshift(n, #name)) end return struct.pack('>I4', sum)"
LIBRARY = """#!lua name=bench
redis.register_function{function_name='read', callback=function(keys) return redis.call('GET', keys[1]) end, flags={'no-writes'}}
redis.register_function('count', function(keys) return redis.call('INCR', keys[1]) end)"""


def times(count, words):
    return " ".join([words] * count)


def items(count, words):
    return " ".join(words.replace("#", str(number)) for number in range(count))


def data(keys):
    """The commands that write it, each as its words."""
    for key in range(keys):
        yield from map(str.split, (
            f"SET key:{key} {VALUE}",
            f"HSET hash:{key} {items(10, 'field:# value')}",
            f"RPUSH list:{key} {items(10, 'item:#')}",
            f"SADD set:{key} {items(10, 'item:#')}",
            f"ZADD zset:{key} {items(10, '# item:#')}",
            f"HSET big:hash field:{key} value",
            f"RPUSH big:list item:{key}",
            f"SADD big:set item:{key}",
            f"ZADD big:zset {key} item:{key}",
            f"XADD big:stream {key + 1} field value",
            f"GEOADD big:places {13 + key * 7919 % keys / keys} {52 + key / keys} place:{key}",
            f"PFADD big:unique {key}",
        ))
    for key in range(keys // 100):
        yield from map(str.split, (
            f"HSET m:hash:{key} {items(100, 'field:# value')}",
            f"RPUSH m:list:{key} {items(100, 'item:#')}",
            f"SADD m:set:{key} {items(100, 'item:#')}",
            f"SADD m:numbers:{key} {items(100, '#')}",
            f"ZADD m:zset:{key} {items(100, '# item:#')}",
            f"PFADD m:unique:{key} {items(100, '#')}",
            f"SET m:text:{key} {VALUE * 64}",
            f"XGROUP CREATE m:stream:{key} group $ MKSTREAM",
        ))
    yield from map(str.split, ("XGROUP CREATE big:stream group 0", "XREADGROUP GROUP group one COUNT 1000 STREAMS big:stream >", "SETBIT sparse 32767 1"))
    yield ["FUNCTION", "LOAD", LIBRARY]


FAMILIES = {
    "strings": {
        "SET": f"SET key:{{key}} {VALUE}",
        "GET": "GET key:{key}",
        "GET, missing": "GET none:{key}",
        "SET EX": f"SET timed:{{key}} {VALUE} EX 10000",
        "SET NX": f"SET key:{{key}} {VALUE} NX",
        "SET GET": f"SET key:{{key}} {VALUE} GET",
        "GETEX": "GETEX timed:{key} EX 10000",
        "INCR": "INCR counter:{key}",
        "INCRBYFLOAT": "INCRBYFLOAT sum:{key} 0.25",
        "APPEND": "APPEND text:{key} x",
        "STRLEN": "STRLEN key:{key}",
        "GETRANGE": "GETRANGE m:text:{few} 100 199",
        "SETRANGE": "SETRANGE m:text:{few} {item} xxxx",
        "LCS": "LCS key:{key} key:{key}",
        "MGET 10": f"MGET {times(10, 'key:{key}')}",
        "MSET 10": f"MSET {times(10, 'key:{key} ' + VALUE)}",
    },
    "keys": {
        "EXISTS": "EXISTS key:{key}",
        "TYPE": "TYPE hash:{key}",
        "TTL": "TTL timed:{key}",
        "EXPIRE, PERSIST": "EXPIRE key:{same} 10000; PERSIST key:{same}",
        "SET, DEL": f"SET new:{{same}} {VALUE}; DEL new:{{same}}",
        "DEL, missing": "DEL none:{key}",
        "RENAME": "RENAME key:{same} new:{same}; RENAME new:{same} key:{same}",
        "COPY, UNLINK": "COPY hash:{same} new:{same}; UNLINK new:{same}",
        "DUMP": "DUMP hash:{key}",
        "DUMP of 100": "DUMP m:zset:{few}",
        "OBJECT ENCODING": "OBJECT ENCODING hash:{key}",
        "MEMORY USAGE": "MEMORY USAGE m:hash:{few}",
        "SCAN MATCH": "SCAN 0 MATCH hash:1* COUNT 100",
        "SCAN": "SCAN 0 COUNT 20",
        "RANDOMKEY": "RANDOMKEY",
        "SORT 100": "SORT m:numbers:{few} DESC",
        "SORT 100 BY, GET": "SORT m:numbers:{few} BY key:* ALPHA GET hash:*->field:1",
    },
    "hashes": {
        "HSET": "HSET hash:{key} field:3 other",
        "HSET 10, DEL": f"HSET new:{{same}} {items(10, 'field:# value')}; DEL new:{{same}}",
        "HGET": "HGET hash:{key} field:3",
        "HMGET": "HMGET hash:{key} field:1 field:5 field:8",
        "HGETALL": "HGETALL hash:{key}",
        "HINCRBY, HDEL": "HINCRBY hash:{same} count 1; HDEL hash:{same} count",
        "HEXPIRE, HPERSIST": "HSET own:{same} field value; HEXPIRE own:{same} 10000 FIELDS 1 field; HPERSIST own:{same} FIELDS 1 field",
        "HGET of 100": "HGET m:hash:{few} field:{item}",
        "HKEYS of 100": "HKEYS m:hash:{few}",
        "HINCRBYFLOAT": "HINCRBYFLOAT own:{key} sum 0.25",
        "HSET of 100": "HSET m:hash:{few} field:{item} other",
        "HGET, big": "HGET big:hash field:{key}",
        "HSET, big": "HSET big:hash field:{key} other",
        "HSCAN, big": "HSCAN big:hash 0 COUNT 20",
        "HRANDFIELD, big": "HRANDFIELD big:hash 5",
    },
    "lists": {
        "LPUSH, RPOP": "LPUSH list:{same} item:0; RPOP list:{same}",
        "LPUSH, LTRIM": "LPUSH list:{same} item:0; LTRIM list:{same} 0 9",
        "RPUSH, BLPOP": "RPUSH new:{same} item; BLPOP new:{same} 1",
        "LRANGE 10": "LRANGE list:{key} 0 9",
        "LRANGE 100": "LRANGE m:list:{few} 0 99",
        "LLEN": "LLEN list:{key}",
        "LINDEX of 100": "LINDEX m:list:{few} {item}",
        "LPOS of 100": "LPOS m:list:{few} item:{item}",
        "LINSERT, LREM of 100": "LINSERT m:list:0 BEFORE item:{item} new; LREM m:list:0 1 new",
        "RPUSH, LPOP, big": "RPUSH big:list item:{key}; LPOP big:list",
        "LMOVE, big": "LMOVE big:list big:list LEFT RIGHT",
        "LSET, big": "LSET big:list {key} other",
        "LRANGE, big": "LRANGE big:list {same} {same}",
        "RPUSH 10, LPOP 10, big": f"RPUSH big:list {items(10, 'item:#')}; LPOP big:list 10",
    },
    "sets": {
        "SADD": "SADD set:{key} item:3",
        "SADD, SREM": "SADD set:{same} new; SREM set:{same} new",
        "SISMEMBER": "SISMEMBER set:{key} item:3",
        "SMEMBERS": "SMEMBERS set:{key}",
        "SISMEMBER of 100": "SISMEMBER m:set:{few} item:{item}",
        "SISMEMBER of 100 numbers": "SISMEMBER m:numbers:{few} {item}",
        "SINTER of 100": "SINTER m:set:{few} m:set:{few}",
        "SINTER of 100 numbers": "SINTER m:numbers:{few} m:numbers:{few}",
        "SUNION of 100": "SUNION m:set:{few} m:set:{few}",
        "SDIFF of 100": "SDIFF m:set:{few} set:{key}",
        "SUNIONSTORE of 100": "SUNIONSTORE new:set m:set:{few} set:{key}",
        "SUNIONSTORE of 100 numbers": "SUNIONSTORE new:set m:numbers:{few} m:numbers:{few}",
        "SINTERSTORE of 100": "SINTERSTORE new:set m:set:{few} big:set",
        "SMOVE": "SMOVE set:{same} new:{same} item:3; SMOVE new:{same} set:{same} item:3",
        "SRANDMEMBER of 100": "SRANDMEMBER m:set:{few} 5",
        "SSCAN, big": "SSCAN big:set 0 COUNT 20",
        "SISMEMBER, big": "SISMEMBER big:set item:{key}",
        "SADD, SPOP, big": "SADD big:set new:{key}{key}; SPOP big:set",
        "SRANDMEMBER, big": "SRANDMEMBER big:set",
    },
    "sorted sets": {
        "ZADD": "ZADD zset:{key} {item} item:3",
        "ZSCORE": "ZSCORE zset:{key} item:3",
        "ZRANGE 10": "ZRANGE zset:{key} 0 9 WITHSCORES",
        "ZADD, ZPOPMIN": "ZADD zset:{same} -1 new; ZPOPMIN zset:{same}",
        "ZINCRBY of 100": "ZINCRBY m:zset:{few} 1 item:{item}",
        "ZRANK of 100": "ZRANK m:zset:{few} item:{item}",
        "ZUNIONSTORE of 100": "ZUNIONSTORE union 2 m:zset:{few} m:zset:{few}",
        "ZINTER of 100": "ZINTER 2 m:zset:{few} m:zset:{few}",
        "ZDIFF of 100": "ZDIFF 2 m:zset:{few} zset:{key}",
        "ZRANGESTORE of 100": "ZRANGESTORE new:zset m:zset:{few} 0 -1",
        "ZRANGE REV of 100": "ZRANGE m:zset:{few} 0 9 REV WITHSCORES",
        "ZRANDMEMBER of 100": "ZRANDMEMBER m:zset:{few} 5",
        "ZADD 10, DEL": f"ZADD new:{{same}} {items(10, '#.5 item:#')}; DEL new:{{same}}",
        "ZRANGE 100, big": "ZRANGE big:zset 0 99 REV WITHSCORES",
        "ZSCAN, big": "ZSCAN big:zset 0 COUNT 20",
        "ZADD, big": "ZADD big:zset {key} item:{key}",
        "ZSCORE, big": "ZSCORE big:zset item:{key}",
        "ZRANK, big": "ZRANK big:zset item:{key}",
        "ZCOUNT, big": "ZCOUNT big:zset {key} +inf",
        "ZRANGE BYSCORE, big": "ZRANGE big:zset {key} +inf BYSCORE LIMIT 0 10",
        "ZADD, ZREMRANGEBYSCORE, big": "ZADD big:zset -1 new; ZREMRANGEBYSCORE big:zset -inf (0",
    },
    "streams": {
        "XADD": "XADD events:{few} MAXLEN ~ 100 * field value",
        "XLEN": "XLEN big:stream",
        "XRANGE 10": "XRANGE big:stream {key} + COUNT 10",
        "XREVRANGE 10": "XREVRANGE big:stream {key} - COUNT 10",
        "XREAD 10": "XREAD COUNT 10 STREAMS big:stream {key}",
        "XINFO": "XINFO STREAM big:stream",
        "XPENDING, XAUTOCLAIM": "XPENDING big:stream group - + 10; XAUTOCLAIM big:stream group two 0 0 COUNT 10",
        "XADD, XREADGROUP": "XADD m:stream:0 MAXLEN ~ 100 * field value; XREADGROUP GROUP group one NOACK STREAMS m:stream:0 >",
        "a job from XADD to XACK": "XGROUP CREATE jobs:{same} all $ MKSTREAM; XADD jobs:{same} 1 a b; XREADGROUP GROUP all one STREAMS jobs:{same} >; XACK jobs:{same} all 1; DEL jobs:{same}",
    },
    "bits": {
        "SETBIT": "SETBIT bits:{key} {item} 1",
        "GETBIT": "GETBIT key:{key} {item}",
        "BITCOUNT of 4 KB": "BITCOUNT m:text:{few}",
        "BITPOS of 4 KB": "BITPOS sparse 1",
        "BITOP of 4 KB": "BITOP AND both m:text:{few} m:text:{few}",
        "BITFIELD": "BITFIELD bits:{key} INCRBY u8 8 1",
    },
    "HyperLogLogs": {
        "PFADD": "PFADD big:unique {key}",
        "PFADD of 100": "PFADD m:unique:{few} {item}",
        "PFCOUNT": "PFCOUNT big:unique",
        "PFCOUNT of two": "PFCOUNT big:unique m:unique:{few}",
        "PFMERGE": "PFMERGE merged big:unique m:unique:{few}",
    },
    "places": {
        "GEOADD": "GEOADD places 13.{key} 52.{key} place:{key}",
        "GEOPOS": "GEOPOS big:places place:{key}",
        "GEODIST": "GEODIST big:places place:{key} place:{key}",
        "GEOHASH": "GEOHASH big:places place:{key}",
        "GEOSEARCH": "GEOSEARCH big:places FROMMEMBER place:{key} BYRADIUS 500 m ASC",
    },
    "connections, Pub/Sub": {
        "PING": "PING hello",
        "SELECT": "SELECT 0",
        "CLIENT SETNAME": "CLIENT SETNAME client:{key}",
        "HELLO": "HELLO 2",
        "SUBSCRIBE, UNSUBSCRIBE": "SUBSCRIBE own:{same}; UNSUBSCRIBE own:{same}",
        "PUBLISH": "PUBLISH channel:{key} message",
    },
    "server": {
        "DBSIZE": "DBSIZE",
        "TIME": "TIME",
        "INFO": "INFO",
        "CONFIG GET": "CONFIG GET maxmemory",
        "CLIENT LIST": "CLIENT LIST",
        "COMMAND INFO": "COMMAND INFO GET",
        "SLOWLOG GET": "SLOWLOG GET 0",
    },
    "transactions": {
        "MULTI with 2": "MULTI; INCR counter:{same}; EXPIRE counter:{same} 10000; EXEC",
        "WATCH": f"WATCH key:{{same}}; GET key:{{same}}; MULTI; SET key:{{same}} {VALUE}; EXEC",
    },
    "scripts": {
        "EVAL, one read": "EVAL \"return redis.call('GET', KEYS[1])\" 1 key:{key}",
        "EVAL, a rate limiter": f'EVAL "{LIMITER}" 1 limit:{{key}} 10000000',
        "EVAL, reads in a loop": f'EVAL "{READING_LOOP}" 5 {times(5, "key:{key}")}',
        "EVAL, writes in a loop": f'EVAL "{WRITING_LOOP}" 5 {times(5, "key:{key}")} {VALUE}',
        "EVAL, cjson": f"""EVAL "{CODING}" 0 '{{"name":"somebody","visits":[1,2,3],"id":{{key}}}}'""",
        "FCALL, one read": "FCALL_RO read 1 key:{key}",
        "EVAL, cmsgpack": 'EVAL "return cmsgpack.unpack(cmsgpack.pack({ARGV[1], 1, 2, {name = ARGV[1]}}))" 0 {key}',
        "EVAL, pairs and bits": f'EVAL "{WALKING}" 0',
        "FCALL, one write": "FCALL count 1 counter:{key}",
    },
}
