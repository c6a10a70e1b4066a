"""Waits for the cluster status that nodes report over HTTP."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from typing import Any

from .api import Api
from .wait import wait_until


def is_in_sync(partition: dict[str, Any]) -> bool:
    in_sync = partition.get("in_sync", partition["replicas"])
    return partition["leader"] is not None and sorted(in_sync) == sorted(partition["replicas"])


def fault(api: Api) -> str | None:
    """Why a node does not report a healthy cluster, if it does not. A standalone node only has to be ready."""
    health = api.ask("/health")
    if health is None or not health["checks"]["ready"]:
        return "is not ready"
    if not health["cluster"]:
        return None
    state = api.ask("/api/cluster")
    if state is None or state["state"] == "fail":
        return f"reports: {state['reason']}" if state else "did not return the cluster status"
    lacking = sum(not is_in_sync(partition) for partition in state["partitions"])
    return f"reports {lacking} partitions without a leader or with a replica out of sync" if lacking else None


def faults(apis: Sequence[Api]) -> list[str]:
    return [f"{api} {found}" for api in apis if (found := fault(api))]


def wait_until_whole(apis: Sequence[Api], limit: float, meanwhile: Callable[[], object] = lambda: None) -> float:
    """Waits until all nodes report a healthy cluster with every replica in sync. Returns the seconds that it took."""
    began, found = time.monotonic(), list[str]()

    def is_whole() -> bool:
        found[:] = faults(apis)
        return not found

    try:
        wait_until(is_whole, "the cluster is healthy", limit, meanwhile=meanwhile)
    except TimeoutError as error:
        raise TimeoutError(f"the cluster is not healthy after {limit} s: {'; '.join(found)}") from error
    return time.monotonic() - began


def wait_until_placed(apis: Sequence[Api], limit: float, meanwhile: Callable[[], object] = lambda: None) -> str:
    """Waits until the cluster is healthy and no partition has to move. Returns the leader of the first partition."""

    def leader() -> str | None:
        wait_until_whole(apis, limit, meanwhile)
        state = apis[0].ask("/api/cluster", limit)
        return state["partitions"][0]["leader"] if state and not state["misplaced"] else None

    return wait_until(leader, "no partition has to move", limit)
