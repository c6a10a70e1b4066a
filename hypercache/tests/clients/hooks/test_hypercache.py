"""The redis-py hook against HyperCache: sampled commands join their traces, and no others do."""

import random

import pytest
import redis
from redis.backoff import NoBackoff
from support import (
    address,
    assert_joined,
    assert_untraced,
    client_parent,
    connect,
    done,
    errors,
    new_key,
    new_user,
    request,
    with_each_client,
)


async def write(client, keys, how):
    if how == "command":
        for key in keys:
            assert await done(client.incr(key)) == 1
        return
    pipeline = client.pipeline(transaction=how == "transaction")
    for key in keys:
        pipeline.incr(key)
    assert await done(pipeline.execute()) == [1] * len(keys)


async def check_mixed_requests(client, clustered):
    """Sends sampled and unsampled requests of each kind, in a seeded order."""
    plan = [(how, sampled) for how in ("command", "pipeline", "transaction") for sampled in (True, False)] * 2
    random.Random(47).shuffle(plan)
    traces, unsampled = {}, []
    for how, sampled in [*plan, ("command", True)]:
        tag = f"{{{new_key()}}}" if clustered and how == "transaction" else ""
        keys = [new_key(tag) for _ in range(3)]
        with request(sampled) as trace_id:
            await write(client, keys, how)
        if sampled:
            traces[trace_id] = keys
        else:
            unsampled += keys
    for trace_id, keys in traces.items():
        assert_joined(trace_id, *keys)
    assert_untraced(*unsampled)


@with_each_client
async def test_standalone(clients):
    await check_mixed_requests(clients.open("COMPAT_RESP"), clustered=False)


@with_each_client
async def test_cluster_client(clients):
    await check_mixed_requests(clients.open("COMPAT_CLUSTER"), clustered=True)


@with_each_client
async def test_plain_client_on_a_cluster(clients):
    await check_mixed_requests(clients.open("COMPAT_NODES"), clustered=True)


@with_each_client
async def test_watch(clients):
    watched, written = new_key(), new_key()
    pipeline = clients.open("COMPAT_RESP").pipeline()
    with request() as trace_id:
        await done(pipeline.watch(watched))
        pipeline.multi()
        assert await done(pipeline.set(written, 1).execute()) == [True]
    assert_joined(trace_id, watched, written)
    assert client_parent(watched).name == "WATCH"


@with_each_client
async def test_a_failed_command_leaves_no_context_behind(clients):
    client = clients.open("COMPAT_RESP", single_connection_client=True, **new_user("COMPAT_RESP", "-lpush"))
    unsampled, last = [], new_key()
    for command in (["NOSUCHCOMMAND"], ["GET"], ["LPUSH", "k", 1], ["SET", "k", 1, "EX", "x"]):
        with request(), pytest.raises(redis.ResponseError):
            await done(client.execute_command(*command))
        unsampled.append(new_key())
        with request(sampled=False):
            await done(client.get(unsampled[-1]))
    with request() as trace_id:
        await done(client.get(last))
    assert_joined(trace_id, last)
    assert_untraced(*unsampled)


@with_each_client
async def test_a_retry_after_a_lost_connection_joins(clients):
    retry = clients.module.retry.Retry(NoBackoff(), 3)
    client = clients.open("COMPAT_RESP", single_connection_client=True, retry=retry, db=1, client_name="retried")
    key = new_key()
    with redis.Redis(**address("COMPAT_RESP")) as admin:
        assert admin.client_kill_filter(_id=await done(client.client_id())) == 1
    with request() as trace_id:
        assert await done(client.set(key, 1)) is True
    assert_joined(trace_id, key)


@with_each_client
async def test_a_health_check_and_a_large_value(clients):
    client = clients.open("COMPAT_RESP", single_connection_client=True, health_check_interval=3600)
    await connect(client)
    client.connection.next_health_check = 0
    key, value = new_key(), random.Random(47).randbytes(2 << 20)
    with request() as trace_id:
        assert await done(client.set(key, memoryview(value))) is True
    assert await done(client.getrange(key, -9, -1)) == value[-9:]
    assert_joined(trace_id, key)


@with_each_client
async def test_an_acl_refuses_once_and_only_for_its_user(clients):
    user, key, other = new_user("COMPAT_RESP", "-client|tracecontext"), new_key(), new_key()
    first, second = clients.open("COMPAT_RESP", **user), clients.open("COMPAT_RESP", **user)
    await connect(first, second)
    with redis.Redis(**address("COMPAT_RESP")) as admin:
        before = errors(admin)
        with request() as trace_id:
            assert [await done(client.incr(key)) for client in (first, second, first)] == [1, 2, 3]
            admin.get(other)
        assert errors(admin) - before == 1
    assert_joined(trace_id, other)
    assert_untraced(key)


def test_the_context_and_the_command_are_one_write():
    class Recording:
        def __init__(self, socket):
            self.socket = socket

        def sendall(self, data):
            writes.append(data)
            self.socket.sendall(data)

        def __getattr__(self, name):
            return getattr(self.socket, name)

    writes = []
    with redis.Redis(**address("COMPAT_RESP"), single_connection_client=True) as client:
        client.connection._sock = Recording(client.connection._sock)
        with request() as trace_id:
            client.get("k")
        with request(sampled=False):
            client.get("k")
    get = b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n"
    assert writes[0].startswith(b"*4\r\n$6\r\nCLIENT\r\n$12\r\nTRACECONTEXT\r\n$55\r\n00-" + trace_id.encode())
    assert writes[0].endswith(b"-01\r\n$8\r\nvendor=1\r\n" + get)
    assert writes[1:] == [get]
