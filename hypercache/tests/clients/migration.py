"""Copies a Redis that is in use to a node, with scripts/copy_from_redis.py. Empties the node.

COMPAT_RESP says where an open node with two stores listens (scripts/compat.sh sets it). Needs redis-server.
"""

import os
import pathlib
import signal
import subprocess
import sys
import tempfile

from harness.resp import Connection
from harness.server import Server
from harness.wait import wait_until

SCRIPTS = pathlib.Path(__file__).resolve().parents[3] / "scripts"

# Each type, with how it is read again.
VALUES = {
    "string": (["SET", "string", "two words"], ["GET", "string"]),
    "list": (["RPUSH", "list", "a", "b", "c"], ["LRANGE", "list", "0", "-1"]),
    "hash": (["HSET", "hash", "field", "value"], ["HGETALL", "hash"]),
    "set": (["SADD", "set", "only"], ["SMEMBERS", "set"]),
    "zset": (["ZADD", "zset", "1.5", "low", "2", "high"], ["ZRANGE", "zset", "0", "-1", "WITHSCORES"]),
    "stream": (["XADD", "stream", "1-1", "field", "value"], ["XRANGE", "stream", "-", "+"]),
}
MANY = 5_000


def fill(source):
    for write, _ in VALUES.values():
        source.ask(*write)
    source.ask("SET", "brief", "x", "EX", "1000")
    source.send(*([b"SET", b"many:%d" % number, b"old"] for number in range(MANY)))
    for _ in range(MANY):
        source.reply()
    source.ask("SELECT", "1")
    source.ask("SET", "second", "database")
    source.ask("SELECT", "0")


def check(source, target):
    """That the node has what the source has, and follows what changes there."""
    wait_until(lambda: target.ask("DBSIZE") == source.ask("DBSIZE"), "the last key is copied")
    for write, read in VALUES.values():
        assert target.ask(*read) == source.ask(*read), write
    assert 900 < int(target.ask("TTL", "brief")) <= 1000
    source.ask("SET", "many:7", "new")
    source.ask("DEL", "many:8")
    source.ask("PEXPIRE", "many:9", "1")
    wait_until(lambda: target.ask("GET", "many:7") == b"new" and target.ask("EXISTS", "many:8", "many:9") == 0, "changes are followed")
    target.ask("SELECT", "1")
    assert target.ask("GET", "second") == b"database"
    source.ask("SELECT", "2")
    source.ask("SET", "late", "database")
    target.ask("SELECT", "2")
    wait_until(lambda: target.ask("GET", "late") == b"database", "a database that was empty is followed")


def main():
    node = os.environ["COMPAT_RESP"]
    with tempfile.TemporaryDirectory() as folder, Server("redis", ["redis-server"], folder, flags=["--notify-keyspace-events", "Ex", "--rdbcompression", "yes"]) as redis:
        redis.wait_until_ready(60)
        address = redis.address
        with Connection(address) as source, Connection(node) as target:
            target.ask("FLUSHALL")
            fill(source)
            # Operators run it without PYTHONPATH (-E) and without installed libraries (-S).
            command = [sys.executable, "-BES", SCRIPTS / "copy_from_redis.py", "--source", address, "--target", node]
            # What a shell starts in the background ignores Ctrl-C, and so does what that starts.
            copy = subprocess.Popen(command, preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL))
            try:
                check(source, target)
            finally:
                copy.send_signal(signal.SIGINT)
                status = copy.wait(30)
            assert status == 0, f"the copy ended with {status}"
            assert source.ask("CONFIG", "GET", "notify-keyspace-events")[1] == b"xE", "the setting is as it was"
            target.ask("FLUSHALL")
    print("1 passed, 0 failed")


if __name__ == "__main__":
    main()
