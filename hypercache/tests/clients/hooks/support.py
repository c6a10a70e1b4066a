"""Client spans, the spans that the OTLP receiver got from the nodes, and one interface to both kinds of client."""

import asyncio
import contextlib
import functools
import inspect
import json
import os
import time
import uuid

import pytest
import redis
import redis.asyncio
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

LIMIT = 60
KEY = "hypercache.key.text"

exporter = InMemorySpanExporter()
provider = TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(exporter))
# For each command that a test expected to join its trace, whether it did.
joined = []
received = []


def address(variable):
    host, _, port = os.environ[variable].split(",")[0].rpartition(":")
    return {"host": host, "port": int(port), "socket_timeout": LIMIT, "socket_connect_timeout": LIMIT}


def new_key(tag=""):
    return tag + uuid.uuid4().hex


@contextlib.contextmanager
def request(sampled=True):
    """Runs the block under a remote parent, which decides the sampling. Yields the trace ID."""
    trace_id = uuid.uuid4().int
    state = trace.TraceState([("vendor", "1")])
    parent = trace.SpanContext(trace_id, 1, True, trace.TraceFlags(int(sampled)), state)
    with trace.use_span(trace.NonRecordingSpan(parent)):
        yield f"{trace_id:032x}"


@functools.cache
def span_file():
    """Skips the spans of earlier runs. The first call precedes the first test."""
    file = open(os.environ["COMPAT_SPANS"], "rb")
    file.seek(file.read().rfind(b"\n") + 1)
    return file


def server_spans():
    *lines, unfinished = span_file().read().split(b"\n")
    span_file().seek(-len(unfinished), os.SEEK_CUR)
    received.extend(map(json.loads, lines))
    return received


def client_parent(key):
    """The client span above the server's span for `key`, directly or through the server's PIPELINE span."""
    spans = server_spans()
    pipelines = {span["id"]: span["parent"] for span in spans if span["name"] == "PIPELINE"}
    clients = {f"{span.context.span_id:016x}": span for span in exporter.get_finished_spans()}
    for span in spans:
        if span.get(KEY) == key and (client := clients.get(pipelines.get(span["parent"], span["parent"]))):
            assert f"{client.context.trace_id:032x}" == span["trace"]
            return client
    return None


def outline(trace_id):
    return [(span["name"], span.get(KEY)) for span in server_spans() if span["trace"] == trace_id]


def assert_joined(trace_id, *keys):
    deadline = time.monotonic() + LIMIT
    for key in keys:
        while not (parent := client_parent(key)) and time.monotonic() < deadline:
            time.sleep(0.01)
        joined.append(parent is not None)
        assert parent, f"{key} did not join: {outline(trace_id)}"
        assert f"{parent.context.trace_id:032x}" == trace_id
        assert parent.instrumentation_scope.name == "opentelemetry.instrumentation.redis"


def assert_untraced(*keys):
    """The nodes trace only commands that have a sampled context. Call this after a later command has joined."""
    assert [span for span in server_spans() if span.get(KEY) in keys] == []


async def done(result):
    """The result of a call to a synchronous or an asyncio client."""
    return await result if inspect.isawaitable(result) else result


class Clients:
    """Creates clients of one kind, and closes them after a test."""

    def __init__(self, module, protocol):
        self.module, self.protocol, self.opened = module, protocol, []

    def open(self, variable, **options):
        kind = self.module.RedisCluster if variable == "COMPAT_CLUSTER" else self.module.Redis
        self.opened.append(kind(**address(variable), protocol=self.protocol, **options))
        return self.opened[-1]

    async def run(self, test):
        try:
            await test(self)
        finally:
            for client in self.opened:
                await done(client.close() if self.module is redis else client.aclose())


def with_each_client(test):
    """Turns a coroutine into a test that runs with the synchronous and asyncio clients, in RESP2 and RESP3."""
    @pytest.mark.parametrize("protocol", [2, 3])
    @pytest.mark.parametrize("module", [redis, redis.asyncio], ids=["sync", "asyncio"])
    def run(module, protocol):
        asyncio.run(Clients(module, protocol).run(test))

    return run


def new_user(variable, *rules):
    """Credentials that no server has refused yet. The hook remembers refusals by address and user."""
    name = new_key()
    with redis.Redis(**address(variable)) as admin:
        admin.execute_command("ACL", "SETUSER", name, "on", ">secret", "~*", "&*", "+@all", *rules)
    return {"username": name, "password": "secret"}


def errors(admin):
    return sum(entry["count"] for entry in admin.info("errorstats").values())


async def connect(*clients):
    """Completes the handshakes, which can cause errors of their own, without sending a context."""
    with request(sampled=False):
        for client in clients:
            await done(client.ping())
