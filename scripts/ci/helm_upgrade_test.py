"""Renders upgrades of the Helm chart against a mock of the Kubernetes API. helm-test.sh runs it."""

import base64
import os
import pathlib
import subprocess
import tempfile
import unittest

from helm_api import serve
from helm_test import CHART, first, render

NAME = "cache-hypercache"
CONFIRMED = "confirmRevision=1"
RESTART = "config.cache.databases=4"


def secret(name, **values):
    data = {key.replace("_", "-"): base64.b64encode(value.encode()).decode() for key, value in values.items()}
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data}


class Upgrade(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.server, self.connected = serve(self.directory)
        self.addCleanup(self.server.server_close)
        self.addCleanup(self.server.shutdown)

    def install(self, values, unready=(), others=()):
        objects = render("--set", values)
        for ordinal in range(first(objects, "StatefulSet")["spec"]["replicas"]):
            status = {"conditions": [{"type": "Ready", "status": str(ordinal not in unready)}]}
            metadata = {"name": f"{NAME}-{ordinal}"}
            objects.append({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "status": status})
        self.server.objects = [*objects, *others]

    def upgrade(self, values):
        command = ["helm", "template", "cache", CHART, "--namespace", "apps", "--is-upgrade", *self.connected]
        command += ["--set", values]
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.directory)}
        result = subprocess.run(command, capture_output=True, text=True, timeout=120, env=environment)
        return result.stderr if result.returncode else "accepted"

    def accepts(self, values):
        self.assertEqual(self.upgrade(values), "accepted", values)

    def refuses(self, values, reason):
        self.assertRegex(self.upgrade(values), f"(?s)this upgrade is unsafe.*{reason}", values)

    def test_scaling_down_needs_a_confirmation_of_this_revision(self):
        self.install("replicas=6")
        self.refuses("mode=cluster", f"cluster leave.*{NAME}-3, {NAME}-4, {NAME}-5;.*--set {CONFIRMED}")
        self.refuses("replicas=5,confirmRevision=7", "from 6 to 5")
        self.accepts(f"replicas=5,{CONFIRMED}")
        self.accepts(f"replicas=7,{RESTART}")

    def test_the_volumes_cannot_change(self):
        self.install("persistence.size=1Gi")
        for change in ("enabled=false", "size=2Gi", "storageClass=fast"):
            self.refuses(f"persistence.size=1Gi,persistence.{change},{CONFIRMED}", "--cascade=orphan")
        self.accepts("persistence.size=1024Mi")
        self.refuses("persistence.size=1Gi,fullnameOverride=other", "new, empty volumes")
        self.refuses(f"persistence.size=1Gi,nameOverride=other,fullnameOverride={NAME}", "selector")
        self.install("persistence.enabled=false")
        self.refuses("persistence.enabled=true", "add the volume claim template")
        self.accepts(f"persistence.enabled=false,{RESTART}")

    def test_a_standalone_node_keeps_its_claim(self):
        self.install("mode=standalone,persistence.existingClaim=mine", unready=[0])
        self.accepts(f"mode=standalone,persistence.existingClaim=mine,{RESTART}")
        for change in ("existingClaim=other", "enabled=false"):
            self.refuses(f"mode=standalone,persistence.{change}", "existingClaim=mine")
        self.assertIn("cannot change", self.upgrade("mode=cluster"))

    def test_no_pod_is_restarted_while_another_is_down(self):
        self.install("replicas=3", unready=[0])
        self.refuses(RESTART, f"{NAME}-0 is not ready")
        self.accepts("replicas=4")
        self.server.objects = [one for one in self.server.objects if one["metadata"]["name"] != f"{NAME}-0"]
        self.refuses("image.tag=2", f"{NAME}-0 is not ready")
        # An upgrade that repairs a stalled one, or a cluster that is down.
        for unready in ([2], [0, 1, 2]):
            self.install("replicas=3", unready)
            self.accepts(RESTART)

    def test_restarted_nodes_can_reach_the_others(self):
        others = [secret("old", cluster_secret="a"), secret("new", cluster_secret="b")]
        others += [secret("both", cluster_secret="b", previous_cluster_secret="a")]
        self.install("cluster.existingSecret=old", others=others)
        for name in ("new", ""):
            self.refuses(f"cluster.existingSecret={name}", "could not rejoin")
        self.accepts("cluster.existingSecret=both")
        self.refuses("cluster.existingSecret=old,tls.enabled=true,tls.existingSecret=a,tls.cluster=true", "tls.cluster")


if __name__ == "__main__":
    unittest.main()
