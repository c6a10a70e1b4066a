"""Runs the services of drop-in-compose.yml in the image hypercache:redis, on files that Redis and Valkey wrote.

Those servers run on the host, not in the original images. Their files are copied into each volume, with the owner and
the modes that the service would have left. Requires root, a local Docker Engine, openssl and the three servers.
"""

import argparse
import contextlib
import dataclasses
import functools
import json
import os
import pathlib
import random
import shutil
import ssl
import subprocess
import sys
import tempfile
import unittest
import urllib.request
from collections.abc import Iterable, Iterator
from typing import Any

from harness.resp import Command, Connection, Refused
from harness.wait import eventually, wait_until

ROOT = pathlib.Path(__file__).resolve().parents[2]
SERVERS = {
    "redis-7.0": os.environ.get("REDIS_SERVER", "redis-server"),
    "redis-8.8": os.environ.get("REDIS8_SERVER", "redis-server-8.8"),
    "valkey-9.1": os.environ.get("VALKEY_SERVER", "valkey-server"),
}
DATABASES = ("0", "3")
DAC_OVERRIDE = 2
Keys = dict[tuple[str, bytes], Any]


@dataclasses.dataclass(frozen=True)
class Service:
    """What a service's volume holds at first, and how its server must run."""

    source: str = "redis-7.0"
    aof: bool = False
    owner: int = 999
    mode: int = 0o755
    # An entry in the volume that is not Redis's.
    other: str = ""
    has_password: bool = False
    user: int = 999
    capabilities: int = 0
    # Whether the files in the volume must keep their owners.
    keeps_owners: bool = False
    # Where the volume is mounted, and the directory of the data in it.
    mount: str = "/data"
    directory: str = "."
    # The flags with which the original server has named its files.
    flags: tuple[str, ...] = ()
    is_empty: bool = False
    can_go_back: bool = True


# Redis Stack runs as root. Bitnami's images run as user 1001, and write an AOF by default.
stack = functools.partial(Service, owner=0, has_password=True)
bitnami = functools.partial(
    Service, aof=True, owner=1001, has_password=True, user=1001, keeps_owners=True, mount="/bitnami/redis/data"
)
NAMES = ("--dbfilename", "app.rdb", "--appendfilename", "app.aof", "--appenddirname", "journal")

SERVICES = {
    "no-command": Service("redis-8.8", keeps_owners=True),
    "flags": Service(aof=True, has_password=True, keeps_owners=True),
    "valkey": Service("valkey-9.1", aof=True, has_password=True, mode=0o1777),
    "shell": Service(owner=0, has_password=True),
    "shell-secret": Service("redis-8.8", aof=True, owner=0, has_password=True),
    "shell-input": Service(owner=0, has_password=True),
    "shell-daemon": Service(owner=0, can_go_back=False),
    "own-entrypoint": Service(aof=True, owner=0),
    "shell-entrypoint": Service(owner=0),
    "config-file": Service(owner=1001, mode=0o700, has_password=True, mount="/var/lib/redis"),
    "lost-and-found": Service(aof=True, owner=0, mode=0o700, other="lost+found"),
    "project-directory": Service(owner=1000, other="src", capabilities=DAC_OVERRIDE),
    "other-user": Service("valkey-9.1", owner=1000, user=1000, keeps_owners=True),
    "hardened": Service("redis-8.8", aof=True),
    "few-capabilities": Service("valkey-9.1", owner=0, capabilities=DAC_OVERRIDE),
    "no-capabilities": Service(owner=0, user=0),
    "skip-drop": Service(owner=0, user=0, keeps_owners=True),
    "skip-fix": Service(owner=1000, capabilities=DAC_OVERRIDE, keeps_owners=True),
    "tls": Service(owner=0, capabilities=DAC_OVERRIDE),
    "socket": Service(can_go_back=False),
    "renamed": Service(),
    "console": Service(),
    "backups": Service(),
    "first-of-two": Service(),
    "second-of-two": Service(can_go_back=False),
    "stack": stack(other="redisinsight"),
    "stack-file": stack(aof=True, flags=NAMES),
    "stack-empty": stack(aof=True, is_empty=True),
    "stack-server": stack(aof=True, mount="/var/lib/redis-stack"),
    "stack-script": stack(mount="/store"),
    "stack-own-script": stack(flags=NAMES),
    "bitnami": bitnami(),
    "bitnami-empty": bitnami(is_empty=True),
    "bitnami-rdb": bitnami(aof=False, flags=NAMES),
    "bitnami-valkey": bitnami("valkey-9.1", mount="/bitnami", directory="valkey/data", keeps_owners=False),
    "bitnami-script": bitnami("redis-8.8", flags=NAMES),
    "bitnami-file": bitnami(),
    "bitnami-tls": bitnami(),
    "stray-variables": Service(has_password=True),
}


def run(*command: str | pathlib.Path, text: str = "", status: int = 0) -> str:
    result = subprocess.run(command, input=text, capture_output=True, text=True, timeout=300)
    assert result.returncode == status, f"{command}: status {result.returncode}\n{result.stdout}{result.stderr}"
    return result.stdout


def compose(*arguments: str) -> str:
    return run("docker", "compose", "--file", ROOT / "scripts/ci/drop-in-compose.yml", *arguments)


class Client(Connection):
    """A connection to a port on the loopback interface, or to a Unix socket."""

    def __init__(self, address: int | pathlib.Path, authority: pathlib.Path | None = None) -> None:
        tls = ssl.create_default_context(cafile=authority) if authority else None
        super().__init__(f"127.0.0.1:{address}" if isinstance(address, int) else address, tls=tls)
        # Docker accepts connections before the server does.
        self.ask("RESET")

    def ask_all(self, commands: Iterable[Command]) -> list[Any]:
        """Sends a command again if the server did not run it, because it was loading or short of CPU time."""
        waiting, replies = dict(enumerate(commands)), {}

        def attempt() -> bool:
            self.send(*waiting.values())
            for index in list(waiting):
                try:
                    replies[index] = self.reply()
                    del waiting[index]
                except Refused as error:
                    if not str(error).startswith(("-LOADING", "-BUSY")):
                        raise
            return not waiting

        wait_until(attempt, "the server is neither loading nor busy", 90)
        return [replies[index] for index in sorted(replies)]


def connect(address: int | pathlib.Path, authority: pathlib.Path | None = None) -> Client:
    return eventually(lambda: Client(address, authority), f"a server listens on {address}", 90)


@contextlib.contextmanager
def redis(
    source: str, directory: pathlib.Path, aof: bool, user: int = 0, flags: tuple[str, ...] = ()
) -> Iterator[Client]:
    """Runs a real server in `directory`, with the umask of the official images."""
    path = directory / "redis.sock"
    command = [SERVERS[source], "--port", "0", "--unixsocket", str(path), "--appendonly", "yes" if aof else "no"]
    command += flags
    with subprocess.Popen(command, cwd=directory, stdout=subprocess.DEVNULL, umask=0o077, user=user) as process:
        try:
            with connect(path) as client:
                yield client
        finally:
            process.terminate()


def write_keys(client: Client, seed: int) -> None:
    generator = random.Random(seed)
    for database in DATABASES:
        client.ask("SELECT", database)
        commands = []
        for number in range(8):
            name, value = b"%d:%d" % (seed, number), generator.randbytes(generator.randrange(1, 200))
            members = [b"%d" % member for member in generator.sample(range(10**6), generator.choice((2, 600)))]
            commands += [
                [b"SET", b"string:" + name, value],
                [b"SET", b"ttl:" + name, value, b"EX", b"%d" % (86400 + number)],
                [b"RPUSH", b"list:" + name, value, *members],
                [b"SADD", b"set:" + name, *members],
                [b"HSET", b"hash:" + name, *members],
                [b"ZADD", b"zset:" + name, *members],
                [b"XADD", b"stream:" + name, b"*", b"field", value],
            ]
        client.ask_all([*commands, [b"DEL", b"string:0:%d" % seed]])


def read_keys(client: Client) -> Keys:
    """The type, the expiry time and the value of every key."""
    readers = {
        b"string": b"GET", b"list": b"LRANGE 0 -1", b"set": b"SMEMBERS", b"hash": b"HGETALL",
        b"zset": b"ZRANGE 0 -1 WITHSCORES", b"stream": b"XRANGE - +",
    }
    found = {}
    # INFO replies while the data is still loading.
    client.ask("DBSIZE")
    for database in (name.removeprefix("db") for name in client.info("keyspace")):
        client.ask("SELECT", database)
        keys = client.ask("KEYS", "*")
        kinds = client.ask_all([[b"TYPE", key] for key in keys])
        times = client.ask_all([[b"PEXPIRETIME", key] for key in keys])
        reads = [readers[kind].split() for kind in kinds]
        values = client.ask_all([[read[0], key, *read[1:]] for key, read in zip(keys, reads, strict=True)])
        for key, kind, expiry, value in zip(keys, kinds, times, values, strict=True):
            if kind == b"hash":
                value = dict(zip(value[::2], value[1::2], strict=True))
            found[database, key] = (kind, expiry, set(value) if kind == b"set" else value)
    return found


def contents(directory: pathlib.Path) -> dict[pathlib.Path, bytes]:
    files = (path for path in directory.rglob("*") if path.is_file())
    return {path.relative_to(directory): path.read_bytes() for path in files}


class Services(unittest.TestCase):
    """A few services, which run concurrently. The tests run in the order of their names, on the same containers."""

    image: str
    names: tuple[str, ...]
    # The services that go back to Redis, if not all.
    goes_back: tuple[str, ...] = ()
    files: pathlib.Path
    containers: dict[str, Any]
    expected: dict[str, Keys]

    @classmethod
    def setUpClass(cls) -> None:
        cls.files = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="hypercache-drop-in-")))
        cls.files.chmod(0o755)
        project = f"hypercache-drop-in-{os.getpid()}"
        os.environ.update(IMAGE=cls.image, FILES=str(cls.files), COMPOSE_PROJECT_NAME=project)
        cls.create_files()
        cls.addClassCleanup(compose, "down", "--volumes", "--timeout", "0")
        compose("create", *cls.names)
        cls.inspect()
        cls.expected = {name: cls.fill_volume(name) for name in cls.names}
        cls.start()

    @classmethod
    def create_files(cls) -> None:
        for name in ("project-directory", "other-user", "tls", "run"):
            (cls.files / name).mkdir()
        os.chown(cls.files / "run", 999, 999)
        (cls.files / "password").write_text("secret\n")
        (cls.files / "redis.conf").write_text("requirepass secret\ndir /var/lib/redis\ndaemonize no\n")
        for name, text in {
            "users.acl": "user default on >secret ~* &* +@all\n",
            "stack.conf": "aclfile /users.acl\nappendonly yes\nappendfilename app.aof\nappenddirname journal\n",
            "bitnami.conf": "dir /bitnami/redis/data\nappendonly yes\nrequirepass secret\n",
            "entrypoint.sh": "#!/bin/sh\n/opt/redis-stack/bin/redis-server --requirepass secret --dbfilename app.rdb\n",
        }.items():
            (cls.files / name).write_text(text)
            (cls.files / name).chmod(0o755)
        run(
            *"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost".split(),
            *("-addext", "subjectAltName=DNS:localhost"),
            *("-keyout", cls.files / "tls/server.key", "-out", cls.files / "tls/server.crt"),
        )
        for name in ("password", "redis.conf", "tls/server.key"):
            (cls.files / name).chmod(0o600)
        shutil.copytree(cls.files / "tls", cls.files / "bitnami-tls")
        run("chown", "--recursive", "1001", cls.files / "bitnami-tls")

    @classmethod
    @functools.cache
    def written_by(cls, source: str, aof: bool, flags: tuple[str, ...]) -> tuple[pathlib.Path, Keys]:
        directory = pathlib.Path(tempfile.mkdtemp(dir=cls.files))
        with redis(source, directory, aof, flags=flags) as client:
            write_keys(client, 0)
            if aof:
                client.ask("BGREWRITEAOF")
                wait_until(lambda: client.info("persistence")["aof_rewrite_in_progress"] == "0", "the rewrite ends")
                # Redis also leaves an RDB file, which must not be loaded in place of the newer AOF.
                client.ask("SAVE")
                client.ask("CONFIG", "SET", "save", "")
            write_keys(client, 1)
            keys = read_keys(client)
        assert len(keys) > 200
        return directory, keys

    @classmethod
    def volume(cls, name: str) -> pathlib.Path:
        (source,) = (it["Source"] for it in cls.containers[name]["Mounts"] if it["Destination"] == SERVICES[name].mount)
        return pathlib.Path(source, SERVICES[name].directory)

    @classmethod
    def fill_volume(cls, name: str) -> Keys:
        service, volume = SERVICES[name], cls.volume(name)
        if service.is_empty:
            return {}
        directory, keys = cls.written_by(service.source, service.aof, service.flags)
        shutil.copytree(directory, volume, dirs_exist_ok=True)
        if service.other:
            (volume / service.other).mkdir(0o700)
        for path in (volume, *volume.rglob("*")):
            os.chown(path, service.owner, service.owner)
        volume.chmod(service.mode)
        return keys

    @classmethod
    def inspect(cls) -> None:
        found = json.loads(run("docker", "inspect", *compose("ps", "--all", "--quiet").split()))
        cls.containers = {it["Config"]["Labels"]["com.docker.compose.service"]: it for it in found}

    @classmethod
    def start(cls) -> None:
        try:
            compose("up", "--wait", "--no-recreate", *cls.names)
        except AssertionError:
            cls.inspect()
            states = {name: it["State"] for name, it in cls.containers.items()}
            failed = [name for name, it in states.items() if not it["Running"] or "unhealthy" in str(it.get("Health"))]
            print(compose("logs", "--tail", "10", *failed), file=sys.stderr)
            raise
        cls.inspect()

    def port(self, name: str, port: int) -> int:
        return int(self.containers[name]["NetworkSettings"]["Ports"][f"{port}/tcp"][0]["HostPort"])

    def connect(self, name: str) -> Client:
        address: int | pathlib.Path = self.files / "run/redis.sock"
        if name != "socket":
            address = self.port("first-of-two", 6380) if name == "second-of-two" else self.port(name, 6379)
        client = connect(address, self.files / "tls/server.crt" if name.endswith("tls") else None)
        if SERVICES[name].has_password:
            self.assertRaisesRegex(Refused, "NOAUTH", client.ask, "DBSIZE")
            client.ask("AUTH", "secret")
        return client

    def assert_keys(self, client: Client, expected: Keys) -> None:
        found = read_keys(client)
        self.assertEqual(found.keys(), expected.keys())
        for key, value in expected.items():
            self.assertEqual(found[key], value, key)

    def test_1_every_key_is_imported(self) -> None:
        for name in self.names:
            with self.subTest(name), self.connect(name) as client:
                self.assert_keys(client, self.expected[name])

    def test_2_the_server_has_no_privileges_that_it_does_not_need(self) -> None:
        for name in self.names:
            with self.subTest(name):
                processes = run("docker", "top", self.containers[name]["Id"], "-o", "pid,comm").splitlines()
                (pid,) = (line.split()[0] for line in processes if line.endswith("-server"))
                lines = pathlib.Path(f"/proc/{pid}/status").read_text().splitlines()
                status = dict(line.split(":", 1) for line in lines)
                self.assertEqual(status["Uid"].split(), [str(SERVICES[name].user)] * 4)
                if name != "skip-drop":
                    self.assertEqual(int(status["CapEff"], 16), SERVICES[name].capabilities)

    def test_3_only_necessary_owners_change(self) -> None:
        for name in self.names:
            service, volume = SERVICES[name], self.volume(name)
            unchanged = [volume / service.other] if service.other else []
            if service.keeps_owners:
                unchanged += [volume, *(path for path in volume.iterdir() if path.name != "hypercache-data")]
            if name == "project-directory":
                unchanged.append(volume)
            self.assertEqual([path for path in unchanged if path.stat().st_uid != service.owner], [])
        self.assertEqual({(self.files / name).stat().st_uid for name in ("redis.conf", "password")}, {0})

    def test_5_every_key_survives_a_new_container(self) -> None:
        for name in self.names:
            with self.connect(name) as client:
                write_keys(client, 2)
                written = read_keys(client)
            self.assertGreater(len(written), len(self.expected[name]))
            self.expected[name] = written
        compose("stop", "--timeout", "60")
        self.inspect()
        # A shell that the signal ends has status 143.
        statuses = {name: self.containers[name]["State"]["ExitCode"] for name in self.names}
        self.assertEqual({name: it for name, it in statuses.items() if it not in (0, 143)}, {})
        # As "down" does, but it leaves no anonymous volume behind.
        compose("rm", "--force", "--volumes")
        self.start()
        self.test_1_every_key_is_imported()
        self.test_2_the_server_has_no_privileges_that_it_does_not_need()

    def test_6_no_stale_aof_keeps_its_name(self) -> None:
        compose("stop", "--timeout", "60")
        for name in self.names:
            manifests = self.volume(name).glob("*/*.manifest")
            self.assertEqual([path for path in manifests if path.parent.suffix != ".previous"], [], name)

    def test_7_the_original_server_has_every_key_after_going_back(self) -> None:
        for name in self.goes_back or (name for name in self.names if SERVICES[name].can_go_back):
            service = SERVICES[name]
            with self.subTest(name):
                compose("run", "--rm", "--no-TTY", "--env", "HYPERCACHE_GO_BACK=yes", name)
                # Only root can reach Docker's directory. The official images start as root, and change the owners.
                copy = self.files / f"back-{name}"
                run("cp", "--archive", self.volume(name), copy)
                # The other two servers may be installed where only root can run them.
                user = service.user if name.startswith("bitnami") and service.source == "redis-7.0" else 0
                with redis(service.source, copy, service.aof, user, service.flags) as client:
                    self.assert_keys(client, self.expected[name])


class CommonServices(Services):
    names = ("no-command", "flags", "valkey", "shell", "socket", "console", "stack", "bitnami")
    goes_back = ("shell", "stack", "bitnami")

    def test_4_logs_clients_and_health_checks(self) -> None:
        container = self.containers["no-command"]["Id"]
        self.assertIn("This node is ready", run("docker", "logs", container))
        self.assertIn("* Ready to accept connections", compose("logs", "no-command"))
        for client in ("redis-cli", "valkey-cli"):
            self.assertEqual(run("docker", "exec", "--interactive", container, client, "-x", "ECHO", text="a"), "a\n")
        run("docker", "exec", container, "hypercache", "healthcheck")
        self.assertEqual(self.containers["no-command"]["State"]["Health"]["Status"], "healthy")
        self.assertNotIn("Health", self.containers["shell"]["State"])

    def test_4_health_checks_with_nc(self) -> None:
        self.assertEqual(self.containers["console"]["State"]["Health"]["Status"], "healthy")
        shell = ("docker", "exec", self.containers["console"]["Id"], "sh", "-c")
        self.assertEqual(run(*shell, "echo PING | nc -w 30 localhost 6379").strip(), "+PONG")
        run(*shell, "nc -z localhost 6380", status=1)

    def test_4_other_commands_get_their_input_and_return_their_status(self) -> None:
        docker = ("docker", "run", "--rm", "--interactive", "--network", "none", self.image)
        self.assertEqual(run(*docker, "sh", "-c", "cat; id -u valkey; exit 7", text="a\n", status=7), "a\n999\n")
        run(*docker, "--no-such-directive", "1", status=1)

    def test_4_a_server_with_only_a_socket_opens_no_port(self) -> None:
        # It shares the network of another server, whose ports are 6379 and 9080.
        table = run("docker", "exec", self.containers["socket"]["Id"], "cat", "/proc/net/tcp")
        rows = [line.split() for line in table.splitlines()]
        self.assertEqual({int(row[1][-4:], 16) for row in rows if row[3] == "0A"}, {6379, 9080})

    def test_4_disabled_commands(self) -> None:
        with self.connect("bitnami") as client:
            for command in ("FLUSHDB", "FLUSHALL"):
                self.assertRaisesRegex(Refused, "unknown command", client.ask, command)

    def test_4_the_console_and_the_metrics(self) -> None:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        for path, expected in [("/", b"<html"), ("/metrics", b"hypercache_")]:
            url = f"http://127.0.0.1:{self.port('console', 9080)}{path}"
            with opener.open(urllib.request.Request(url, headers={"Accept": "text/html"}), timeout=60) as response:
                self.assertIn(expected, response.read())


class Shells(Services):
    names = ("shell-secret", "shell-input", "shell-daemon", "own-entrypoint", "shell-entrypoint", "tls", "renamed")

    def test_4_renamed_commands(self) -> None:
        with self.connect("renamed") as client:
            self.assertEqual(client.ask("SAY", "a"), b"a")
            self.assertRaisesRegex(Refused, "unknown command", client.ask, "ECHO", "a")
            self.assertRaisesRegex(Refused, "unknown command", client.ask, "FLUSHALL")


class Volumes(Services):
    names = ("config-file", "lost-and-found", "project-directory", "other-user", "skip-fix", "backups")


class CapabilitiesAndNetworks(Services):
    names = ("hardened", "few-capabilities", "no-capabilities", "skip-drop", "first-of-two", "second-of-two")


class RedisStack(Services):
    names = ("stack-file", "stack-empty", "stack-server", "stack-script", "stack-own-script", "stray-variables")

    def test_4_the_log_and_the_finding_name_a_stray_password(self) -> None:
        self.assertIn("REDIS_PASSWORD", compose("logs", "stray-variables").splitlines()[0])
        with self.connect("stray-variables") as operator, Client(self.port("stray-variables", 6379)) as application:
            wait_until(
                lambda: "The variable REDIS_PASSWORD" in str(operator.ask("DIAGNOSE")),
                "DIAGNOSE names the variable",
                120,
                interval=0.5,
                meanwhile=lambda: self.assertRaisesRegex(Refused, "NOAUTH", application.ask, "GET", "a"),
            )


class Bitnami(Services):
    names = ("bitnami-empty", "bitnami-rdb", "bitnami-valkey", "bitnami-script", "bitnami-file", "bitnami-tls")

    def test_4_a_password_in_quotes_works_with_and_without_them(self) -> None:
        with self.connect("bitnami-empty") as client:
            client.ask("AUTH", '"secret"')
            self.assertRaisesRegex(Refused, "WRONGPASS", client.ask, "AUTH", "'secret'")


class Replication(unittest.TestCase):
    """A primary without persistence, a replica with flags, and a replica with Bitnami's variables."""

    def connect(self, name: str) -> Client:
        port = int(compose("port", name, "6379").rpartition(":")[2])
        client: Client = self.enterContext(connect(port))
        client.ask("AUTH", "secret")
        return client

    def test_replicas_follow_a_primary_that_restarts_empty(self) -> None:
        os.environ.update(IMAGE=Services.image, FILES="/", COMPOSE_PROJECT_NAME=f"hypercache-drop-in-{os.getpid()}")
        self.addCleanup(compose, "down", "--volumes", "--timeout", "0")
        compose("up", "--detach", "primary", "replica", "bitnami-replica")
        replicas = [self.connect(name) for name in ("replica", "bitnami-replica")]

        def found() -> list[list[bytes]]:
            return [sorted(replica.ask("KEYS", "*")) for replica in replicas]

        def wait_for(keys: list[bytes]) -> None:
            wait_until(lambda: found() == [keys, keys], lambda: f"both replicas have {keys}, not {found()}", 120)

        self.connect("primary").ask("MSET", "a", "1", "b", "2", "c", "3")
        wait_for([b"a", b"b", b"c"])
        compose("restart", "primary")
        self.connect("primary").ask("SET", "new", "1")
        wait_for([b"new"])


def build() -> str:
    """Has the build argument of build-image.sh, so that it reuses that Rust build."""
    script = "source scripts/lib/build-commit.sh; export_build_commit; "
    script += "docker build --quiet --build-arg BUILD_COMMIT --target redis --tag hypercache:redis ."
    subprocess.run(["bash", "-ec", script], cwd=ROOT, check=True)
    return "hypercache:redis"


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--image", help="test this image instead of building one")
    parser.add_argument("group", nargs="*", help="run only these classes of tests")
    options = parser.parse_args()
    Services.image = options.image or build()
    groups = Services.__subclasses__()
    assert {name for group in groups for name in group.names} == set(SERVICES)
    tests = [group.__name__ for group in groups] + [Replication.__name__]
    unittest.main(defaultTest=options.group or tests, argv=sys.argv[:1], verbosity=2)
