"""Finds for how long a server keeps requests waiting by its own doing: the longest time.

On a shared machine the longest latency tells of the machine: its host and its kernel's own threads take a processor for milliseconds. So while a probe asks again
and again, `perf` looks at the server's processor ten thousand times a second. Of each wait those looks count that find the server at work, or find nobody at work,
as the server sleeps with a request before it. Those that find others do not, and there are none while the host has the processor.
"""

import bisect
import collections
import concurrent.futures
import contextlib
import itertools
import multiprocessing
import os
import signal
import socket
import struct
import subprocess
import time

from steady_load import key_prefix

# Of socket(7): the system tells when a reply has arrived, however late the probe gets to see it.
SO_TIMESTAMPNS = 35
TIMESPEC = struct.Struct("ll")
# Seconds between two requests, and between two looks.
PAUSE = 0.0001
LOOK = 0.0001

Look = collections.namedtuple("Look", "time process doing")


def connected(port):
    connection = socket.create_connection(("127.0.0.1", port))
    connection.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
    # With a timeout of Python's each call would be two.
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, TIMESPEC.pack(60, 0))
    return connection


def arrival(connection, *expected):
    """When the next reply has come, in seconds since 1970. It is to begin with one of `expected`."""
    reply, told, *_ = connection.recvmsg(1024, 64)
    if not reply.startswith(expected):
        raise RuntimeError(f"unexpected reply to the probe: {reply}")
    # The system begins to note times a moment after it was asked to.
    whole, nanoseconds = TIMESPEC.unpack(told[0][2]) if told else (time.time(), 0)
    return whole + nanoseconds / 1e9


def probe(port, keys, processor, done):
    """When each request was with the server and when its reply was back, in seconds since 1970; until the file `done` is there."""
    os.sched_setaffinity(0, {processor})
    waits = []
    with connected(port) as connection:
        for number in itertools.takewhile(lambda _: not done.exists(), itertools.count()):
            connection.sendall(f"SET {key_prefix(keys)}{number % keys} {'x' * 64}\r\n".encode())
            waits.append((time.time(), arrival(connection, b"+OK")))
            time.sleep(PAUSE)
    return waits


@contextlib.contextmanager
def watched(processor, beside, file):
    """Gives a list that has the looks at `processor` afterwards. `perf` itself runs on the processor `beside`."""
    record = ["perf", "record", "--quiet", "--event=cpu-clock", f"--count={round(1e9 * LOOK)}", f"--cpu={processor}", "--clockid=realtime"]
    perf = subprocess.Popen(["taskset", "-c", str(beside), *record, "--no-buildid", "--mmap-pages=2048", f"--output={file}"])
    looks = []
    try:
        yield looks
    finally:
        perf.send_signal(signal.SIGINT)
        perf.wait()
    told = subprocess.run(["perf", "script", f"--input={file}", "--fields=pid,time,ip,sym"], capture_output=True, text=True, check=True)
    for process, moment, _, doing in (line.split(maxsplit=3) for line in told.stdout.splitlines()):
        looks.append(Look(float(moment.rstrip(":")), int(process), doing))
    if not looks:
        raise RuntimeError("perf recorded no samples")


def processes():
    """Those that there are now; who comes later is a server's child."""
    return {int(name) for name in os.listdir("/proc") if name.isdigit()}


def longest(server, keys, seconds, meanwhile, processors):
    """Milliseconds, and the functions that were seen most in them, while keys are written that `steady_load.fill` has written. `meanwhile` is called after a
    second, with a function that tells whether so many `seconds` more are yet to pass; the probe goes on until both are over. `processors`: the server's and the probe's."""
    others = processes() - {server.pid}
    with watched(*processors, server.folder / "perf.data") as looks, concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
        done, end = server.folder / "done", time.monotonic() + 1 + seconds
        probing = pool.submit(probe, server.port, keys, processors[1], done)
        try:
            time.sleep(1)
            meanwhile(lambda: time.monotonic() < end)
            time.sleep(max(0, end - time.monotonic()))
        finally:
            done.touch()
        waits = probing.result()
    own = [look for look in looks if look.process not in others]
    times = [look.time for look in own]
    worst = max((own[bisect.bisect(times, sent) : bisect.bisect(times, back)] for sent, back in waits), key=len)
    seen = collections.Counter(look.doing for look in worst).most_common(3)
    return 1000 * LOOK * len(worst), [f"{doing} ({count})" for doing, count in seen]
