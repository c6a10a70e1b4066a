"""Waits until Redis accepts commands and the cluster's leaders have stopped moving."""

import os

from harness.api import Api
from harness.health import wait_until_whole
from harness.resp import Connection, Refused
from harness.wait import eventually, wait_until

LIMIT = 120
APIS = [Api(f"http://{address}") for address in os.environ["COMPAT_NODES_HTTP"].split(",")]


def is_balanced(api: Api) -> bool:
    state = api.get("/api/cluster")
    return not state["misplaced"] and len({partition["leader"] for partition in state["partitions"]}) >= len(APIS)


wait_until_whole(APIS, LIMIT)
wait_until(lambda: all(map(is_balanced, APIS)), "the leaders have stopped moving", LIMIT)
eventually(lambda: Connection(os.environ["COMPAT_REDIS"]).ask("PING"), "Redis is ready", LIMIT, (OSError, Refused))
