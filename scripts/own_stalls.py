"""Finds the longest time for which a server's own work keeps a request waiting.

On a shared machine the longest latency tells of the machine: its host and its kernel take a processor for milliseconds. What they take is not the server's
processor time. So a probe asks again and again, and of each wait counts no more than the server has worked meanwhile. That is near the truth where the server has
one processor, and too much where it has several. A server that sleeps while a request waits is not noticed here, but by its latency.
"""

import concurrent.futures
import itertools
import os
import socket
import struct
import time

from local_server import processor_clock
from steady_load import key_prefix

# Of socket(7): the system tells when a reply has arrived, however late the probe gets to see it.
SO_TIMESTAMPNS = 35
TIMESPEC = struct.Struct("ll")
# Seconds between two requests. Linux adds up what a thread has worked when that stops, so the clock is read behind this pause.
PAUSE = 0.0001


def probe(port, pid, keys, seconds, processors):
    """In milliseconds."""
    if processors:
        os.sched_setaffinity(0, processors)
    clock, longest, end = processor_clock(pid), 0, time.monotonic() + seconds
    with socket.create_connection(("127.0.0.1", port), timeout=60) as connection:
        connection.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        for number in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count()):
            request = f"SET {key_prefix(keys)}{number % keys} {'x' * 64}\r\n".encode()
            worked, sent = time.clock_gettime(clock), time.time()
            connection.sendall(request)
            reply, told, *_ = connection.recvmsg(1024, socket.CMSG_SPACE(TIMESPEC.size))
            if reply != b"+OK\r\n":
                raise RuntimeError(f"the probe was answered with {reply}")
            # The system begins to note times a moment after it was asked to.
            whole, nanoseconds = TIMESPEC.unpack(told[0][2]) if told else (time.time(), 0)
            time.sleep(PAUSE)
            longest = max(longest, min(whole + nanoseconds / 1e9 - sent, time.clock_gettime(clock) - worked))
    return 1000 * longest


def longest(server, keys, seconds, meanwhile, processors=None):
    """Milliseconds, while keys are written that `steady_load.fill` has written. `meanwhile` is called after a second, with a function that tells whether the
    probe still goes on, for so many `seconds` more. `processors`: the numbers of those that the probe may use."""
    with concurrent.futures.ProcessPoolExecutor(1) as pool:
        probing = pool.submit(probe, server.port, server.pid, keys, 1 + seconds, processors)
        time.sleep(1)
        meanwhile(lambda: not probing.done())
        return probing.result()
