"""The redis-py hook against Redis, which refuses CLIENT TRACECONTEXT. Each test has a new user."""

import contextlib

import pytest
import redis
from opentelemetry.trace import SpanKind
from redis.backoff import NoBackoff
from redis.cache import CacheConfig
from support import LIMIT, address, connect, done, errors, new_key, new_user, provider, request, with_each_client


@contextlib.contextmanager
def expect_errors(count):
    """Runs the block in a sampled request, and checks the increase in Redis's error statistics."""
    with redis.Redis(**address("COMPAT_REDIS")) as admin:
        with request(sampled=False):
            before = errors(admin)
        with request():
            yield admin
        with request(sampled=False):
            assert errors(admin) - before == count


async def new_client(clients, *rules, **options):
    client = clients.open("COMPAT_REDIS", **new_user("COMPAT_REDIS", *rules), **options)
    await connect(client)
    return client


@with_each_client
async def test_one_refusal_stops_every_connection(clients):
    user, key = new_user("COMPAT_REDIS"), new_key()
    both = [clients.open("COMPAT_REDIS", **user) for _ in range(2)]
    await connect(*both)
    with expect_errors(1):
        assert [await done(client.incr(key)) for client in both * 3] == [1, 2, 3, 4, 5, 6]


@with_each_client
async def test_pipelines_and_transactions_keep_their_replies(clients):
    for transaction in (False, True):
        client, key = await new_client(clients), new_key()
        with expect_errors(2):
            pipeline = client.pipeline(transaction=transaction).set(key, "v").lpush(key, 1).get(key)
            stored, error, value = await done(pipeline.execute(raise_on_error=False))
        assert (stored, str(error).split()[0], value) == (True, "WRONGTYPE", b"v")


@with_each_client
async def test_the_error_is_the_commands_own(clients):
    client = await new_client(clients, "-client", "-get")
    with expect_errors(2):
        with pytest.raises(redis.exceptions.NoPermissionError, match="'get'"):
            await done(client.get("k"))
        assert await done(client.echo("next")) == b"next"


@with_each_client
async def test_nothing_is_inserted_into_a_manual_transaction(clients):
    client, key = await new_client(clients, single_connection_client=True), new_key()
    with request(sampled=False):
        await done(client.execute_command("MULTI"))
    with expect_errors(0):
        assert await done(client.execute_command("INCR", key)) == b"QUEUED"
        assert await done(client.execute_command("EXEC")) == [1]
    with expect_errors(1):
        assert await done(client.incr(key)) == 2


@with_each_client
async def test_nothing_is_inserted_after_a_command_that_modifies_the_next(clients):
    client = await new_client(clients, single_connection_client=True)
    with expect_errors(0):
        await done(client.execute_command("CLIENT TRACKING", "ON", "OPTIN"))
        await done(client.execute_command("CLIENT", "caching", "yes"))
        assert await done(client.get(new_key())) is None
    # The error is for ASKING, because this Redis is standalone.
    with expect_errors(1):
        with pytest.raises(redis.ResponseError, match="cluster support disabled"):
            await done(client.execute_command("ASKING"))
        assert await done(client.get(new_key())) is None


@with_each_client
async def test_subscribers(clients):
    client, channel = await new_client(clients), new_key()
    subscriber = client.pubsub()
    # The instrumentation creates no span for a subscriber, but an application can.
    with expect_errors(0) as admin, provider.get_tracer("test").start_as_current_span("s", kind=SpanKind.CLIENT):
        await done(subscriber.subscribe(channel))
        assert (await done(subscriber.get_message(timeout=LIMIT)))["type"] == "subscribe"
        await done(subscriber.ping())
        await done(subscriber.get_message(timeout=LIMIT))
        with request(sampled=False):
            admin.publish(channel, "hello")
        assert (await done(subscriber.get_message(timeout=LIMIT)))["data"] == b"hello"
    await done(subscriber.close() if clients.module is redis else subscriber.aclose())


@with_each_client
async def test_a_retry_after_a_lost_connection(clients):
    retry, key = clients.module.retry.Retry(NoBackoff(), 3), new_key()
    client = await new_client(clients, single_connection_client=True, retry=retry)
    with request(sampled=False), redis.Redis(**address("COMPAT_REDIS")) as admin:
        assert admin.client_kill_filter(_id=await done(client.client_id())) == 1
    with request():
        assert [await done(client.incr(key)) for _ in range(3)] == [1, 2, 3]


def test_client_side_caching(monkeypatch):
    # redis-py requires Redis 7.4 for its cache, but uses only commands that 7.0 has.
    monkeypatch.setattr(redis.connection.CacheProxyConnection, "MIN_ALLOWED_VERSION", "7.0.0")
    key, user = new_key(), new_user("COMPAT_REDIS")
    with redis.Redis(**address("COMPAT_REDIS"), **user, protocol=3, cache_config=CacheConfig()) as client:
        with request(sampled=False):
            client.set(key, "old")
        with expect_errors(1) as admin:
            assert [client.get(key), client.get(key)] == [b"old", b"old"]
            assert client.get_cache().size == 1
            with request(sampled=False):
                admin.set(key, "new")
            # The invalidation arrives before this reply.
            client.ping()
            assert client.get(key) == b"new"
