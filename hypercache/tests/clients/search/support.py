"""What the tests of the search libraries share."""

import dataclasses
import re
import time
import zlib
from collections.abc import Callable
from typing import Any

import redis

DIMENSION = 256


@dataclasses.dataclass
class Deployment:
    kind: str
    address: str
    interrupt: Callable[[], None] = lambda: None

    @property
    def url(self) -> str:
        return f"redis://{self.address}"

    def client(self, **options: Any) -> redis.Redis | redis.RedisCluster:
        if self.kind == "cluster-client":
            # RedisVL cannot parse a cluster client's FT.INFO reply in RESP3.
            return redis.RedisCluster.from_url(self.url, protocol=2, **options)
        return redis.Redis.from_url(self.url, **options)

    def arguments(self) -> dict[str, Any]:
        """Lets a library connect in its own way, unless it must use a cluster client."""
        return {"redis_client": self.client()} if self.kind == "cluster-client" else {"redis_url": self.url}


def embed(text: str) -> list[float]:
    """Counts words. Texts of n and m different words, k of them shared, have the cosine distance 1 - k / sqrt(n m)."""
    vector = [0.0] * DIMENSION
    for word in re.findall(r"\w+", text.lower()):
        vector[zlib.crc32(word.encode()) % DIMENSION] += 1.0
    return vector


def expire_all(server: Deployment, pattern: str, longest: int) -> None:
    """Checks that the library gave its keys a TTL of about `longest` seconds, and lets them expire now."""
    with server.client() as client:
        keys = [key for key in client.scan_iter(pattern) if client.ttl(key) > 0]
        assert keys
        for key in keys:
            assert longest / 2 < client.ttl(key) <= longest
            client.pexpire(key, 20)
    # No key is read again, so only the search can notice that they have expired.
    time.sleep(0.03)
