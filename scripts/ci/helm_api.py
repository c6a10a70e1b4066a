"""A mock of the Kubernetes API, for the tests of the Helm chart."""

from __future__ import annotations

import http.server
import json
import pathlib
import threading
import urllib.parse
from collections.abc import Sequence
from typing import Any

KINDS = {
    "/api/v1": ["ConfigMap", "Pod", "Secret", "Service", "ServiceAccount"],
    "/apis/apps/v1": ["StatefulSet"],
    "/apis/policy/v1": ["PodDisruptionBudget"],
    "/apis/rbac.authorization.k8s.io/v1": ["ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding"],
    "/apis/monitoring.coreos.com/v1": ["PrometheusRule", "ServiceMonitor"],
}


class Server(http.server.ThreadingHTTPServer):
    objects: Sequence[Any] = ()


class Api(http.server.BaseHTTPRequestHandler):
    """Serves discovery and the server's `objects`, read-only."""

    server: Server

    def document(self, path: str) -> Any:
        if path in KINDS:
            resources = [{"name": f"{kind.lower()}s", "kind": kind, "namespaced": True} for kind in KINDS[path]]
            return {"kind": "APIResourceList", "groupVersion": path.split("/", 2)[2], "resources": resources}
        names = [group.split("/")[2] for group in KINDS if group.startswith("/apis/")]
        groups = [{"name": name, "versions": [{"groupVersion": f"{name}/v1", "version": "v1"}]} for name in names]
        fixed = {
            "/version": {"major": "1", "minor": "35", "gitVersion": "v1.35.0"},
            "/api": {"kind": "APIVersions", "versions": ["v1"]},
            "/apis": {"kind": "APIGroupList", "groups": groups},
        }
        if "/namespaces/apps/" not in path:
            return fixed.get(path)
        resource, _, name = path.split("/namespaces/apps/")[1].partition("/")
        found = [one for one in self.server.objects if f"{one['kind'].lower()}s" == resource]
        if not name:
            return {"apiVersion": "v1", "kind": "List", "items": found}
        return next((one for one in found if one["metadata"]["name"] == name), None)

    def do_GET(self) -> None:
        document = self.document(urllib.parse.urlsplit(self.path).path)
        missing = {"apiVersion": "v1", "kind": "Status", "status": "Failure", "reason": "NotFound", "code": 404}
        self.send_response(200 if document else 404)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(document or missing).encode())

    def log_message(self, *_: object) -> None:
        pass


def serve(directory: pathlib.Path) -> tuple[Server, list[str]]:
    """Starts a server without objects. Returns it, and the flags with which `helm template` uses it."""
    server = Server(("127.0.0.1", 0), Api)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    kubeconfig = {
        "clusters": [{"name": "mock", "cluster": {"server": f"http://127.0.0.1:{server.server_port}"}}],
        "contexts": [{"name": "mock", "context": {"cluster": "mock"}}],
        "current-context": "mock",
    }
    (directory / "config").write_text(json.dumps(kubeconfig))
    return server, ["--dry-run=server", "--disable-openapi-validation", "--kubeconfig", str(directory / "config")]
