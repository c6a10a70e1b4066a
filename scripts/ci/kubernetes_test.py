#!/usr/bin/env python3
"""Starts nodes as the manifests in deploy/kubernetes specify, without Kubernetes.

Each pod gets its own network and root file system, plus the user, environment, configuration and
secrets from the StatefulSet. The pods must form a cluster through the headless service's names,
pass their probes and accept the password. Requires root and PyYAML.
"""

import argparse
import os
import pathlib
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request

import yaml

from harness.api import Api
from harness.health import wait_until_whole
from harness.network import APART, Routed, run
from harness.resp import Connection

MANIFESTS = pathlib.Path(__file__).resolve().parents[2] / "deploy/kubernetes"
SECRETS = {"password": "the password of this test", "cluster-secret": "the cluster secret of this test"}


def manifest(file, kind):
    documents = yaml.safe_load_all((MANIFESTS / file).read_text())
    return next(document for document in documents if document["kind"] == kind)


def environment(spec, pod):
    """The variables of a pod's container; a later one may name an earlier one."""
    # What Kubernetes adds for a service called `hypercache`, unless it is told not to.
    found = {"HYPERCACHE_SERVICE_HOST": "10.0.0.1"} if spec.get("enableServiceLinks", True) else {}
    for variable in spec["containers"][0]["env"]:
        value = variable.get("value")
        if reference := variable.get("valueFrom", {}).get("secretKeyRef"):
            if reference.get("optional") and reference["key"] not in SECRETS:
                continue
            value = SECRETS[reference["key"]]
        if value is None:
            fields = {"metadata.name": pod, "metadata.namespace": "cache", "metadata.labels['topology.kubernetes.io/zone']": f"zone-{pod[-1]}"}
            value = fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
        for name, known in found.items():
            value = value.replace(f"$({name})", known)
        found[variable["name"]] = value
    return found


class Pod:
    """One replica, below a folder that lies over the machine's own root."""

    def __init__(self, spec, binary, folder, index, network, names):
        self.name, self.host, self.prefix = f"hypercache-{index}", network.hosts[index], network.prefixes[index]
        self.spec, self.container = spec, spec["containers"][0]
        self.root = folder / self.name / "root"
        for part in ("changes", "work", "root"):
            (folder / self.name / part).mkdir(parents=True)
        layers = f"lowerdir=/,upperdir={folder / self.name / 'changes'},workdir={folder / self.name / 'work'}"
        run("mount", "-t", "overlay", "overlay", "-o", layers, str(self.root))
        self.write("/usr/bin/hypercache", binary.read_bytes(), 0o755)
        self.write("/etc/hosts", names.encode(), 0o644)
        self.mount_volumes()

    def write(self, path, content, mode):
        file = self.root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
        file.chmod(mode)
        os.chown(file, 0, self.spec["securityContext"]["fsGroup"])

    def mount_volumes(self):
        """Puts in the place of each mount what its volume would have."""
        volumes = {volume["name"]: volume for volume in self.spec["volumes"]}
        for mount in self.container["volumeMounts"]:
            volume = volumes.get(mount["name"], {})
            if "configMap" in volume:
                self.write(f"{mount['mountPath']}/config.yaml", (MANIFESTS / "config.yaml").read_bytes(), 0o644)
            elif "secret" in volume:
                for name, secret in SECRETS.items():
                    self.write(f"{mount['mountPath']}/{name}", secret.encode(), volume["secret"]["defaultMode"])
            else:
                claim = self.root / mount["mountPath"].lstrip("/")
                claim.mkdir(parents=True, exist_ok=True)
                claim.chmod(0o2775)
                os.chown(claim, 0, self.spec["securityContext"]["fsGroup"])

    def start(self):
        user = self.spec["securityContext"]
        identity = [f"--reuid={user['runAsUser']}", f"--regid={user['runAsGroup']}", f"--groups={user['fsGroup']}"]
        command = [*self.prefix, "chroot", str(self.root), "setpriv", *identity, "--inh-caps=-all", "--no-new-privs", "/usr/bin/hypercache"]
        self.process = subprocess.Popen(command, env={"PATH": os.environ["PATH"], **environment(self.spec, self.name)}, stdin=subprocess.DEVNULL)

    def check_running(self):
        if self.process.poll() is not None:
            raise RuntimeError(f"{self.name} exited with status {self.process.returncode}")

    def get(self, path, **headers):
        """The status that a path has."""
        ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        request = urllib.request.Request(f"http://{self.host}:{ports['http']}{path}", headers=headers)
        try:
            with urllib.request.urlopen(request, timeout=5) as answer:
                return answer.status
        except urllib.error.HTTPError as refusal:
            return refusal.code


def check(pods):
    """That the nodes do what the manifests are for."""
    for pod in pods:
        for probe in ("livenessProbe", "readinessProbe"):
            path = pod.container[probe]["httpGet"]["path"]
            assert pod.get(path) == 200, f"{pod.name}: {path}"
        proof = manifest("servicemonitor.yaml", "ServiceMonitor")["spec"]["endpoints"][0]["authorization"]
        token = SECRETS[proof["credentials"]["key"]]
        assert pod.get("/metrics") == 401
        assert pod.get("/metrics", Authorization=f"{proof['type']} {token}") == 200
    with Connection(f"{pods[0].host}:8080") as first, Connection(f"{pods[1].host}:8080") as second:
        for connection in (first, second):
            connection.ask("AUTH", SECRETS["password"])
        assert first.ask("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")[0].endswith(b".hypercache-nodes.cache.svc")
        assert b"availability_zone:zone-1\r\n" in second.ask("INFO", "server")
        first.ask("SET", "greeting", "hello")
        assert second.ask("GET", "greeting") == b"hello"
        second.ask("MSETNX", *(word for number in range(20) for word in (f"key:{number}", "unsharded")))
        assert first.ask("GET", "key:19") == b"unsharded"


def inside(binary):
    stateful = manifest("nodes.yaml", "StatefulSet")["spec"]
    spec, replicas = stateful["template"]["spec"], stateful["replicas"]
    network = Routed(replicas)
    names = "127.0.0.1 localhost\n" + "".join(
        f"{host} hypercache-{index}.{stateful['serviceName']}\n" for index, host in enumerate(network.hosts)
    )
    with tempfile.TemporaryDirectory(prefix="hypercache-pods-") as folder:
        run("mount", "-t", "tmpfs", "tmpfs", folder)
        pods = [Pod(spec, binary, pathlib.Path(folder), index, network, names) for index in range(replicas)]
        try:
            for pod in pods:
                pod.start()
            doors = [Api(f"http://{pod.host}:9080", SECRETS["password"]) for pod in pods]
            took = wait_until_whole(doors, 60, lambda: [pod.check_running() for pod in pods])
            check(pods)
            print(f"{replicas} pods formed a cluster in {took:.1f} s")
        finally:
            for pod in pods:
                if hasattr(pod, "process"):
                    pod.process.kill()
                    pod.process.wait()
                run("umount", "--lazy", str(pod.root))
            run("umount", "--lazy", folder)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("binary", type=pathlib.Path, help="path of the hypercache binary")
    chosen = parser.parse_args()
    if chosen.inside:
        return inside(chosen.binary)
    return subprocess.run([*APART, sys.executable, __file__, "--inside", str(chosen.binary.resolve())], timeout=300, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
