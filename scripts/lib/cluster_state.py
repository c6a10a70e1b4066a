"""What the nodes of a cluster say of it, over HTTP."""

import base64
import json
import time
import urllib.error
import urllib.request
from collections.abc import Callable


class Door:
    """Where a node answers over HTTP."""

    def __init__(self, url, password=None):
        self.url, self.headers = url.rstrip("/"), {}
        if password is not None:
            proof = base64.b64encode(f"default:{password}".encode()).decode()
            self.headers["Authorization"] = f"Basic {proof}"

    def __str__(self):
        return self.url

    def ask(self, path, timeout=2):
        """What the node says; `None` if nothing that could be read. `/health` is read when it says no, too."""
        request = urllib.request.Request(self.url + path, headers=self.headers)
        try:
            with urllib.request.urlopen(request, timeout=timeout) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as refusal:
            if refusal.code in (401, 403):
                raise PermissionError(f"{self.url}{path} rejected the request: the password is missing or wrong") from refusal
            return None
        except (OSError, ValueError):
            return None


def has_all_copies(partition):
    """Whether somebody leads a partition, and all who keep a copy have everything."""
    in_sync = partition.get("in_sync", partition["replicas"])
    return partition["leader"] is not None and sorted(in_sync) == sorted(partition["replicas"])


def fault(door):
    """Why a node does not find the cluster whole; `None` if it does. One that stands for itself is whole when it is ready."""
    health = door.ask("/health")
    if health is None or not health["checks"]["ready"]:
        return "is not ready"
    if not health["cluster"]:
        return None
    state = door.ask("/api/cluster")
    if state is None or state["state"] != "ok":
        return f"reports: {state['reason']}" if state else "did not return the cluster status"
    lacking = sum(not has_all_copies(partition) for partition in state["partitions"])
    return f"reports {lacking} partitions without a leader or with a replica out of sync" if lacking else None


def faults(doors):
    """What each node that is not content says."""
    return [f"{door} {found}" for door in doors if (found := fault(door))]


def wait_until_whole(doors, limit, meanwhile=lambda: None):
    """Until all nodes find the cluster whole; how many seconds that took."""
    began = time.monotonic()
    while found := faults(doors):
        meanwhile()
        if time.monotonic() - began > limit:
            raise TimeoutError(f"the cluster is not healthy after {limit} s: {'; '.join(found)}")
        time.sleep(0.05)
    return time.monotonic() - began


def wait_until_placed(doors: list[Door], limit: float, meanwhile: Callable[[], None] = lambda: None) -> str:
    """Waits until the cluster is healthy and no partition has to move. Returns the leader of the first partition."""
    deadline = time.monotonic() + limit
    while True:
        wait_until_whole(doors, limit, meanwhile)
        state = doors[0].ask("/api/cluster", limit)
        if state and not state["misplaced"] and (leader := state["partitions"][0]["leader"]):
            return leader
        if time.monotonic() > deadline:
            raise TimeoutError(f"partitions are still moving after {limit} s")
        time.sleep(0.05)
