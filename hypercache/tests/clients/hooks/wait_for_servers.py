"""Waits until Redis accepts commands and the cluster's leaders have stopped moving."""

import os
import time

import redis
from cluster_state import Door, wait_until_whole

LIMIT = 120

doors = [Door(f"http://{address}") for address in os.environ["COMPAT_NODES_HTTP"].split(",")]
deadline = time.monotonic() + LIMIT
wait_until_whole(doors, LIMIT)
for door in doors:
    while (state := door.ask("/api/cluster", timeout=30))["misplaced"] or len(
        {partition["leader"] for partition in state["partitions"]}
    ) < len(doors):
        assert time.monotonic() < deadline, "the leaders are still moving"
        time.sleep(0.05)
while True:
    try:
        redis.from_url(f"redis://{os.environ['COMPAT_REDIS']}").ping()
        break
    except redis.ConnectionError:
        assert time.monotonic() < deadline, "redis-server did not start"
        time.sleep(0.05)
