"""Keys on a server, and a load on them at a rate that does not change: whatever makes the server stand still is felt by all that is asked meanwhile."""

import json
import random
import subprocess
import time

BATCH = 2000
REPORT = "loadgen.json"
# Of which no part comes twice in a value, so that nothing can be gained by compression.
POOL = random.Random(1).randbytes(1 << 16).hex().encode()


def key_prefix(count):
    """What comes before the number of a key: those with the most digits, nine of ten, have 16 bytes."""
    return "key:" + "0" * (12 - len(str(count - 1)))


def pipelines(count, name=None, end=None):
    """Requests for keys with values of 64 bytes, as the load spells them, or as `name` does with `%`: how many each pipeline has, and its bytes.
    `end`: when they expire, in ms since 1970."""
    name = name or f"{key_prefix(count)}%d".encode()
    words, ending = (5, b"$4\r\nPXAT\r\n$13\r\n%d\r\n" % end) if end else (3, b"")
    for first in range(0, count, BATCH):
        numbers = range(first, min(first + BATCH, count))
        yield len(numbers), b"".join(
            b"*%d\r\n$3\r\nSET\r\n$%d\r\n%b\r\n$64\r\n%b\r\n%b" % (words, len(key), key, POOL[at : at + 64], ending)
            for key, at in ((name % number, number * 64 % len(POOL)) for number in numbers))


def send(server, prepared):
    """What `pipelines` has made, each when the one before is answered."""
    with server.connect() as connection, connection.socket.makefile("rb") as replies:
        for count, requests in prepared:
            connection.socket.sendall(requests)
            if replies.read(5 * count) != b"+OK\r\n" * count:
                raise RuntimeError(f"{server.name} did not accept all keys")


def fill(server, count, name=None, end=None):
    """Writes the keys of `pipelines`."""
    send(server, pipelines(count, name, end))


def on_keys(loadgen, server, keys, threads=1):
    """The command that has the load generator ask for keys that `fill` has written; what it asks is for further options to say."""
    where = ["--target", server.address, f"--keys={keys}", f"--key-pattern={key_prefix(keys)}#", "--preload=false"]
    return [loadgen, *where, f"--threads={threads}", "--quiet", f"--json={server.folder / REPORT}"]


def reported(server):
    """What it has told of all its requests."""
    return json.loads((server.folder / REPORT).read_text())["total"]


def latencies(loadgen, server, keys, rate, seconds, meanwhile=None, before=()):
    """Of reads and writes of keys that `fill` has written, in microseconds by quantile. `meanwhile` is called after a second, with a function that
    tells whether the load still goes on. `before`: what starts the load generator."""
    warmup = "--warmup=1s" if meanwhile else "--warmup=200ms"
    options = ["--mix=get=50,set=50", "--value-size=64", f"--rate={rate}", "--connections=16", warmup, f"--duration={seconds}s"]
    load = subprocess.Popen([*before, *on_keys(loadgen, server, keys), *options])
    try:
        if meanwhile:
            time.sleep(1)
            meanwhile(lambda: load.poll() is None)
        if load.wait() != 0:
            raise RuntimeError("loadgen failed")
    finally:
        load.kill()
        load.wait()
    return reported(server)["latency_us"]
