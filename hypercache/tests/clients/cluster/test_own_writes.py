"""redis-py's client-side cache through each node's ordinary port. Two of the three nodes forward the key."""

import os

import pytest
import redis
from redis.cache import CacheConfig


@pytest.mark.parametrize("address", os.environ["COMPAT_NODES"].split(","))
def test_a_client_reads_its_own_writes(address: str) -> None:
    with redis.Redis.from_url(f"redis://{address}", protocol=3, cache_config=CacheConfig()) as client:
        client.set("cached-counter", 0)
        for _ in range(1000):
            value = client.get("cached-counter")
            assert isinstance(value, bytes)
            client.set("cached-counter", int(value) + 1)
        assert client.get("cached-counter") == b"1000"
