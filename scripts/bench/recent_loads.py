"""Cases for the commands and options that Redis 8 and Valkey 9 added, in the notation of `family_loads`."""

import hashlib
from collections.abc import Iterator

from family_loads import VALUE, times

# The reply to DIGEST for VALUE, and a digest that differs from it.
DIGEST, OTHER_DIGEST = "269cb9f6acf81244", "0" * 16
SCRIPT = "return 1"
SET_NEW = f"SET new:{{same}} {VALUE}"
POLYGON = "4 13.5 52.5 13.52 52.5 13.52 52.52 13.5 52.52"
POLICIES = ("KEEPREF", "DELREF", "ACKED")


def data() -> Iterator[list[str]]:
    """The commands that write what these cases need beyond `family_loads.data`."""
    yield ["SCRIPT", "LOAD", SCRIPT]
    for stream in ("claimed", "released"):
        yield from (f"XADD {stream} {number} field value".split() for number in range(1, 101))
        yield f"XGROUP CREATE {stream} group 0".split()
        yield f"XREADGROUP GROUP group one STREAMS {stream} >".split()
    yield from (f"XGROUP CREATE trimmed:{policy} group $ MKSTREAM".split() for policy in POLICIES)


def job(ending: str) -> str:
    """Creates a stream with one pending entry, runs `ending`, and deletes the stream."""
    delivery = "XGROUP CREATE jobs all $ MKSTREAM; XADD jobs 1 a b; XREADGROUP GROUP all one STREAMS jobs >"
    return f"{delivery}; {ending}; DEL jobs".replace("jobs", "jobs:{same}")


def deletions(policy: str) -> dict[str, str]:
    """The cases that remove stream entries under one reference policy."""
    stream = f"trimmed:{policy}"
    read = f"XREADGROUP GROUP group one NOACK STREAMS {stream} >"
    return {
        f"a job from XADD to XACKDEL {policy}": job(f"XACKDEL jobs all {policy} IDS 1 1"),
        f"a job from XADD to XDELEX {policy}": job(f"XDELEX jobs {policy} IDS 1 1"),
        f"XADD {policy}, XREADGROUP": f"XADD {stream} {policy} MAXLEN 100 * field value; {read}",
        f"XADD, XREADGROUP, XTRIM {policy}": f"XADD {stream} * a b; {read}; XTRIM {stream} MAXLEN 100 {policy}",
    }


REDIS = {
    "strings": {
        "SET, DELEX": f"{SET_NEW}; DELEX new:{{same}}",
        "SET, DELEX IFEQ": f"{SET_NEW}; DELEX new:{{same}} IFEQ {VALUE}",
        "SET, DELEX IFDEQ": f"{SET_NEW}; DELEX new:{{same}} IFDEQ {DIGEST}",
        "DELEX IFNE, unmet": f"DELEX key:{{key}} IFNE {VALUE}",
        "DELEX IFDNE, unmet": f"DELEX key:{{key}} IFDNE {DIGEST}",
        "DIGEST": "DIGEST key:{key}",
        "DIGEST of 4 KB": "DIGEST m:text:{few}",
        "MSETEX 10": f"MSETEX 10 {times(10, 'timed:{key} ' + VALUE)} EX 10000",
        "INCREX": "INCREX counter:{key}",
        "INCREX, a rate limiter": "INCREX limit:{key} BYINT 1 UBOUND 1000000 EX 10000 ENX",
        "INCREX BYFLOAT": "INCREX sum:{key} BYFLOAT 0.25 UBOUND 1000000 SATURATE",
        "SET IFNE": f"SET key:{{key}} {VALUE} IFNE other",
        "SET IFDEQ": f"SET key:{{key}} {VALUE} IFDEQ {DIGEST}",
        "SET IFDNE": f"SET key:{{key}} {VALUE} IFDNE {OTHER_DIGEST}",
    },
    "bits": {
        f"BITOP {operator} of 4 KB": f"BITOP {operator} both {times(3, 'm:text:{few}')}"
        for operator in ("DIFF", "DIFF1", "ANDOR", "ONE")
    },
    "hashes": {
        "HSETEX, FIELDS first": "HSETEX own:{key} FIELDS 1 field value EX 10000",
        "HEXPIRE, FIELDS first": "HEXPIRE hash:{same} 10000 FIELDS 1 field:3 NX; HPERSIST hash:{same} FIELDS 1 field:3",
        "HGETEX, FIELDS first": "HGETEX hash:{key} FIELDS 1 field:4 EX 10000",
    },
    "sorted sets": {
        "ZUNIONSTORE AGGREGATE COUNT": "ZUNIONSTORE union 2 m:zset:{few} m:zset:{few} AGGREGATE COUNT",
        "ZINTER AGGREGATE COUNT": "ZINTER 2 m:zset:{few} m:zset:{few} AGGREGATE COUNT",
    },
    "streams": {
        **{name: case for policy in POLICIES for name, case in deletions(policy).items()},
        "XACKDEL, missing": "XACKDEL big:stream group IDS 1 {key}-1",
        "XDELEX, missing": "XDELEX big:stream IDS 1 {key}-1",
        "XNACK": "XNACK released group FAIL IDS 1 {item}",
        "XCFGSET": "XCFGSET m:stream:{few} IDMP-DURATION 1{item}",
        "XREADGROUP CLAIM 10": "XREADGROUP GROUP group two COUNT 10 CLAIM 0 STREAMS claimed >",
        "XADD IDMP": "XADD idmp:explicit IDMP producer {key} MAXLEN ~ 100 * field value",
        "XADD IDMP, duplicate": "XADD idmp:{few} IDMP producer same * field value",
        "XADD IDMPAUTO": "XADD idmp:auto IDMPAUTO producer MAXLEN ~ 100 * field {key}",
    },
    "server": {"INFO keysizes": "INFO keysizes"},
    "scripts": {"EVAL, os.clock": 'EVAL "return os.clock()" 0'},
}

VALKEY = {
    "strings": {
        "SET, DELIFEQ": f"{SET_NEW}; DELIFEQ new:{{same}} {VALUE}",
        "DELIFEQ, unmet": "DELIFEQ key:{key} other",
    },
    "hashes": {
        "HSETEX NX, DEL": "HSETEX new:{same} NX EX 10000 FIELDS 1 field value; DEL new:{same}",
        "HSETEX XX": "HSETEX hash:{key} XX EX 10000 FIELDS 1 field:3 value",
    },
    "sorted sets": {"ZSCAN NOSCORES, big": "ZSCAN big:zset 0 COUNT 20 NOSCORES"},
    "places": {"GEOSEARCH BYPOLYGON": f"GEOSEARCH big:places BYPOLYGON {POLYGON}"},
    "server": {
        "CLIENT CAPA": "CLIENT CAPA redirect",
        "CLIENT LIST, filtered": "CLIENT LIST DB 0 NAME absent",
        "CLIENT KILL, filtered": "CLIENT KILL NOT-TYPE pubsub LIB-NAME absent",
    },
    "scripts": {"SCRIPT SHOW": f"SCRIPT SHOW {hashlib.sha1(SCRIPT.encode()).hexdigest()}"},
}
