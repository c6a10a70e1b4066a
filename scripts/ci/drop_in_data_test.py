"""Checks the mounts, the memory limits, backup jobs and the way back to Redis in the image hypercache:redis.

It has the requirements of drop_in_test.py. Redis runs on the host, in the directory that the service mounts. Where it
needs a memory limit, it runs in a container of the image, from the package that provides redis-cli.
"""

import argparse
import json
import os
import pathlib
import random
import re
import shutil
import subprocess
import sys
import tempfile
import time
import unittest
from typing import Any

from drop_in_test import Client, Keys, build, connect, contents, read_keys, redis, run, write_keys
from harness.wait import wait_until

NAMES = ("--dbfilename", "app.rdb", "--appendfilename", "app.aof", "--appenddirname", "journal")


def write_texts(client: Client, prefix: bytes, count: int) -> None:
    """Writes values of about 2 KB that compress well."""
    text = b'{"id":%d,"status":"shipped","note":"' + b"The parcel has left the warehouse. " * 55 + b'"}'
    for first in range(0, count, 500):
        client.ask_all([[b"SET", b"%b:%d" % (prefix, it), text % it] for it in range(first, first + 500)])


class Service(unittest.TestCase):
    """One service, whose volume is a temporary directory."""

    image: str

    def setUp(self) -> None:
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="hypercache-drop-in-")))
        self.volume = self.root / "volume"
        self.volume.mkdir()
        self.docker = ("docker", "compose", "--project-name", f"hypercache-drop-in-data-{os.getpid()}")
        self.docker += ("--file", str(self.root / "compose.json"))
        self.define()
        self.addCleanup(run, *self.docker, "down", "--volumes", "--timeout", "0")

    def define(self, **settings: Any) -> None:
        service = {"image": self.image, "pull_policy": "never", "network_mode": "bridge", "ports": ["127.0.0.1::6379"]}
        service |= {"volumes": [f"{self.volume}:/data"], **settings}
        (self.root / "compose.json").write_text(json.dumps({"services": {"redis": service}}))

    def up(self) -> Client:
        run(*self.docker, "up", "--detach")
        port = int(run(*self.docker, "port", "redis", "6379").rsplit(":", 1)[1])
        return connect(port)

    def down(self) -> None:
        run(*self.docker, "down", "--volumes", "--timeout", "60")

    def run_once(self, *options: str, status: int) -> str:
        command = (*self.docker, "run", "--rm", "--no-deps", "--no-TTY", *options, "redis")
        result = subprocess.run(command, input="", capture_output=True, text=True, timeout=300)
        self.assertEqual(result.returncode, status, result.stdout + result.stderr)
        return result.stdout + result.stderr

    def go_back(self, status: int = 0, request: str = "yes") -> str:
        return self.run_once("--env", f"HYPERCACHE_GO_BACK={request}", status=status)

    def refusal(self) -> str:
        before = contents(self.volume), sorted(self.volume.iterdir())
        errors = self.run_once(status=1)
        self.assertTrue((contents(self.volume), sorted(self.volume.iterdir())) == before, "the volume has changed")
        return errors

    def compare_and_write(self, client: Client, expected: Keys, seed: int) -> Keys:
        found = read_keys(client)
        self.assertEqual([key for key in {*found, *expected} if found.get(key) != expected.get(key)], [])
        write_keys(client, seed)
        return read_keys(client)

    def in_redis(self, expected: Keys, seed: int, aof: bool, flags: tuple[str, ...] = ()) -> Keys:
        with redis("redis-7.0", self.volume, aof, flags=flags) as client:
            return self.compare_and_write(client, expected, seed)

    def in_image(self, expected: Keys, seed: int) -> Keys:
        with self.up() as client:
            keys = self.compare_and_write(client, expected, seed)
        self.down()
        return keys

    def swap_twice(self, keys: Keys, aof: bool, flags: tuple[str, ...] = ()) -> None:
        keys = self.in_image(self.in_image(keys, 1), 2)
        self.assertIn("Redis can start", self.go_back())
        self.in_image(self.in_redis(keys, 3, aof, flags), 4)

    def fill(self, megabytes: int) -> int:
        """Lets Redis write this much data that cannot be compressed. Returns the number of keys."""
        generator = random.Random(1)
        with redis("redis-7.0", self.volume, aof=False) as client:
            for batch in range(megabytes):
                client.ask_all([[b"SET", b"%d:%d" % (batch, it), generator.randbytes(1000)] for it in range(1000)])
        return megabytes * 1000

    def back_up(self, client: Client) -> pathlib.Path:
        """Runs a usual backup job. Returns the directory of its copy."""
        before = client.ask("LASTSAVE")
        # LASTSAVE counts seconds.
        time.sleep(1.1)
        client.ask("BGSAVE")
        wait_until(lambda: client.ask("LASTSAVE") != before, lambda: f"BGSAVE ends: {client.info('persistence')}", 120)
        self.assertEqual(client.info("persistence")["rdb_last_bgsave_status"], "ok")
        self.assertEqual(client.ask("CONFIG", "GET", "dir"), [b"dir", b"/data"])
        backup = self.root / "backup"
        backup.mkdir()
        shutil.copy(self.volume / "dump.rdb", backup)
        return backup

    def assert_serves(self, keys: int) -> None:
        with self.up() as client:
            client.ask_all([[b"SET", b"new:%d" % number, b"value"] for number in range(100)])
            self.assertEqual(client.ask("DBSIZE"), keys + 100)
        self.down()


class Common(Service):
    def test_a_mount_of_only_the_aof_directory_is_refused(self) -> None:
        self.in_redis({}, 0, aof=True)
        self.define(command="--appendonly yes", volumes=[f"{self.volume}/appendonlydir:/data/appendonlydir"])
        self.assertIn("an anonymous volume, which is lost with the container; mount a volume at /data", self.refusal())

    def test_data_that_redis_holds_in_a_small_container_is_served(self) -> None:
        keys = self.fill(40)
        self.define(mem_limit="100m")
        self.assert_serves(keys)


class Others(Service):
    def test_the_aof_directory_may_be_a_second_mount(self) -> None:
        keys = self.in_redis({}, 0, aof=True)
        mounts = [f"{self.volume}:/data", f"{self.volume}/appendonlydir:/data/appendonlydir"]
        self.define(command="--appendonly yes", volumes=mounts)
        self.swap_twice(keys, aof=True)

    def test_an_entry_point_with_an_empty_volume(self) -> None:
        self.define(entrypoint=["redis-server", "--appendonly", "yes", *NAMES])
        self.swap_twice({}, aof=True, flags=NAMES)

    def test_a_shell_with_an_rdb_file_of_another_name(self) -> None:
        self.define(entrypoint=["/bin/sh", "-c"], command=["redis-server --dbfilename app.rdb"])
        self.swap_twice(self.in_redis({}, 0, aof=False, flags=NAMES), aof=False, flags=NAMES)

    def test_an_aof_of_redis_6(self) -> None:
        keys = self.in_redis({}, 0, aof=True)
        (self.volume / "appendonlydir/appendonly.aof.1.incr.aof").rename(self.volume / "appendonly.aof")
        shutil.rmtree(self.volume / "appendonlydir")
        self.define(command="redis-server --appendonly yes")
        self.swap_twice(keys, aof=True)

    def test_a_redis_that_only_reads_in_between(self) -> None:
        self.define(command="sh -c 'redis-server --appendonly yes'")
        keys = self.in_image(self.in_redis({}, 0, aof=True), 1)
        self.go_back()
        with redis("redis-7.0", self.volume, aof=True) as client:
            self.assertTrue(read_keys(client) == keys)
        self.in_image(keys, 2)

    def test_going_back_is_refused_while_the_service_runs(self) -> None:
        with self.up():
            self.assertIn("still running", self.go_back(status=1))

    def test_redis_and_the_image_take_turns_with_an_rdb_file(self) -> None:
        keys = self.in_image(self.in_redis({}, 0, aof=False), 1)
        self.in_image(self.in_redis(keys, 2, aof=False), 3)

    def test_an_eviction_policy_evicts_nothing_that_fits(self) -> None:
        keys = self.fill(34)
        self.define(command="--maxmemory-policy allkeys-lru", mem_limit="100m")
        self.assert_serves(keys)

    def test_data_that_does_not_fit_is_refused_with_a_limit_that_suffices(self) -> None:
        keys = self.fill(90)
        self.define(command="--maxmemory-policy allkeys-lru", mem_limit="100m")
        (needed,) = re.findall(r"the node needs about (\d+)MB", self.refusal())
        self.define(command="--maxmemory-policy allkeys-lru", mem_limit=f"{needed}m")
        self.assert_serves(keys)

    def test_a_full_cache_is_backed_up_and_goes_back_within_its_limit(self) -> None:
        flags = ("--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru")
        limits = {"mem_limit": "128m", "memswap_limit": "128m"}
        with redis("redis-7.0", self.volume, aof=False, flags=flags) as client:
            write_texts(client, b"before", 20_000)
        self.define(command=list(flags), **limits)
        with self.up() as client:
            # Values are compressed when memory becomes scarce. Redis would need more than the container has.
            write_texts(client, b"after", 80_000)
            time.sleep(1)
            write_texts(client, b"recent", 500)
            backup, count = self.back_up(client), client.ask("DBSIZE")
            recent = client.ask("GET", "recent:0")
        self.down()
        self.assertGreater(count, 40_000)
        with redis("redis-7.0", backup, aof=False) as client:
            self.assertEqual((client.ask("DBSIZE"), client.ask("GET", "recent:0")), (count, recent))

        saved = (self.volume / "dump.rdb").read_bytes()
        self.assertRegex(self.go_back(status=1), r"Redis needs about \d+MB of maxmemory.*add recent-keys")
        self.assertTrue((self.volume / "dump.rdb").read_bytes() == saved)
        (left_out,) = re.findall(r"(\d+) less recently used keys were left out", self.go_back(request="recent-keys"))

        # Debian's redis-check-rdb is the server, which selects its mode by the program name.
        script = "ln -s /usr/bin/redis-check-rdb /tmp/redis-server && exec /tmp/redis-server --protected-mode no"
        self.define(entrypoint=["/bin/sh", "-c"], command=[f"{script} --dir /data {' '.join(flags)}"], **limits)
        with self.up() as client:
            self.assertEqual(client.ask("DBSIZE"), count - int(left_out))
            self.assertTrue(client.info("server")["redis_version"].startswith("7.0."))
            self.assertEqual(client.ask("EXISTS", *(f"recent:{it}" for it in range(500))), 500)
            write_texts(client, b"back", 20_000)
            self.assertIsNotNone(client.ask("GET", "back:19999"))
        self.down()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--image", help="test this image instead of building one")
    options = parser.parse_args()
    Service.image = options.image or build()
    unittest.main(defaultTest=["Common", "Others"], argv=sys.argv[:1], verbosity=2)
