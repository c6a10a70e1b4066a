"""django-redis with its default options and the usual `redis://HOST:PORT/1`, on nodes that have no configured stores.

`COMPAT_RESP` is a standalone node, `COMPAT_NODES` lists the client ports of a sharded cluster,
and `COMPAT_UNSHARDED` is a node of an unsharded cluster that is not its leader.
"""

import os

import pytest
import redis
from django.conf import settings
from django.core.cache import caches

FIRST, SECOND, _ = os.environ["COMPAT_NODES"].split(",")
# The address that Django uses, and the one through which the test looks at the data.
ADDRESSES = {
    "default": (os.environ["COMPAT_RESP"],) * 2,
    "sharded": (FIRST, SECOND),
    "unsharded": (os.environ["COMPAT_UNSHARDED"],) * 2,
}
# Enough keys to reach every node of the cluster.
PAGES = {f"page:{number}": number for number in range(50)}

settings.configure(
    CACHES={
        alias: {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"redis://{address}/1"}
        for alias, (address, _) in ADDRESSES.items()
    }
)
on_all = pytest.mark.parametrize("alias", ADDRESSES)


def database(alias, number):
    return redis.Redis.from_url(f"redis://{ADDRESSES[alias][1]}/{number}")


@on_all
def test_a_key_is_set_and_read_in_database_1(alias):
    cache = caches[alias]
    assert cache.set("user", {"id": 7})
    assert cache.get("user") == {"id": 7}
    assert 0 < cache.ttl("user") <= 300
    assert database(alias, 1).exists(":1:user") == 1
    assert database(alias, 0).exists(":1:user") == 0


# set_many and delete_pattern send a transaction over several slots, which a sharded store rejects with CROSSSLOT.
@pytest.mark.parametrize("alias", ["default", "unsharded"])
def test_batches_counters_and_patterns(alias):
    cache = caches[alias]
    cache.set_many(PAGES)
    assert cache.get_many(PAGES) == PAGES
    assert cache.incr("page:1", 10) == 11
    assert cache.delete_pattern("page:*") == len(PAGES)
    assert cache.get_many(PAGES) == {}


@on_all
def test_clear_leaves_database_0_alone(alias):
    cache, jobs = caches[alias], database(alias, 0)
    for number in range(50):
        jobs.set(f"job:{number}", "queued")
    for key, value in PAGES.items():
        cache.set(key, value)
    assert cache.get_many(PAGES) == PAGES
    cache.clear()
    assert cache.get_many(PAGES) == {}
    assert database(alias, 1).dbsize() == 0
    assert jobs.dbsize() == 50
    assert jobs.get("job:7") == b"queued"
