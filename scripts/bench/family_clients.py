"""Sends the operations of a case through one of the interfaces, and measures the CPU time that they take."""

import contextlib
import dataclasses
import functools
import itertools
import pathlib
import resource
import select
import shlex
import socket
import ssl
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from http.client import HTTPConnection, HTTPSConnection

from family_cases import SIGNAL, Case, Listeners, operations, parsed
from harness.process import Process
from harness.resp import Connection, Refused, encoded
from harness.server import RespServer

# Ends each pipeline, so that the client need not parse the replies.
LAST, LAST_REPLY = encoded([b"PING"]), b"+PONG\r\n"
# Limits on the requests that are encoded in advance for a case.
PREPARED_OPERATIONS, PREPARED_BYTES = 4000, 500_000
SETTLE_SECONDS = 0.1


@dataclasses.dataclass
class Side:
    """One contender. Clients connect to `server`, and the CPU time of all `processes` counts."""

    server: RespServer
    processes: Sequence[Process]
    tls_address: str = ""
    tls: ssl.SSLContext | None = None

    def connect(self, tls: bool = False) -> Connection:
        connection = Connection(self.tls_address, None, tls=self.tls) if tls else self.server.connect(None)
        connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection

    def is_busy(self) -> bool:
        for process in self.processes:
            for thread in pathlib.Path(f"/proc/{process.pid}/task").iterdir():
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                    if ") R " in (thread / "stat").read_text() or (thread / "children").read_text():
                        return True
        return False

    def settle(self) -> None:
        """Waits for work that follows a reply, such as freeing a value."""
        deadline = time.monotonic() + SETTLE_SECONDS
        while self.is_busy() and time.monotonic() < deadline:
            time.sleep(0.001)

    def cpu_seconds(self) -> float:
        """Includes the programs that a case has run."""
        ended = resource.getrusage(resource.RUSAGE_CHILDREN)
        return sum(process.processor_seconds() for process in self.processes) + ended.ru_utime + ended.ru_stime

    @contextlib.contextmanager
    def without_errors(self) -> Iterator[None]:
        """Raises `Refused` if the server has sent an error reply during the block."""
        with self.connect() as connection:
            before = connection.info("errorstats")
        yield
        with self.connect() as connection:
            changed = connection.info("errorstats").items() - before.items()
        # LOADING is the reply to the polls of a restart.
        if codes := {name.removeprefix("errorstat_") for name, _ in changed} - {"LOADING"}:
            raise Refused(f"error replies with {', '.join(sorted(codes))}")


@dataclasses.dataclass
class Client:
    """`run` sends operations for so many seconds, but at least once, and returns their number."""

    run: Callable[[float], int]
    # If set, it is called before each `run(0)`, and is not timed.
    prepare: Callable[[], object] | None = None


def receive(connection: socket.socket) -> bytes:
    if not (received := connection.recv(1 << 16)):
        raise ConnectionError("the server closed a connection")
    return received


def await_last(connection: socket.socket) -> None:
    received = b""
    while LAST_REPLY not in received:
        received = received[-len(LAST_REPLY) :] + receive(connection)


def exchange(connection: socket.socket, request: bytes) -> None:
    connection.sendall(request + LAST)
    await_last(connection)


def drive(requests: Mapping[socket.socket, Iterator[bytes]], seconds: float) -> int:
    """Keeps one request in flight on each connection. Returns the number of requests."""
    end, rounds = time.monotonic() + seconds, 1
    for connection, pending in requests.items():
        connection.sendall(next(pending) + LAST)
    while time.monotonic() < end:
        rounds += 1
        for connection, pending in requests.items():
            await_last(connection)
            connection.sendall(next(pending) + LAST)
    for connection in requests:
        await_last(connection)
    return rounds * len(requests)


def repeating(operation: Callable[[], object]) -> Client:
    def run(seconds: float) -> int:
        end, count = time.monotonic() + seconds, 0
        while not count or time.monotonic() < end:
            operation()
            count += 1
        return count

    return Client(run)


def pipelines(text: str, case: Case, keys: int, number: int = 0, reply: bytes = b"") -> Iterator[bytes]:
    """The requests of the connection with this number."""
    pending = operations(text, keys, range(number, keys, case.connections), reply)
    return (encoded(*itertools.chain(*batch)) for batch in itertools.batched(pending, case.depth, strict=True))


@functools.lru_cache(maxsize=64)
def prepared(case: Case, keys: int, number: int, reply: bytes) -> list[bytes]:
    pending = pipelines(case.commands, case, keys, number, reply)
    first = next(pending)
    count = min(PREPARED_OPERATIONS // case.depth, PREPARED_BYTES // len(first)) // case.connections
    return [first, *itertools.islice(pending, count)]


def pipelined(stack: contextlib.ExitStack, side: Side, case: Case, keys: int) -> Client:
    requests: dict[socket.socket, Iterator[bytes]] = {}
    preparations: dict[socket.socket, Iterator[bytes]] = {}
    for number in range(case.connections):
        connection, reply = stack.enter_context(side.connect(case.tls)), b""
        if "{reply}" in case.commands:
            reply = connection.ask_all(parsed(case.first))[-1]
        elif case.first:
            exchange(connection.socket, encoded(*next(operations(case.first, keys))))
        preparations[connection.socket] = pipelines(case.before, case, keys, number)
        if "{next}" in case.commands:
            requests[connection.socket] = pipelines(case.commands, case, keys, number)
        else:
            requests[connection.socket] = itertools.cycle(prepared(case, keys, number, reply))
    prepare = functools.partial(drive, preparations, 0) if case.before else None
    return Client(lambda seconds: case.depth * drive(requests, seconds), prepare)


def listening(stack: contextlib.ExitStack, side: Side, listeners: Listeners, sender: Client) -> Client:
    poll = stack.enter_context(select.epoll())
    sockets = [stack.enter_context(side.connect()).socket for _ in range(listeners.count)]
    opened = {connection.fileno(): connection for connection in sockets}
    tails = dict.fromkeys(sockets, b"")

    def requests(text: str) -> dict[socket.socket, bytes]:
        return {one: encoded(*next(operations(text, 1, range(at, at + 1)))) for at, one in enumerate(sockets)}

    def send_again(connection: socket.socket) -> None:
        if listeners.blocking:
            connection.sendall(again[connection])
        elif listeners.again:
            exchange(connection, again[connection])

    drive({connection: iter([request]) for connection, request in requests(listeners.first).items()}, 0)
    again = requests(listeners.again)
    for connection in sockets:
        send_again(connection)
        poll.register(connection, select.EPOLLIN)

    def operation() -> None:
        missing = listeners.woken * sender.run(0)
        while missing > 0:
            for descriptor, _ in poll.poll():
                connection = opened[descriptor]
                received = tails[connection] + receive(connection)
                tails[connection] = received[1 - len(SIGNAL) :]
                if messages := received.count(SIGNAL):
                    missing -= messages
                    send_again(connection)

    return repeating(operation)


def reconnecting(_: contextlib.ExitStack, side: Side, case: Case, keys: int) -> Client:
    requests = pipelines(case.commands, case, keys)

    def operation() -> None:
        with side.connect(case.tls) as connection:
            exchange(connection.socket, next(requests))

    return repeating(operation)


def over_http(stack: contextlib.ExitStack, side: Side, case: Case, keys: int) -> Client:
    """A command is a method, a path and optionally a body. `CLOSE` closes the connection."""
    address = str(side.server.http_address)
    connection = HTTPSConnection(address, context=side.tls) if case.tls else HTTPConnection(address)
    stack.callback(connection.close)
    pending = operations(case.commands, keys)

    def operation() -> None:
        for method, *request in next(pending):
            if method == b"CLOSE":
                connection.close()
                continue
            connection.request(method.decode(), request[0].decode(), b" ".join(request[1:]) or None)
            response = connection.getresponse()
            body = response.read()
            if response.status >= 300:
                raise Refused(f"status {response.status}: {body[:200]!r}")

    return repeating(operation)


def by_program(_: contextlib.ExitStack, side: Side, case: Case, __: int) -> Client:
    """A command is a command line, with its own placeholders."""
    server, numbers = side.server, itertools.count()
    program = server.command[3 if server.command[0] == "taskset" else 0]

    def run(line: str) -> None:
        values = {"url": f"http://{server.http_address}", "port": server.address.split(":")[1], "next": next(numbers)}
        words = [program if word == "hypercache" else word for word in shlex.split(line.format(**values))]
        done = subprocess.run(words, cwd=server.folder, capture_output=True, text=True, check=False)
        if done.returncode:
            raise Refused(f"exit status {done.returncode}: {done.stderr[-200:]}")

    if case.first:
        run(case.first)
    return repeating(functools.partial(run, case.commands))


def restarting(_: contextlib.ExitStack, side: Side, case: Case, __: int) -> Client:
    """Runs the commands once. An operation kills the server, and waits until it has loaded its data again."""
    with side.connect() as connection:
        connection.ask_all(parsed(case.commands))

    def operation() -> None:
        side.server.kill()
        side.server.start()
        side.server.wait_until_ready()

    return repeating(operation)


INTERFACES = {"resp": pipelined, "connect": reconnecting, "http": over_http, "cli": by_program, "restart": restarting}


def open_client(stack: contextlib.ExitStack, side: Side, case: Case, keys: int) -> Client:
    client = INTERFACES[case.interface](stack, side, case, keys)
    return listening(stack, side, case.listeners, client) if case.listeners else client


def step(side: Side, client: Client, seconds: float) -> tuple[float, int]:
    """Returns the side's CPU time, and the number of operations.

    `seconds` counts the CPU time of the side and the client, so that a busy machine does not reduce a step to a few
    operations with cold caches.
    """
    if client.prepare:
        client.prepare()
        seconds = 0
    side.settle()
    before, count = side.cpu_seconds(), 0
    end, deadline = before + time.process_time() + seconds, time.monotonic() + 5 * seconds
    while not count or (time.monotonic() < deadline and side.cpu_seconds() + time.process_time() < end):
        count += client.run(seconds / 4)
    side.settle()
    return side.cpu_seconds() - before, count


def measure(side: Side, client: Client, seconds: float) -> float:
    """The CPU time per operation in microseconds. The first step is a warm-up, unless it takes the whole time."""
    end, steps = time.monotonic() + seconds, [step(side, client, seconds / 5)]
    if steps[0][0] < seconds:
        steps = [step(side, client, seconds)]
    while client.prepare and time.monotonic() < end:
        steps.append(step(side, client, seconds))
    return 1e6 * sum(used for used, _ in steps) / sum(count for _, count in steps)
