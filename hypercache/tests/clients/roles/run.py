"""Runs programs that discover replicas against a cluster with `report_roles`, and stops and kills its leader.

Each program has its default settings. After each event it may report errors, until it works 20 times in a row.
A wrong result fails the test immediately.
"""

import argparse
import contextlib
import http.client
import itertools
import pathlib
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator

import glide_sync
from harness.cluster import Cluster
from harness.network import Loopback
from harness.ports import free_port

ROUNDS = 20
TIMEOUT = 90
NAMES = (f"name{number}" for number in itertools.count())
NGINX = """
load_module /usr/lib/nginx/modules/ngx_nchan_module.so;
daemon off;
pid nginx.pid;
events {}
http {
  access_log off;
  client_body_temp_path body; fastcgi_temp_path fastcgi; proxy_temp_path proxy;
  scgi_temp_path scgi; uwsgi_temp_path uwsgi;
  upstream cache { SERVERS }
  server {
    listen 127.0.0.1:PORT;
    location / { nchan_pubsub; nchan_channel_id $arg_id; nchan_redis_pass cache; }
  }
}
"""

# Uses a program once, with a new name for its key or channel.
Program = Callable[[str], None]


class Unavailable(Exception):
    """The program has reported an error. A wrong result is an AssertionError instead."""


@contextlib.contextmanager
def nginx(directory: pathlib.Path, addresses: list[str]) -> Iterator[int]:
    """Yields its port."""
    directory.mkdir()
    port, servers = free_port(), " ".join(f"nchan_redis_server {address};" for address in addresses)
    (directory / "nginx.conf").write_text(NGINX.replace("SERVERS", servers).replace("PORT", str(port)))
    with subprocess.Popen(["nginx", "-p", directory, "-c", "nginx.conf", "-e", "stderr"]) as process:
        try:
            yield port
        finally:
            process.terminate()


@contextlib.contextmanager
def nchan(directory: pathlib.Path, addresses: list[str]) -> Iterator[Program]:
    """The publisher and the subscriber use different servers, so a message must pass through the cluster."""
    with (
        nginx(directory.with_suffix(".publisher"), addresses) as publisher_port,
        nginx(directory.with_suffix(".subscriber"), addresses) as subscriber_port,
    ):

        def use(name: str) -> None:
            publisher = http.client.HTTPConnection("127.0.0.1", publisher_port, timeout=5)
            subscriber = http.client.HTTPConnection("127.0.0.1", subscriber_port, timeout=5)
            with contextlib.closing(publisher), contextlib.closing(subscriber):
                try:
                    subscriber.request("GET", f"/?id={name}")
                    publisher.request("POST", f"/?id={name}", name)
                    if (status := publisher.getresponse().status) not in (201, 202):
                        raise Unavailable(f"the publisher got {status}")
                    if (response := subscriber.getresponse()).status != 200:
                        raise Unavailable(f"the subscriber got {response.status}")
                    assert response.read().decode() == name
                except OSError as error:
                    raise Unavailable(repr(error)) from error

        yield use


@contextlib.contextmanager
def glide(addresses: list[str]) -> Iterator[Program]:
    """A client looks for the primary only when it is created, so an error replaces it."""
    nodes = [glide_sync.NodeAddress(host, int(port)) for host, port in (address.split(":") for address in addresses)]
    clients: list[glide_sync.GlideClient] = []

    def close() -> None:
        while clients:
            clients.pop().close()

    def use(name: str) -> None:
        try:
            if not clients:
                clients.append(glide_sync.GlideClient.create(glide_sync.GlideClientConfiguration(nodes)))
            clients[0].set(name, name)
            assert clients[0].get(name) == name.encode()
        except glide_sync.GlideError as error:
            close()
            raise Unavailable(repr(error)) from error

    try:
        yield use
    finally:
        close()


@contextlib.contextmanager
def redisson(build: pathlib.Path, addresses: list[str]) -> Iterator[Program]:
    class_path = f"{build}/target/classes:{build}/target/libraries/*"
    command = ["java", "-XX:TieredStopAtLevel=1", "-cp", class_path, "compat.Replicated", *addresses]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:

        def use(name: str) -> None:
            assert process.stdin and process.stdout
            print(name, file=process.stdin, flush=True)
            result = process.stdout.readline().strip()
            assert result, "Redisson has exited"
            if not result.isdigit() or result == "0":
                raise Unavailable(result)
            assert result == "1", f"a message arrived {result} times"

        try:
            yield use
        finally:
            process.kill()


def check(programs: dict[str, Program], event: str) -> None:
    began = time.monotonic()
    for title, use in programs.items():
        successes = 0
        while successes < ROUNDS:
            try:
                use(next(NAMES))
                successes += 1
            except Unavailable as error:
                if time.monotonic() > began + TIMEOUT:
                    sys.exit(f"{title} does not work after {event}: {error}")
                successes = 0
                time.sleep(0.1)
        print(f"{title} works {time.monotonic() - began:.1f} s after {event}", flush=True)


def run(cluster: Cluster, directory: pathlib.Path, redisson_build: pathlib.Path) -> None:
    leader, addresses = cluster.wait_until_placed(), [node.resp for node in cluster.nodes]
    with contextlib.ExitStack() as stack:
        programs = {
            "GLIDE": stack.enter_context(glide(addresses)),
            "Nchan": stack.enter_context(nchan(directory / "all", addresses)),
            "Redisson": stack.enter_context(redisson(redisson_build, addresses)),
        }
        # It cannot reach the cluster while that node is down.
        with_one_address = {"Nchan with one address": stack.enter_context(nchan(directory / "one", [leader.resp]))}
        check(programs | with_one_address, "the start")

        assert leader.stop() == 0
        check(programs, "a stop of the leader")
        leader.start()
        leader = cluster.wait_until_placed()
        check(programs | with_one_address, "its return")

        leader.kill()
        check(programs, "a kill of the leader")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="the hypercache program")
    parser.add_argument("redisson", type=pathlib.Path, help="where test.sh compat builds the Redisson programs")
    arguments = parser.parse_args()
    # A busy machine must not cause a failover.
    settings = {"sharded": False, "replication_factor": 3, "report_roles": True, "election_timeout": "3s"}
    with (
        tempfile.TemporaryDirectory(prefix="hypercache-roles.") as directory,
        Cluster(arguments.binary, directory, Loopback(3), {"mode": "aof+snapshot"}, cluster=settings) as cluster,
    ):
        run(cluster, pathlib.Path(directory), arguments.redisson)


if __name__ == "__main__":
    main()
