"""The cases of the benchmark `families` beyond small values on a standalone node. `family_cases` has the notation."""

import json

from family_cases import SINGLE, Case, Cases, Listeners, cases, versus
from family_loads import FAMILIES, LIMITER, VALUE

SMALL = {name: text for family in reversed(FAMILIES.values()) for name, text in family.items()}
STRINGS = f"<2000 SET key:# {VALUE};>"


def small(*names: str) -> dict[str, str]:
    return {name: SMALL[name] for name in names}


def sized(*sizes: int, tls: bool = False) -> Cases:
    """SET and GET of values with these sizes."""
    table: Cases = {}
    for size in sizes:
        write, shape = f"SET sized:{{same}} {{text:{size}}}", SINGLE if size > 10_000 else {}
        table[f"SET of {size:,} bytes"] = Case(write, tls=tls, **shape)
        table[f"GET of {size:,} bytes"] = Case("GET sized", first=f"SET sized {{text:{size}}}", tls=tls, **shape)
    return table


# The sets `set` and `overlap` share half of their members, which were added last.
BIG_DATA = """HSET hash <100000 field:# value>; RPUSH list <100000 item:#>; RPUSH numbers <100000 #{item}>;
    SADD set <50000 own:#> <50000 item:#>; SADD overlap <50000 other:#> <50000 item:#>; SADD integers <100000 #>;
    ZADD zset <100000 # item:#>; ZADD ranks <100000 {key} item:#>; ZADD names <100000 0 item:#>;
    <100000 XADD stream #-1 field value;> XGROUP CREATE stream group 0;
    GEOADD places <100000 13.{key} 52.{key} place:#>; PFADD unique <100000 #>; SET text {text:1000000};
    SET bits {noise:1000000}; MSET <100000 key:# value>; XREADGROUP GROUP group one COUNT 10000 STREAMS stream >"""
BIG_READS = (
    *("HGETALL hash", "HVALS hash", "HRANDFIELD hash 10000 WITHVALUES", "HSCAN hash 0 MATCH *99* COUNT 10000"),
    *("LRANGE list 0 -1", "LPOS list item:99999", "LINDEX list 50000", "LREM list 0 absent", "SORT numbers"),
    *("SORT list ALPHA LIMIT 0 10", "SMEMBERS set", "SRANDMEMBER set 10000", "SRANDMEMBER set -10000"),
    *("SINTER set overlap", "SUNION set overlap", "SDIFF set overlap", "SINTERCARD 2 set overlap", "SMEMBERS integers"),
    *("SINTERCARD 2 set overlap LIMIT 10", "SINTERSTORE new set overlap", "SUNIONSTORE new set overlap"),
    *("ZRANGE zset 0 -1 WITHSCORES", "ZRANGE zset -inf +inf BYSCORE LIMIT 50000 10", "ZRANGE names [item:5 + BYLEX"),
    *("ZLEXCOUNT names [item:2 (item:7", "ZRANDMEMBER zset 10000 WITHSCORES", "ZUNIONSTORE new 2 zset ranks"),
    *("ZINTERSTORE new 2 zset ranks", "ZDIFF 2 zset set", "ZINTERCARD 2 zset set", "ZRANGESTORE new zset 0 49999"),
    *("XRANGE stream - +", "XPENDING stream group", "XPENDING stream group - + 10000", "XINFO STREAM stream FULL"),
    *("XAUTOCLAIM stream group two 0 0 COUNT 10000 JUSTID", "GEOSEARCH places FROMLONLAT 13.5 52.5 BYRADIUS 20 km ASC"),
    *("GEOSEARCHSTORE new places FROMLONLAT 13.5 52.5 BYBOX 20 20 km", "BITCOUNT bits", "BITOP XOR new bits text"),
    *("KEYS key:1234*", "KEYS *", "SCAN 0 COUNT 10000", "SCAN 0 TYPE zset COUNT 10000", "MEMORY USAGE hash SAMPLES 0"),
)
# Each changes a new copy of one collection.
BIG_CHANGES = {
    "hash": ("DEL copy", "HDEL copy <10000 field:#>", "HEXPIRE copy 1000 FIELDS 10000 <10000 field:#>"),
    "list": ("DEL copy", "LTRIM copy 25000 74999", "LPOP copy 10000"),
    "set": ("DEL copy", "SPOP copy 10000", "SPOP copy 90000", "SREM copy <10000 item:#>"),
    "zset": ("DEL copy", "ZREMRANGEBYSCORE copy 25000 74999", "ZREMRANGEBYRANK copy 0 9999", "ZPOPMIN copy 10000"),
    "stream": ("XTRIM copy MAXLEN 50000", "XACK copy group <10000 #-1>", "XGROUP DELCONSUMER copy group one"),
}
BIG = cases(BIG_READS, **SINGLE)
for kind, changes in BIG_CHANGES.items():
    BIG |= cases(changes, f" ({kind})", before=f"COPY {kind} copy REPLACE", **SINGLE)
    BIG |= cases([f"DUMP {kind}", f"COPY {kind} new"], before="DEL new", **SINGLE)
    BIG |= cases({f"RESTORE {kind}": "RESTORE new 0 {reply}"}, first=f"DUMP {kind}", before="DEL new", **SINGLE)
BIG |= cases({"FLUSHDB of 100,000 keys": "FLUSHDB SYNC"}, first="SELECT 1", before="MSET <100000 key:# 1>", **SINGLE)

MANY_ARGUMENTS = (
    *("MGET <1000 key:{key}>", "MSET <1000 key:{key} value>", "EXISTS <1000 key:{key}>", "TOUCH <1000 key:{key}>"),
    *("MSET <1000 new:# value>; DEL <1000 new:#>", "WATCH <1000 key:{key}>; UNWATCH", "HMGET hash <1000 field:{key}>"),
    *("HSET hash <1000 field:{key} other>", "SMISMEMBER set <1000 item:{key}>", "ZMSCORE zset <1000 item:{key}>"),
    *("ZADD ranks <1000 {key} item:{key}>", "PFADD unique <1000 {key}>", "GEOPOS places <1000 place:{key}>"),
    *("BITFIELD bits <1000 INCRBY u8 {key} 1>", "XADD log MAXLEN 10 * <1000 field:# value>"),
    *("MULTI; <100 INCR counter:#;> EXEC", "<100 INCR counter:#;>", "SUBSCRIBE <1000 c:#>; UNSUBSCRIBE"),
)
NEW_COLLECTIONS = (
    *("HSET new <1000 field:# value>", "RPUSH new <1000 item:#>", "SADD new <1000 item:#>", "SADD new <500 {key}>"),
    *("ZADD new <1000 {key} item:#>", "ZADD new <100 {key} item:#>", "GEOADD new <1000 13.{key} 52.{key} place:#>"),
)
SMALL_CHANGES = (
    *("LSET list {key} other", "LINSERT list BEFORE item:50000 new; LREM list 1 new", "ZINCRBY ranks 1000 item:{key}"),
    *("ZREM zset item:{same}; ZADD zset {same} item:{same}", "SREM integers {same}; SADD integers {same}"),
    *("HDEL hash field:{same}; HSET hash field:{same} value", "SETRANGE text {key} xxxx", "SETBIT bits {key} 1"),
    *("RENAME zset moved; RENAME moved zset", "XCLAIM stream group two 0 {key}-1", "APPEND text x"),
)
WIDE = cases(MANY_ARGUMENTS, **SINGLE) | cases(NEW_COLLECTIONS, before="DEL new", **SINGLE)
WIDE |= cases(SMALL_CHANGES, connections=1)

SIZES = sized(1000, 10_000, 100_000, 1_000_000) | cases(small("GET", "SET", "HGETALL"), ", unpipelined", depth=1)
SIZES |= cases(small("HGETALL", "ZRANGE 10"), ", RESP3", first="HELLO 3")
SIZES |= cases(["MSET <10 key:# value>; FLUSHDB", "SET a 1; MOVE a 2; SWAPDB 1 2; DEL a"], first="SELECT 1", **SINGLE)

WRITES = cases(small("SET", "SET EX", "INCR", "MSET 10", "HSET", "LPUSH, RPOP", "SADD, SPOP, big", "ZADD, big", "XADD"))
WRITES |= cases(small("MULTI with 2", "EVAL, a rate limiter")) | cases(small("SET"), ", unpipelined", depth=1)
WRITES |= cases(small("SET"), ", one client", **SINGLE) | cases(["SET sized {text:100000}"], **SINGLE)


def full_cache(size: int) -> Cases:
    """Each read is the first one of its key."""
    shape, text = {"connections": 1, "depth": min(64, 4_000_000 // size)}, f"{{text:{size}}}"
    reads = {"cold GET": "GET cold:{next}", "GETRANGE": "GETRANGE cold:{next} 0 99", "APPEND": "APPEND cold:{next} x"}
    writes = {"SET": f"SET new:{{next}} {text}", "incompressible SET": f"SET noise:{{next}} {{noise:{size}}}"}
    before = f"SET cold:{{next}} {text}; SET filler:{{next}} {text}"
    return cases(reads, f" of {size:,} bytes", before=before, **shape) | cases(writes, f" of {size:,} bytes", **shape)


USERS = f"{STRINGS} <1000 ACL SETUSER user:# on +@all ~app:#:* ~key:*;> ACL SETUSER user:0 >secret <100 ~app:#:*>"
RULES = "<50 RULE SET rule:# PREFIX other:#: RATE 1000 FOR 1h;> <40 STORE CREATE store-#;>"
LOGIN = "AUTH user:0 secret"
HANDSHAKE = "HELLO 3 AUTH user:0 secret; CLIENT SETINFO LIB-NAME bench; CLIENT SETINFO LIB-VER 1; SELECT 0"
CONNECT = cases(["GET key:1", f"{LOGIN}; GET key:1", f"{HANDSHAKE}; GET key:1"], interface="connect", **SINGLE)
ACCESS = cases(small("GET", "SET", "MGET 10"), ", as a restricted user", first=LOGIN)
ACCESS |= cases([LOGIN, "ACL LIST", "ACL GETUSER user:0", "ACL SETUSER user:1 on", "INFO keyspace"], **SINGLE)

TLS = cases(small("GET", "SET"), tls=True) | cases(small("GET", "SET"), ", unpipelined", depth=1, tls=True)
TLS |= sized(10_000, 1_000_000, tls=True)
TLS |= cases({"connect, AUTH, GET": "AUTH default any; GET key:1"}, interface="connect", tls=True, **SINGLE)


def waiters(*counts: int, push: str = "RPUSH queue signal", pop: str = "BLPOP queue 0", first: str = "") -> Cases:
    """An operation is one push, and the next pop of the waiter that it serves."""
    crowds = {count: Listeners(count, again=pop, blocking=True) for count in counts}
    return {f"{pop}, {count:,} waiters": Case(push, first=first, listeners=crowds[count], **SINGLE) for count in counts}


def subscribers(count: int, publish: str, subscribe: str, woken: int | None = None, first: str = "") -> Cases:
    listeners = Listeners(count, f"HELLO 3; {subscribe}", woken=woken or count)
    return cases([publish], f", {count:,} in {subscribe}", first=first, listeners=listeners, **SINGLE)


def trackers(count: int) -> Cases:
    listeners = Listeners(count, "HELLO 3; CLIENT TRACKING ON", "GET signal", woken=count)
    return cases(["SET signal 1"], f", {count} in tracked GET", listeners=listeners, **SINGLE)


GROUP_READ = "XREADGROUP GROUP all worker:{same} COUNT 1 BLOCK 0 NOACK STREAMS jobs >"
PUSH = {
    **waiters(1, 50, 100, 200, 500),
    **waiters(100, pop="BRPOP <4 urgent:#> queue 0"),
    **waiters(100, pop="BLMOVE queue taken LEFT RIGHT 0"),
    **waiters(200, push="ZADD tasks 1 signal", pop="BZPOPMIN tasks 0"),
    **waiters(200, push="XADD jobs MAXLEN 9 * a signal", pop=GROUP_READ, first="XGROUP CREATE jobs all $ MKSTREAM"),
    **waiters(500, push="RPUSH queue:{item} signal", pop="BLPOP queue:{same} 0"),
    **subscribers(1, "PUBLISH news signal", "SUBSCRIBE news"),
    **subscribers(1000, "PUBLISH news signal", "SUBSCRIBE news"),
    **subscribers(100, "PUBLISH news {text:100000}signal", "SUBSCRIBE news"),
    **subscribers(100, "SPUBLISH news signal", "SSUBSCRIBE news"),
    **subscribers(1000, "PUBLISH news:{item}:x signal", "PSUBSCRIBE news:{same}:*", woken=1),
    **subscribers(100, "SET signal 1", "CLIENT TRACKING ON BCAST PREFIX sig"),
    **subscribers(1, "SET signal 1", "MONITOR"),
    **trackers(1),
    **trackers(100),
    # It is last, because the setting stays.
    **subscribers(1, "SET signal 1", "PSUBSCRIBE __keyspace@*", first="CONFIG SET notify-keyspace-events KA"),
}
CROWDED_PUSH = waiters(5000) | subscribers(5000, "PUBLISH news:{item} signal", "SUBSCRIBE news:{same}", woken=1)

LONG_SCRIPTS = {
    "1,000 GETs": "for i = 1, 1000 do redis.call('GET', 'key:' .. i) end",
    "1,000 SETs": "for i = 1, 1000 do redis.call('SET', 'new:' .. i, i) end",
    "arithmetic": "local sum = 0 for i = 1, 100000 do sum = sum + i % 7 end return sum",
    "strings": "local t = {} for i = 1, 1000 do t[i] = string.format('%d', i) end table.sort(t) return table.concat(t)",
    "a large reply": "return redis.call('ZRANGE', 'big:zset', 0, -1, 'WITHSCORES')",
    "cjson of 2,000 items": "return cjson.decode(cjson.encode(redis.call('LRANGE', 'big:list', 0, -1)))",
    "a new script": "return {next}",
}
SCRIPTS = cases({name: f'EVAL "{source}" 0' for name, source in LONG_SCRIPTS.items()}, **SINGLE)
SCRIPTS |= cases({"EVALSHA": "EVALSHA {reply} 1 limit:{key} 10000000"}, first=f'SCRIPT LOAD "{LIMITER}"')
SCRIPTS |= cases(['EVAL "return #ARGV" 0 <1000 {key}>', 'EVAL "return ARGV[1]" 0 {text:100000}'], **SINGLE)

STATUS = ("INFO", "INFO everything", "CLIENT LIST", "CLIENT INFO", "MEMORY STATS", "PUBSUB CHANNELS", "GET key:1")
CATALOGS = ("CONFIG GET *", "CONFIG GET maxmemory*", "COMMAND", "COMMAND DOCS", "SLOWLOG GET", "LATENCY HISTOGRAM")
REPORTS = ("DIAGNOSE", "PREFIXES", "CLIENT COSTS", "QUEUES", "HOTKEYS TOP", "STORE LIST", "MRC", "WHY key:1")
ROUTES = dict.fromkeys(("GET /metrics", "GET /stats", "GET /health"), "INFO everything")
PAGES = versus(ROUTES, {"interface": "resp"}, interface="http", stand_in=True, **SINGLE)
CROWD = cases(STATUS, **SINGLE) | PAGES | versus(dict.fromkeys(REPORTS, "INFO"), stand_in=True, **SINGLE)
MONITORING = CROWD | cases(CATALOGS, **SINGLE)

STORE = "/api/stores/0"
HTTP_ROUTES = {
    "GET /api/cache/key:{key}": "GET /GET/key:{key}",
    "GET /api/cache/key:{key}; CLOSE": "GET /GET/key:{key}; CLOSE",
    "PUT /api/cache/new:{key} {text:100}": "PUT /SET/new:{key} {text:100}",
    "PUT /api/cache/large {text:100000}": "PUT /SET/large {text:100000}",
    "GET /api/cache/m:text:{few}": "GET /GET/m:text:{few}",
    "POST /api/command '[\"INCR\", \"counter:{key}\"]'": "GET /INCR/counter:{key}",
    "POST /api/command '[\"LRANGE\", \"big:list\", 0, -1]'": "GET /LRANGE/big:list/0/-1",
    "POST /api/cache/batch/get '{\"keys\": [<99 \"key:#\",> \"key:99\"]}'": "GET /MGET" + "/key:{item}" * 100,
    f"GET {STORE}/hashes/m:hash:{{few}}": "GET /HGETALL/m:hash:{few}",
    f"GET {STORE}/zsets/big:zset?limit=100": "GET /ZRANGE/big:zset/0/99/WITHSCORES",
    f"GET {STORE}/keys?count=100": "GET /SCAN/0/COUNT/100",
}
HTTP = versus(HTTP_ROUTES, interface="http")
# Debian's webdis has no TLS.
HTTPS_ROUTES = {"GET /api/cache/key:{key}": "GET key:{key}", "PUT /api/cache/a {text:100000}": "SET a {text:100000}"}
HTTPS = versus(HTTPS_ROUTES, {"interface": "resp"}, interface="http", tls=True, stand_in=True, **SINGLE)
HANDSHAKES = {"GET /api/cache/key:1; CLOSE": "GET key:1"}
HTTPS |= versus(HANDSHAKES, {"interface": "connect"}, interface="http", tls=True, stand_in=True, **SINGLE)


def document(records: int) -> str:
    """An object and an array with this many records each, at about 100 bytes per pair."""
    record = {"name": "name:00000", "visits": 0, "tags": ["a", "b"]}
    users = {f"{number:06}": record for number in range(records - 1)} | {"target": record}
    return json.dumps({"users": users, "events": [record] * records}, separators=(",", ":"))


DOCUMENTS = {"1KB": document(10), "1MB": document(10_000)}
MODULE_DATA = """BF.RESERVE bloom 0.01 1000000; CF.RESERVE cuckoo 1000000; <3 CMS.INITBYDIM cms:# 2000 5;>
    TOPK.RESERVE top 100; TOPK.ADD top <2000 {key}>; TDIGEST.CREATE digest; TDIGEST.ADD digest <2000 {key}>"""
JSON_PATHS = {
    "JSON.GET @ $.users.target.name": "HGET hash:1 field:3",
    "JSON.SET @ $.users.target.name '\"name:{key}\"'": "HSET hash:1 field:3 name:{key}",
    "JSON.SET @ .events[-1].name '\"name:{key}\"'": "HSET hash:1 field:3 name:{key}",
    "JSON.NUMINCRBY @ $.events[-1].visits 1": "HINCRBY hash:1 visits 1",
    "JSON.MERGE @ $.users.target '{\"visits\":1}'": "HSET hash:1 visits 1",
    "JSON.ARRAPPEND @ $.events 1; JSON.ARRPOP @ $.events": "RPUSH big:list 1; RPOP big:list",
}
JSON: Cases = {}
for key, content in DOCUMENTS.items():
    write, plain = f"JSON.SET {key} $ '{content}'", f"SET {key} '{content}'"
    whole = {f"JSON.GET {key}": f"GET {key}", f"JSON.GET {key} $.events[?(@.visits>0)].name": f"GET {key}"}
    paths = {text.replace(" @ ", f" {key} "): theirs for text, theirs in JSON_PATHS.items()}
    JSON[f"JSON.SET {key}"] = Case(write, peer=Case(plain, **SINGLE), stand_in=True, **SINGLE)
    JSON |= versus(whole, {"first": plain}, first=write, stand_in=True, **SINGLE)
    JSON |= versus(paths, {"first": ""}, first=write, stand_in=True, connections=1)

ADD, ADD_100, CONTAINS = "PFADD big:unique {key}", "PFADD big:unique <100 {key}>", "SISMEMBER big:set item:{key}"
SKETCH_COMMANDS = {
    **dict.fromkeys(("BF.ADD bloom {key}", "CF.ADDNX cuckoo {key}", "CMS.INCRBY cms:0 {key} 1"), ADD),
    **dict.fromkeys(("TOPK.ADD top {key}", "TDIGEST.ADD digest {key}"), ADD),
    **dict.fromkeys(("BF.MADD bloom <100 {key}>", "CF.INSERTNX cuckoo ITEMS <100 {key}>"), ADD_100),
    **dict.fromkeys(("CMS.INCRBY cms:0 <100 {key} 1>", "TOPK.ADD top <100 {key}>"), ADD_100),
    **dict.fromkeys(("BF.EXISTS bloom {key}", "CF.EXISTS cuckoo {key}", "CMS.QUERY cms:0 {key}"), CONTAINS),
    "TDIGEST.ADD digest {key}; TDIGEST.QUANTILE digest 0.99": "ZADD big:zset {key} item:1; ZRANGE big:zset 1980 1980",
    "TOPK.LIST top WITHCOUNT": "ZRANGE big:zset 0 99 REV WITHSCORES",
    "CMS.MERGE cms:2 2 cms:0 cms:1": SMALL["PFMERGE"],
}
SKETCHES = versus(SKETCH_COMMANDS, stand_in=True, connections=1)

SCHEMA = "SCHEMA about TEXT city TAG price NUMERIC SORTABLE"
FIELDS = "about 'common word{few} word{few} rare{key}' city city{item} price {key}"
SEARCH_DATA = f"""FT.CREATE shops PREFIX 1 shop: {SCHEMA}; <10000 HSET shop:# {FIELDS};>
    FT.CREATE near PREFIX 1 point: SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 64 DISTANCE_METRIC COSINE;
    <2000 HSET point:# v {{vector:64}};>"""
REDISEARCH_DATA = f"""FT.CREATE shops {SCHEMA}; <10000 FT.ADD shops shop:# 1 FIELDS {FIELDS};>
    <2000 VADD near FP32 {{vector:64}} point:# NOQUANT;>"""
QUERIES = ("rare{key}", "common", "'word{few} word{few}'", "rare12*", "@city:{city{item}}", "'@price:[1000 2000]'")
GROUPING = "FT.AGGREGATE shops common LOAD 1 @city GROUPBY 1 @city REDUCE AVG 1 @price AS mean"
KNN = "FT.SEARCH near '*=>[KNN 10 @v $q EF_RUNTIME 50]' NOCONTENT DIALECT 2 PARAMS 2 q {vector:64}"
SEARCH_COMMANDS = {
    KNN: "VSIM near FP32 {vector:64} COUNT 10 EF 50 NOTHREAD",
    f"HSET shop:{{key}} {FIELDS}": f"FT.ADD shops shop:{{key}} 1 REPLACE FIELDS {FIELDS}",
}
SEARCH = cases([*(f"FT.SEARCH shops {query}" for query in (*QUERIES, "common SORTBY price")), GROUPING], **SINGLE)
SEARCH |= versus(SEARCH_COMMANDS, **SINGLE)

EXPORT, PEER_CLI = "hypercache export --url {url}", "redis-cli -p {port}"
TRANSFERS = dict.fromkeys((EXPORT + " {next}.rdb", "hypercache backup --url {url} {next}.hcb"), PEER_CLI + " --rdb out")
IMPORT = {"hypercache import --url {url} --replace in.rdb": f"{PEER_CLI} DEBUG RELOAD NOSAVE"}
TOOLS = {
    "hypercache healthcheck --url {url}/health/ready": f"{PEER_CLI} PING",
    "hypercache why --url {url} key:1": f"{PEER_CLI} OBJECT IDLETIME key:1",
    **{f"hypercache {tool} --url {{url}}": f"{PEER_CLI} INFO everything" for tool in ("stores", "clients", "prefixes")},
}
FILES = cases(["SAVE"], before="INCR changes", **SINGLE) | cases({"restart": "SAVE"}, interface="restart")
FILES |= versus(TRANSFERS, interface="cli")
CLI = versus(TOOLS, interface="cli", stand_in=True)
CLI |= versus(IMPORT, {"first": f"{PEER_CLI} SAVE"}, interface="cli", first=f"{EXPORT} in.rdb", stand_in=True)

READ_ONLY_SCRIPT = {"EVAL_RO, one read": SMALL["EVAL, one read"].replace("EVAL", "EVAL_RO")}
ROUND_TRIPS = small("GET", "SET", "MGET 10", "MULTI with 2", "EVAL, one read", "SCAN", "DBSIZE", "INFO")
SHARDED = cases(small("GET", "SET", "INCR", "MSET 10", "XADD", "EVAL, a rate limiter")) | sized(100_000)
SHARDED |= cases(ROUND_TRIPS | READ_ONLY_SCRIPT, ", one client", **SINGLE) | waiters(1, 200) | trackers(1)
SHARDED |= subscribers(1, "PUBLISH news signal", "SUBSCRIBE news")
CLUSTER = SHARDED | cases(small("HGETALL", "ZADD, big", "LPUSH, RPOP", "WATCH", "FCALL, one read"))
