"""Counts instructions, allocations and system calls per command with Valgrind's callgrind.

Only the I/O thread is counted, between two points at which no request is pending. The node runs
about 50 times slower than usual. It needs an idle machine: a preempted command is logged as slow,
and a preempted script restarts on the script thread. Requires valgrind and redis-benchmark.
"""

import collections
import pathlib
import re
import subprocess
import sys
import tempfile

import race
from harness.server import Server

# Makes the sampled share of commands that of a warm node at full speed. The budgets for log lines and spans are per second, so they
# are divided by Valgrind's slowdown; otherwise the counts would follow the machine's speed. A new node counts every command by key
# pattern, and reaches its lowest sampling rate after 50 million; with this budget it does so while the keys are loaded.
FULL_SPEED = {
    "cache": {"parameters": {"prefix-samples": 100}},
    "network": {"max_queue_delay": "1m"},
    "telemetry": {"log": {"stdout": False, "command_budget": 6}, "tracing": {"span_budget": 10}},
}
FIELDS = [word for number in range(10) for word in (f"field:{number}", "value")]
# What is there before; collections have ten items.
FILL = [
    ("SET", "key:__rand_int__", race.VALUE),
    ("HSET", "hash:__rand_int__", *FIELDS),
    ("RPUSH", "list:__rand_int__", *FIELDS[::2]),
    ("SADD", "set:__rand_int__", *FIELDS[::2]),
    ("ZADD", "zset:__rand_int__", *(word for number in range(10) for word in (str(number), f"member:{number}"))),
]
COMMANDS = {
    "GET": ("GET", "key:__rand_int__"),
    "SET": FILL[0],
    "INCR": ("INCR", "counter:__rand_int__"),
    "SADD": ("SADD", "set:__rand_int__", "field:3"),
    "HGET": ("HGET", "hash:__rand_int__", "field:3"),
    "LPUSH": ("LPUSH", "list:__rand_int__", "value"),
    "ZADD": ("ZADD", "zset:__rand_int__", "5", "member:3"),
    "EVAL": ("EVAL", "return redis.call('GET', KEYS[1])", "1", "key:__rand_int__"),
}
# The instructions that each may take with 16 requests at once: a tenth more than in December 2026.
MOST = {"GET": 2300, "SET": 3100, "INCR": 3600, "SADD": 4650, "HGET": 2850, "LPUSH": 5650, "ZADD": 6550, "EVAL": 19_000}
# The counts are the mean of this many nodes. Depending on the hash seed, a compaction of the miss-ratio stack can fall into a
# command's run, and then adds a few tens of instructions per request.
ROUNDS = 3
# What is called for them, by the names of functions.
ALLOCATION = re.compile(r"_rjem_(m|c|re|r)alloc(x?)")
SYSTEM_CALL = re.compile(r"(__)?(libc_)?(recv|send|read|write|writev|recvmsg|sendmsg|epoll_wait|syscall)(@@.*)?")
CALLED = re.compile(r"^cfn=\((\d+)\)(?: (.*))?\ncalls=(\d+)|^fn=\((\d+)\)(?: (.*))?", re.MULTILINE)


class Counted:
    """A node under callgrind, with one thread for connections."""

    def __init__(self, node, folder):
        command = [
            "valgrind", "--tool=callgrind", "--separate-threads=yes", f"--callgrind-out-file={folder}/counts",
            "--main-stacksize=33554432", "--quiet", node, "--io-threads=1",
        ]
        self.folder, self.server = folder, Server("hypercache", command, folder / "node", sections=FULL_SPEED)

    def __enter__(self):
        self.server.wait_until_ready()
        return self

    def __exit__(self, *_):
        self.server.kill()

    def load(self, chosen, command, requests):
        options = ["-p", self.server.port, "-n", requests, "-P", chosen.pipeline, "-c", 10, "-r", chosen.keys]
        race.benchmark(*options, *command)

    def count(self, chosen, command):
        """Instructions, allocations and system calls for each request."""
        self.load(chosen, command, chosen.requests // 10)
        self.control("--zero")
        self.load(chosen, command, chosen.requests)
        self.control("--dump")
        # The I/O thread makes the most system calls. The key census can run more instructions than it does.
        totals = max((self.totals(path) for path in self.folder.glob("counts*-*")), key=lambda found: found[2])
        for path in self.folder.glob("counts*"):
            path.unlink()
        return [total / chosen.requests for total in totals]

    def control(self, order):
        subprocess.run(["callgrind_control", order, str(self.server.pid)], stdout=subprocess.DEVNULL, check=True)

    @staticmethod
    def totals(path):
        text = path.read_text(errors="replace")
        found = re.search(r"^(?:totals|summary): (\d+)", text, re.MULTILINE)
        # A name stands where a function is first told of, and its number from then on.
        names, calls = {}, collections.Counter()
        for callee, name, count, caller, own in CALLED.findall(text):
            number = callee or caller
            names.setdefault(number, name or own)
            calls[number] += int(count or 0)
        called = [sum(count for number, count in calls.items() if kind.fullmatch(names[number])) for kind in (ALLOCATION, SYSTEM_CALL)]
        return [int(found[1]) if found else 0, *called]


def count(chosen):
    """By command; the node has keys of all types."""
    with tempfile.TemporaryDirectory(prefix="hypercache-counts.") as folder, Counted(chosen.node, pathlib.Path(folder)) as node:
        for fill in FILL:
            node.load(chosen, fill, chosen.keys)
        counts = {}
        for command in MOST:
            counts[command] = node.count(chosen, COMMANDS[command])
            print(f"{command}: {counts[command][0]:.0f}", file=sys.stderr, flush=True)
        return counts


def main():
    options = race.options(__doc__)
    options.add_argument("--keys", type=int, default=100_000)
    options.add_argument("--requests", type=int, default=100_000)
    options.add_argument("--pipeline", type=int, default=16)
    options.add_argument("--check", action="store_true", help="fail if a command exceeds its instruction budget")
    chosen = options.parse_args()
    rounds = [count(chosen) for _ in range(ROUNDS)]
    counts = {command: [sum(column) / ROUNDS for column in zip(*(found[command] for found in rounds))] for command in MOST}
    race.write(chosen, {command: dict(zip(("instructions", "allocations", "system calls"), found)) for command, found in counts.items()})
    print(f"Per request, with {chosen.keys} keys at pipeline depth {chosen.pipeline}:\n")
    print("| | instructions | allocations | system calls |\n| --- | --- | --- | --- |")
    for command, (instructions, allocations, calls) in counts.items():
        print(f"| {command} | {instructions:,.0f} | {allocations:.2f} | {calls:.2f} |")
    if chosen.check:
        over = [command for command, most in MOST.items() if counts[command][0] > most]
        return f"instruction budget exceeded: {', '.join(over)}" if over else None
    return None


if __name__ == "__main__":
    sys.exit(main())
