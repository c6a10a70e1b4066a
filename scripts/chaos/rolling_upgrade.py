#!/usr/bin/env python3
"""Upgrades a cluster node by node under write load. See test.sh rolling-upgrade --help."""

import argparse
import json
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

from local_cluster import Cluster, Loopback, Node
from open_scans import OpenScans
from resp_client import Connection, Refused
from transfers import KINDS, Transfers
from write_load import WriteLoad, read_versions

USERS = "user app on >app-secret ~app:* +@all\n"
LIBRARY = "#!lua name=upgrade\nredis.register_function('echo_key', function(keys) return keys[1] end)"
# The number of writes that must be acknowledged in each mix of versions.
WRITES_PER_STEP = 500
# Enough keys for every node to lead some.
PROBE_KEYS = [f"app:{number}" for number in range(24)]
TIMEOUT_SECONDS = 120
UNSHARDED_STORE = "accounts"
TRANSFERS_PER_STEP = 20
# The feature levels that add unsharded stores, the writes of Redis 8, value compression and search.
UNSHARDED_LEVEL = 3
REDIS_8_LEVEL = 5
COMPRESSION_LEVEL = 7
SEARCH_LEVEL = 9
CREATE_INDEX = "FT.CREATE upgrade PREFIX 1 indexed: SCHEMA tag TAG"
COMPRESSION_CHANGES = [
    "CONFIG SET value-compression yes",
    "STORE ALTER default VALUECOMPRESSION no",
    "STORE CREATE compressed VALUECOMPRESSION yes",
]
REDIS_8_WRITES = pathlib.Path(__file__).resolve().parents[2] / "hypercache/tests/fixtures/redis-8-writes.txt"


class CheckFailed(RuntimeError):
    """The cluster has broken a guarantee."""


def configure(node: Node) -> None:
    users, file = node.folder / "users.acl", node.folder / "node.yaml"
    users.write_text(USERS)
    config = json.loads(file.read_text())
    config["security"]["users_file"] = str(users)
    # The release is a debug build. On a busy machine, it would shed the commands of the checks.
    config["network"]["max_queue_delay"] = "0s"
    file.write_text(json.dumps(config))


def feature_level(node: Node) -> int:
    """Release a467455 does not report a level, and has level 0."""
    return (node.door.ask("/api/cluster", timeout=10) or {}).get("feature_level", 0)


def supported_level(binary: str, directory: pathlib.Path) -> int:
    """The feature level of a new cluster of this build."""
    with Cluster(binary, directory, Loopback(3), {"mode": "disabled"}, {"replication_factor": 2}) as cluster:
        cluster.wait_until_whole(TIMEOUT_SECONDS)
        return feature_level(cluster.nodes[0])


def wait_for_feature_level(cluster: Cluster, wanted: int) -> int:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while (level := min(map(feature_level, cluster.nodes))) != wanted:
        if time.monotonic() > deadline:
            raise CheckFailed(f"the feature level is {level} after the last upgrade, and not {wanted}")
        time.sleep(0.05)
    return level


def check_keys(node: Node, load: WriteLoad) -> None:
    """Checks that no key is older than its last acknowledged write. The load may still be running."""
    acknowledged = {key: versions.acknowledged for key, versions in load.keys.copy().items()}
    wrong = [
        f"{key} is {found!r}, but version {acknowledged[key]} was acknowledged"
        for key, found in read_versions(node.resp, acknowledged).items()
        if isinstance(found, str) or not acknowledged[key] <= found <= load.keys[key].sent
    ]
    if wrong:
        raise CheckFailed(f"{len(wrong)} of {len(acknowledged)} keys are wrong through {node.name}: {wrong[0]}")


def check_users_and_functions(node: Node) -> None:
    with Connection(node.resp) as connection:
        connection.ask("AUTH", "app", "app-secret")
        for key in PROBE_KEYS:
            if connection.ask("FCALL", "echo_key", "1", key) != key.encode():
                raise CheckFailed(f"FCALL returned a wrong result for {key} through {node.name}")
        try:
            connection.ask("GET", "key:0:0")
        except Refused as error:
            if str(error).startswith("-NOPERM"):
                return
            raise
    raise CheckFailed(f"{node.name} lets the user app read a key outside its pattern")


def placement(node: Node) -> dict[tuple[int, int, int], list[str]]:
    """The replicas of each partition, by replication factor and slot range. Leaders move during a restart."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while (state := node.door.ask("/api/cluster", timeout=10)) is None or state["misplaced"]:
        if time.monotonic() > deadline:
            raise CheckFailed("the partitions did not stop moving")
        time.sleep(0.05)
    return {
        (one["replication_factor"], one["first_slot"], one["last_slot"]): sorted(one["replicas"])
        for one in state["partitions"]
    }


def create_unsharded_store(node: Node) -> None:
    with Connection(node.resp) as connection:
        connection.ask("STORE", "CREATE", UNSHARDED_STORE, "SHARDED", "NO", "REPLICAS", "3")


def check_unsharded_store_is_refused(node: Node) -> None:
    try:
        create_unsharded_store(node)
    except Refused as error:
        print(f"ok  no unsharded store before the last upgrade: {error}", flush=True)
        return
    raise CheckFailed("an unsharded store was created while a node of the release was a member")


def redis_8_lines() -> list[list[str]]:
    """The setup commands, and the writes that the release cannot replay."""
    blocks = REDIS_8_WRITES.read_text().split("\n\n")
    return [[line for line in block.splitlines() if not line.startswith("#")] for block in blocks]


def refusals(node: Node, line: str) -> list[str]:
    """Runs a command once for each hash tag, and returns the errors."""
    errors = []
    with Connection(node.resp) as connection:
        for tag in PROBE_KEYS:
            try:
                connection.ask(*line.replace("@", f"{{{tag}}}").split())
            except Refused as error:
                errors.append(str(error))
    return errors


def check_accepted(node: Node, lines: list[str]) -> None:
    for line in lines:
        if errors := refusals(node, line):
            raise CheckFailed(f"{line}: {errors[0]}")


def check_redis_8_writes_are_refused(node: Node) -> None:
    setup, writes = redis_8_lines()
    check_accepted(node, setup)
    for line in writes:
        # A leader that runs the release returns its own error.
        errors = refusals(node, line)
        if len(errors) < len(PROBE_KEYS) or not any("is upgraded" in error for error in errors):
            raise CheckFailed(f"{line} was refused {len(errors)} of {len(PROBE_KEYS)} times: {set(errors)}")
    print(f"ok  {len(writes)} writes of Redis 8 are refused before the last upgrade", flush=True)


def check_features_of_mixed_cluster(node: Node, old_level: int) -> None:
    """The features of the release must work, and later ones must be refused."""
    if old_level < REDIS_8_LEVEL:
        check_redis_8_writes_are_refused(node)
    else:
        for lines in redis_8_lines():
            check_accepted(node, lines)
    if old_level < UNSHARDED_LEVEL:
        check_unsharded_store_is_refused(node)
    for level, changes in [(COMPRESSION_LEVEL, COMPRESSION_CHANGES), (SEARCH_LEVEL, [CREATE_INDEX])]:
        for line in changes if old_level < level else []:
            if sum("every node" in error for error in refusals(node, line)) != len(PROBE_KEYS):
                raise CheckFailed(f"{line} was not refused while a node of the release was a member")


def open_accounts(cluster: Cluster, transfers: Transfers) -> None:
    create_unsharded_store(cluster.nodes[0])
    transfers.open_accounts()
    cluster.wait_until_whole(TIMEOUT_SECONDS)


def check_transfers(cluster: Cluster, transfers: Transfers, step: str) -> None:
    """Runs transactions and scripts across hash slots, and audits the accounts through every node."""
    before, deadline = transfers.acknowledged.copy(), time.monotonic() + TIMEOUT_SECONDS
    with transfers:
        while any(transfers.acknowledged[kind] < before[kind] + TRANSFERS_PER_STEP for kind in KINDS):
            if time.monotonic() > deadline:
                raise CheckFailed(f"too few transfers were acknowledged: {dict(transfers.acknowledged)}")
            time.sleep(0.01)
    for node in cluster.nodes:
        if failures := transfers.check(node.resp):
            raise CheckFailed(failures[0])
    print(f"ok  {step}: {transfers.acknowledged.total()} acknowledged transfers, none lost", flush=True)


def check(cluster: Cluster, node: Node, load: WriteLoad, step: str) -> None:
    check_keys(node, load)
    for member in cluster.nodes:
        check_users_and_functions(member)
    print(f"ok  {step}: {load.acknowledged} acknowledged writes, none lost", flush=True)
    for error, count in load.take_errors().most_common():
        print(f"    {count} writes were not acknowledged: {error}", flush=True)


def restart(cluster: Cluster, node: Node, binary: str, load: WriteLoad) -> None:
    if (status := node.stop(TIMEOUT_SECONDS)) != 0:
        raise CheckFailed(f"{node.name} stopped with status {status}")
    load.wait_for(WRITES_PER_STEP // 5)
    node.binary = binary
    node.start()
    cluster.wait_until_whole(TIMEOUT_SECONDS)
    load.wait_for(WRITES_PER_STEP)


def upgrade(cluster: Cluster, old: str, new: str) -> None:
    first, second, last = cluster.nodes
    cluster.wait_until_whole(TIMEOUT_SECONDS)
    with Connection(first.resp) as connection:
        connection.ask("FUNCTION", "LOAD", LIBRARY)
    old_level, new_level = feature_level(first), supported_level(new, cluster.folder / "new")
    transfers = Transfers([node.resp for node in cluster.nodes], UNSHARDED_STORE, seed=1)
    if old_level >= UNSHARDED_LEVEL:
        open_accounts(cluster, transfers)
        check_transfers(cluster, transfers, "unsharded store of the release")
    original, scans = placement(first), OpenScans(first.resp)
    with WriteLoad([node.resp for node in cluster.nodes]) as load:
        load.wait_for(WRITES_PER_STEP)
        for node, binary in [(first, new), (second, new), (second, old), (second, new), (last, new)]:
            if max(map(feature_level, cluster.nodes)) > old_level:
                raise CheckFailed("the feature level rose before the last node was upgraded")
            if node is last:
                check_features_of_mixed_cluster(first, old_level)
            restart(cluster, node, binary, load)
            check(cluster, node, load, f"{node.name} {'upgraded' if binary == new else 'rolled back'}")
        level = wait_for_feature_level(cluster, new_level)
        load.wait_for(WRITES_PER_STEP)
        check(cluster, first, load, f"feature level {level}")
        if incomplete := scans.finish(first.resp):
            raise CheckFailed(f"scans that began on the release have missed elements: {incomplete}")
        print("ok  scans that began on the release are complete", flush=True)
        if (current := placement(first)) != original:
            raise CheckFailed(f"the placement changed from {original} to {current}")
        print(f"ok  all {len(original)} partitions have kept their replicas", flush=True)
        if old_level < REDIS_8_LEVEL:
            check_accepted(first, redis_8_lines()[1])
        if old_level < UNSHARDED_LEVEL:
            open_accounts(cluster, transfers)
        check_transfers(cluster, transfers, "unsharded store after the upgrade")
        with Connection(first.resp) as connection:
            connection.ask(*CREATE_INDEX.split())
        for node in cluster.nodes:
            node.process.kill()
    for node in cluster.nodes:
        node.process.wait()
        node.start()
    cluster.wait_until_whole(TIMEOUT_SECONDS)
    check(cluster, last, load, "all nodes killed and restarted")
    check_transfers(cluster, transfers, "unsharded store after the restart")
    with Connection(last.resp) as connection:
        connection.ask("FT.DROPINDEX", "upgrade")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--old", required=True, metavar="PROGRAM")
    parser.add_argument("--new", required=True, metavar="PROGRAM")
    chosen = parser.parse_args()
    directory = pathlib.Path(tempfile.mkdtemp(prefix="hypercache-upgrade."))
    cluster = Cluster(chosen.old, directory, Loopback(3), {"mode": "aof+snapshot"}, {"replication_factor": 2})
    for node in cluster.nodes:
        configure(node)
    try:
        with cluster:
            upgrade(cluster, chosen.old, chosen.new)
        if mismatches := cluster.wrong_copies():
            raise CheckFailed(f"a replica differed from its leader: {mismatches[0]}")
    except (RuntimeError, OSError, subprocess.TimeoutExpired) as error:
        print(f"FAILED: {error}\nThe nodes' files and logs are in {directory}", file=sys.stderr)
        return 1
    shutil.rmtree(directory)
    return 0


if __name__ == "__main__":
    sys.exit(main())
